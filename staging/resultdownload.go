package staging

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// A resultDownload fetches a set of results and feeds it to a [tree.Writer]. It checks the file set against
// the request, and remembers its progress so that it can resume after an error.
type resultDownload struct {
	attempt uint32
	set     Name
	topName func(string) string // renames files and directories at the top level of the results; see [tree.Policy.TopName]
	nested  bool                // each directory at the top of the file set belongs to a different program; see [Gathered.Nested]

	request *ResultRequest // the request of the current call to fetch
	wanted  glob.List      // the output globs, parsed from request.Wanted
	writer  tree.Writer
	budget  budget
	local   localFiles
	parents []omittedDir // the directories above the current entry that wait for a selected entry; see [Request.Only]
	list    *listing     // nil until the root manifest has been read
	leaf    *pendingLeaf // the manifest whose files are being downloaded; nil between two manifests

	links          setLinks    // the links so far that stay among the results of their program
	linkedBySelect *tree.Reach // the targets of the links that [Request.Only] selects
	linkedByGlob   *tree.Reach // the targets of the links that the output globs match; nil until a file matches none

	mu          sync.Mutex // guards the fields out, done and total, and also leaf.targets and leaf.remaining, while chunks arrive
	out         Arrived
	done, total int64 // bytes of file content received so far, and expected in total
}

// An omittedDir is a directory that is created only if some entry in it is downloaded.
type omittedDir struct {
	file     wire.File
	modified int64
}

// localFiles are the files of a set in the directory that [ResultRequest.Local] opens.
type localFiles struct {
	root *os.Root // nil if the files are on another machine
	dirs disk.DirCache
}

// link creates a file as a hard link to its original, and reports whether it did. A file with several names is
// never linked, because one of them may be outside the results.
func (l *localFiles) link(w *tree.Writer, e *tree.Entry) bool {
	if l.root == nil || e.File.Inode != 0 {
		return false
	}
	dir, err := l.dirs.Open(l.root, parent(e.File.Path))
	if err != nil {
		return false
	}
	defer dir.Release()
	return w.Link(e, dir)
}

func (l *localFiles) close() {
	l.dirs.Close()
	if l.root != nil {
		l.root.Close()
		l.root = nil
	}
}

// errNotRequested means that a file set contains a file that matches none of the job's output globs.
var errNotRequested = fmt.Errorf("%w: the file matches no --return pattern", wire.ErrInvalid)

// A pendingLeaf is the manifest whose files are being fetched.
type pendingLeaf struct {
	*leaf
	added     int                           // number of the manifest's entries that have been passed to the [tree.Writer]
	entries   []*tree.Entry                 // the file being written for each entry of the manifest; nil if the entry has no content to write
	remaining []int32                       // for each entry of the manifest, the number of its chunks that have not been written
	targets   map[wire.Digest][]chunkTarget // the files and offsets to which each missing chunk must be written
}

type chunkTarget struct {
	entry int32
	size  uint32
	off   int64
}

// fetch downloads the missing part of the file set and writes it below root.
func (d *resultDownload) fetch(ctx context.Context, r *ResultRequest, root *os.Root) error {
	f := newFetcher(&r.Request)
	defer f.close()
	defer d.writer.Close()

	if r.Local != nil {
		d.local.root = r.Local()
		defer d.local.close()
	}
	if err := d.resume(ctx, r, root, f); err != nil {
		return err
	}

	for {
		if d.leaf == nil {
			next, err := d.list.next(ctx)
			if err != nil {
				return err
			}
			if next == nil {
				break
			}
			d.begin(next)
		}
		if err := d.fetchLeaf(ctx, f); err != nil {
			return err
		}
		d.leaf = nil
	}

	var err error
	if d.out.Loose, err = d.links.loose(ctx, d.list); err != nil {
		return err
	}
	if err := d.writer.Finish(); err != nil {
		return DestinationError(err)
	}
	d.out.Substitutes = d.writer.Substitutes()
	return nil
}

