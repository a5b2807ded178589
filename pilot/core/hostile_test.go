package core_test

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// linkedNode returns a node that has links to peers and has completed the handshake with each.
func linkedNode(t *testing.T, cfg core.Config, peers ...wire.Peer) *core.Node {
	t.Helper()
	n := newNode(cfg, mono.At(time.Second))
	for _, p := range peers {
		n.LinkUp(mono.At(time.Second), p)
		n.Receive(mono.At(time.Second), p.ID, &wire.Hello{Version: wire.ProtocolVersion, Offer: p.Offer, Platform: "linux/amd64"})
		n.Receive(mono.At(time.Second), p.ID, &wire.Welcome{})
	}
	n.Ready()
	return n
}

func jobNumber(i int) (id wire.JobID) {
	binary.BigEndian.PutUint64(id[:], uint64(i+1))
	return id
}

func blames(fx core.Effects) (n int) {
	for _, e := range fx.Events {
		if _, ok := e.(core.Misbehaved); ok {
			n++
		}
	}
	return n
}

func adverts(fx core.Effects, to string) (n int) {
	for _, s := range fx.Sends {
		if _, ok := s.Msg.(*wire.Advert); ok && s.To == nodeID(to) {
			n++
		}
	}
	return n
}

var (
	hubH   = wire.Peer{ID: nodeID("H"), Role: wire.RoleHub, Site: "s"}
	hubI   = wire.Peer{ID: nodeID("I"), Role: wire.RoleHub, Site: "t"}
	pilotA = wire.Peer{ID: nodeID("A"), Role: wire.RolePilot, Site: "s", Offer: wire.Offer{Slots: 2, Cores: 2}}
	pilotB = wire.Peer{ID: nodeID("B"), Role: wire.RolePilot, Site: "s", Offer: wire.Offer{Slots: 2, Cores: 2}}
)

// A hub limits the adverts of a launcher that floods it, and reports the launcher once. It still forwards
// the adverts of other nodes, each only once.
func TestAdvertFlood(t *testing.T) {
	flooder := wire.Peer{ID: nodeID("M"), Role: wire.RoleLauncher}
	h := linkedNode(t, core.Config{Config: member.Config{ID: hubH.ID, Role: wire.RoleHub, Site: "s"}}, hubI, pilotA, flooder, launcherL)
	now := mono.At(2 * time.Second)
	for i := range 20_000 {
		h.Receive(now, flooder.ID, signed(&wire.Advert{Job: jobNumber(i), Epoch: 1, Seq: 1, Primary: flooder.ID, Open: 1, Lease: time.Minute}))
	}
	fx := h.Ready()
	if n := adverts(fx, "I"); n == 0 || n > 1000 {
		t.Errorf("the hub forwarded %d of 20,000 adverts, want 1 to 1000", n)
	}
	if n := blames(fx); n != 1 {
		t.Errorf("the launcher was reported %d times, want once", n)
	}
	if st := h.Stats(now); st.Jobs > 256 {
		t.Errorf("the hub stores %d jobs of one primary, want at most 256", st.Jobs)
	}
	good := signed(&wire.Advert{Job: jobNumber(50_000), Epoch: 1, Seq: 1, Primary: launcherL.ID, Open: 1, Lease: time.Minute})
	for range 5 {
		h.Receive(now, launcherL.ID, good)
		h.Receive(now, hubI.ID, good)
	}
	fx = h.Ready()
	if i, a := adverts(fx, "I"), adverts(fx, "A"); i != 1 || a != 1 {
		t.Errorf("another launcher's advert was forwarded %d times to the other hub and %d times to the pilot, want once each", i, a)
	}
}

// A pilot cannot advertise in another node's name.
func TestForgedAdvert(t *testing.T) {
	h := linkedNode(t, core.Config{Config: member.Config{ID: hubH.ID, Role: wire.RoleHub, Site: "s"}}, hubI, pilotA, pilotB)
	for i := range 10 {
		h.Receive(mono.At(2*time.Second), pilotA.ID, &wire.Advert{Job: jobNumber(i), Epoch: 9, Seq: 9, Primary: pilotB.ID, Open: 1, Lease: time.Minute})
	}
	fx := h.Ready()
	if adverts(fx, "I") != 0 || blames(fx) != 1 || h.Stats(mono.At(2*time.Second)).Jobs != 0 {
		t.Errorf("%d adverts forwarded, %d violations reported, %d jobs stored; want 0, 1, 0", adverts(fx, "I"), blames(fx), h.Stats(mono.At(2*time.Second)).Jobs)
	}
}

