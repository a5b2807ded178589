package staging

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"syscall"
)

// IsInnerLink reports whether the target of the link with a slash-separated name
// stays in the tree, provided that all other links of the tree do. The target
// must be relative, and may have ".." only at its beginning.
func IsInnerLink(name, target string) bool { return staysInside(name, target) }

// LinkEscapes reports whether the link with a slash-separated name leads out of
// root, by itself or through other links. A link that cannot be examined counts
// as one that does. A link whose target does not exist is judged by its text.
func LinkEscapes(root *os.Root, name string) bool {
	target, err := root.Readlink(name)
	if err != nil || !staysInside(name, target) {
		return true
	}
	_, err = root.Stat(name)
	return err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR)
}

// IsBelowLink reports whether one of the parent directories of a slash-separated
// name in root is a symbolic link.
func IsBelowLink(root *os.Root, name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		info, err := root.Lstat(dir)
		if err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return true
		}
	}
	return false
}
