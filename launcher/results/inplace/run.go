package inplace

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Run is what must be known to put the results of a run in place. It is kept in the run's state
// directory for as long as there may be something left to do.
type Run struct {
	Out    string     // the output directory
	Umask  disk.Umask // of the command that asked for the results
	Layout project.Layout
	Own    map[string]project.Place // the file of --each from outside the project, by the directory of its task
	Each   map[string]string        // the path here of each task's file of --each, by the directory of the task

	Outputs  []string        // the globs of --output
	AllLocal bool            // no program of the run, or of earlier runs of its sweep, runs on another machine
	Local    map[string]bool // otherwise: the directories of the tasks and workers that ran on this machine

	// NoModes says that the file system shows every file as executable, as FAT and Windows shares do. [Begin] sets it.
	NoModes bool

	// [Run.NoteInputs] sets these.
	Sent   []uint64 // sorted hashes of the inputs' paths
	Loaded Loaded

	// Watched says that a program here waits for the files, and may take the last one that the job
	// wrote for its end. So they appear in the order in which they were written.
	// It is set for the jobs of "zorilla slurm", which trusts the sites with code.
	Watched bool

	// The start, of a sweep that of its first run: by the clock of the project's file system,
	// which may be a server's, and by that of this machine.
	Since, SinceHere time.Time

	Placed map[string]Placed // what earlier runs of the sweep have put in place, by its path here

	state string
	mu    *sync.Mutex // held by NoteInputs and by a Preview
}

// Placed is a file that was put in place while some tasks had failed.
type Placed struct {
	Done     string // the directory of a task that made it and will not run again; empty: there is none
	Size     int64
	Modified time.Time
}

// recordName is the file of a [Run]. It is no JSON, since names of files are any bytes.
const recordName = "inplace.gob"

// Begin notes in a run's state directory that it starts now, before its inputs are read. Earlier
// is the state directory of the run whose rest it does, if there is one.
func Begin(r Run, state, earlier string) (*Run, error) {
	info, err := os.Stat(r.Out) // it was written to a moment ago
	if err != nil {
		return nil, err
	}
	r.Out, r.mu = project.Real(r.Out), new(sync.Mutex)
	r.state, r.Since, r.SinceHere = state, changeTime(info), time.Now()
	if own, err := os.Stat(filepath.Join(r.Out, ".gitignore")); err == nil { // every output directory has it
		r.NoModes = own.Mode()&0o100 != 0
	}
	if earlier != "" {
		switch old, err := Open(earlier); {
		case err == nil:
			r.Since, r.SinceHere, r.Placed = old.Since, old.SinceHere, old.Placed
			r.Sent, r.Loaded, r.AllLocal = old.Sent, old.Loaded, r.AllLocal && old.AllLocal
			r.Each, r.Own = merged(old.Each, r.Each), merged(old.Own, r.Own)
			r.takeBackPreview(earlier)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	return &r, r.save()
}

// Resume is [Open] for a launcher that takes the run over.
func Resume(state string) (*Run, error) {
	r, err := Open(state)
	if err != nil {
		return nil, err
	}
	r.takeBackPreview(state)
	return r, r.save()
}

// merged returns the entries of two maps; those of b take precedence.
func merged[V any](a, b map[string]V) map[string]V {
	all := make(map[string]V)
	maps.Copy(all, a)
	maps.Copy(all, b)
	return all
}

// trustsAll reports whether all code in the results is put in place.
func (r *Run) trustsAll() bool { return r.AllLocal || r.Watched }

// StartsNow moves the start of a run that has waited, before its inputs are read.
func (r *Run) StartsNow() error {
	if err := os.Chtimes(r.Out, time.Time{}, time.Now()); err != nil {
		return err
	}
	info, err := os.Stat(r.Out)
	if err == nil {
		r.Since, r.SinceHere = changeTime(info), time.Now()
	}
	return err
}

// Open reads what a state directory has. The error matches [fs.ErrNotExist] when the run has
// nothing to put in place.
func Open(state string) (*Run, error) {
	f, err := os.Open(filepath.Join(state, recordName))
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

// save writes the record durably. A job of "zorilla slurm" has none, because nothing continues it.
func (r *Run) save() error {
	if r.Watched {
		return nil
	}
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(r); err != nil {
		return err
	}
	return disk.WriteFile(filepath.Join(r.state, recordName), b.Bytes(), 0o600)
}

// remember notes the files that are about to be put in place, for the run that repeats the tasks
// that failed.
func (r *Run) remember(list []*result, failed map[string]bool) error {
	if r.Placed == nil {
		r.Placed = make(map[string]Placed)
	}
	for _, f := range list {
		if !f.isFile() || f.edited || f.unseen {
			continue
		}
		p := Placed{Done: r.Placed[f.path].Done, Size: f.info.Size(), Modified: f.info.ModTime()}
		for _, c := range f.copies {
			if p.Done == "" && !failed[c.dir] {
				p.Done = c.dir
			}
		}
		r.Placed[f.path] = p
	}
	return r.save()
}

// edited reports whether somebody has changed a file here since the start.
func (r *Run) edited(path string, info fs.FileInfo) bool {
	if p, ok := r.Placed[path]; ok && p.Size == info.Size() && p.Modified.Equal(info.ModTime()) {
		return false
	}
	since, changed := r.Since, changeTime(info)
	if !within(r.Layout.Root, path) && r.SinceHere.Before(since) {
		since = r.SinceHere
	}
	if changed.Nanosecond() == 0 { // its file system counts seconds, FAT even pairs of them
		return !changed.Before(since.Truncate(2 * time.Second))
	}
	return changed.After(since)
}
