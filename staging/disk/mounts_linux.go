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

	"golang.org/x/sys/unix"
)

// unmountTime is how long a program may take that unmounts for us.
const unmountTime = 10 * time.Second

// A view tells where something is mounted. A bind mount has the same device number
// as what it shows, so that numbers tell nothing. There are three ways to ask
// the kernel.
type view int

const (
	byOpening view = iota // openat2 goes nowhere else than in the same mount: Linux 5.6
	byNumber              // a descriptor tells its mount's number: Linux 3.15
	byList                // the list of all mounts
)

var newView = sync.OnceValue(func() view {
	// Where a filter forbids openat2, it is not there or not permitted.
	if fd, err := openWithin(unix.AT_FDCWD, ".", unix.O_PATH); err == nil {
		unix.Close(fd)
		return byOpening
	}
	return byNumber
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

// point opens a name without asking its file system for anything: one that
// answers no more, or never, does no harm. Nothing may be mounted there.
func (v view) point(dir int, name string) (int, error) {
	if v == byOpening {
		return openWithin(dir, name, unix.O_PATH)
	}
	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	var crossing bool
	a, err := mountOf(dir)
	b, err2 := mountOf(fd)
	if v == byNumber && err == nil && err2 == nil {
		crossing = a != b
	} else {
		crossing, err = listed(dir, fd, name)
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

// mounted reports whether a name leads to what is mounted there.
func (v view) mounted(dir int, name string) (bool, error) {
	fd, err := v.point(dir, name)
	if err == nil {
		unix.Close(fd)
		return false, nil
	}
	if errors.Is(err, errCrossing) {
		return true, nil
	}
	return false, err
}

// enter opens a directory, unless something is mounted there. One that is closed
// to its owner is opened up.
func (v view) enter(dir int, name string) (int, error) {
	if v == byOpening {
		if fd, err := openWithin(dir, name, unix.O_RDONLY|unix.O_DIRECTORY); !errors.Is(err, unix.EACCES) {
			return fd, err
		}
	}
	at, err := v.point(dir, name)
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
		unix.Chmod(descriptor(at), 0o700) //nolint:errcheck // the opening tells
	}
	return unix.Openat(at, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
}

// descriptor is a path that leads to an open file.
func descriptor(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// mountOf returns the number of the mount that an open file is in.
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
	return "", errors.New("the kernel does not tell the mounts of open files")
}

// listed reports whether what was opened as name in dir is in the list of mounts. When
// that is not sure the error says so.
func listed(dir, fd int, name string) (bool, error) {
	parent, err := os.Readlink(descriptor(dir))
	if err != nil {
		return false, err
	}
	path, err := os.Readlink(descriptor(fd))
	if err != nil {
		return false, err
	}
	if path != filepath.Join(parent, name) {
		return false, fmt.Errorf("it is not known whether something is mounted there: it is also %s", path)
	}
	list, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return false, fmt.Errorf("it is not known whether something is mounted there: %w", err)
	}
	for line := range bytes.Lines(list) {
		if f := bytes.Fields(line); len(f) > 4 && unescape(f[4]) == path {
			return true, nil
		}
	}
	return false, nil
}

// unescape undoes what the kernel does to spaces, tabs, line ends and backslashes in
// the list of mounts: it writes them as a backslash and three octal digits.
func unescape(b []byte) string {
	var out []byte
	for i := 0; i < len(b); i++ {
		if b[i] == '\\' && i+3 < len(b) {
			if n, err := strconv.ParseUint(string(b[i+1:i+4]), 8, 8); err == nil {
				out = append(out, byte(n))
				i += 3
				continue
			}
		}
		out = append(out, b[i])
	}
	return string(out)
}

// unmount ends a mount, and what is mounted in it. Who still has a file open there
// keeps it; what is mounted loses nothing.
func unmount(dir int, name, _ string) error {
	place := descriptor(dir) + "/" + name
	// A bind mount shares what happens below it with what it shows: from now on it does
	// not, or unmounting it would unmount there, too.
	err := unix.Mount("", place, "", unix.MS_REC|unix.MS_PRIVATE, "")
	if err == nil {
		err = unix.Unmount(place, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	}
	if err == nil || !errors.Is(err, unix.EPERM) {
		return err
	}
	// Users may end what they mounted by programs that are allowed to.
	ctx, cancel := context.WithTimeout(context.Background(), unmountTime)
	defer cancel()
	for _, argv := range [][]string{{"fusermount3", "-uz"}, {"fusermount", "-uz"}, {"umount"}} {
		cmd := exec.CommandContext(ctx, argv[0], append(argv[1:], "./"+name)...)
		cmd.Dir, cmd.WaitDelay = descriptor(dir), time.Second
		if err = cmd.Run(); err == nil {
			return nil
		}
	}
	return err
}
