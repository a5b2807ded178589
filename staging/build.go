package staging

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Input is one file or directory of an input set.
type Input struct {
	// Src is a path on this machine. A symbolic link here is followed.
	Src string
	// Dst is the slash-separated destination path in the file set. Empty means Src's base name. If Dst ends in
	// "/", the base name is appended. "." puts a directory's contents at the top of the set.
	Dst string
	// Part returns how much of an entry below Src is sent, given its slash-separated path relative to Src.
	// If Part is nil, everything is sent. It is not called for the contents of an excluded directory.
	Part func(path string) Part
	// LinkTo, if not empty, makes Dst a symbolic link to this path of the file set, where another input puts Src.
	LinkTo string
}

// Part specifies how much of a file or directory is sent.
type Part int

// The values of [Part].
const (
	Whole Part = iota
	Empty      // a directory is sent without its contents; a regular file or link is not sent at all
	None
)

// BuildOptions are the options of [Build]. The zero value is valid.
type BuildOptions struct {
	// Snapshot receives a copy of small input files when they are read, so that later edits do not affect
	// the job. If it is nil, all files are served from their original paths. See [Set.CompleteSnapshot].
	Snapshot *InputSnapshot
	// Lender lets pilots on this machine take the copies of large files out of Snapshot.
	Lender Lender
	// Group lets small files share chunks if there are many of them, as long as Snapshot has room for
	// them. Such a file set is faster to build and to transfer. It can be used only with [Store.Fetch] and
	// [Materialize], and does not show which of two neighbouring files has changed.
	Group bool
	// HardLinks preserves hard links between files at the destination. Otherwise the files arrive as
	// separate copies.
	HardLinks bool
	// Exclude reports whether a directory or symbolic link, given by its local path, is excluded. If it
	// is nil, none is excluded.
	Exclude func(dir string) bool
	// Adapt, if not nil, is called for each regular file, and returns the file to send in its place. The argument's
	// path is absolute and has no symbolic links. Its mode is the result of [ModeOf]. If the result has no path,
	// the file is not sent.
	Adapt func(LocalFile) (LocalFile, error)
	// Digests, if not nil, caches the digests of files, so that later builds need not read unchanged
	// files. A value can be used for only one build. Files that are copied to Snapshot are read in any
	// case.
	Digests *DigestCache
	// Progress, if not nil, is called with the bytes just hashed, and with the bytes newly found to need
	// hashing. It must be safe for concurrent use.
	Progress func(done, total int64)
}

// A LocalFile gives the content and the permissions of a regular file that is sent.
type LocalFile struct {
	Path string
	Mode fs.FileMode
}

// Built is the result of [Build].
type Built struct {
	*Set
	// Outside lists up to maxSkipped symbolic links that point outside the file set, as "PATH -> TARGET". They
	// have the same absolute target on every host, so the target must exist there.
	Outside []string
	// Skipped lists up to maxSkipped sockets and devices in the input directories. They are not sent.
	Skipped []string
}

// Sources yields the absolute path on this machine of each entry of the file set, with the type bits of its
// mode. The parent directories in these paths are not symbolic links. A path may be repeated.
func (b *Built) Sources() iter.Seq2[string, fs.FileMode] {
	return func(yield func(string, fs.FileMode) bool) {
		from := b.from.(*builder)
		for n := range b.leaves {
			l, err := b.leaf(n)
			if err != nil {
				return
			}
			for i := range l.files {
				var input uint32
				if inputs := b.leaves[n].inputs; inputs != nil {
					input = inputs[i]
				}
				if !yield(from.source(input, &l.files[i])) {
					return
				}
			}
		}
	}
}

// source returns the local path and the type bits of the file from which an entry was made.
func (b *builder) source(input uint32, f *wire.File) (string, fs.FileMode) {
	t := &b.inputs[input]
	if !t.info.IsDir() {
		file, _ := RealPath(t.name) // empty if the file no longer exists
		return file, 0
	}

	file := filepath.Join(t.src, filepath.FromSlash(f.Path[min(len(t.dst), len(f.Path)):]))
	switch {
	case f.Mode&wire.ModeDir != 0, t.linkTo != "":
		return file, fs.ModeDir
	case f.Mode&wire.ModeLink != 0:
		return file, fs.ModeSymlink
	}
	return file, 0
}

