package cleanup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// queuePollBackoff paces the checks whether cancelled jobs have left the queue.
var queuePollBackoff = backoff.Policy{First: 500 * time.Millisecond, Max: 8 * time.Second}

// exitGrace is how long jobs that are exiting by themselves are not cancelled.
const exitGrace = 500 * time.Millisecond

// exitPolls are the delays before the first checks of such jobs. An idle scheduler notices an exit within milliseconds.
var exitPolls = []time.Duration{50 * time.Millisecond, 200 * time.Millisecond}

const (
	// QueueTimeout is how long a scheduler that responds may take to end cancelled jobs. ARC needs more
	// than a minute.
	QueueTimeout = 5 * time.Minute

	// SlowQueue is the time after which the cleanup reports that it is waiting for a scheduler.
	SlowQueue = 10 * time.Second
)

// SlowQueueText returns the message for a cleanup that has waited [SlowQueue] for the scheduler of a site.
func SlowQueueText(site *gat.Site) string {
	return fmt.Sprintf("waiting up to %s for %s to end the run's batch jobs", format.FormatDuration(QueueTimeout), site.Kind().Queue)
}

// CancelOptions configure [CancelQueued].
type CancelOptions struct {
	// Silence is how long the scheduler may fail or not respond; see [WatchScheduler].
	Silence time.Duration

	// Exiting, if not nil, reports whether a job is about to exit by itself. Such jobs are not cancelled
	// in the first round, nor in the first half second.
	Exiting func(gat.JobID) bool

	// Reused, if not nil, is called once for each job that has a recorded ID but not the recorded name.
	// Such a job is not cancelled. The scheduler may have reused the ID since the run, or the login may
	// now lead to another scheduler.
	Reused func(gat.JobID)
}

// WatchScheduler returns a context for a scheduler's commands, which ends after silence without an answer. A slow
// command gets the site's timeout instead, unless the login has ended or failing reports true. That excludes middleware
// without a shell, whose logins do not detect a dead connection.
func WatchScheduler(ctx context.Context, site *gat.Site, silence time.Duration, failing func() bool) (context.Context, *host.Watchdog) {
	ctx, watchdog := host.WithWatchdog(ctx, silence, silence)
	if !site.Kind().NoShell {
		watchdog.Extend(site.Timeout(), func() bool { return site.Connected() && !failing() })
	}
	return ctx, watchdog
}

// CancelQueued cancels the batch jobs among the recorded resources in made, and repeats that until the
// queue has none of them. It gives up when ctx ends, [QueueTimeout] after the first cancellation, or when the
// scheduler has been silent for too long.
func CancelQueued(ctx context.Context, site *gat.Site, polls *record.PollStore, made []record.Resource, o CancelOptions) error {
	var ids []gat.JobID
	var names []string
	for _, m := range made {
		if !m.Kind.IsJob() {
			continue
		}
		for _, id := range m.Details.Jobs {
			ids = append(ids, gat.JobID(id))
		}
		if m.Details.Name != "" && !slices.Contains(names, m.Details.Name) {
			names = append(names, m.Details.Name)
		}
	}
	if len(ids) == 0 && len(names) == 0 {
		return nil
	}

	var failing atomic.Bool // the previous round has failed
	ctx, watchdog := WatchScheduler(ctx, site, o.Silence, failing.Load)
	defer watchdog.Stop()

	began := time.Now()
	var deadline time.Time // zero until the first round has ended
	var wait time.Duration
	for round := 0; ; round++ {
		polls.Refresh()
		live, renamed, err := inQueue(ctx, site, ids, names)
		if o.Reused == nil {
			live = append(live, renamed...)
		} else {
			for _, st := range renamed {
				o.Reused(st.ID)
				ids = slices.DeleteFunc(ids, func(id gat.JobID) bool { return id == st.ID })
			}
		}

		if err == nil && len(live) == 0 {
			return nil
		}
		if err == nil && !failing.Load() { // a scheduler that lists jobs but cannot cancel them makes no progress
			watchdog.Answered()
		}

		if round > 0 && time.Since(began) >= exitGrace {
			o.Exiting = nil
		}
		var left []gat.JobID
		for _, st := range live {
			if o.Exiting == nil || !o.Exiting(st.ID) {
				left = append(left, st.ID)
			}
		}
		if err == nil && len(left) > 0 {
			err = site.Cancel(ctx, left...)
		}

		failing.Store(err != nil)
		if err == nil {
			watchdog.Answered()
		}

		if deadline.IsZero() {
			deadline = time.Now().Add(QueueTimeout)
		}
		wait = queuePollBackoff.Next(wait)
		if onlyExiting := err == nil && len(left) == 0; onlyExiting && round < len(exitPolls) {
			wait = exitPolls[round]
		}
		if time.Until(deadline) > wait && backoff.Sleep(ctx, wait) {
			continue
		}
		if err != nil {
			return err
		}
		return gat.SiteErrorf(site.Name(), "the queue still contains %s", jobNames(live))
	}
}

// inQueue returns the queued or running jobs that have one of the names or IDs. Searching by name finds
// jobs for which the reply to the submission was lost. Jobs that are known to have another name are
// returned separately.
func inQueue(ctx context.Context, site *gat.Site, ids []gat.JobID, names []string) (live, renamed []gat.JobStatus, err error) {
	searched := false
	for _, name := range names {
		found, err := site.Find(ctx, name, time.Time{})
		if errors.Is(err, gat.ErrCannot) {
			break
		}
		if err != nil {
			return nil, nil, err
		}
		live = append(live, found...)
		searched = true
	}

	if len(ids) == 0 {
		return live, nil, nil
	}
	// Ask for the IDs last, so that a job that ends meanwhile does not seem to have another name.
	list, err := site.Status(ctx, ids...)
	if err != nil {
		return nil, nil, err
	}

	for _, st := range list {
		switch {
		case st.State == gat.Unknown || st.State.Final(): // the job has left the queue
		case slices.ContainsFunc(live, func(l gat.JobStatus) bool { return l.ID == st.ID }): // the search by name has found it
		case searched:
			renamed = append(renamed, st)
		default:
			live = append(live, st)
		}
	}
	return live, renamed, nil
}

// jobNames formats the first three jobs of list for a message.
func jobNames(list []gat.JobStatus) string {
	var names []string
	for _, st := range list[:min(len(list), 3)] {
		names = append(names, fmt.Sprintf("%s (%s)", st.ID, st.State))
	}
	return format.Plural(len(list), "job") + " " + shortlist.Join(names, len(list))
}
