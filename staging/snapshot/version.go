package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"os"
	"slices"
	"strings"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// maxFiles is the maximum number of files, directories and links in one snapshot.
const maxFiles = 100_000

// fewerFilesHint is the advice shown to the user when too many files match --live or --checkpoint.
const fewerFilesHint = "give --live or --checkpoint a pattern that matches fewer files"

// A Version is a snapshot of a program's files: a list of the files as they were at one moment, with
// references to their chunks in a store. Its creator adds files and chunks and then calls [Version.Seal].
// Its owner must release it.
type Version struct {
	Name  staging.Name
	Files []File // in the order of [wire.ComparePaths]; parent directories need not be listed

	manifest, times []byte
	chunks          *store.Refs
	inMemory        map[wire.Digest][]byte // chunks that arrived inside a message and are not in the store; see [FromBlobs]
}

// A File is a regular file, directory or link in a snapshot.
type File struct {
	wire.File
	Modified int64 // nanoseconds since 1970
}

// IsRegular reports whether the entry is neither directory nor link.
func (f *File) IsRegular() bool { return f.Mode&(wire.ModeDir|wire.ModeLink) == 0 }

// Equal reports whether two entries have the same content, mode and time.
func (f *File) Equal(g *File) bool {
	return f.Mode == g.Mode && f.Modified == g.Modified && f.Link == g.Link && slices.Equal(f.Chunks, g.Chunks)
}

// Data yields the chunks that are not holes, with their offsets.
func (f *File) Data() iter.Seq2[int64, wire.Chunk] {
	return func(yield func(int64, wire.Chunk) bool) {
		var off int64
		for _, c := range f.Chunks {
			if !c.IsHole() && !yield(off, c) {
				return
			}
			off += int64(c.Size)
		}
	}
}

// Stored returns how many bytes files take on a disk.
func Stored(files ...File) (n int64) {
	for i := range files {
		for _, c := range files[i].Data() {
			n += int64(c.Size)
		}
	}
	return n
}

// New returns an empty snapshot of files, whose chunks will be stored in s.
func New(s *store.Store) *Version { return &Version{chunks: s.NewRefs()} }

// Seal completes the snapshot v: it sorts and validates the files, encodes the manifest, and sets v.Name
// to its digests.
func (v *Version) Seal() error {
	slices.SortFunc(v.Files, func(a, b File) int { return wire.ComparePaths(a.Path, b.Path) })
	var m wire.Manifest
	var t wire.Times
	for _, f := range v.Files {
		m.Files = append(m.Files, f.File)
		t.Of = append(t.Of, f.Modified)
	}
	if err := cmp.Or(m.Validate(), v.check()); err != nil {
		return err
	}
	v.manifest = wire.EncodeManifest(&m)
	v.times = wire.EncodeTimes(&t)
	if len(v.manifest) > wire.MaxManifest {
		return hint.Errorf(fmt.Errorf("the list of %d matching files is too long", len(v.Files)), fewerFilesHint)
	}
	v.Name = staging.Name{Root: blake3.Sum256(v.manifest), Times: blake3.Sum256(v.times)}
	return nil
}

// check returns an error if the snapshot lists a path below a regular file or a link, because that path
// would be written somewhere else. It also limits the number of files and directories and the size of
// holes, which take no space in a store.
func (v *Version) check() error {
	if len(v.Files) > maxFiles {
		return fmt.Errorf("%w: a snapshot has too many files (%d)", wire.ErrInvalid, len(v.Files))
	}

	var holes int64
	dirs := make(map[string]bool) // all parent directories, including unlisted ones
	for i, f := range v.Files {
		holes += f.Size - Stored(f)
		if strings.Count(f.Path, "/") > staging.MaxDepth || holes > staging.MaxHoles {
			return fmt.Errorf("%w: %w: %.200q is nested too deeply, or the sparse files are too large", wire.ErrInvalid, staging.ErrTooLarge, f.Path)
		}

		for dir := f.Path; strings.Contains(dir, "/"); {
			dir = dir[:strings.LastIndexByte(dir, '/')]
			if dirs[dir] {
				break
			}
			dirs[dir] = true
		}
		if len(dirs) > maxFiles {
			return fmt.Errorf("%w: %w: more than %d directories", wire.ErrInvalid, staging.ErrTooLarge, maxFiles)
		}

		belowFile := i > 0 && v.Files[i-1].Mode&wire.ModeDir == 0 && strings.HasPrefix(f.Path, v.Files[i-1].Path+"/")
		if f.Absent != 0 || belowFile {
			return fmt.Errorf("%w: entry %q is absent or is below a file or link", wire.ErrInvalid, f.Path)
		}
	}
	return nil
}

