package queue_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
)

// beginWaiting returns a queue whose two pilots of four cores have waited long enough for small ones.
func beginWaiting(t *testing.T) (x *trial, large []gat.JobID) {
	x = begin(t, queue.Limits{Pilots: 2, Cores: 4})
	x.Small.Allow(queue.SmallTerms{Cores: 1, Workers: 8, Wanted: 8, Easier: true})
	large = x.submit(2)
	x.pass(queue.SmallAfter - time.Second).want(queue.Actions{})
	return x.pass(time.Second), large
}

// submitSmall is like submit for small pilots.
func (x *trial) submitSmall(n int) (ids []gat.JobID) {
	x.Helper()
	x.want(queue.Actions{Submit: n, Small: true})
	for range n {
		x.ids++
		ids = append(ids, gat.JobID(fmt.Sprint(x.ids)))
	}
	x.Submitted(x.now, ids, 1)
	x.Small.Mark(ids)
	x.want(queue.Actions{})
	return ids
}

func TestSmallPilotsAreAddedAsTheyStart(t *testing.T) {
	x, _ := beginWaiting(t)
	small := x.submitSmall(4)
	x.pass(time.Hour).want(queue.Actions{})

	x.Up(x.now, small[0], node(1), 1)
	x.submitSmall(1)
	for i, id := range small[1:] {
		x.Up(x.now, id, node(byte(2+i)), 1)
	}
	x.submitSmall(3) // up to the limit of eight workers
}

func TestSmallPilotsYieldToLargeOnes(t *testing.T) {
	x, large := beginWaiting(t)
	small := x.submitSmall(4)
	x.Up(x.now, small[0], node(1), 1)
	x.Up(x.now, large[0], node(2), 4)
	x.Up(x.now, large[1], node(3), 4)
	x.want(queue.Actions{Cancel: []gat.JobID{small[3], small[2], small[1]}})

	if got := x.Release(false); len(got) != 1 || got[0] != node(1) {
		t.Errorf("while work waits, the pilots %v are released, want only the small one", got)
	}
	if got := x.Release(true); len(got) != 3 || !x.Released(node(2)) {
		t.Errorf("without waiting work, the pilots %v are released, want all three", got)
	}
}

// A site may grant a whole node to a pilot that has asked for one core.
func TestSmallPilotCountsWithItsRealCores(t *testing.T) {
	x, _ := beginWaiting(t)
	small := x.submitSmall(4)
	x.Up(x.now, small[0], node(1), 16)
	x.want(queue.Actions{Cancel: []gat.JobID{small[3], small[2], small[1]}})
}

func TestRefusedSmallPilotsDoNotFailTheSite(t *testing.T) {
	x, _ := beginWaiting(t)
	small := x.submitSmall(4)
	x.Small.Refuse(x.now, true)
	x.want(queue.Actions{Cancel: []gat.JobID{small[3], small[2], small[1], small[0]}})
	x.pass(time.Hour).want(queue.Actions{})
	if x.Err() != nil || x.Outlook() == queue.Blocked {
		t.Errorf("the error is %v, and the outlook is %v; want a site that works", x.Err(), x.Outlook())
	}
}

func TestPostponedSmallPilotsWait(t *testing.T) {
	x, _ := beginWaiting(t)
	x.want(queue.Actions{Submit: 4, Small: true})
	x.Submitted(x.now, nil, 1)
	x.Postpone(x.now)
	x.want(queue.Actions{})
	x.pass(time.Minute).submitSmall(4)
}

func TestSmallPilotReplacesSmallPilot(t *testing.T) {
	x, large := beginWaiting(t)
	x.Small.Allow(queue.SmallTerms{Cores: 1, Workers: 2, Wanted: 2, Easier: true})
	small := x.submitSmall(2)
	x.Up(x.now, small[0], node(1), 1)
	x.Up(x.now, small[1], node(2), 1)
	x.Full(x.now, true)
	x.pass(time.Minute).want(queue.Actions{Cancel: large})

	x.Down(x.now, node(1), queue.Expired)
	x.Full(x.now, false)
	x.submitSmall(1)
}

func TestInheritedSmallPilotsDisplaceNoLargeOne(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1, Cores: 4})
	ids := []gat.JobID{"large", "small"}
	x.Submitted(x.now, ids, 1)
	x.Inherit(ids)
	x.setStatus(gat.Queued, "Resources", "large")
	x.Up(x.now, "small", node(1), 1)
	x.Small.Allow(queue.SmallTerms{Cores: 1, Workers: 4, Easier: true})
	x.want(queue.Actions{})
}

// refuseSmall checks that a submission of n small pilots is due, and refuses it for the time being.
func (x *trial) refuseSmall(n int) {
	x.Helper()
	x.want(queue.Actions{Submit: n, Small: true})
	x.Submitted(x.now, nil, 1)
	x.Small.Refuse(x.now, false)
}

// The large pilots fill the site's limit on submitted jobs. All but the oldest give way, one at a time.
func TestLargePilotYieldsItsPlace(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 3, Cores: 4})
	x.Small.Allow(queue.SmallTerms{Cores: 1, Workers: 12, Wanted: 12, Easier: true})
	large := x.submit(3)
	x.pass(queue.SmallAfter).refuseSmall(4)

	for i, id := range []gat.JobID{large[2], large[1]} {
		x.pass(time.Minute).refuseSmall(1)
		x.want(queue.Actions{Cancel: []gat.JobID{id}})
		x.pass(time.Minute).refuseSmall(1) // as during an outage
		x.want(queue.Actions{})

		x.pass(time.Minute).want(queue.Actions{Submit: 1, Small: true})
		small := []gat.JobID{gat.JobID(fmt.Sprint("small", i))}
		x.Submitted(x.now, small, 1)
		x.Small.Mark(small)
		x.Up(x.now, small[0], node(byte(1+i)), 1)
	}
	x.refuseSmall(1)
	x.want(queue.Actions{})

	x.Up(x.now, large[0], node(9), 4)
	x.submit(2)
}

func TestOutlookAwaitsListing(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1})
	id := x.submit(1)[0]
	for _, step := range []struct {
		status gat.JobStatus
		want   queue.Outlook
	}{
		{gat.JobStatus{ID: id, State: gat.Queued, Assumed: true}, queue.Unlisted},
		{gat.JobStatus{ID: id, State: gat.Held}, queue.Blocked},
		{gat.JobStatus{ID: id, State: gat.Queued}, queue.Clear},
	} {
		x.UpdateStatus(x.now, step.status)
		if got := x.Outlook(); got != step.want {
			t.Errorf("after the status %+v, the outlook is %v, want %v", step.status, got, step.want)
		}
	}

	x.Replace()
	if got := x.Outlook(); got != queue.Unlisted {
		t.Errorf("while the job is being replaced, the outlook is %v, want %v", got, queue.Unlisted)
	}
}

// The pilots that a hub has submitted connect before the launcher learns that they are small.
func TestAdoptedSmallPilotsAreNotSurplus(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1, Cores: 2})
	x.Small.Allow(queue.SmallTerms{Cores: 1, Workers: 2, Easier: true})
	x.Up(x.now, "a", node(1), 1)
	x.Up(x.now, "b", node(2), 1)
	x.Adopt(x.now, []gat.JobID{"a", "b"}, true)
	x.next()
	if got := x.Release(false); len(got) > 0 || x.Err() != nil {
		t.Errorf("the pilots %v are released, and the error is %v; want neither", got, x.Err())
	}
}
