package grow

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// beginSlowNight returns a night whose two pilots have connected after ten minutes.
func beginSlowNight(t *testing.T) *busyNight {
	n := beginBusyNight(t)
	n.Order.Sizes.SubmitSmall = ""
	n.Order.Wait = time.Second
	n.minute = 9
	n.joined = []string{"large1", "large2"}
	n.turn(growStep{}, "")
	return n
}

func (n *busyNight) wantLead(want time.Duration) {
	n.Helper()
	if got := n.SuccessorLead(n.view().Now); got != want {
		n.Errorf("minute %d: successors are submitted %v ahead, want %v", n.minute, got, want)
	}
}

func TestHubSubmitsSuccessorsEarly(t *testing.T) {
	n := beginSlowNight(t)
	n.wantLead(10 * time.Minute)
	n.ending = n.joined
	n.turn(growStep{Submit: 2}, "large3 large4")

	// The successors start sooner than expected. They get none of their own, and leave once they are not needed.
	n.joined = []string{"large1", "large2", "large3", "large4"}
	n.ending = n.joined
	n.turn(growStep{}, "")
	n.wantLead(time.Minute)
	if got := n.Surplus(n.view()); len(got) > 0 {
		t.Errorf("the pilots %v are surplus while their predecessors end, want none", got)
	}

	n.ending = []string{"large1"}
	if got := n.Surplus(n.view()); !slices.Equal(got, []string{"large4"}) {
		t.Errorf("the pilots %v are surplus, want the newest", got)
	}
}

// A job that waits because of its size would otherwise give every pilot a successor from its start.
func TestOvertakenJobDoesNotLengthenTheLead(t *testing.T) {
	n := beginSlowNight(t)
	n.ending = []string{"large1"}
	n.turn(growStep{Submit: 1}, "large3")
	n.ending = n.joined
	n.turn(growStep{Submit: 1}, "large4")

	n.joined = []string{"large1", "large2", "large4"}
	n.turn(growStep{}, "")
	n.turn(growStep{}, "")
	n.wantLead(time.Minute)
}

func TestHubSubmitsNoSuccessorsWithoutWait(t *testing.T) {
	n := beginSlowNight(t)
	n.Order.Wait = 0
	n.ending = n.joined
	n.turn(growStep{}, "")
}

func TestHubDoesNotSubmitCancelledSuccessorsAgain(t *testing.T) {
	n := beginSlowNight(t)
	n.ending = n.joined
	n.turn(growStep{Submit: 2}, "large3 large4")
	n.listed = wire.GrowCancelled
	n.turn(growStep{}, "")
	n.turn(growStep{}, "")
}

// The pilots that connect to a new hub have not waited since its order was given.
func TestRestoredOrderKeepsItsWait(t *testing.T) {
	t.Parallel()
	o := order(1, "1")
	o.Wait = time.Minute
	wall := time.Unix(1_700_000_000, 0)
	g := New(0, o)
	var saved bytes.Buffer
	if err := g.Write(&saved, 0, wall); err != nil {
		t.Fatal(err)
	}

	now := mono.At(5 * time.Hour)
	restored, err := Read(&saved, now, wall.Add(4*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	restored.Observe(view(300, "1"))
	if got := restored.SuccessorLead(now); got != o.Wait {
		t.Errorf("successors are submitted %v ahead, want %v", got, o.Wait)
	}
}
