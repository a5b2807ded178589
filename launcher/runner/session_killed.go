package runner

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// killedSession returns the [jobSession] for a job whose launcher was killed. The argument shared is
// [Config.Killed]. The function abandon must cancel the context of [runJob].
func killedSession(shared string, abandon context.CancelFunc) jobSession {
	if shared == "" {
		return &killedDedicatedSession{takeOver{abandon: abandon}}
	}
	return &killedSharedSession{takeOver: takeOver{abandon: abandon}}
}

// A takeOver reopens the session of a killed launcher, whose hubs and pilots may still be running. It is the common
// part of the two kinds of killed session.
type takeOver struct {
	abandon context.CancelFunc // ends the take-over, and leaves the job running

	pilots session.Pilots // set by plan
	record *sessionRecord // set by reopen

	stopWatching func() error // set by entered; it returns the failed logins if they have ended the take-over
}

// reopen opens the session's record, which passes its events to the given function. It restores the identity of
// the job, and the sites that were added to the session.
func (t *takeOver) reopen(j *jobRun, events func(record.Event)) error {
	rec, added, err := reopenRecord(j.cfg, j.sessionID, j.name, events)
	if err != nil {
		return err
	}
	j.cfg.Sites = append(j.cfg.Sites, added...)

	saved := rec.keys.Jobs[j.name]
	j.jobID = saved.Job
	j.endedAs = saved.Ended
	j.job.Env = saved.Env
	j.job.Stdin = j.job.Path(saved.Stdin)
	j.job.StdinFrom = nil
	j.job.StreamsStdin = saved.StreamsStdin
	if saved.Workers > 0 {
		j.limit.Store(int64(saved.Workers))
		j.job.Workers = saved.Workers
	}
	j.largeArgs, err = inputs.LargeArguments(&j.job)
	if err != nil {
		rec.closeRecord(nil)
		return err
	}

	t.record = rec
	return nil
}

func (t *takeOver) start(ctx context.Context, j *jobRun) (*Runner, error) {
	return newRunner(ctx, *j.cfg, t.pilots, t.record, newJobTable())
}

// entered starts to watch the logins of a gang. Without any login, the gang would wait for the silent sites, and
// then give up their workers.
func (t *takeOver) entered(ctx context.Context, r *Runner, j *jobRun) {
	r.expectNoJobAfter(j)

	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	var loginErr error
	if j.plan.Traits().Stateful && j.endedAs == "" {
		watching.Go(func() {
			loginErr = r.awaitFailedLogins(ctx)
			if loginErr != nil {
				t.abandon()
			}
		})
	}

	t.stopWatching = func() error {
		cancel()
		watching.Wait()
		return loginErr
	}
}

// leaveIfAbandoned ends a take-over that was interrupted or has failed. The sites keep their results for the next
// launcher. It reports false if the job has ended.
func (t *takeOver) leaveIfAbandoned(ctx context.Context, r *Runner, j *jobRun, end core.JobEnded, err error) (Result, bool) {
	if r != nil {
		loginErr := t.stopWatching()
		canceled := ctx.Err() != nil && !j.primary.hasEnded.Load()
		hasEnded := !canceled && end.Outcome != ""
		if hasEnded && !r.wasOffline(ctx, j, end) {
			return Result{}, false
		}
		r.leave()
		err = cmp.Or(loginErr, err)
	}

	j.resumable = true
	j.events.Close()
	if err == nil {
		return j.refuse(record.OutcomeInterrupted, record.ExitInterrupted, nil), true
	}
	return j.refuse(record.OutcomeSites, record.ExitSites, err), true
}

// awaitFailedLogins waits until [Runner.failedLogins] returns an error, and returns that. It returns nil when ctx ends.
func (r *Runner) awaitFailedLogins(ctx context.Context) error {
	for backoff.Sleep(ctx, time.Second) {
		if err := r.failedLogins(ctx); err != nil {
			return err
		}
	}
	return nil
}

// failedLogins returns an error if every site of the earlier launcher has failed, and none of their nodes is connected.
func (r *Runner) failedLogins(ctx context.Context) error {
	peers := queryNode(ctx, r.agent, (*core.Node).Peers)
	if ctx.Err() != nil {
		return nil
	}

	var failures []error
	for _, name := range r.session.EarlierSites() {
		site := r.session.Site(name)
		connected := slices.ContainsFunc(peers, func(p wire.Peer) bool { return p.Site == name })
		if site == nil || site.Failure() == nil || connected {
			return nil
		}
		failures = append(failures, site.Failure())
	}
	return errors.Join(failures...)
}