// Find returns the file with the given path, or nil. [Version.Seal] must have been called, unless v was
// downloaded.
func (v *Version) Find(name string) *File {
	i, ok := slices.BinarySearchFunc(v.Files, name, func(f File, name string) int { return wire.ComparePaths(f.Path, name) })
	if !ok {
		return nil
	}
	return &v.Files[i]
}

// A Filter restricts the download of a snapshot. The zero value accepts all files and downloads all
// missing chunks.
type Filter struct {
	Allows func(name string) bool // reports whether a path is allowed; the whole snapshot is rejected if one is not
	Has    func(wire.Digest) bool // reports chunks that the caller has elsewhere, which are not fetched
}

// Fetch downloads the file snapshot that r names into the store s. Chunks that s already has are not
// downloaded.
func Fetch(ctx context.Context, s *store.Store, r staging.Request, filter Filter) (*Version, error) {
	blobs, err := staging.OpenBlobs(r)
	if err != nil {
		return nil, err
	}
	defer blobs.Close()

	// Request a digest only once: an empty manifest and an empty list of modification times have the same
	// one.
	lists, err := blobs.Lists(ctx, slices.Compact([]wire.Digest{r.Set.Root, r.Set.Times})...)
	if err != nil {
		return nil, err
	}

	v := New(s)
	v.Name = r.Set
	v.manifest = lists[0]
	v.times = lists[len(lists)-1]
	if err := v.decode(filter); err != nil {
		return nil, err
	}
	if err := blobs.Chunks(ctx, v.Missing(filter), v.Put); err != nil {
		v.Release()
		return nil, err
	}
	return v, nil
}

// Blobs returns the manifest, modification times and chunks of the completed snapshot v, for embedding in
// a message. It returns nil if they take more bytes than the argument room, or if a chunk cannot be read.
func (v *Version) Blobs(ctx context.Context, room int) [][]byte {
	const header = 5 // bytes that the message's encoding adds before each chunk or manifest
	blobs := [][]byte{v.manifest, v.times}
	room -= len(v.manifest) + len(v.times) + 2*header
	chunks := v.chunks.Chunks()
	for _, c := range chunks {
		room -= int(c.Size) + header
	}
	if room < 0 {
		return nil
	}
	for _, c := range chunks {
		data, err := v.chunks.Blob(ctx, c.Digest, nil)
		if err != nil {
			return nil
		}
		blobs = append(blobs, data)
	}
	return blobs
}

// FromBlobs rebuilds a file snapshot from the data that [Version.Blobs] returned on another node. The
// chunks stay in memory.
func FromBlobs(s *store.Store, blobs [][]byte, filter Filter) (*Version, error) {
	if len(blobs) < 2 {
		return nil, fmt.Errorf("%w: the snapshot has no manifest", wire.ErrInvalid)
	}

	v := New(s)
	v.manifest = blobs[0]
	v.times = blobs[1]
	v.inMemory = make(map[wire.Digest][]byte)
	v.Name = staging.Name{Root: blake3.Sum256(v.manifest), Times: blake3.Sum256(v.times)}
	if err := v.decode(filter); err != nil {
		return nil, err
	}

	for _, data := range blobs[2:] {
		v.inMemory[blake3.Sum256(data)] = data
	}
	for _, c := range v.Missing(filter) {
		if v.inMemory[c.Digest] == nil {
			v.Release()
			return nil, fmt.Errorf("chunk %s: %w", c.Digest, staging.ErrNotHeld)
		}
	}
	return v, nil
}

