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

// Glob returns the sorted paths below dir that match a pattern, with slashes. A wildcard does not match a hidden file. A
// pattern with ** follows links, except those that lead back to a directory that it is already searching.
func Glob(dir, pattern string) ([]string, error) {
	files := os.DirFS(dir)
	if strings.Contains(pattern, "**") {
		files = loopFreeFS{StatFS: files.(fs.StatFS), dir: dir}
	}
	found, err := doublestar.Glob(files, pattern, doublestar.WithNoHidden())
	slices.Sort(found)
	return found, err
}

// A loopFreeFS is a directory whose listings omit the links that would make a search endless.
type loopFreeFS struct {
	fs.StatFS
	dir string
}

func (l loopFreeFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(l.StatFS, name)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		mayBeLink := e.Type()&(fs.ModeSymlink|fs.ModeIrregular) != 0 // a junction of Windows is irregular
		return mayBeLink && l.leadsBack(path.Join(name, e.Name()))
	}), err
}

// leadsBack reports whether a link leads to one of the directories on its own path, or to a parent of one.
func (l loopFreeFS) leadsBack(link string) bool {
	target, err := l.Stat(link)
	if err != nil || !target.IsDir() {
		return false
	}

	for at := link; at != "."; {
		at = path.Dir(at)
		dir, _ := filepath.Abs(filepath.Join(l.dir, filepath.FromSlash(at))) // the listing has just succeeded
		if isAtOrBelow(Real(dir), target) {
			return true
		}
	}
	return false
}

// isAtOrBelow reports whether an absolute path is the given directory, or is inside it.
func isAtOrBelow(file string, dir fs.FileInfo) bool {
	for ; ; file = filepath.Dir(file) {
		if info, err := os.Stat(file); err == nil && os.SameFile(info, dir) {
			return true
		}
		if file == filepath.Dir(file) {
			return false
		}
	}
}
