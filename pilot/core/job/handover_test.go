package job_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A primary accepts results that a hub holds only if the hub is at the pilot's site and the attempt is the
// newest. In all other cases it orders the hub to discard them.
func TestHubHoldsResultsOnlyForItsSite(t *testing.T) {
	hub := wire.NodeID{8}
	other := wire.NodeID{9}
	for name, tt := range map[string]struct {
		site    string
		of      wire.NodeID
		attempt uint32
		taken   bool
	}{
		"valid":               {"site", pilot, 1, true},
		"hub of another site": {"elsewhere", pilot, 1, false},
		"wrong pilot":         {"site", other, 1, false},
		"future attempt":      {"site", pilot, 2, false},
		"no pilot named":      {"site", wire.NodeID{}, 1, false},
	} {
		p, fx := start(t, spec(1))
		*fx = job.Effects{}
		s := status(0, tt.attempt, wire.Exit{Reason: wire.ExitProgram})
		s.Of = tt.of
		p.HeldByHub(mono.At(time.Second), hub, tt.site, &wire.Report{Job: id, Seq: 1, Workers: []wire.Status{s}}, fx)
		stopped := false
		for _, x := range fx.Sends {
			_, stop := x.Msg.(*wire.Stop)
			stopped = stopped || (stop && x.To == hub)
		}
		if taken := len(fx.Collects) == 1 && fx.Collects[0].Node == hub; taken != tt.taken || stopped == tt.taken {
			t.Errorf("%s: accepted %v, hub ordered to discard %v; want %v, %v", name, taken, stopped, tt.taken, !tt.taken)
		}
		// Results that the hub holds survive the pilot's death.
		p.PilotsDown(mono.At(2*time.Second), []wire.NodeID{pilot}, wire.Reason{Code: wire.ReasonKilled}, fx)
		if c := p.Counts(); (c.Live == 1) != tt.taken {
			t.Errorf("%s: wrong counts after the pilot died: %+v", name, c)
		}
		p.PilotsDown(mono.At(3*time.Second), []wire.NodeID{hub}, wire.Reason{Code: wire.ReasonKilled}, fx)
		if c := p.Counts(); c.Live != 0 || c.Open != 1 {
			t.Errorf("%s: %+v after the hub died, want the rank to be open again", name, c)
		}
	}
}