// A hub that reports free slots that do not exist delays the search by one round, and is reported once.
// The job then searches at other hubs.
func TestLyingHub(t *testing.T) {
	l := linkedNode(t, core.Config{Config: member.Config{ID: nodeID("L"), Role: wire.RoleLauncher}}, hubH, hubI)
	sendTable := func(now mono.Instant, hub wire.Peer, seq uint64, free uint32) {
		class := wire.Class{Offer: wire.Offer{Slots: 1, Cores: 1}, Platform: "linux/amd64", Pilots: free, Slots: free}
		table := &wire.Table{Hub: hub.ID, Site: hub.Site, Seq: seq, Pilots: free, Classes: []wire.Class{class}}
		sign(hub, table, &table.Author)
		l.Receive(now, hub.ID, &wire.Tables{Rows: []wire.Row{{Table: table}}})
	}
	now := mono.At(2 * time.Second)
	sendTable(now, hubH, 1, 60_000)
	sendTable(now, hubI, 1, 2)
	if err := l.Submit(now, job.Spec{ID: jobID("J"), Want: 4, Program: wire.Program{Argv: []string{"app"}}}); err != nil {
		t.Fatal(err)
	}
	fx := l.Ready()
	if adverts(fx, "H") != 1 || adverts(fx, "I") != 0 {
		t.Fatalf("H got %d adverts and I got %d, want one for H only, which reports enough slots", adverts(fx, "H"), adverts(fx, "I"))
	}
	blamed := 0
	open := 0
	for now < mono.At(20*time.Second) {
		now = max(l.Next(), now+1)
		l.Tick(now)
		fx := l.Ready()
		blamed += blames(fx)
		for _, s := range fx.Sends {
			if m, ok := s.Msg.(*wire.Advert); ok && s.To == hubI.ID && len(m.To) == 0 && m.Open == 4 {
				open++
			}
		}
	}
	if blamed != 1 || open == 0 {
		t.Errorf("the lying hub was reported %d times, and the other hub got %d open adverts; want 1, and at least 1", blamed, open)
	}
	for i := range 3000 { // invented hubs must not fill the table
		sendTable(now, wire.Peer{ID: wire.NodeID{0xee, byte(i >> 8), byte(i)}, Site: "x"}, uint64(i+1), 1)
	}
	if l.Submit(now, job.Spec{ID: jobID("K"), Want: 1, Program: wire.Program{Argv: []string{"app"}}}) != nil {
		t.Error("Submit failed after the tables of invented hubs")
	}
}

// The free slots that a pilot reports count only up to its offer.
func TestFreeSlotsAreLimitedByOffer(t *testing.T) {
	h := linkedNode(t, core.Config{Config: member.Config{ID: hubH.ID, Role: wire.RoleHub, Site: "s"}}, hubI, pilotA)
	h.Receive(mono.At(2*time.Second), pilotA.ID, &wire.Free{Seq: 1, Slots: wire.MaxSlots})
	h.Receive(mono.At(2*time.Second), pilotA.ID, &wire.Tables{Rows: []wire.Row{{Table: &wire.Table{Hub: hubI.ID, Seq: 99, Pilots: 9}}}})
	var reported uint32
	for now := mono.At(2 * time.Second); now < mono.At(6*time.Second); now = max(h.Next(), now+1) {
		h.Tick(now)
		for _, s := range h.Ready().Sends {
			if m, ok := s.Msg.(*wire.Tables); ok {
				for _, r := range m.Rows {
					if r.Table.Hub != hubH.ID {
						t.Error("the hub forwarded a table that a pilot invented")
					}
					for _, c := range r.Table.Classes {
						reported = max(reported, c.Slots)
					}
				}
			}
		}
	}
	if reported != 2 {
		t.Errorf("the hub reports %d free slots, want the 2 that the pilot offers", reported)
	}
}

// A hub drops an advert whose recipients it cannot reach.
func TestStrayAdvert(t *testing.T) {
	h := linkedNode(t, core.Config{Config: member.Config{ID: hubH.ID, Role: wire.RoleHub, Site: "s"}}, hubI, pilotA)
	ad := &wire.Advert{Job: jobNumber(1), Epoch: 1, Seq: 1, Primary: nodeID("X"), Open: 1, Lease: time.Minute,
		To: []wire.Ask{{Node: nodeID("Z"), Workers: 1}, {Node: hubI.ID, Workers: 1}}, Hops: 3}
	h.Receive(mono.At(2*time.Second), hubI.ID, signed(ad)) // the advert must not be returned to its sender either
	ad = &wire.Advert{Job: jobNumber(2), Epoch: 1, Seq: 1, Primary: nodeID("X"), Open: 1, Lease: time.Minute, To: []wire.Ask{{Node: hubI.ID, Workers: 1}}}
	h.Receive(mono.At(2*time.Second), pilotA.ID, signed(ad))
	if n := len(h.Ready().Sends); n != 0 {
		t.Errorf("the hub sent %d messages, want none", n)
	}
}

