package tree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Writer creates the entries of a set of files below a directory. Set the exported fields before
// the first call, and call [Writer.Close] after the last.
//
// The methods that write the content of a regular file may be called concurrently with each other.
// The other methods must be called alone. A method that has failed may be called again, for example
// when a full disk has room again.
type Writer struct {
	// Root is the top of the tree. After Close it may be set to another handle of the same
	// directory, and the Writer then continues where it stopped.
	Root   *os.Root
	Policy Policy
	// Created, if not nil, is called when an entry has been created and its Name is set. Calls may be
	// concurrent.
	Created func(*Entry)
	// Skipped, if not nil, is called for each symbolic link that the policy rejects.
	Skipped func(*wire.File)

	cache    disk.DirCache
	open     []directory // the listed directories that contain the last entry, outermost first
	finished []directory // directories that can get no more entries, and whose times Flush will set

	inodes    map[inode]string // for each file with hard links, the path at which it was first created; "" until Flush
	originals []*Entry         // first entries of hard-linked files, whose final names Flush records in w.inodes
	hardLinks []*Entry         // hard links that Flush will create
	symlinks  []*Entry         // symbolic links that Flush will create
	unchecked []*Entry         // symbolic links that Finish must check for leading out of the root

	size   int64   // estimate of the bytes that the added entries take
	linker *linker // nil until Finish needs it
	log    substituteLog
}

// An Entry is an entry of a manifest and its place in the tree.
type Entry struct {
	File *wire.File
	// Name is the slash-separated path below the root, or "" until the entry has been created.
	// It differs from File.Path if the policy has renamed the entry or one of its parents.
	Name string

	dir      string // path of the parent directory below the root, after any renaming
	base     string // file name to try first; another is used if this one exists and the policy renames
	modified int64  // nanoseconds since 1970; 0 if unknown
}

type directory struct {
	path     string // path in the manifest
	name     string // path below the root
	mode     fs.FileMode
	modified int64
}

// An inode identifies the entries that are hard links to each other. It includes the size, so that
// a sender cannot make a large file appear under a name that it has listed as small.
type inode struct {
	number uint32
	size   int64
}

func inodeOf(f *wire.File) inode { return inode{f.Inode, f.Size} }

// Add takes the next entry of a valid manifest, with its modification time in nanoseconds since 1970, or 0
// if that is unknown. Entries must be added in the order of [wire.ComparePaths]. Add creates parent
// directories that were not listed.
//
// For a regular file, Add returns an Entry whose content the caller must write before the next
// [Writer.Flush]. For anything else, including a hard link to an earlier entry, it returns nil.
func (w *Writer) Add(f *wire.File, modified int64) (*Entry, error) {
	if f.Absent != 0 {
		return nil, nil
	}

	isLink := f.Mode&wire.ModeLink != 0
	if isLink && w.Policy.Links != AllLinks && !IsInnerLink(f.Path, f.Link) {
		w.skip(f)
		return nil, nil
	}

	e, err := w.locate(f)
	if err != nil {
		return nil, err
	}
	e.modified = w.Policy.renewed(modified)
	w.size = min(w.size+f.Size+entryCost, wire.MaxFileSize)
	switch {
	case f.Mode&wire.ModeDir != 0:
		return nil, w.addDir(e)
	case isLink:
		e.File = new(*f) // the link may wait until Finish, and must not keep its manifest in memory
		w.symlinks = append(w.symlinks, e)
		return nil, nil
	}

	e.modified = w.Policy.FileTime(modified)
	if w.IsHardLink(f) {
		w.hardLinks = append(w.hardLinks, e)
		return nil, nil
	}

	if f.Inode != 0 && w.Policy.HardLinks {
		if w.inodes == nil {
			w.inodes = make(map[inode]string)
		}
		w.inodes[inodeOf(f)] = ""
		w.originals = append(w.originals, e)
	}
	return e, nil
}

