package job

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A courier repeats an unanswered Stop at growing intervals.
func TestCourierRepeatsStop(t *testing.T) {
	c := &courier{spec: &Spec{Lease: time.Minute}, state: new(runState), ranks: newRankTable(wire.JobID{}, 1)}
	m := &member{renewAt: mono.At(time.Hour)}
	c.stop(0, m, stop{Attempt: wire.Attempt{Attempt: 1}}, new(Effects))

	var got []int
	for second := range 10 {
		var fx Effects
		c.sendDue(mono.At(time.Duration(second)*time.Second), m, &fx)
		if len(fx.Sends) > 0 {
			got = append(got, second)
		}
	}
	if want := []int{1, 2, 4, 8}; !slices.Equal(got, want) {
		t.Errorf("the Stop was repeated at seconds %v, want %v", got, want)
	}
}

// Excluding a pilot refuses its held claims, and only those.
func TestGatheringExclude(t *testing.T) {
	g := &Gathering{spec: &Spec{Lease: time.Minute}}
	bad := &member{id: wire.NodeID{1}, claim: 1}
	good := &member{id: wire.NodeID{2}, claim: 1}
	g.hold(0, bad, heldClaim{seq: 1, workers: 2})
	g.hold(0, good, heldClaim{seq: 1, workers: 3})

	var fx Effects
	g.exclude(0, bad, wire.Reason{}, &fx)
	if g.workers != 3 || len(fx.Sends) != 1 || fx.Sends[0].To != bad.id {
		t.Errorf("got %d held workers and messages %v, want 3 and one refusal", g.workers, fx.Sends)
	}
}

// A pilot follows a manager only after the launcher has been silent, and returns to the launcher at once.
func TestLeadershipFollow(t *testing.T) {
	const beat = 10 * time.Second
	launcher := Leader{Node: wire.NodeID{1}}
	manager := Leader{Node: wire.NodeID{2}, Place: 1}
	f := &Leadership{primary: launcher.Node, leader: launcher}

	for i, step := range []struct {
		now     mono.Instant
		from    Leader
		seq     uint64
		primary Leader
	}{
		{0, launcher, 1, launcher},
		{mono.At(beat), manager, 1, launcher},
		{mono.At(silentBeats * beat), manager, 2, manager},
		{mono.At(silentBeats * beat), launcher, 1, manager}, // a replayed advert
		{mono.At(silentBeats * beat), launcher, 2, launcher},
	} {
		f.follow(step.now, step.from, &wire.Advert{Seq: step.seq, Beat: beat}, new(Effects))
		if f.Primary() != step.primary.Node {
			t.Errorf("step %d: got primary %v, want %v", i, f.Primary(), step.primary.Node)
		}
	}
}
