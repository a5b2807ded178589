package disk

import (
	"errors"

	"golang.org/x/sys/unix"
)

// A mountDetector detects mount points. On macOS each mounted file system has its own device number.
type mountDetector struct{}

func newMountDetector() mountDetector { return mountDetector{} }

// mounted reports whether name in dir is a mount point.
func (mountDetector) mounted(dir int, name string) (bool, error) {
	var a, b unix.Stat_t
	err := errors.Join(unix.Fstat(dir, &a), unix.Fstatat(dir, name, &b, unix.AT_SYMLINK_NOFOLLOW))
	return a.Dev != b.Dev, err
}

// enter opens a directory. It returns errCrossing if the directory is a mount point. If the owner lacks
// permission, enter changes the directory's mode first.
func (d mountDetector) enter(dir int, name string) (int, error) {
	const flags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fd, err := unix.Openat(dir, name, flags, 0)
	if errors.Is(err, unix.EACCES) {
		if mounted, e := d.mounted(dir, name); e == nil && mounted {
			return -1, errCrossing
		}
		if unix.Fchmodat(dir, name, 0o700, unix.AT_SYMLINK_NOFOLLOW) == nil {
			fd, err = unix.Openat(dir, name, flags, 0)
		}
	}
	if err != nil {
		return -1, err
	}

	var a, b unix.Stat_t
	err = errors.Join(unix.Fstat(dir, &a), unix.Fstat(fd, &b))
	if err == nil && a.Dev != b.Dev {
		err = errCrossing
	}
	if err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// unmount unmounts the file system at path.
func unmount(_ int, _, path string) error { return unix.Unmount(path, 0) }
