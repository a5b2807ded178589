package staging

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"sync"
	"syscall"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Results fetches the output files of a job's workers into the directories DIR/worker-RANK. Each
// directory gets the complete files of one attempt. The files are first written to a temporary
// directory beside it. When all have arrived, they replace the files of the older attempt. Other
// files in worker-RANK are left alone. Results is safe for concurrent use.
type Results struct {
	dir *os.Root

	mu    sync.Mutex
	ranks map[uint32]*rankDir
}

// A rankDir is the state of one worker's directory.
type rankDir struct {
	busy      chan struct{}   // a lock, held during a fetch
	attempt   uint32          // the newest attempt that was requested
	download  *resultDownload // the unfinished download of the worker's output files, or nil
	installed uint32          // the attempt whose files are being moved into the directory
	names     []string        // the top-level names of the files that the last attempt put into the directory
}

// NewResults returns a Results that writes to dir, which must stay open until Close.
func NewResults(dir *os.Root) *Results {
	return &Results{dir: dir, ranks: make(map[uint32]*rankDir)}
}

// A ResultRequest is a [Request] for files that a program wrote. The sending node is not trusted, and the
// files are written directly to a directory.
type ResultRequest struct {
	Request
	// Wanted are the output globs of the job. A file set with any other file is refused, unless a
	// matching link needs it. Without globs every file is accepted.
	Wanted []string
	// Room is the free disk space in bytes, or 0 if that is not known. A file that does not fit is not
	// created. Directories and partly used blocks count as used space, and holes do not. The limits that
	// cause [ErrTooLarge] apply as well.
	Room int64
	// Umask limits the modes of files and directories. Limited, if not nil, is called with the path
	// and the original mode of each regular file that loses a permission.
	Umask   disk.Umask
	Limited func(name string, mode fs.FileMode)
	// Seen, if not nil, avoids downloading chunks that already arrived in other result files. It requires
	// the field Place, which returns the final local path of a result file.
	Seen  *Seen
	Place func(name string) string
	// Local, if not nil, opens the directory on this machine that holds the files of the set, or returns nil. No
	// program may use that directory any more. Where possible, its files become hard links in the destination, and
	// are neither copied nor verified. The holder completes the move when it removes the directory.
	Local func() *os.Root
	// Loans are taken instead of downloading their files.
	Loans store.Loans
	// Listed, if not nil, is called with the path of each regular file in the set, even if it is not downloaded. After an
	// error it may be called again for the same file.
	Listed func(path string)
	// Downloaded, if not nil, is called by [Results.Fetch] when all files have arrived, before they are
	// moved into the worker's directory.
	Downloaded func() error
}

// Arrived describes a set of results that has been fetched.
type Arrived struct {
	Files int   // regular files
	Bytes int64 // total size of the regular files
	// Changed lists the first 10,000 entries whose local name or mode differs from the worker's.
	// ChangedCount counts all of them.
	Changed      []Changed
	ChangedCount int
	// Skipped lists the first 10,000 result files that the worker's node could not send, or that were not
	// created here. SkippedCount counts all of them.
	Skipped      []Skipped
	SkippedCount int
	// Substitutes lists the entries that this machine's file system cannot represent.
	Substitutes []tree.Substitute
	// Loose lists the links whose targets are directories or not among the results, even those that [Request.Only] has left out.
	Loose []LooseLink
	// Outside is the name of the first file that a program wrote above its working directory, or "".
	// [OutsidePath] accepts it, after the directory of the task if the set has the results of several.
	Outside string
}

// Changed describes a result whose local name or mode differs from the worker's.
type Changed struct {
	Name  string // the path in the worker's directory; may contain any bytes
	Mode  uint32 // the permission bits in the worker's directory
	Local string // the path below worker-RANK
}

func (a *Arrived) changed(f *wire.File, local string) {
	a.ChangedCount++
	if len(a.Changed) < maxSkipped {
		a.Changed = append(a.Changed, Changed{f.Path, f.Mode & 0o777, local})
	}
}