// Build makes a set of files and directories. It preserves permission bits (see [ModeOf]), times, and
// symbolic links below a directory.
//
// Inputs may overlap. Directories with the same destination are merged, and so are files that are the same
// or have the same content. Two different files with one destination cause an error that names both. A
// named pipe is an error too. If a file changes while it is read, the error matches [ErrChanged].
func Build(ctx context.Context, inputs []Input, o BuildOptions) (*Built, error) {
	b := &builder{ctx: ctx, snapshots: o.Snapshot != nil, exclude: o.Exclude, adapt: o.Adapt, out: new(Built)}
	for i := range inputs {
		if err := b.addInput(&inputs[i]); err != nil {
			return nil, err
		}
	}

	var dir *os.Root
	if o.Snapshot != nil {
		dir = o.Snapshot.dir
	}
	m := newMaker(ctx, b, dir)
	m.set.snapshot = o.Snapshot
	m.set.lender = o.Lender
	m.onReadError = b.handleReadError
	m.local = b.local
	m.groups = o.Group
	m.set.digests = o.Digests
	if o.Progress != nil {
		m.progress = o.Progress
	}
	if o.Digests != nil {
		m.digestListOf = func(input uint32) *digestList { return o.Digests.listOf(b.inputs[input].src) }
	}

	var inodes inodeNumbers
	add := func(e entry) error {
		if o.HardLinks && e.linked != nil {
			e.file.Inode = inodes.number(e.linked)
		}
		return m.add(e)
	}

	if err := b.mergeAhead(add); err != nil {
		return nil, err
	}

	var err error
	if b.out.Set, err = m.finish(); err == nil {
		o.Digests.save()
	}
	return b.out, err
}

// A builder walks several input files and directories at once, each in the order of [wire.ComparePaths],
// and merges their entries.
type builder struct {
	ctx          context.Context // context of the call to Build
	inputs       []resolvedInput
	exclude      func(string) bool
	snapshots    bool // input files are copied to an [InputSnapshot] when they are read
	adapt        func(LocalFile) (LocalFile, error)
	replacements sync.Map                    // for each path that adapt has replaced, the path of the replacement
	bySource     map[string][]*resolvedInput // the inputs by their local paths without links; see destinationOf
	out          *Built
}

// A resolvedInput is an input whose type and destination are known.
type resolvedInput struct {
	src  string // local path; symbolic links are resolved if it is a directory, or may be adapted
	name string // path as the user gave it
	dst  string // path in the file set; empty for the set's root
	info fs.FileInfo
	part func(string) Part

	linkTo string // see [Input]
}

// addInput determines the type and destination of an input, and adds it to b.inputs.
func (b *builder) addInput(in *Input) error {
	fi, err := os.Stat(in.Src)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("input %s: no such file or directory", in.Src)
		}
		return fmt.Errorf("input %s: %w", in.Src, err)
	}

	dst, err := destination(in, fi.IsDir())
	if err != nil {
		return err
	}

	t := resolvedInput{src: in.Src, name: in.Src, dst: dst, info: fi, part: in.Part, linkTo: in.LinkTo}
	switch {
	case fi.IsDir(): // resolve symbolic links, so that the walk enters the directory that the input points to
		if t.src, err = RealPath(in.Src); err != nil {
			return fmt.Errorf("input %s: %w", in.Src, err)
		}
	case !fi.Mode().IsRegular():
		return fmt.Errorf("input %s is a %s, which cannot be sent to workers", in.Src, absenceOf(fi.Mode()))
	case b.adapt != nil:
		if t.src, err = RealPath(in.Src); err != nil {
			return fmt.Errorf("input %s: %w", in.Src, err)
		}
	}

	b.inputs = append(b.inputs, t)
	return nil
}

// local returns the local path from which an entry is read.
func (b *builder) local(input uint32, at string) string {
	file := b.original(input, at)
	if other, ok := b.replacements.Load(file); ok {
		return other.(string)
	}
	return file
}

// original is like local, but ignores the replacements of [BuildOptions.Adapt].
func (b *builder) original(input uint32, at string) string {
	t := &b.inputs[input]
	rest := strings.TrimPrefix(at[min(len(t.dst), len(at)):], "/")
	if rest == "" || !t.info.IsDir() {
		return t.src
	}
	return filepath.Join(t.src, filepath.FromSlash(rest))
}

// RealPath returns the absolute path of a file, with symbolic links resolved.
func RealPath(file string) (string, error) {
	file, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(file)
}

func (b *builder) open(input uint32, at string) (*os.File, error) {
	return os.OpenFile(b.local(input, at), disk.ReadFlags, 0)
}

// name returns the words by which error messages refer to an input file, such as "input data/a.csv".
func (b *builder) name(input uint32, at string) string { return "input " + b.userPath(input, at) }

