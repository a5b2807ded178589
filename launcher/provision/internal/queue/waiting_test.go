package queue_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestLimitWaiting(t *testing.T) {
	now := time.Unix(1, 0)
	q := queue.New(queue.Limits{Pilots: 8})
	q.LimitWaiting(now, 3)
	if got := q.Next(now).Submit; got != 3 {
		t.Fatalf("submitted %d pilots, want 3", got)
	}
	q.Submitted(now, []gat.JobID{"1", "2", "3"}, 1)
	q.Up(now, "1", wire.NodeID{1}, 1)

	q.LimitWaiting(now, 1)
	first := q.Next(now)
	if len(first.Cancel) > 0 {
		t.Errorf("cancelled %v at once, although their pilots may be connecting", first.Cancel)
	}
	now = first.Next
	if got := q.Next(now); got.Submit != 0 || !slices.Equal(got.Cancel, []gat.JobID{"3"}) {
		t.Errorf("with work for one more pilot: %+v, want only job 3 cancelled", got)
	}

	q.LimitWaiting(now, -1)
	if got := q.Next(now).Submit; got != 6 {
		t.Errorf("without a limit: submitted %d pilots, want 6", got)
	}
}