// IsHardLink reports whether [Writer.Add] would make f a hard link to an earlier entry.
func (w *Writer) IsHardLink(f *wire.File) bool {
	_, ok := w.inodes[inodeOf(f)]
	return ok
}

// locate finds the directory that an entry belongs in.
func (w *Writer) locate(f *wire.File) (*Entry, error) {
	w.leaveDirs(f.Path)
	e := &Entry{File: f}
	var listed directory // the innermost parent directory that the manifest lists; the zero value is the top directory
	if n := len(w.open); n > 0 {
		listed = w.open[n-1]
	}

	parent, base := split(f.Path)
	e.dir = listed.name
	e.base = base
	if parent != listed.path {
		e.dir += parent[len(listed.path):]
		if err := w.makeParents(e.dir); err != nil {
			return nil, err
		}
	}

	if parent == "" && w.Policy.TopName != nil {
		e.base = w.Policy.TopName(base)
	}
	return e, nil
}

// leaveDirs marks the directories that do not contain the given path as finished, because no later entry
// of the manifest can be in them.
func (w *Writer) leaveDirs(path string) {
	for len(w.open) > 0 {
		last := w.open[len(w.open)-1]
		if rest, ok := strings.CutPrefix(path, last.path); ok && strings.HasPrefix(rest, "/") {
			return
		}
		w.open = w.open[:len(w.open)-1]
		w.finished = append(w.finished, last)
	}
}

// makeParents creates a directory that no manifest lists, and its parents, as mkdir -p does.
func (w *Writer) makeParents(name string) error {
	if err := checkPath(name); err != nil {
		return err
	}

	err := w.in(name, func(*disk.CachedDir) error { return nil })
	if !errors.Is(err, fs.ErrNotExist) || name == "" {
		return err
	}

	parent, base := split(name)
	if err := w.makeParents(parent); err != nil {
		return err
	}
	err = w.in(parent, func(dir *disk.CachedDir) error { return w.Policy.Umask.Mkdir(dir, base, 0o777) })
	if errors.Is(err, fs.ErrExist) { // another process created the name meanwhile, and it may not be a directory
		return w.in(name, func(*disk.CachedDir) error { return nil })
	}
	return err
}

func (w *Writer) addDir(e *Entry) error {
	mode := w.Policy.dirMode(e.File)
	err := w.create(e, func(dir *disk.CachedDir, base string) error {
		err := w.mkdir(dir, base, mode)
		if !errors.Is(err, fs.ErrExist) || w.Policy.Conflict == Rename {
			return err
		}
		info, statErr := dir.Lstat(base)
		switch {
		case statErr != nil || !info.IsDir():
			return err
		case w.Policy.Conflict == Replace:
			return disk.Chmod(dir, base, mode)
		}
		return nil
	})

	if err != nil {
		return err
	}
	w.open = append(w.open, directory{e.File.Path, e.Name, mode, e.modified})
	return nil
}

func (w *Writer) mkdir(dir *disk.CachedDir, base string, mode fs.FileMode) error {
	if w.Policy.Umask != 0 {
		return w.Policy.Umask.Mkdir(dir, base, mode)
	}
	if err := dir.Mkdir(base, 0o700); err != nil || mode == 0o700 {
		return err
	}
	return w.Policy.tolerate(disk.Chmod(dir, base, mode))
}

// Flush ends a manifest. It creates the links that were added, and sets the times of the finished
// directories. Links come after the files, so a link never takes the name of a file's directory.
// Under the rule [Rename], symbolic links wait for [Writer.Finish].
//
// If the file system cannot make a hard link, Flush calls writeCopy with the entry and the Name of
// the original, and writeCopy must write the entry's content. It may be nil without [Policy.HardLinks].
func (w *Writer) Flush(writeCopy func(e *Entry, original string) error) error {
	for _, e := range w.originals {
		w.inodes[inodeOf(e.File)] = e.Name
	}
	w.originals = nil

	for len(w.hardLinks) > 0 {
		e := w.hardLinks[0]
		if err := w.hardLink(e, writeCopy); err != nil {
			return fmt.Errorf("%q: %w", e.File.Path, err)
		}
		w.hardLinks = w.hardLinks[1:]
	}

	if w.Policy.Conflict == Rename && len(w.symlinks)+len(w.log.all) > 0 {
		return nil // Finish adds files to the directories, which would change their times
	}

	for len(w.symlinks) > 0 {
		e := w.symlinks[0]
		if err := w.symlink(e, e.File.Link); err != nil {
			return fmt.Errorf("%q: %w", e.File.Path, err)
		}
		w.symlinks = w.symlinks[1:]
	}
	return w.finishDirs()
}

