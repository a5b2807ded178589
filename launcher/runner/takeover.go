package runner

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// A SavedJob is a sweep as its first launcher understood it. Reading the command again could give
// another job, or none, when the user has edited or removed files.
type SavedJob struct {
	Job workload.Job // without its Sweep and Record
	App runtimes.App

	inputs *snapshotIndex
}

// encodeSaved returns the job for [ReadSavedJob].
func (j *jobRun) encodeSaved() ([]byte, error) {
	saved := SavedJob{Job: j.job, App: j.app}
	saved.Job.Sweep, saved.Job.Record = nil, workload.SweepRecord{} // they have a file of their own
	saved.Job.Unsent, saved.Job.Remarks, saved.Job.Warnings = nil, nil, nil
	saved.Job.OnEnd = "" // it may hold a token, and has a file of its own
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(saved); err != nil {
		return nil, fmt.Errorf("state of the run: %w", err)
	}
	return b.Bytes(), nil
}

// ReadSavedJob returns the job of a sweep that can be taken over, with the inputs that it began
// with. The result is nil if the run has not saved them.
func ReadSavedJob(run record.RunInfo) *SavedJob {
	keys, err := record.ReadKeys(filepath.Join(filepath.Dir(run.Path), run.Owner()))
	if err != nil {
		return nil
	}
	saved := new(SavedJob)
	if gob.NewDecoder(bytes.NewReader(keys.Sweeps[run.Begun.Run].Command)).Decode(saved) != nil {
		return nil
	}
	if saved.inputs, err = readSnapshotIndex(filepath.Join(run.Path, snapshotIndexName)); err != nil {
		return nil
	}
	job := &saved.Job
	if job.Packages == nil {
		return saved
	}
	if now, err := job.PackagesFrom.Find(); err == nil && now != nil && now.Name() == job.Packages.Name() {
		job.Packages = now
		return saved
	}
	job.Packages.Delegate(func(_ context.Context, platform string, _ []string) error { // the cache has those of the platforms so far
		return fmt.Errorf("the packages have changed since the run began, and the earlier ones are not here for %s; restore the file that names them", platform)
	})
	return saved
}

// A takenRun is a sweep that an earlier launcher has begun.
type takenRun struct{ *jobRun }

// takeOver is [Run] for a sweep whose launcher was killed: see package resume.
func takeOver(ctx context.Context, cfg Config, job workload.Job, opts Options, stop Stopper) Result {
	var j takenRun
	of, id := cfg, job.Again
	if cfg.Killed != "" { // the session has a record of its own
		id, of.Events = cfg.Killed, func(e record.Event) {
			if _, end := e.Data.(record.RunEnded); !end {
				j.events.Emit(e.Data)
			}
		}
	}
	s := newSession(of)
	s.OneJob, s.ID, s.Resumed = true, wire.SessionID(id), job.Again
	j.jobRun = s.newJob(job, opts)
	j.name = job.Again
	if err := j.check(); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	notes := s.dedicate(j.jobRun, j.earlierSize())
	if err := j.open(func() error { return j.reopen(ctx) }); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	defer j.release()
	if cfg.Killed != "" {
		defer s.closeRecord()
	}
	j.announce(notes)
	j.enter()
	end, err := j.execute(s.Work, stop, func() (err error) {
		if err = s.start(); err == nil && cfg.Killed != "" { // sites that need the user name the session's run
			s.control, err = control.ServeRun(s.Run, control.RunActions{Cancel: j.cancel, Redial: s.Redial, Overlay: s.Overlay})
		}
		return err
	})
	switch {
	case ctx.Err() != nil && !j.isOver.Load(), end.Outcome == "":
		return j.leave(err)
	case len(s.Keys.Sweeps) > 1:
		return j.endBeforeOthers(end, err)
	}
	r := s.endWith(j.jobRun, end, err)
	if cfg.Killed != "" && !r.Resumable {
		s.tellEnd(nil)
	}
	return r
}

// earlierSize is what the earlier launcher has asked of queues.
func (j takenRun) earlierSize() sites.Needs {
	if k := j.session.config; k.Killed != "" {
		return k.Size.needs()
	}
	return j.job.Needs()
}

// reopen opens the records of the earlier launcher, and makes the job the one that it had.
func (j takenRun) reopen(ctx context.Context) (err error) {
	s := j.session
	if err := s.Open(ctx, j.out.Path); err != nil {
		return err
	}
	saved := s.Keys.Sweeps[j.name]
	j.jobID, j.job.Env, j.job.Stdin, j.job.StdinFrom = saved.Job, saved.Env, saved.Stdin, nil
	j.secret = saved.Secret
	j.record, j.events = s.Run, s.Events
	if j.words, err = largeWords(&j.job); err == nil && s.config.Killed != "" {
		if j.record, err = s.State.TakeOver(j.name); err == nil {
			j.events = record.NewEmitter(j.name, j.record.Journal, j.opts.Events)
		}
	}
	if err != nil {
		s.closeRecord()
		return err
	}
	return nil
}

// leave ends a launcher that has taken a run over and cannot, or is not to, finish it. The sites keep
// their results.
func (j takenRun) leave(err error) Result {
	j.left = true
	j.session.Leave()
	j.close()
	j.events.Close()
	if err == nil {
		return j.refuse(record.OutcomeInterrupted, record.ExitInterrupted, nil)
	}
	return j.refuse(record.OutcomeSites, record.ExitSites, err)
}

// endBeforeOthers ends a sweep of a killed session, and leaves the sites to its other sweeps.
func (j takenRun) endBeforeOthers(end core.JobEnded, err error) Result {
	s := j.session
	j.stop(record.OutcomeInterrupted, false) // unless it has ended
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for late := time.Now().Add(haltPatience); s.leads(j.jobID) && time.Now().Before(late); {
		<-tick.C
	}
	s.Leave()
	if j.left = end.Outcome == record.OutcomeSites; !j.left {
		s.ForgetSweep(j.name)
	}
	j.close()
	return j.conclude(end, err)
}
