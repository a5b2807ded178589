package project_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// The index decides, whatever mode a file has on disk.
func TestIndex(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}

	top := project.Real(t.TempDir())
	os.Mkdir(filepath.Join(top, "bin"), 0o755)
	want := map[string]fs.FileMode{"bin/my tool": 0o111, "data": 0, "untracked": 0, "link": fs.ModeSymlink}
	for name := range want {
		os.WriteFile(filepath.Join(top, name), []byte("true\n"), 0o644)
	}
	for _, args := range [][]string{
		{"init"},
		{"add", "data"},
		{"add", "--chmod=+x", "bin"},
		{"update-index", "--add", "--cacheinfo", "120000," + strings.Repeat("1", 40) + ",link"},
	} {
		if out, err := exec.CommandContext(t.Context(), "git", append([]string{"-C", top}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("git %q: %v: %s", args, err, out)
		}
	}

	index := project.NewIndex(project.Boundary{})
	for name, want := range want {
		if got := index.Mode(filepath.Join(top, name)); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
