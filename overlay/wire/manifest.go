package wire

import (
	"cmp"
	"math"
	"strings"
)

// Limits of file sets.
const (
	MaxChunk    = 16 << 20  // bytes in a chunk
	MaxGroup    = 64 << 10  // bytes in a chunk that several files share
	MaxHole     = 1 << 30   // bytes in one hole of a file
	MaxPath     = 4096      // bytes in a path
	MaxFileSize = 1 << 42   // bytes in a file
	MaxParts    = 128 << 10 // manifests into which the list of one file set may be split
)

const (
	maxPartBytes = 1 << 45 // bytes in the files of one part of a manifest, limited so that the sum of all parts cannot overflow
	maxElements  = 1 << 20 // files and chunks in one manifest; each takes memory, however short its encoding is
)

// Manifest lists all or some of the files of a set. If a set is too large for one manifest, its root
// manifest lists no files but the other manifests (parts), in order. Parts have no parts, so the tree has
// at most two levels. The digest of the encoded root identifies the set's content; see [EncodeManifest].
//
// Across all manifests of a set, paths are unique and sorted by [ComparePaths].
type Manifest struct {
	Files []File `cbor:"1,keyasint,omitempty"`
	Parts []Part `cbor:"2,keyasint,omitempty"`
}

// A Part refers to one of the manifests into which the list of a large file set is split.
type Part struct {
	Digest Digest `cbor:"1,keyasint"`
	Files  uint32 `cbor:"2,keyasint"` // number of files, directories and links that the referenced manifest lists
	Bytes  int64  `cbor:"3,keyasint"` // total size in bytes of the files that the referenced manifest lists
}

// File is one entry of a manifest: a regular file, a directory, a symbolic link, or a placeholder for a
// file that could not be included.
type File struct {
	Path   string  `cbor:"1,keyasint"`           // slash-separated, relative and clean; any bytes except NUL
	Mode   uint32  `cbor:"2,keyasint"`           // permission bits, plus [ModeDir] or [ModeLink] if not a regular file
	Size   int64   `cbor:"3,keyasint,omitempty"` // size of the file in bytes
	Link   string  `cbor:"4,keyasint,omitempty"` // target of a symbolic link; any bytes except NUL
	Chunks []Chunk `cbor:"5,keyasint,omitempty"` // the file's content, in order; the sizes add up to Size, unless the file shares a chunk with others
	Absent Absence `cbor:"6,keyasint,omitempty"` // why the file's content could not be included; the Link field then holds details
	Offset uint32  `cbor:"7,keyasint,omitempty"` // offset of the file in its chunk, if it shares the chunk with other files
	// Inode is the same for regular files of a set that are hard links to each other, and 0 for a
	// file with one name. Each entry is complete, so a reader that ignores Inode gets copies.
	Inode uint32 `cbor:"8,keyasint,omitempty"`
}

// Grouped reports whether the file is stored in one chunk together with other small files. Only a job's
// input files are stored this way.
func (f *File) Grouped() bool { return len(f.Chunks) == 1 && int64(f.Chunks[0].Size) > f.Size }

// Type bits of a file's mode.
const (
	ModeDir  uint32 = 1 << 16
	ModeLink uint32 = 1 << 17
)

// Absence is the reason why a program's output file cannot be sent.
type Absence uint8

// The reasons why an output file cannot be sent.
const (
	AbsentLink    Absence = 1 // a link that points outside the set
	AbsentSocket  Absence = 2
	AbsentPipe    Absence = 3
	AbsentDevice  Absence = 4
	AbsentMount   Absence = 5 // the mount point of another file system
	AbsentRefused Absence = 6 // the operating system denied reading the file
	AbsentName    Absence = 7 // the path is longer than [MaxPath]
	AbsentChanged Absence = 8 // the file was still being written
)

var absences = [...]string{AbsentLink: "link that leads outside", AbsentSocket: "socket", AbsentPipe: "named pipe", AbsentDevice: "device",
	AbsentMount: "mounted file system", AbsentRefused: "not readable", AbsentName: "path too long", AbsentChanged: "still being written"}

