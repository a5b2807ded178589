//go:build unix

package system_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// A client that polls for a socket must never find it with the mode that the umask gives it, because that
// mode may deny the connection.
func TestSocketAppearsWithItsFinalMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	for range 300 {
		seen := make(chan fs.FileMode)
		go func() {
			for t.Context().Err() == nil {
				if info, err := os.Lstat(path); err == nil {
					seen <- info.Mode().Perm()
					return
				}
			}
		}()
		l, err := system.ListenUnix(path)
		if err != nil {
			t.Fatal(err)
		}
		mode := <-seen
		l.Close()
		if mode != 0o600 {
			t.Fatalf("the socket appeared with mode %v, want 0600", mode)
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
}
