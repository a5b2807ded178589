package disk

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Package os takes twice as many system calls for a small file as it needs. The functions here are short cuts
// for the usual case. When one returns false its caller goes the general way, which also names the error.

// A SmallReader reads small files, for one goroutine. It keeps the last directory open, and is to be closed.
type SmallReader struct {
	dir string // empty: none is open
	fd  int
}

// Close closes the directory.
func (r *SmallReader) Close() {
	if r.dir != "" {
		unix.Close(r.fd)
		r.dir = ""
	}
}

// Read fills buf with a file, and reports whether that is a regular file of just this size and
// modification time, in nanoseconds since 1970.
func (r *SmallReader) Read(path string, buf []byte, mtime int64) bool {
	dir, base := filepath.Split(path)
	if dir = cmp.Or(dir, "."); dir != r.dir {
		r.Close()
		fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return false
		}
		r.dir, r.fd = dir, fd
	}
	fd, err := unix.Openat(r.fd, base, ReadFlags|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	n, _ := unix.Pread(fd, buf, 0)
	return n == len(buf) && unix.Fstat(fd, &st) == nil &&
		st.Mode&unix.S_IFMT == unix.S_IFREG && st.Size == int64(n) && st.Mtim.Nano() == mtime
}

// A SmallWriter makes small files in one directory, for one goroutine.
type SmallWriter struct {
	dir     *os.File // nil: it cannot be opened
	fd      int
	allowed uint32 // permissions that new files were seen to get: neither umask nor ACL takes them away
}

// NewSmallWriter returns a writer, which is to be closed.
func NewSmallWriter(dir *os.Root) *SmallWriter {
	d, _ := dir.Open(".")
	return &SmallWriter{dir: d, fd: int(d.Fd())}
}

// Close closes the directory.
func (w *SmallWriter) Close() { w.dir.Close() }

// Write makes a file under a name without slashes that nothing has yet. It leaves no file when it fails.
func (w *SmallWriter) Write(base string, data []byte, perm fs.FileMode, mtime int64) bool {
	fd, err := unix.Openat(w.fd, base, CreateFlags|unix.O_CLOEXEC, uint32(perm))
	if err != nil {
		return false
	}
	n, _ := unix.Write(fd, data)
	ok := n == len(data) && w.setMode(fd, uint32(perm)) && setTime(fd, mtime)
	if ok = unix.Close(fd) == nil && ok; !ok {
		unix.Unlinkat(w.fd, base, 0) //nolint:errcheck // the general way replaces it
	}
	return ok
}

func (w *SmallWriter) setMode(fd int, perm uint32) bool {
	var st unix.Stat_t
	if w.allowed == 0 && unix.Fstat(fd, &st) == nil && st.Mode&0o777&^perm == 0 {
		w.allowed = st.Mode & 0o777
	}
	return perm&^w.allowed == 0 || unix.Fchmod(fd, perm) == nil
}

// setTime is futimens(3), which package unix lacks.
func setTime(fd int, nanos int64) bool {
	times := [2]unix.Timespec{unix.NsecToTimespec(nanos), unix.NsecToTimespec(nanos)}
	_, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, uintptr(fd), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0)
	return errno == 0
}
