package staging

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// A SmallFile is a directory, or a regular file whose content is in memory.
type SmallFile struct {
	File     wire.File
	Modified int64  // nanoseconds since 1970; 0 if unknown
	Data     []byte // read-only, because files with equal content share it
}

// SmallFiles are the entries below one directory, in the order of a walk. Their paths are relative to that directory.
type SmallFiles []SmallFile

// smallEntryBytes is the memory that a [SmallFile] takes, apart from its path and content.
const smallEntryBytes = 256

// FetchSmall downloads a file set into memory, and returns the entries below each directory at its top. It first calls
// accept with the names of those directories, and the bytes of memory that it needs.
//
// FetchSmall returns nil if accept returns false, or if the set has anything but directories and small regular files.
// The manifest is then in r.Inline, so that a download to a disk does not repeat it.
func FetchSmall(ctx context.Context, r *Request, accept func(dirs []string, bytes int64) bool) (map[string]SmallFiles, error) {
	if err := r.validate(); err != nil {
		return nil, err
	}
	f := newFetcher(r)
	defer f.close()

	list, err := openListing(ctx, r.Set, func(ctx context.Context, digests ...wire.Digest) ([][]byte, error) {
		blobs, err := f.lists(ctx, digests...)
		r.Inline = append(r.Inline, blobs...)
		return blobs, err
	})
	if err != nil || list.first == nil {
		return nil, err
	}
	all, err := list.next(ctx)
	if err != nil {
		return nil, err
	}
	dirs, bytes, isSmall := measureSmall(all)
	if !isSmall || !accept(dirs, bytes) {
		return nil, nil
	}

	contents, err := fetchContents(ctx, f, all)
	if err != nil {
		return nil, err
	}

	files := make(map[string]SmallFiles, len(dirs))
	for i, file := range all.files {
		dir, name, isBelowTop := strings.Cut(file.Path, "/")
		if !isBelowTop {
			continue
		}
		small := SmallFile{File: file, Modified: all.time(i)}
		small.File.Path = name
		if len(file.Chunks) > 0 {
			small.Data = contents[file.Chunks[0]]
		}
		files[dir] = append(files[dir], small)
	}
	return files, nil
}

// measureSmall returns the directories at the top of a set, and the memory that its entries need. It reports whether
// each entry can be a [SmallFile].
func measureSmall(l *leaf) (dirs []string, bytes int64, ok bool) {
	for i := range l.files {
		f := &l.files[i]
		isPlain := f.Mode&wire.ModeLink == 0 && f.Absent == 0 && f.Inode == 0
		isSmall := f.Size <= store.SmallFile && len(f.Chunks) <= 1
		if !isPlain || !isSmall {
			return nil, 0, false
		}

		if parent(f.Path) == "" {
			dirs = append(dirs, f.Path)
		}
		bytes += smallEntryBytes + int64(len(f.Path)) + f.Size
	}
	return dirs, bytes, true
}

// fetchContents downloads and verifies the chunks of a manifest's files. The content of a hole is zeros.
func fetchContents(ctx context.Context, f *fetcher, l *leaf) (map[wire.Chunk][]byte, error) {
	contents := make(map[wire.Chunk][]byte)
	for i := range l.files {
		for _, c := range l.files[i].Chunks {
			contents[c] = make([]byte, c.Size)
		}
	}

	wanted := slices.DeleteFunc(slices.Collect(maps.Keys(contents)), wire.Chunk.IsHole)
	err := f.get(ctx, wanted, func(c wire.Chunk, data []byte) error {
		if wire.Digest(blake3.Sum256(data)) != c.Digest {
			return fmt.Errorf("chunk %s: %w", c.Digest, ErrWrongBytes)
		}
		copy(contents[c], data)
		return nil
	})
	return contents, err
}
