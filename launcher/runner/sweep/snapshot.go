package sweep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// A snapshot holds the inputs of a sweep as they were when it began. It stays in the run's state directory until all
// tasks are done.
type snapshot struct {
	files inputs.SnapshotFiles
	data  *staging.InputSnapshot
	index *inputs.Index // set by freeze

	isLocal bool // see [inputs.Index].Local

	earlier      *inputs.Index // inputs of the run that is taken over or reused with --same; otherwise nil
	earlierFiles inputs.SnapshotFiles
	ownsEarlier  bool // earlierFiles is set, and no other copy of the project needs them
}

// openSnapshot opens the snapshot in the state directory dir. A sweep that is taken over, whose inputs are listed in
// saved, or one that is rerun with --same, uses the snapshot of the earlier run.
func openSnapshot(job *workload.Job, dir string, saved *inputs.Index, emit func(record.EventData)) (_ *snapshot, err error) {
	s := &snapshot{
		files:        inputs.SnapshotIn(dir, true),
		earlier:      saved,
		earlierFiles: inputs.SnapshotIn(earlierDir(job, dir), true),
		ownsEarlier:  job.EarlierRun != "" && !job.InCopy,
	}

	switch {
	case saved != nil: // the takeover uses the saved inputs
	case job.Resume: // the launcher was killed before it saved a snapshot, or its disk was full
		emit(record.Warned{Text: "the run has no copy of its inputs, so the remaining tasks get the current files"})
		os.Remove(s.files.Data)
	case job.Same:
		if s.earlier, err = s.earlierFiles.ReadIndex(); err == nil {
			err = linkOrMove(s.earlierFiles.Data, s.files.Data)
		}
		if errors.Is(err, stored.ErrNewer) {
			return nil, &inputs.UsageError{Err: fmt.Errorf("--same: %w", err)}
		}
		if err != nil {
			err = fmt.Errorf("--same: run %s has no saved copy of its input files", job.EarlierRun)
			return nil, &inputs.UsageError{Err: hint.Errorf(err, "remove --same to use the current files")}
		}
	}

	if s.earlier != nil {
		// Make the paths of the tasks' own files independent of this launcher's current directory.
		for _, own := range s.earlier.Own {
			for i, in := range own.Inputs {
				own.Inputs[i].Src = job.Path(in.Src)
			}
		}
	}

	if s.data, err = staging.OpenInputSnapshot(s.files.Data); err != nil {
		return nil, err
	}
	return s, nil
}

// earlierDir returns the state directory of the run that a job continues, given its own.
func earlierDir(job *workload.Job, dir string) string {
	return filepath.Join(filepath.Dir(dir), job.EarlierRun)
}

func linkOrMove(from, to string) error {
	if os.Link(from, to) == nil {
		return nil
	}
	return os.Rename(from, to) // the file system has no hard links
}

// freeze lists the inputs of all tasks, and returns the file set that every task gets. The built argument holds the
// files that this run has read. That is normally all files, with --same only the files that Zorilla adds, and nil in a
// take-over. CopyOwn is called for the tasks' own files, unless those of the earlier run are used.
func (s *snapshot) freeze(ctx context.Context, built *staging.Built, copyOwn func() (map[string]*inputs.OwnCopy, error)) (set *staging.Set, err error) {
	s.index = &inputs.Index{Local: s.isLocal}
	if built != nil {
		if s.index.Common, err = built.Entries(); err != nil {
			return nil, err
		}
	}

	if s.earlier == nil {
		s.index.Own, err = copyOwn()
		return built.Set, err
	}

	for _, e := range s.earlier.Common {
		if built == nil || !inputs.IsInternal(e.File.Path) {
			s.index.Common = append(s.index.Common, e)
		}
	}
	s.index.Own = s.earlier.Own
	return staging.Assemble(ctx, s.data, s.index.Common)
}

// freezeSiteInputs records the inputs that are stored at sites, or compares them with those of the earlier run. If one
// has changed, it returns the reason why no task can run.
func (s *snapshot) freezeSiteInputs(list []wire.SiteInput) (stale string) {
	if s.earlier == nil {
		s.index.SiteInputs = list
		return ""
	}

	s.index.SiteInputs = s.earlier.SiteInputs
	for _, in := range list {
		changed := func(was wire.SiteInput) bool { return was.Path == in.Path && was.Stamp.Digest != in.Stamp.Digest }
		if slices.ContainsFunc(s.earlier.SiteInputs, changed) {
			stale = fmt.Sprintf("input %s has changed at site %s since the run began", in.Path, in.Site)
		}
	}
	return stale
}

func (s *snapshot) save() error { return s.files.Save(s.data, s.index) }

// removeUnneeded removes the snapshots of this run and of the earlier run, if no later run can use them. The data must
// already be closed.
func (s *snapshot) removeUnneeded(allDone bool) (err error) {
	if _, unsaved := os.Stat(s.files.Index); unsaved != nil || allDone {
		err = s.files.Remove()
	}
	if s.ownsEarlier && allDone {
		err = errors.Join(err, s.earlierFiles.Remove())
	}
	return err
}