// resume starts or continues the download with the request r. It reads the root manifest if necessary, and
// reserves disk space for the chunks that an earlier call did not get.
func (d *resultDownload) resume(ctx context.Context, r *ResultRequest, root *os.Root, f *fetcher) (err error) {
	d.request = r
	d.writer.Root = root
	d.writer.Policy = tree.ResultPolicy(r.Umask)
	d.writer.Policy.TopName = d.topName
	d.writer.Policy.CopyTarget = d.hasOwnName
	d.writer.Created = d.reportIfChanged
	d.writer.Skipped = func(f *wire.File) { d.out.skip(f, wire.AbsentLink) }

	if d.wanted, err = glob.ParseList(r.Wanted); err != nil {
		return err
	}

	if d.list == nil {
		list, err := openListing(ctx, d.set, f.lists)
		if err != nil {
			return err
		}
		d.total = list.bytes()
		d.list = list
	}
	d.list.get = f.lists

	if err := d.budget.open(d.list, root.Name(), r.Room); err != nil {
		return err
	}
	if d.linkedBySelect, err = d.list.reach(ctx, r.Only); err != nil || d.leaf == nil {
		return err
	}
	for _, targets := range d.leaf.targets {
		for _, at := range targets {
			if err := d.budget.reserve(int64(at.size)); err != nil {
				return err
			}
		}
	}
	return nil
}

// begin prepares the download of the files that the manifest next lists.
func (d *resultDownload) begin(next *leaf) {
	d.leaf = &pendingLeaf{
		leaf:      next,
		entries:   make([]*tree.Entry, len(next.files)),
		remaining: make([]int32, len(next.files)),
		targets:   make(map[wire.Digest][]chunkTarget),
	}
	for i := range next.files {
		// Subtract the bytes that are not sent from the expected total: omitted files, and the holes of sparse files.
		f := &next.files[i]
		d.total -= f.Size
		if d.request.selects(f, d.linkedBySelect) {
			d.total += storedBytes(f)
		}
	}
}

// fetchLeaf writes the missing entries of the current manifest.
func (d *resultDownload) fetchLeaf(ctx context.Context, f *fetcher) error {
	l := d.leaf
	d.reportProgress()
	for ; l.added < len(l.files); l.added++ {
		if err := d.add(ctx, l.added); err != nil {
			return err
		}
	}
	d.reportProgress() // linked files are complete

	twins := caseTwins(l.entries)
	for i, e := range l.entries {
		if err := d.prepare(e, l.remaining[i], twins[e]); err != nil {
			return writeError(e.File, err)
		}
	}

	if err := d.request.Seen.get(ctx, f, l.missing(), d.storeChunk); err != nil {
		return err
	}
	if err := d.writer.Flush(d.writeCopy); err != nil {
		return DestinationError(err)
	}
	return nil
}

func writeError(f *wire.File, err error) error {
	return fmt.Errorf("%q: %w", f.Path, DestinationError(err))
}

// add checks entry i of the current manifest and passes it to the writer.
func (d *resultDownload) add(ctx context.Context, i int) error {
	f := &d.leaf.files[i]
	if isRegular := f.Mode&(wire.ModeDir|wire.ModeLink) == 0 && f.Absent == 0; isRegular && d.request.Listed != nil {
		d.request.Listed(f.Path)
	}
	if d.isLinkInsideProgram(f) {
		d.links.add(f)
	}
	if err := d.checkWanted(ctx, f); err != nil {
		return err
	}
	if selected, err := d.choose(f, d.leaf.time(i)); !selected || err != nil {
		return err
	}

	isHardLink := d.writer.IsHardLink(f)
	before := d.budget
	if err := d.charge(f, isHardLink); err != nil {
		return fmt.Errorf("%.200q: %w", f.Path, err)
	}

	switch {
	case f.Absent != 0:
		d.out.skip(f, f.Absent)
		return nil
	case f.Mode&wire.ModeLink != 0 && d.nested && !d.isLinkInsideTask(f):
		d.out.skip(f, wire.AbsentLink)
		return nil
	}

	e, err := d.writer.Add(f, d.leaf.time(i))
	switch {
	case err != nil:
		d.budget = before // undo the counting of this entry, because a retry counts it again
		return writeError(f, err)
	case isHardLink:
		d.total -= storedBytes(f)
		d.out.Files++
	case e != nil:
		d.out.Files++
		d.out.Bytes += f.Size
		d.reportIfLimited(f)
		isComplete, err := d.takeLocal(e)
		if err != nil {
			return writeError(f, err)
		}
		if isComplete {
			d.done += storedBytes(f)
		} else {
			d.leaf.expect(i, e)
		}
	}

	if d.out.Outside == "" && f.Mode&wire.ModeDir == 0 && d.isOutside(f) {
		d.out.Outside = f.Path
	}
	return nil
}