// userPath returns the path of a file of an input, beginning with the path that the user gave.
func (b *builder) userPath(input uint32, at string) string {
	t := &b.inputs[input]
	rest := strings.TrimPrefix(at[min(len(t.dst), len(at)):], "/")
	if !t.info.IsDir() || rest == "" {
		return t.name
	}
	return filepath.Join(t.name, filepath.FromSlash(rest))
}

// A sourceEntry is a file, directory or link to be sent, together with the metadata of the local file that
// it comes from.
type sourceEntry struct {
	entry
	implied bool // the entry is a parent directory of an input's destination, and has no local counterpart
	info    fs.FileInfo
}

func (e *sourceEntry) isDir() bool { return e.file.Mode&wire.ModeDir != 0 }

// entries iterates over the files, directories and links of the input with index n.
func (b *builder) entries(n int) iter.Seq2[*sourceEntry, error] {
	t := &b.inputs[n]
	return func(yield func(*sourceEntry, error) bool) {
		at := ""
		for elem := range strings.SplitSeq(parent(t.dst), "/") {
			if elem == "" {
				break
			}
			at = join(at, elem)
			if !yield(&sourceEntry{entry: entry{file: wire.File{Path: at, Mode: wire.ModeDir | 0o755}, input: uint32(n)}, implied: true}, nil) {
				return
			}
		}

		if t.linkTo != "" {
			link := wire.File{Path: t.dst, Mode: wire.ModeLink | 0o777, Link: relative(t.dst, t.linkTo)}
			yield(&sourceEntry{entry: entry{file: link, input: uint32(n)}}, nil)
			return
		}
		if !t.info.IsDir() {
			if e, err := b.regular(t.dst, t.info, uint32(n)); e != nil || err != nil {
				yield(e, err)
			}
			return
		}
		if t.dst != "" && !yield(directory(t.dst, t.info, uint32(n)), nil) {
			return
		}

		root, err := os.OpenRoot(t.src)
		if err != nil {
			yield(nil, fmt.Errorf("input %s: %w", t.name, err))
			return
		}
		defer root.Close()

		stopped := errors.New("stopped")
		part := func(f *changes.Entry) Part {
			if t.part == nil {
				return Whole
			}
			return t.part(strings.TrimPrefix(f.Path[len(t.dst):], "/"))
		}
		w := changes.Walker{Prefix: t.dst, Enter: func(f *changes.Entry) bool { return part(f) == Whole }, Visit: func(f *changes.Entry) error {
			p := part(f)
			if p == None || (p == Empty && !f.Info.IsDir()) {
				return fs.SkipDir
			}
			g, err := b.entry(uint32(n), f)
			if g == nil && err == nil {
				return fs.SkipDir
			}
			if !yield(g, err) {
				return stopped
			}
			if p == Empty {
				return fs.SkipDir
			}
			return nil
		}}

		if err := w.Walk(b.ctx, root); err != nil && !errors.Is(err, stopped) {
			yield(nil, fmt.Errorf("input %s: %w", t.name, err))
		}
	}
}

// regular returns the entry for a regular file.
func (b *builder) regular(at string, fi fs.FileInfo, input uint32) (_ *sourceEntry, err error) {
	file := b.original(input, at)
	sent := LocalFile{Path: file, Mode: ModeOf(file, fi)}
	if b.adapt != nil {
		sent, err = b.adapt(sent)
	}
	if err == nil && sent.Path == "" {
		return nil, nil
	}
	if err == nil && sent.Path != file {
		b.replacements.Store(file, sent.Path)
		fi, err = os.Stat(sent.Path)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", b.name(input, at), err)
	}

	g := &sourceEntry{entry: entry{file: wire.File{Path: at, Mode: uint32(sent.Mode), Size: fi.Size()}, mtime: nanos(fi.ModTime()), input: input, stamp: StampOf(fi)}, info: fi}
	if _, names := disk.HardLinks(fi); names > 1 {
		g.linked = fi
	}
	return g, nil
}

func directory(at string, fi fs.FileInfo, input uint32) *sourceEntry {
	return &sourceEntry{entry: entry{file: wire.File{Path: at, Mode: wire.ModeDir | uint32(ModeOf("", fi))}, mtime: nanos(fi.ModTime()), input: input}, info: fi}
}

