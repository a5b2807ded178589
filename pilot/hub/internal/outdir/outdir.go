// Package outdir writes the output directory of "--out SITE:/PATH" on a hub's host.
//
// The directory is the user's. While a job runs, it also has a temporary part:
//
//	task-7/                                the complete results of one attempt
//	failed/task-8/                         the files of a task that has failed or was stopped
//	replaced/task-7/                       the results of an earlier run, which those in task-7 have replaced
//	replaced/before-RUN/worker-0/          the results of an earlier run of a single command
//	runs/RUN/                              marks the directory as that of the run
//	.zorilla-part/JOB/tmp/                 downloads in progress, and results that are being removed
//	.zorilla-part/JOB/sets/KEY/files/6/    the results of the task with index 6, complete and synced, until they are placed
//	.zorilla-part/JOB/placed/task-7        the path from which task-7 was moved
//
// [Dir.Store] downloads a set of results, and [Dir.Place] renames its directories. Only the launcher knows which attempt
// counts, but results should appear while it is away. [Dir.Preview] therefore places the first successful attempt. If
// another attempt is placed later, the first one moves back, because a launcher that takes over may still choose it.
//
// The results and their records are on the disk, and every operation may be repeated. A hub can thus be killed at any
// moment, and its replacement continues. Only the newest job can write, because [Open] removes the other jobs' parts.
package outdir

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Names in an output directory.
const (
	partName     = ".zorilla-part"
	runsName     = "runs"
	replacedName = "replaced"
	workerPrefix = "worker-"
	taskPrefix   = "task-"
)

// Errors that callers branch on. An error of the disk matches [staging.ErrDestination].
var (
	ErrOccupied = errors.New("the directory is not empty")
	ErrMissing  = errors.New("the results were moved or removed before the run had recorded them")
	ErrUnplaced = errors.New("some results could not be renamed, and remain in the folder " + partName)
)

// A Dir is the output directory of one job. It is safe for concurrent use.
type Dir struct {
	Path string
	Run  string
	// IsWanted reports whether the launcher downloads a file of a set of results.
	IsWanted func(name string) bool

	root     *os.Root
	part     string // the job's temporary directory, below root
	sweep    bool
	umask    disk.Umask // for everything in the directory
	jobUmask disk.Umask // under which the results were created
	accepted glob.List

	syncTrees func(...string) error

	storing singleflight.Group // by the directory of the set

	placing  sync.Mutex
	unplaced map[string]bool // the names to which the disk has refused to move results
}

// Open creates or opens the output directory of a job. No other Dir may be open for that job. The function
// syncTrees is like [disk.SyncTrees].
func Open(job wire.JobID, m *wire.OpenOut, umask disk.Umask, syncTrees func(...string) error) (_ *Dir, err error) {
	wanted, err := glob.ParseList(m.Wanted)
	if err != nil {
		return nil, err
	}
	accepted, err := glob.ParseList(m.Accepted)
	if err != nil {
		return nil, err
	}
	d := &Dir{
		Path:      m.Path,
		Run:       m.Runs[0],
		IsWanted:  staging.LogsAnd(wanted, m.Sweep),
		part:      path.Join(partName, job.Short()),
		sweep:     m.Sweep,
		syncTrees: syncTrees,
		umask:     umask,
		jobUmask:  disk.Umask(m.Umask),
		accepted:  accepted.Anchored(),
		unplaced:  make(map[string]bool),
	}

	if err := d.umask.MkdirAll(disk.Paths{}, m.Path, 0o777); err != nil {
		return nil, staging.DestinationError(err)
	}
	if d.root, err = os.OpenRoot(m.Path); err != nil {
		return nil, staging.DestinationError(err)
	}
	if err = d.claim(m.Runs); err == nil {
		err = destinationError(d.createPart())
	}
	if err != nil {
		d.root.Close()
		return nil, err
	}
	return d, nil
}

