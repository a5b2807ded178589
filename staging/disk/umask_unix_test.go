//go:build unix

package disk_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

func TestUmask(t *testing.T) {
	t.Parallel()
	for _, bits := range []fs.FileMode{0, 0o002, 0o027, 0o077} {
		u := disk.NewUmask(bits)
		top := t.TempDir()
		dir := filepath.Join(top, "a", "b")
		old := filepath.Join(top, "old")
		for _, err := range []error{
			u.MkdirAll(disk.Paths{}, dir, 0o777),
			u.MkdirAll(disk.Paths{}, dir, 0o777),
			u.WriteFile(disk.Paths{}, filepath.Join(dir, "new"), nil),
			os.WriteFile(old, nil, 0o600),
			u.WriteFile(disk.Paths{}, old, nil),
		} {
			if err != nil {
				t.Fatalf("umask %v: %v", u, err)
			}
		}
		for name, want := range map[string]fs.FileMode{"a": 0o777 &^ bits, "a/b": 0o777 &^ bits, "a/b/new": 0o666 &^ bits, "old": 0o600} {
			info, err := os.Stat(filepath.Join(top, name))
			if err != nil {
				t.Fatal(err)
			}
			if got := info.Mode().Perm(); got != want {
				t.Errorf("umask %v: %s has mode %v, want %v", u, name, got, want)
			}
		}
		if u.MkdirAll(disk.Paths{}, old, 0o777) == nil {
			t.Errorf("umask %v: MkdirAll accepts a file as a directory", u)
		}
	}
}

func TestUmaskChange(t *testing.T) {
	change := disk.UmaskChange{From: disk.NewUmask(0o022), To: disk.NewUmask(0o007)}
	for mode, want := range map[fs.FileMode]fs.FileMode{0o644: 0o660, 0o755: 0o770, 0o600: 0o600, 0o444: 0o440} {
		if got := change.Apply(mode); got != want {
			t.Errorf("Apply(%v) = %v, want %v", mode, got, want)
		}
	}
}
