package runner

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// RunJob runs a job concurrently with the session's other jobs, and returns when its results are on this
// machine.
func (r *Runner) RunJob(ctx context.Context, job workload.Job, opts Options, stop Stopper) Result {
	cfg := r.cfg
	cfg.Sites = slices.DeleteFunc(r.Sites(), func(s *sites.Site) bool {
		return !job.AllowsSite(s.Name) && !slices.Contains(job.HubOnly, s.Name)
	})
	j := newJobRun(&cfg, r.dir.Name, string(session.NewID()), job, opts)

	if !r.beginCall() {
		return j.refuse(record.OutcomeSites, record.ExitSites, fmt.Errorf("session %s is shutting down and accepts no more jobs", r.name()))
	}
	defer r.endCall()

	if err := stop.During(ctx, r.admit); err != nil {
		return j.refuse(record.OutcomeInterrupted, record.ExitInterrupted, nil)
	}
	defer func() { <-r.slots }()

	return runJob(ctx, j, sharedSession{r}, stop)
}

// A sharedSession is the [jobSession] for a session of [Up], which began before the job and outlives it.
type sharedSession struct{ runner *Runner }

func (s sharedSession) plan(j *jobRun) ([]record.Noted, error) {
	needs := j.job.Needs()
	if err := j.checkCapacity(s.runner.session.RequestsFor(needs)); err != nil {
		return nil, s.runner.addHint(err)
	}
	if s.runner.session.Enlarges(needs) {
		j.job.StartBytes = estimateStartBytes(j)
	}

	if paths := remotePaths(&j.job, j.cfg.Sites); len(paths) > 0 {
		text := fmt.Sprintf("every host of the session must have %s", shortlist.Of(paths, 3))
		j.job.Warnings = append(slices.Clip(j.job.Warnings), hint.Add(text, "to use only the hosts that do, add --new"))
	}
	if text := s.runner.session.SizeNote(needs, j.job.AllowsSite); text != "" {
		return []record.Noted{{Text: text}}, nil
	}
	return nil, nil
}

func (s sharedSession) openRecord(j *jobRun) error { return s.runner.createJobRecord(j) }

func (s sharedSession) start(context.Context, *jobRun) (*Runner, error) { return s.runner, nil }

func (sharedSession) entered(_ context.Context, r *Runner, _ *jobRun) { r.session.UpdateLimits() }

func (sharedSession) finish(_ context.Context, r *Runner, j *jobRun, end core.JobEnded, err error, stop Stopper) Result {
	j.finishCheckpoints(end, stop)
	r.remove(j)
	r.recordEnd(j, end)

	// Only the session's cleanup asks the sites, so mention their results only if there is a sign of some.
	missedSite := j.cutShort || end.TimedOut || end.Outcome == record.OutcomeSites
	hasLeftSome := j.outputs.HasLeftResults() || j.leftCheckpoints
	j.resumable = (missedSite || hasLeftSome) && j.mayLackResults(end)
	if j.resumable {
		if err := r.keys.Update(j.name, func(s *record.SavedJob) { s.Missed = true }); err != nil {
			r.log.Warn("cannot record that results are missing", "error", err)
		}
	}

	if err != nil && end.Outcome == record.OutcomeSites {
		err = r.addHint(err)
	}
	_, used := j.meter.Read(time.Now())
	r.events.Emit(record.JobCounted{Job: j.name, Used: used})
	result := j.conclude(end, err, sessionSummary{})

	hasStored := j.run.HasStored
	if !j.cutShort && !j.mayLackResults(end) && endedWithAllResults(end, &result.Report) {
		hasStored = func(*wire.HeldBundle) bool { return true }
	}
	r.session.NoteStored(j.jobID, hasStored)
	return result
}

// endedWithAllResults reports whether a job has run to its end, and all its pilots have delivered their results.
// [jobRun.mayLackResults] is not enough for that, because it is false for every job that cannot be attached.
func endedWithAllResults(end core.JobEnded, report *record.Report) bool {
	ranToEnd := end.Outcome == record.OutcomeOK || end.Outcome == record.OutcomeApp
	return ranToEnd && !end.TimedOut && !report.HasUndelivered()
}

// beginCall counts a call of RunJob. It reports false if the session is going down.
func (r *Runner) beginCall() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if closed(r.stopping) {
		return false
	}
	r.active++
	r.calls.Add(1)
	return true
}

func (r *Runner) endCall() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.active--
	r.lastUse = time.Now().Round(0)
	r.calls.Done()
}

// admit waits until the session has room for one more job.
func (r *Runner) admit(ctx context.Context) error {
	select {
	case r.slots <- struct{}{}:
		return nil
	case <-r.stopping:
	case <-ctx.Done():
	}
	return errInterrupted
}

// addHint appends a hint on how to run outside the session to err, an error that says why the session has
// no room for a job. It returns err unchanged if the session has no name.
func (r *Runner) addHint(err error) error {
	if r.cfg.Name == "" {
		return err
	}
	return hint.Errorf(err,
		"the job was submitted in session %s; add --new to start new machines, or end the session with zorilla down %s", r.cfg.Name, r.cfg.Name)
}

// createJobRecord creates a separate record for a job, so that ps, logs, attach, cancel and rerun can find
// the job. The resources that the job creates at sites are recorded in the session's ledger.
func (r *Runner) createJobRecord(j *jobRun) (err error) {
	parent := r.dir
	if j.job.Unlisted {
		j.record, err = parent.Inner(j.name)
	} else {
		begun := parent.Ledger.Header()
		begun.Session = begun.Run
		begun.Run = j.name
		begun.Name = ""
		begun.RunName = j.job.RunName
		begun.Labels = j.job.Labels()
		begun.Time = j.began
		begun.Command = j.job.CommandLine
		begun.First = r.state.FirstRunOf(j.job.EarlierRun, j.out.Path)
		begun.Dir = cmp.Or(j.job.Dir, begun.Dir)
		begun.Out = j.out.Path
		j.record, err = r.state.Create(begun)
	}
	if err != nil {
		return err
	}

	j.events = record.NewEmitter(j.name, j.record.Journal, j.opts.Events)
	return nil
}
