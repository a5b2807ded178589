package process

import (
	"errors"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// spareName is the name under which an emptied working directory is kept for the slot's next worker. On
// ext4, creating and removing a directory was measured at 135 µs, against 5 µs for a rename. On tmpfs
// there is no difference.
const spareName = ".spare"

// A spare is the emptied working directory of a slot. Its descriptors stay open from one worker to the
// next, because opening a directory costs as much as all other operations on it. It is guarded by
// Supervisor.mu.
type spare struct {
	slot *os.File // the slot's directory; nil before the first worker has ended
	dir  *os.File // the emptied working directory; nil if there is none
}

// take renames the emptied working directory to id and returns its descriptor. It returns nil if there is
// no usable one.
func (s *spare) take(id string) *os.File {
	d := s.dir
	if d == nil {
		return nil
	}
	s.dir = nil
	if s.rename(spareName, id) != nil {
		d.Close()
		return nil
	}
	return d
}

// keep stores the emptied working directory id for reuse by the slot's next worker, and reports whether it
// succeeded.
func (s *spare) keep(parent *os.Root, id string, d *os.File) bool {
	if s.dir != nil {
		return false
	}
	if s.slot == nil {
		slot, err := parent.Open(".")
		if err != nil {
			return false
		}
		s.slot = slot
	}
	if s.rename(id, spareName) != nil {
		return false
	}
	s.dir = d
	return true
}

func (s *spare) rename(from, to string) error {
	fd := int(s.slot.Fd())
	return unix.Renameat(fd, from, fd, to)
}

func (s *spare) close() {
	for _, f := range []*os.File{s.slot, s.dir} {
		if f != nil {
			f.Close()
		}
	}
	*s = spare{}
}

// empty removes everything in the working directory d, and reports whether d is then equivalent to a new
// directory. That means mode 0700, owned by this user, and without an access control list or other
// extended attributes.
func empty(d *os.File) bool {
	fd := int(d.Fd())
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode != unix.S_IFDIR|0o700 || int(st.Uid) != os.Geteuid() {
		return false
	}
	if n, err := unix.Flistxattr(fd, nil); n != 0 || err != nil && !errors.Is(err, unix.ENOTSUP) {
		return false
	}
	if _, err := unix.Seek(fd, 0, unix.SEEK_SET); err != nil {
		return false
	}
	var names []string
	for buf := make([]byte, 4096); ; {
		n, err := unix.ReadDirent(fd, buf)
		if err != nil {
			return false
		}
		if n == 0 {
			break
		}
		_, _, names = unix.ParseDirent(buf[:n], -1, names)
	}
	return !slices.ContainsFunc(names, func(n string) bool { return disk.RemoveIn(d, n) != nil })
}
