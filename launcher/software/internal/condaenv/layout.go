package condaenv

import (
	"bytes"
	"cmp"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/patch"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
)

// A layout describes where an environment has its files. On Windows, they are in other directories than on a host.
type layout struct {
	windows bool
	python  string // the minor version, such as "3.12"; empty without Python
}

func (e *Env) layout() (l layout) {
	for _, p := range e.Packages {
		l.windows = l.windows || strings.HasPrefix(p.Subdir, "win-")
		if p.Name == "python" {
			l.python = pydist.MinorVersion(p.Version)
		}
	}
	return l
}

// onHost returns the path on a host of a file in the environment, or "" if the file is of no use there.
func (l layout) onHost(name string) string {
	if !l.windows {
		return name
	}

	top, rest, _ := strings.Cut(name, "/")
	top = strings.ToLower(top)
	switch {
	case slices.Contains([]string{".bat", ".cmd", ".ps1"}, path.Ext(name)), top == "dlls", top == "libs", top == "library":
		return ""
	case top == "scripts":
		return "bin/" + rest
	case top == "lib" && strings.HasPrefix(rest, "R/"):
		return "lib/" + rest
	case top == "lib":
		return "lib/python" + l.python + "/" + rest
	}
	return name
}

// belowPrefix matches a path of Windows that starts with [patch.PrefixMarker].
var belowPrefix = lazyregexp.New(`/zorilla-prefix(\\+[\w.-]+)+`)

// withSlashes converts the paths in a text that start with [patch.PrefixMarker] to paths on a host.
func (l layout) withSlashes(text []byte) []byte {
	if !l.windows || !bytes.Contains(text, []byte(patch.PrefixMarker)) {
		return text
	}
	return []byte(belowPrefix.ReplaceAllStringFunc(string(text), func(file string) string {
		names := strings.FieldsFunc(file[len(patch.PrefixMarker):], func(r rune) bool { return r == '\\' })
		name := strings.TrimPrefix(strings.Join(names, "/"), "Library/")
		return path.Join(patch.PrefixMarker, cmp.Or(l.onHost(name), name))
	}))
}

// spellings maps the lower-case paths of files to their paths on disk. On Windows, one package may record Lib and
// another lib. The result is nil for other systems.
func (l layout) spellings(files map[string]fs.FileInfo) map[string]string {
	if !l.windows {
		return nil
	}
	names := make(map[string]string, len(files))
	for name := range files {
		names[strings.ToLower(name)] = name
	}
	return names
}
