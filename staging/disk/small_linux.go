package disk

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A SmallReader reads small files with half the system calls that package os needs. It handles only the
// usual case. If Read returns false, the caller must retry with package os, which returns a proper error.
// A SmallReader is not safe for concurrent use. It keeps the last directory open, and must be closed.
type SmallReader struct {
	dir string // the open directory, or empty
	fd  int
}

// Close closes the directory.
func (r *SmallReader) Close() {
	if r.dir != "" {
		unix.Close(r.fd)
		r.dir = ""
	}
}

// Read reads a file into buf. It reports whether the file is a regular file of exactly len(buf) bytes with
// the modification time mtime, in nanoseconds since 1970.
func (r *SmallReader) Read(path string, buf []byte, mtime int64) bool {
	dir, base := filepath.Split(path)
	dir = cmp.Or(dir, ".")
	if dir != r.dir {
		r.Close()
		fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return false
		}
		r.dir = dir
		r.fd = fd
	}

	fd, err := unix.Openat(r.fd, base, ReadFlags|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	n, _ := unix.Pread(fd, buf, 0)
	if n != len(buf) || unix.Fstat(fd, &st) != nil {
		return false
	}
	return st.Mode&unix.S_IFMT == unix.S_IFREG && st.Size == int64(n) && st.Mtim.Nano() == mtime
}

// A smallWriter implements [CachedDir.WriteSmall] and [CachedDir.LinkFrom].
type smallWriter struct {
	dir *os.File
	fd  int
	// allowed holds the permissions that a new file was seen to get. Neither the umask nor an ACL
	// removes them, so they need no chmod.
	allowed atomic.Uint32
	owner   func() *unix.Stat_t // calls inheritedOwner once
}

// newSmallWriter returns nil if it cannot open the directory.
func newSmallWriter(root *os.Root) *smallWriter {
	dir, err := root.Open(".")
	if err != nil {
		return nil
	}
	fd := int(dir.Fd())
	return &smallWriter{dir: dir, fd: fd, owner: sync.OnceValue(func() *unix.Stat_t { return inheritedOwner(fd) })}
}

func (w *smallWriter) close() { w.dir.Close() }

func (w *smallWriter) write(base string, data []byte, perm fs.FileMode, mtime int64) bool {
	fd, err := unix.Openat(w.fd, base, CreateFlags|unix.O_CLOEXEC, uint32(perm))
	if err != nil {
		return false
	}
	n, _ := unix.Write(fd, data)
	written := n == len(data) && w.setMode(fd, uint32(perm)) && (mtime == 0 || setTime(fd, mtime))
	closed := unix.Close(fd) == nil
	if !written || !closed {
		unix.Unlinkat(w.fd, base, 0) //nolint:errcheck // the caller's next attempt reports the problem
		return false
	}
	return true
}

func (w *smallWriter) setMode(fd int, perm uint32) bool {
	var st unix.Stat_t
	if w.allowed.Load() == 0 && unix.Fstat(fd, &st) == nil && st.Mode&0o777&^perm == 0 {
		w.allowed.Store(st.Mode & 0o777)
	}
	return perm&^w.allowed.Load() == 0 || unix.Fchmod(fd, perm) == nil
}

// setTime sets the modification time with futimens(3), which package unix lacks.
func setTime(fd int, nanos int64) bool {
	times := [2]unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(nanos)}
	_, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, uintptr(fd), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0)
	return errno == 0
}
