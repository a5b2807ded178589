package core_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A sharedPilot is a pilot in a session with many jobs. The test acts as its launcher.
type sharedPilot struct {
	*core.Node
	t        *testing.T
	now      mono.Instant
	launcher wire.Peer
	order    uint64
	ranks    map[wire.JobID]uint32
	fx       core.Effects
}

func newSharedPilot(t *testing.T, slots uint32, until mono.Instant) *sharedPilot {
	t.Parallel()
	p := &sharedPilot{t: t, now: mono.At(time.Second), launcher: wire.Peer{ID: nodeID("l"), Role: wire.RoleLauncher, Site: "home"}, ranks: map[wire.JobID]uint32{}}
	p.Node = linkedNode(t, core.Config{TakeTurns: true, Idle: time.Minute, Until: until,
		Config: member.Config{ID: nodeID("p"), Role: wire.RolePilot, Site: "a", Offer: wire.Offer{Slots: slots}}}, p.launcher)
	return p
}

func (p *sharedPilot) advertise(name string, workers uint32, needs wire.Requirements) {
	p.order++
	p.Receive(p.now, p.launcher.ID, signed(&wire.Advert{Job: jobID(name), Epoch: 1, Seq: 1, Order: p.order, Primary: p.launcher.ID, Open: workers, Needs: needs, Lease: time.Hour}))
}

func (p *sharedPilot) exit(name string, rank uint32) {
	p.Exited(p.now, wire.Key{Job: jobID(name), Rank: rank, Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitKilled}})
}

func (p *sharedPilot) pass(d time.Duration) {
	p.now = p.now.Add(d)
	p.Tick(p.now)
}

// want grants all claims, and compares the claims and the new quotas with want. Jobs whose names begin
// with s are sweeps.
func (p *sharedPilot) want(want string) {
	p.t.Helper()
	var got []string
	for more := true; more; {
		p.fx = p.Ready()
		more = false
		for _, s := range p.fx.Quotas {
			got = append(got, fmt.Sprintf("%s keeps %d", jobName(s.Job), s.Workers))
		}
		for _, s := range p.fx.Sends {
			c, ok := s.Msg.(*wire.Claim)
			if !ok {
				continue
			}
			got = append(got, fmt.Sprintf("%s gets %d", jobName(c.Job), c.Workers))
			more = true
			g := &wire.Grant{Job: c.Job, Epoch: 1, Seq: c.Seq, Lease: time.Hour, Size: 99, Program: wire.Program{Argv: []string{"x"}}}
			if c.Job[0] == 's' {
				g.Program.Table = "tasks"
			}
			for range c.Workers {
				g.Workers = append(g.Workers, wire.Attempt{Rank: p.ranks[c.Job], Attempt: 1})
				p.ranks[c.Job]++
			}
			p.Receive(p.now, p.launcher.ID, g)
			p.Fetched(p.now, c.Job, wire.Digest{}, "")
		}
	}
	if text := strings.Join(got, ", "); text != want {
		p.t.Fatalf("got %q, want %q", text, want)
	}
}

func TestTurnsOfTwoSweeps(t *testing.T) {
	p := newSharedPilot(t, 4, 0)
	p.advertise("s1", 99, wire.Requirements{})
	p.want("s1 gets 4")
	p.advertise("s2", 99, wire.Requirements{})
	p.want("s1 keeps 3")
	p.exit("s1", 0)
	p.want("s1 keeps -1, s2 gets 1, s1 keeps 2")
	p.exit("s1", 1)
	p.want("s1 keeps -1, s2 gets 1")
}

func TestTurnOfALargeWorker(t *testing.T) {
	p := newSharedPilot(t, 2, 0)
	p.advertise("s", 99, wire.Requirements{})
	p.want("s gets 2")
	p.advertise("gpu", 1, wire.Requirements{GPUs: 1})
	p.advertise("large", 1, wire.Requirements{Cores: 2})
	p.want("")
	p.pass(5 * time.Second)
	p.want("s keeps 0")
	p.exit("s", 0)
	p.want("")
	p.exit("s", 1)
	p.want("s keeps -1, large gets 1")
}

func TestIdlePilotLeavesWhileOtherJobsAreOpen(t *testing.T) {
	p := newSharedPilot(t, 1, 0)
	p.advertise("gpu", 1, wire.Requirements{GPUs: 1})
	for _, leaves := range []bool{false, true} {
		p.pass(31 * time.Second)
		if p.want(""); p.fx.Clean != leaves {
			t.Fatalf("at %v: the pilot is leaving: %v, want the opposite", p.now, p.fx.Clean)
		}
	}
}
