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
	x = begin(t, queue.Limits{Pilots: 2, Cores: 4, Lost: 6})
	x.AllowSmall(queue.Small{Cores: 1, Workers: 8, Wanted: 8})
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
	x.MarkSmall(ids)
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
	x.want(queue.Actions{Submit: 4, Small: true})
	x.Submitted(x.now, nil, 1)
	x.RefuseSmall(x.now, false)
	x.want(queue.Actions{})

	small := x.pass(time.Minute).submitSmall(4)
	x.RefuseSmall(x.now, true)
	x.want(queue.Actions{Cancel: []gat.JobID{small[3], small[2], small[1], small[0]}})
	x.pass(time.Hour).want(queue.Actions{})
	if x.Err() != nil || x.Blocked() {
		t.Errorf("the error is %v, and blocked is %v; want neither", x.Err(), x.Blocked())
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
	x.AllowSmall(queue.Small{Cores: 1, Workers: 2, Wanted: 2})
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
	x := begin(t, queue.Limits{Pilots: 1, Cores: 4, Lost: 3})
	ids := []gat.JobID{"large", "small"}
	x.Submitted(x.now, ids, 1)
	x.Inherit(ids)
	x.setStatus(gat.Queued, "Resources", "large")
	x.Up(x.now, "small", node(1), 1)
	x.AllowSmall(queue.Small{Cores: 1, Workers: 4})
	x.want(queue.Actions{})
}
