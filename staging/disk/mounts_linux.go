package disk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// unmountTimeout is the timeout for the helper programs that unmount a file system.
const unmountTimeout = 10 * time.Second

// A mountDetector is a method of detecting mount points. Device numbers cannot be used, because a bind mount has
// the same device number as its source. There are three ways to ask the kernel.
type mountDetector int

const (
	byOpenat2   mountDetector = iota // openat2 with RESOLVE_NO_XDEV; needs Linux 5.6
	byMountID                        // compare the mount IDs of descriptors; needs Linux 3.15
	byMountinfo                      // search /proc/self/mountinfo
)

var newMountDetector = sync.OnceValue(func() mountDetector {
	// If a system call filter forbids openat2, it fails as either not implemented or not permitted.
	if fd, err := openWithin(unix.AT_FDCWD, ".", unix.O_PATH); err == nil {
		unix.Close(fd)
		return byOpenat2
	}
	return byMountID
})

func openWithin(dir int, name string, flags uint64) (int, error) {
	for {
		fd, err := unix.Openat2(dir, name, &unix.OpenHow{Flags: flags | unix.O_NOFOLLOW | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_XDEV})
		if errors.Is(err, unix.EXDEV) {
			return -1, errCrossing
		}
		if !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
}

// openPath opens name with O_PATH, which sends no request to its file system, so an unresponsive file system
// does no harm. It returns errCrossing if name is a mount point.
func (d mountDetector) openPath(dir int, name string) (int, error) {
	if d == byOpenat2 {
		return openWithin(dir, name, unix.O_PATH)
	}

	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}

	var crossing bool
	a, err := mountOf(dir)
	b, err2 := mountOf(fd)
	if d == byMountID && err == nil && err2 == nil {
		crossing = a != b
	} else {
		crossing, err = isInMountinfo(dir, fd, name)
	}
	if err == nil && crossing {
		err = errCrossing
	}
	if err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// mounted reports whether name in dir is a mount point.
func (d mountDetector) mounted(dir int, name string) (bool, error) {
	fd, err := d.openPath(dir, name)
	if err == nil {
		unix.Close(fd)
		return false, nil
	}
	if errors.Is(err, errCrossing) {
		return true, nil
	}
	return false, err
}

// enter opens a directory. It returns errCrossing if the directory is a mount point. If the owner lacks
// permission, enter changes the directory's mode first.
func (d mountDetector) enter(dir int, name string) (int, error) {
	if d == byOpenat2 {
		if fd, err := openWithin(dir, name, unix.O_RDONLY|unix.O_DIRECTORY); !errors.Is(err, unix.EACCES) {
			return fd, err
		}
	}

	at, err := d.openPath(dir, name)
	if err != nil {
		return -1, err
	}
	defer unix.Close(at)

	var st unix.Stat_t
	if err := unix.Fstat(at, &st); err != nil {
		return -1, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return -1, unix.ENOTDIR
	}

	if st.Mode&0o700 != 0o700 {
		unix.Chmod(descriptor(at), 0o700) //nolint:errcheck // Openat reports a lack of permission
	}
	return unix.Openat(at, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
}

// descriptor returns a path that refers to an open file.
func descriptor(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// mountOf returns the ID of the mount that contains an open file.
func mountOf(fd int) (string, error) {
	info, err := os.ReadFile("/proc/self/fdinfo/" + strconv.Itoa(fd))
	if err != nil {
		return "", err
	}
	for line := range bytes.Lines(info) {
		if id, ok := bytes.CutPrefix(line, []byte("mnt_id:")); ok {
			return string(bytes.TrimSpace(id)), nil
		}
	}
	return "", errors.New("the kernel does not report the mount IDs of open files")
}

// isInMountinfo reports whether fd, which was opened as name in dir, is in the list of mounts. It returns an
// error if that cannot be determined.
func isInMountinfo(dir, fd int, name string) (bool, error) {
	parent, err := os.Readlink(descriptor(dir))
	if err != nil {
		return false, err
	}
	path, err := os.Readlink(descriptor(fd))
	if err != nil {
		return false, err
	}
	if path != filepath.Join(parent, name) {
		return false, fmt.Errorf("cannot check for a mount point: the path resolves to %s", path)
	}
	mounts, err := mountinfo.GetMounts(mountinfo.SingleEntryFilter(path))
	if err != nil {
		return false, fmt.Errorf("cannot check for a mount point: %w", err)
	}
	return len(mounts) > 0, nil
}

// unmount detaches a mount and all mounts below it. Files that are open there remain usable, and the
// content of the file system is not changed.
func unmount(dir int, name, _ string) error {
	place := descriptor(dir) + "/" + name
	// A bind mount propagates the mount events below it to its source. Make it private first, so that
	// unmounting does not also unmount at the source.
	err := unix.Mount("", place, "", unix.MS_REC|unix.MS_PRIVATE, "")
	if err == nil {
		err = unix.Unmount(place, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	}
	if err == nil || !errors.Is(err, unix.EPERM) {
		return err
	}

	// Unprivileged users can unmount their own mounts through privileged helper programs.
	ctx, cancel := context.WithTimeout(context.Background(), unmountTimeout)
	defer cancel()
	for _, argv := range [][]string{{"fusermount3", "-uz"}, {"fusermount", "-uz"}, {"umount"}} {
		cmd := exec.CommandContext(ctx, argv[0], append(argv[1:], "./"+name)...)
		cmd.Dir = descriptor(dir)
		cmd.WaitDelay = time.Second
		if err = cmd.Run(); err == nil {
			return nil
		}
	}
	return err
}