// A pilot that claims more slots than it offers gets at most twice its offer, however often it claims, and
// is reported once. Other pilots get the remaining workers.
func TestLyingPilot(t *testing.T) {
	l := linkedNode(t, core.Config{Config: member.Config{ID: nodeID("L"), Role: wire.RoleLauncher}}, pilotA, pilotB)
	now := mono.At(2 * time.Second)
	if err := l.Submit(now, job.Spec{ID: jobID("J"), Want: 8, Min: 1, Program: wire.Program{Argv: []string{"app"}}}); err != nil {
		t.Fatal(err)
	}
	l.Ready()
	blamed := 0
	granted := make(map[wire.NodeID]map[uint32]bool)
	claim := func(p wire.Peer, seq uint64, workers uint32) {
		now = now.Add(100 * time.Millisecond)
		l.Receive(now, p.ID, &wire.Claim{Job: jobID("J"), Epoch: 1, Seq: seq, Workers: workers})
		fx := l.Ready()
		blamed += blames(fx)
		for _, s := range fx.Sends {
			if g, ok := s.Msg.(*wire.Grant); ok {
				if granted[s.To] == nil {
					granted[s.To] = make(map[uint32]bool)
				}
				for _, w := range g.Workers {
					granted[s.To][w.Rank] = true
				}
			}
		}
	}
	for seq := range uint64(20) {
		claim(pilotA, seq+1, 4000)
	}
	claim(pilotB, 1, 1)
	claim(pilotB, 2, 1)
	a := len(granted[pilotA.ID])
	b := len(granted[pilotB.ID])
	if a > 4 || b != 2 {
		t.Errorf("granted %d workers to the lying pilot and %d to the other pilot, want at most 4, and 2", a, b)
	}
	if blamed != 1 {
		t.Errorf("the pilot was reported %d times, want once", blamed)
	}
	if c, ok := l.Job(jobID("J")); !ok || c.Live < 4 || c.Live > 6 {
		t.Errorf("job counts %+v, want 4 to 6 live workers", c)
	}
}

// The pilots of a site together get no more workers than the launcher requested there, regardless of their
// number and their offers. When a worker ends, another can take its place.
func TestSiteAllotmentLimitsWorkers(t *testing.T) {
	offer := wire.Offer{Slots: 1000, Cores: 1000}
	greedy := []wire.Peer{{ID: nodeID("E"), Role: wire.RolePilot, Site: "bad", Offer: offer}, {ID: nodeID("F"), Role: wire.RolePilot, Site: "bad", Offer: offer}}
	l := linkedNode(t, core.Config{Config: member.Config{ID: nodeID("L"), Role: wire.RoleLauncher}}, append(greedy, pilotA)...)
	l.Allot("bad", 1)
	now := mono.At(2 * time.Second)
	if err := l.Submit(now, job.Spec{ID: jobID("J"), Want: 8, Min: 1, Program: wire.Program{Argv: []string{"app"}}}); err != nil {
		t.Fatal(err)
	}
	l.Ready()
	var got []wire.Attempt
	seq := uint64(0)
	claim := func(p wire.Peer, workers uint32) (n int) {
		seq++
		now = now.Add(100 * time.Millisecond)
		l.Receive(now, p.ID, &wire.Claim{Job: jobID("J"), Epoch: 1, Seq: seq, Workers: workers})
		for _, s := range l.Ready().Sends {
			if g, ok := s.Msg.(*wire.Grant); ok && s.To == p.ID {
				n += len(g.Workers)
				got = g.Workers
			}
		}
		return n
	}
	if n := claim(greedy[0], 1000) + claim(greedy[0], 1) + claim(greedy[1], 1000); n != 1 {
		t.Fatalf("a site with an allotment of 1 worker got %d", n)
	}
	ended := wire.Status{Attempt: got[0], State: wire.WorkerExited, Result: &wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}}}
	if n := claim(pilotA, 2); n != 2 {
		t.Errorf("another site got %d workers, want 2", n)
	}
	l.Receive(now, greedy[0].ID, &wire.Report{Job: jobID("J"), Epoch: 1, Seq: 1, Workers: []wire.Status{ended}})
	if n := claim(greedy[1], 1000); n != 1 {
		t.Errorf("after its worker ended, the site got %d workers, want 1", n)
	}
}

// A pilot can report leftover files only for its own host, and only once.
func TestPilotReportsOnlyItsOwnLeftovers(t *testing.T) {
	other := wire.Peer{ID: nodeID("E"), Role: wire.RolePilot, Site: "bad", Offer: wire.Offer{Slots: 1}}
	l := linkedNode(t, core.Config{Config: member.Config{ID: nodeID("L"), Role: wire.RoleLauncher}}, other, pilotA)
	for i, m := range []struct {
		of   wire.NodeID
		want int
	}{{pilotA.ID, 0}, {other.ID, 1}, {other.ID, 0}} {
		l.Receive(mono.At(2*time.Second), other.ID, &wire.Remains{Node: m.of, Dir: "/tmp/s", Detail: "archive"})
		if got := len(l.Ready().Events); got != m.want {
			t.Errorf("message %d: %d events, want %d", i, got, m.want)
		}
	}
}
