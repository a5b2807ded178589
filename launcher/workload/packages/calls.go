package packages

import (
	"iter"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// callsWithDirs yields each simple command, with the directory in which it probably runs. It follows cd if the
// argument is an existing directory.
func (o *Options) callsWithDirs() iter.Seq2[string, []string] {
	return func(yield func(string, []string) bool) {
		dir, calls := o.Dir, o.Calls
		if len(calls) == 0 {
			calls = [][]string{o.Command}
		}
		for _, words := range calls {
			if len(words) == 2 && words[0] == "cd" {
				if next := absolute(dir, o.withLocalPath(words[1])); isDir(next) {
					dir = next
				}
			}
			if len(words) > 0 && !yield(dir, words) {
				return
			}
		}
	}
}

// withLocalPath returns an argument with the path on this machine in place of a path in the worker's directory.
func (o *Options) withLocalPath(word string) string {
	option, path, ok := strings.Cut(word, wire.DirMark+"/")
	if !ok {
		return word
	}
	local := filepath.Join(o.Root, path)
	if _, outside, ok := strings.Cut(path, "/"); ok && !isFile(local) && !isDir(local) {
		local = "/" + outside // the worker has a file from outside the project below a directory, at its full path
	}
	return option + local
}
