package project

import (
	"path/filepath"
	"strings"
)

// An Index finds the files that git records as executable. On Windows, only git's index has that information. An Index
// is not safe for concurrent use.
type Index struct {
	git         *gitRunner
	tops        map[string]string          // the work tree of each directory; empty outside a repository
	executables map[string]map[string]bool // for each work tree, slash-separated paths
}

// NewIndex returns an Index that asks git when it first sees a file of a repository.
func NewIndex(untrusted Boundary) *Index {
	return &Index{git: newGitRunner(untrusted), tops: make(map[string]string), executables: make(map[string]map[string]bool)}
}

// IsExecutable reports whether the file at an absolute path is tracked with the mode 100755. It reports false if git
// is not installed.
func (x *Index) IsExecutable(file string) bool {
	dir := filepath.Dir(file)
	top, ok := x.tops[dir]
	if !ok {
		top = above(dir, ".git")
		x.tops[dir] = top
	}
	if top == "" {
		return false
	}

	if x.executables[top] == nil {
		x.executables[top] = x.read(top)
	}
	return x.executables[top][slashed(top, file)]
}

// read returns the executable files of a work tree.
func (x *Index) read(top string) map[string]bool {
	files := make(map[string]bool)
	list := x.git.run(x.git.untrusted.Tools(nil), top, "ls-files", "-z", "--stage")
	for entry := range strings.SplitSeq(list, "\x00") {
		if _, name, _ := strings.Cut(entry, "\t"); strings.HasPrefix(entry, "100755 ") {
			files[name] = true
		}
	}
	return files
}