// entry converts a file found by a walk to an entry. It returns nil if the file is not sent.
func (b *builder) entry(n uint32, f *changes.Entry) (*sourceEntry, error) {
	if f.Err != nil {
		return nil, fmt.Errorf("%s: %w", b.name(n, f.Path), f.Err)
	}
	if len(f.Path) > wire.MaxPath {
		return nil, fmt.Errorf("%.200s...: the path is longer than %d bytes", b.name(n, f.Path), wire.MaxPath)
	}

	isLink := f.Info.Mode()&fs.ModeSymlink != 0
	mayBeExcluded := b.exclude != nil && (f.Info.IsDir() || isLink)
	switch {
	case mayBeExcluded && b.exclude(b.local(n, f.Path)):
		return nil, nil
	case f.Info.IsDir():
		return directory(f.Path, f.Info, n), nil
	case isLink:
		target, err := f.Dir.Readlink(f.Base)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", b.name(n, f.Path), err)
		}
		to, inside := b.target(n, f.Path, target)
		if !inside && len(b.out.Outside) < maxSkipped {
			b.out.Outside = append(b.out.Outside, b.userPath(n, f.Path)+" -> "+to)
		}
		return &sourceEntry{entry: entry{file: wire.File{Path: f.Path, Mode: wire.ModeLink | 0o777, Link: to}, input: n}, info: f.Info}, nil
	case f.Info.Mode()&fs.ModeNamedPipe != 0: // reject a named pipe, because a worker that opens it would wait for ever
		err := fmt.Errorf("%s is a named pipe, which cannot be sent to workers", b.name(n, f.Path))
		return nil, hint.Errorf(err, "remove the pipe, or replace it with a regular file")
	case !f.Info.Mode().IsRegular():
		if len(b.out.Skipped) < maxSkipped {
			b.out.Skipped = append(b.out.Skipped, fmt.Sprintf("%s (%s)", b.userPath(n, f.Path), absenceOf(f.Info.Mode())))
		}
		return nil, nil
	}
	return b.regular(f.Path, f.Info, n)
}

// changeTries is the number of attempts to read a file that keeps changing.
const changeTries = 3

// handleReadError handles an error in reading an input file, and reports whether to read it again because it has
// changed. A file that has disappeared from an input directory is dropped from the file set.
func (b *builder) handleReadError(e *entry, tries int) (again bool, err error) {
	if gone, ok := errors.AsType[*changedError](e.err); ok && gone.gone && b.inputs[e.input].info.IsDir() {
		*e = entry{}
		return false, nil
	}

	if !errors.Is(e.err, ErrChanged) || e.grows {
		return false, e.err
	}
	if tries >= changeTries {
		if !b.snapshots {
			return false, e.err
		}
		e.grows = true // accept a file that keeps changing, such as a log; workers get a copy of the part that was read
	}

	fi, err := os.Stat(b.local(e.input, e.file.Path))
	if err != nil || !fi.Mode().IsRegular() {
		return false, e.err
	}
	e.file.Size = fi.Size()
	e.mtime = nanos(fi.ModTime())
	e.digestList = nil
	return true, nil
}

// destination returns the cleaned path of an input in the file set, or "" for the set's root.
func destination(in *Input, isDir bool) (string, error) {
	if strings.HasPrefix(in.Dst, "/") || filepath.IsAbs(in.Dst) {
		err := fmt.Errorf("input %s: the destination %s is an absolute path", in.Src, in.Dst)
		return "", hint.Errorf(err, "give a path relative to the worker's directory, such as %s:%s", in.Src, path.Base(filepath.ToSlash(in.Dst)))
	}

	dst := path.Clean(in.Dst) // "" becomes "."
	namesDir := (strings.HasSuffix(in.Dst, "/") && dst != ".") || in.Dst == "./"
	if in.Dst == "" || namesDir {
		abs, err := filepath.Abs(in.Src)
		if err != nil {
			return "", fmt.Errorf("input %s: %w", in.Src, err)
		}
		base := filepath.Base(abs)
		if base == string(filepath.Separator) {
			return "", hint.Errorf(fmt.Errorf("input %s has no base name to use as its destination", in.Src), "write %s:NAME", in.Src)
		}
		dst = path.Join(dst, base)
	}

	if dst == "." {
		if !isDir {
			err := fmt.Errorf("input %s: the destination %q is a directory, but a file needs a file name", in.Src, in.Dst)
			return "", hint.Errorf(err, "write %s:NAME", in.Src)
		}
		return "", nil
	}

	if dst == ".." || strings.HasPrefix(dst, "../") {
		return "", fmt.Errorf("input %s: the destination %s is outside the worker's directory", in.Src, in.Dst)
	}
	if !wire.ValidPath(dst) {
		return "", fmt.Errorf("input %s: the destination %q is not a valid path", in.Src, dst)
	}
	return dst, nil
}
