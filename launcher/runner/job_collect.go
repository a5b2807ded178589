package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging"
)

// A job may end while its sites have results that the launcher has not stored. It then keeps its entry in the session's
// keys, and the cleanup refuses to remove those results. "zorilla attach" takes the job over like one whose launcher was
// killed, and downloads the results in the ordinary way, but starts nothing. Its cleanup asks the sites again.
// Checkpoints that only a hub has are kept and downloaded in the same way.

// canAttachResults reports whether a later launcher may download a job's results. Those of other jobs are of use only to
// the program that has submitted them.
func canAttachResults(j *workload.Job) bool { return !j.Unlisted && j.Channel == "" }

// mayLackResults reports whether a site may have results of an ended job that the launcher has not stored.
func (j *jobRun) mayLackResults(end core.JobEnded) bool {
	if !canAttachResults(&j.job) {
		return false
	}
	if j.mayLackCheckpoints {
		return true
	}

	// The table of a rerun has the rows of the earlier run, so it does not show that the sweep has ended early.
	ranToEnd := end.Outcome == job.OK || end.Outcome == job.App || end.Outcome == job.Limit
	gaveUp := end.Reason.Code == wire.ReasonTasksFailed && end.Reason.Cause != nil
	if ranToEnd && !gaveUp && !j.run.HasUnstarted() {
		return j.outputs.HasLeftResults()
	}
	return j.job.Resume || j.handover.begun.Load()
}

// recordEnd removes an ended job from the session's keys, or marks it as ended if its sites may have results.
func (r *Runner) recordEnd(j *jobRun, end core.JobEnded) {
	if !j.mayLackResults(end) {
		r.forgetJob(j.name)
		return
	}

	var err error
	saved, isSaved := r.keys.Job(j.name)
	if !isSaved || saved.Job != j.jobID {
		saved, err = newSavedJob(j)
	}
	saved.Begun = true
	saved.Ended = cmp.Or(end.Outcome, job.Sites)
	if err == nil {
		err = r.keys.Add(j.name, saved)
	}
	if err != nil {
		j.events.Emit(record.ErrorWarning("", fmt.Errorf("cannot save the run for zorilla attach: %w", err)))
	}
}

// finishCheckpoints lets the hubs delete the checkpoints of an ended job, except those that the output directory may lack.
func (j *jobRun) finishCheckpoints(end core.JobEnded, stop Stopper) {
	var unfetched checkpoints.Unfetched
	if tracker := j.follower.Tracker(); tracker != nil {
		ctx := timing.Background(j.agent.System().Timers())
		hasFailedPrograms := end.Outcome == job.App || end.Outcome == job.Limit
		tracker.FetchLast(ctx, hasFailedPrograms && !j.mayLackResults(end), stop.Now)
		if hasFailedPrograms {
			j.leftCheckpoints = tracker.SitesHaveUnstored()
			j.mayLackCheckpoints = j.leftCheckpoints || tracker.SitesMayHaveUnlisted()
		}
		unfetched = tracker.Finish(ctx, j.mayLackResults(end))
	} else if j.job.Resume && len(j.job.Checkpoint) > 0 { // this launcher has asked no hub
		unfetched.Kept = j.session.EarlierHubs()
	}

	for _, name := range unfetched.Kept {
		text := "site " + name + " may have newer checkpoints than the output directory"
		if j.name == j.sessionID {
			text = hint.Add(text, "zorilla attach "+j.name+" downloads them")
		}
		j.events.Emit(record.Warned{Code: record.WarnCheckpointLost, Text: text})
	}

	if j.endedAs != "" {
		return // the launcher that has ended the job has reported the losses
	}
	for _, name := range unfetched.Lost {
		text := "newer checkpoints than those in the output directory may have been lost with the hub of site " + name
		j.events.Emit(record.Warned{Code: record.WarnCheckpointLost, Text: text})
	}
}

// silentAmong implements [checkpoints.Config.Silent].
func (r *Runner) silentAmong(ctx context.Context, peers []wire.Peer) map[wire.NodeID]bool {
	return queryNode(ctx, r.agent, func(n *core.Node) map[wire.NodeID]bool {
		silent := make(map[wire.NodeID]bool)
		for _, p := range peers {
			if n.IsSilent(p.ID) {
				silent[p.ID] = true
			}
		}
		return silent
	})
}

// custodyAt implements [checkpoints.Config.Custody].
func (r *Runner) custodyAt(name string) checkpoints.Custody {
	site := r.session.Site(name)
	if site == nil {
		return checkpoints.Custody{OnDisk: true} // the launcher has not reached the site, so no loss is known
	}
	return checkpoints.Custody{
		AtHub:            site.HasKeptHub(),
		OnDisk:           !site.Paid() && site.Risk() == "",
		HasEarlierPilots: site.HasEarlierPilots(),
	}
}

// continueAtSites undoes the mark of [Runner.recordEnd] for a job that the launcher has given up only because it could not
// reach the sites. Their hubs continue the job, and so may the next launcher.
func (r *Runner) continueAtSites(j *jobRun, end core.JobEnded) {
	saved, isSaved := r.keys.Job(j.name)

	// A job whose workers are all done has ended, also if an instance keeps running for a result that could not be stored.
	// A launcher that continued the job would never download that result. See TestAttachRetainsResultOnInstance.
	allWorkersDone := end.Reason.Code == wire.ReasonOutputIncomplete
	lostSites := end.Outcome == job.Sites && !allWorkersDone && r.session.AgentsLeft()
	sitesWorkAlone := saved.Sweep || j.job.Resume || r.session.SitesContinue()
	canContinue := j.handover.possible && j.endedAs == "" && sitesWorkAlone
	if !isSaved || !lostSites || !canContinue {
		return
	}

	saved.Ended = ""
	if err := r.keys.Add(j.name, saved); err != nil {
		r.log.Warn("cannot record that the job continues", "error", err)
	}
}

