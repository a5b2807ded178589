package disk

import (
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// link implements [CachedDir.LinkFrom]. The directory of w has the given path.
func (w *smallWriter) link(path, base string, from *smallWriter, old string, size int64, perm fs.FileMode, mtime int64) bool {
	owner := w.owner()
	if owner == nil || unix.Linkat(from.fd, old, w.fd, base, 0) != nil {
		return false
	}

	// Examine the new name, which no other process can replace.
	var st unix.Stat_t
	ok := unix.Fstatat(w.fd, base, &st, unix.AT_SYMLINK_NOFOLLOW) == nil
	ok = ok && st.Mode&unix.S_IFMT == unix.S_IFREG && st.Nlink == 2
	ok = ok && st.Size == size && st.Mtim.Nano() == mtime
	ok = ok && st.Uid == owner.Uid && st.Gid == owner.Gid
	ok = ok && hasNoAttributes(filepath.Join(path, base))
	if ok && st.Mode&^unix.S_IFMT != uint32(perm) {
		ok = unix.Fchmodat(w.fd, base, uint32(perm), 0) == nil
	}

	if !ok {
		unix.Unlinkat(w.fd, base, 0) //nolint:errcheck // the caller's next attempt reports the problem
	}
	return ok
}

// inheritedOwner returns the status of a directory that this process has created, whose user and group a new file
// in it gets. It returns nil if such a file may also inherit extended attributes, such as an access control list.
func inheritedOwner(dir int) *unix.Stat_t {
	st := new(unix.Stat_t)
	n, err := unix.Flistxattr(dir, nil)
	if !isEmptyList(n, err) || unix.Fstat(dir, st) != nil {
		return nil
	}
	return st
}

func hasNoAttributes(path string) bool { return isEmptyList(unix.Llistxattr(path, nil)) }

func isEmptyList(size int, err error) bool {
	return (err == nil && size == 0) || err == unix.ENOTSUP //nolint:errorlint // package unix returns bare numbers
}
