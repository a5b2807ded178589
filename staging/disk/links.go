package disk

import (
	"os"
	"path/filepath"
	"strings"
)

// IsInside reports whether path is dir or is below it. It compares only the names, and follows no links.
func IsInside(dir, path string) bool {
	_, ok := RelInside(dir, path)
	return ok
}

// RelInside returns path relative to dir, and reports whether it is inside dir; see [IsInside].
func RelInside(dir, path string) (rel string, ok bool) {
	rel, err := filepath.Rel(dir, path)
	return rel, err == nil && filepath.IsLocal(rel)
}

// HasLinkIn reports whether the system follows a symbolic link that is stored below dir when it opens path. Both paths
// are absolute, and dir has no links. Path must not have been cleaned, because ".." applies to the target of a link.
func HasLinkIn(path, dir string) bool {
	split := func(path string) (top string, names []string) {
		top = filepath.VolumeName(path)
		return top + string(filepath.Separator), strings.Split(filepath.ToSlash(path[len(top):]), "/")
	}

	parent, names := split(path)
	for links := 0; len(names) > 0 && links < maxLinks; {
		file := filepath.Join(parent, names[0])
		names = names[1:]
		target, err := os.Readlink(file)
		if err != nil {
			parent = file
			continue
		}

		if IsInside(dir, file) {
			return true
		}
		links++
		top, more := split(target)
		names = append(more, names...)
		if filepath.IsAbs(target) {
			parent = top
		}
	}
	return false
}
