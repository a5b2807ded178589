package staging

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A stream iterates over the files of one input, in path order, while the file lists of all inputs are
// merged.
type stream struct {
	next func() (*sourceEntry, error, bool)
	head *sourceEntry
	n    int
}

type streams []*stream

func (s streams) Len() int { return len(s) }
func (s streams) Less(i, j int) bool {
	return cmp.Or(wire.ComparePaths(s[i].head.file.Path, s[j].head.file.Path), cmp.Compare(s[i].n, s[j].n)) < 0
}
func (s streams) Swap(i, j int) { s[i], s[j] = s[j], s[i] }
func (s *streams) Push(x any)   { *s = append(*s, x.(*stream)) }
func (s *streams) Pop() any {
	old := *s
	last := old[len(old)-1]
	*s = old[:len(old)-1]
	return last
}

// mergeAhead runs merge in a separate goroutine, so that it can walk the next directories while add reads
// files.
func (b *builder) mergeAhead(add func(entry) error) error {
	const batchSize = 256
	batches := make(chan []entry, minLeafEntries/batchSize)
	g, ctx := errgroup.WithContext(b.ctx)

	g.Go(func() error {
		defer close(batches)
		var batch []entry
		send := func() error {
			select {
			case batches <- batch:
				batch = make([]entry, 0, batchSize)
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}

		err := b.merge(func(e entry) error {
			batch = append(batch, e)
			if len(batch) < batchSize {
				return nil
			}
			return send()
		})
		if err != nil {
			return err
		}
		return send()
	})

	g.Go(func() error {
		for batch := range batches {
			for _, e := range batch {
				if err := add(e); err != nil {
					return err
				}
			}
		}
		return nil
	})

	return g.Wait()
}

// merge passes the entries of all inputs to add, in order and once for each path.
func (b *builder) merge(add func(entry) error) error {
	var all streams
	advance := func(s *stream) (bool, error) {
		g, err, ok := s.next()
		s.head = g
		return ok && err == nil, err
	}

	for n := range b.inputs {
		next, stop := iter.Pull2(b.entries(n))
		defer stop()
		s := &stream{next: next, n: n}
		if ok, err := advance(s); err != nil {
			return err
		} else if ok {
			all = append(all, s)
		}
	}

	heap.Init(&all)
	var last *sourceEntry

	for len(all) > 0 {
		s := all[0]
		g := s.head
		if last != nil && last.file.Path == g.file.Path {
			if err := b.join(last, g); err != nil {
				return err
			}
		} else {
			if last != nil {
				if err := b.emit(last, g, add); err != nil {
					return err
				}
			}
			last = g
		}

		ok, err := advance(s)
		if err != nil {
			return err
		}
		if ok {
			heap.Fix(&all, 0)
		} else {
			heap.Pop(&all)
		}
	}

	if last != nil {
		return add(last.entry)
	}
	return nil
}

// emit passes the entry g to the function add, once the following entry, next, is known. It returns an
// error if the path of next is below that of g, and g is not a directory.
func (b *builder) emit(g, next *sourceEntry, add func(entry) error) error {
	if !g.isDir() && isBelow(next.file.Path, g.file.Path) {
		return b.conflict(g, next, g.file.Path)
	}
	return add(g.entry)
}

func (b *builder) conflict(x, y *sourceEntry, at string) error {
	err := fmt.Errorf("%s and %s have the same destination, %s", b.name(x.input, x.file.Path), b.name(y.input, y.file.Path), at)
	return hint.Errorf(err, "give one of them another destination with --input SRC:DST")
}

// join merges the entry g into the entry old, which has the same destination path. It returns an error if
// they conflict.
func (b *builder) join(old, g *sourceEntry) error {
	switch {
	case old.isDir() && g.isDir():
		if old.implied { // replace a placeholder for a parent directory with the real directory, which has its own mode
			*old = *g
		}
		return nil
	case old.isDir() || g.isDir(): // a file and a directory conflict
	case old.file.Link != "" && old.file.Link == g.file.Link:
		return nil
	case b.isSame(old, g):
		if old.file.Link != "" { // replace the link by the file it points to, which is itself an input
			*old = *g
		}
		return nil
	}
	return b.conflict(old, g, g.file.Path)
}

// isSame reports whether two entries are the same file, or have the same content.
func (b *builder) isSame(x, y *sourceEntry) bool {
	one := b.original(x.input, x.file.Path)
	two := b.original(y.input, y.file.Path)

	fx, err := os.Stat(one)
	if err != nil {
		return false
	}
	fy, err := os.Stat(two)
	if err != nil {
		return false
	}

	if os.SameFile(fx, fy) {
		return true
	}
	bothRegular := fx.Mode().IsRegular() && fy.Mode().IsRegular()
	return bothRegular && fx.Size() == fy.Size() && sameContent(one, two)
}

func sameContent(one, two string) bool {
	x, err := os.Open(one)
	if err != nil {
		return false
	}
	defer x.Close()

	y, err := os.Open(two)
	if err != nil {
		return false
	}
	defer y.Close()

	var a, b [32 << 10]byte
	for {
		n, err := io.ReadFull(x, a[:])
		m, _ := io.ReadFull(y, b[:])
		if !bytes.Equal(a[:n], b[:m]) {
			return false
		}
		if err != nil {
			return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		}
	}
}