// String implements [fmt.Stringer].
func (a Absence) String() string {
	if a == 0 || int(a) >= len(absences) {
		return "unknown"
	}
	return absences[a]
}

// Lost reports whether content that the program wrote is missing. It is false for entries that have no
// content to copy, such as sockets and devices.
func (a Absence) Lost() bool { return a >= AbsentRefused }

// Chunk is a piece of a file. A chunk without a digest is a hole: zeros that take no disk space.
type Chunk struct {
	Digest Digest `cbor:"1,keyasint,omitzero"`
	Size   uint32 `cbor:"2,keyasint"`
}

// ChunkSize returns the chunk size for a file of the given size.
//
// A node forwards a chunk only after receiving all of it, so large chunks add latency, while many chunks
// cost memory. Both the size and the number of chunks therefore grow with the square root of the file
// size: 64 KiB at 32 MiB, 1 MiB at 8 GiB, 8 MiB at 512 GiB. The result depends only on size, so equal
// files have equal chunks in every set.
//
// Files of up to 16 MiB use chunks of 256 KiB. Such files are numerous and a swarm transfers many at once,
// so few chunks per file suffice.
func ChunkSize(size int64) int64 {
	if size <= 16<<20 {
		return 256 << 10
	}
	chunk := int64(64 << 10)
	for count := int64(512); chunk < MaxChunk && chunk*count < size; count *= 2 {
		chunk *= 2
	}
	return chunk
}

// IsHole reports whether the chunk is a hole.
func (c Chunk) IsHole() bool { return c.Digest == Digest{} }

// Times holds the modification times of a set's files. It is stored separately from the manifest, so that
// sets with equal content have the same digest regardless of their times.
type Times struct {
	Of    []int64  `cbor:"1,keyasint,omitempty"` // Unix time in nanoseconds of each manifest entry
	Parts []Digest `cbor:"2,keyasint,omitempty"` // if the manifest is split into parts: digest of each part's Times
}

// ComparePaths orders the entries of a set as a depth-first walk does: a directory, then its contents,
// then the entries that follow the directory.
func ComparePaths(a, b string) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] == b[i] {
			continue
		}
		switch {
		case a[i] == '/':
			return -1
		case b[i] == '/':
			return 1
		}
		return cmp.Compare(a[i], b[i])
	}
	return cmp.Compare(len(a), len(b))
}

// Validate reports the first entry that is out of its limits. Properties of the whole set, such as that
// all directories are listed, are checked by the reader of the set.
func (m *Manifest) Validate() error {
	if len(m.Parts) > MaxParts || (len(m.Parts) > 0 && len(m.Files) > 0) {
		return invalidf("manifest has too many parts (%d), or both parts and files (%d)", len(m.Parts), len(m.Files))
	}
	for _, p := range m.Parts {
		if p.Files == 0 || p.Bytes < 0 || p.Bytes > maxPartBytes {
			return invalidf("manifest part is out of range: %d files, %d bytes", p.Files, p.Bytes)
		}
	}
	for i := range m.Files {
		f := &m.Files[i]
		if err := f.validate(); err != nil {
			return err
		}
		if i > 0 && ComparePaths(m.Files[i-1].Path, f.Path) >= 0 {
			return invalidf("manifest is not sorted at %q", f.Path)
		}
	}
	return nil
}

