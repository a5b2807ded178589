package tree

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"
)

// IsInnerLink reports whether the link with a slash-separated name points inside the tree, provided that
// all other links of the tree do. The target must be relative. It may have ".." only at its beginning,
// where the path still consists of real directories.
func IsInnerLink(name, target string) bool {
	depth := strings.Count(name, "/")
	down := false
	if target == "" || target[0] == '/' || strings.ContainsAny(target, "\\\x00") {
		return false
	}

	for elem := range strings.SplitSeq(target, "/") {
		switch elem {
		case "", ".": // the element leads nowhere
		case "..":
			depth--
			if down || depth < 0 {
				return false
			}
		default:
			down = true
		}
	}
	return true
}

// LinkEscapes reports whether the link with a slash-separated name points outside root, directly or
// through other links. It also returns true for a link that cannot be examined. For a link whose target
// does not exist, only the text of the target is checked.
func LinkEscapes(root *os.Root, name string) bool {
	target, err := root.Readlink(name)
	if err != nil || !IsInnerLink(name, target) {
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
