//go:build unix

package disk_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Others can take the name that is ours. Then we have another one, the same for all
// that come.
func TestOwnTaken(t *testing.T) {
	t.Parallel()
	for name, take := range map[string]func(path string) error{
		"free":           func(string) error { return nil },
		"a file":         func(path string) error { return os.WriteFile(path, nil, 0o600) },
		"a link":         func(path string) error { return os.Symlink(t.TempDir(), path) },
		"open to others": func(path string) error { return os.Mkdir(path, 0o755) },
		"another user's": func(path string) error {
			if os.Getuid() != 0 {
				return os.Symlink("/", path) // only root can give a directory away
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
			t.Errorf("%s: got %q, %v", name, first, err)
		}
		if (first == usual) != (name == "free") {
			t.Errorf("%s: got %q", name, first)
		}
		if again, err := disk.OwnDir(dir); err != nil || again != first {
			t.Errorf("%s: got %q and then %q, %v", name, first, again, err)
		}
	}
}

// Who may write to a directory may exchange what is in it, but for the sticky bit.
func TestCheckParent(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mode, above os.FileMode
		group       int // 0: ours
		want        string
	}{
		{0o755, 0o755, 0, ""},
		{0o777 | os.ModeSticky, 0o755, 0, ""},
		{0o770, 0o755, 0, ""},
		{0o777, 0o755, 0, "inner: others may rename"},
		{0o700, 0o777, 0, "above: others may rename"},
		{0o770, 0o755, 12345, "inner: others may rename"},
	} {
		if c.group != 0 && os.Getuid() != 0 {
			continue // only root can give a directory away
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
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v in %v, group %d: got %v, want %q", c.mode, c.above, c.group, err, c.want)
		}
	}
}
