package vm

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A tree may use maxTreeMemory bytes for its list of files. Each file counts as its path, the target of its link,
// and entryMemory bytes. That allows about two million files.
const (
	maxTreeMemory = 512 << 20
	entryMemory   = 200
)

var errTooManyFiles = errors.New("the directory has too many files")

// draftPrefix begins the names of the files that an unfinished transfer has written. Checkpoints and live files
// never include such names.
const draftPrefix = ".zorilla-incoming-"

// A receiver applies one transfer to a tree. It does not trust the sender.
type receiver struct {
	*tree
	root    *os.Root
	records *bufio.Reader
	memory  int // see maxTreeMemory

	atomic  bool
	pending []func() error // the changes that wait for the commit, if atomic is set
	drafts  []string

	dirs    map[string]record // directories whose mode and time are set at the end
	written []string
}

// receive applies the changes that the other end sends, and replies. If atomic is set, the changes take effect only
// after the last one has arrived, and files are renamed into place. Otherwise files are written in place, so that
// the host does not mistake a half-written checkpoint for one that the program renamed into place.
func (t *tree) receive(ctx context.Context, conn io.ReadWriter, atomic bool) error {
	r := &receiver{tree: t, records: bufio.NewReaderSize(conn, 2*blockSize), atomic: atomic, dirs: make(map[string]record)}
	committed, err := r.run(ctx)
	if !committed && err == nil {
		return nil
	}
	return answer(conn, reply{}, disk.Error(err))
}

func (r *receiver) run(ctx context.Context) (committed bool, err error) {
	if err := os.MkdirAll(r.dir, 0o700); err != nil { //nolint:forbidigo // see tree.open
		return false, err
	}
	r.root, err = r.open()
	if err != nil {
		return false, err
	}
	defer r.root.Close()

	defer func() { err = errors.Join(err, r.finish(ctx)) }()
	r.unlockDirs()

	for {
		var next record
		if err := wire.ReadValue(r.records, 0, &next); err != nil {
			return false, err
		}
		switch {
		case next.Kind == recordCancel && len(next.Data) > 0:
			return false, remoteError(next.Data)
		case next.Kind == recordCancel:
			return false, nil
		case next.Kind == recordCommit:
			return true, r.commit()
		}
		if err := r.add(next); err != nil {
			return false, err
		}
	}
}

// unlockDirs gives the owner full access to the directories of the tree until the transfer ends. It also counts the
// memory of the known files.
func (r *receiver) unlockDirs() {
	for name, s := range r.known.All() {
		r.memory += len(name) + entryMemory
		if s.Mode.IsDir() && s.Mode&0o700 != 0o700 {
			r.dirs[name] = record{Mode: uint32(s.Mode.Perm()), Time: s.Modified}
		}
	}
	for _, name := range sortedPaths(r.dirs) {
		if disk.Chmod(r.root, name, 0o700) != nil { // the directory has been removed
			delete(r.dirs, name)
		}
	}
}

// add applies the change that begins with the record e, or postpones it until the commit.
func (r *receiver) add(e record) error {
	name := string(e.Path)
	if !wire.ValidPath(name) || !r.contains(name) {
		return fmt.Errorf("%w: path %.64q", wire.ErrInvalid, name)
	}

	r.memory += len(name) + len(e.Data) + entryMemory
	if r.memory > maxTreeMemory {
		return errTooManyFiles
	}

	var change func() error
	switch {
	case e.Kind == recordRemove:
		change = func() error { return r.remove(name) }
	case e.Kind == recordDir:
		e.Data = nil
		change = func() error { return r.makeDir(name, e) }
	case e.Kind == recordSymlink:
		change = func() error { return r.replace(name, func() error { return r.root.Symlink(string(e.Data), name) }) }
	case e.Kind == recordLink:
		change = func() error { return r.replace(name, func() error { return r.root.Link(string(e.Data), name) }) }
	case e.Kind == recordFile && !r.atomic:
		change = func() error { return r.replace(name, func() error { return r.writeFile(name, e) }) }
	case e.Kind == recordFile:
		draft := draftPrefix + strconv.Itoa(len(r.drafts))
		r.drafts = append(r.drafts, draft)
		if err := r.writeFile(draft, e); err != nil {
			return err
		}
		change = func() error { return r.replace(name, func() error { return r.root.Rename(draft, name) }) }
	default:
		return fmt.Errorf("%w: record of kind %d", wire.ErrInvalid, e.Kind)
	}

	if !r.atomic {
		return change()
	}
	r.pending = append(r.pending, change)
	return nil
}

func (r *receiver) commit() error {
	for _, change := range r.pending {
		if err := change(); err != nil {
			return err
		}
	}
	return nil
}

// remove removes a file, or a directory and its contents. It is not an error if name does not exist.
func (r *receiver) remove(name string) error {
	r.known.Forget(name)
	delete(r.dirs, name)
	return disk.RemoveBelow(r.root, name)
}

// replace creates a file with the function create. If that fails, it removes the old file, creates the parent
// directories, and tries again.
func (r *receiver) replace(name string, create func() error) error {
	r.written = append(r.written, name)
	err := create()
	if !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.EISDIR) {
		return err
	}
	if err := r.remove(name); err != nil {
		return err
	}
	if err := r.root.MkdirAll(path.Dir(name), 0o777); err != nil {
		return err
	}
	return create()
}

func (r *receiver) makeDir(name string, e record) error {
	if info, err := r.root.Lstat(name); err != nil || !info.IsDir() {
		if err := r.replace(name, func() error { return r.root.Mkdir(name, 0o700) }); err != nil {
			return err
		}
	}
	r.dirs[name] = e
	return nil
}

// writeFile creates a regular file from the records that follow e.
func (r *receiver) writeFile(name string, e record) (err error) {
	f, err := r.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	for {
		var part record
		if err := wire.ReadValue(r.records, 0, &part); err != nil {
			return err
		}
		unknownKind := part.Kind != recordData && part.Kind != recordEnd
		switch {
		case part.Kind == recordCancel:
			return remoteError(part.Data)
		case unknownKind || part.Offset < 0 || part.Offset > MaxDiskSize:
			return fmt.Errorf("%w: record of kind %d at offset %d of %.64q", wire.ErrInvalid, part.Kind, part.Offset, e.Path)
		case part.Kind == recordEnd:
			return errors.Join(
				f.Truncate(part.Offset),
				f.Chmod(fs.FileMode(e.Mode).Perm()),
				r.root.Chtimes(name, time.Time{}, time.Unix(0, e.Time)))
		}
		if _, err := f.WriteAt(part.Data, part.Offset); err != nil {
			return err
		}
	}
}

// finish removes unused drafts, sets the modes and times of directories, and records the new state of the tree.
func (r *receiver) finish(ctx context.Context) error {
	for _, draft := range r.drafts {
		_ = r.root.Remove(draft) // after a commit the draft no longer exists
	}
	for _, name := range r.written {
		r.note(ctx, name)
	}
	for _, name := range slices.Backward(sortedPaths(r.dirs)) {
		e := r.dirs[name]
		err := r.root.Chtimes(name, time.Time{}, time.Unix(0, e.Time))
		if err == nil {
			err = disk.Chmod(r.root, name, fs.FileMode(e.Mode).Perm())
		}
		if err != nil {
			return err
		}
		r.note(ctx, name)
	}
	return nil
}

// note records the current state of a file.
func (r *receiver) note(ctx context.Context, name string) {
	if info, err := r.root.Lstat(name); err == nil {
		r.known.Record(ctx, r.root, name, stampOf(info), r.clock)
	}
}