func (f *File) validate() error {
	if !ValidPath(f.Path) {
		return invalidf("manifest has invalid path %q", f.Path)
	}
	if f.Mode&^(ModeDir|ModeLink|0o777) != 0 || (f.Mode&ModeDir != 0 && f.Mode&ModeLink != 0) {
		return invalidf("invalid mode %o of file %q", f.Mode, f.Path)
	}
	if len(f.Link) > MaxPath || strings.IndexByte(f.Link, 0) >= 0 {
		return invalidf("link target of %q is too long or contains NUL", f.Path)
	}

	if f.Absent != 0 || f.Mode&(ModeDir|ModeLink) != 0 {
		hasContent := len(f.Chunks) != 0 || f.Size != 0 || f.Inode != 0
		if hasContent || (f.Absent != 0 && f.Mode != 0) {
			return invalidf("entry %q has content but is not a regular file", f.Path)
		}
	}
	if isLink := f.Mode&ModeLink != 0; isLink != (f.Link != "") && f.Absent == 0 {
		return invalidf("mode and link target of %q do not match", f.Path)
	}
	if f.Size < 0 || f.Size > MaxFileSize {
		return invalidf("size %d of file %q is out of range", f.Size, f.Path)
	}

	if f.Grouped() || f.Offset != 0 {
		inChunk := f.Grouped() && f.Size != 0 && !f.Chunks[0].IsHole()
		if !inChunk || f.Chunks[0].Size > MaxGroup || int64(f.Offset)+f.Size > int64(f.Chunks[0].Size) {
			return invalidf("file %q does not fit in its shared chunk", f.Path)
		}
		return nil
	}

	var sum int64
	for _, c := range f.Chunks {
		tooLarge := c.Size > MaxHole || (c.Size > MaxChunk && !c.IsHole())
		if c.Size == 0 || tooLarge {
			return invalidf("chunk size %d is out of range in file %q", c.Size, f.Path)
		}
		sum += int64(c.Size)
	}
	if sum != f.Size {
		return invalidf("chunks of file %q add up to %d bytes, want %d", f.Path, sum, f.Size)
	}
	return nil
}

// ValidPath reports whether p may appear in a manifest. The path must have at most [MaxPath] bytes and no
// NUL, and no element may be empty, "." or "..".
func ValidPath(p string) bool {
	if p == "" || len(p) > MaxPath || strings.IndexByte(p, 0) >= 0 {
		return false
	}
	for more := true; more; {
		var elem string
		elem, p, more = strings.Cut(p, "/")
		if elem == "" || elem == "." || elem == ".." {
			return false
		}
	}
	return true
}

// EncodeManifest returns the canonical encoding of a manifest. Like [Encode], it panics if the manifest
// exceeds its limits, so callers validate first. It does not check the length of the result, which may
// exceed [MaxManifest].
func EncodeManifest(m *Manifest) []byte {
	if err := m.Validate(); err != nil {
		panic("wire: encode manifest: " + err.Error())
	}
	return encodeList(m)
}

// DecodeManifest is the inverse of EncodeManifest. It is safe for untrusted input.
func DecodeManifest(b []byte) (*Manifest, error) {
	if len(b) > maxElements && elements(b) > maxElements {
		return nil, invalidf("manifest has more than %d files and chunks", maxElements)
	}
	m := new(Manifest)
	m.Files = decodeFiles(b)
	if m.Files == nil {
		if err := decodeList(b, m); err != nil {
			return nil, err
		}
	}
	return m, m.Validate()
}

// EncodeTimes returns the canonical encoding of a manifest's modification times.
func EncodeTimes(t *Times) []byte { return encodeList(t) }

// DecodeTimes is the inverse of EncodeTimes. It is safe for untrusted input.
func DecodeTimes(b []byte) (*Times, error) {
	t := new(Times)
	if err := decodeList(b, t); err != nil {
		return nil, err
	}
	if len(t.Parts) > MaxParts || (len(t.Parts) > 0 && len(t.Of) > 0) {
		return nil, invalidf("list of modification times has too many parts (%d), or both parts and files (%d)", len(t.Parts), len(t.Of))
	}
	return t, nil
}

func encodeList(v any) []byte {
	b, err := lists.enc.Marshal(v)
	if err != nil {
		panic("wire: encode list of files: " + err.Error())
	}
	return b
}

func decodeList(b []byte, v any) error {
	if len(b) > MaxManifest {
		return invalidf("list of files is too large: %d bytes", len(b))
	}
	if err := lists.dec.Unmarshal(b, v); err != nil {
		return invalidf("list of files: %v", err)
	}
	return nil
}

