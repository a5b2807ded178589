//go:build unix

package hub

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A hub does not hold the shared directory, so another user may have created its path again.
func TestReplaceInPrivateRefusesOpenDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "shared")
	file := filepath.Join(dir, "hubs")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := replaceInPrivate(file, []byte("first")); err != nil {
		t.Fatal(err)
	}

	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := replaceInPrivate(file, []byte("second")); !disk.IsTaken(err) {
		t.Errorf("replaceInPrivate = %v, want a TakenError", err)
	}
	if text, err := os.ReadFile(file); string(text) != "first" {
		t.Errorf("the file has %q, %v; want the first text", text, err)
	}
}
