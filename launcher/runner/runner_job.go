package runner

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// RunJob runs a job in a session that stays, beside its other jobs, and returns when the results are
// home.
func (s *Runner) RunJob(ctx context.Context, job workload.Job, opts Options, stop Stopper) Result {
	j := s.newJob(job, opts)
	j.name = string(session.NewID())
	if !s.begin() {
		return j.refuse(record.OutcomeSites, record.ExitSites, fmt.Errorf("session %s goes down and takes no more jobs", s.Name))
	}
	defer s.end()
	if err := j.interruptible(ctx, stop, s.admit); err != nil {
		return j.refuse(record.OutcomeInterrupted, record.ExitInterrupted, nil)
	}
	defer func() { <-s.semaphore }()
	if err := j.check(); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	if err := sites.CapacityOf(j.job.Wanted(), s.Sites, nil).Err(); err != nil {
		return j.refuse(record.OutcomeSites, record.ExitSites, s.explain(err))
	}
	if err := j.open(j.recordBeside); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	defer j.release()
	if paths := j.remotePaths(); len(paths) > 0 {
		j.job.Warnings = append(slices.Clip(job.Warnings), fmt.Sprintf("every host of the session must have %s; with --new only those are used that do", some(paths)))
	}
	j.announce(nil)
	j.enter()
	for _, r := range s.Provisioned() {
		r.TellBound()
	}
	end, err := j.execute(ctx, stop, func() error { return s.moveStdin(j) })
	if err != nil && end.Outcome == record.OutcomeSites {
		err = s.explain(err)
	}
	j.close()
	s.ForgetSweep(j.name)
	_, used := j.meter.Read(time.Now())
	s.Events.Emit(record.JobCounted{Job: j.name, Used: used})
	return j.conclude(end, err)
}

// moveStdin gives a job the copy of the standard input that its command has made. The job may outlive that command.
func (s *Runner) moveStdin(j *jobRun) error {
	from := j.job.Stdin
	if dir, _ := s.State.SessionPath(s.Name); filepath.Dir(from) != dir {
		return nil
	}
	j.job.Stdin = j.stdinCopy()
	return os.Rename(from, j.job.Stdin)
}

// explain adds what to type to the reason why a job has no room.
func (s *Runner) explain(err error) error {
	if s.config.Name == "" {
		return err
	}
	return fmt.Errorf("%w\nthat is in session %s; --new takes other machines for one run, \"zorilla down %[2]s\" ends the session", err, s.Name)
}

// begin counts a call of RunJob, unless the session goes down.
func (s *Runner) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if closed(s.down.graceful) {
		return false
	}
	s.calls++
	s.running.Add(1)
	return true
}

func (s *Runner) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls--
	s.lastUse = time.Now().Round(0)
	s.running.Done()
}

// admit waits until the session has room for one more job.
func (s *Runner) admit(ctx context.Context) error {
	select {
	case s.semaphore <- struct{}{}:
		return nil
	case <-s.Stopping():
	case <-ctx.Done():
	}
	return errInterrupted
}

// recordBeside makes the record of a job of a session that stays. It is a run of its own, so that ps,
// logs, attach, cancel and rerun know it; what it makes at sites is in the session's ledger.
func (j *jobRun) recordBeside() (err error) {
	of := j.session.Run
	if j.job.Unlisted {
		j.record, err = of.Inner(j.name)
	} else {
		b := of.Ledger.Begun()
		b.Run, b.Session, b.Name, b.Time, b.Command, b.Dir, b.Out = j.name, b.Run, "", j.began, j.job.CommandLine, cmp.Or(j.job.Dir, b.Dir), j.out.Path
		j.record, err = j.session.State.Create(b)
	}
	if err == nil {
		j.events = record.NewEmitter(j.name, j.record.Journal, j.opts.Events)
	}
	return err
}

// countTasks tells the sites how much of a sweep is left.
func (j *jobRun) countTasks() {
	if s := j.sweep; s != nil && !j.session.OneJob {
		left := s.dir.Count(tasks.Waiting)
		if j.job.Again != "" { // the table shows the failures of the run before until they have run again
			left += s.dir.Count(tasks.Failed)
		}
		j.demand.Tasks(left)
	}
}
