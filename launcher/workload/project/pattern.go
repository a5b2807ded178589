package project

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// pattern sends the files that match an argument, so that a shell or the program finds them, and returns
// the argument to pass to the worker. File and portable are the results of [Args.absolute].
func (a *Args) pattern(word, file string, portable bool) (to string, ok bool) {
	if !strings.ContainsAny(word, "*?[{") {
		return "", false
	}

	dir, rest := doublestar.SplitPattern(filepath.ToSlash(file))
	dir = filepath.FromSlash(dir)
	// Leave the argument unchanged: it may be program text, such as /a*/ for awk.
	if real := Real(dir); !in(a.loc.Root, real) && (isSystem(real) || real == filepath.Dir(real)) {
		return word, true
	}
	found := matches(dir, rest)
	if len(found) == 0 {
		return "", false
	}

	child, direct := a.files.route(filepath.Join(dir, "*"))
	dir = filepath.Dir(child)
	if a.files.typed {
		a.local.secrets.TypeDir(dir)
	}
	for _, name := range found {
		match := filepath.Join(dir, filepath.FromSlash(name))
		if a.files.typed {
			a.local.secrets.TypeMatch(match)
		}

		// Like a part of an argument, a wildcard may match a link to a secret by chance.
		match, _ = a.files.route(match)
		if a.local.linksToUnusable(match) || !a.files.admit(match, listed) {
			continue
		}
		a.files.send(match, named)
		for _, other := range a.local.companions(match) {
			a.files.send(other, named)
		}
	}

	if direct && portable {
		return word, true
	}
	if strings.HasSuffix(word, "/") {
		rest += "/"
	}
	return a.mark(join(a.files.at(dir), rest)), true
}

// matches returns the paths below dir that match a pattern. It omits private files, because the pattern
// may really be a regular expression, such as ".*".
func matches(dir, pattern string) []string {
	found, _ := Glob(dir, pattern)
	return slices.DeleteFunc(found, func(name string) bool {
		for at := name; at != ""; at = parent(at) {
			file := filepath.Join(dir, filepath.FromSlash(at))
			info, err := os.Stat(file)
			if err != nil || isPrivate(filepath.Dir(file), fs.FileInfoToDirEntry(info)) {
				return true
			}
			matchedDir := at == name && info.IsDir()
			if matchedDir && !isSystem(dir) && isShared(file) {
				return true
			}
		}
		return name == "."
	})
}
