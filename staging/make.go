package staging

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/zeebo/blake3"
	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/digests"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// How the entries of a set are shared out among manifests. A manifest ends when
// it is full or, once it has enough entries, at a name that says so: a set that
// changes in one place then has the others' manifests in common with what it was.
const (
	leafLeast = 8 << 10
	leafMost  = 32 << 10
	leafBytes = 4 << 20
	leafEvery = 8 << 10 // on average, after the least
)

// entry is an entry of a set that is being made.
type entry struct {
	file  wire.File
	mtime int64
	input uint32  // that it is from; see [origin]
	kept  []int64 // beside file.Chunks: where each is kept, or -1; nil: nowhere
	grows bool    // somebody writes it all the time: what is read of it counts
	err   error
	stamp digests.Stamp
	known *digests.List // that is to remember its chunks; nil: none
}

// maker makes a set of entries that come in the order of [wire.ComparePaths].
// It holds the entries of one manifest at a time.
type maker struct {
	ctx   context.Context // of the call that makes the set
	set   *Set
	batch []entry
	bytes int64 // of the batch's manifest, about
	root  wire.Manifest
	times wire.Times
	// failed decides on an entry that could not be read: whether to look at it
	// again, or else to take it as it now is; an error ends all. Without a path it
	// is left out.
	failed func(e *entry, tries int) (again bool, err error)
	known  func(input uint32) *digests.List       // nil: all files are read
	local  func(input uint32, path string) string // where a file is; nil: only the origin may open it
}

// newMaker makes a set of an origin's files. Lists that are long are written to
// dir, unless it is nil.
func newMaker(ctx context.Context, from origin, dir *os.Root) *maker {
	return &maker{ctx: ctx, set: &Set{from: from, lists: lists{dir: dir}}}
}

func (m *maker) add(e entry) error {
	if e.file.Size > wire.MaxFileSize {
		return fmt.Errorf("%s: it has %d bytes, more than %d: split it", m.set.from.name(e.input, e.file.Path), e.file.Size, int64(wire.MaxFileSize))
	}
	weight := int64(len(e.file.Path)+len(e.file.Link)) + 24
	if e.file.Size > 0 {
		weight += 42 * (e.file.Size/wire.ChunkSize(e.file.Size) + 1)
	}
	n := len(m.batch)
	if n > 0 && (m.bytes+weight > leafBytes || n >= leafMost || n >= leafLeast && ends(e.file.Path)) {
		if err := m.flush(); err != nil {
			return err
		}
	}
	m.batch = append(m.batch, e)
	m.bytes += weight
	return nil
}

// ends reports whether a manifest may end before a path.
func ends(path string) bool {
	h := fnv.New32a()
	io.WriteString(h, path)
	return h.Sum32()%leafEvery == 0
}

// flush hashes the files of the batch and makes a manifest of it.
func (m *maker) flush() error {
	if err := m.hash(); err != nil {
		return err
	}
	m.batch = slices.DeleteFunc(m.batch, func(e entry) bool { return e.file.Path == "" })
	if len(m.batch) == 0 {
		m.bytes = 0
		return nil
	}
	s := m.set
	list := wire.Manifest{Files: make([]wire.File, len(m.batch))}
	times := wire.Times{Of: make([]int64, len(m.batch))}
	part := wire.Part{Files: uint32(len(m.batch))}
	at := setLeaf{}
	for i := range m.batch {
		e := &m.batch[i]
		list.Files[i], times.Of[i] = e.file, e.mtime
		part.Bytes += e.file.Size
		if e.input != 0 && at.inputs == nil {
			at.inputs = make([]uint32, len(m.batch))
		}
		if at.inputs != nil {
			at.inputs[i] = e.input
		}
		for c, chunk := range e.file.Chunks {
			if chunk.IsHole() {
				continue
			}
			p := chunkRef{key: keyOf(chunk.Digest), leaf: uint32(len(s.leaves)), entry: uint32(i), chunk: uint32(c), size: chunk.Size, kept: -1}
			if e.kept != nil {
				p.kept = e.kept[c]
				s.hashed = max(s.hashed, p.kept+1)
			}
			s.chunks = append(s.chunks, p)
		}
	}
	if err := list.Validate(); err != nil {
		return err
	}
	var err error
	if part.Digest, err = s.lists.put(wire.EncodeManifest(&list)); err != nil {
		return err
	}
	if at.name.Times, err = s.lists.put(wire.EncodeTimes(&times)); err != nil {
		return err
	}
	at.name.Root = part.Digest
	if len(s.recent) < maxRecent {
		s.recent = append(s.recent, recentLeaf{len(s.leaves), &leaf{files: list.Files, times: times.Of}})
	}
	s.leaves = append(s.leaves, at)
	s.files += len(m.batch)
	s.size += part.Bytes
	m.root.Parts = append(m.root.Parts, part)
	m.times.Parts = append(m.times.Parts, at.name.Times)
	if len(m.root.Parts) > wire.MaxParts {
		return fmt.Errorf("more than %d files: pack them into an archive", s.files)
	}
	clear(m.batch)
	m.batch, m.bytes = m.batch[:0], 0
	return nil
}

