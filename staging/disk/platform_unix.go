//go:build unix

package disk

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ReadFlags are the flags for opening a file for reading. If the file has been replaced by a named pipe,
// opening it does not wait for a writer.
const ReadFlags = os.O_RDONLY | syscall.O_NONBLOCK

// CreateFlags are the flags for creating a new file. O_NONBLOCK has no effect on the file, but saves
// package os four system calls.
const CreateFlags = os.O_WRONLY | os.O_CREATE | os.O_EXCL | syscall.O_NONBLOCK

// IsBadName reports whether err means that the file system does not accept a name.
func IsBadName(err error) bool {
	return errors.Is(err, syscall.EILSEQ) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENAMETOOLONG)
}

// IsInUse reports whether err can mean that another program has a file open. On this system only a share of
// a Windows server has that rule.
func IsInUse(err error) bool { return errors.Is(err, syscall.EBUSY) }

// HardLinks returns the device and inode of a file, and its number of hard links.
func HardLinks(fi fs.FileInfo) (id FileID, names uint64) {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return FileID{}, 1
	}
	return FileID{uint64(st.Dev), st.Ino}, uint64(st.Nlink) //nolint:unconvert // the types depend on the system
}

func renameIn(from *os.File, oldName string, to *os.File, newName string) error {
	for {
		if err := unix.Renameat(int(from.Fd()), oldName, int(to.Fd()), newName); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