// takeLocal creates a file from one on this machine, without a download. It reports whether that was possible.
func (d *resultDownload) takeLocal(e *tree.Entry) (bool, error) {
	r := d.request
	if r.Loans.Path(r.Job, e.File) == "" {
		return d.local.link(&d.writer, e), nil
	}
	return d.writer.Adopt(e, func(path string) bool { return r.Loans.Take(r.Job, e.File, path) })
}

// choose reports whether an entry is to be downloaded. If so, it creates the omitted directories above it.
func (d *resultDownload) choose(f *wire.File, modified int64) (bool, error) {
	for n := len(d.parents); n > 0 && !isBelow(f.Path, d.parents[n-1].file.Path); n-- {
		d.parents = d.parents[:n-1]
	}

	if !d.request.selects(f, d.linkedBySelect) {
		switch isLink := f.Mode&wire.ModeLink != 0; {
		case f.Mode&wire.ModeDir != 0:
			d.parents = append(d.parents, omittedDir{*f, modified})
		case f.Absent != 0:
			d.out.skip(f, f.Absent)
		case isLink && !d.isLinkInsideProgram(f):
			d.out.skip(f, wire.AbsentLink)
		}
		return false, nil
	}

	for ; len(d.parents) > 0; d.parents = d.parents[1:] {
		dir := d.parents[0]
		if err := d.charge(&dir.file, false); err != nil {
			return false, fmt.Errorf("%.200q: %w", dir.file.Path, err)
		}
		if _, err := d.writer.Add(&dir.file, dir.modified); err != nil {
			return false, writeError(&dir.file, err)
		}
	}
	return true, nil
}

// LogsAnd returns a filter for [Request.Only] that selects the stdout and stderr in a set of results, and the files that
// match globs. Nested is [Gathered.Nested].
func LogsAnd(globs glob.List, nested bool) func(path string) bool {
	if !nested {
		return globs.Match
	}
	return func(path string) bool {
		_, name, isOfProgram := strings.Cut(path, "/")
		return !isOfProgram || name == "stdout" || name == "stderr" || globs.Match(OriginalName(name))
	}
}

// isOutside reports whether a program wrote an entry above its working directory.
func (d *resultDownload) isOutside(f *wire.File) bool {
	name := f.Path
	if d.nested {
		_, name, _ = strings.Cut(name, "/")
	}
	_, ok := OutsidePath(name)
	return ok
}

// charge counts an entry against the limits on results and the free disk space. A hard link to an earlier
// file needs no space for content.
func (d *resultDownload) charge(f *wire.File, isHardLink bool) error {
	if isHardLink && !d.isOutput(f) {
		f = &wire.File{Path: f.Path}
	}
	return d.budget.take(f, d.isOutput(f))
}

// checkWanted returns [errNotRequested] unless the output globs match an entry, or a link that needs it.
func (d *resultDownload) checkWanted(ctx context.Context, f *wire.File) error {
	if f.Absent != 0 || d.isWanted(f) {
		return nil
	}

	if d.linkedByGlob == nil {
		var links setLinks
		err := d.list.visitAll(ctx, func(f *wire.File) {
			links.add(&wire.File{Path: d.originalPath(f.Path), Mode: f.Mode, Link: f.Link})
		})
		if err != nil {
			return err
		}
		d.linkedByGlob = links.reach(func(name string) bool {
			if d.nested {
				_, name, _ = strings.Cut(name, "/")
			}
			return d.wanted.Match(name)
		})
	}
	if !d.linkedByGlob.Has(d.originalPath(f.Path)) {
		return fmt.Errorf("%q: %w", f.Path, errNotRequested)
	}
	return nil
}

