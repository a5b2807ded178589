package image

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
)

// A squashFS reads a file system in the format squashfs 4.0, which Linux describes in
// Documentation/filesystems/squashfs.rst. All numbers are little-endian.
type squashFS struct {
	file  io.ReaderAt
	super superblock
	zlib  io.ReadCloser // nil until the first block is read
	zstd  *zstd.Decoder // nil unless the file system uses zstd

	metadata  map[int64]metadataBlock // cache, by the position in the file
	fragments map[uint32][]byte       // cache, by the fragment's index
	names     map[uint64]string       // path of each directory and each file with several links, by inode reference
}

type superblock struct {
	Magic          [4]byte
	_              [2]uint32 // number of inodes, time
	BlockSize      uint32
	Fragments      uint32
	Compression    uint16
	_              [3]uint16 // logarithm of the block size, flags, number of owners
	Major, Minor   uint16
	Root           uint64
	_              [3]int64 // size, positions of the tables of owners and attributes
	InodeTable     int64
	DirectoryTable int64
	FragmentTable  int64
}

const (
	squashZlib = 1
	squashZstd = 6

	metadataSize = 8192    // uncompressed bytes in a block of inodes or directories
	maxBlockSize = 1 << 20 // uncompressed bytes in a block of data
	noFragment   = 0xffffffff

	maxCachedMetadata  = 1024
	maxCachedFragments = 32
)

// The types of inodes. Adding extendedInode gives the type with wider fields.
const (
	dirInode      = 1
	fileInode     = 2
	symlinkInode  = 3
	extendedInode = 7
)

func openSquashFS(file *io.SectionReader) (*squashFS, error) {
	s := &squashFS{
		file:      file,
		metadata:  make(map[int64]metadataBlock),
		fragments: make(map[uint32][]byte),
		names:     make(map[uint64]string),
	}

	super := &s.super
	err := binary.Read(io.NewSectionReader(file, 0, file.Size()), binary.LittleEndian, super)
	validVersion := string(super.Magic[:]) == "hsqs" && super.Major == 4
	validBlocks := super.BlockSize >= 4096 && super.BlockSize <= maxBlockSize
	if err != nil || !validVersion || !validBlocks {
		return nil, corruptf("the squashfs header is invalid")
	}

	switch super.Compression {
	case squashZlib:
		return s, nil
	case squashZstd:
		s.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxZstdWindow), zstd.WithDecodeAllCapLimit(true))
		return s, err
	}
	name := map[uint16]string{2: "lzma", 3: "lzo", 4: "xz", 5: "lz4"}[super.Compression]
	return nil, unsupportedSIF(fmt.Sprintf("is compressed with method %d (%s), but only gzip and zstd are supported", super.Compression, name))
}

// readBlock returns the content of the block that has size bytes in the file, and at most limit bytes when it is
// uncompressed.
func (s *squashFS) readBlock(at int64, size, limit uint32, compressed bool) ([]byte, error) {
	if size > limit {
		return nil, corruptf("a block has %d bytes, but the limit is %d", size, limit)
	}
	data := make([]byte, size)
	_, err := s.file.ReadAt(data, at)
	if err == nil && compressed {
		data, err = s.decompress(data, int(limit))
	}
	if err != nil {
		return nil, corruptf("the block at offset %d: %v", at, err)
	}
	return data, nil
}

func (s *squashFS) decompress(data []byte, limit int) (_ []byte, err error) {
	if s.zstd != nil {
		return s.zstd.DecodeAll(data, make([]byte, 0, limit))
	}

	if s.zlib == nil {
		s.zlib, err = zlib.NewReader(bytes.NewReader(data))
	} else {
		err = s.zlib.(zlib.Resetter).Reset(bytes.NewReader(data), nil)
	}
	if err != nil {
		return nil, err
	}

	out := bytes.NewBuffer(make([]byte, 0, limit+bytes.MinRead))
	if _, err := out.ReadFrom(io.LimitReader(s.zlib, int64(limit)+1)); err != nil {
		return nil, err
	}
	if out.Len() > limit {
		return nil, fmt.Errorf("it expands to more than %d bytes", limit)
	}
	return out.Bytes(), nil
}

// readData returns a block of file content. The size field also says whether the block is compressed.
func (s *squashFS) readData(at int64, sizeField uint32) (data []byte, next int64, err error) {
	const uncompressedBit = 1 << 24
	size := sizeField &^ uncompressedBit
	data, err = s.readBlock(at, size, s.super.BlockSize, sizeField&uncompressedBit == 0)
	return data, at + int64(size), err
}

type metadataBlock struct {
	data []byte
	next int64 // position of the following block
}

