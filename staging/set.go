package staging

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Set is a file set together with access to its files. It stores no file content except in its
// [InputSnapshot], if it has one. It serves other chunks by reading the files again, and detects files
// that have changed. It is safe for concurrent use.
type Set struct {
	name     Name
	files    int
	size     int64
	from     origin
	lists    lists // the file set's encoded manifests and modification times
	leaves   []setLeaf
	chunks   []chunkRef     // locations of all chunks, sorted by the first bytes of their digests
	snapshot *InputSnapshot // saved copies of the input files' content, or nil
	lender   Lender         // see [BuildOptions]
	hashed   int64          // content before this offset in the [InputSnapshot] was hashed as it was copied, and need not be verified again
	digests  *DigestCache   // cache from which the chunks' digests may have come
	served   atomic.Int64   // time of the last read of a file, in nanoseconds since 1970

	mu     sync.Mutex
	recent []recentLeaf // cache of decoded manifests, most recently used last
}

// An origin opens the local files from which a [Set] was built.
type origin interface {
	// open opens the file of an entry for reading.
	open(input uint32, path string) (*os.File, error)
	// name returns a description of the file for use in messages.
	name(input uint32, path string) string
}

// setLeaf is one of a file set's manifests.
type setLeaf struct {
	name   Name
	inputs []uint32 // for each file of the manifest, the index of the input that it comes from; nil if all are 0
}

// A chunkRef is the location of a chunk in a file set. The same chunk may have many locations.
type chunkRef struct {
	key            uint64 // the first eight bytes of the chunk's digest
	leaf           uint32
	entry          uint32
	chunk          uint32
	size           uint32
	snapshotOffset int64 // offset of the chunk's copy in the [InputSnapshot], or -1 if it was not copied; accessed atomically
}

func keyOf(d wire.Digest) uint64 {
	var k uint64
	for _, b := range d[:8] {
		k = k<<8 | uint64(b)
	}
	return k
}

// A recentLeaf is a decoded manifest in the cache of a [Set], with its index.
type recentLeaf struct {
	n int
	*leaf
}

// maxRecent is how many decoded manifests a file set caches. Each takes a few MiB. A small cache is enough,
// because chunks are mostly requested in manifest order.
const maxRecent = 3

// Name returns the digests that name the file set.
func (s *Set) Name() Name { return s.name }

// Root returns the digest that names the file set's content.
func (s *Set) Root() wire.Digest { return s.name.Root }

// Size returns the total size of all files, in bytes.
func (s *Set) Size() int64 { return s.size }

// Stored returns the bytes that the files occupy at the destination. Holes are not counted.
func (s *Set) Stored() (n int64) {
	for i := range s.chunks {
		n += int64(s.chunks[i].size)
	}
	return n
}

// Payload returns the number of bytes that a node fetches for the file set: the manifests, and each distinct
// chunk once.
func (s *Set) Payload() int64 {
	n := s.lists.used
	for i := range s.chunks {
		if i == 0 || s.chunks[i].key != s.chunks[i-1].key {
			n += int64(s.chunks[i].size)
		}
	}
	return n
}

// Blobs returns the manifest, modification times and chunks of a small file set, for [Request.Inline]. It returns nil
// if they have more than limit bytes, or if a file cannot be read.
func (s *Set) Blobs(ctx context.Context, limit int64) (blobs [][]byte) {
	if s.Payload() > limit {
		return nil
	}

	digests := []wire.Digest{s.name.Root, s.name.Times}
	for f := range s.All() {
		for _, c := range f.Chunks {
			if !c.IsHole() && !slices.Contains(digests, c.Digest) {
				digests = append(digests, c.Digest)
			}
		}
	}

	for _, d := range digests {
		data, err := s.Blob(ctx, d, nil)
		if err != nil {
			return nil
		}
		blobs = append(blobs, data)
	}
	return blobs
}

// storedBytes returns the bytes of a file that are not in holes.
func storedBytes(f *wire.File) (n int64) {
	for _, c := range f.Chunks {
		if !c.IsHole() {
			n += int64(c.Size)
		}
	}
	return n
}

// Len returns the number of entries: files, directories, links, and placeholders for files that cannot be
// sent.
func (s *Set) Len() int { return s.files }

// All iterates over the entries in order. The caller must not modify them.
func (s *Set) All() iter.Seq[*wire.File] {
	return func(yield func(*wire.File) bool) {
		for n := range s.leaves {
			l, err := s.leaf(n)
			if err != nil { // the manifest cannot be read from disk, and All cannot report errors
				return
			}
			for i := range l.files {
				if !yield(&l.files[i]) {
					return
				}
			}
		}
	}
}

// leaf returns the manifest with index n, decoded.
func (s *Set) leaf(n int) (*leaf, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, r := range s.recent {
		if r.n == n {
			s.recent = append(slices.Delete(s.recent, i, i+1), r)
			return r.leaf, nil
		}
	}

	blobs, err := s.lists.all(context.Background(), s.leaves[n].name.Root, s.leaves[n].name.Times)
	if err != nil {
		return nil, err
	}
	m, t, err := decodeBoth(blobs)
	if err != nil {
		return nil, err
	}

	if len(s.recent) == maxRecent {
		s.recent = slices.Delete(s.recent, 0, 1)
	}
	l := &leaf{files: m.Files, times: t.Of}
	s.recent = append(s.recent, recentLeaf{n, l})
	return l, nil
}

