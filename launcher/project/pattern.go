package project

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// pattern takes along the files that a word matches, for a shell or the program to find them, and
// returns the word as the worker gets it. File is the word as an absolute path, which it was itself
// if it is fixed.
func (p *Project) pattern(word, file string, fixed bool) (to string, ok bool) {
	if !strings.ContainsAny(word, "*?[{") {
		return "", false
	}
	dir, rest := doublestar.SplitPattern(filepath.ToSlash(file))
	dir = Real(filepath.FromSlash(dir))
	inside := in(p.Root, dir)
	if !inside && (isSystem(dir) || dir == filepath.Dir(dir)) { // such as /a*/ for awk
		return word, true
	}
	found := matches(dir, rest)
	if len(found) == 0 {
		return "", false
	}
	if strings.HasSuffix(word, "/") {
		rest += "/"
	}
	if inside {
		for _, name := range found {
			p.name(join(slashed(p.Root, dir), name))
		}
		if !fixed {
			return word, true
		}
		return mark(join(slashed(p.Root, dir), rest)), true
	}
	at, ok := p.placed(filepath.Join(dir, rest))
	if ok { // the whole directory goes, or the pattern came before
		return mark(at) + rest[len(path.Clean(rest)):], true
	}
	at = p.free(dir)
	p.placeOf[filepath.Join(dir, rest)] = path.Join(at, rest)
	for _, name := range found {
		o := place{src: filepath.Join(dir, filepath.FromSlash(name)), at: join(at, name)}
		if with, _ := p.placed(o.src); with != o.at {
			p.addPlace(o)
		}
	}
	return mark(join(at, rest)), true
}

// matches returns what a pattern matches below a directory. A pattern names nothing private: it
// may be a regular expression, such as ".*".
func matches(dir, pattern string) []string {
	found, _ := doublestar.Glob(os.DirFS(dir), pattern, doublestar.WithNoHidden())
	slices.Sort(found)
	return slices.DeleteFunc(found, func(name string) bool {
		for at := name; at != ""; at = parent(at) {
			file := filepath.Join(dir, filepath.FromSlash(at))
			info, err := os.Stat(file)
			if err != nil || isPrivate(filepath.Dir(file), fs.FileInfoToDirEntry(info)) {
				return true
			}
			if at == name && info.IsDir() && !isSystem(dir) && isShared(file) {
				return true
			}
		}
		return name == "."
	})
}