// A metadataReader reads consecutive blocks of a table as one stream. After the first error it reads only zeros.
type metadataReader struct {
	fs    *squashFS
	block metadataBlock // the unread part of the current block
	err   error
}

// metadataAt returns a reader that starts at an offset in the uncompressed content of a block.
func (s *squashFS) metadataAt(block int64, offset uint16) *metadataReader {
	r := &metadataReader{fs: s, block: metadataBlock{next: block}}
	r.nextBlock()
	if r.err == nil && int(offset) > len(r.block.data) {
		r.err = corruptf("an offset is outside its block")
	}
	if r.err == nil {
		r.block.data = r.block.data[offset:]
	}
	return r
}

func (r *metadataReader) nextBlock() {
	const uncompressedBit = 1 << 15
	s := r.fs
	at := r.block.next
	if block, ok := s.metadata[at]; ok {
		r.block = block
		return
	}

	var header []byte
	if header, r.err = s.readBlock(at, 2, 2, false); r.err != nil {
		return
	}

	sizeField := binary.LittleEndian.Uint16(header)
	size := uint32(sizeField &^ uncompressedBit)
	r.block.next = at + 2 + int64(size)
	if r.block.data, r.err = s.readBlock(at+2, size, metadataSize, sizeField&uncompressedBit == 0); r.err != nil {
		return
	}
	if len(r.block.data) == 0 {
		r.err = corruptf("a block of metadata is empty")
		return
	}

	if len(s.metadata) == maxCachedMetadata {
		clear(s.metadata)
	}
	s.metadata[at] = r.block
}

func (r *metadataReader) bytes(n int) []byte {
	out := make([]byte, n)
	for rest := out; len(rest) > 0 && r.err == nil; {
		if len(r.block.data) == 0 {
			r.nextBlock()
			continue
		}
		copied := copy(rest, r.block.data)
		rest = rest[copied:]
		r.block.data = r.block.data[copied:]
	}
	return out
}

func (r *metadataReader) uint16() uint16 { return binary.LittleEndian.Uint16(r.bytes(2)) }
func (r *metadataReader) uint32() uint32 { return binary.LittleEndian.Uint32(r.bytes(4)) }
func (r *metadataReader) int64() int64   { return int64(binary.LittleEndian.Uint64(r.bytes(8))) }
func (r *metadataReader) skip(n int)     { r.bytes(n) }

// An inode has the fields of all types of inodes that unpacking needs.
type inode struct {
	kind  uint16 // the basic type
	mode  int64
	time  time.Time
	links uint32

	start    int64  // position of a file's first block, or of a directory's listing in the directory table
	offset   uint32 // offset of a file's tail in its fragment, or of a directory's listing in its block
	size     int64
	fragment uint32

	rest *metadataReader // reads the sizes of a file's blocks, or the target of a link
}

// readInode reads the inode with a reference, which consists of the position of a block and an offset.
func (s *squashFS) readInode(ref uint64) (*inode, error) {
	r := s.metadataAt(s.super.InodeTable+int64(ref>>16), uint16(ref))
	n := &inode{rest: r}
	n.kind = r.uint16()
	n.mode = int64(r.uint16())
	r.skip(4) // owner and group
	n.time = time.Unix(int64(r.uint32()), 0)
	r.skip(4) // inode number

	switch n.kind {
	case dirInode:
		n.start = int64(r.uint32())
		n.links = r.uint32()
		n.size = int64(r.uint16())
		n.offset = uint32(r.uint16())
	case dirInode + extendedInode:
		n.links = r.uint32()
		n.size = int64(r.uint32())
		n.start = int64(r.uint32())
		r.skip(6) // parent, number of index entries
		n.offset = uint32(r.uint16())
	case fileInode:
		n.start = int64(r.uint32())
		n.fragment = r.uint32()
		n.offset = r.uint32()
		n.size = int64(r.uint32())
	case fileInode + extendedInode:
		n.start = r.int64()
		n.size = r.int64()
		r.skip(8) // bytes in holes
		n.links = r.uint32()
		n.fragment = r.uint32()
		n.offset = r.uint32()
		r.skip(4) // extended attributes
	case symlinkInode, symlinkInode + extendedInode:
		n.links = r.uint32()
		n.size = int64(r.uint32())
	}

	if r.err == nil && (n.kind == 0 || n.kind > 2*extendedInode) {
		return nil, corruptf("unknown type of inode %d", n.kind)
	}
	if n.kind > extendedInode {
		n.kind -= extendedInode
	}
	return n, r.err
}

// unpack writes all files to t.
func (s *squashFS) unpack(t *tree) error { return s.unpackInode(t, ".", s.super.Root) }

