package staging

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// arrival is a set on its way home. It knows what is there already, so that it
// can go on after a break.
type arrival struct {
	attempt uint32
	set     Name
	list    *listing  // nil: the root was not read yet
	dirs    []homeDir // that the last entry is in
	leaf    *homeLeaf // whose files are coming; nil: the next is to be read
	out     Arrived
	whole   bool         // no names are taken at the top
	nested  bool         // see [Gathered.Nested]
	globs   []*glob.Glob // one of which a file must match, if there are any
	budget  budget
	umask   disk.Umask
	limited func(string, fs.FileMode) // see [ResultRequest.Limited]; may be nil
	recent  recentDirs
	linked  map[linkedFile]string // the first path here of each; empty until its manifest is complete

	mu          sync.Mutex // of out, leaf.targets and leaf.left while chunks arrive
	done, total int64
}

// errUnasked says that a worker's node sends what was not asked for.
var errUnasked = fmt.Errorf("%w: nobody asked for this file", wire.ErrInvalid)

// homeDir is a directory of the set at home.
type homeDir struct {
	path  string // in the set
	home  string
	mtime int64
}

// homeLeaf is a manifest whose files are coming.
type homeLeaf struct {
	*leaf
	next    int          // the first entry that was not looked at
	in      []string     // beside files: the directory at home of files that are not made yet
	home    []string     // beside files: where it is at home; empty: not made yet
	left    []int32      // beside files: chunks that it waits for
	closed  []homeDir    // directories that nothing follows for
	targets chunkTargets // of chunks that have not come
}

type chunkTargets map[wire.Digest][]chunkTarget

type chunkTarget struct {
	entry int32
	size  uint32
	off   int64
}

