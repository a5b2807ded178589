package job_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// TestKept: a primary takes the word of a hub of the pilot's own site for what an attempt left,
// and only for the newest attempt. The hub is told to forget everything else.
func TestKept(t *testing.T) {
	hub, other := wire.NodeID{8}, wire.NodeID{9}
	for name, tt := range map[string]struct {
		site    string
		of      wire.NodeID
		attempt uint32
		taken   bool
	}{
		"as it is":          {"site", pilot, 1, true},
		"another site's":    {"elsewhere", pilot, 1, false},
		"another pilot's":   {"site", other, 1, false},
		"an attempt to be":  {"site", pilot, 2, false},
		"nobody's, its own": {"site", wire.NodeID{}, 1, false},
	} {
		p, fx := start(t, spec(1))
		*fx = job.Effects{}
		s := status(0, tt.attempt, wire.Exit{Reason: wire.ExitProgram})
		s.Of = tt.of
		p.HeldByHub(time.Second, hub, tt.site, &wire.Report{Job: id, Seq: 1, Workers: []wire.Status{s}}, fx)
		stopped := false
		for _, x := range fx.Sends {
			_, stop := x.Msg.(*wire.Stop)
			stopped = stopped || stop && x.To == hub
		}
		if taken := len(fx.Collects) == 1 && fx.Collects[0].Node == hub; taken != tt.taken || stopped == tt.taken {
			t.Errorf("%s: taken %v, the hub was told to forget it %v; want %v, %v", name, taken, stopped, tt.taken, !tt.taken)
		}
		// The pilot's end takes nothing with it that a hub has.
		p.PilotsDown(2*time.Second, []wire.NodeID{pilot}, wire.Reason{Code: wire.ReasonKilled}, fx)
		if c := p.Counts(); (c.Live == 1) != tt.taken {
			t.Errorf("%s: %+v when the pilot is gone", name, c)
		}
		p.PilotsDown(3*time.Second, []wire.NodeID{hub}, wire.Reason{Code: wire.ReasonKilled}, fx)
		if c := p.Counts(); c.Live != 0 || c.Open != 1 {
			t.Errorf("%s: %+v when the hub is gone, want the worker to start again", name, c)
		}
	}
}

// TestKeptTasks: the same for what tasks of a sweep left.
func TestKeptTasks(t *testing.T) {
	hub := wire.NodeID{8}
	for name, tt := range map[string]struct {
		keeps string
		of    wire.NodeID
		taken bool
	}{
		"as it is":              {"site", pilot, true},
		"another site's":        {"elsewhere", pilot, false},
		"of no pilot":           {"site", wire.NodeID{9}, false},
		"another pilot tells":   {"", pilot, false},
		"nobody's, the hub ran": {"site", wire.NodeID{}, false},
	} {
		s := spec(1)
		s.Sweep, s.Program.Table = &sweep.Spec{Tasks: 2}, "tasks"
		p, fx := start(t, s)
		p.PilotsDown(time.Second, []wire.NodeID{pilot}, wire.Reason{Code: wire.ReasonKilled}, fx)
		p.Sweep().Report(time.Hour, hub, tt.keeps, &wire.TaskReport{Job: id, Term: 1, Life: 1, Bundles: []wire.Bundle{
			{Seq: 1, Of: tt.of, Root: wire.Digest{1}, Ended: []wire.TaskEnd{{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}}}}, fx)
		if taken := len(fx.BundleCollects) == 1 && fx.BundleCollects[0].Node == hub; taken != tt.taken {
			t.Errorf("%s: taken %v, want %v", name, taken, tt.taken)
		}
	}
}
