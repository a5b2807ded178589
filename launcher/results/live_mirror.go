package results

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// partPrefix begins the name of the temporary directory in which new copies of live files are written.
const partPrefix = ".part-live-"

// A mirror updates the files in a directory to match a snapshot of a worker's files. It creates no links.
// A file that has only grown is appended to in place, so that tail -f can follow it. Any other changed
// file is replaced atomically.
type mirror struct {
	out     *os.Root
	umask   disk.Umask
	dir     string
	files   map[string]mirrored // the files that the mirror has written, by their names among the results
	renamed map[string]string   // the path in dir of each file whose name this machine cannot represent
	tops    map[string]bool     // top-level directories in dir that the mirror created
}

type mirrored struct {
	snapshot.File
	info fs.FileInfo // file info after the last write; nil means the file must be rewritten
}

func newMirror(out *os.Root, umask disk.Umask, dir string) mirror {
	return mirror{out: out, umask: umask, dir: dir, files: make(map[string]mirrored), renamed: make(map[string]string), tops: make(map[string]bool)}
}

// local returns the path in m.dir of the file with the given name among the results.
func (m *mirror) local(name string) string { return cmp.Or(m.renamed[name], name) }

// pathOf is like local, but returns the path in the output directory.
func (m *mirror) pathOf(name string) string { return path.Join(m.dir, m.local(name)) }

// index maps each chunk to its location in a mirror's files.
type index map[wire.Digest]chunkAt

type chunkAt struct {
	wire.Chunk
	name string // the file's key in mirror.files
	path string // relative to the output directory
	off  int64
}

func (i index) has(d wire.Digest) bool { return i[d].path != "" }

// index lists the chunks of the files that have not been modified locally. It marks the other files for
// rewriting.
func (m *mirror) index() index {
	x := make(index)
	for name, f := range m.files {
		at := m.pathOf(name)
		now, err := m.out.Lstat(at)
		known := err == nil && f.info != nil
		if !known || now.Size() != f.Size || !now.ModTime().Equal(f.info.ModTime()) {
			m.files[name] = mirrored{}
			continue
		}

		for off, c := range f.Data() {
			x[c.Digest] = chunkAt{c, name, at, off}
		}
	}
	return x
}

// source serves the chunks of a snapshot of files: those that were fetched, and those that the local files
// already contain.
type source struct {
	*mirror
	fetched *snapshot.Version
	here    index
}

func (s source) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	data, err := s.fetched.Blob(ctx, d, buf)
	at, ok := s.here[d]
	if err == nil || !ok {
		return data, err
	}
	data = s.read(at.path, at.off, int64(at.Size))
	if staging.ChunkOf(data) != at.Chunk {
		s.files[at.name] = mirrored{}
		return nil, fmt.Errorf("%s: %w", at.path, staging.ErrChanged)
	}
	return data, nil
}

