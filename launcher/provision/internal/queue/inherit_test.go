package queue_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
)

// A new launcher needs no further pilots, because those of its predecessor have all the work. They reconnect late.
func TestInheritedJobsWaitForTheirPilots(t *testing.T) {
	start := time.Unix(1e9, 0)
	for name, wantNone := range map[string]func(*queue.Queue){
		"enough workers":   func(q *queue.Queue) { q.Full(start, true) },
		"no waiting tasks": func(q *queue.Queue) { q.LimitWaiting(start, 0) },
		"no submissions":   func(q *queue.Queue) { q.GiveUp(errors.New("unknown core hours")) },
	} {
		t.Run(name, func(t *testing.T) {
			q := queue.New(queue.Limits{Pilots: 2, Join: 2 * time.Minute})
			ids := []gat.JobID{"running", "queued"}
			q.Submitted(start, ids, 1)
			q.Inherit(ids)
			wantNone(q)

			now := start.Add(time.Minute)
			wantCancelled := func(want ...gat.JobID) {
				t.Helper()
				if got := q.Next(now).Cancel; !slices.Equal(got, want) {
					t.Fatalf("cancelled %q, want %q", got, want)
				}
			}
			wantCancelled()

			q.UpdateStatus(now, gat.JobStatus{ID: "running", State: gat.Running})
			q.UpdateStatus(now, gat.JobStatus{ID: "queued", State: gat.Queued})
			wantCancelled("queued")

			now = now.Add(2 * time.Minute)
			for _, id := range q.Next(now).Late {
				q.Fail(now, id, errors.New("no pilot"))
			}
			wantCancelled("running")
		})
	}
}

// Jobs that have ended during the night say nothing about the site: their pilots may have worked, or found no hub.
func TestEndedJobsOfTheNightAreReplaced(t *testing.T) {
	now := time.Unix(1e9, 0)
	q := queue.New(queue.Limits{Pilots: 3, Join: 2 * time.Minute})
	ids := []gat.JobID{"1", "2", "3"}
	q.Adopt(now, ids, false)
	for _, id := range ids {
		q.UpdateStatus(now, gat.JobStatus{ID: id, State: gat.Failed, Exit: 1})
	}

	if got := q.Next(now.Add(time.Minute)); len(got.Ended) > 0 || got.Submit != 3 {
		t.Errorf("%+v, want three new pilots and no failure", got)
	}
}