func (w *Writer) finishDirs() error {
	for len(w.finished) > 0 {
		d := w.finished[0]
		if err := w.finishDir(d); err != nil {
			return fmt.Errorf("%q: %w", d.path, err)
		}
		w.finished = w.finished[1:]
	}
	return nil
}

func (w *Writer) hardLink(e *Entry, writeCopy func(e *Entry, original string) error) error {
	original := w.inodes[inodeOf(e.File)]
	err := w.create(e, func(_ *disk.CachedDir, base string) error { return w.Root.Link(original, join(e.dir, base)) })
	if err == nil {
		return nil
	}

	// The file system may have no hard links, or limit their number.
	if err = writeCopy(e, original); err == nil && w.Policy.Conflict == Rename {
		w.log.add(HardLinkCopied, e)
	}
	return err
}

func (w *Writer) finishDir(d directory) error {
	parent, base := split(d.name)
	return w.in(parent, func(dir *disk.CachedDir) error {
		if w.Policy.ReadOnly {
			if err := disk.Chmod(dir, base, d.mode&0o555); err != nil {
				return err
			}
		}
		return w.setTime(dir, base, d.modified)
	})
}

// Finish must be called after the [Writer.Flush] of the last manifest. It sets the times of the remaining
// directories. Under the rule [ResolvedLinks], it also removes new symbolic links that lead out of the
// root. Under the rule [Rename], it creates the symbolic links and the lists of substitutes.
func (w *Writer) Finish() error {
	if len(w.symlinks) > 0 {
		if w.linker == nil {
			w.linker = newLinker(w)
		}
		if err := w.linker.createAll(); err != nil {
			return err
		}
		w.symlinks = nil
	}

	for len(w.unchecked) > 0 {
		e := w.unchecked[0]
		if LinkEscapes(w.Root, e.Name) {
			if err := w.Root.Remove(e.Name); err != nil {
				return err
			}
			w.skip(e.File)
		}
		w.unchecked = w.unchecked[1:]
	}

	if err := w.writeLists(); err != nil {
		return err
	}
	w.leaveDirs("")
	return w.finishDirs()
}

// Close closes the directories that the Writer has opened. It does not close the root.
func (w *Writer) Close() { w.cache.Close() }

// in opens the directory with the given path below the root, and calls f with it.
func (w *Writer) in(name string, f func(*disk.CachedDir) error) error {
	dir, err := w.cache.Open(w.Root, name)
	if err != nil {
		return err
	}
	defer dir.Release()
	return f(dir)
}

// create calls f to create a directory or a link, under the name that the policy chooses.
func (w *Writer) create(e *Entry, f func(dir *disk.CachedDir, base string) error) error {
	return w.in(e.dir, func(dir *disk.CachedDir) error {
		base, err := w.Policy.Conflict.claim(dir.Root, e.base, func(base string) error { return f(dir, base) })
		if err == nil {
			w.named(e, base)
		}
		return err
	})
}

// named sets e.Name after the entry has been created under the name base, and calls w.Created.
func (w *Writer) named(e *Entry, base string) {
	e.Name = join(e.dir, base)
	if base != e.base {
		w.log.add(reasonFor(e.base, base), e)
	}
	if w.Created != nil {
		w.Created(e)
	}
}

func (w *Writer) skip(f *wire.File) {
	if w.Skipped != nil {
		w.Skipped(f)
	}
}
