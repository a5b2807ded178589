//go:build unix

package disk

import (
	"context"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
)

// maxFresh is the largest number of entries that one call to Freshen visits.
const maxFresh = 1 << 20

// Shield protects a directory and its contents from systemd-tmpfiles until the returned value is closed.
// It locks the directory, because systemd-tmpfiles skips locked directories.
func Shield(dir string) (io.Closer, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := filelock.TrySystem(f, filelock.Shared); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Freshen reads one byte of each file below dir, to update its access time. It does not enter mounted file
// systems. Cleaners such as tmpwatch remove files that have not been read for some days, including the
// inputs of a long-running worker. Reading changes none of a file's other times.
func Freshen(ctx context.Context, dir string) {
	f, err := os.Open(dir)
	if err != nil {
		return
	}
	defer f.Close()
	left := maxFresh
	freshen(ctx, f, newMountDetector(), &left, 0)
}

func freshen(ctx context.Context, dir *os.File, v mountDetector, left *int, depth int) {
	for depth < maxDepth {
		entries, err := dir.ReadDir(batch)
		for _, e := range entries {
			*left--
			if *left < 0 || ctx.Err() != nil {
				return
			}
			switch {
			case e.IsDir():
				if mounted, err := v.mounted(int(dir.Fd()), e.Name()); err != nil || mounted {
					continue
				}
				if fd, err := unix.Openat(int(dir.Fd()), e.Name(), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err == nil {
					inner := os.NewFile(uintptr(fd), e.Name())
					freshen(ctx, inner, v, left, depth+1)
					inner.Close()
				}
			case e.Type().IsRegular():
				touch(int(dir.Fd()), e.Name())
			}
		}
		if err != nil {
			return
		}
	}
}

func touch(dir int, name string) {
	fd, err := unix.Openat(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	unix.Read(fd, make([]byte, 1)) //nolint:errcheck // on failure the access time is only left unchanged
	unix.Close(fd)
}
