package store

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// packBuffer is how many bytes of small blobs are written at once.
const packBuffer = 256 << 10

// A segment is one file in a store's directory: a whole file, a pack or a single blob. The store's
// mutex guards the fields that change.
type segment struct {
	path     string
	chunks   []wire.Chunk // its content, in order
	size     int64        // including holes and unwritten bytes
	reserved int64        // bytes counted against the store's limit
	users    int          // reference count: each [Refs] and each read in progress
	damaged  bool         // a blob failed verification
	single   bool         // the segment is in [Store.singles]

	// Whole files only.
	cacheable bool  // the file may be added to a cache, and has not been yet
	missing   int   // chunks that have not arrived
	stamp     stamp // from the last time that the content was known to be right

	// Packs only.
	file      *os.File // stays open
	unwritten []byte   // the end of the pack, which is still in memory
	index     string   // path of the list of blobs, if other stores read the pack
	indexed   int      // blobs in that list
}

// maxBlob bounds what an index may say of a blob's size.
const maxBlob = max(wire.MaxChunk, wire.MaxManifest)

// A stamp changes when somebody writes to a file. It is zero for a file that is gone.
type stamp struct{ size, modified int64 }

func stampOf(path string) stamp {
	info, err := os.Lstat(path)
	if err != nil {
		return stamp{}
	}
	return stamp{info.Size(), info.ModTime().UnixNano()}
}

// An extent is the place of a blob.
type extent struct {
	segment   *segment
	off, size int64
	sum       uint64 // the blob's checksum, once its digest was verified; 0: there is none
}

// checksum tells whether the disk still has what was verified, ten times as fast as a digest does. Its key is random
// and never leaves the process, so whoever alters a file cannot aim at it.
func checksum(data []byte) uint64 { return maphash.Bytes(checksumKey, data) }

var checksumKey = maphash.MakeSeed()

// extents yields the segment's chunks but for holes.
func (seg *segment) extents() iter.Seq2[wire.Digest, extent] {
	return func(yield func(wire.Digest, extent) bool) {
		off := int64(0)
		for _, c := range seg.chunks {
			if !c.IsHole() && !yield(c.Digest, extent{segment: seg, off: off, size: int64(c.Size)}) {
				return
			}
			off += int64(c.Size)
		}
	}
}

// append adds a blob to a pack.
func (seg *segment) append(d wire.Digest, data []byte) extent {
	at := extent{seg, seg.size, int64(len(data)), checksum(data)}
	seg.chunks = append(seg.chunks, wire.Chunk{Digest: d, Size: uint32(len(data))})
	seg.unwritten = append(seg.unwritten, data...)
	seg.size += at.size
	return at
}

// written returns where the part begins that is in memory only.
func (seg *segment) written() int64 { return seg.size - int64(len(seg.unwritten)) }

func (seg *segment) flush() error {
	if _, err := seg.file.WriteAt(seg.unwritten, seg.written()); err != nil {
		return err
	}
	seg.unwritten = seg.unwritten[:0]
	if seg.index == "" || seg.indexed == len(seg.chunks) {
		return nil
	}
	// Closing any descriptor of the pack sends it to the server of a network file system.
	if writeAt(seg.path, nil, 0) == nil && writeAt(seg.index, encodeIndex(seg.chunks[seg.indexed:]), int64(seg.indexed*indexRecord)) == nil {
		seg.indexed = len(seg.chunks)
	}
	return nil
}

func (seg *segment) hasHoles() bool {
	return slices.ContainsFunc(seg.chunks, func(c wire.Chunk) bool { return c.IsHole() })
}

func (seg *segment) remove() error {
	if seg.file != nil {
		seg.file.Close() // some systems do not remove open files
	}
	if err := os.Remove(seg.path); !errors.Is(err, fs.ErrNotExist) { // no chunk of it may have come
		return err
	}
	return nil
}

// read reads a blob from the disk, into buf if that is large enough.
func (at extent) read(buf []byte) (_ []byte, err error) {
	f := at.segment.file
	if f == nil {
		if f, err = os.Open(at.segment.path); err != nil {
			return nil, err
		}
		defer f.Close()
	}
	buf = slices.Grow(buf[:0], int(at.size))[:at.size]
	_, err = f.ReadAt(buf, at.off)
	return buf, err
}

// verified is read for a blob that must have a digest.
func (at extent) verified(d wire.Digest, buf []byte) ([]byte, error) {
	buf, err := at.read(buf)
	if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) || err == nil && !at.matches(d, buf) {
		err = fmt.Errorf("%s: %w", d, ErrWrongBytes)
	}
	return buf, err
}

func (at extent) matches(d wire.Digest, data []byte) bool {
	if at.sum != 0 {
		return checksum(data) == at.sum
	}
	return blake3.Sum256(data) == d
}

// has reports whether the disk has a blob here. It reads through *buf.
func (at extent) has(d wire.Digest, buf *[]byte) bool {
	var err error
	*buf, err = at.verified(d, *buf)
	return err == nil
}

// write writes a chunk of a whole file.
func (at extent) write(data []byte) error {
	seg := at.segment
	err := writeAt(seg.path, data, at.off)
	if errors.Is(err, fs.ErrPermission) { // it is in a tree, and is being mended
		if info, _ := os.Lstat(seg.path); info != nil && os.Chmod(seg.path, info.Mode()|0o200) == nil {
			err = errors.Join(writeAt(seg.path, data, at.off), os.Chmod(seg.path, info.Mode()&^0o200))
		}
	}
	if err == nil && seg.chunks[len(seg.chunks)-1].IsHole() {
		err = os.Truncate(seg.path, seg.size)
	}
	return err
}

func writeAt(path string, data []byte, off int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, off)
	return errors.Join(err, f.Close()) // a full quota may show here only
}
