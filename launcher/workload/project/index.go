package project

import (
	"io/fs"
	"path/filepath"
	"strings"
)

// An Index finds the files that git records as executable or as symbolic links. On Windows, only git's index has that
// information. An Index is not safe for concurrent use.
type Index struct {
	git   *gitRunner
	tops  map[string]string                 // the work tree of each directory; empty outside a repository
	modes map[string]map[string]fs.FileMode // for each work tree, by slash-separated path; omits plain files
}

// NewIndex returns an Index that asks git when it first sees a file of a repository.
func NewIndex(untrusted Boundary) *Index {
	return &Index{git: newGitRunner(untrusted, nil), tops: make(map[string]string), modes: make(map[string]map[string]fs.FileMode)}
}

// Mode returns 0o111 if the file at an absolute path is tracked as an executable, and [fs.ModeSymlink] if it is
// tracked as a link. It returns 0 for other files, and if git is not installed.
func (i *Index) Mode(file string) fs.FileMode {
	dir := filepath.Dir(file)
	top, ok := i.tops[dir]
	if !ok {
		top = above(dir, ".git")
		i.tops[dir] = top
	}
	if top == "" {
		return 0
	}

	if i.modes[top] == nil {
		i.modes[top] = i.read(top)
	}
	return i.modes[top][slashed(top, file)]
}

// Err returns an error if git has not answered. The results of [Index.Mode] are then incomplete.
func (i *Index) Err() error { return i.git.watch.Err() }

// read returns the modes of the executables and links of a work tree.
func (i *Index) read(top string) map[string]fs.FileMode {
	files := make(map[string]fs.FileMode)
	list := i.git.run(i.git.untrusted.Tools(nil), top, "ls-files", "-z", "--stage")
	for entry := range strings.SplitSeq(list, "\x00") {
		_, name, _ := strings.Cut(entry, "\t")
		switch mode, _, _ := strings.Cut(entry, " "); mode {
		case "100755":
			files[name] = 0o111
		case "120000":
			files[name] = fs.ModeSymlink
		}
	}
	return files
}
