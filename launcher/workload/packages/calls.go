package packages

import (
	"iter"
	"path/filepath"
)

// callsWithDirs yields the command and each of its simple commands, with the directory in which it probably
// runs. It follows cd if the argument is an existing directory.
func (o *Options) callsWithDirs() iter.Seq2[string, []string] {
	return func(yield func(string, []string) bool) {
		dir, calls := o.Dir, o.Calls
		if len(calls) == 0 {
			calls = [][]string{o.Command}
		}
		for _, words := range calls {
			if len(words) == 2 && words[0] == "cd" && isDir(absolute(dir, words[1])) {
				dir = absolute(dir, words[1])
			}
			if len(words) > 0 && !yield(dir, words) {
				return
			}
		}
	}
}

// nearestTo is like [Options.nearest], but starts in dir.
func (o *Options) nearestTo(dir string, names ...string) string {
	from := Options{Dir: dir, Root: o.Root}
	return from.nearest(names...)
}

// isInside reports whether path is dir or is below it.
func isInside(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
