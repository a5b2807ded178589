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
	MaxParts    = 128 << 10 // manifests below a root
)

const (
	maxPartBytes = 1 << 45 // so that the sum of all parts cannot overflow
	maxElements  = 1 << 20 // files and chunks in one manifest; each takes memory, however short its encoding is
)

// Manifest lists the files of a set: all of them, or a part. The root manifest
// of a set that is too long for one lists the others, in order, and no files;
// those list no others, so that a tree has two levels at most. The digest of the
// root's encoding, see [EncodeManifest], names the set's content.
//
// Files are in the order of [ComparePaths], no path twice, through all
// manifests of the set.
type Manifest struct {
	Files []File `cbor:"1,keyasint,omitempty"`
	Parts []Part `cbor:"2,keyasint,omitempty"`
}

// Part is a manifest below the root.
type Part struct {
	Digest Digest `cbor:"1,keyasint"`
	Files  uint32 `cbor:"2,keyasint"` // entries in it
	Bytes  int64  `cbor:"3,keyasint"` // sizes of its files, added up
}

// File is one entry of a manifest: a regular file, a directory, a symbolic
// link, or something that is absent from the set and only listed.
type File struct {
	Path   string  `cbor:"1,keyasint"`           // any bytes but zero; slash-separated, relative, clean
	Mode   uint32  `cbor:"2,keyasint"`           // permission bits; [ModeDir] or [ModeLink] for the others
	Size   int64   `cbor:"3,keyasint,omitempty"` // bytes
	Link   string  `cbor:"4,keyasint,omitempty"` // a symbolic link's target: any bytes but zero
	Chunks []Chunk `cbor:"5,keyasint,omitempty"` // in order; their sizes add up to Size, unless the file is grouped
	Absent Absence `cbor:"6,keyasint,omitempty"` // why there is no more than this; Link has details
	Offset uint32  `cbor:"7,keyasint,omitempty"` // of a grouped file in its chunk
	// Inode is the same for regular files of a set that are hard links to each other, and 0 for a
	// file with one name. Each entry is complete, so a reader that ignores Inode gets copies.
	Inode uint32 `cbor:"8,keyasint,omitempty"`
}

// Grouped reports whether the file is a part of one chunk, which it shares with its neighbours. Only
// inputs have such files.
func (f *File) Grouped() bool { return len(f.Chunks) == 1 && int64(f.Chunks[0].Size) > f.Size }

// Type bits of a file's mode.
const (
	ModeDir  uint32 = 1 << 16
	ModeLink uint32 = 1 << 17
)

// Absence says why something that a program left cannot be sent.
type Absence uint8