// read returns as much of a part of a file as can be read.
func (m *mirror) read(name string, off, size int64) []byte {
	f, err := m.out.OpenFile(name, disk.ReadFlags, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	data := make([]byte, size)
	n, _ := f.ReadAt(data, off)
	return data[:n]
}

// update makes the local files match the snapshot v. It fails if that needs more than room bytes; 0 means
// no limit. It writes all new files before it replaces any, because a rotated log is built from the chunks
// of the old file.
func (m *mirror) update(ctx context.Context, v *snapshot.Version, here index, room int64) (err error) {
	from := source{m, v, here}
	part := partPrefix + m.dir
	defer disk.Remove(filepath.Join(m.out.Name(), part)) //nolint:errcheck // the next update fails if files remain
	w := snapshot.NewWriter(m.out, m.umask)
	defer w.Close()
	w.Policy.Lenient = true

	gone := maps.Clone(m.files)
	left := room
	var written []*snapshot.File
	for i := range v.Files {
		f := &v.Files[i]
		name := staging.ResultName(f.Path)
		old := m.files[name]
		delete(gone, name)
		if !f.IsRegular() || (old.info != nil && f.Equal(&old.File)) {
			continue
		}

		grows := from.extends(ctx, f, &old)
		left -= snapshot.Stored(*f)
		if grows {
			left += snapshot.Stored(old.File)
		}

		switch {
		case room > 0 && left < 0:
			err = disk.ErrFull
		case grows:
			err = from.append(ctx, w, f, old.Size)
		default:
			err = from.stage(ctx, w, f, path.Join(part, strconv.Itoa(len(written))))
			written = append(written, f)
		}
		if err != nil {
			return fmt.Errorf("%q: %w", f.Path, staging.DestinationError(err))
		}
	}

	for name := range gone {
		err = cmp.Or(err, m.remove(name))
	}
	for i, f := range written { // an error does not prevent installing the other files
		err = cmp.Or(err, m.install(w, f, path.Join(part, strconv.Itoa(i))))
	}

	if err != nil {
		err = staging.DestinationError(err)
	}
	return err
}

// extends reports whether f consists of the local file's content plus appended data.
func (s source) extends(ctx context.Context, f *snapshot.File, old *mirrored) bool {
	grew := old.Size != 0 && f.Size > old.Size
	if old.info == nil || !grew || f.Mode != old.Mode {
		return false
	}

	var off int64
	common := true
	for i := 0; off < old.Size; i++ {
		c := f.Chunks[i]
		common = common && c == old.Chunks[i]
		if !common {
			data, err := snapshot.Read(ctx, s, c)
			n := min(int64(c.Size), old.Size-off)
			if err != nil || !bytes.Equal(data[:n], s.read(s.pathOf(staging.ResultName(f.Path)), off, n)) {
				return false
			}
		}
		off += int64(c.Size)
	}
	return true
}

// append appends to a mirrored file whose current size is start.
func (s source) append(ctx context.Context, w *tree.Writer, f *snapshot.File, start int64) error {
	name := staging.ResultName(f.Path)
	err := w.Append(s.pathOf(name), &f.File, f.Modified, f.Content(ctx, s, start))
	if err == nil {
		return s.note(f)
	}
	if !errors.Is(disk.Error(err), disk.ErrFull) {
		s.files[name] = mirrored{} // make the next update replace the file, which the user may have made read-only
	}
	return err
}

// stage writes a file under a temporary name.
func (s source) stage(ctx context.Context, w *tree.Writer, f *snapshot.File, temp string) error {
	file := f.File
	file.Path = temp
	e, err := w.Add(&file, f.Modified)
	if err != nil {
		return err
	}
	return w.Write(e, f.Content(ctx, s, 0))
}

// install moves a file from its temporary name to its final one. It does not replace a file that the user
// has put there.
func (m *mirror) install(w *tree.Writer, f *snapshot.File, temp string) error {
	name := staging.ResultName(f.Path)
	if _, ours := m.files[name]; ours {
		if err := m.umask.MkdirAll(m.out, path.Dir(m.pathOf(name)), 0o777); err != nil { // the user may have removed it
			return err
		}
		if err := m.out.Rename(temp, m.pathOf(name)); err != nil {
			return err
		}
		return m.note(f)
	}

	top, _, nested := strings.Cut(name, "/")
	_, noTop := m.out.Lstat(path.Join(m.dir, top))
	at, err := w.Move(temp, path.Join(m.dir, name))
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}

	local := at[len(m.dir)+1:]
	if local != name {
		m.renamed[name] = local
	}
	if nested && noTop != nil {
		top, _, _ = strings.Cut(local, "/")
		m.tops[path.Join(m.dir, top)] = true
	}
	return m.note(f)
}

func (m *mirror) note(f *snapshot.File) error {
	info, err := m.out.Lstat(m.pathOf(staging.ResultName(f.Path)))
	m.files[staging.ResultName(f.Path)] = mirrored{*f, info}
	return err
}

// remove removes a file and any parent directories that become empty.
func (m *mirror) remove(name string) error {
	local := m.local(name)
	if err := m.out.Remove(path.Join(m.dir, local)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	delete(m.files, name)
	delete(m.renamed, name)
	for dir := path.Dir(local); dir != "." && m.out.Remove(path.Join(m.dir, dir)) == nil; {
		dir = path.Dir(dir)
	}
	return nil
}

// clear removes all mirrored files. If a local program, such as a log viewer, has added files to a
// directory, clear renames that directory, because the result needs its name. The error may be an [*inUseError].
func (m *mirror) clear() error {
	if err := removeEach(slices.Sorted(maps.Keys(m.files)), m.remove); err != nil {
		return err
	}

	for top := range m.tops {
		m.out.Rename(top, top+"~live") //nolint:errcheck // usually it no longer exists; after any other error the result gets another name
	}
	clear(m.tops)
	return nil
}
