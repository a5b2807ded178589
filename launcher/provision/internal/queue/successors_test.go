package queue_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// twoSingles are the terms of two pilots with one worker each.
var twoSingles = queue.Terms{Workers: 2, Each: 1, Cores: 1}

func (x *trial) wantLead(want time.Duration) {
	x.Helper()
	if got := x.SuccessorLead(x.now); got != want {
		x.Errorf("successors are submitted %v ahead, want %v", got, want)
	}
}

func (x *trial) setEnding(ids ...gat.JobID) {
	var pilots []wire.NodeID
	for _, id := range ids {
		pilots = append(pilots, nodeOf(id))
	}
	x.Sizes.SetEnding(pilots)
}

func TestLeadFollowsTheQueue(t *testing.T) {
	x := beginWith(t, twoSingles)
	first := x.submit(2)
	x.pass(time.Hour).wantLead(time.Hour)

	x.connect(1, first[0])
	x.pass(time.Minute).wantLead(61*time.Minute + time.Second)

	// The queue has become fast, except for the job that is left from the first submission.
	x.setEnding(first[0])
	successor := x.submit(1)
	x.pass(4*time.Second).connect(1, successor...)
	x.wantLead(5 * time.Second)
}

// If the queue turns out to be fast, the site returns to its size instead of growing with each generation.
func TestSuccessorsAreBounded(t *testing.T) {
	x := beginWith(t, twoSingles)
	first := x.submit(2)
	x.connect(1, first...)

	x.setEnding(first...)
	second := x.submit(2)
	x.connect(1, second...)
	x.setEnding(append(first, second...)...)
	x.want(queue.Actions{})
	x.wantSpared()

	x.setEnding(first[0])
	x.next()
	x.wantSpared(second[1])
}

func TestAbsenceIsNoWait(t *testing.T) {
	x := beginWith(t, twoSingles)
	ids := x.submit(2)
	x.pass(8 * time.Hour)
	x.Ends.Unwatch()
	x.connect(1, ids[0])
	x.wantLead(time.Second)

	x.setStatus(gat.Queued, "Priority", ids[1])
	x.wantLead(8*time.Hour + time.Second)
}

// The hub has submitted successors, and the launcher cannot know for which pilots, or when.
func TestAdoptedSuccessorsKeepTheirPlaces(t *testing.T) {
	x := beginWith(t, twoSingles)
	first := x.submit(2)
	x.pass(time.Hour).connect(1, first...)
	lead := x.SuccessorLead(x.now)

	x.Ends.Unwatch()
	adopted := []gat.JobID{"a", "b", "c"}
	x.Adopt(x.now, adopted, false)
	x.setStatus(gat.Queued, "Priority", adopted...)
	x.want(queue.Actions{Cancel: adopted[2:]})

	x.pass(time.Minute).connect(1, adopted[0])
	x.wantLead(lead)
}

func TestCancelledSuccessorIsNotSubmittedAgain(t *testing.T) {
	x := beginWith(t, twoSingles)
	first := x.submit(2)
	x.connect(1, first...)
	x.setEnding(first...)
	successors := x.submit(2)

	x.setStatus(gat.Cancelled, "", successors...)
	x.want(queue.Actions{Revoked: successors})
	x.pass(time.Hour).want(queue.Actions{})
	x.wantLead(0)
}