// claim marks the directory as that of the job's run. It must be empty, or have the mark of one of the given runs.
func (d *Dir) claim(runs []string) error {
	entries, err := d.count(".", 1)
	if err != nil {
		return staging.DestinationError(err)
	}
	isOurs := slices.ContainsFunc(runs, func(run string) bool { return d.exists(path.Join(runsName, run)) })
	if entries > 0 && !isOurs {
		return ErrOccupied
	}

	// The mark comes last, so that the replacement of a killed hub moves the rest, and never this run's results.
	mark := path.Join(runsName, d.Run)
	if isOurs && !d.sweep && !d.exists(mark) {
		if err := d.setWorkersAside(); err != nil {
			return staging.DestinationError(err)
		}
	}
	if err := d.umask.MkdirAll(d.root, mark, 0o777); err != nil {
		return staging.DestinationError(err)
	}
	if marks, _ := d.count(runsName, 2); !isOurs && marks > 1 { // another run has started at the same moment
		d.root.Remove(mark)
		d.root.Remove(runsName) // succeeds if the other run has given up too
		return ErrOccupied
	}
	return nil
}

// setWorkersAside moves the results of an earlier run of a single command to replaced/. Otherwise a worker that
// delivers nothing would seem to have the old results, with the logs of the new run.
func (d *Dir) setWorkersAside() error {
	workers, err := fs.Glob(d.root.FS(), workerPrefix+"*")
	workers = slices.DeleteFunc(workers, func(name string) bool { return !staging.IsWorkerName(name) })
	if err != nil || len(workers) == 0 {
		return err
	}

	aside := path.Join(replacedName, "before-"+d.Run)
	if err := d.umask.MkdirAll(d.root, aside, 0o777); err != nil {
		return err
	}
	for _, name := range workers {
		if err := d.root.Rename(name, path.Join(aside, name)); err != nil {
			return err
		}
	}
	return d.sync(aside, replacedName, ".")
}

// createPart creates the job's temporary directories, and removes the incomplete downloads of an earlier hub.
func (d *Dir) createPart() error {
	if _, err := d.root.Readlink(partName); err == nil { // a link would make the user's files temporary
		if err := d.root.Remove(partName); err != nil {
			return err
		}
	}
	if err := disk.RemoveBelow(d.root, path.Join(d.part, "tmp")); err != nil {
		return err
	}
	for _, name := range []string{"tmp", "sets", "placed"} {
		if err := d.root.MkdirAll(path.Join(d.part, name), 0o700); err != nil {
			return err
		}
	}
	if err := d.removeOtherParts(); err != nil {
		return err
	}

	disk.Sync(filepath.Dir(d.Path)) //nolint:errcheck // the parent need not be readable
	return d.sync(d.part, partName, runsName, ".")
}

// removeOtherParts removes the temporary directories of earlier passes and runs. Their pilots may still be delivering,
// and must not replace the results of this job.
func (d *Dir) removeOtherParts() error {
	parts, err := fs.ReadDir(d.root.FS(), partName)
	if err != nil {
		return err
	}
	for _, e := range parts {
		part := path.Join(partName, e.Name())
		tmp := d.tempName()
		if part == d.part {
			continue
		}
		if err := d.root.Rename(part, tmp); err != nil {
			return err
		}
		disk.RemoveBelow(d.root, tmp) //nolint:errcheck // End removes a leftover
	}
	return nil
}

// count returns the number of entries in a directory, up to limit.
func (d *Dir) count(dir string, limit int) (int, error) {
	f, err := d.root.Open(dir)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	names, err := f.Readdirnames(limit)
	if err == io.EOF {
		err = nil
	}
	return len(names), err
}

func (d *Dir) exists(name string) bool {
	_, err := d.root.Lstat(name)
	return err == nil
}