// finish returns the set.
func (m *maker) finish() (*Set, error) {
	if len(m.batch) > 0 {
		if err := m.flush(); err != nil {
			return nil, err
		}
	}
	s := m.set
	slices.SortFunc(s.chunks, func(a, b chunkRef) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(b.kept, a.kept), cmp.Compare(a.leaf, b.leaf), cmp.Compare(a.entry, b.entry))
	})
	if len(s.leaves) == 1 {
		s.name = s.leaves[0].name
		return s, nil
	}
	var err error
	if s.name.Root, err = s.lists.put(wire.EncodeManifest(&m.root)); err != nil {
		return nil, err
	}
	s.name.Times, err = s.lists.put(wire.EncodeTimes(&m.times))
	return s, err
}

// hashBatch is how many bytes of a file are hashed as one piece of work.
const hashBatch = 16 << 20

// hashers is how many files are read at once.
const hashers = 2

// hash fills in the chunks of the batch's files.
func (m *maker) hash() error {
	type job struct {
		entry int
		first int64 // offset
	}
	var jobs []job
	room := m.set.keep.room()
	for i := range m.batch {
		e := &m.batch[i]
		if e.file.Size <= min(hashBatch, room) { // it is read for its copy
			room -= e.file.Size
		} else if m.known != nil {
			e.known = m.known(e.input)
			if e.file.Chunks = e.known.Find(e.file.Path, e.stamp); e.file.Chunks != nil {
				continue
			}
		}
		var pieces []int64
		pieces, e.err = m.pieces(e)
		for _, first := range pieces {
			jobs = append(jobs, job{i, first})
		}
	}
	var next atomic.Int64
	var mu sync.Mutex // of the entries' errors
	g, ctx := errgroup.WithContext(m.ctx)
	for range min(hashers, len(jobs)) {
		g.Go(func() error {
			var buf []byte
			for {
				n := int(next.Add(1)) - 1
				if n >= len(jobs) {
					return nil
				}
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				e := &m.batch[jobs[n].entry]
				var err error
				if buf, err = m.hashRange(ctx, e, jobs[n].first, buf); err != nil {
					mu.Lock()
					e.err = cmp.Or(e.err, err)
					mu.Unlock()
				}
			}
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i := range m.batch {
		if err := m.settle(&m.batch[i]); err != nil {
			return err
		}
	}
	return nil
}

// settle looks again at a file that could not be read, and joins the holes of a
// file to as few as possible.
func (m *maker) settle(e *entry) error {
	for tries := 1; e.err != nil; tries++ {
		if errors.Is(e.err, m.ctx.Err()) && m.ctx.Err() != nil {
			return e.err
		}
		again, err := m.failed(e, tries)
		if err != nil {
			return err
		}
		if e.err = nil; !again {
			break
		}
		var pieces []int64
		pieces, e.err = m.pieces(e)
		var buf []byte
		for _, first := range pieces {
			if e.err == nil {
				buf, e.err = m.hashRange(m.ctx, e, first, buf)
			}
		}
	}
	n := 0
	for i, c := range e.file.Chunks {
		if n > 0 && c.IsHole() && e.file.Chunks[n-1].IsHole() && e.file.Chunks[n-1].Size+c.Size <= wire.MaxHole {
			e.file.Chunks[n-1].Size += c.Size
			continue
		}
		e.file.Chunks[n] = c
		if e.kept != nil {
			e.kept[n] = e.kept[i]
		}
		n++
	}
	if e.file.Chunks = e.file.Chunks[:n]; e.known != nil {
		e.known.Add(e.file.Path, e.stamp, e.file.Chunks)
	}
	return nil
}

// pieces lists the chunks of a file, as holes, and returns where those pieces of
// hashBatch bytes begin that may hold something else.
func (m *maker) pieces(e *entry) ([]int64, error) {
	total := e.file.Size
	e.kept = nil
	if total == 0 {
		e.file.Chunks = nil
		return nil, nil
	}
	size := wire.ChunkSize(total)
	e.file.Chunks = make([]wire.Chunk, (total+size-1)/size)
	for i := range e.file.Chunks {
		e.file.Chunks[i].Size = uint32(min(size, total-int64(i)*size))
	}
	if total <= hashBatch {
		return []int64{0}, nil
	}
	name := func() string { return m.set.from.name(e.input, e.file.Path) }
	f, err := m.set.from.open(e.input, e.file.Path)
	if err != nil {
		return nil, openError(name, err)
	}
	defer f.Close()
	var pieces []int64
	tells := disk.TellsHoles(f)
	for first := int64(0); first < total; first += hashBatch {
		if tells {
			data := disk.NextData(f, first, total)
			if data == total {
				break
			}
			first = data - data%hashBatch
		}
		pieces = append(pieces, first)
	}
	return pieces, e.unchanged(f, name)
}

// hashRange fills in the chunks of one entry from an offset on, hashBatch
// bytes at most. It returns its buffer for the next call.
func (m *maker) hashRange(ctx context.Context, e *entry, first int64, buf []byte) ([]byte, error) {
	if m.local != nil && len(e.file.Chunks) == 1 {
		buf = slices.Grow(buf[:0], int(e.file.Size))[:e.file.Size]
		if disk.ReadSmall(m.local(e.input, e.file.Path), buf, e.mtime) && !isZero(buf) {
			if e.file.Chunks[0].Digest = blake3.Sum256(buf); m.set.keep != nil {
				e.kept = []int64{m.set.keep.add(buf)}
			}
			return buf, nil
		}
	}
	name := func() string { return m.set.from.name(e.input, e.file.Path) }
	f, err := m.set.from.open(e.input, e.file.Path)
	if err != nil {
		return buf, openError(name, err)
	}
	defer f.Close()
	size := wire.ChunkSize(e.file.Size)
	var kept []int64
	if e.file.Size <= hashBatch && m.set.keep != nil { // it is read in one piece, here
		kept = make([]int64, len(e.file.Chunks))
	}
	tells := e.file.Size > size && disk.TellsHoles(f)
	for off := first; off < min(first+hashBatch, e.file.Size); off += size {
		if ctx.Err() != nil {
			return buf, context.Cause(ctx)
		}
		chunk := &e.file.Chunks[off/size]
		n := int64(chunk.Size)
		if tells && disk.NextData(f, off, e.file.Size) >= off+n {
			continue
		}
		if int64(cap(buf)) < n {
			buf = make([]byte, n)
		}
		b := buf[:n]
		if err := readFull(f, b, off); err != nil {
			return buf, readError(name, err)
		}
		// The same content has the same name, however it is stored.
		if isZero(b) {
			continue
		}
		chunk.Digest = blake3.Sum256(b)
		if kept != nil {
			kept[off/size] = m.set.keep.add(b)
		}
	}
	if kept != nil {
		e.kept = kept
	}
	return buf, e.unchanged(f, name)
}

// unchanged compares an open file with what the entry was made of.
func (e *entry) unchanged(f *os.File, name func() string) error {
	if e.grows {
		return nil
	}
	return unchanged(f, e.file.Size, e.mtime, name)
}

var zeros [64 << 10]byte

// isZero reports whether there is nothing but zeros.
func isZero(b []byte) bool {
	for len(b) > 0 {
		n := min(len(b), len(zeros))
		if !bytes.Equal(b[:n], zeros[:n]) {
			return false
		}
		b = b[n:]
	}
	return true
}