// A primary accepts task results that a hub holds only if the hub is at the site of the pilot that ran the
// tasks.
func TestHubHoldsTasksOnlyForItsSite(t *testing.T) {
	hub := wire.NodeID{8}
	for name, tt := range map[string]struct {
		hubSite string
		of      wire.NodeID
		taken   bool
	}{
		"valid":               {"site", pilot, true},
		"hub of another site": {"elsewhere", pilot, false},
		"unknown pilot":       {"site", wire.NodeID{9}, false},
		"reported by a pilot": {"", pilot, false},
		"no pilot named":      {"site", wire.NodeID{}, false},
	} {
		s := spec(1)
		s.Sweep = &sweep.Spec{Tasks: 2}
		s.Program.Table = "tasks"
		p, fx := start(t, s)
		p.PilotsDown(mono.At(time.Second), []wire.NodeID{pilot}, wire.Reason{Code: wire.ReasonKilled}, fx)
		p.Sweep().Report(mono.At(time.Hour), hub, tt.hubSite, &wire.TaskReport{Job: id, Term: 1, Life: 1, Bundles: []wire.Bundle{
			{Seq: 1, Of: tt.of, Root: wire.Digest{1}, Ended: []wire.TaskEnd{{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}}}}, fx)
		if taken := len(fx.Collects) == 1 && fx.Collects[0].Node == hub; taken != tt.taken {
			t.Errorf("%s: accepted %v, want %v", name, taken, tt.taken)
		}
	}
}

// A pilot gets no more tasks after its hub has reported the end of its last worker.
func TestNoTasksForWorkerHeldByHub(t *testing.T) {
	s := spec(1)
	s.Sweep = &sweep.Spec{Tasks: 2}
	s.Program.Table = "tasks"
	p, fx := start(t, s)
	held := status(0, 1, wire.Exit{Reason: wire.ExitDrained})
	held.Of = pilot
	p.HeldByHub(mono.At(time.Second), wire.NodeID{8}, "site", &wire.Report{Job: id, Seq: 1, Workers: []wire.Status{held}}, fx)
	p.PilotsDown(mono.At(time.Second), []wire.NodeID{pilot}, wire.Reason{Code: wire.ReasonKilled}, fx)

	p.Tick(mono.At(2*time.Second), fx)
	if p.Sweep().Dispatcher().Busy(pilot) {
		t.Error("tasks are assigned to the dead pilot")
	}
}

// The pilot and the hub both have a worker's results. The launcher downloads one copy at a time, has neither removed
// before the end, and needs only one of the nodes.
func TestSpareCopyOfWorker(t *testing.T) {
	hub := wire.NodeID{8}
	key := wire.Key{Job: id, Attempt: 1}
	for name, order := range map[string][2]wire.NodeID{"pilot first": {pilot, hub}, "hub first": {hub, pilot}} {
		for _, fault := range []string{"none", "node dies", "download fails", "spare dies", "both die"} {
			p, fx := start(t, spec(1))
			*fx = job.Effects{}
			for _, from := range order {
				rep := &wire.Report{Job: id, Seq: 9, Workers: []wire.Status{status(0, 1, wire.Exit{Reason: wire.ExitProgram})}}
				if from == hub {
					rep.Workers[0].Of = pilot
					p.HeldByHub(mono.At(time.Second), hub, "site", rep, fx)
				} else {
					p.Report(mono.At(time.Second), pilot, rep, fx)
				}
			}
			if len(fx.Collects) != 1 || fx.Collects[0].Node != order[0] || len(stopped(fx)) > 0 {
				t.Fatalf("%s: got the downloads %+v and stops at %v; want one download from the first node", name, fx.Collects, stopped(fx))
			}

			down := func(nodes ...wire.NodeID) {
				p.PilotsDown(mono.At(2*time.Second), nodes, wire.Reason{Code: wire.ReasonKilled}, fx)
			}
			source := order[0]
			alive := order[:]
			switch fault {
			case "node dies":
				down(source)
				p.Collected(mono.At(2*time.Second), source, key.Bundle(), "gone", fx)
				source = order[1]
				alive = order[1:]
			case "download fails":
				p.Collected(mono.At(2*time.Second), source, key.Bundle(), "damaged", fx)
				source = order[1]
				alive = order[1:]
			case "spare dies":
				down(order[1])
				alive = order[:1]
			case "both die":
				down(order[:]...)
				if len(fx.Losses) != 1 || p.Counts().Open != 1 {
					t.Errorf("%s, %s: got the losses %+v and %+v; want one loss", name, fault, fx.Losses, p.Counts())
				}
				continue
			}

			newest := fx.Collects[len(fx.Collects)-1].Node
			p.Collected(mono.At(3*time.Second), source, key.Bundle(), "", fx)
			if newest != source || p.Counts().Done != 1 || len(fx.Losses) > 0 {
				t.Errorf("%s, %s: got the downloads %+v, the losses %+v and %+v", name, fault, fx.Collects, fx.Losses, p.Counts())
			}
			for _, node := range alive {
				if !stopped(fx)[node] {
					t.Errorf("%s, %s: node %s keeps its copy", name, fault, node.Short())
				}
			}
		}
	}
}

// stopped returns the nodes that have been sent a Stop message.
func stopped(fx *job.Effects) map[wire.NodeID]bool {
	nodes := make(map[wire.NodeID]bool)
	for _, s := range fx.Sends {
		if _, ok := s.Msg.(*wire.Stop); ok {
			nodes[s.To] = true
		}
	}
	return nodes
}
