package disk_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

func TestSmallFiles(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o027))
	const mtime = 1_700_000_000_123_456_789
	dir, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	var cache disk.DirCache
	defer cache.Close()
	w, err := cache.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer w.Release()
	var r disk.SmallReader
	defer r.Close()
	for _, perm := range []fs.FileMode{0o644, 0o640, 0o400, 0o777} {
		path := filepath.Join(dir.Name(), perm.String())
		buf := make([]byte, 4)
		if !w.WriteSmall(perm.String(), []byte("abc"), perm, mtime) || !r.Read(path, buf[:3], mtime) || string(buf[:3]) != "abc" {
			t.Fatalf("mode %v: writing or reading failed; read %q", perm, buf)
		}
		if info, _ := os.Stat(path); info.Mode() != perm {
			t.Errorf("mode %v, want %v", info.Mode(), perm)
		}
		if r.Read(path, buf[:2], mtime) || r.Read(path, buf, mtime) || r.Read(path, buf[:3], mtime+1) {
			t.Error("Read accepted a file with a different size or time")
		}
	}
	if dir.Symlink("target", "link") != nil || w.WriteSmall("link", nil, 0o600, mtime) {
		t.Error("WriteSmall wrote through a symbolic link")
	}
}
