package staging

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Materialize writes a file set that the store holds into a worker's directory. Each file is a copy,
// because workers may change their inputs; the copy shares the store's blocks if the file system
// supports that. Hard links, permissions and times are preserved, except that the owner always has
// full access to a directory. Existing files with the same names are replaced.
//
// A file without a known time gets one slightly in the past, so that everything the program writes
// is newer.
func Materialize(ctx context.Context, set Name, store *Store, root *os.Root) error {
	return store.materialize(ctx, set, root, inputPolicy(), func(*wire.File) bool { return true })
}

// inputPolicy returns the rules for writing input files: existing files are replaced, and all symbolic and
// hard links are created.
func inputPolicy() tree.Policy {
	return tree.Policy{
		Conflict:    tree.Replace,
		Links:       tree.AllLinks,
		HardLinks:   true,
		DefaultTime: time.Now().Add(-2 * time.Second).Truncate(time.Second).UnixNano(),
	}
}

// renewedPolicy returns [inputPolicy] with the given [tree.Policy].RenewedAt.
func renewedPolicy(renewedAt int64) tree.Policy {
	policy := inputPolicy()
	policy.RenewedAt = renewedAt
	return policy
}

// materialize writes the entries of a file set for which wanted returns true.
func (s *Store) materialize(ctx context.Context, set Name, root *os.Root, policy tree.Policy, wanted func(*wire.File) bool) error {
	var adopt adoptFunc
	if policy.ReadOnly { // nothing will write to the files, so they need not be copies
		adopt = s.LinkTo
	}
	return s.materializeWith(ctx, set, root, policy, wanted, adopt)
}

// An adoptFunc puts the store's own copy of a large file at path, and reports whether it could.
type adoptFunc func(path string, f *wire.File) bool

// materializeWith is [Store.materialize] with a function that avoids copies, or nil.
func (s *Store) materializeWith(ctx context.Context, set Name, root *os.Root, policy tree.Policy, wanted func(*wire.File) bool, adopt adoptFunc) error {
	err := s.withRepair(ctx, set, func() error {
		m := materializer{
			store:  s,
			writer: &tree.Writer{Root: root, Policy: policy},
			wanted: wanted,
			adopt:  adopt,
		}
		defer m.writer.Close()
		return disk.Error(m.writeSet(ctx, set))
	})
	if err != nil {
		return fmt.Errorf("write the input files: %w", err)
	}
	return nil
}

// Creating a small file costs more than everything else that is done with it. The kernel creates
// one file at a time in each directory, so several directories are filled at once.
const (
	maxWriters = 4
	batchFiles = 256 // files of one directory that a goroutine takes at a time
)

// A materializer copies the files of a file set from a store to a directory, using a [tree.Writer].
type materializer struct {
	store  *Store
	writer *tree.Writer
	wanted func(*wire.File) bool
	adopt  adoptFunc // may be nil
}

func (m *materializer) writeSet(ctx context.Context, set Name) error {
	list, err := openInputs(ctx, set, m.store.lists)
	if err != nil {
		return err
	}

	next, err := list.next(ctx)
	for next != nil && err == nil {
		current := next
		var ahead errgroup.Group // decodes the next manifest meanwhile
		ahead.Go(func() (err error) {
			next, err = list.next(ctx)
			return err
		})
		err = m.writeLeaf(ctx, current)
		err = cmp.Or(err, ahead.Wait())
	}

	if err != nil {
		return err
	}
	return m.writer.Finish()
}

// writeLeaf writes the entries of one manifest.
func (m *materializer) writeLeaf(ctx context.Context, l *leaf) error {
	batches, err := m.add(ctx, l)
	if err != nil {
		return err
	}

	var taken atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for range min(maxWriters, runtime.GOMAXPROCS(0), len(batches)) {
		g.Go(func() error {
			small := m.store.NewSmallReader()
			buf := make([]byte, store.SmallFile)
			for n := taken.Add(1); n <= int64(len(batches)); n = taken.Add(1) {
				for _, e := range batches[n-1] {
					if ctx.Err() != nil {
						return context.Cause(ctx)
					}
					if err := m.writeFile(e, small, buf); err != nil {
						return fmt.Errorf("%s: %w", e.File.Path, err)
					}
				}
			}
			return nil
		})
	}

	if err := g.Wait(); err != nil {
		return err
	}
	return m.writer.Flush(func(e *tree.Entry, _ string) error { return m.writeFile(e, m.store.NewSmallReader(), nil) })
}

// add passes the wanted entries of a manifest to the writer. It returns the regular files, in
// batches that each belong to one directory.
func (m *materializer) add(ctx context.Context, l *leaf) ([][]*tree.Entry, error) {
	var batches [][]*tree.Entry
	for i := range l.files {
		f := &l.files[i]
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if !m.wanted(f) {
			continue
		}

		e, err := m.writer.Add(f, l.time(i))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Path, err)
		}
		if e == nil {
			continue
		}

		last := len(batches) - 1
		if last >= 0 && len(batches[last]) < batchFiles && parent(batches[last][0].File.Path) == parent(f.Path) {
			batches[last] = append(batches[last], e)
		} else {
			batches = append(batches, []*tree.Entry{e})
		}
	}
	return batches, nil
}

func (m *materializer) writeFile(e *tree.Entry, small *store.SmallReader, buf []byte) error {
	f := e.File
	switch {
	case f.Size == 0:
		return m.writer.WriteBytes(e, nil)
	case f.Size <= store.SmallFile && isOneChunk(f):
		// A small file of one chunk; this includes every file that shares its chunk with other files.
		data, err := small.Read(f)
		if err != nil {
			return err
		}
		return m.writer.WriteBytes(e, data)
	case m.adopt != nil:
		adopted, err := m.writer.Adopt(e, func(path string) bool { return m.adopt(path, f) })
		if adopted || err != nil {
			return err
		}
	}
	return m.writer.Write(e, func(out *os.File) error { return m.store.CopyTo(out, f, buf) })
}

// isOneChunk reports whether the whole content of a file is in one chunk that is not a hole.
func isOneChunk(f *wire.File) bool { return len(f.Chunks) == 1 && !f.Chunks[0].IsHole() }