// bring gets what is missing and writes it below root.
func (a *arrival) bring(ctx context.Context, r *ResultRequest, root *os.Root) error {
	f := newFetcher(&r.Request)
	defer f.close()
	defer a.recent.close()
	if err := a.bound(r); err != nil {
		return err
	}
	if a.list == nil {
		l, err := openListing(ctx, a.set, f.lists)
		if err != nil {
			return err
		}
		a.list, a.total = l, l.bytes()
	}
	a.list.get = f.lists
	if err := a.reserveRest(root, r.Room); err != nil {
		return err
	}
	progress := func() {
		if r.Progress != nil {
			r.Progress(a.done, a.total)
		}
	}
	for {
		if a.leaf == nil {
			next, err := a.list.next(ctx)
			if err != nil {
				return err
			}
			if next == nil {
				closed := a.dirs
				a.dirs = nil
				return a.close(root, closed)
			}
			n := len(next.files)
			a.leaf = &homeLeaf{leaf: next, in: make([]string, n), home: make([]string, n), left: make([]int32, n), targets: make(chunkTargets)}
			for i := range next.files {
				a.total -= next.files[i].Size - storedBytes(&next.files[i]) // holes do not come
			}
		}
		progress()
		for a.leaf.next < len(a.leaf.files) {
			file, before := &a.leaf.files[a.leaf.next], a.budget
			if err := a.charge(file); err != nil {
				return fmt.Errorf("%.200q: %w", file.Path, err)
			}
			if err := a.prepare(root, a.leaf.next); errors.Is(err, errUnasked) {
				return fmt.Errorf("%q: %w", file.Path, err)
			} else if err != nil {
				a.budget = before // the next try counts the entry again
				return fmt.Errorf("%q: %w", file.Path, AtHome(err))
			}
			a.leaf.next++
		}
		err := r.Seen.get(ctx, f, a.leaf.missing(), func(c wire.Chunk, data []byte) error {
			if wire.Digest(blake3.Sum256(data)) != c.Digest {
				return fmt.Errorf("chunk %s: %w", c.Digest, ErrWrongBytes)
			}
			if err := a.take(r, root, c.Digest, data); err != nil {
				return err
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			progress()
			return nil
		})
		if err != nil {
			return err
		}
		if err := a.link(root); err != nil {
			return AtHome(err)
		}
		if err := a.close(root, a.leaf.closed); err != nil {
			return err
		}
		a.leaf = nil
	}
}

// bound takes what a request allows.
func (a *arrival) bound(r *ResultRequest) error {
	a.umask, a.limited, a.globs = r.Umask, r.Limited, nil
	for _, pattern := range r.Wanted {
		g, err := glob.Parse(pattern)
		if err != nil {
			return err
		}
		a.globs = append(a.globs, g)
	}
	return nil
}

// reserveRest opens the budget, and takes room for the chunks that an earlier try still lacked.
func (a *arrival) reserveRest(root *os.Root, room int64) error {
	if err := a.budget.open(a.list, root.Name(), room); err != nil || a.leaf == nil {
		return err
	}
	for _, targets := range a.leaf.targets {
		for _, at := range targets {
			if err := a.budget.reserve(int64(at.size)); err != nil {
				return err
			}
		}
	}
	return nil
}

// missing lists the chunks that have not come, as they lie in the files, so that
// files become whole one after the other.
func (l *homeLeaf) missing() []wire.Chunk {
	chunks := make([]wire.Chunk, 0, len(l.targets))
	for d, at := range l.targets {
		chunks = append(chunks, wire.Chunk{Digest: d, Size: at[0].size})
	}
	slices.SortFunc(chunks, func(a, b wire.Chunk) int {
		x, y := l.targets[a.Digest][0], l.targets[b.Digest][0]
		return cmp.Or(cmp.Compare(x.entry, y.entry), cmp.Compare(x.off, y.off))
	})
	return chunks
}

// A linkedFile identifies the entries of a set that are hard links to each other. With the size in
// it, a holder cannot make a large file appear under a name that it has listed as small.
type linkedFile struct {
	inode uint32
	size  int64
}

// link makes the second and further names of the files in the current manifest. The content
// has arrived under the first name.
func (a *arrival) link(root *os.Root) error {
	l := a.leaf
	for i := range l.files {
		f := &l.files[i]
		if f.Inode == 0 {
			continue
		}
		key := linkedFile{f.Inode, f.Size}
		if l.home[i] != "" {
			a.linked[key] = cmp.Or(a.linked[key], l.home[i])
			continue
		}
		home, err := a.name(f, l.in[i], a.fileMode(f), func(home string) error {
			err := root.Link(a.linked[key], home)
			if err == nil || errors.Is(err, fs.ErrExist) {
				return err
			}
			return a.copyLinked(root, i, home) // the file system has no hard links, or limits their number
		})
		if err != nil {
			return err
		}
		l.home[i] = home
	}
	return nil
}

// copyLinked makes entry i as a copy of the file that it is a hard link to.
func (a *arrival) copyLinked(root *os.Root, i int, home string) error {
	f := &a.leaf.files[i]
	if err := a.budget.reserve(f.Size); err != nil {
		return err
	}
	in, err := root.Open(a.linked[linkedFile{f.Inode, f.Size}])
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := root.OpenFile(home, disk.CreateFlags, 0o600)
	if err != nil {
		return err
	}
	err = cmp.Or(disk.CopyRange(out, 0, in, 0, f.Size), out.Chmod(a.fileMode(f)), out.Close())
	if err != nil {
		root.Remove(home) //nolint:errcheck // best effort: it is made anew
		return err
	}
	if t := a.leaf.time(i); t != 0 {
		return root.Chtimes(home, time.Time{}, time.Unix(0, t))
	}
	return nil
}

// close sets the times of directories in which all is there.
func (a *arrival) close(root *os.Root, dirs []homeDir) error {
	for _, d := range slices.Backward(dirs) {
		if d.mtime != 0 {
			if err := root.Chtimes(d.home, time.Time{}, time.Unix(0, d.mtime)); err != nil {
				return AtHome(err)
			}
		}
	}
	return nil
}

// prepare makes an entry, but for small files, which are made when they come.
func (a *arrival) prepare(root *os.Root, i int) error {
	l := a.leaf
	f := &l.files[i]
	if f.Absent != 0 {
		a.out.skip(f, f.Absent)
		return nil
	}
	for n := len(a.dirs); n > 0 && !isBelow(f.Path, a.dirs[n-1].path); n-- {
		l.closed = append(l.closed, a.dirs[n-1])
		a.dirs = a.dirs[:n-1]
	}
	if n := len(a.dirs); n > 0 {
		l.in[i] = a.dirs[n-1].home
	}
	isDir := f.Mode&wire.ModeDir != 0
	if !isDir && len(a.globs) > 0 && !isChanges(f.Path) && !slices.ContainsFunc(a.globs, func(g *glob.Glob) bool { return g.Match(f.Path) }) {
		return errUnasked
	}
	inside := f.Path // the path in the directory that links must not leave
	if a.nested {
		_, inside, _ = strings.Cut(f.Path, "/")
	}
	switch {
	case isDir:
		mode := fs.FileMode(f.Mode&0o777) | 0o700
		home, err := a.name(f, l.in[i], mode, func(home string) error { return a.umask.Mkdir(root, home, mode) })
		if err != nil {
			return err
		}
		a.dirs = append(a.dirs, homeDir{f.Path, home, l.time(i)})
		return nil
	case f.Mode&wire.ModeLink != 0:
		if inside == "" || a.isOutput(f) || !staysInside(inside, f.Link) {
			a.out.skip(f, wire.AbsentLink)
			return nil
		}
		_, err := a.name(f, l.in[i], 0, func(home string) error { return root.Symlink(f.Link, home) })
		return err
	}
	if _, ok := a.linked[linkedFile{f.Inode, f.Size}]; ok { // see link
		a.total -= storedBytes(f)
		a.out.Files++
		return nil
	}
	if len(f.Chunks) != 1 || f.Chunks[0].IsHole() {
		if err := a.create(root, i, nil); err != nil {
			return err
		}
	}
	if mode := fs.FileMode(f.Mode).Perm(); a.limited != nil && a.umask.Limit(mode) != mode {
		a.limited(f.Path, mode)
	}
	a.out.Files++
	a.out.Bytes += f.Size
	var off int64
	for _, c := range f.Chunks {
		if !c.IsHole() {
			l.left[i]++
			l.targets[c.Digest] = append(l.targets[c.Digest], chunkTarget{int32(i), c.Size, off})
		}
		off += int64(c.Size)
	}
	if l.left[i] == 0 {
		if err := a.finish(root, i); err != nil {
			return err
		}
	}
	if f.Inode != 0 {
		if a.linked == nil {
			a.linked = make(map[linkedFile]string)
		}
		a.linked[linkedFile{f.Inode, f.Size}] = ""
	}
	return nil
}

// charge counts an entry against the budget. A further name of a file takes no room for content.
func (a *arrival) charge(f *wire.File) error {
	_, isLinked := a.linked[linkedFile{f.Inode, f.Size}]
	if isLinked && !a.isOutput(f) {
		f = &wire.File{Path: f.Path}
	}
	return a.budget.take(f, a.isOutput(f))
}

// isOutput reports whether an entry is the stdout or stderr of a task. The launcher prints these
// files, so their holes count as content, and they must not be links to other files.
func (a *arrival) isOutput(f *wire.File) bool {
	_, name, _ := strings.Cut(f.Path, "/")
	return a.nested && (name == "stdout" || name == "stderr")
}

// create makes a file with its content, or of its size.
func (a *arrival) create(root *os.Root, i int, data []byte) error {
	f := &a.leaf.files[i]
	dir, err := a.dirOf(root, i)
	if err != nil {
		return err
	}
	defer a.recent.put(dir)
	var out *os.File
	home, err := a.name(f, a.leaf.in[i], a.fileMode(f), func(home string) (err error) {
		out, err = dir.OpenFile(filepath.Base(home), disk.CreateFlags, 0o600)
		return err
	})
	if err != nil {
		return err
	}
	if data != nil {
		_, err = out.Write(data)
	} else if f.Size > 0 {
		err = out.Truncate(f.Size)
	}
	if err == nil && len(f.Chunks) <= 1 { // it is not opened again
		err = out.Chmod(a.fileMode(f))
	}
	if cerr := out.Close(); err == nil {
		err = cerr // a full quota may show here only
	}
	if err != nil {
		dir.Remove(filepath.Base(home)) // best effort: it is made anew
		return err
	}
	a.leaf.home[i] = home
	return nil
}

// dirOf opens the directory that a file is in at home.
func (a *arrival) dirOf(root *os.Root, i int) (*recentDir, error) {
	in, err := localPath(cmp.Or(a.leaf.in[i], "."))
	if err != nil {
		return nil, err
	}
	return a.recent.get(root, in)
}

// finish gives a whole file its mode and time.
func (a *arrival) finish(root *os.Root, i int) error {
	f := &a.leaf.files[i]
	dir, err := a.dirOf(root, i)
	if err != nil {
		return err
	}
	defer a.recent.put(dir)
	base := filepath.Base(a.leaf.home[i])
	if len(f.Chunks) > 1 {
		if err := dir.Chmod(base, a.fileMode(f)); err != nil {
			return err
		}
	}
	if t := a.leaf.time(i); t != 0 {
		return dir.Chtimes(base, time.Time{}, time.Unix(0, t))
	}
	return nil
}

// fileMode returns the mode that a file gets here. The umask limits it, and the owner can always read the file.
func (a *arrival) fileMode(f *wire.File) fs.FileMode {
	return a.umask.Limit(fs.FileMode(f.Mode)) | 0o400
}

// take writes a verified chunk to all its targets. Chunks come from several
// goroutines, each once.
func (a *arrival) take(r *ResultRequest, root *os.Root, d wire.Digest, data []byte) error {
	a.mu.Lock()
	targets := a.leaf.targets[d]
	a.mu.Unlock()
	for len(targets) > 0 {
		at := targets[0]
		if int(at.size) != len(data) {
			return fmt.Errorf("%w: chunk %s has two sizes", wire.ErrInvalid, d)
		}
		if err := a.write(root, at, data); err != nil {
			return fmt.Errorf("%q: %w", a.leaf.files[at.entry].Path, AtHome(err))
		}
		if home := a.leaf.home[at.entry]; r.Seen != nil && at.size >= leastSeen {
			r.Seen.Add(wire.Chunk{Digest: d, Size: at.size}, at.off, filepath.Join(root.Name(), home), r.Place(home))
		}
		targets = targets[1:]
		a.mu.Lock()
		if a.leaf.targets[d] = targets; len(targets) == 0 {
			delete(a.leaf.targets, d)
		}
		a.done += int64(at.size)
		a.mu.Unlock()
	}
	return nil
}

func (a *arrival) write(root *os.Root, at chunkTarget, data []byte) error {
	i := int(at.entry)
	if len(a.leaf.files[i].Chunks) == 1 {
		if a.leaf.home[i] == "" {
			if err := a.create(root, i, data); err != nil {
				return err
			}
		}
		return a.finish(root, i)
	}
	out, err := root.OpenFile(a.leaf.home[i], os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	err = writeAround(out, data, at.off)
	if cerr := out.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	if !a.count(i, -1) {
		return nil
	}
	if err := a.finish(root, i); err != nil {
		a.count(i, 1) // the chunk is written again
		return err
	}
	return nil
}

// count changes how many chunks a file waits for; it reports whether none is left.
func (a *arrival) count(i int, by int32) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leaf.left[i] += by
	return a.leaf.left[i] == 0
}

// writeAround writes data into a file that has zeros there, and leaves out what
// is zero.
func writeAround(out *os.File, data []byte, off int64) error {
	from := 0
	for at := 0; at < len(data); at += len(zeros) {
		end := min(at+len(zeros), len(data))
		if !isZero(data[at:end]) {
			continue
		}
		if _, err := out.WriteAt(data[from:at], off+int64(from)); err != nil {
			return err
		}
		from = end
	}
	_, err := out.WriteAt(data[from:], off+int64(from))
	return err
}

// name makes an entry under its own name, or else under the first one that home
// can hold. make must fail when there is something already: on a file system
// that takes two names for one, the second gets another.
func (a *arrival) name(f *wire.File, in string, mode fs.FileMode, make func(home string) error) (string, error) {
	base := f.Path[len(parent(f.Path)):]
	base = strings.TrimPrefix(base, "/")
	name, plain := base, base
	if in == "" && !a.whole {
		plain = ResultName(base)
		name = plain
	}
	escaped := false
	for n := 2; ; n++ {
		home := join(in, name)
		local, err := localPath(home)
		if err == nil {
			err = make(local)
		}
		switch {
		case err == nil:
			if name != base || mode != 0 && mode != fs.FileMode(f.Mode&0o777) {
				a.mu.Lock()
				a.out.changed(f, home)
				a.mu.Unlock()
			}
			return home, nil
		case errors.Is(err, fs.ErrExist) && n < 10_000:
			name = fmt.Sprintf("%s~%d", plain, n)
		case !escaped && (local == "" || disk.IsBadName(err)):
			escaped, n = true, 1
			plain = plainName(plain)
			name = plain
		default:
			return "", err
		}
	}
}

// escapeSuffix is added to a name that would collide with a worker's output streams.
const escapeSuffix = ".file"

// isReserved reports whether a name at the top is that of a worker's output streams, such as
// stdout or stderr.start-1, followed by any number of [escapeSuffix]. It ignores case, as some file systems do.
func isReserved(top string) bool {
	top = strings.ToLower(top)
	for strings.HasSuffix(top, escapeSuffix) {
		top = strings.TrimSuffix(top, escapeSuffix)
	}
	stream, _, _ := strings.Cut(top, ".start-")
	return stream == "stdout" || stream == "stderr"
}

// ResultName returns the path that a program's file has among the results, where it lies beside
// the output streams: stdout becomes stdout.file, and stdout.file becomes stdout.file.file.
func ResultName(name string) string {
	top, _, _ := strings.Cut(name, "/")
	if !isReserved(top) {
		return name
	}
	return top + escapeSuffix + name[len(top):]
}

// OriginalName is the inverse of [ResultName].
func OriginalName(name string) string {
	top, _, _ := strings.Cut(name, "/")
	if !isReserved(top) {
		return name
	}
	return strings.TrimSuffix(top, escapeSuffix) + name[len(top):]
}

// plainName writes a name so that any file system can hold it: what is not UTF-8,
// and what some give a meaning, as "%" and two digits.
func plainName(name string) string {
	var b strings.Builder
	for i := 0; i < len(name); {
		r, size := utf8.DecodeRuneInString(name[i:])
		last := i == len(name)-1
		if size == 1 && (r == utf8.RuneError || r < ' ' || r == 0x7F || strings.ContainsRune(`<>:"|?*\%`, r) || last && (r == '.' || r == ' ')) {
			fmt.Fprintf(&b, "%%%02X", name[i])
		} else {
			b.WriteString(name[i : i+size])
		}
		i += size
	}
	s := b.String()
	if stem, _, _ := strings.Cut(s, "."); isDevice(stem) {
		s = "_" + s
	}
	if len(s) > 200 { // some hold 255 bytes, or that many with a suffix
		sum := blake3.Sum256([]byte(name))
		s = fmt.Sprintf("%s~%x", strings.ToValidUTF8(s[:180], ""), sum[:4])
	}
	return s
}

// isDevice reports whether Windows has a device of a name.
func isDevice(stem string) bool {
	switch stem = strings.ToUpper(stem); stem {
	case "CON", "PRN", "AUX", "NUL":
		return true
	}
	return len(stem) == 4 && (strings.HasPrefix(stem, "COM") || strings.HasPrefix(stem, "LPT")) && stem[3] >= '0' && stem[3] <= '9'
}
