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

// A segment is one file in a store's directory. It holds one large file of a job, many small blobs (a
// pack), or a single blob. The store's mutex guards the fields that change.
type segment struct {
	path     string
	chunks   []wire.Chunk // the chunks that the file consists of, in order
	size     int64        // size in bytes, including holes and bytes that are still only in memory
	reserved int64        // bytes counted against the store's limit
	users    int          // reference count: each [Refs] and each read in progress
	damaged  bool         // some of the file's content did not match its digest
	single   bool         // the file holds exactly one chunk, and is listed in [Store.singles]

	// The following fields are used only if the segment stores one whole file of a job.
	cacheable bool  // the file may be added to a cache, and has not been yet
	missing   int   // number of the file's chunks that have not arrived
	stamp     stamp // size and modification time from when the content was last known to be correct

	// The following fields are used only if the segment is a pack, a file that bundles many small files
	// and manifests.
	file      *os.File // the open file to which small files and manifests are appended
	unwritten []byte   // appended bytes that are still in memory and not yet in the file
	index     string   // path of the index file that lists this file's chunks for other pilots' stores; empty if the file is not shared
	indexed   int      // number of blobs that have been written to the index file
}

// maxBlob is the largest size in bytes that an index file may give for a chunk or manifest.
const maxBlob = max(wire.MaxChunk, wire.MaxManifest)

// A stamp is a file's size and modification time, for detecting writes. It is zero for a file that does
// not exist.
type stamp struct{ size, modified int64 }

func stampOf(path string) stamp {
	info, err := os.Stat(path) // the path may be a link; see [Relocation]
	if err != nil {
		return stamp{}
	}
	return stamp{info.Size(), info.ModTime().UnixNano()}
}

// An extent is the location of a chunk or manifest in one of the store's files.
type extent struct {
	segment   *segment
	off, size int64
	sum       uint64 // the blob's checksum, set after its digest was verified; 0 means none
}

// checksum returns a hash for checking that the disk still has content that was verified earlier. It is
// ten times as fast as a digest. Its key is random and never leaves the process, so an attacker cannot
// alter a file to match it.
func checksum(data []byte) uint64 { return maphash.Bytes(checksumKey, data) }

var checksumKey = maphash.MakeSeed()

// extents yields the digest and location of each chunk of the stored file, except holes.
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

// append adds a small chunk or manifest to the write buffer of a file that bundles many of them, and
// returns its location.
func (seg *segment) append(d wire.Digest, data []byte) extent {
	at := extent{seg, seg.size, int64(len(data)), checksum(data)}
	seg.chunks = append(seg.chunks, wire.Chunk{Digest: d, Size: uint32(len(data))})
	seg.unwritten = append(seg.unwritten, data...)
	seg.size += at.size
	return at
}

// written returns the number of bytes that have been written to disk. The rest is only in memory.
func (seg *segment) written() int64 { return seg.size - int64(len(seg.unwritten)) }

func (seg *segment) flush() error {
	if _, err := seg.file.WriteAt(seg.unwritten, seg.written()); err != nil {
		return err
	}
	seg.unwritten = seg.unwritten[:0]
	if seg.index == "" || seg.indexed == len(seg.chunks) {
		return nil
	}
	// Open and close the file before updating its index, because a close sends the data to the server of a
	// network file system.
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
	if err := os.Remove(seg.path); !errors.Is(err, fs.ErrNotExist) { // the file does not exist if no chunk has arrived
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

// verified is like read, but returns [ErrWrongBytes] unless the blob has the digest d.
func (at extent) verified(d wire.Digest, buf []byte) ([]byte, error) {
	buf, err := at.read(buf)
	missing := errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist)
	if missing || (err == nil && !at.matches(d, buf)) {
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

// has reports whether the bytes stored at this location match the digest d. It uses *buf as the read
// buffer.
func (at extent) has(d wire.Digest, buf *[]byte) bool {
	var err error
	*buf, err = at.verified(d, *buf)
	return err == nil
}

// write writes a chunk to its offset in a stored file.
func (at extent) write(data []byte) error {
	seg := at.segment
	err := writeAt(seg.path, data, at.off)
	// A damaged file that is shared with workers as a read-only input: make it writable for the repair.
	if errors.Is(err, fs.ErrPermission) {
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
	return errors.Join(err, f.Close()) // an exceeded quota may be reported only by Close
}