// decodeFiles is a fast path for a manifest of files as written by [EncodeManifest]. A pilot reads each
// manifest several times, and the CBOR library takes five times as long. For any other input it returns
// nil, and the caller falls back to the library.
func decodeFiles(b []byte) []File {
	r := &itemReader{rest: b}
	if len(b) > MaxManifest || r.head(majorMap, 1) != 1 || r.head(majorUint, 1) != 1 {
		return nil
	}

	files := make([]File, r.length())
	for i := range files {
		f := &files[i]
		for left, key := r.head(majorMap, 8), uint64(0); left > 0; left-- {
			key = r.key(key, 8)
			switch key {
			case 1:
				f.Path = string(r.bytes())
			case 2:
				f.Mode = uint32(r.head(majorUint, math.MaxUint32))
			case 3:
				f.Size = int64(r.head(majorUint, math.MaxInt64))
			case 4:
				f.Link = string(r.bytes())
			case 5:
				f.Chunks = r.chunks()
			case 6:
				f.Absent = Absence(r.head(majorUint, math.MaxUint8))
			case 7:
				f.Offset = uint32(r.head(majorUint, math.MaxUint32))
			case 8:
				f.Inode = uint32(r.head(majorUint, math.MaxUint32))
			}
		}
	}

	if r.failed || len(r.rest) > 0 || len(files) == 0 {
		return nil
	}
	return files
}

// elements adds up the lengths of all arrays in b, without decoding them. It stops at bytes that
// are not well-formed, which the decoder then refuses.
func elements(b []byte) (n uint64) {
	for r := (&itemReader{rest: b}); len(r.rest) > 0; {
		major := r.rest[0] >> 5
		length := min(r.head(major, math.MaxUint64), uint64(len(r.rest)))
		switch major {
		case majorBytes, majorText:
			r.rest = r.rest[length:]
		case majorArray:
			n += length
		}
	}
	return n
}

// Major types of CBOR (RFC 8949, section 3.1).
const (
	majorUint  = 0
	majorBytes = 2
	majorText  = 3
	majorArray = 4
	majorMap   = 5
)

// An itemReader reads CBOR items. After a failure it returns zeros.
type itemReader struct {
	rest   []byte
	failed bool
}

func (r *itemReader) fail() uint64 {
	r.rest = nil
	r.failed = true
	return 0
}

// head reads the head of an item of the given major type and returns its number. It fails if the number
// exceeds limit.
func (r *itemReader) head(major byte, limit uint64) uint64 {
	if len(r.rest) == 0 || r.rest[0]>>5 != major {
		return r.fail()
	}
	n := uint64(r.rest[0] & 31)
	width := 0
	if n >= 24 {
		width = 1 << (n - 24)
		n = 0
		if width > 8 || width >= len(r.rest) {
			return r.fail()
		}
	}
	for _, b := range r.rest[1 : 1+width] {
		n = n<<8 | uint64(b)
	}
	r.rest = r.rest[1+width:]
	if n > limit {
		return r.fail()
	}
	return n
}

// key reads a map key, which must be greater than before and not greater than limit.
func (r *itemReader) key(before, limit uint64) uint64 {
	if key := r.head(majorUint, limit); key > before {
		return key
	}
	return r.fail()
}

// length reads the length of an array.
func (r *itemReader) length() uint64 {
	return r.head(majorArray, uint64(min(len(r.rest), maxListItems)))
}

func (r *itemReader) bytes() []byte {
	n := r.head(majorBytes, MaxPath)
	if n > uint64(len(r.rest)) {
		n = r.fail()
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *itemReader) chunks() []Chunk {
	chunks := make([]Chunk, r.length())
	for i := range chunks {
		for left, key := r.head(majorMap, 2), uint64(0); left > 0; left-- {
			key = r.key(key, 2)
			if key == 2 {
				chunks[i].Size = uint32(r.head(majorUint, math.MaxUint32))
			} else if chunks[i].Digest.UnmarshalBinary(r.bytes()) != nil {
				r.fail()
			}
		}
		if r.failed {
			return nil
		}
	}
	return chunks
}
