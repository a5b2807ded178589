package tree

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// TextSuffix ends the name of a file that holds the target of a symbolic link. The file does not get the link's own
// name, because a program would take the text for the target's content.
const TextSuffix = ".symlink"

// Limits on the copies that replace the symbolic links of one tree.
const (
	maxLinkDepth = 40       // links that depend on each other; Linux follows as many
	copyFactor   = 2        // all copies together take at most this many times the size of the tree,
	copyBase     = 64 << 20 // plus this many bytes
	entryCost    = 4096     // bytes that each entry is assumed to take besides its content
)

// A linker creates the symbolic links of a tree under the rule [Rename], when all other entries exist. A link must
// follow a target that has got another name. Where no link can be made, the linker stores a copy of the target,
// or else its text.
type linker struct {
	w       *Writer
	symlink func(e *Entry, target string) error
	links   []*link // in the order of [wire.ComparePaths]
	left    int64   // bytes that further copies may take
}

type link struct {
	*Entry
	busy   bool  // the link is being created, so meeting it again means a cycle
	target place // where the link leads, once it is created
}

// A place is a path without links. The zero value is the end of a link that leads in a circle or through too
// many links.
type place struct {
	known bool
	path  string // in the manifest
	name  string // below the root
}

func newLinker(w *Writer) *linker {
	k := &linker{w: w, symlink: w.symlink, left: copyBase + copyFactor*w.size}
	for _, e := range w.symlinks {
		k.links = append(k.links, &link{Entry: e})
	}
	slices.SortFunc(k.links, func(a, b *link) int { return wire.ComparePaths(a.File.Path, b.File.Path) })
	return k
}

// createAll creates the links that do not exist yet.
func (lk *linker) createAll() error {
	for _, l := range lk.links {
		if _, err := lk.create(l, 0); err != nil {
			return fmt.Errorf("%q: %w", l.File.Path, err)
		}
	}
	return nil
}

// create creates a link or its substitute, after the links that it depends on. It returns false if the link is one
// of those that are waiting for it, or if too many are waiting.
func (lk *linker) create(l *link, depth int) (created bool, err error) {
	if l.Name != "" || l.busy || depth > maxLinkDepth {
		return l.Name != "", nil
	}
	l.busy = true
	defer func() { l.busy = false }()

	text, err := lk.follow(l, depth)
	if err != nil {
		return false, err
	}

	// On Windows a target such as C:x would lead out of the tree.
	if err = checkPath(text); err == nil {
		err = lk.symlink(l.Entry, text)
	}
	switch {
	case errors.Is(disk.Error(err), disk.ErrFull): // a substitute would not fit either
	case err != nil: // systems report their lack of links with many different errors
		err = lk.substitute(l, depth)
	case text != l.File.Link:
		lk.w.log.add(LinkChanged, l.Entry)
	}
	return err == nil, err
}

// follow sets the target of a link, and returns its text with the names that the entries have in the tree.
func (lk *linker) follow(l *link, depth int) (text string, err error) {
	dir, _ := split(l.File.Path)
	at := place{true, dir, l.dir}
	elems := strings.Split(l.File.Link, "/")

	for i, elem := range elems {
		if elem == "" || elem == "." || !at.known {
			continue
		}
		if elem == ".." { // IsInnerLink allows it only at the beginning
			at.path, _ = split(at.path)
			at.name, _ = split(at.name)
			continue
		}

		next := join(at.path, elem)
		var through *link
		if j, ok := lk.search(next); ok {
			through = lk.links[j]
			if created, err := lk.create(through, depth+1); !created {
				l.target = place{}
				return strings.Join(elems, "/"), err
			}
		}

		elems[i] = cmp.Or(lk.w.log.renamed[next], elem)
		at = place{true, next, join(at.name, elems[i])}
		if through != nil {
			at = through.target
		}
	}
	l.target = at
	return strings.Join(elems, "/"), nil
}

// search returns the index of the first link whose path is not before the given one, and reports whether it is equal.
func (lk *linker) search(path string) (int, bool) {
	return slices.BinarySearchFunc(lk.links, path, func(l *link, path string) int { return wire.ComparePaths(l.File.Path, path) })
}

