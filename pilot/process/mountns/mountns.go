// Package mountns shows a directory at the absolute path that it has on another host, without root.
//
// There are two ways. [Wrap] gives one command a user and mount namespace: any path is possible, and
// nothing on the host changes, but setuid programs fail there and some hosts forbid it. [Link] makes
// a symbolic link, where the user may write.
package mountns

import (
	"os"
	"path/filepath"
)

// Name is the name under which this binary must call [Main].
const Name = "zorilla-samepath"

// A Bind says that the directory Real is to be seen at Path. Both are absolute.
type Bind struct{ Path, Real string }

// Pairs reads binds from words: a path, then its directory.
func Pairs(words []string) (binds []Bind) {
	for ; len(words) >= 2; words = words[2:] {
		binds = append(binds, Bind{words[0], words[1]})
	}
	return binds
}

// Holds reports whether the path leads to the directory already.
func (b Bind) Holds() bool {
	here, err := os.Stat(b.Path)
	if err != nil {
		return false
	}
	wanted, err := os.Stat(b.Real)
	return err == nil && os.SameFile(here, wanted)
}

// existing returns the deepest directory of a path that this user can see.
func existing(path string) string {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			break
		}
	}
	return path
}