// wasOffline reports whether a take-over has failed only because it could not reach any site. The job continues there.
// A cleanup would stop its tasks if the network returned meanwhile. See TestAttachWhileOffline.
func (r *Runner) wasOffline(ctx context.Context, j *jobRun, end core.JobEnded) bool {
	if j.endedAs != "" || end.Outcome != record.OutcomeSites {
		return false
	}
	err := r.failedLogins(ctx)
	return err != nil && gat.ClassOf(err) == gat.Transient
}

// A killedDedicatedSession is the [jobSession] for a job that had a [dedicatedSession].
type killedDedicatedSession struct{ takeOver }

func (s *killedDedicatedSession) plan(j *jobRun) ([]record.Noted, error) {
	s.pilots = dedicatedPilots(j)
	return provision.SizeNotes(j.cfg.Sites, s.pilots.Needs), nil
}

func (s *killedDedicatedSession) openRecord(j *jobRun) error {
	if err := s.reopen(j, j.opts.Events); err != nil {
		return err
	}
	s.pilots.Needs.Workers = j.job.Workers // the user may have changed -j
	j.events = s.record.events
	j.record = s.record.dir
	return nil
}

func (s *killedDedicatedSession) finish(ctx context.Context, r *Runner, j *jobRun, end core.JobEnded, err error, stop Stopper) Result {
	if result, ok := s.leaveIfAbandoned(ctx, r, j, end, err); ok {
		return result
	}

	leftovers := r.downAfter(j, end, stop)
	return j.conclude(end, err, sessionSummary{leftovers: leftovers, record: s.record.dir})
}

// A killedSharedSession is the [jobSession] for a job that ran in a [sharedSession]. The session and the job have
// separate records.
type killedSharedSession struct {
	takeOver
	server *control.Server // the session's control socket; set by start
}

func (s *killedSharedSession) plan(j *jobRun) ([]record.Noted, error) {
	s.pilots = pilotsFor(j)
	s.pilots.Needs = provision.NeedsAfterTakeOver(j.cfg.Request.Size, s.pilots.Needs)
	return provision.SizeNotes(j.cfg.Sites, s.pilots.Needs), nil
}

func (s *killedSharedSession) openRecord(j *jobRun) error {
	err := s.reopen(j, func(e record.Event) {
		switch d := e.Data.(type) {
		case record.RunEnded, record.Transferred: // these describe the whole session
		case record.SiteChanged:
			j.events.Emit(withoutCosts(d))
		default:
			j.events.Emit(d)
		}
	})
	if err != nil {
		return err
	}

	dir, err := s.record.state.TakeOver(j.name)
	if err != nil {
		s.record.closeRecord(nil)
		return err
	}
	j.record = dir
	j.events = record.NewEmitter(j.name, dir.Journal, j.opts.Events)
	return nil
}

// start also opens the session's control socket, because the message about a lost login names the session's run.
func (s *killedSharedSession) start(ctx context.Context, j *jobRun) (*Runner, error) {
	r, err := s.takeOver.start(ctx, j)
	if err != nil {
		return nil, err
	}

	s.server, err = r.serveControl(s.record.dir, "", j.cancel, nil)
	if err != nil {
		r.leave()
		return nil, err
	}
	return r, nil
}

func (s *killedSharedSession) finish(ctx context.Context, r *Runner, j *jobRun, end core.JobEnded, err error, stop Stopper) Result {
	defer s.record.closeRecord(s.server)
	if result, ok := s.leaveIfAbandoned(ctx, r, j, end, err); ok {
		return result
	}

	if s.record.keys.OthersContinue(j.name) {
		j.finishCheckpoints(end, stop)
		r.leaveAfter(j, end)
		return j.conclude(end, err, sessionSummary{})
	}

	leftovers := r.downAfter(j, end, stop)
	result := j.conclude(end, err, sessionSummary{leftovers: leftovers})
	if !result.Continues {
		s.record.emitEnd(nil)
	}
	return result
}

// leaveAfter ends one job of a killed session. It leaves the sites running for the session's other
// jobs.
func (r *Runner) leaveAfter(j *jobRun, end core.JobEnded) {
	j.primary.stop(record.OutcomeInterrupted, false) // has no effect if the job has ended
	ticker := timing.NewTicker(r.agent.Context(), 20*time.Millisecond)
	defer ticker.Stop()
	deadline := time.Now().Add(haltTimeout)
	for j.primary.hasJob() && time.Now().Before(deadline) {
		<-ticker.C
	}

	r.leave()
	r.recordEnd(j, end)
	r.continueAtSites(j, end)
	_, j.resumable = r.keys.Job(j.name)
}
