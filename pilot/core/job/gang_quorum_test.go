package job_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// tickBetween calls Tick once a second, so that p does not assume that it has slept.
func tickBetween(p *job.Primary, from, to time.Duration) {
	for at := from; at <= to; at += time.Second {
		p.Tick(mono.At(at), new(job.Effects))
	}
}

// A hub that reaches exactly half of the workers does not act, because the primary of the other half may.
func TestManagerNeedsMoreThanHalf(t *testing.T) {
	const size = 4
	for near, want := range map[int]bool{1: false, 2: false, 3: true} {
		a := &wire.Appointment{
			Mandate: wire.Mandate{Job: id, Size: size, Site: "near", Sites: []wire.SiteLimit{{Site: "near"}, {Site: "far"}}},
			Program: spec(size).Program,
			Lease:   time.Hour,
			Beat:    time.Second,
			Gang:    &wire.GangTerms{Min: size},
		}
		p, fx := gatherWith(t, job.ManagerSpec(a, self), job.View{
			Role:     wire.RoleHub,
			Describe: func(n wire.NodeID) wire.Peer { return wire.Peer{ID: n} },
			Linked:   func(n wire.NodeID) bool { return n == node(0) },
			Silent:   func(string) bool { return false },
		})

		// Each site has one pilot. Only that of the hub's own site reports its workers.
		table := &wire.Ranks{Job: id, Nodes: []wire.RankNode{{ID: node(0), Site: 1}, {ID: node(1), Site: 2}}}
		report := new(wire.Report)
		for i := range size {
			row := wire.Rank{Attempt: 1, State: wire.RankLive, Node: 1}
			if i < near {
				row.Node = 0
				report.Workers = append(report.Workers, wire.Status{Attempt: wire.Attempt{Rank: uint32(i), Attempt: 1}, State: wire.WorkerRunning})
			}
			table.Ranks = append(table.Ranks, row)
		}
		p.Gang().Inherit(0, table)
		p.Report(0, node(0), report, fx)

		tickBetween(p, time.Second, 10*time.Second)
		if p.InRollCall() {
			t.Fatal("the roll call has not ended")
		}
		if got := p.Acting(); got != want {
			t.Errorf("with %d of %d workers, the manager acts: %t, want %t", near, size, got, want)
		}
	}
}

// A launcher starts no workers for one lease after it has lost contact with the site that may start the gang.
func TestLauncherAwaitsSilentHome(t *testing.T) {
	const heardAt = 10 * time.Second
	s := spec(2)
	s.Lease = time.Minute
	s.Beat = time.Second
	silent := false
	p, _ := gatherWith(t, s, job.View{
		Linked: func(wire.NodeID) bool { return false },
		Silent: func(string) bool { return silent },
	})
	p.Gang().Appointments([][]job.ManagedSite{{{Name: "site", Reached: true}}}, 0)

	check := func(at time.Duration, want int) {
		t.Helper()
		if got := p.Wanted(mono.At(at)); got != want {
			t.Errorf("after %v the launcher wants %d workers, want %d", at, got, want)
		}
	}
	tickBetween(p, time.Second, heardAt)
	check(heardAt, 2)

	silent = true
	for at := heardAt + time.Second; at < heardAt+s.Lease; at += time.Second {
		p.Tick(mono.At(at), new(job.Effects))
		check(at, 0)
	}
	p.Tick(mono.At(heardAt+s.Lease), new(job.Effects))
	check(heardAt+s.Lease, 2)
}
