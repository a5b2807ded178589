//go:build unix

package record

import (
	"fmt"
	"os"
	"syscall"
)

// checkPrivate returns an error unless dir is a directory that belongs to the user and that other users
// cannot access. The error begins with the path.
func checkPrivate(dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	switch {
	case !info.IsDir():
		return fmt.Errorf("%s: not a directory", dir)
	case ok && int(st.Uid) != os.Getuid():
		return fmt.Errorf("%s: belongs to user %d, not to us (%d); set XDG_STATE_HOME to a directory of your own", dir, st.Uid, os.Getuid())
	case info.Mode().Perm()&0o077 != 0:
		return fmt.Errorf("%s: open to others (mode %04o); chmod 700 it", dir, info.Mode().Perm())
	}
	return nil
}