// Absences.
const (
	AbsentLink    Absence = 1 // a link that leads outside
	AbsentSocket  Absence = 2
	AbsentPipe    Absence = 3
	AbsentDevice  Absence = 4
	AbsentMount   Absence = 5 // another file system, mounted there
	AbsentRefused Absence = 6 // the system does not let us read it
	AbsentName    Absence = 7 // its path is longer than [MaxPath]
	AbsentChanged Absence = 8 // it was still being written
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

// Lost reports whether content that the program made is missing. The others
// have no content of their own: no file that is brought home could stand for them.
func (a Absence) Lost() bool { return a >= AbsentRefused }

// Chunk is a piece of a file. Without a digest it is a hole: zeros that take no
// room on a disk.
type Chunk struct {
	Digest Digest `cbor:"1,keyasint,omitzero"`
	Size   uint32 `cbor:"2,keyasint"`
}

// ChunkSize returns the size of a file's chunks. A node passes a chunk on only when it has all of it, so large
// chunks cost time, and many cost memory. Their size and their number therefore grow alike, with the square root
// of the file's size: 64 KiB at 32 MiB, 1 MiB at 8 GiB, 8 MiB at 512 GiB. The size depends on nothing else,
// so equal files have equal chunks in every set.
//
// Small files come by the thousand, and a swarm moves many at once: they have few chunks, of 256 KiB.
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

// Times are the modification times of a set's files. They are a blob of their
// own, beside the manifest, so that equal files have one name whatever their times are.
type Times struct {
	Of    []int64  `cbor:"1,keyasint,omitempty"` // nanoseconds since 1970 of each entry of a manifest
	Parts []Digest `cbor:"2,keyasint,omitempty"` // or the times of each part of a root
}

// ComparePaths orders the entries of a set: a directory comes before what is
// in it, and that before whatever follows the directory. It is the order in which
// a tree is walked.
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

// Validate reports the first entry that is out of its limits. What concerns a
// whole set, such as that directories are listed, its reader checks.
func (m *Manifest) Validate() error {
	if len(m.Parts) > MaxParts || len(m.Parts) > 0 && len(m.Files) > 0 {
		return invalidf("manifest of %d parts and %d files", len(m.Parts), len(m.Files))
	}
	for _, p := range m.Parts {
		if p.Files == 0 || p.Bytes < 0 || p.Bytes > maxPartBytes {
			return invalidf("part of %d files and %d bytes", p.Files, p.Bytes)
		}
	}
	for i := range m.Files {
		f := &m.Files[i]
		if err := f.validate(); err != nil {
			return err
		}
		if i > 0 && ComparePaths(m.Files[i-1].Path, f.Path) >= 0 {
			return invalidf("manifest not in order at %q", f.Path)
		}
	}
	return nil
}

func (f *File) validate() error {
	if !ValidPath(f.Path) {
		return invalidf("path %q", f.Path)
	}
	if f.Mode&^(ModeDir|ModeLink|0o777) != 0 || f.Mode&ModeDir != 0 && f.Mode&ModeLink != 0 {
		return invalidf("mode %o of %q", f.Mode, f.Path)
	}
	if len(f.Link) > MaxPath || strings.IndexByte(f.Link, 0) >= 0 {
		return invalidf("link %q", f.Path)
	}
	if f.Absent != 0 || f.Mode&(ModeDir|ModeLink) != 0 {
		if len(f.Chunks) != 0 || f.Size != 0 || f.Inode != 0 || f.Absent != 0 && f.Mode != 0 {
			return invalidf("entry %q", f.Path)
		}
	}
	if isLink := f.Mode&ModeLink != 0; isLink != (f.Link != "") && f.Absent == 0 {
		return invalidf("link %q", f.Path)
	}
	if f.Size < 0 || f.Size > MaxFileSize {
		return invalidf("size %d of %q", f.Size, f.Path)
	}
	if f.Grouped() || f.Offset != 0 {
		if !f.Grouped() || f.Size == 0 || f.Chunks[0].IsHole() || f.Chunks[0].Size > MaxGroup || int64(f.Offset)+f.Size > int64(f.Chunks[0].Size) {
			return invalidf("%q is no part of its chunk", f.Path)
		}
		return nil
	}
	var sum int64
	for _, c := range f.Chunks {
		if c.Size == 0 || c.Size > MaxHole || c.Size > MaxChunk && !c.IsHole() {
			return invalidf("chunk of %d bytes in %q", c.Size, f.Path)
		}
		sum += int64(c.Size)
	}
	if sum != f.Size {
		return invalidf("chunks of %q add up to %d, not %d", f.Path, sum, f.Size)
	}
	return nil
}

// ValidPath reports whether a path may be in a manifest: it has elements that
// are not empty, "." or "..", and any bytes in them but zero.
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

// EncodeManifest returns the one encoding of a manifest. Like [Encode] it
// panics when the manifest is over its limits; callers validate first. Only its
// length may be more than [MaxManifest].
func EncodeManifest(m *Manifest) []byte {
	if err := m.Validate(); err != nil {
		panic("wire: encode manifest: " + err.Error())
	}
	return encodeList(m)
}

// DecodeManifest is the inverse of EncodeManifest for bytes from anywhere.
func DecodeManifest(b []byte) (*Manifest, error) {
	if len(b) > maxElements && elements(b) > maxElements {
		return nil, invalidf("manifest of more than %d files and chunks", maxElements)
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

// EncodeTimes returns the one encoding of a manifest's times.
func EncodeTimes(t *Times) []byte { return encodeList(t) }

// DecodeTimes is the inverse of EncodeTimes for bytes from anywhere.
func DecodeTimes(b []byte) (*Times, error) {
	t := new(Times)
	if err := decodeList(b, t); err != nil {
		return nil, err
	}
	if len(t.Parts) > MaxParts || len(t.Parts) > 0 && len(t.Of) > 0 {
		return nil, invalidf("times of %d parts and %d files", len(t.Parts), len(t.Of))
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
		return invalidf("list of files of %d bytes", len(b))
	}
	if err := lists.dec.Unmarshal(b, v); err != nil {
		return invalidf("list of files: %v", err)
	}
	return nil
}

// decodeFiles is a short cut for a manifest of files, as [EncodeManifest] writes it: a pilot reads each several
// times, and the library takes five times as long. For all other bytes it returns nil, and the library decides.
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
	r.rest, r.failed = nil, true
	return 0
}

// head reads the number that an item of a major type begins with.
func (r *itemReader) head(major byte, most uint64) uint64 {
	if len(r.rest) == 0 || r.rest[0]>>5 != major {
		return r.fail()
	}
	n, width := uint64(r.rest[0]&31), 0
	if n >= 24 {
		n, width = 0, 1<<(n-24)
		if width > 8 || width >= len(r.rest) {
			return r.fail()
		}
	}
	for _, b := range r.rest[1 : 1+width] {
		n = n<<8 | uint64(b)
	}
	r.rest = r.rest[1+width:]
	if n > most {
		return r.fail()
	}
	return n
}

// key reads the key of a map, which is larger than the one before.
func (r *itemReader) key(before, most uint64) uint64 {
	if key := r.head(majorUint, most); key > before {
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