// refs returns the locations of the chunks whose digests begin with the same eight bytes as d.
func (s *Set) refs(d wire.Digest) []chunkRef {
	key := keyOf(d)
	rest := s.chunks[sort.Search(len(s.chunks), func(i int) bool { return s.chunks[i].key >= key }):]
	if len(rest) > 1 && rest[1].key != key { // the common case: at most one chunk's digest begins with these eight bytes
		rest = rest[:1]
	}
	return rest[:sort.Search(len(rest), func(i int) bool { return rest[i].key > key })]
}

// Blob implements [Source]. If a file has changed since the file set was built, the error names the file and
// matches [ErrChanged].
func (s *Set) Blob(_ context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	var failed error
	refs := s.refs(d)
	for i := range refs {
		b, err := s.read(&refs[i], d, len(refs) == 1, buf)
		if err == nil {
			return b, nil
		}
		failed = cmp.Or(failed, err)
	}
	if failed == nil {
		return s.lists.get(d)
	}

	// Discard the cached digests, because a file may have changed although its size and times did not.
	s.digests.invalidate()

	changed, isChanged := errors.AsType[*changedError](failed)
	isLost := isChanged && changed.hadCopy
	if isLost && s.lender.lost != nil {
		s.lender.lost(failed)
	}
	return nil, failed
}

// read reads the chunk that p refers to. It skips verification if the chunk is the only one with its key
// and was hashed as it was copied to the snapshot. That is safe because no other process can write to the
// snapshot, and the receiver verifies the chunk.
func (s *Set) read(p *chunkRef, d wire.Digest, only bool, buf []byte) ([]byte, error) {
	if cap(buf) < int(p.size) {
		buf = make([]byte, p.size)
	}
	buf = buf[:p.size]

	offset := atomic.LoadInt64(&p.snapshotOffset)
	if offset < 0 {
		return s.readOriginal(p, d, buf)
	}
	err := s.snapshot.read(buf, offset)
	needsCheck := !only || offset >= s.hashed
	if err == nil && needsCheck && wire.Digest(blake3.Sum256(buf)) != d {
		err = fmt.Errorf("read the snapshot of the input files: %w", ErrWrongBytes)
	}
	if err == nil || offset < s.hashed {
		return buf, err
	}

	// The copy may have been damaged by a power cut, or by a program that has got it from a [Lender]. Try the
	// original file, which may be unchanged.
	buf, err = s.readOriginal(p, d, buf)
	if changed, ok := errors.AsType[*changedError](err); ok {
		changed.hadCopy = true
	}
	return buf, err
}

// readOriginal is like [Set.read], but ignores the snapshot. The length of buf is that of the chunk.
func (s *Set) readOriginal(p *chunkRef, d wire.Digest, buf []byte) ([]byte, error) {
	l, err := s.leaf(int(p.leaf))
	if err != nil {
		return nil, err
	}
	file := &l.files[p.entry]
	var input uint32
	if inputs := s.leaves[p.leaf].inputs; inputs != nil {
		input = inputs[p.entry]
	}

	s.served.Store(time.Now().UnixNano())
	name := func() string { return s.from.name(input, file.Path) }
	f, err := s.from.open(input, file.Path)
	if err != nil {
		return nil, openError(name, err)
	}
	defer f.Close()
	if err := unchanged(f, file.Size, l.time(int(p.entry)), name); err != nil {
		return nil, err
	}

	var off int64
	for _, c := range file.Chunks[:p.chunk] {
		off += int64(c.Size)
	}
	if err := readFull(f, buf, off); err != nil {
		return nil, readError(name, err)
	}
	if wire.Digest(blake3.Sum256(buf)) != d {
		return nil, &changedError{name: name()}
	}
	return buf, nil
}

func readFull(f *os.File, buf []byte, off int64) error {
	_, err := f.ReadAt(buf, off)
	return err
}

// A changedError names a file that has changed. It matches [ErrChanged].
type changedError struct {
	name    string
	gone    bool
	hadCopy bool // the snapshot's copy of the file is damaged too
}

// LostInput follows the name of a file that has changed both at its source and in the [InputSnapshot].
const LostInput = " has changed since the run began, and the run's copy was overwritten by the program or lost"

func (e *changedError) Error() string {
	if e.hadCopy {
		return e.name + LostInput
	}
	text := e.name + " " + ErrChanged.Error()
	if e.gone {
		text += " (the file was removed)"
	}
	return text
}

func (e *changedError) Is(target error) bool { return target == ErrChanged }

func openError(name func() string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return &changedError{name: name(), gone: true}
	}
	return fmt.Errorf("%s: %w", name(), err)
}

func readError(name func() string, err error) error {
	if errors.Is(err, io.EOF) {
		return &changedError{name: name()}
	}
	return fmt.Errorf("%s: %w", name(), err)
}

// unchanged returns an error unless f is a regular file with the given size and modification time.
func unchanged(f *os.File, size, mtime int64, name func() string) error {
	fi, err := f.Stat()
	if err != nil {
		return fmt.Errorf("%s: %w", name(), err)
	}
	if !isAsListed(fi, size, mtime) {
		return &changedError{name: name()}
	}
	return nil
}

// isAsListed reports whether a file is regular, and has the given size and modification time.
func isAsListed(info fs.FileInfo, size, mtime int64) bool {
	return info.Size() == size && nanos(info.ModTime()) == mtime && info.Mode().IsRegular()
}

// nanos converts a file's time to the form that a file set stores. Times before 1678 or after 2262 overflow.
func nanos(t time.Time) int64 { return t.UnixNano() }
