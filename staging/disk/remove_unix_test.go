//go:build unix

package disk_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A path that is empty or incomplete by mistake must not empty the current directory or its parent.
func TestRemoveNeedsADirectoryEntry(t *testing.T) {
	current := filepath.Join(t.TempDir(), "parent", "current")
	inner := filepath.Join(current, "sub", "inner")
	if err := os.MkdirAll(inner, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Chdir(current)
	dir, err := os.Open(current)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()

	check := func(function, path string, err error) {
		t.Helper()
		if !errors.Is(err, fs.ErrInvalid) {
			t.Errorf("%s(%q) = %v, want ErrInvalid", function, path, err)
		}
		if _, err := os.Stat(inner); err != nil {
			t.Fatalf("after %s(%q): %v", function, path, err)
		}
	}
	for _, name := range []string{"", ".", "..", "../current", "sub/inner", inner} {
		check("RemoveIn", name, disk.RemoveIn(dir, name))
	}
	for _, path := range []string{"", ".", "..", "sub/.."} {
		check("Remove", path, disk.Remove(path))
		check("RemoveExceptMounts", path, disk.RemoveExceptMounts(path))
	}
}