// originalPath undoes [ResultName] in a path of the file set. Only the pilot of a task has applied it.
func (d *resultDownload) originalPath(name string) string {
	task, rest, isOfTask := strings.Cut(name, "/")
	if !d.nested || !isOfTask {
		return name
	}
	return join(task, OriginalName(rest))
}

func (d *resultDownload) isWanted(f *wire.File) bool {
	if f.Mode&wire.ModeDir != 0 || len(d.wanted) == 0 || isChanges(f.Path) || path.Base(f.Path) == tree.ListName {
		return true
	}
	if !d.nested {
		return d.wanted.Match(f.Path) || IsSetAside(f.Path)
	}
	_, name, isOfProgram := strings.Cut(f.Path, "/")
	return !isOfProgram || d.isOutput(f) || d.wanted.Match(name) || IsSetAside(name)
}

// isOutput reports whether an entry is the stdout or stderr of a task. The launcher prints these
// files, so their holes count as content, and they must not be links to other files.
func (d *resultDownload) isOutput(f *wire.File) bool {
	_, name, _ := strings.Cut(f.Path, "/")
	return d.nested && (name == "stdout" || name == "stderr")
}

// hasOwnName reports whether a path of the file set is stored under the name that its program used. A link to
// a program's file stdout must not become a copy of the stream.
func (d *resultDownload) hasOwnName(name string) bool {
	if d.nested {
		_, name, _ = strings.Cut(name, "/")
	}
	return ResultName(name) == name
}

// isLinkInsideProgram reports whether an entry is a link that stays among the results of its worker or task.
func (d *resultDownload) isLinkInsideProgram(f *wire.File) bool {
	if f.Mode&wire.ModeLink == 0 {
		return false
	}
	if d.nested {
		return d.isLinkInsideTask(f)
	}
	return tree.IsInnerLink(f.Path, f.Link)
}

// isLinkInsideTask reports whether a symbolic link, in a file set with the results of several tasks, points
// inside the directory of its own task.
func (d *resultDownload) isLinkInsideTask(f *wire.File) bool {
	_, name, _ := strings.Cut(f.Path, "/")
	return name != "" && !d.isOutput(f) && tree.IsInnerLink(name, f.Link)
}

// expect records the offsets to which the chunks of the manifest's file with index i must be written.
func (l *pendingLeaf) expect(i int, e *tree.Entry) {
	l.entries[i] = e
	var off int64
	for _, c := range e.File.Chunks {
		if !c.IsHole() {
			l.remaining[i]++
			l.targets[c.Digest] = append(l.targets[c.Digest], chunkTarget{int32(i), c.Size, off})
		}
		off += int64(c.Size)
	}
}

// missing returns the chunks that have not arrived. They are in the order of the files, so that
// the files are completed one after the other.
func (l *pendingLeaf) missing() []wire.Chunk {
	chunks := make([]wire.Chunk, 0, len(l.targets))
	for d, at := range l.targets {
		chunks = append(chunks, wire.Chunk{Digest: d, Size: at[0].size})
	}
	slices.SortFunc(chunks, func(a, b wire.Chunk) int {
		x := l.targets[a.Digest][0]
		y := l.targets[b.Digest][0]
		return cmp.Or(cmp.Compare(x.entry, y.entry), cmp.Compare(x.off, y.off))
	})
	return chunks
}

// caseTwins returns the entries whose paths differ from that of another only in case.
func caseTwins(entries []*tree.Entry) map[*tree.Entry]bool {
	twins := make(map[*tree.Entry]bool)
	seen := make(map[string]*tree.Entry, len(entries))
	for _, e := range entries {
		if e == nil {
			continue
		}
		key := strings.ToLower(e.File.Path)
		if other := seen[key]; other != nil {
			twins[other] = true
			twins[e] = true
		}
		seen[key] = e
	}
	return twins
}