// unpackInode writes a file, or a directory with its content. The limit on the length of a path limits the
// recursion.
func (s *squashFS) unpackInode(t *tree, name string, ref uint64) error {
	n, err := s.readInode(ref)
	if err == nil {
		err = s.create(t, name, ref, n)
	}
	if err != nil {
		return fmt.Errorf("%.200q: %w", name, err)
	}

	if n.kind != dirInode {
		return nil
	}

	const headerSize, entrySize, emptySize = 12, 8, 3
	r := s.metadataAt(s.super.DirectoryTable+n.start, uint16(n.offset))
	for left := n.size - emptySize; left > 0; left -= headerSize {
		count := int64(r.uint32()) + 1
		block := uint64(r.uint32())
		r.skip(4) // inode number
		for range count {
			offset := uint64(r.uint16())
			r.skip(4) // inode number and type
			base := string(r.bytes(int(r.uint16()) + 1))
			left -= int64(entrySize + len(base))

			if r.err != nil {
				return fmt.Errorf("%.200q: %w", name, r.err)
			}
			if base == "." || base == ".." || strings.Contains(base, "/") {
				return fmt.Errorf("%w: the directory %.200q contains the name %.200q", ErrUnsafe, name, base)
			}
			if err := s.unpackInode(t, path.Join(name, base), block<<16|offset); err != nil {
				return err
			}
		}
	}
	return nil
}

// create creates the file or empty directory of an inode.
func (s *squashFS) create(t *tree, name string, ref uint64, n *inode) error {
	e := entry{name: name, mode: n.mode, time: n.time}
	first, seen := s.names[ref]
	switch {
	case len(name) > maxPath || (n.kind == symlinkInode && n.size > maxPath):
		return errLongPath
	case seen && n.kind == dirInode:
		return corruptf("the directory also has the path %.200q", first)
	case seen:
		return t.addLink(e, first)
	case n.kind == dirInode || n.links > 1:
		s.names[ref] = name
	}

	switch n.kind {
	case dirInode:
		return t.addDir(e)
	case fileInode:
		if err := t.budget.AddBytes(n.size); err != nil {
			return err
		}
		return t.addFile(e, &squashFile{fs: s, inode: n, next: n.start, left: n.size})
	case symlinkInode:
		target := n.rest.bytes(int(n.size))
		if n.rest.err != nil {
			return n.rest.err
		}
		return t.addSymlink(e, string(target))
	}
	return t.omit(e)
}

// readFragment returns a block that holds the tails of several files.
func (s *squashFS) readFragment(index uint32) ([]byte, error) {
	const entrySize = 16
	const perBlock = metadataSize / entrySize

	if data, ok := s.fragments[index]; ok {
		return data, nil
	}
	if index >= s.super.Fragments {
		return nil, corruptf("fragment %d does not exist", index)
	}

	position, err := s.readBlock(s.super.FragmentTable+8*int64(index/perBlock), 8, 8, false)
	if err != nil {
		return nil, err
	}

	r := s.metadataAt(int64(binary.LittleEndian.Uint64(position)), uint16(index%perBlock*entrySize))
	start := r.int64()
	size := r.uint32()
	if r.err != nil {
		return nil, r.err
	}

	data, _, err := s.readData(start, size)
	if err != nil {
		return nil, err
	}

	if len(s.fragments) == maxCachedFragments {
		clear(s.fragments)
	}
	s.fragments[index] = data
	return data, nil
}

// A squashFile reads the content of a regular file.
type squashFile struct {
	fs    *squashFS
	inode *inode
	next  int64  // position of the next block
	left  int64  // bytes after data
	data  []byte // the unread part of the current block
}

func (f *squashFile) Read(p []byte) (n int, err error) {
	if len(f.data) == 0 {
		if f.left == 0 {
			return 0, io.EOF
		}
		if f.data, err = f.nextBlock(); err != nil {
			return 0, err
		}
		f.left -= int64(len(f.data))
	}
	n = copy(p, f.data)
	f.data = f.data[n:]
	return n, nil
}

func (f *squashFile) nextBlock() (data []byte, err error) {
	n := f.inode
	blockSize := int64(f.fs.super.BlockSize)
	want := min(f.left, blockSize)
	if want < blockSize && n.fragment != noFragment {
		if data, err = f.fs.readFragment(n.fragment); err != nil {
			return nil, err
		}
		if int64(n.offset)+want > int64(len(data)) {
			return nil, corruptf("the file is outside its fragment")
		}
		return data[n.offset:][:want], nil
	}

	size := n.rest.uint32()
	if n.rest.err != nil {
		return nil, n.rest.err
	}
	if size == 0 { // a hole
		return make([]byte, want), nil
	}

	data, f.next, err = f.fs.readData(f.next, size)
	if err == nil && int64(len(data)) != want {
		err = corruptf("a block has %d bytes instead of %d", len(data), want)
	}
	return data, err
}
