package staging

import (
	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A chunk costs about the same to hash, find, send and store, whether it has 3 KB or 30 KB. So if a
// manifest lists many small files, neighbours share a chunk: see [wire.File.Grouped]. A hash of the file
// names decides where a group ends, so changing, adding or removing a file does not affect the other
// groups.
const (
	minGroupedEntries = 1000     // fewest entries that a manifest must have for its small files to share chunks
	maxGroupedFile    = 16 << 10 // size in bytes of the largest file that may share a chunk
	meanGroupSize     = 32 << 10 // average size in bytes of a chunk that small files share
)

// A grouper divides the small files of one manifest into groups, each of which shares one chunk.
type grouper struct {
	groups [][]*entry
	room   int64 // bytes that still fit into the shared chunk that is being filled
}

// add assigns a small file to a chunk that it shares with its neighbours, and reports whether it did. It
// refuses empty and large files. It also refuses Zorilla's own files, such as the job's environment,
// because they must stay out of caches.
func (g *grouper) add(e *entry) bool {
	size := e.file.Size
	if size == 0 || size > maxGroupedFile || isInternal(e.file.Path) {
		return false
	}

	if size > g.room {
		g.groups = append(g.groups, nil)
		g.room = wire.MaxGroup
	}
	last := &g.groups[len(g.groups)-1]
	*last = append(*last, e)
	g.room = g.room - size

	// Multiplier that spreads the hashes, which are similar for names that differ only in their last
	// letter.
	const mixer = 0x9e3779b1
	if int64(hashOf(e.file.Path)*mixer>>16%meanGroupSize) < size {
		g.room = 0
	}
	return true
}

// hashGroup joins the content of several small files into one chunk, and stores that in the
// [InputSnapshot]. It returns the files that are not in that chunk, because they have changed or there is
// no room for the copy. The caller hashes those individually.
func (m *maker) hashGroup(group []*entry, h *hasher) (rest []*entry) {
	data := h.buffer(wire.MaxGroup)[:0]
	read := make([]*entry, 0, len(group))
	for _, e := range group {
		if end := len(data) + int(e.file.Size); h.small.Read(m.local(e.input, e.file.Path), data[len(data):end], e.mtime) {
			data = data[:end]
			read = append(read, e)
		} else {
			rest = append(rest, e)
		}
	}
	if len(read) == 0 || disk.IsZero(data) {
		return group
	}

	offsets := []int64{m.set.snapshot.add(data)}
	if offsets[0] < 0 {
		return group
	}

	chunks := []wire.Chunk{{Digest: blake3.Sum256(data), Size: uint32(len(data))}}
	offset := uint32(0)
	for _, e := range read {
		e.file.Chunks = chunks
		e.file.Offset = offset
		e.snapshotOffsets = offsets
		offset += uint32(e.file.Size)
	}
	return rest
}
