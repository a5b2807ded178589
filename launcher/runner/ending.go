package runner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// prepareEnd saves in the state directory the actions to take on this machine when the run ends: the
// --on-end command, and moving the results into place for "--out .".
func (j *jobRun) prepareEnd() (err error) {
	if isLaterPass(j) {
		return nil
	}
	earlier := ""
	if j.job.EarlierRun != "" {
		earlier = filepath.Join(filepath.Dir(j.dir), j.job.EarlierRun)
		err = record.InheritOnEnd(j.dir, earlier)
	}
	if err == nil && j.job.OnEnd != "" {
		err = record.SaveOnEnd(j.dir, j.job.OnEnd)
	}
	if err != nil || !j.job.InPlace {
		return err
	}
	if j.opts.Saved != nil {
		j.inPlace, err = inplace.Resume(j.dir)
		return err
	}
	dir, _ := record.SplitOut(j.out.Path)
	r := inplace.Run{
		Out:     j.out.Path,
		Dir:     project.Real(dir),
		Umask:   j.job.Umask,
		Watched: j.job.Submitted(),
		Layout:  project.Layout{Root: project.Real(dir)},
	}
	if j.job.Project != nil {
		r.Layout = j.job.Project.Files.Layout()
	}
	if j.job.Project != nil && j.sweep != nil {
		r.Own = j.sweep.ownPlaces(r.Layout.Root)
	}
	if j.sweep != nil {
		r.Each = j.sweep.ownSources()
	}
	r.Outputs = j.job.Outputs[min(len(j.job.Outputs), len(j.job.Live)):] // omit the --live globs that checkGlobs inserted
	r.AllLocal = !j.mayRunElsewhere()
	j.inPlace, err = inplace.Begin(r, j.dir, earlier)
	return err
}

// ownPlaces returns the --each files that are outside the project, keyed by the name of their task's
// directory.
func (s *sweepRun) ownPlaces(root string) map[string]project.Place {
	places := make(map[string]project.Place)
	for i := 0; len(s.files) > 0 && i < s.tasks.Count(); i++ {
		f := s.files[s.tasks.Values(i)[s.tasks.Each()]]
		if _, err := os.Lstat(filepath.Join(root, f.at)); err != nil {
			abs, _ := filepath.Abs(f.src)
			places[tasks.Name(s.tasks.Number(i))] = project.Place{At: f.at, Path: project.Real(abs)}
		}
	}
	return places
}

// ownSources returns the local paths of the --each files, keyed by the name of their task's directory.
func (s *sweepRun) ownSources() map[string]string {
	sources := make(map[string]string)
	for i := 0; len(s.files) > 0 && i < s.tasks.Count(); i++ {
		if f, ok := s.files[s.tasks.Values(i)[s.tasks.Each()]]; ok {
			abs, _ := filepath.Abs(f.src)
			sources[tasks.Name(s.tasks.Number(i))] = project.Real(abs)
		}
	}
	return sources
}

// localDirs returns the result directories of the tasks or workers that ran on this machine in this run.
// The workers of a parallel job can send each other files, so they count as local only if all of them ran
// here.
func (j *jobRun) localDirs() map[string]bool {
	local := sites.NamesOf(j.session.Sites(), func(s *sites.Site) bool { return !provision.IsRemote(s) })
	dirs := make(map[string]bool)
	if s := j.sweep; s != nil {
		for _, r := range s.run {
			for i := r.First; i < r.First+r.Count; i++ {
				dirs[j.dirOf(i)] = slices.Contains(local, s.dir.Row(int(i)).Site)
			}
		}
		return dirs
	}
	if j.job.Resume { // the pilots of the earlier launcher are unknown
		return nil
	}
	for _, pilot := range j.history.pilots {
		if !slices.Contains(local, pilot.Site) {
			return nil
		}
	}
	for rank := range j.job.Workers {
		dirs[record.WorkerName(rank)] = true
	}
	return dirs
}

// putInPlace moves the results to the paths where a local run of the program would have written them. It
// does nothing unless the job runs with "--out .".
func (j *jobRun) putInPlace() error {
	if j.inPlace == nil || j.out.Removed() {
		return nil
	}
	var failed map[string]bool
	if s := j.sweep; s != nil {
		var ended bool
		failed, ended = failedTasks(s.dir, s.tasks)
		if !ended {
			j.events.Emit(record.Warned{Text: hint.Add("result files are moved into place only after all tasks have ended", fmt.Sprintf("run zorilla rerun %s", j.name))})
			return nil
		}
	} else if j.sink != nil {
		failed = j.sink.UndeliveredDirs() // "zorilla gc" may add their results later
	}
	j.inPlace.Local = j.localDirs()
	err := j.inPlace.Put(failed, func(l inplace.Line) {
		if l.Warning {
			j.events.Emit(record.Warned{Text: l.Text})
		} else {
			j.events.Emit(record.Noted{Text: l.Text})
		}
	})
	if err != nil && !j.job.Unlisted {
		return hint.Errorf(err, "fix the problem, then run zorilla rerun %s", j.name)
	}
	return err
}

// failedTasks returns the names of the failed tasks' directories, if all tasks of a sweep have ended.
func failedTasks(dir *results.Dir, sweep *tasks.Sweep) (failed map[string]bool, ended bool) {
	if dir.Count(tasks.Waiting) > 0 {
		return nil, false
	}
	failed = make(map[string]bool)
	for i := range sweep.Count() {
		if dir.Row(i).State == tasks.Failed {
			failed[tasks.Name(sweep.Number(i))] = true
		}
	}
	return failed, true
}

// FinishInPlace moves into place the results that a run could not move, because it was killed or the disk was
// full. It reports false, and does nothing, if no such results remain or some tasks still have to run.
func FinishInPlace(run record.RunInfo, report func(inplace.Line)) (bool, error) {
	if run.Status.Discarded() {
		return false, nil
	}
	r, err := inplace.Open(run.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if request, err := workload.ReadSweep(run.Path); err == nil {
		out, err := record.OpenOut(r.Out, r.Umask) // locks the output directory against other runs
		if err != nil {
			return false, err
		}
		defer out.Close()
		dir, err := results.Open(r.Out, request.Spec.Earlier.Sweep, r.Umask)
		if err != nil {
			return false, err
		}
		if err := dir.Close(); err != nil || len(dir.Missing()) > 0 {
			return false, err
		}
		tidyFinished(out)
	} else if !errors.Is(err, workload.ErrNoSweep) {
		return false, err
	}
	return true, r.Put(nil, report)
}
