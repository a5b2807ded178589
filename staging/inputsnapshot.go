package staging

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// MaxSnapshotBytes is the maximum number of bytes that an [InputSnapshot] copies. Content that the file
// system copies by sharing blocks does not count.
const MaxSnapshotBytes = 1 << 30

// An InputSnapshot stores the content that inputs had when their file set was built, so that later edits have
// no effect. Small files are copied while they are hashed, and the others by [Set.CompleteSnapshot].
//
// The snapshot is a single file, apart from those of a [Lender]. [NewInputSnapshot] unlinks the file as soon as it is
// open, if the system allows that, so it disappears when the process ends. The file of [OpenInputSnapshot] persists.
type InputSnapshot struct {
	dir   *os.Root
	file  *os.File
	loans loanList

	mu        sync.Mutex
	buf       []byte // the last bytes of the snapshot, which have not been written to its file yet
	end       int64
	remaining int64 // bytes that may still be copied
	remove    bool  // Close has to remove the file
	failed    bool
}

const (
	snapshotName     = "inputs"
	snapshotBuffer   = 256 << 10
	snapshotIdleTime = 500 * time.Millisecond
)

// NewInputSnapshot creates a temporary InputSnapshot in the directory path, which only its owner should be
// able to read.
func NewInputSnapshot(path string) (*InputSnapshot, error) {
	dir, err := os.OpenRoot(path)
	if err != nil {
		return nil, fmt.Errorf("create the snapshot of the input files: %w", err)
	}
	f, err := dir.OpenFile(snapshotName, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		dir.Close()
		return nil, fmt.Errorf("create the snapshot of the input files: %w", err)
	}
	return &InputSnapshot{dir: dir, file: f, remaining: MaxSnapshotBytes, remove: dir.Remove(snapshotName) != nil}, nil
}

// OpenInputSnapshot opens or creates an InputSnapshot whose file persists after Close. Once
// [InputSnapshot.Flush] has succeeded, the offsets in an [Entry] remain valid in a later process.
func OpenInputSnapshot(path string) (*InputSnapshot, error) {
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return nil, fmt.Errorf("open the snapshot of the input files: %w", err)
	}

	k := &InputSnapshot{dir: dir}
	if k.file, err = dir.OpenFile(filepath.Base(path), os.O_RDWR|os.O_CREATE, 0o600); err == nil {
		k.end, err = k.file.Seek(0, io.SeekEnd)
	}
	if err != nil {
		k.Close()
		return nil, fmt.Errorf("open the snapshot of the input files: %w", err)
	}

	k.remaining = MaxSnapshotBytes
	return k, nil
}

// Flush writes the buffered content to the file. Any error matches [ErrFull].
func (s *InputSnapshot) Flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.flush() {
		return fmt.Errorf("write the snapshot of the input files: %w", ErrFull)
	}
	return nil
}

// Add stores a short, non-empty text, even beyond [MaxSnapshotBytes]. It returns the entry of a file with
// that name and content.
func (s *InputSnapshot) Add(name string, text []byte) Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.buf) > snapshotBuffer {
		s.flush()
	}
	file := wire.File{Path: name, Mode: 0o600, Size: int64(len(text)), Chunks: []wire.Chunk{ChunkOf(text)}}
	e := Entry{File: file, SnapshotOffsets: []int64{s.end}}
	s.buf = append(s.buf, text...)
	s.end += file.Size
	return e
}

// Close closes the snapshot, and removes its file if it was created by [NewInputSnapshot]. No set may use
// the snapshot afterwards.
func (s *InputSnapshot) Close() error {
	s.loans.close()
	err := s.file.Close()
	if s.remove {
		err = errors.Join(err, s.dir.Remove(snapshotName))
	}
	return errors.Join(err, s.dir.Close())
}

// Room returns how many bytes may still be copied. It returns 0 if s is nil.
func (s *InputSnapshot) Room() int64 {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.remaining
}

