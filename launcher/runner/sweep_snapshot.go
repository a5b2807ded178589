package runner

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The snapshot of a job's inputs outlives the launcher, for attach and for rerun --same. It consists of
// these two files in the run's state directory. Those of a sweep are removed when all tasks are done.
const (
	snapshotDataName  = "inputs.data" // a [staging.InputSnapshot]
	snapshotIndexName = "inputs.gob"  // a [snapshotIndex]; not JSON, because file names may contain any bytes
)

// snapshotPath returns the path of a file of the snapshot. Only a sweep can be rerun, so the files of other jobs have
// the prefix that makes zorilla gc remove them.
func snapshotPath(dir, name string, sweep bool) string {
	if !sweep {
		name = record.SavedPrefix + name
	}
	return filepath.Join(dir, name)
}

// saveAfter is how long a job runs before its state is written to disk, unless it is a sweep that can be taken over.
// The delay spares short, successful jobs the wait for the disk.
const saveAfter = time.Second

// A snapshotIndex lists the inputs of a job as they were when the job began.
type snapshotIndex struct {
	Common []staging.Entry     // the files that all tasks get
	Own    map[string]*ownCopy // the files that only some tasks get, by the --each value that names them

	SiteInputs []wire.SiteInput // the inputs that are stored at sites; they are not copied, but their digests reveal a change
}

// openSnapshot opens the snapshot of the inputs. A sweep that is taken over, or rerun with --same, uses
// the snapshot of the earlier run.
func (s *sweepRun) openSnapshot() (*staging.InputSnapshot, error) {
	j := s.j
	data := filepath.Join(j.dir, snapshotDataName)
	switch {
	case j.opts.Saved != nil:
		s.earlier = j.opts.Saved.inputs
	case j.job.Resume: // the launcher was killed before it saved a snapshot, or its disk was full
		j.events.Emit(record.Warned{Text: "the run has no copy of its inputs, so the remaining tasks get the current files"})
		os.Remove(data)
	case j.job.Same:
		earlier := filepath.Join(filepath.Dir(j.dir), j.job.EarlierRun)
		var err error
		if s.earlier, err = readSnapshotIndex(filepath.Join(earlier, snapshotIndexName)); err == nil {
			err = linkOrMove(filepath.Join(earlier, snapshotDataName), data)
		}
		if err != nil {
			return nil, &usageError{hint.Errorf(fmt.Errorf("--same: run %s has no saved copy of its input files", j.job.EarlierRun),
				"remove --same to use the current files")}
		}
	}
	if s.earlier != nil {
		s.earlier.locate(&j.job)
	}
	return staging.OpenInputSnapshot(data)
}

// locate makes the paths of the files of --each independent of this launcher's current directory.
func (index *snapshotIndex) locate(job *workload.Job) {
	for _, own := range index.Own {
		for i, in := range own.Inputs {
			own.Inputs[i].Src = job.Path(in.Src)
		}
	}
}

func linkOrMove(from, to string) error {
	if os.Link(from, to) == nil {
		return nil
	}
	return os.Rename(from, to) // the file system has no hard links
}

func readSnapshotIndex(path string) (*snapshotIndex, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	saved := new(snapshotIndex)
	if err := gob.NewDecoder(f).Decode(saved); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return saved, nil
}

// freeze takes the snapshot of the inputs of all tasks, and returns the file set that every task gets. The
// built argument holds the files that this run has read. That is normally all files, with --same only the
// files that Zorilla adds, and nil in a take-over.
func (s *sweepRun) freeze(ctx context.Context, built *staging.Built) (set *staging.Set, err error) {
	saved := new(snapshotIndex)
	if built != nil {
		set = built.Set
		if saved.Common, err = built.Entries(); err != nil {
			return nil, err
		}
	}
	if s.earlier == nil {
		saved.Own, err = s.copyOwnFiles(ctx)
	} else {
		for _, e := range s.earlier.Common {
			if built == nil || !slices.Contains(internalFiles, e.File.Path) {
				saved.Common = append(saved.Common, e)
			}
		}
		saved.Own = s.earlier.Own
		set, err = staging.Assemble(ctx, s.j.snapshot, saved.Common)
	}
	if err != nil {
		return nil, err
	}
	s.snapshot = saved
	if err := s.compare(set); err != nil {
		s.j.log.Warn("cannot determine which input files have changed", "error", err)
	}
	return set, nil
}

// freezeSiteInputs records the inputs that are stored at sites, or compares them with those of the earlier
// run. Then it starts saving the state of the sweep in the background.
func (s *sweepRun) freezeSiteInputs(inputs []wire.SiteInput) {
	if s.snapshot == nil { // there is no snapshot yet for a job from Zorilla's sbatch, whose files are read when it starts
		return
	}
	s.snapshot.SiteInputs = inputs
	if old := s.earlier; old != nil {
		s.snapshot.SiteInputs = old.SiteInputs
		for _, in := range inputs {
			changed := func(was wire.SiteInput) bool { return was.Path == in.Path && was.Root != in.Root }
			if slices.ContainsFunc(old.SiteInputs, changed) {
				s.stale = fmt.Sprintf("input %s has changed at site %s since the run began", in.Path, in.Site)
			}
		}
	}
	if !s.j.job.Unlisted {
		s.j.saving.Go(s.saveState)
	}
}

// saveState writes and syncs the files in the state directory that attach and rerun need. It runs
// concurrently with the start of the tasks.
func (s *sweepRun) saveState() {
	if !s.j.canBeTakenOver() {
		select {
		case <-time.After(saveAfter):
		case <-s.closed:
		}
	}
	if s.allDone() {
		return
	}
	if err := s.j.saveSnapshot(s.snapshot); err != nil {
		s.j.log.Warn("cannot save the state of the sweep", "error", err)
	}
}

// saveSnapshot writes the snapshot of the inputs with its index, and syncs the job's state directory.
func (j *jobRun) saveSnapshot(index *snapshotIndex) error {
	var data bytes.Buffer
	err := errors.Join(j.snapshot.Flush(), gob.NewEncoder(&data).Encode(index))
	if err == nil {
		err = disk.WriteFile(snapshotPath(j.dir, snapshotIndexName, j.sweep != nil), data.Bytes(), 0o600)
	}
	return errors.Join(err, disk.SyncTrees(j.dir))
}

func (s *sweepRun) allDone() bool { return s.dir.Count(tasks.Done) == s.tasks.Count() }

// removeSnapshot removes the input snapshots of this run and of the earlier run, if no later run can use
// them. The snapshot must already be closed.
func (s *sweepRun) removeSnapshot() {
	var dirs []string
	if _, err := os.Stat(filepath.Join(s.j.dir, snapshotIndexName)); err != nil || s.allDone() {
		dirs = append(dirs, s.j.dir)
	}
	if s.j.job.EarlierRun != "" && s.allDone() {
		dirs = append(dirs, filepath.Join(filepath.Dir(s.j.dir), s.j.job.EarlierRun))
	}
	for _, dir := range dirs {
		for _, name := range []string{snapshotIndexName, snapshotDataName} {
			if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				s.j.log.Warn("cannot remove the input snapshot", "error", err)
			}
		}
	}
}
