package changes

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// isWhiteout reports whether a file in the upper layer of overlayfs marks a removed entry.
func isWhiteout(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && info.Mode()&fs.ModeCharDevice != 0 && st.Rdev == 0
}

// isOpaque reports whether a directory in the upper layer of overlayfs hides the lower directory of the same name.
func isOpaque(dir *os.Root) bool {
	d, err := dir.OpenFile(".", disk.ReadFlags, 0)
	if err != nil {
		return false
	}
	defer d.Close()

	var value [1]byte
	_, err = unix.Fgetxattr(int(d.Fd()), "user.overlay.opaque", value[:])
	return err == nil && value[0] == 'y'
}

// readDir returns the entries of a directory with their types. It reads a duplicate of the descriptor, because
// package os examines every entry of a directory that an [os.Root] has opened.
func readDir(d *os.File) ([]fs.DirEntry, error) {
	fd, err := unix.FcntlInt(d.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "dup", Path: d.Name(), Err: err}
	}
	duplicate := os.NewFile(uintptr(fd), d.Name())
	defer duplicate.Close()
	return duplicate.ReadDir(-1)
}

// zfsMagic is the type of ZFS, which is not part of Linux.
const zfsMagic = 0x2fc12fc1

// IsLocal reports whether dir is on a type of file system that only this host can write to.
func IsLocal(dir string) bool {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC,
		unix.OVERLAYFS_SUPER_MAGIC, zfsMagic:
		return true
	}
	return false
}

// MissesMappedWrites reports whether a write through a memory mapping can leave a file's times unchanged in dir. That
// happens on tmpfs, if the program reads a page before it writes to it.
func MissesMappedWrites(dir string) bool {
	var st unix.Statfs_t
	return unix.Statfs(dir, &st) == nil && st.Type == unix.TMPFS_MAGIC
}

// An inotify is an instance of inotify(7) that does not block.
type inotify struct {
	fd  int
	buf []byte
}

// openInotify returns an instance and the number of files that it may watch, or nil and 0.
func openInotify() (*inotify, int) {
	text, _ := disk.ReadSmallFile("/proc/sys/fs/inotify", "max_user_watches")
	limit, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return nil, 0
	}
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil, 0
	}
	return &inotify{fd: fd, buf: make([]byte, 16<<10)}, limit / 2 // the user's programs need watches too
}

// close releases the instance. Later calls of all methods fail.
func (in *inotify) close() {
	unix.Close(in.fd)
	in.fd = -1
}

// add watches a file, and returns its watch descriptor.
func (in *inotify) add(path string, isDir bool) (descriptor int32, ok bool) {
	// A write through a memory mapping causes only IN_CLOSE_WRITE. A new hard link causes IN_ATTRIB.
	var mask uint32 = unix.IN_MODIFY | unix.IN_CLOSE_WRITE
	if isDir {
		mask = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE
	}
	wd, err := unix.InotifyAddWatch(in.fd, path, mask|unix.IN_ATTRIB|unix.IN_DONT_FOLLOW)
	return int32(wd), err == nil
}

func (in *inotify) remove(descriptor int32) {
	_, _ = unix.InotifyRmWatch(in.fd, uint32(descriptor)) // the kernel has removed the watch of a deleted file
}

// maxReads limits the work of one call of [inotify.read], because other programs may cause events without end.
const maxReads = 256

// read calls handle for each queued event, and reports whether no event was lost. The name is that of an entry of a
// watched directory which was created, removed or renamed. It is empty for a change to the watched file itself.
func (in *inotify) read(handle func(descriptor int32, name string)) (complete bool) {
	complete = true
	for range maxReads {
		size, err := unix.Read(in.fd, in.buf)
		if err != nil {
			return complete && errors.Is(err, unix.EAGAIN)
		}

		for b := in.buf[:size]; len(b) >= unix.SizeofInotifyEvent; {
			descriptor := int32(binary.NativeEndian.Uint32(b))
			mask := binary.NativeEndian.Uint32(b[4:])
			end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(b[12:]))
			name := unix.ByteSliceToString(b[unix.SizeofInotifyEvent:end])
			b = b[end:]

			switch {
			case mask&unix.IN_Q_OVERFLOW != 0:
				complete = false
			case name == "" || mask&unix.IN_ATTRIB == 0: // an entry's own watch reports its attributes
				handle(descriptor, name)
			}
		}
	}
	return false
}