// add stores a chunk of a small file and returns its offset, or -1 if it cannot be stored.
func (s *InputSnapshot) add(b []byte) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed || int64(len(b)) > s.remaining {
		return -1
	}
	if len(s.buf)+len(b) > snapshotBuffer && !s.flush() {
		return -1
	}
	at := s.end
	s.buf = append(s.buf, b...)
	s.end += int64(len(b))
	s.remaining -= int64(len(b))
	return at
}

// flush writes the buffer to the file and reports whether that succeeded. The caller must hold s.mu.
func (s *InputSnapshot) flush() bool {
	if _, err := s.file.WriteAt(s.buf, s.end-int64(len(s.buf))); err != nil {
		s.failed = true // the buffer stays in memory and remains readable
		return false
	}
	s.buf = s.buf[:0]
	return true
}

func (s *InputSnapshot) read(b []byte, off int64) error {
	s.mu.Lock()
	if first := s.end - int64(len(s.buf)); off >= first && off+int64(len(b)) <= s.end {
		copy(b, s.buf[off-first:])
		s.mu.Unlock()
		return nil
	}
	s.mu.Unlock()

	isLent, err := s.loans.read(b, off)
	if !isLent {
		err = readFull(s.file, b, off)
	}
	if err != nil {
		return fmt.Errorf("read the snapshot of the input files: %w", err)
	}
	return nil
}

// copy stores the content of an open file, except for its holes, and returns its offset. The content goes to
// loanPath, unless that is empty or taken. Calls must not be concurrent.
func (s *InputSnapshot) copy(in *os.File, file *wire.File, loanPath string, pause func() error) (at int64, ok bool) {
	const block = 64 << 10 // align the copy to 64 KiB, because a file system can share only aligned blocks between files
	s.mu.Lock()
	if s.failed || !s.flush() {
		s.mu.Unlock()
		return 0, false
	}
	at = (s.end + block - 1) / block * block
	s.end = at + file.Size
	s.mu.Unlock() // allow reads of existing content during the copy

	if disk.ShareBlocks(s.file, in, at) {
		return at, true
	}
	stored := storedBytes(file)
	if stored > s.remaining {
		return 0, false
	}

	if loanPath != "" && s.loans.add(loanPath, in, at, file.Size) {
		s.remaining -= stored
		return at, true
	}

	var off int64
	for _, c := range file.Chunks {
		if !c.IsHole() {
			if pause() != nil {
				return 0, false
			}
			if err := disk.CopyRange(s.file, at+off, in, off, int64(c.Size)); err != nil {
				s.failed = !errors.Is(err, io.EOF) // the disk is full: attempt no more copies
				s.file.Truncate(at)                //nolint:errcheck // best effort: frees space on the full disk
				return 0, false
			}
		}
		off += int64(c.Size)
	}

	s.remaining -= stored
	return at, true
}

// InPlace summarizes the input files that are served from their original paths, because they could not be
// copied to the [InputSnapshot].
type InPlace struct {
	Files int
	Bytes int64
	First string // name of the first input file that could not be copied
}

// awaitIdle waits until the file set has served no file for snapshotIdleTime. Peers are waiting for those reads, and a
// copy would compete with them for the disk.
func (s *Set) awaitIdle(ctx context.Context) error {
	for {
		wait := snapshotIdleTime - time.Duration(time.Now().UnixNano()-s.served.Load())
		if wait <= 0 {
			return nil
		}
		if !backoff.Sleep(ctx, wait) {
			return context.Cause(ctx)
		}
	}
}

// CompleteSnapshot copies the files that were not copied while the file set was built, preferring the smallest.
// It returns a summary of the files that could not be copied. The set can be served meanwhile, and serving
// has priority over copying. CompleteSnapshot does nothing for a set that was built without an
// [InputSnapshot].
func (s *Set) CompleteSnapshot(ctx context.Context) (InPlace, error) {
	return s.CompleteSnapshotWith(ctx, func(int64, int64) {})
}