// sync writes single files and directories to the disk.
func (d *Dir) sync(names ...string) error {
	for _, name := range names {
		f, err := d.root.Open(name)
		if err != nil {
			return err
		}
		if err := errors.Join(disk.SyncFile(f), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// tempName returns an unused path in the job's temporary directory.
func (d *Dir) tempName() string { return path.Join(d.part, "tmp", rand.Text()) }

// setDir returns the directory of a stored set. Workers may have equal files, so their ranks tell them apart.
func (d *Dir) setDir(set *wire.OutSet) string {
	key := fmt.Sprintf("%x-%x", set.Root[:16], set.Times[:16])
	if !d.sweep {
		key += "-" + indexName(set.Units[0].Index)
	}
	return path.Join(d.part, "sets", key)
}

func indexName(index uint32) string { return strconv.FormatUint(uint64(index), 10) }

// Has reports whether a set is stored.
func (d *Dir) Has(set *wire.OutSet) bool { return d.exists(d.setDir(set)) }

// Store downloads a set with the request that source returns, unless it is stored already, and syncs it. From a source
// that is not trusted it accepts no code. It returns the paths in the set that it has left out for that reason.
func (d *Dir) Store(ctx context.Context, set *wire.OutSet, trusted bool, source func() staging.Request) (withheld []string, err error) {
	dir := d.setDir(set)
	_, err, _ = d.storing.Do(dir, func() (any, error) {
		if d.exists(dir) {
			return nil, nil
		}
		tmp := d.tempName()
		defer disk.RemoveBelow(d.root, tmp) //nolint:errcheck // End removes a leftover
		if err := d.downloadSet(ctx, set, trusted, source(), tmp); err != nil {
			return nil, err
		}
		return nil, destinationError(d.root.Rename(tmp, dir))
	})
	if err != nil {
		return nil, err
	}

	if err := d.sync(path.Dir(dir)); err != nil {
		return nil, staging.DestinationError(err)
	}
	withheld, err = d.readWithheld(dir)
	return withheld, destinationError(err)
}

// downloadSet creates and syncs the directory dir, with the contents of a stored set.
func (d *Dir) downloadSet(ctx context.Context, set *wire.OutSet, trusted bool, source staging.Request, dir string) error {
	files := path.Join(dir, "files")
	if err := d.root.MkdirAll(files, 0o700); err != nil {
		return staging.DestinationError(err)
	}

	download := staging.Gathered{Nested: true}
	if !d.sweep {
		download = staging.Gathered{TopName: staging.ResultName}
		files = path.Join(files, indexName(set.Units[0].Index))
		if err := d.umask.Mkdir(d.root, files, 0o777); err != nil {
			return staging.DestinationError(err)
		}
	}
	source.Set = staging.Name{Root: set.Root, Times: set.Times}
	if err := d.download(ctx, &download, source, files); err != nil {
		return err
	}

	if !trusted {
		if err := d.withholdCode(files, dir); err != nil {
			return staging.DestinationError(err)
		}
	}
	if d.sweep {
		if err := d.unpackLogs(files); err != nil {
			return err
		}
	}
	return destinationError(d.syncTrees(filepath.Join(d.Path, dir)))
}

// download writes the files of a request to an empty directory.
func (d *Dir) download(ctx context.Context, download *staging.Gathered, source staging.Request, dir string) error {
	if source.Set.Root.IsZero() {
		return nil
	}
	into, err := d.root.OpenRoot(dir)
	if err != nil {
		return staging.DestinationError(err)
	}
	defer into.Close()

	request := staging.ResultRequest{Request: source, Umask: d.jobUmask}
	if free, err := disk.Free(d.Path); err == nil {
		request.Room = max(free, 1)
	}
	_, err = download.Fetch(ctx, request, into)
	if err != nil || d.umask == d.jobUmask {
		return err
	}
	return destinationError(changeModes(into, disk.UmaskChange{From: d.jobUmask, To: d.umask}))
}

// changeModes applies a change to everything below root. It accepts a file system without modes.
func changeModes(root *os.Root, change disk.UmaskChange) error {
	return fs.WalkDir(disk.FS{Dir: root}, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." || e.Type() == fs.ModeSymlink {
			return err
		}
		info, err := root.Lstat(name)
		if err != nil {
			return err
		}

		err = root.Chmod(name, change.Apply(info.Mode())|info.Mode()&fs.ModeSetgid)
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) {
			return nil
		}
		return err
	})
}