func (a *Arrived) skip(f *wire.File, why wire.Absence) {
	a.SkippedCount++
	if len(a.Skipped) < maxSkipped {
		a.Skipped = append(a.Skipped, Skipped{f.Path, why, f.Link})
	}
}

// Fetch downloads the files of an attempt. If the request has no set, because the attempt wrote no
// files, Fetch only removes the files of an older attempt. Its error matches
//
//   - [ErrDestination] if the local directory cannot be written, and also [ErrFull] if the disk is full.
//     The holder still has the files.
//   - [ErrSuperseded] if a newer attempt has been requested.
//
// After an error, another call for the same attempt resumes the download.
//
// Symbolic links that lead out of the file set are reported and not created. A file gets another name if
// it would hide stdout or stderr: see [ResultName]. See [tree.Substitute] for entries that the file system rejects.
func (res *Results) Fetch(ctx context.Context, r ResultRequest, rank, attempt uint32) (*Arrived, error) {
	out, err := res.fetch(ctx, r, rank, attempt)
	if err != nil {
		return nil, fmt.Errorf("download the output files of worker %d: %w", rank, err)
	}
	return out, nil
}

func (res *Results) fetch(ctx context.Context, r ResultRequest, rank, attempt uint32) (*Arrived, error) {
	if err := r.validate(); err != nil && !r.Set.Root.IsZero() {
		return nil, err
	}

	k, err := res.enter(ctx, rank, attempt)
	if err != nil {
		return nil, err
	}
	defer func() { <-k.busy }()

	part := ".part-worker-" + strconv.FormatUint(uint64(rank), 10)
	if a := k.download; a != nil && (a.attempt != attempt || a.set != r.Set) {
		k.download = nil
	}
	if k.download == nil {
		if err := disk.RemoveBelow(res.dir, part); err != nil {
			return nil, DestinationError(err)
		}
	}

	worker, err := WorkerDir(res.dir, rank, r.Umask)
	if err != nil {
		return nil, DestinationError(err)
	}
	defer worker.Close()
	if r.Set.Root.IsZero() {
		return new(Arrived), k.clear(worker, attempt, r.Downloaded)
	}

	if k.download == nil {
		if err := res.dir.Mkdir(part, 0o700); err != nil {
			return nil, DestinationError(err)
		}
		k.download = &resultDownload{attempt: attempt, set: r.Set, topName: ResultName}
	}
	root, err := res.dir.OpenRoot(part)
	if err != nil {
		return nil, DestinationError(err)
	}
	defer root.Close()

	if err := k.download.fetch(ctx, &r, root); err != nil {
		return nil, err
	}
	if err := k.clear(worker, attempt, r.Downloaded); err != nil {
		return nil, err
	}
	if err := k.install(res.dir, root, worker, part, workerName(rank)); err != nil {
		return nil, DestinationError(err)
	}

	out := &k.download.out
	k.download = nil
	k.installed = 0 // if the attempt arrives again, its files replace these
	return out, nil
}

