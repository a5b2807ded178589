//go:build unix

package disk_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// If another user has taken the usual name, OwnDir chooses another name, and later calls return that same
// name.
func TestOwnDirWhenNameIsTaken(t *testing.T) {
	t.Parallel()
	for name, take := range map[string]func(path string) error{
		"free":      func(string) error { return nil },
		"a file":    func(path string) error { return os.WriteFile(path, nil, 0o600) },
		"a link":    func(path string) error { return os.Symlink(t.TempDir(), path) },
		"mode 0755": func(path string) error { return disk.NewUmask(0).Mkdir(disk.Paths{}, path, 0o755) },
		"foreign owner": func(path string) error {
			if os.Getuid() != 0 {
				return os.Symlink("/", path) // only root can change the owner of a directory
			}
			if err := os.Mkdir(path, 0o700); err != nil {
				return err
			}
			return os.Chown(path, 12345, -1)
		},
	} {
		dir := t.TempDir()
		usual := filepath.Join(dir, disk.BaseName(os.Getuid()))
		if err := take(usual); err != nil {
			t.Fatal(err)
		}
		first, err := disk.OwnDir(dir)
		if err != nil || disk.CheckDir(first) != nil || !disk.IsBase(first) {
			t.Errorf("%s: OwnDir = %q, %v; want a private base directory", name, first, err)
		}
		if (first == usual) != (name == "free") {
			t.Errorf("%s: OwnDir = %q, want the usual name only if it is free", name, first)
		}
		if again, err := disk.OwnDir(dir); err != nil || again != first {
			t.Errorf("%s: OwnDir returned %q and then %q, %v; want the same directory", name, first, again, err)
		}
	}
	if os.Getuid() != 0 {
		t.Skip("only root can test a directory with a foreign owner")
	}
}

// A user who may write to a directory can replace its entries, unless it has the sticky bit.
func TestCheckParent(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mode, above os.FileMode
		group       int // 0 means this user's group
		want        string
	}{
		{0o755, 0o755, 0, ""},
		{0o777 | os.ModeSticky, 0o755, 0, ""},
		{0o770, 0o755, 0, ""},
		{0o777, 0o755, 0, "/inner:"},
		{0o700, 0o777, 0, "/above:"},
		{0o770, 0o755, 12345, "/inner:"},
	} {
		if c.group != 0 && os.Getuid() != 0 {
			t.Skip("the last case needs root, who can assign any group")
		}
		above := filepath.Join(t.TempDir(), "above")
		inner := filepath.Join(above, "inner")
		if err := os.MkdirAll(inner, 0o700); err != nil {
			t.Fatal(err)
		}
		if c.group != 0 {
			if err := os.Chown(inner, -1, c.group); err != nil {
				t.Fatal(err)
			}
		}
		for path, mode := range map[string]os.FileMode{above: c.above, inner: c.mode} {
			if err := os.Chmod(path, mode); err != nil {
				t.Fatal(err)
			}
		}
		err := disk.CheckParent(inner)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("mode %v below mode %v, group %d: got %v, want an error that names %q", c.mode, c.above, c.group, err, c.want)
		}
	}
}
