//go:build unix

package gsi

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// CheckPrivate returns an error unless only the user has access to a file that holds a secret.
func CheckPrivate(path string, info fs.FileInfo) error {
	if s, ok := info.Sys().(*syscall.Stat_t); ok && int(s.Uid) != os.Getuid() {
		return denied(fmt.Errorf("the key file %s belongs to another user", path), "")
	}
	if info.Mode().Perm()&0o077 != 0 {
		return denied(fmt.Errorf("other users can read or change the key file %s", path), "run chmod 600 "+path)
	}
	return nil
}
