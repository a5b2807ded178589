package cleanup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// queuePollBackoff paces the checks whether cancelled jobs have left the queue.
var queuePollBackoff = backoff.Policy{First: 500 * time.Millisecond, Max: 8 * time.Second}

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

// CancelQueued cancels the batch jobs among the recorded resources in made, and repeats that until the
// queue has none of them. It gives up when ctx ends, after [QueueTimeout], or when the scheduler has
// failed or not responded for the duration silence.
//
// The function exiting, if not nil, reports whether a job is about to exit by itself. Such jobs are not
// cancelled in the first round.
func CancelQueued(ctx context.Context, site *gat.Site, polls *record.PollStore, made []record.Resource, silence time.Duration, exiting func(gat.JobID) bool) error {
	var ids []gat.JobID
	var names []string
	for _, m := range made {
		if m.Kind != record.KindJob {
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
	ctx, cancel := context.WithTimeoutCause(ctx, QueueTimeout, fmt.Errorf("the jobs did not end within %s", format.FormatDuration(QueueTimeout)))
	defer cancel()
	ctx, watchdog := host.WithWatchdog(ctx, silence, silence)
	defer watchdog.Stop()
	failing := false // the previous round has failed
	for wait := queuePollBackoff.First; ; wait = queuePollBackoff.Next(wait) {
		polls.Refresh()
		live, err := inQueue(ctx, site, ids, names)
		if err == nil && len(live) == 0 {
			return nil
		}
		if err == nil && !failing { // a scheduler that lists jobs but cannot cancel them makes no progress
			watchdog.Answered()
		}
		var left []gat.JobID
		for _, st := range live {
			if exiting == nil || !exiting(st.ID) {
				left = append(left, st.ID)
			}
		}
		exiting = nil
		if err == nil && len(left) > 0 {
			err = site.Cancel(ctx, left...)
		}
		failing = err != nil
		if !failing {
			watchdog.Answered()
		}
		if backoff.Sleep(ctx, wait) {
			continue
		}
		if err != nil {
			return err
		}
		return gat.SiteErrorf(site.Name(), "the queue still contains %s", jobNames(live))
	}
}

// inQueue returns the queued or running jobs that have one of the IDs or names. Searching by name finds
// jobs for which the reply to the submission was lost.
func inQueue(ctx context.Context, site *gat.Site, ids []gat.JobID, names []string) ([]gat.JobStatus, error) {
	var live []gat.JobStatus
	if len(ids) > 0 {
		list, err := site.Status(ctx, ids...)
		if err != nil {
			return nil, err
		}
		live = slices.DeleteFunc(list, func(st gat.JobStatus) bool { return st.State == gat.Unknown || st.State.Final() })
	}
	for _, name := range names {
		found, err := site.Find(ctx, name, time.Time{})
		if errors.Is(err, gat.ErrCannot) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, st := range found {
			if !slices.ContainsFunc(live, func(l gat.JobStatus) bool { return l.ID == st.ID }) {
				live = append(live, st)
			}
		}
	}
	return live, nil
}

// jobNames formats the first three jobs of list for a message.
func jobNames(list []gat.JobStatus) string {
	var names []string
	for _, st := range list[:min(len(list), 3)] {
		names = append(names, fmt.Sprintf("%s (%s)", st.ID, st.State))
	}
	text := format.Plural(len(list), "job") + " " + strings.Join(names, ", ")
	if n := len(list) - len(names); n > 0 {
		text += fmt.Sprintf(" and %d more", n)
	}
	return text
}
