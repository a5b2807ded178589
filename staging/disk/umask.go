package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// A Umask is the umask of the command for which files are created. That command
// may be another process, even on another machine. Its methods create files as
// the command would have, whatever the umask of this process is.
//
// The zero value means that there is no such command. Its methods then behave as
// those of package os, and [Umask.Limit] removes nothing.
type Umask uint16

// umaskSet is a flag bit in a [Umask] that distinguishes a umask of 000 from the zero value, which means
// no umask.
const umaskSet Umask = 0o1000

// NewUmask returns the Umask that removes the given permission bits. It never
// removes the owner's permissions, without which results could not be written.
func NewUmask(bits fs.FileMode) Umask { return Umask(bits&0o077) | umaskSet }

// processUmask is read before any goroutine starts, because reading a umask changes it for a moment.
var processUmask = readUmask()

// ProcessUmask returns the umask with which this process was started.
func ProcessUmask() Umask { return NewUmask(processUmask) }

// bits returns the permission bits that u removes.
func (u Umask) bits() fs.FileMode { return fs.FileMode(u) & 0o077 }

// String returns the umask as a shell prints it.
func (u Umask) String() string { return fmt.Sprintf("%04o", uint32(u.bits())) }

// Limit returns the permission bits of mode that u allows. The result has no
// setuid, setgid or sticky bit.
func (u Umask) Limit(mode fs.FileMode) fs.FileMode { return mode.Perm() &^ u.bits() }

// A UmaskChange adapts files that were created under one umask to another. The zero value changes nothing.
type UmaskChange struct{ From, To Umask }

// Apply returns the new permissions of a file or directory. The default permissions under From become those under To.
// Other permissions were chosen by a program, so they are only limited.
func (c UmaskChange) Apply(mode fs.FileMode) fs.FileMode {
	for _, full := range []fs.FileMode{0o666, 0o777} {
		if mode.Perm() == c.From.Limit(full) {
			return c.To.Limit(full)
		}
	}
	return c.To.Limit(mode)
}

// A Dir is where a [Umask] creates files: an [os.Root], or [Paths].
type Dir interface {
	OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error)
	Mkdir(name string, perm fs.FileMode) error
	Stat(name string) (fs.FileInfo, error)
	Chmod(name string, mode fs.FileMode) error
}

// Paths is the [Dir] whose names are ordinary paths.
type Paths struct{}

// OpenFile calls [os.OpenFile].
func (Paths) OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

// Mkdir calls [os.Mkdir].
func (Paths) Mkdir(name string, perm fs.FileMode) error { return os.Mkdir(name, perm) }

// Stat calls [os.Stat].
func (Paths) Stat(name string) (fs.FileInfo, error) { return os.Stat(name) }

// Chmod calls [os.Chmod].
func (Paths) Chmod(name string, mode fs.FileMode) error { return os.Chmod(name, mode) }

// needsChmod reports whether the umask of this process removes a bit of perm that u allows.
func (u Umask) needsChmod(perm fs.FileMode) bool { return u != 0 && u.Limit(perm)&processUmask != 0 }

// OpenFile is like [os.OpenFile] with [os.O_CREATE], but applies the umask u instead of this process's. An
// existing file keeps its mode.
func (u Umask) OpenFile(dir Dir, name string, flag int, perm fs.FileMode) (*os.File, error) {
	flag |= os.O_CREATE
	if !u.needsChmod(perm) {
		return dir.OpenFile(name, flag, u.Limit(perm))
	}
	f, err := dir.OpenFile(name, flag|os.O_EXCL, u.Limit(perm))
	if errors.Is(err, fs.ErrExist) {
		return dir.OpenFile(name, flag, u.Limit(perm))
	}
	if err == nil {
		f.Chmod(u.Limit(perm)) //nolint:errcheck // some file systems have no modes
	}
	return f, err
}

// WriteFile is like [os.WriteFile] with mode 0666, but applies the umask u instead of this process's.
func (u Umask) WriteFile(dir Dir, name string, data []byte) error {
	f, err := u.OpenFile(dir, name, os.O_WRONLY|os.O_TRUNC, 0o666)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// Mkdir is like [os.Mkdir], but applies the umask u instead of this process's.
func (u Umask) Mkdir(dir Dir, name string, perm fs.FileMode) error {
	err := dir.Mkdir(name, u.Limit(perm))
	if err != nil || !u.needsChmod(perm) {
		return err
	}
	info, err := dir.Stat(name)
	if err == nil {
		// Preserve the setgid bit that the directory may have inherited from its parent.
		Chmod(dir, name, u.Limit(perm)|info.Mode()&fs.ModeSetgid) //nolint:errcheck // some file systems have no modes
	}
	return err
}

// MkdirAll is like [os.MkdirAll], but applies the umask u instead of this process's. Missing parents are
// created with mode 0777, less the umask.
func (u Umask) MkdirAll(dir Dir, name string, perm fs.FileMode) error {
	err := u.Mkdir(dir, name, perm)
	parent := filepath.Dir(filepath.Clean(name))
	if errors.Is(err, fs.ErrNotExist) && parent != filepath.Clean(name) {
		if err := u.MkdirAll(dir, parent, 0o777); err != nil {
			return err
		}
		err = u.Mkdir(dir, name, perm)
	}
	if err == nil {
		return nil
	}

	info, statErr := dir.Stat(name)
	switch {
	case statErr != nil:
		return err
	case !info.IsDir():
		return &fs.PathError{Op: "mkdir", Path: name, Err: syscall.ENOTDIR}
	}
	return nil
}
