package runner

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// prepareEnd saves in the state directory the actions to take on this machine when the run ends: the
// --on-end command, and moving the results into place for "--out .".
func (j *jobRun) prepareEnd() (err error) {
	if j.laterPass {
		return nil
	}

	earlier := ""
	if j.job.EarlierRun != "" {
		earlier = filepath.Join(filepath.Dir(j.dir), j.job.EarlierRun)
		err = record.InheritOnEnd(j.dir, earlier, j.job.InCopy)
	}
	if err == nil && j.job.OnEnd != "" {
		err = record.SaveOnEnd(j.dir, j.job.OnEnd)
	}
	if err != nil || !j.job.InPlace {
		return err
	}

	if j.opts.Resolved != nil {
		j.inPlace, err = inplace.Open(j.dir)
		return err
	}

	dir, _ := record.SplitOut(j.out.Path)
	r := inplace.Run{
		Out:        j.out.Path,
		Dir:        project.Real(dir),
		Umask:      j.job.Umask,
		Watched:    j.job.Submitted(),
		Layout:     project.Layout{Root: project.Real(dir)},
		PlacedList: j.job.PlacedList,
		Sandboxed:  j.job.Untrusted,
		Appended:   j.job.Appended,
	}
	if j.job.Project != nil {
		r.Layout = j.job.Project.Files.Layout()
	}
	j.results.AddPlaces(&r)
	r.Outputs = j.job.Outputs[min(len(j.job.Outputs), len(j.job.Live)):] // omit the --live globs that follow.CheckGlobs inserted
	r.Live = j.job.Outputs[:len(j.job.Outputs)-len(r.Outputs)]
	r.AllLocal = !j.mayRunElsewhere()
	j.inPlace, err = inplace.Begin(r, j.dir, earlier)
	return err
}

// putInPlace moves the results to the paths where a local run of the program would have written them. It
// does nothing unless the job runs with "--out .".
func (j *jobRun) putInPlace() error {
	if j.inPlace == nil || j.out.Removed() {
		return nil
	}

	local := sites.NamesOf(j.session.Sites(), func(s *sites.Site) bool { return !provision.IsRemote(s) })
	placement, ready := j.run.Placement(local)
	if !ready {
		j.events.Emit(record.Warned{Text: hint.Add("result files are moved into place only after all tasks have ended", "run zorilla rerun "+j.name)})
		return nil
	}

	j.inPlace.Local = placement.Local
	j.inPlace.Unsuccessful = placement.Unsuccessful
	if j.job.Project != nil {
		j.inPlace.NoteUnsentRemovals(j.job.Project.UnsentRemovals())
	}
	err := j.inPlace.Put(placement.Failed, func(l inplace.Line) {
		switch {
		case l.Substitute != nil && j.outputs != nil:
			j.outputs.Substitutes.Warn(*l.Substitute)
		case l.Warning:
			j.events.Emit(record.Warned{Text: l.Text})
		default:
			j.events.Emit(record.Noted{Text: l.Text})
		}
	})
	if err != nil && !j.job.Unlisted && !errors.Is(err, inplace.ErrConflict) {
		return hint.Errorf(err, "%s, then run zorilla rerun %s", record.DiskAdvice(err), j.name)
	}
	if j.outputs != nil && !j.inPlace.Watched {
		err = errors.Join(err, j.outputs.LostLinks())
	}
	return err
}

// decline returns the result of a job that does not start because of err. That is a usage error, except for a disk
// that fails and for a rerun that has nothing to run.
func (j *jobRun) decline(err error) Result {
	if errno.Is(err, syscall.EIO, syscall.ENOSPC, syscall.EDQUOT) {
		err = hint.Errorf(err, "%s, and repeat the command", record.DiskAdvice(err))
		return j.refuse(record.OutcomeSites, record.ExitSites, err)
	}

	emit := func(data record.EventData) {
		if j.opts.Events != nil {
			j.opts.Events(record.Event{Time: time.Now(), Run: j.name, Data: data})
		}
	}
	if outdated, ok := errors.AsType[*kind.OutdatedError](err); ok {
		emit(outdated.Warning)
	}
	idle, isIdle := errors.AsType[*kind.IdleError](err)
	if !isIdle {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}

	for _, text := range idle.Notes {
		emit(record.Noted{Text: text})
	}
	for _, text := range idle.WouldRun {
		emit(record.Noted{Text: text, Code: record.NoteWouldRun})
	}
	for _, w := range idle.Warnings {
		emit(w)
	}

	if conflicts := j.job.Conflicts; len(conflicts) > 0 {
		return j.refuse(record.OutcomeSites, record.ExitSites, errors.Join(err, conflicts.Err()))
	}
	emit(record.Noted{Text: err.Error()})
	if idle.HasCancelled {
		return j.refuse(record.OutcomeCancelled, record.ExitCancelled, nil)
	}
	return j.refuse(record.OutcomeOK, 0, nil)
}

// FinishInPlace moves into place the results that a run could not move, because of a conflict, a crash or a full
// disk. It reports false, and does nothing, if no such results remain or some tasks still have to run.
//
// If acceptsCode is set, it also moves the withheld code of the tasks that have succeeded, even if others have to run.
func FinishInPlace(run record.RunInfo, acceptsCode bool, report func(inplace.Line)) (bool, error) {
	if run.Status.Discarded() {
		return false, nil
	}
	r, err := inplace.Open(run.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}

	var mayRunAgain map[string]bool
	if request, err := workload.ReadSweep(run); err == nil {
		out, err := record.OpenOut(r.Out, r.Umask) // locks the output directory against other runs
		if err != nil {
			return false, err
		}
		defer out.Close()

		dir, err := results.Open(out, request.Spec.Earlier.Sweep)
		if err != nil {
			return false, err
		}
		err = dir.Close()
		for _, text := range dir.TakeNotes() {
			report(inplace.Line{Text: text})
		}
		if err != nil && !results.IsStale(err) {
			return false, err
		}
		hasTasksToRun := len(dir.Missing()) > 0
		if hasTasksToRun && !acceptsCode {
			return false, nil
		}
		r.Unsuccessful = dir.Unsuccessful()
		if hasTasksToRun {
			mayRunAgain = r.Unsuccessful
		} else if dir.Count(tasks.Skipped)+dir.Count(tasks.Cancelled) == 0 { // such a task may still continue from its checkpoint
			follow.TidyFinished(out)
		}
	} else if !errors.Is(err, workload.ErrNoSweep) {
		return false, err
	}
	if acceptsCode {
		r.AcceptCode()
	}
	return true, r.Put(mayRunAgain, report)
}