// enter locks the result directory of the worker with the given rank. It waits for any other download into
// that directory to end.
func (res *Results) enter(ctx context.Context, rank, attempt uint32) (*rankDir, error) {
	res.mu.Lock()
	k := res.ranks[rank]
	if k == nil {
		k = &rankDir{busy: make(chan struct{}, 1)}
		res.ranks[rank] = k
	}
	k.attempt = max(k.attempt, attempt)
	res.mu.Unlock()

	select {
	case k.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	res.mu.Lock()
	defer res.mu.Unlock()
	if attempt < k.attempt {
		<-k.busy
		return nil, fmt.Errorf("attempt %d: %w (attempt %d)", attempt, ErrSuperseded, k.attempt)
	}
	return k, nil
}

// clear removes the files of an older attempt. It first calls downloaded, if not nil, so that the caller
// can remove its own files.
func (d *rankDir) clear(worker *os.Root, attempt uint32, downloaded func() error) error {
	if downloaded != nil {
		if err := downloaded(); err != nil {
			return DestinationError(err)
		}
	}

	if d.installed == attempt {
		return nil
	}
	for len(d.names) > 0 {
		n := len(d.names) - 1
		if err := disk.RemoveBelow(worker, d.names[n]); err != nil {
			return DestinationError(err)
		}
		d.names = d.names[:n]
	}
	d.installed = attempt
	return nil
}

// install moves the completely fetched files into the worker's directory.
func (d *rankDir) install(dir, root, worker *os.Root, part, to string) error {
	names, err := changes.List(root)
	if err != nil {
		return err
	}

	out := &d.download.out
	for _, name := range names {
		as := FreeName(worker, name)
		if err := dir.Rename(part+"/"+name, to+"/"+as); err != nil {
			return err
		}
		if as != name {
			out.changed(&wire.File{Path: name}, as)
			out.Substitutes = append(out.Substitutes, tree.Substitute{Reason: tree.NameTaken, Path: name, Name: as})
		}
		d.names = append(d.names, as)
	}
	root.Close() // Windows does not remove an open directory
	return dir.Remove(part)
}

// FreeName returns name, or name with a number if dir has such an entry. The file system decides, because it may
// ignore case.
func FreeName(dir *os.Root, name string) string {
	free := name
	for n := 2; ; n++ {
		if _, err := dir.Lstat(free); err != nil {
			return free
		}
		free = name + "~" + strconv.Itoa(n)
	}
}

// Close removes the files of incomplete fetches. No Fetch may be in progress.
func (res *Results) Close() error {
	res.mu.Lock()
	defer res.mu.Unlock()
	var errs []error
	for rank, k := range res.ranks {
		if k.download != nil {
			errs = append(errs, disk.RemoveBelow(res.dir, ".part-worker-"+strconv.FormatUint(uint64(rank), 10)))
		}
	}
	clear(res.ranks)
	return errors.Join(errs...)
}

func workerName(rank uint32) string { return "worker-" + strconv.FormatUint(uint64(rank), 10) }

// IsWorkerName reports whether a name in an output directory is that of a worker's directory, such as worker-0.
func IsWorkerName(name string) bool {
	var rank uint32
	_, err := fmt.Sscanf(name, "worker-%d", &rank)
	return err == nil && name == workerName(rank)
}

// WorkerDir opens dir/worker-RANK, creating it if necessary.
func WorkerDir(dir *os.Root, rank uint32, umask disk.Umask) (*os.Root, error) {
	name := workerName(rank)
	if err := umask.Mkdir(dir, name, 0o777); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if fi, err := dir.Lstat(name); err != nil {
		return nil, err
	} else if !fi.IsDir() {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ENOTDIR}
	}
	return dir.OpenRoot(name)
}

// DestinationError wraps an error of the local disk so that it matches [ErrDestination], and also
// [ErrFull] if the disk is full.
func DestinationError(err error) error { return fmt.Errorf("%w: %w", ErrDestination, disk.Error(err)) }

// A Gathered downloads one set of result files into a directory of its own, for example the results of
// many tasks. The zero value is ready for use.
type Gathered struct {
	// Nested means that each directory at the top of the file set belongs to a different program. A link that
	// points outside its program's directory is reported and not created.
	Nested bool
	// TopName is [tree.Policy.TopName].
	TopName func(string) string

	download resultDownload
}

// Fetch is like [Results.Fetch], but writes straight into an empty directory. After an error, another
// call with the same directory resumes the download.
func (g *Gathered) Fetch(ctx context.Context, r ResultRequest, into *os.Root) (*Arrived, error) {
	err := r.validate()
	if err == nil {
		g.download.set = r.Set
		g.download.nested = g.Nested
		g.download.topName = g.TopName
		err = g.download.fetch(ctx, &r, into)
	}
	if err != nil {
		return nil, fmt.Errorf("download results: %w", err)
	}
	return &g.download.out, nil
}
