package staging

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// These limits decide how the entries of a file set are divided among manifests. A manifest ends when it is
// full. Once it has minLeafEntries entries, it also ends at a name with a certain hash. A change in one place
// of a set therefore leaves the other manifests unchanged.
const (
	minLeafEntries = 8 << 10
	maxLeafEntries = 32 << 10
	maxLeafBytes   = 4 << 20
	leafEvery      = 8 << 10 // average number of files by which a manifest exceeds its minimum length, minLeafEntries
)

// An entry is a file, directory or link that is being added to a file set.
type entry struct {
	file            wire.File
	mtime           int64
	input           uint32  // index of the input that the entry comes from; see [origin]
	snapshotOffsets []int64 // for each chunk of the file, the offset of its copy in the [InputSnapshot], or -1; nil if no chunk was copied
	grows           bool    // the file changes constantly, so the content that was read is accepted
	err             error
	stamp           Stamp
	digestList      *digestList // cache in which to record the digests of the file's chunks, or nil

	linked fs.FileInfo // the file's metadata if it is an input file with several hard links; otherwise nil
}

// A maker builds a file set from entries that are added in the order of [wire.ComparePaths]. It holds the
// entries of one manifest at a time.
type maker struct {
	ctx   context.Context // context of the call that builds the file set
	set   *Set
	batch []entry
	bytes int64 // approximate size of the current manifest when encoded
	root  wire.Manifest
	times wire.Times
	// onReadError is called for an entry that could not be read. It may modify the entry, and reports whether
	// to read the file again. If not, the modified entry is used, or is omitted if its path is empty. An
	// error aborts the build.
	onReadError  func(e *entry, tries int) (again bool, err error)
	digestListOf func(input uint32) *digestList         // digest cache of an input; if nil, all files are read
	local        func(input uint32, path string) string // returns the local path of a file; if nil, files may be opened only through Set.from
	groups       bool                                   // small files may share chunks
	hashed       bool                                   // the entries already have their chunk digests, so no file is read

	progress func(done, total int64) // receives the number of bytes hashed; see [BuildOptions.Progress]
}

// newMaker returns a maker of a file set, which opens its files through the argument from. Large manifests
// are stored in a temporary file in dir, unless dir is nil.
func newMaker(ctx context.Context, from origin, dir *os.Root) *maker {
	return &maker{ctx: ctx, set: &Set{from: from, lists: lists{dir: dir}}, progress: func(int64, int64) {}}
}

func (m *maker) add(e entry) error {
	if e.file.Size > wire.MaxFileSize {
		err := fmt.Errorf("%s has %d bytes, but a file may have at most %d", m.set.from.name(e.input, e.file.Path), e.file.Size, int64(wire.MaxFileSize))
		return hint.Errorf(err, "split the file, for example with split -b 1T FILE")
	}

	weight := int64(len(e.file.Path)+len(e.file.Link)) + 24
	if e.file.Size > 0 {
		weight += 42 * (e.file.Size/wire.ChunkSize(e.file.Size) + 1)
	}

	n := len(m.batch)
	full := m.bytes+weight > maxLeafBytes || n >= maxLeafEntries
	endsLeaf := full || (n >= minLeafEntries && isLeafBoundary(e.file.Path))
	if n > 0 && endsLeaf {
		if err := m.flush(); err != nil {
			return err
		}
	}

	m.batch = append(m.batch, e)
	m.bytes += weight
	return nil
}

// isLeafBoundary reports whether a manifest may end before a path.
func isLeafBoundary(path string) bool { return hashOf(path)%leafEvery == 0 }

func hashOf(path string) uint32 {
	h := fnv.New32a()
	h.Write([]byte(path))
	return h.Sum32()
}

// flush hashes the files that were added since the last call, and makes a manifest of them.
func (m *maker) flush() error {
	if !m.hashed {
		if err := m.hash(); err != nil {
			return err
		}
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
		list.Files[i] = e.file
		times.Of[i] = e.mtime
		part.Bytes += e.file.Size
		if e.input != 0 && at.inputs == nil {
			at.inputs = make([]uint32, len(m.batch))
		}
		if at.inputs != nil {
			at.inputs[i] = e.input
		}
		for c, chunk := range e.file.Chunks {
			// Skip holes, and record a chunk that small files share only for the first of them.
			if chunk.IsHole() || e.file.Offset > 0 {
				continue
			}
			p := chunkRef{key: keyOf(chunk.Digest), leaf: uint32(len(s.leaves)), entry: uint32(i), chunk: uint32(c), size: chunk.Size, snapshotOffset: -1}
			if e.snapshotOffsets != nil {
				p.snapshotOffset = e.snapshotOffsets[c]
				s.hashed = max(s.hashed, p.snapshotOffset+1)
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
		return hint.Errorf(fmt.Errorf("too many files to send: more than %d", s.files), archiveHint)
	}

	clear(m.batch)
	m.batch = m.batch[:0]
	m.bytes = 0
	return nil
}

// finish encodes the last manifest and the root manifest, and returns the completed file set.
func (m *maker) finish() (*Set, error) {
	if len(m.batch) > 0 {
		if err := m.flush(); err != nil {
			return nil, err
		}
	}

	s := m.set
	slices.SortFunc(s.chunks, func(a, b chunkRef) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(b.snapshotOffset, a.snapshotOffset), cmp.Compare(a.leaf, b.leaf), cmp.Compare(a.entry, b.entry))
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