// CompleteSnapshotWith is like [Set.CompleteSnapshot], and calls progress with the bytes just processed
// and the bytes newly found to need copying.
func (s *Set) CompleteSnapshotWith(ctx context.Context, progress func(done, total int64)) (InPlace, error) {
	var rest InPlace
	if s.snapshot == nil || !slices.ContainsFunc(s.chunks, func(c chunkRef) bool { return c.snapshotOffset < 0 }) {
		return rest, nil
	}

	type file struct{ leaf, entry, size int64 }
	var files []file
	for n := range s.leaves {
		l, err := s.leaf(n)
		if err != nil {
			return rest, err
		}
		for i := range l.files {
			if f := &l.files[i]; len(f.Chunks) > 0 && !s.inSnapshot(n, i, f) {
				files = append(files, file{int64(n), int64(i), f.Size})
				progress(0, f.Size)
			}
		}
	}
	slices.SortStableFunc(files, func(a, b file) int { return cmp.Compare(a.size, b.size) })

	// Only a few manifests are in memory at a time. Sort by manifest, so that each is loaded twice instead
	// of once per file.
	fit := 0
	for room := s.snapshot.Room(); fit < len(files) && files[fit].size <= room; fit++ {
		room -= files[fit].size
	}
	for _, part := range [][]file{files[:fit], files[fit:]} {
		slices.SortStableFunc(part, func(a, b file) int { return cmp.Compare(a.leaf, b.leaf) })
	}

	for _, f := range files {
		if ctx.Err() != nil {
			return rest, context.Cause(ctx)
		}
		if name, ok := s.snapshotFile(ctx, int(f.leaf), int(f.entry)); !ok {
			rest.Files++
			if rest.Files == 1 {
				rest.First = name
			}
			rest.Bytes += f.size
		}
		progress(f.size, 0)
	}
	return rest, nil
}

// snapshotFile copies one file into the snapshot. A file that changed after hashing is skipped, and a peer
// that requests it gets an error.
func (s *Set) snapshotFile(ctx context.Context, n, i int) (name string, ok bool) {
	l, err := s.leaf(n)
	if err != nil {
		return "", false
	}

	file := &l.files[i]
	var input uint32
	if inputs := s.leaves[n].inputs; inputs != nil {
		input = inputs[i]
	}
	name = s.from.name(input, file.Path)

	in, err := s.from.open(input, file.Path)
	if err != nil {
		return name, false
	}
	defer in.Close()

	at, ok := s.snapshot.copy(in, file, s.lender.loans.Path(s.lender.job, file), func() error { return s.awaitIdle(ctx) })
	if !ok || (unchanged(in, file.Size, l.time(i), func() string { return name }) != nil && !s.snapshot.has(at, file)) {
		return name, false
	}

	for c, chunk := range file.Chunks {
		if p := s.chunkIn(chunk.Digest, n, i, c); p != nil {
			atomic.StoreInt64(&p.snapshotOffset, at)
		}
		at += int64(chunk.Size)
	}
	return name, true
}

// has reports whether the copy at offset at matches the file's digests. A file that changed after hashing
// still matches if it was only appended to.
func (s *InputSnapshot) has(at int64, file *wire.File) bool {
	var buf []byte
	for _, c := range file.Chunks {
		if !c.IsHole() {
			buf = slices.Grow(buf[:0], int(c.Size))[:c.Size]
			if s.read(buf, at) != nil || wire.Digest(blake3.Sum256(buf)) != c.Digest {
				return false
			}
		}
		at += int64(c.Size)
	}
	return true
}

func (s *Set) inSnapshot(n, i int, f *wire.File) bool {
	for c, chunk := range f.Chunks {
		if p := s.chunkIn(chunk.Digest, n, i, c); p != nil {
			if atomic.LoadInt64(&p.snapshotOffset) < 0 {
				return false
			}
		}
	}
	return true
}

// chunkIn returns the location record of the chunk with digest d, given the indexes of its manifest, its
// file and its position in that file. It returns nil if there is none.
func (s *Set) chunkIn(d wire.Digest, leaf, entry, chunk int) *chunkRef {
	refs := s.refs(d)
	for i := range refs {
		if p := &refs[i]; int(p.leaf) == leaf && int(p.entry) == entry && int(p.chunk) == chunk {
			return p
		}
	}
	return nil
}
