package snapshot

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"golang.org/x/sys/unix"
)

// A notifier reads inotify events. It polls instead if the user's inotify instances or watches have run
// out.
type notifier struct {
	history
	file *os.File // the inotify instance; nil when polling
	fd   int
	dirs map[int32]string // watched directories, by watch descriptor
	buf  []byte
	// cookie identifies the last rename out of a watched directory.
	cookie uint32
}

const (
	removals = unix.IN_DELETE | unix.IN_MOVED_FROM
	writes   = unix.IN_MODIFY | unix.IN_CREATE | unix.IN_MOVED_TO
)

func (n *notifier) open() {
	if fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC); err == nil {
		n.fd = fd
		n.file = os.NewFile(uintptr(fd), "inotify")
		n.dirs = make(map[int32]string)
		n.last = make(map[string]event)
		n.buf = make([]byte, 16<<10)
	}
}

// add watches a directory below top.
func (n *notifier) add(top, dir string) {
	if n.file == nil {
		return
	}
	wd, err := unix.InotifyAddWatch(n.fd, filepath.Join(top, dir), writes|removals|unix.IN_CLOSE_WRITE|unix.IN_ONLYDIR|unix.IN_DONT_FOLLOW)
	if err == nil {
		n.dirs[int32(wd)] = dir
	} else if errors.Is(err, unix.ENOSPC) {
		n.close() // release all watches, because the user's other programs need some too
	}
}

// wait blocks until something may have changed, or until the timeout expires.
func (n *notifier) wait(ctx context.Context, timeout time.Duration) {
	file := n.file
	if file == nil || file.SetReadDeadline(time.Now().Add(timeout)) != nil {
		backoff.Sleep(ctx, min(timeout, pollEvery))
		return
	}
	defer context.AfterFunc(ctx, func() { _ = file.SetReadDeadline(time.Now()) })()
	for !n.pending {
		size, err := file.Read(n.buf)
		if err != nil {
			return
		}
		n.take(n.buf[:size])
		if !n.pending {
			backoff.Sleep(ctx, eventPause)
		}
	}
	n.drain()
	n.pending = false
}

// drain reads the pending events without blocking, up to the capacity of the kernel's queue.
func (n *notifier) drain() {
	for i := 0; n.file != nil && i < 256; i++ {
		size, err := unix.Read(n.fd, n.buf)
		if err != nil {
			return
		}
		n.take(n.buf[:size])
	}
}

func (n *notifier) take(b []byte) {
	for len(b) >= unix.SizeofInotifyEvent {
		wd := int32(binary.NativeEndian.Uint32(b))
		mask := binary.NativeEndian.Uint32(b[4:])
		end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(b[12:]))
		name := path.Join(n.dirs[wd], unix.ByteSliceToString(b[unix.SizeofInotifyEvent:end]))
		cookie := binary.NativeEndian.Uint32(b[8:])
		b = b[end:]

		if mask&unix.IN_MOVED_FROM != 0 {
			n.cookie = cookie
		}
		switch {
		case mask&unix.IN_Q_OVERFLOW != 0, len(n.last) > 2*maxFiles:
			clear(n.last)
		case mask&unix.IN_IGNORED != 0:
			delete(n.dirs, wd)
		case !n.relevant(name, mask&unix.IN_ISDIR != 0):
			continue
		case mask&removals != 0:
			delete(n.last, name)
		case mask&writes != 0:
			n.count++
			n.last[name] = event{n.count, mask&unix.IN_MOVED_TO != 0 && (!n.onOverlayfs || cookie == n.cookie)}
		}
		n.pending = true
	}
}

func (n *notifier) close() {
	if n.file != nil {
		n.file.Close()
		n.file = nil
		n.last = nil
	}
}

// BeingWritten returns a function that reports whether one of the processes has a given file below dir
// open for writing. The processes see dir under the paths seenAs.
func BeingWritten(dir string, seenAs []string, pids []int) func(fs.FileInfo) bool {
	inodes := make(map[uint64]bool)

	for _, pid := range pids {
		fds := "/proc/" + strconv.Itoa(pid) + "/fd/"
		entries, _ := os.ReadDir(fds) // the process may have ended
		for _, e := range entries {
			// Do not stat files outside dir, because their file server may hang.
			target, _ := os.Readlink(fds + e.Name())
			rest, inside := cutDir(target, seenAs)
			var link, file unix.Stat_t
			if !inside || unix.Lstat(fds+e.Name(), &link) != nil || link.Mode&unix.S_IWUSR == 0 {
				continue
			}
			if unix.Stat(fds+e.Name(), &file) == nil {
				inodes[file.Ino] = true
			}
			if dir+rest != target && unix.Lstat(dir+rest, &file) == nil { // an overlayfs mount shows the inode number of the lower file
				inodes[file.Ino] = true
			}
		}
	}
	return func(info fs.FileInfo) bool { return inodes[changes.StampOf(info).Inode] }
}