// forgetEndedJobs removes all jobs from the keys of a session that has been cleaned up, unless a site may have results.
func (r *Runner) forgetEndedJobs() {
	if r.session.ResultsLeft() {
		return
	}
	for _, run := range r.keys.Runs() {
		r.forgetJob(run)
	}
}

// submitEnded is [jobRun.submit] for a job that has ended under an earlier launcher.
func (j *jobRun) submitEnded(ctx context.Context) error {
	if err := j.siteOut.open(ctx); err != nil {
		return err
	}

	spec := j.spec(new(staging.Set))
	j.run.Specify(&spec)
	j.run.Restore(&spec)
	spec.Epoch = j.handover.keys.Epoch
	spec.OnlyCollects = true
	spec.Retries = 0 // a failed attempt is the last one
	spec.Managers = func(string) job.Terms { return job.Terms{} }
	return j.startPrimary(ctx, spec)
}

// Times for the download of the results of an ended job.
const (
	collectPoll = time.Second / 2

	// collectQuiet is how long the launcher waits for reports after the hubs have no more results. Pilots report theirs
	// when they hear of the new launcher.
	collectQuiet = 3 * time.Second

	// collectStall is how long the launcher waits for results that a hub has, but does not report.
	collectStall = 30 * time.Second

	// collectSilence is how long the launcher waits for a site that has neither answered nor failed.
	collectSilence = 10 * time.Minute
)

// offerBackoff paces the requests of [jobRun.waitAfterTakeOver]. Its pauses are shorter than a sweep's roll call.
var offerBackoff = backoff.Policy{First: collectPoll / 4, Max: 2 * time.Second}

// waitAfterTakeOver is [jobRun.wait] for a job whose earlier launcher was killed. It asks the hubs for the results that
// the earlier launcher had left at their sites, because their programs would otherwise run again.
// See TestAttachFindsUnstoredResult.
func (j *jobRun) waitAfterTakeOver(ctx context.Context, stop Stopper) (core.JobEnded, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	asking, cancel := context.WithCancel(ctx)
	defer cancel()

	wg.Go(func() {
		for pause := offerBackoff.First; backoff.Sleep(asking, pause); pause = offerBackoff.Next(pause) {
			if _, complete := j.session.CollectResults(asking, wire.ListHeld{Offer: j.jobID}); complete {
				return
			}
		}
	})
	return j.wait(ctx, stop)
}

// waitForResults is [jobRun.wait] for a job that has ended under an earlier launcher. If results are still missing when
// the sites have no more, the job ends as it did before.
func (j *jobRun) waitForResults(ctx context.Context, stop Stopper) (core.JobEnded, error) {
	wereListed := j.session.ListsResults()
	isReceiving := func() bool {
		tracker := j.follower.Tracker()
		return j.outputs.Receiving() || (tracker != nil && tracker.IsFetching())
	}
	ask := func(ctx context.Context, id wire.JobID) (int, bool) {
		bundles, complete := j.session.CollectResults(ctx, wire.ListHeld{Offer: id, HasEnded: true})
		if j.outputs.HasLeftResults() { // the count cannot reach 0
			return 0, complete
		}
		return bundles, complete
	}
	search := resultSearch{ask: ask, receiving: isReceiving}

	asking, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if search.run(asking, j.jobID) {
			j.primary.stop(job.Interrupted, false)
		}
	})
	end, err := j.wait(ctx, stop)
	cancel()
	wg.Wait()

	if !search.ended || end.Outcome != job.Interrupted {
		return end, err
	}

	tracker := j.follower.Tracker()
	hadResults := search.found || j.outputs.HasReceived() // a hub may deliver all its results before it is asked
	hadCheckpoints := tracker != nil && tracker.FoundAtHubs()
	failed := core.JobEnded{Outcome: job.Sites, Exit: job.ExitSites}
	switch {
	case j.session.EarlierFailure() != nil:
		return failed, j.session.EarlierFailure()
	case !search.complete:
		err := fmt.Errorf("a site has not listed its results for %s", format.FormatDuration(collectSilence))
		return failed, hint.Errorf(err, "try again with zorilla attach %s", j.name)
	case wereListed && !hadResults && !hadCheckpoints:
		return failed, errors.New("the results that the run had left at its sites are no longer there")
	case j.endedAs != job.Interrupted:
		return failed, errors.New("the run had ended before all its work was done")
	}
	return end, err
}

// A resultSearch polls the hubs for the results on their hosts, until none remain or the downloads stall.
type resultSearch struct {
	ask       func(context.Context, wire.JobID) (bundles int, complete bool) // see [session.Session.CollectResults]
	receiving func() bool                                                    // reports whether a download is in progress

	found    bool // some hub has had results
	complete bool // every site has answered the last poll, or has failed
	ended    bool // run has returned true
}

// run returns when the search has ended, or returns false if ctx ends first. Ending too early loses nothing that a hub
// has, because the cleanup asks again.
func (s *resultSearch) run(ctx context.Context, id wire.JobID) bool {
	var quiet time.Duration // counted in polls, because this machine may sleep
	for last := 0; !s.ended && backoff.Sleep(ctx, collectPoll); {
		bundles, complete := s.ask(ctx, id)
		s.found = s.found || bundles > 0

		quiet += collectPoll
		hasChanged := complete != s.complete || bundles != last
		if hasChanged || s.receiving() {
			quiet = 0
		}
		last = bundles
		s.complete = complete

		limit := collectQuiet
		switch {
		case !complete:
			limit = collectSilence
		case bundles > 0:
			limit = collectStall
		}
		s.ended = quiet >= limit
	}
	return s.ended
}
