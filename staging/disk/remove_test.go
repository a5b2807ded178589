package disk_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Remove deletes a directory whatever a program has put into it, and deletes nothing outside it.
func TestRemove(t *testing.T) {
	t.Parallel()
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, fill := range map[string]func(t *testing.T, dir string){
		"nothing": func(t *testing.T, dir string) { must(t, os.Remove(dir)) },
		"empty":   func(*testing.T, string) {},
		"a file": func(t *testing.T, dir string) {
			must(t, os.Remove(dir))
			must(t, os.WriteFile(dir, nil, 0))
		},
		"2000 files": func(t *testing.T, dir string) {
			for i := range 2000 {
				must(t, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600))
			}
		},
		"links to the outside": func(t *testing.T, dir string) {
			must(t, os.Symlink(filepath.Dir(dir), filepath.Join(dir, "up")))
			must(t, os.Symlink("../beside", filepath.Join(dir, "beside")))
		},
		"unreadable directories": func(t *testing.T, dir string) {
			inner := filepath.Join(dir, "a", "b")
			must(t, os.MkdirAll(inner, 0o700))
			must(t, os.WriteFile(filepath.Join(inner, "file"), nil, 0o600))
			must(t, os.Chmod(inner, 0o500))
			must(t, os.Chmod(filepath.Dir(inner), 0))
			must(t, os.Chmod(dir, 0o100))
		},
		"path longer than PATH_MAX": func(t *testing.T, dir string) {
			root, err := os.OpenRoot(dir)
			must(t, err)
			for range 400 {
				name := strings.Repeat("long", 10)
				must(t, root.Mkdir(name, 0o700))
				inner, err := root.OpenRoot(name)
				must(t, err)
				root.Close()
				root = inner
			}
			f, err := root.Create("file")
			must(t, err)
			f.Close()
			root.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			skip.UnlessUnix(t, "Windows has no Unix modes, and restricts symbolic links")
			parent := t.TempDir()
			dir := filepath.Join(parent, "tree")
			beside := filepath.Join(parent, "beside", "file")
			must(t, os.MkdirAll(filepath.Dir(beside), 0o700))
			must(t, os.WriteFile(beside, nil, 0o600))
			must(t, os.Mkdir(dir, 0o700))
			fill(t, dir)
			if err := disk.Remove(dir); err != nil {
				t.Error(err)
			}
			if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("Lstat of the removed directory: got %v, want ErrNotExist", err)
			}
			if _, err := os.Stat(beside); err != nil {
				t.Errorf("the file outside the directory was removed: %v", err)
			}
		})
	}
}
