package snapshot

import (
	"errors"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/staging/tree"
)

// An Overlayfs describes the mount on which a program runs. [Config.Dir] is then in its upper layer, and has only the files
// that the program has created or opened for writing.
type Overlayfs struct {
	// Lower is the path under which the program sees the directory. This process finds only the inputs there.
	Lower string
	// CopyUp creates those directories on a slash-separated path in the upper layer that exist in the lower one.
	CopyUp func(dir string) error
}

// linkTarget returns the target that a link of the program has in a snapshot; see [portableTarget].
func (sc *scanner) linkTarget(name, target string) string {
	inDir := target
	if rest, ok := cutDir(target, append([]string{sc.seenAs}, sc.Aliases...)); ok {
		inDir = sc.Dir + rest
	}
	if portable := portableTarget(sc.Dir, name, inDir); portable != inDir {
		return portable
	}
	return portableTarget(sc.seenAs, name, target)
}

// cutDir returns the part of a path after the first of the directories that contains it. That part begins with a slash.
func cutDir(path string, dirs []string) (rest string, ok bool) {
	for _, dir := range dirs {
		if strings.HasPrefix(path, dir+"/") {
			return path[len(dir):], true
		}
	}
	return "", false
}

// usesInputLink reports whether an entry of the checkpoint v is below a link in the lower layer, or is a link that may
// lead out of the directory through one. A [tree.Writer] checks that only for the upper layer.
func usesInputLink(upper, lower *os.Root, v *Version, f *File) bool {
	if _, err := upper.Lstat(path.Dir(f.Path)); err != nil && tree.IsBelowLink(lower, f.Path) {
		return true
	}
	if f.Link == "" {
		return false
	}

	target := path.Join(path.Dir(f.Path), f.Link)
	for dir := path.Dir(target); dir != "."; dir = path.Dir(dir) {
		if other := v.Find(dir); other != nil && other.Link != "" {
			return true
		}
	}
	_, err := lower.Stat(target)
	_, isSystem := errors.AsType[syscall.Errno](err) // os.Root has its own error for a path that leads out
	return err != nil && !isSystem
}