// prepare creates a file that waits for the given number of chunks. A file of one chunk is not
// created until that chunk arrives, so that it is opened only once. If it has a twin, it is created at once, so
// that the order of the manifest decides which of them keeps its name.
func (d *resultDownload) prepare(e *tree.Entry, chunks int32, hasTwin bool) error {
	switch {
	case e == nil || e.Name != "" || (isOneChunk(e.File) && !hasTwin):
		return nil
	case e.File.Size == 0:
		return d.writer.WriteBytes(e, nil)
	case chunks == 0:
		return d.writer.Write(e, nil)
	}
	return d.writer.Allocate(e)
}

// storeChunk verifies a chunk and writes it to every file and offset where it occurs. It is called from
// several goroutines, but only once for each chunk.
func (d *resultDownload) storeChunk(c wire.Chunk, data []byte) error {
	if wire.Digest(blake3.Sum256(data)) != c.Digest {
		return fmt.Errorf("chunk %s: %w", c.Digest, ErrWrongBytes)
	}

	l := d.leaf
	d.mu.Lock()
	targets := l.targets[c.Digest]
	d.mu.Unlock()

	for i, at := range targets {
		e := l.entries[at.entry]
		if int(at.size) != len(data) {
			return fmt.Errorf("%w: chunk %s is listed with two different sizes", wire.ErrInvalid, c.Digest)
		}
		if err := d.write(e, at, data); err != nil {
			return writeError(e.File, err)
		}
		if r := d.request; r.Seen != nil && at.size >= minSeenSize {
			current := filepath.Join(d.writer.Root.Name(), e.Name)
			r.Seen.Add(wire.Chunk{Digest: c.Digest, Size: at.size}, at.off, current, r.Place(e.Name))
		}

		d.mu.Lock()
		if i+1 < len(targets) {
			l.targets[c.Digest] = targets[i+1:]
		} else {
			delete(l.targets, c.Digest)
		}
		d.done += int64(at.size)
		d.mu.Unlock()
	}

	d.reportProgress()
	return nil
}

// write writes a chunk to one offset in a result file, and sets the file's mode and time if that was its
// last chunk.
func (d *resultDownload) write(e *tree.Entry, at chunkTarget, data []byte) error {
	if isOneChunk(e.File) && e.Name == "" {
		return d.writer.WriteBytes(e, data)
	}

	if err := d.writer.WriteAt(e, data, at.off); err != nil {
		return err
	}
	if d.addRemaining(at.entry, -1) > 0 {
		return nil
	}
	if err := d.writer.Complete(e); err != nil {
		d.addRemaining(at.entry, 1) // count the chunk as missing again, so that a retry rewrites it and completes the file
		return err
	}
	return nil
}

// addRemaining changes the number of chunks that a file waits for, and returns the new number.
func (d *resultDownload) addRemaining(entry, delta int32) int32 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leaf.remaining[entry] += delta
	return d.leaf.remaining[entry]
}

// writeCopy writes a copy of a file where a hard link cannot be created. Unlike the link, the copy needs
// disk space.
func (d *resultDownload) writeCopy(e *tree.Entry, original string) error {
	if err := d.budget.reserve(e.File.Size); err != nil {
		return err
	}
	return d.writer.Copy(e, original)
}

func (d *resultDownload) reportProgress() {
	if d.request.Progress == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.request.Progress(d.done, d.total)
}

// reportIfLimited calls [ResultRequest.Limited] if the umask removes a permission of a regular file.
func (d *resultDownload) reportIfLimited(f *wire.File) {
	r := d.request
	mode := fs.FileMode(f.Mode).Perm()
	if r.Limited != nil && r.Umask.Limit(mode) != mode {
		r.Limited(f.Path, mode)
	}
}

// reportIfChanged adds an entry to [Arrived.Changed] if its local name or mode differs from the
// manifest's.
func (d *resultDownload) reportIfChanged(e *tree.Entry) {
	f := e.File
	same := path.Base(e.Name) == path.Base(f.Path)
	switch {
	case f.Mode&wire.ModeDir != 0:
		same = same && f.Mode&0o700 == 0o700
	case f.Mode&wire.ModeLink == 0:
		same = same && d.writer.Policy.FileMode(f) == fs.FileMode(f.Mode).Perm()
	}

	if !same {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.out.changed(f, e.Name)
	}
}
