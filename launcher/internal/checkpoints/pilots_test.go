package checkpoints

import (
	"context"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// At the end of a job, a pilot may delete its checkpoint only if the output directory or a hub has it. Otherwise the run warns.
func TestReleasesOnlyFetchedPilots(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*point)
		released bool
	}{
		"on the disk":       {change: func(*point) {}, released: true},
		"only at the pilot": {change: func(p *point) { p.copied = false }},
		"not written yet":   {change: func(p *point) { p.volatile = true }},
		"also at a hub":     {change: func(p *point) { *p = point{origin: p.origin, hubs: []wire.Peer{somewhere}} }, released: true},
		"cannot be copied":  {change: func(p *point) { *p = point{origin: p.origin, failures: maxTries} }},
	} {
		tr := newSweepTracker(t)
		warned := false
		tr.Emit = func(e record.EventData) {
			w, ok := e.(record.Warned)
			warned = warned || (ok && w.Code == record.WarnCheckpointLost)
		}

		pilot := pilotAt("das")
		p := tr.saveAt(0, "das")
		p.origin = pilot
		c.change(p)
		tr.contacts = map[wire.NodeID]*contact{pilot.ID: {pilot: pilot, after: 1, listed: map[*point]uint32{p: 0}}}

		released := len(tr.releasePilots()) > 0
		if released != c.released || warned == c.released {
			t.Errorf("%s: released is %v and warned is %v, want %v and %v", name, released, warned, c.released, !c.released)
		}
	}
}

// A pilot with a disk retains the only copy of a last checkpoint, and deletes it once the launcher has stored it.
func TestPilotIsToldToRetain(t *testing.T) {
	for name, c := range map[string]struct {
		state          point
		onDisk, retain bool
	}{
		"cannot be written": {state: point{copied: true, volatile: true, unwritten: true}, onDisk: true, retain: true},
		"cannot be copied":  {state: point{failures: maxTries}, onDisk: true, retain: true},
		"at a hub":          {state: point{failures: maxTries, hubs: []wire.Peer{somewhere}}, onDisk: true},
		"without a disk":    {state: point{failures: maxTries}},
	} {
		tr := newSweepTracker(t)
		tr.Custody = func(string) Custody { return Custody{OnDisk: c.onDisk} }
		pilot := pilotAt("das")
		tr.contacts = map[wire.NodeID]*contact{pilot.ID: {pilot: pilot, listed: make(map[*point]uint32)}}
		p := tr.saveAt(0, "das")
		*p = c.state
		p.origin = pilot

		if got := tr.answerLast(pilot, 0, p); got.Retain != c.retain || got.Wait {
			t.Errorf("%s: got %+v", name, got)
		}

		*p = point{copied: true}
		if released := len(tr.releasePilots()) > 0; released != c.retain {
			t.Errorf("%s: the pilot is asked to delete its checkpoints: %v", name, released)
		}
	}
}

// A checkpoint that a pilot was told to retain stays at the site when that pilot leaves.
func TestRetainedCheckpointOutlivesPilot(t *testing.T) {
	tr := newSweepTracker(t)
	tr.Custody = func(string) Custody { return Custody{OnDisk: true} }
	pilot := pilotAt("das")
	tr.contacts = map[wire.NodeID]*contact{pilot.ID: {pilot: pilot, listed: make(map[*point]uint32)}}
	p := tr.saveAt(0, "das")
	p.volatile = true
	p.unwritten = true
	tr.answerLast(pilot, 0, p)

	clear(tr.contacts)
	if !tr.SitesHaveUnstored() {
		t.Error("the checkpoint is forgotten")
	}
}

// The end of a job may interrupt a poll, whose empty answer then says nothing about the nodes.
func TestInterruptedPollForgetsNoNode(t *testing.T) {
	tr := newSweepTracker(t)
	tr.Peers = noPeers
	pilot := pilotAt("das")
	tr.contacts = map[wire.NodeID]*contact{pilot.ID: {pilot: pilot}}
	tr.hubs = []wire.Peer{somewhere}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	tr.findHubs(ctx)
	tr.pollPilots(ctx)
	if len(tr.contacts) != 1 || len(tr.hubs) != 1 {
		t.Errorf("the tracker knows %d pilots and %d hubs, want one of each", len(tr.contacts), len(tr.hubs))
	}
}
