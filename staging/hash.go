package staging

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/zeebo/blake3"
	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// hashBatch is how many bytes of a file one goroutine hashes at a time.
const hashBatch = 16 << 20

// hashers is how many files are read at once.
const hashers = 2

// A hasher holds the buffers with which one goroutine reads files.
type hasher struct {
	buf   []byte
	small disk.SmallReader
}

func (h *hasher) buffer(size int64) []byte {
	h.buf = slices.Grow(h.buf[:0], int(size))[:size]
	return h.buf
}

// A hashJob is the data that one goroutine hashes at a time: a part of one file, or several small files
// that share a chunk.
type hashJob struct {
	entry *entry
	first int64 // offset in the file at which hashing begins
	group []*entry
}

// size returns the number of bytes that the job reads.
func (j hashJob) size() (n int64) {
	if j.group == nil {
		return min(hashBatch, j.entry.file.Size-j.first)
	}
	for _, e := range j.group {
		n += e.file.Size
	}
	return n
}

// hashJobs returns the work needed to hash the files of the current manifest.
func (m *maker) hashJobs() (jobs []hashJob) {
	var small grouper
	room := m.set.snapshot.Room()

	for i := range m.batch {
		e := &m.batch[i]
		// Skip the digest cache, because the file must be read anyway to save a copy of it.
		if e.file.Size <= min(hashBatch, room) {
			room -= e.file.Size
			if m.groups && len(m.batch) >= minGroupedEntries && small.add(e) {
				continue
			}
		} else if m.digestListOf != nil {
			e.digestList = m.digestListOf(e.input)
			e.file.Chunks = e.digestList.find(e.file.Path, e.stamp)
			if e.file.Chunks != nil {
				continue
			}
		}

		var pieces []int64
		pieces, e.err = m.pieces(e)
		for _, first := range pieces {
			jobs = append(jobs, hashJob{entry: e, first: first})
		}
	}

	for _, group := range small.groups {
		jobs = append(jobs, hashJob{group: group})
	}
	return jobs
}

// hash computes the chunk digests of the files of the current manifest.
func (m *maker) hash() error {
	jobs := m.hashJobs()
	for _, job := range jobs {
		m.progress(0, job.size())
	}

	var next atomic.Int64
	var mu sync.Mutex // guards the entries' errors
	g, ctx := errgroup.WithContext(m.ctx)
	for range min(hashers, len(jobs)) {
		g.Go(func() error {
			var h hasher
			defer h.small.Close()
			for n := next.Add(1); n <= int64(len(jobs)) && ctx.Err() == nil; n = next.Add(1) {
				if job := jobs[n-1]; job.group != nil {
					for _, e := range m.hashGroup(job.group, &h) {
						e.err = m.hashFile(e, &h)
					}
				} else if err := m.hashRange(ctx, job.entry, job.first, &h); err != nil {
					mu.Lock()
					job.entry.err = cmp.Or(job.entry.err, err)
					mu.Unlock()
				}
				m.progress(jobs[n-1].size(), 0)
			}
			return context.Cause(ctx)
		})
	}

	if err := g.Wait(); err != nil {
		return err
	}

	for i := range m.batch {
		if err := m.finishEntry(&m.batch[i]); err != nil {
			return err
		}
	}
	return nil
}

// finishEntry retries a file that could not be read. It then merges the file's adjacent holes and adds its
// chunks to the digest cache.
func (m *maker) finishEntry(e *entry) error {
	for tries := 1; e.err != nil; tries++ {
		if errors.Is(e.err, m.ctx.Err()) && m.ctx.Err() != nil {
			return e.err
		}
		again, err := m.onReadError(e, tries)
		if err != nil {
			return err
		}
		if e.err = nil; !again {
			break
		}
		var h hasher
		e.err = m.hashFile(e, &h)
		h.small.Close()
	}

	n := 0
	for i, c := range e.file.Chunks {
		followsHole := n > 0 && e.file.Chunks[n-1].IsHole()
		if c.IsHole() && followsHole && e.file.Chunks[n-1].Size+c.Size <= wire.MaxHole {
			e.file.Chunks[n-1].Size += c.Size
			continue
		}
		e.file.Chunks[n] = c
		if e.snapshotOffsets != nil {
			e.snapshotOffsets[n] = e.snapshotOffsets[i]
		}
		n++
	}
	e.file.Chunks = e.file.Chunks[:n]

	if e.digestList != nil {
		e.digestList.add(e.file.Path, e.stamp, e.file.Chunks)
	}
	return nil
}

// hashFile reads one file and computes the digests of all its chunks.
func (m *maker) hashFile(e *entry, h *hasher) error {
	pieces, err := m.pieces(e)
	for i := 0; i < len(pieces) && err == nil; i++ {
		err = m.hashRange(m.ctx, e, pieces[i], h)
	}
	return err
}

// pieces initializes all chunks of a file as holes. It divides the file into ranges of [hashBatch] bytes,
// and returns the offsets of the ranges that may contain data.
func (m *maker) pieces(e *entry) ([]int64, error) {
	total := e.file.Size
	e.snapshotOffsets = nil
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
	reportsHoles := disk.ReportsHoles(f)
	for first := int64(0); first < total; first += hashBatch {
		if reportsHoles {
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

// hashRange computes the chunk digests for at most [hashBatch] bytes of one file. The argument first is
// the offset at which to begin.
func (m *maker) hashRange(ctx context.Context, e *entry, first int64, h *hasher) error {
	if m.local != nil && len(e.file.Chunks) == 1 {
		buf := h.buffer(e.file.Size)
		if h.small.Read(m.local(e.input, e.file.Path), buf, e.mtime) && !disk.IsZero(buf) {
			e.file.Chunks[0].Digest = blake3.Sum256(buf)
			if m.set.snapshot != nil {
				e.snapshotOffsets = []int64{m.set.snapshot.add(buf)}
			}
			return nil
		}
	}

	name := func() string { return m.set.from.name(e.input, e.file.Path) }
	f, err := m.set.from.open(e.input, e.file.Path)
	if err != nil {
		return openError(name, err)
	}
	defer f.Close()

	size := wire.ChunkSize(e.file.Size)
	var offsets []int64
	if e.file.Size <= hashBatch && m.set.snapshot != nil { // this call reads the whole file
		offsets = make([]int64, len(e.file.Chunks))
	}
	reportsHoles := e.file.Size > size && disk.ReportsHoles(f)

	for off := first; off < min(first+hashBatch, e.file.Size); off += size {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		chunk := &e.file.Chunks[off/size]
		n := int64(chunk.Size)
		if reportsHoles && disk.NextData(f, off, e.file.Size) >= off+n {
			continue
		}

		b := h.buffer(n)
		if err := readFull(f, b, off); err != nil {
			return readError(name, err)
		}
		// Treat zeros as a hole, so that the same content has the same digests however it is stored.
		if disk.IsZero(b) {
			continue
		}
		chunk.Digest = blake3.Sum256(b)
		if offsets != nil {
			offsets[off/size] = m.set.snapshot.add(b)
		}
	}

	if offsets != nil {
		e.snapshotOffsets = offsets
	}
	return e.unchanged(f, name)
}

// unchanged returns an error if an open file no longer has the entry's size and modification time.
func (e *entry) unchanged(f *os.File, name func() string) error {
	if e.grows {
		return nil
	}
	return unchanged(f, e.file.Size, e.mtime, name)
}
