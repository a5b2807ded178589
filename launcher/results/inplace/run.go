package inplace

import (
	"bytes"
	"cmp"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// A Run holds the information that is needed to put the results of a run in place. It is stored in the
// run's state directory for as long as results may remain to be applied.
type Run struct {
	Out    string     // the output directory
	Dir    string     // the directory in which the run was started; empty means the parent of Out
	Umask  disk.Umask // umask of the command that requested the results
	Layout project.Layout
	Own    map[string][]project.Place // each task's own files that are outside the project, by the task's directory
	Each   map[string][]string        // local paths of each task's own files, by the directory of the task

	// IsSweep is set if later runs may add results to Out. Such a run has a [project.SweepHistory].
	IsSweep    bool
	NamesFiles bool            // the values of the sweep can name files
	Unnamed    map[string]bool // directories of the tasks that are no longer part of the sweep; other tasks may replace their files

	// Unsuccessful has the directories of the tasks that have not succeeded. Of their files, only those that match
	// Logs are put in place. The caller sets it before each [Run.Put].
	Unsuccessful map[string]bool
	Logs         []string // patterns for the files to which a job script's output goes

	// Repeated has the directories of the tasks that run again. When such a task has succeeded, its earlier files
	// that it has not written again are taken back.
	Repeated map[string]bool

	// IsToRun reports whether the task with the given directory is to run, which replaces that directory. Only [Begin]
	// calls it.
	IsToRun func(dir string) bool

	// Inherited has the directories of the tasks that hold files of a run which the state directory does not know, or knows
	// only under other paths. Untraced has those of the first kind, whose files may be from anywhere. Begin sets both.
	Inherited, Untraced map[string]bool
	// Pending is the part of the sweep's history that applies to those files. Its Since is zero if the times of the
	// user's files have no meaning.
	Pending project.Pending

	Outputs  []string        // the globs of --return
	Live     []string        // the globs of --live, whose files are results too
	Appended []string        // patterns for the base names of the files to which the program appends
	AllLocal bool            // no program of the run, or of the known earlier runs of its sweep, runs on another machine
	Local    map[string]bool // if AllLocal is false: directories of the tasks and workers that ran on this machine

	PlacedList project.PlacedList // records the results for later runs, and lists those of earlier ones
	Sandboxed  bool               // the job is not trusted

	// NoModes reports that the file system does not record which files are executable. FAT and Windows shares show
	// every file as executable, and Windows none. [Begin] sets it.
	NoModes bool

	// [Run.NoteInputs] sets the following fields, which describe the run's inputs.
	Sent   []uint64 // sorted hashes of the inputs' paths
	Loaded Loaded

	Corrected []string // see [Run.NoteCorrected]

	// Watched reports that a local program waits for the files, and may treat the job's last file as the
	// sign that the job has ended. The files therefore appear in the order in which they were written.
	// Watched is set for the jobs of "zorilla slurm", which trusts the sites with code.
	Watched bool

	// Since and SinceHere are the start time of the run, or of the first run of a sweep. Since is on the
	// clock of the project's file system, which may be a server's. SinceHere is on this machine's clock.
	Since, SinceHere time.Time

	Placed map[string]project.SweepFile // files that earlier runs of the sweep put in place, by local path

	acceptsCode    bool     // see [Run.AcceptCode]
	unsentRemovals []string // see [Run.NoteUnsentRemovals]

	state string
	mu    *sync.Mutex // held by NoteInputs and NoteCorrected
}

// startDir returns the directory in which the run was started.
func (r *Run) startDir() string { return cmp.Or(r.Dir, filepath.Dir(r.Out)) }

// labelOf returns "zorilla-RUN" for the output directory of a run. It is a part of the names of the files
// that the run creates next to the user's files.
func labelOf(out string) string {
	return "zorilla-" + strings.TrimPrefix(filepath.Base(out), "zorilla-")
}

// recordName is the file that stores a [Run]. It uses gob rather than JSON, because file names can be
// arbitrary bytes.
const recordName = "inplace.gob"

// Begin records the start of a run in its state directory. It must be called before the run's inputs are
// read. If the run continues an earlier one, earlier is that run's state directory.
func Begin(r Run, state, earlier string) (*Run, error) {
	r.Out = project.Real(r.Out)
	r.state = state
	r.mu = new(sync.Mutex)
	if err := r.StartsNow(); err != nil {
		return nil, err
	}
	if own, err := os.Stat(filepath.Join(r.Out, ".gitignore")); err == nil { // every output directory has this file
		r.NoModes = own.Mode()&0o100 != 0 || !staging.HasModes
	}

	var old *Run
	if earlier != "" {
		var err error
		if old, err = Open(earlier); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	switch {
	case old == nil: // the run is the first, or the state directory has nothing about the earlier one
	case old.Out != r.Out:
		r.continueMoved(old)
	default:
		r.continueRun(old)
	}

	if r.IsSweep {
		if err := r.continueHistory(old); err != nil {
			return nil, err
		}
	}
	return &r, r.save()
}

// continueRun adopts the record of the earlier run, which had the same paths.
func (r *Run) continueRun(old *Run) {
	r.Since = old.Since
	r.SinceHere = old.SinceHere
	r.Placed = old.Placed
	r.Sent = old.Sent
	r.Loaded = old.Loaded
	r.AllLocal = r.AllLocal && old.AllLocal
	r.Corrected = old.Corrected
	r.Repeated = merged(old.Repeated, r.Repeated)
	r.Each = merged(old.Each, r.Each)
	r.Own = merged(old.Own, r.Own)
}

// continueMoved continues a run whose project was moved or copied since. The paths in its record no longer apply.
func (r *Run) continueMoved(old *Run) {
	r.AllLocal = r.AllLocal && old.AllLocal
	if !r.IsSweep { // for a sweep, see [Run.hasTimesSince]
		r.Since = old.Since
		r.SinceHere = old.SinceHere
	}
}

// merged returns the entries of two maps; those of b take precedence.
func merged[V any](a, b map[string]V) map[string]V {
	all := make(map[string]V)
	maps.Copy(all, a)
	maps.Copy(all, b)
	return all
}

// AcceptCode lets [Run.Put] apply code from other machines. That is not stored, so it does not extend to later runs.
func (r *Run) AcceptCode() { r.acceptsCode = true }

// NoteUnsentRemovals names the local files that the program's text removes, but that no worker has. [Run.Put] reports
// those that remain. It does not remove them, because the text is no proof. The list is not stored.
func (r *Run) NoteUnsentRemovals(files []string) { r.unsentRemovals = files }

// trustsAll reports whether all code in the results is put in place.
func (r *Run) trustsAll() bool { return (r.AllLocal && len(r.Untraced) == 0) || r.Watched }

// StartsNow sets the start time of the run. It must be called before the run's inputs are read.
//
// If the file system stores whole seconds, StartsNow waits until the next one begins. Otherwise a file that
// was written just before the run could not be told from one that is edited just after its start.
func (r *Run) StartsNow() error {
	first, err := r.fileSystemTime()
	now := first
	sameSecond := func() bool { return now.Nanosecond() == 0 && now.Equal(first) }
	for end := time.Now().Add(maxTickWait); err == nil && sameSecond() && time.Now().Before(end); {
		time.Sleep(tickPollInterval) //nolint:forbidigo // the clock may be a server's, so it can only be polled
		now, err = r.fileSystemTime()
	}
	r.Since = now
	r.SinceHere = time.Now()
	return err
}

// Timing of the wait for a file system's clock. FAT has the longest ticks, of two seconds.
const (
	maxTickWait      = 3 * time.Second
	tickPollInterval = 20 * time.Millisecond
)

// fileSystemTime returns the current time on the clock of the output directory's file system.
func (r *Run) fileSystemTime() (time.Time, error) {
	// Set both times, because exfat-fuse ignores a call that sets only one.
	now := time.Now()
	os.Chtimes(r.Out, now, now) //nolint:errcheck // some shares refuse this; an earlier time only makes more files count as edited
	info, err := os.Stat(r.Out)
	if err != nil {
		return time.Time{}, err
	}
	return changeTime(info), nil
}

// Open reads the Run that is stored in a state directory. The error matches [fs.ErrNotExist] if the run
// has nothing to put in place.
func Open(state string) (*Run, error) {
	f, _, err := disk.OpenMarked(filepath.Join(state, recordName), stored.InPlace)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r := &Run{state: state, mu: new(sync.Mutex)}
	if err := gob.NewDecoder(f).Decode(r); err != nil {
		return nil, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return r, nil
}

// save writes the Run durably to its state directory. It does nothing for a job of "zorilla slurm",
// because no later run continues such a job.
func (r *Run) save() error {
	if r.Watched {
		return nil
	}
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(r); err != nil {
		return err
	}
	return disk.WriteFile(filepath.Join(r.state, recordName), stored.Mark(b.Bytes(), stored.InPlace), 0o600)
}

// notePlaced adds the files in list to r.Placed, for the later runs of the sweep. Earlier has the results of other runs.
func (r *Run) notePlaced(list []*result, failed map[string]bool, earlier map[string]project.PlacedFile) {
	if r.Placed == nil {
		r.Placed = make(map[string]project.SweepFile)
	}
	for _, f := range list {
		if !f.isFile() || f.edited || f.unsent {
			continue
		}

		p, wasPlaced := r.Placed[f.path]
		if !wasPlaced {
			_, wasResult := earlier[f.path]
			p.WasUsers = f.old != nil && !wasResult
		}
		p.Size = f.info.Size()
		p.ModTime = f.info.ModTime().UnixNano()
		if r.IsSweep {
			p.Digest = f.digest()
		}
		p.Edited = false
		for _, c := range f.copies {
			if p.Done == "" && !failed[c.dir] {
				p.Done = c.dir
			}
		}
		r.Placed[f.path] = p
	}
}

// edited reports whether a local file has been changed since the start of the run.
func (r *Run) edited(path string, info fs.FileInfo) bool {
	since := r.Since
	if !disk.IsInside(r.Layout.Root, path) && r.SinceHere.Before(since) {
		since = r.SinceHere
	}
	return r.editedSince(since, path, info)
}

// editedSince reports whether a local file has been changed since a time, other than by the sweep.
func (r *Run) editedSince(since time.Time, path string, info fs.FileInfo) bool {
	if p, ok := r.Placed[path]; ok && p.Describes(path, info) {
		return p.Edited
	}
	changed := changeTime(info)
	switch {
	case changed.Nanosecond() != 0:
		return changed.After(since)
	case since.Nanosecond() != 0 || !disk.IsInside(r.Layout.Root, path): // another file system, with ticks of 1 s or 2 s
		return !changed.Before(since.Truncate(2 * time.Second))
	}
	return !changed.Before(since)
}
