//go:build unix

package record

import (
	"fmt"
	"os"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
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
		err := fmt.Errorf("%s belongs to user %d, but you are user %d", dir, st.Uid, os.Getuid())
		return hint.Errorf(err, "set XDG_STATE_HOME to a directory of your own")
	case info.Mode().Perm()&0o077 != 0:
		err := fmt.Errorf("%s is accessible to other users (mode %04o)", dir, info.Mode().Perm())
		return hint.Errorf(err, "run chmod 700 %s", dir)
	}
	return nil
}
