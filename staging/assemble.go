package staging

import (
	"context"
	"os"
	"slices"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// An Entry describes one input file, directory or link, and where its content is on this machine. It is
// plain data that can be saved. [Assemble] rebuilds a file set from entries, in this process or another,
// without reading any file.
type Entry struct {
	File            wire.File
	Modified        int64   // nanoseconds since 1970
	SnapshotOffsets []int64 // offset of each of File.Chunks in the [InputSnapshot], or -1
	Source          string  // path of the local file from which to read the chunks that the [InputSnapshot] has no copy of
}

// InSnapshot reports whether the [InputSnapshot] has the entry's whole content.
func (e *Entry) InSnapshot() bool {
	for i, c := range e.File.Chunks {
		if !c.IsHole() && e.SnapshotOffsets[i] < 0 {
			return false
		}
	}
	return true
}

// Entries returns the entries of a file set that [Build] made. Of the files that share a chunk, only the first has its
// offset in the snapshot.
func (b *Built) Entries() ([]Entry, error) {
	from := b.from.(*builder)
	entries := make([]Entry, 0, b.Len())
	first := make([]int, len(b.leaves)) // for each manifest, the index in the slice entries of its first file

	for n := range b.leaves {
		l, err := b.leaf(n)
		if err != nil {
			return nil, err
		}
		first[n] = len(entries)
		for i, f := range l.files {
			e := Entry{File: f, Modified: l.time(i)}
			if len(f.Chunks) > 0 {
				var input uint32
				if inputs := b.leaves[n].inputs; inputs != nil {
					input = inputs[i]
				}
				e.SnapshotOffsets = slices.Repeat([]int64{-1}, len(f.Chunks))
				e.Source = from.local(input, f.Path)
			}
			entries = append(entries, e)
		}
	}

	for i := range b.chunks {
		c := &b.chunks[i]
		entries[first[c.leaf]+int(c.entry)].SnapshotOffsets[c.chunk] = atomic.LoadInt64(&c.snapshotOffset)
	}
	return entries, nil
}

// Assemble builds a file set from entries, which may be in any order and must include all their parent
// directories. The set verifies each chunk that it serves. Serving fails with an error that matches
// [ErrChanged] if a file is not in the snapshot and has changed.
func Assemble(ctx context.Context, snapshot *InputSnapshot, entries []Entry) (*Set, error) {
	entries = slices.Clone(entries)
	slices.SortFunc(entries, func(a, b Entry) int { return wire.ComparePaths(a.File.Path, b.File.Path) })
	from := make(sourceFiles, len(entries))
	m := newMaker(ctx, from, snapshot.dir)
	m.set.snapshot = snapshot
	m.hashed = true

	for i, e := range entries {
		from[i] = e.Source
		if err := m.add(entry{file: e.File, mtime: e.Modified, input: uint32(i), snapshotOffsets: e.SnapshotOffsets}); err != nil {
			return nil, err
		}
	}

	set, err := m.finish()
	if err != nil {
		return nil, err
	}
	// Verify every chunk that is read from the saved copy of the input files, because a power loss may
	// have corrupted it.
	set.hashed = 0
	return set, nil
}

// sourceFiles holds the local path of each entry of a file set that [Assemble] built, by the entry's index.
type sourceFiles []string

func (s sourceFiles) open(input uint32, _ string) (*os.File, error) {
	return os.OpenFile(s[input], disk.ReadFlags, 0)
}

func (s sourceFiles) name(input uint32, _ string) string { return "input " + s[input] }