// substitute stores a copy of a link's target, or else its text.
func (lk *linker) substitute(l *link, depth int) error {
	parts, err := lk.plan(l.target, depth)
	if err != nil {
		return err
	}
	if len(parts) > 0 {
		return lk.copy(l, parts)
	}

	file := wire.File{Path: l.File.Path, Mode: 0o666, Link: l.File.Link}
	text := &Entry{File: &file, dir: l.dir, base: l.base + TextSuffix}
	if err := lk.w.WriteBytes(text, []byte(l.File.Link+"\n")); err != nil {
		return err
	}
	l.Name = text.Name
	lk.w.log.add(LinkAsText, l.Entry)
	return nil
}

// A part is a file or directory of a copy.
type part struct {
	below string // "" for the target itself, and otherwise the rest of the path, with a slash at its beginning
	info  fs.FileInfo
}

// plan lists the parts of a copy of target, each directory before its contents. It returns none if the target does
// not exist, contains a link to itself, or is too large.
func (lk *linker) plan(target place, depth int) ([]part, error) {
	mayCopy := lk.w.Policy.CopyTarget
	if target.name == "" || mayCopy == nil || !mayCopy(target.path) || checkPath(target.name) != nil {
		return nil, nil
	}

	first, _ := lk.search(target.path)
	for _, inner := range lk.links[first:] {
		if !strings.HasPrefix(inner.File.Path, target.path+"/") {
			break
		}
		lk.left -= entryCost
		if lk.left < 0 {
			return nil, nil
		}
		if created, err := lk.create(inner, depth+1); !created {
			return nil, err
		}
	}

	// The cost of each entry is spent even if no copy is made, which bounds the time for all links.
	var parts []part
	var size int64
	for pending := []string{""}; len(pending) > 0; pending = pending[1:] {
		name := target.name + pending[0]
		info, err := lk.w.Root.Lstat(name)
		lk.left -= entryCost
		if err != nil || lk.left < 0 {
			return nil, nil
		}

		switch {
		case info.Mode().IsRegular():
			size += info.Size()
		case info.IsDir():
			entries, err := fs.ReadDir(disk.FS{Dir: lk.w.Root}, name)
			if err != nil {
				return nil, nil
			}
			for _, e := range entries {
				pending = append(pending, pending[0]+"/"+e.Name())
			}
		default:
			return nil, nil
		}
		parts = append(parts, part{pending[0], info})
	}

	free, err := disk.Free(lk.w.Root.Name())
	if size > lk.left || (err == nil && size > free/2) {
		return nil, nil
	}
	lk.left -= size
	return parts, nil
}

// copy stores the parts of a link's target under the name of the link. After an error, nothing of the copy remains.
func (lk *linker) copy(l *link, parts []part) error {
	w := lk.w
	top := ""
	for _, p := range parts {
		file := wire.File{Path: l.File.Path + p.below, Mode: uint32(p.info.Mode().Perm())}
		e := &Entry{File: &file, dir: l.dir, base: l.base, modified: p.info.ModTime().UnixNano()}
		if p.below != "" {
			e.dir, e.base = split(top + p.below)
		}

		var err error
		if p.info.IsDir() {
			file.Mode |= wire.ModeDir
			err = w.create(e, func(dir *disk.CachedDir, base string) error { return w.mkdir(dir, base, w.Policy.dirMode(&file)) })
		} else {
			file.Size = p.info.Size()
			err = w.Copy(e, l.target.name+p.below)
		}

		if err != nil && top != "" {
			w.cache.Close()
			err = errors.Join(err, disk.RemoveBelow(w.Root, top))
		}
		if err != nil {
			return err
		}
		top = cmp.Or(top, e.Name)
	}

	l.Name = top
	w.log.add(LinkCopied, l.Entry)
	return nil
}

// symlink creates a symbolic link with a slash-separated target.
func (w *Writer) symlink(e *Entry, target string) error {
	err := w.create(e, func(dir *disk.CachedDir, base string) error { return dir.Symlink(filepath.FromSlash(target), base) })
	if err == nil && w.Policy.Links == ResolvedLinks {
		w.unchecked = append(w.unchecked, e)
	}
	return err
}
