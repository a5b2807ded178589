package staging

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// Originals finds the files on this machine from which [Build] has made the entries of a file set. It is safe for
// concurrent use.
type Originals struct {
	listed func(path string) bool

	mu      sync.Mutex
	builder builder
}

// NewOriginals returns the originals of the file set that has the given inputs; see also [BuildOptions.Exclude]. Listed
// reports whether the set has a path, so that a file that has appeared since is not mistaken for an input. It may be nil.
func NewOriginals(inputs []Input, exclude func(dir string) bool, listed func(path string) bool) *Originals {
	o := &Originals{listed: listed, builder: builder{exclude: exclude}}
	for i := range inputs {
		_ = o.builder.addInput(&inputs[i]) // an input that is gone has no original
	}
	return o
}

// Find returns the absolute path, without links, of the original of a path in the file set. It returns "" unless all
// that can be read through that path was sent, and accept returns true for each file of it. The path may come from a site.
func (o *Originals) Find(at string, accept func(file, at string) bool) string {
	o.mu.Lock()
	defer o.mu.Unlock()

	for i, in := range o.builder.inputs {
		if !in.covers(at) {
			continue
		}
		file, err := RealPath(o.builder.original(uint32(i), at))
		if err == nil && o.isSent(file, accept, make(map[string]bool)) {
			return file
		}
	}
	return ""
}

// HasFilesIn reports whether the file set has an entry below the directory at the given path.
func (o *Originals) HasFilesIn(at string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	for i, in := range o.builder.inputs {
		if isBelow(in.dst, at) {
			return true
		}
		if !in.covers(at) {
			continue
		}
		entries, _ := os.ReadDir(o.builder.original(uint32(i), at)) // the program may have created the directory
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return o.listed == nil || o.listed(join(at, e.Name())) }) {
			return true
		}
	}
	return false
}

// covers reports whether a path in the file set, which may come from a site, is that of the input or in it.
func (in *resolvedInput) covers(at string) bool {
	isInside := in.info.IsDir() && (in.dst == "" || isBelow(at, in.dst))
	return (in.dst == at || isInside) && filepath.IsLocal(filepath.FromSlash(at))
}

// isSent reports whether a file, or a directory with all its contents and the targets of its links, was sent and is
// accepted. Seen has the paths that need no further check.
func (o *Originals) isSent(top string, accept func(file, at string) bool, seen map[string]bool) bool {
	if seen[top] {
		return true
	}
	seen[top] = true

	err := filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		at, isInput := o.builder.destinationOf(file)
		isListed := isInput && (o.listed == nil || o.listed(at))
		if !isListed || !accept(file, at) {
			return fs.ErrNotExist
		}
		if d.Type() != fs.ModeSymlink {
			return nil
		}

		if target, err := RealPath(file); err != nil || !o.isSent(target, accept, seen) {
			return fs.ErrNotExist
		}
		return nil
	})
	return err == nil
}
