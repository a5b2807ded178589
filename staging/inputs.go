package staging

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Inputs are the files that the workers of a job find in their directories. Its methods are safe for concurrent use.
type Inputs struct {
	Store *Store // holds Set
	Job   wire.JobID
	Set   Name // zero if there are no files
	// Internal lists files of the set that are meant for the pilot; see [Inputs.CopyInternal].
	Internal []string
	// ReadOnly lists the paths that become symbolic links into ReadOnlyDir, the result of [Store.ReadOnlyTree].
	ReadOnly    []string
	ReadOnlyDir string
	// RenewedAt is that of [tree.Policy].
	RenewedAt int64

	mu      sync.Mutex
	entries *leaf // the whole set; nil until an input is restored
}

// Contains reports whether a file of the set is written to a worker's directory.
func (in *Inputs) Contains(f *wire.File) bool {
	return !slices.Contains(in.Internal, f.Path) && !isReadOnly(f.Path, in.ReadOnly)
}

// Copy writes the inputs into root, as [Materialize] does.
func (in *Inputs) Copy(ctx context.Context, root *os.Root) error {
	return in.write(ctx, root, in.Contains, nil)
}

// CopyForOnlyWorker is like [Inputs.Copy] if no other directory is likely to need the inputs. It moves the files that
// the launcher has lent; see [Lender].
func (in *Inputs) CopyForOnlyWorker(ctx context.Context, root *os.Root) error {
	passLoan := func(path string, f *wire.File) bool { return in.Store.PassLoan(in.Job, path, f) }
	return in.write(ctx, root, in.Contains, passLoan)
}

// Relocate is like [Inputs.Copy] for a directory that nothing will write to. It moves large files out of the store where
// that is possible, and the store reads them in root. The caller must call giveBack before it removes the files, also
// after an error.
func (in *Inputs) Relocate(ctx context.Context, root *os.Root) (giveBack func(), err error) {
	relocation := in.Store.NewRelocation(in.Job)
	return relocation.End, in.write(ctx, root, in.Contains, relocation.Move)
}

func (in *Inputs) write(ctx context.Context, root *os.Root, wanted func(*wire.File) bool, adopt adoptFunc) error {
	if in.Set.Root.IsZero() {
		return nil
	}
	if err := in.Store.materializeWith(ctx, in.Set, root, renewedPolicy(in.RenewedAt), wanted, adopt); err != nil {
		return err
	}

	for _, p := range in.ReadOnly {
		name := filepath.FromSlash(p)
		if err := root.Symlink(filepath.Join(in.ReadOnlyDir, name), name); err != nil {
			return err
		}
	}
	return nil
}

// CopyInternal writes the files that in.Internal lists into root.
func (in *Inputs) CopyInternal(ctx context.Context, root *os.Root) error {
	isInternal := func(f *wire.File) bool { return slices.Contains(in.Internal, f.Path) }
	return in.Store.materialize(ctx, in.Set, root, inputPolicy(), isInternal)
}

// restore writes those of the given paths into root that are regular files of the set. They must be in the order of
// [wire.ComparePaths], and their directories must exist.
func (in *Inputs) restore(ctx context.Context, root *os.Root, paths []string) error {
	if len(paths) == 0 || in.Set.Root.IsZero() {
		return nil
	}

	return in.Store.withRepair(ctx, in.Set, func() error {
		all, err := in.list(ctx)
		if err != nil {
			return err
		}
		var chosen leaf
		for _, path := range paths {
			if i, found := all.findRegular(path); found {
				chosen.files = append(chosen.files, all.files[i])
				chosen.times = append(chosen.times, all.times[i])
			}
		}

		m := materializer{store: in.Store, writer: &tree.Writer{Root: root, Policy: renewedPolicy(in.RenewedAt)}, wanted: in.Contains}
		defer m.writer.Close()
		if err := m.writeLeaf(ctx, &chosen); err != nil {
			return fmt.Errorf("restore an input file: %w", disk.Error(err))
		}
		return m.writer.Finish()
	})
}

// matches reports whether a file has the content that the set lists for path. A path that the set lacks has any content.
func (in *Inputs) matches(ctx context.Context, path string, file io.Reader) bool {
	if in.Set.Root.IsZero() {
		return true
	}
	all, err := in.list(ctx)
	if err != nil {
		return false
	}
	i, found := all.findRegular(path)
	if !found {
		return true
	}

	f := &all.files[i]
	if f.Grouped() {
		want, err := in.Store.NewSmallReader().Read(f)
		got, readErr := io.ReadAll(io.LimitReader(file, f.Size))
		return err == nil && readErr == nil && bytes.Equal(got, want)
	}
	var buf []byte
	for _, c := range f.Chunks {
		buf = slices.Grow(buf[:0], int(c.Size))[:c.Size]
		if _, err := io.ReadFull(file, buf); err != nil || ChunkOf(buf) != c {
			return false
		}
	}
	return true
}

// find returns the index of an entry.
func (l *leaf) find(path string) (i int, found bool) {
	return sort.Find(len(l.files), func(i int) int { return wire.ComparePaths(path, l.files[i].Path) })
}

// findRegular returns the index of a regular file.
func (l *leaf) findRegular(path string) (i int, found bool) {
	i, found = l.find(path)
	return i, found && l.files[i].Mode&(wire.ModeDir|wire.ModeLink) == 0
}

// list returns all entries of the set. They are decoded once, so that the cost of restoring a file does not depend on
// the size of the set.
func (in *Inputs) list(ctx context.Context) (*leaf, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.entries != nil {
		return in.entries, nil
	}

	manifests, err := openInputs(ctx, in.Set, in.Store.lists)
	if err != nil {
		return nil, err
	}
	all := new(leaf)
	for {
		next, err := manifests.next(ctx)
		if err != nil {
			return nil, err
		}
		if next == nil {
			in.entries = all
			return all, nil
		}
		all.files = append(all.files, next.files...)
		for i := range next.files {
			all.times = append(all.times, next.time(i))
		}
	}
}