// unpackLogs replaces the file with the short stdout and stderr of a bundle's tasks by files in their directories.
func (d *Dir) unpackLogs(dir string) error {
	name := path.Join(dir, sweep.PackName)
	pack, err := disk.FS{Dir: d.root}.OpenRegular(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer d.root.Remove(name)
	defer pack.Close()

	tasks := 0
	for o, err := range sweep.Outputs(pack) {
		tasks++
		if err != nil {
			return err
		}
		if tasks > wire.MaxEnded {
			return fmt.Errorf("%w: the outputs of more than %d tasks in one bundle", wire.ErrInvalid, wire.MaxEnded)
		}

		task := path.Join(dir, indexName(o.Index))
		if err := d.umask.Mkdir(d.root, task, 0o777); err != nil && !errors.Is(err, fs.ErrExist) {
			return staging.DestinationError(err)
		}
		for stream, data := range map[string][]byte{"stdout": o.Stdout, "stderr": o.Stderr} {
			if file := path.Join(task, stream); !d.exists(file) { // a long output is a file already
				if err := d.umask.WriteFile(d.root, file, data); err != nil {
					return staging.DestinationError(err)
				}
			}
		}
	}
	return nil
}

// Place durably makes directories of a stored set the results of their tasks, or of their worker.
func (d *Dir) Place(set *wire.OutSet) error { return d.placeAll(set, true) }

// Preview is like Place, but skips the tasks for which the job has already placed results, even if those are gone.
func (d *Dir) Preview(set *wire.OutSet) error { return d.placeAll(set, false) }

func (d *Dir) placeAll(set *wire.OutSet, replace bool) error {
	files := path.Join(d.setDir(set), "files")
	changed := []string{".", files, path.Join(d.part, "placed")}
	for _, unit := range set.Units {
		name := workerPrefix + indexName(unit.Number)
		if d.sweep {
			name = taskPrefix + indexName(unit.Number)
		}

		failedName := path.Join(wire.OutFailedDir, name)
		if unit.Failed {
			name = failedName
			if err := d.umask.MkdirAll(d.root, wire.OutFailedDir, 0o777); err != nil {
				return staging.DestinationError(err)
			}
		}
		if err := d.place(path.Join(files, indexName(unit.Index)), name, replace); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if replace { // a pilot must not choose where a link leads
			if err := d.linkInputs(name, unit.Index, set.Links); err != nil {
				return staging.DestinationError(err)
			}
		}
		if replace && !unit.Failed && d.sweep {
			d.clearFailed(failedName)
		}
	}

	for _, dir := range []string{wire.OutFailedDir, replacedName} {
		if d.exists(dir) {
			changed = append(changed, dir)
		}
	}
	return destinationError(d.sync(changed...))
}

// linkInputs durably makes those links that belong to the unit with the given index, whose directory is dir. They
// replace only links.
func (d *Dir) linkInputs(dir string, index uint32, links []wire.OutLink) error {
	changed := make(map[string]bool)
	for _, link := range links {
		name := path.Join(dir, string(link.Path))
		if link.Index != index || tree.IsBelowLink(d.root, name) {
			continue
		}
		if info, err := d.root.Lstat(name); err == nil && info.Mode()&fs.ModeSymlink == 0 {
			continue
		}

		// Any other error means that the file system has no links, or has changed the directory's name. The results are
		// complete all the same.
		err := disk.ReplaceLink(d.root, name, string(link.Target))
		if errors.Is(disk.Error(err), disk.ErrFull) {
			return err
		}
		if err == nil {
			changed[path.Dir(name)] = true
		}
	}
	return d.sync(slices.Collect(maps.Keys(changed))...)
}

// clearFailed takes away the directory of a failed attempt, once its task has succeeded. After an error the directory
// stays, and is not among the results.
func (d *Dir) clearFailed(name string) {
	d.placing.Lock()
	defer d.placing.Unlock()
	if !d.exists(name) {
		return
	}

	trash := d.tempName()
	defer disk.RemoveBelow(d.root, trash) //nolint:errcheck // End removes a leftover
	if to, err := d.earlierPath(name, trash); err == nil {
		d.root.Rename(name, to) //nolint:errcheck // see above
	}
}

// earlierPath returns the path to which a directory moves when it is replaced. That is in replaced/, unless it is of
// a task that has failed and has only its output. Then it is trash.
func (d *Dir) earlierPath(name, trash string) (string, error) {
	entries, err := fs.ReadDir(d.root.FS(), name)
	isOther := func(e fs.DirEntry) bool { return e.Name() != "stdout" && e.Name() != "stderr" }
	hasOnlyOutput := err == nil && !slices.ContainsFunc(entries, isOther)
	if path.Dir(name) == wire.OutFailedDir && hasOnlyOutput {
		return trash, nil
	}

	base := path.Join(replacedName, flatName(name))
	to := base
	for n := 2; d.exists(to); n++ {
		to = base + "-" + strconv.Itoa(n)
	}
	return to, d.umask.MkdirAll(d.root, replacedName, 0o777)
}

// flatName turns failed/task-7 into failed-task-7.
func flatName(name string) string { return strings.ReplaceAll(name, "/", "-") }

// place moves the directory from to name, unless it is there already.
func (d *Dir) place(from, name string, replace bool) error {
	outdated := d.tempName()
	defer disk.RemoveBelow(d.root, outdated) //nolint:errcheck // End removes a leftover
	d.placing.Lock()
	defer d.placing.Unlock()

	record := path.Join(d.part, "placed", flatName(name))
	text, readErr := d.root.ReadFile(record)
	hasRecord := !errors.Is(readErr, fs.ErrNotExist)
	if hasRecord && readErr != nil {
		return staging.DestinationError(readErr)
	}

	origin := string(text)
	occupied := d.exists(name)
	wasPlaced := origin != "" && !d.exists(origin)
	isPlaced := wasPlaced && occupied
	mayBePlaced := hasRecord && origin == "" && occupied // a power cut can empty the record
	if !replace && (wasPlaced || mayBePlaced) {
		return nil
	}
	if isPlaced && origin == from {
		delete(d.unplaced, name)
		return nil
	}
	if info, err := d.root.Lstat(from); err != nil || !info.IsDir() {
		return ErrMissing
	}

	// The record is written while the name is free, so it never describes another directory.
	var err error
	earlier := outdated
	if isPlaced {
		err = d.root.Rename(name, origin)
	} else if occupied { // by the results of an earlier run
		earlier, err = d.earlierPath(name, outdated)
		if err == nil {
			err = d.root.Rename(name, earlier)
		}
	}
	if err == nil {
		err = d.root.WriteFile(record, []byte(from), 0o600)
	}
	if err == nil {
		err = d.root.Rename(from, name)
	}
	if err != nil && occupied && !isPlaced {
		d.root.Rename(earlier, name) //nolint:errcheck // the task must run again in any case
	}

	if err != nil {
		d.unplaced[name] = true
		return staging.DestinationError(err)
	}
	delete(d.unplaced, name)
	return nil
}

// End adds the records of the run, which source provides, and removes the temporary part. If the run has left nothing,
// the directory is empty afterwards. No other call may be in progress.
//
// If results could not be placed, End changes nothing, because the temporary part may have their only copy.
func (d *Dir) End(ctx context.Context, source staging.Request) error {
	if len(d.unplaced) > 0 {
		return ErrUnplaced
	}

	// Remove the unused results first, because the records may need their space.
	err := disk.RemoveBelow(d.root, partName)
	if err != nil {
		return staging.DestinationError(err)
	}

	if !source.Set.Root.IsZero() {
		err = d.addRecords(ctx, source)
		err = errors.Join(err, destinationError(disk.RemoveBelow(d.root, partName)))
	}
	d.root.Remove(wire.OutFailedDir) // fails if it has files
	if entries, _ := d.count(".", 2); entries == 1 {
		d.root.Remove(path.Join(runsName, d.Run)) // fails if it has files
		d.root.Remove(runsName)
	}
	return err
}

// addRecords downloads files, and moves each to its path in the directory.
func (d *Dir) addRecords(ctx context.Context, source staging.Request) error {
	tmp := d.tempName()
	if err := d.root.MkdirAll(tmp, 0o700); err != nil {
		return staging.DestinationError(err)
	}
	if err := d.download(ctx, new(staging.Gathered), source, tmp); err != nil {
		return err
	}
	if err := d.syncTrees(filepath.Join(d.Path, tmp)); err != nil {
		return staging.DestinationError(err)
	}

	var dirs []string
	err := fs.WalkDir(d.root.FS(), tmp, func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		to := path.Join(".", name[len(tmp):])
		if !e.IsDir() {
			return d.root.Rename(name, to)
		}
		if strings.HasPrefix(to, workerPrefix) && !d.exists(to) { // logs alone must not look like results
			return fs.SkipDir
		}
		dirs = append(dirs, to)
		return d.umask.MkdirAll(d.root, to, 0o777)
	})
	if err == nil {
		err = d.sync(dirs...)
	}
	return destinationError(err)
}

// Close closes the directory, and leaves its files as they are.
func (d *Dir) Close() { d.root.Close() }

func destinationError(err error) error {
	if err == nil {
		return nil
	}
	return staging.DestinationError(err)
}