func (v *Version) decode(filter Filter) error {
	m, err := wire.DecodeManifest(v.manifest)
	if err != nil {
		return err
	}

	t, err := wire.DecodeTimes(v.times)
	if err != nil {
		return err
	}
	if len(m.Parts) > 0 || len(t.Of) != len(m.Files) {
		return fmt.Errorf("%w: got %d modification times for %d files", wire.ErrInvalid, len(t.Of), len(m.Files))
	}

	for i, f := range m.Files {
		if filter.Allows != nil && !filter.Allows(f.Path) {
			return fmt.Errorf("%w: %q matches none of the requested patterns", wire.ErrInvalid, f.Path)
		}
		if f.Grouped() {
			return fmt.Errorf("%w: %q shares a chunk with other files, which is allowed only for inputs", wire.ErrInvalid, f.Path)
		}
		v.Files = append(v.Files, File{f, t.Of[i]})
	}
	return v.check()
}

// Missing returns the chunks of the snapshot v that must be downloaded, each once. It omits those for
// which filter.Has returns true. It also omits those that the store already has, and makes v refer to
// them.
func (v *Version) Missing(filter Filter) (missing []wire.Chunk) {
	listed := make(map[wire.Digest]bool)
	for i := range v.Files {
		for _, c := range v.Files[i].Data() {
			if listed[c.Digest] || v.claim(c) {
				continue
			}
			if filter.Has == nil || !filter.Has(c.Digest) {
				listed[c.Digest] = true
				missing = append(missing, c)
			}
		}
	}
	return missing
}

// Content returns the part of a regular file that begins at offset start, for a [tree.Writer].
func (f *File) Content(ctx context.Context, from staging.Source, start int64) tree.Content {
	return func(out *os.File) error {
		for off, c := range f.Data() {
			if off+int64(c.Size) <= start {
				continue
			}
			data, err := Read(ctx, from, c)
			if err != nil {
				return err
			}
			skip := max(start-off, 0)
			if _, err := out.WriteAt(data[skip:], off+skip); err != nil {
				return err
			}
		}
		return nil
	}
}

// NewWriter returns a writer for the files of a snapshot. It overwrites nothing, and the owner can read
// and write each file. A zero umask means the umask of this process.
func NewWriter(root *os.Root, umask disk.Umask) *tree.Writer {
	policy := tree.Policy{
		Conflict:  tree.Fail,
		Links:     tree.ResolvedLinks, // check where new links really lead, because they may pass through links among the worker's input files
		Umask:     cmp.Or(umask, disk.ProcessUmask()),
		OwnerBits: 0o600,
	}
	return &tree.Writer{Root: root, Policy: policy}
}

// WriteFiles writes the given files of the snapshot v, in order, below root. Their paths must not exist
// yet. It returns the names of the symbolic links that it left out because they lead out of root, directly
// or through other links.
func WriteFiles(ctx context.Context, v *Version, files []File, root *os.Root, umask disk.Umask) (skipped []string, err error) {
	w := NewWriter(root, umask)
	defer w.Close()
	return writeAll(ctx, w, v, files)
}

func writeAll(ctx context.Context, w *tree.Writer, v *Version, files []File) (skipped []string, err error) {
	w.Skipped = func(f *wire.File) { skipped = append(skipped, f.Path) }
	for i := range files {
		f := &files[i]
		e, err := w.Add(&f.File, f.Modified)
		if e != nil {
			err = w.Write(e, f.Content(ctx, v, 0))
		}
		if err != nil {
			return nil, fmt.Errorf("%q: %w", f.Path, disk.Error(err))
		}
	}

	if err := w.Flush(nil); err != nil {
		return nil, disk.Error(err)
	}
	if err := w.Finish(); err != nil {
		return nil, disk.Error(err)
	}
	return skipped, nil
}

// Read returns the content of a chunk, which must not be a hole.
func Read(ctx context.Context, from staging.Source, c wire.Chunk) ([]byte, error) {
	data, err := from.Blob(ctx, c.Digest, nil)
	if err == nil && len(data) != int(c.Size) {
		err = fmt.Errorf("%w: chunk %s is listed with two different sizes", wire.ErrInvalid, c.Digest)
	}
	return data, cmp.Or(err, context.Cause(ctx))
}
