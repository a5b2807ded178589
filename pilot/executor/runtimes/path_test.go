package runtimes_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

func TestFindProgram(t *testing.T) {
	skip.UnlessUnix(t, "Windows has no execute permission")
	top := t.TempDir()
	for name, mode := range map[string]fs.FileMode{
		"old/python": 0o755, "both/python": 0o755, "both/python3": 0o755, "data/python3": 0o644, "old/sim": 0o755,
	} {
		file := filepath.Join(top, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, nil, mode)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll(filepath.Join(top, "both/sim"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Chdir(filepath.Join(top, "old"))
	for _, tt := range []struct{ name, path, want string }{
		{"python", "data:both:old", "both/python3"},
		{"python", "data:old:both", "old/python"}, // the order of the PATH takes precedence
		{"python3", "old:both", "both/python3"},
		{"sim", "both:old", "old/sim"},
		{"sim", "both", ""},
		{"sim", "", ""},
	} {
		var dirs []string
		for d := range strings.SplitSeq(tt.path, ":") {
			dirs = append(dirs, filepath.Join(top, d))
		}
		if tt.path == "" {
			dirs = []string{".", ""}
		}
		got, err := runtimes.FindProgram(tt.name, strings.Join(dirs, ":"))
		if tt.want == "" {
			if !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s in %s: got %s, %v, want none", tt.name, tt.path, got, err)
			}
			continue
		}
		if err != nil || got != filepath.Join(top, tt.want) {
			t.Errorf("%s in %s: got %s, %v, want %s", tt.name, tt.path, got, err, tt.want)
		}
	}
}
