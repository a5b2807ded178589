package provision

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// publish reports changes of the queue's state to the user and to the provisioner's [Observer].
func (l *queueLoop) publish(now time.Time) {
	d := l.d
	c := l.queue.Counts()
	hours := l.coreHours(now)
	growing := l.queue.MayGrow() || l.withholdsFailure()
	failure := l.takeFailure()

	d.outlook.Store(int32(l.queue.Outlook()))
	d.status.changeIfNew(func(s *record.SiteChanged) {
		s.Queued = c.Queued
		s.Held = c.Held
		s.Since = c.Since.Round(0)
		s.Start = c.Start.Round(0)
		reason := d.status.line(cmp.Or(c.Err, errors.New(c.Reason)))
		s.Reason = reason.Text()
		s.Hints = reason.Hints()
		s.CoreHours = coarse(s.CoreHours, hours, coreHoursStep)
		s.Estimated = l.queue.Meter.Estimated()

		if failure == nil {
			s.State = stateOfWorkingSite(s, c)
			return
		}
		if c.Up == 0 && !growing { // otherwise the remaining pilots continue
			s.State = record.SiteFailed
		}
		s.SetFailures(d.status.line(failure))
	})

	// Notify the observer last, so that the reason is available to a job that fails for lack of pilots.
	onlyAdds := l.isEnlarged() && l.hasOwnPilot()
	hasChanged := d.onlyAdds.Swap(onlyAdds) != onlyAdds
	if d.growing.Swap(growing) != growing || hasChanged {
		d.deps.Observer.Changed()
	}
}

// withholdsFailure reports whether a person's cancellation has left the site without jobs, but no work may be left for
// it. A launcher that returns may learn of a cancellation when the other pilots have finished the work and left. See
// TestCancellationAtNightIsNoFailure in package world.
func (l *queueLoop) withholdsFailure() bool {
	if l.reportedFailure || !errors.Is(l.queue.Err(), queue.ErrRevoked) {
		return false
	}
	awaitsReports := time.Now().Before(l.reportsDueAt)
	workMayBeDone := l.sleep.catchingUp || l.sleep.onlyDownloads || awaitsReports
	return workMayBeDone || !l.d.needed()
}

// takeFailure records the queue's error as the site's, and returns it. It returns nil if the queue has no error, if the
// error is withheld, or if an earlier call has returned it.
func (l *queueLoop) takeFailure() error {
	d := l.d
	err := l.queue.Err()
	isFailure := err != nil && !errors.Is(err, errDropped)
	if !isFailure || l.reportedFailure || l.withholdsFailure() {
		return nil
	}
	l.reportedFailure = true

	if errors.Is(err, queue.ErrRevoked) {
		err = hint.Errorf(err, "once you know why, %s", d.rerunAdvice())
	}
	err = gat.AtSite(d.Name(), err)
	d.update(func() { d.err = err })
	return err
}

// stateOfWorkingSite returns the next state of a site that has no new failure to report.
func stateOfWorkingSite(s *record.SiteChanged, c queue.Counts) record.SiteState {
	expectsPilots := c.Queued+c.Starting > 0 || c.Reason != ""
	isWaiting := c.Up == 0 && expectsPilots
	isStartingOrUp := s.State == record.SiteStarting || s.State == record.SiteUp
	if isWaiting && isStartingOrUp {
		return record.SiteQueued
	}

	// After a takeover, pilots can join a public hub before the login, which then sets the state to starting. Without
	// this, the site would keep that state for the rest of the run.
	if s.Up > 0 && s.State == record.SiteStarting {
		return record.SiteUp
	}
	return s.State
}

// publishCoreHours reports the core hours that the site's pilots have used, until the cleanup reports the
// final number.
func (l *queueLoop) publishCoreHours(now time.Time) {
	if !l.isActive() {
		return
	}
	hours := l.coreHours(now)
	l.d.status.changeIfNew(func(s *record.SiteChanged) { s.CoreHours = coarse(s.CoreHours, hours, coreHoursStep) })
}

// coreHours returns the core hours that the site's pilots have used until now.
func (l *queueLoop) coreHours(now time.Time) float64 {
	return rounded3(l.d.status.earlierHours + l.queue.Spent(now).Hours())
}

// rounded3 rounds x to three decimals.
func rounded3(x float64) float64 { return math.Round(x*1000) / 1000 }

// evictionTexts gives the scheduler's reasons in plain words.
var evictionTexts = map[gat.Eviction]string{
	gat.Preempted:  "preempted",
	gat.NodeFailed: "node failed",
	gat.Requeued:   "requeued by the scheduler, as when a job is preempted or its node failed",
}

// reportRevoked tells the user about jobs that a person has cancelled, and keeps clouds from taking their place.
// Otherwise an administrator's cancellation would turn free pilots into paid ones. See TestCancelledJobIsNotReplaced in
// package world.
func (l *queueLoop) reportRevoked(ids []gat.JobID) {
	d := l.d
	if l.queue.Err() == nil || l.withholdsFailure() { // otherwise publish reports the site's failure
		text := fmt.Sprintf("somebody has cancelled %s %s; cancelled pilots are not replaced", format.Plural(len(ids), "job"), shortlist.Of(jobTexts(ids), 5))
		d.cancelledWarnings.warn(d.status, d.log, record.WarnJobCancelled, text)
	}
	d.owner.stopRenting(fmt.Errorf("no instances are rented in place of the jobs that somebody has cancelled at site %s", d.Name()))
}

// reportLoss passes the scheduler's reason for lost pilots to the user, and to the sweeps that had tasks there.
func (l *queueLoop) reportLoss(loss queue.JobLoss) {
	cause := wire.Reason{Code: wire.ReasonKillsPilots}
	switch loss.Exceeded {
	case gat.MemoryLimit:
		cause.Code = wire.ReasonPilotMemory
	case gat.TimeLimit:
		cause.Code = wire.ReasonOutlastsPilots
	}

	warn := func() {
		l.d.lossWarnings.warn(l.d.status, l.d.log, "", fmt.Sprintf("job %s lost its pilot: %s", loss.ID, cause.Detail))
	}
	failedWithoutExit := loss.State == gat.Failed && loss.Exit < 0
	endedByScheduler := failedWithoutExit && loss.Reason != ""
	switch {
	case loss.Eviction != 0:
		cause.Detail = evictionTexts[loss.Eviction]
		warn()
	case loss.Exceeded != 0 || endedByScheduler:
		cause.Detail = loss.Reason
		warn()
	case loss.Exit > 0:
		cause.Detail = fmt.Sprintf("the scheduler reports exit status %d for job %s", loss.Exit, loss.ID)
	}

	l.d.deps.Node.Do(func(now mono.Instant, n *core.Node) {
		for _, pilot := range loss.Pilots {
			n.ExplainLoss(now, pilot, cause)
		}
	})
}
