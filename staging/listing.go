package staging

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Name identifies a set of files by two digests: one of their content and one of their modification
// times.
type Name struct {
	Root  wire.Digest // digest of the root manifest
	Times wire.Digest // digest of the files' modification times; zero if they are not known
}

// leaf is a decoded manifest that lists files instead of other manifests, with the files' modification
// times.
type leaf struct {
	files []wire.File
	times []int64 // modification time of each element of the field files, in nanoseconds since 1970; nil if the times are not known
}

func (l *leaf) time(i int) int64 {
	if l.times == nil {
		return 0
	}
	return l.times[i]
}

// bytes returns the size of all files.
func (l *leaf) bytes() (n int64) {
	for i := range l.files {
		n += l.files[i].Size
	}
	return n
}

// A getBlobs function returns the verified manifests or lists of modification times that have the given
// digests.
type getBlobs func(ctx context.Context, digests ...wire.Digest) ([][]byte, error)

// A listing reads the manifests of a file set one after the other. It checks the rules that span manifests: the
// entries are in order, and the parent of each entry is a directory in the set.
type listing struct {
	get     getBlobs
	grouped bool  // the reader supports files that share a chunk
	first   *leaf // the list of files if the file set has only one manifest; otherwise nil
	parts   []wire.Part
	times   []wire.Digest // for each manifest, the digest of its list of modification times; nil if the times are not known
	at      int           // number of file manifests read so far
	last    string        // path of the last entry
	dirs    []string      // directories that the last entry is in, and itself if it is one
}

// openListing reads the root manifest of a file set, and returns a reader of its entries.
func openListing(ctx context.Context, n Name, get getBlobs) (*listing, error) {
	digests := []wire.Digest{n.Root}
	if !n.Times.IsZero() {
		digests = append(digests, n.Times)
	}

	blobs, err := get(ctx, digests...)
	if err != nil {
		return nil, err
	}
	m, t, err := decodeBoth(blobs)
	if err != nil {
		return nil, err
	}

	l := &listing{get: get, parts: m.Parts, times: t.Parts}
	switch {
	case len(t.Parts) != 0 && len(t.Parts) != len(m.Parts):
		return nil, fmt.Errorf("%w: got %d lists of times for %d manifests", wire.ErrInvalid, len(t.Parts), len(m.Parts))
	case len(m.Parts) == 0:
		l.first, err = newLeaf(m, t)
	}
	return l, err
}

// openInputs is like [openListing], but allows small files that share a chunk, which only input files may
// do.
func openInputs(ctx context.Context, n Name, get getBlobs) (*listing, error) {
	l, err := openListing(ctx, n, get)
	if err == nil {
		l.grouped = true
	}
	return l, err
}

func decodeBoth(blobs [][]byte) (*wire.Manifest, *wire.Times, error) {
	m, err := wire.DecodeManifest(blobs[0])
	t := new(wire.Times)
	if err == nil && len(blobs) > 1 {
		t, err = wire.DecodeTimes(blobs[1])
	}
	return m, t, err
}

func newLeaf(m *wire.Manifest, t *wire.Times) (*leaf, error) {
	if len(t.Of) != 0 && len(t.Of) != len(m.Files) {
		return nil, fmt.Errorf("%w: got %d modification times for %d files", wire.ErrInvalid, len(t.Of), len(m.Files))
	}
	return &leaf{files: m.Files, times: t.Of}, nil
}

// bytes returns the size of all files.
func (l *listing) bytes() (n int64) {
	if l.first != nil {
		return l.first.bytes()
	}
	for _, p := range l.parts {
		n += p.Bytes
	}
	return n
}

// entries returns the total number of files, directories and links in all manifests.
func (l *listing) entries() (n int64) {
	if l.first != nil {
		return int64(len(l.first.files))
	}
	for _, p := range l.parts {
		n += int64(p.Files)
	}
	return n
}

// next returns the files of the next manifest, or nil at the end. If fetching the manifest fails, next can
// be called again.
func (l *listing) next(ctx context.Context) (*leaf, error) {
	if l.first != nil {
		if l.at > 0 {
			return nil, nil
		}
		l.at++
		return l.first, l.check(l.first)
	}

	if l.at >= len(l.parts) {
		return nil, nil
	}

	part := l.parts[l.at]
	digests := []wire.Digest{part.Digest}
	if l.times != nil {
		digests = append(digests, l.times[l.at])
	}
	blobs, err := l.get(ctx, digests...)
	if err != nil {
		return nil, err
	}

	m, t, err := decodeBoth(blobs)
	if err != nil {
		return nil, err
	}
	next, err := newLeaf(m, t)
	if err != nil {
		return nil, err
	}

	if len(m.Parts) != 0 || len(m.Files) != int(part.Files) || next.bytes() != part.Bytes {
		return nil, fmt.Errorf("%w: manifest %s does not match its entry in the root manifest", wire.ErrInvalid, part.Digest)
	}
	l.at++
	return next, l.check(next)
}

func (l *listing) check(next *leaf) error {
	for i := range next.files {
		f := &next.files[i]
		if l.last != "" && wire.ComparePaths(l.last, f.Path) >= 0 {
			return fmt.Errorf("%w: manifest entry %q is out of order", wire.ErrInvalid, f.Path)
		}
		l.last = f.Path

		if f.Grouped() && !l.grouped {
			return fmt.Errorf("%w: %q shares a chunk with other files, which is allowed only for inputs", wire.ErrInvalid, f.Path)
		}
		if f.Absent != 0 {
			continue
		}

		for len(l.dirs) > 0 && !isBelow(f.Path, l.dirs[len(l.dirs)-1]) {
			l.dirs = l.dirs[:len(l.dirs)-1]
		}
		in := ""
		if n := len(l.dirs); n > 0 {
			in = l.dirs[n-1]
		}
		if parent(f.Path) != in {
			return fmt.Errorf("%w: the manifest does not list the parent directory of %q", wire.ErrInvalid, f.Path)
		}

		if f.Mode&wire.ModeDir != 0 {
			l.dirs = append(l.dirs, f.Path)
		}
	}
	return nil
}

// Files lists the entries of a file set whose manifests a store holds, in their order.
func (s *Store) Files(ctx context.Context, set Name) iter.Seq2[*wire.File, error] {
	return func(yield func(*wire.File, error) bool) {
		l, err := openInputs(ctx, set, s.lists)
		for err == nil {
			var next *leaf
			if next, err = l.next(ctx); next == nil {
				break
			}
			for i := range next.files {
				if !yield(&next.files[i], nil) {
					return
				}
			}
		}

		if err != nil {
			yield(nil, err)
		}
	}
}

// isBelow reports whether a path is below a directory.
func isBelow(path, dir string) bool {
	return len(path) > len(dir) && path[len(dir)] == '/' && strings.HasPrefix(path, dir)
}

// join adds a name to a slash-separated path.
func join(dir, base string) string {
	if dir == "" {
		return base
	}
	return dir + "/" + base
}

// parent returns the directory part of a slash-separated path, or "" for a path at the top.
func parent(path string) string { return path[:max(0, strings.LastIndexByte(path, '/'))] }
