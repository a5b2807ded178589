package disk

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// settableFlags are the flags of chattr(1): FS_FL_USER_MODIFIABLE, FS_NOCOW_FL, FS_PROJINHERIT_FL and FS_CASEFOLD_FL. The
// file system changes the others itself.
const settableFlags = 0x000380ff | 0x00800000 | 0x20000000 | 0x40000000

// DirAttributes describes the properties of a directory other than its mode, times and entries: its owner, group, flags and
// extended attributes, which include access control lists. The text is meant only for comparison.
func DirAttributes(root *os.Root, name string) (string, error) {
	dir, err := root.OpenFile(name+"/.", ReadFlags, 0)
	if err != nil {
		return "", err
	}
	defer dir.Close()
	fd := int(dir.Fd())

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return "", err
	}
	flags, _ := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS) // many file systems have no flags
	text := fmt.Sprint(st.Uid, st.Gid, flags&settableFlags)

	list, err := readSized(func(buf []byte) (int, error) { return unix.Flistxattr(fd, buf) })
	if err != nil && !errors.Is(err, unix.ENOTSUP) {
		return "", err
	}
	for _, key := range slices.Sorted(strings.FieldsFuncSeq(list, func(r rune) bool { return r == 0 })) {
		value, err := readSized(func(buf []byte) (int, error) { return unix.Fgetxattr(fd, key, buf) })
		if err != nil {
			return "", err
		}
		text += fmt.Sprintf(" %q=%q", key, value)
	}
	return text, nil
}

// readSized returns the data of a system call that reports their size if it gets an empty buffer.
func readSized(read func(buf []byte) (int, error)) (string, error) {
	size, err := read(nil)
	if err != nil || size == 0 {
		return "", err
	}
	buf := make([]byte, size)
	size, err = read(buf)
	if err != nil {
		return "", err
	}
	return string(buf[:size]), nil
}
