package job_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// These tests check, among other things, that the co-allocation defects of the original Zorilla are
// absent: unlimited reservations, slots that leak when a gang fails, surplus claims that are not released,
// workers chosen in hash order, failures when a node that was declared dead returns, and recovery that
// takes minutes.

func node(i int) wire.NodeID { return wire.NodeID{7, byte(i >> 8), byte(i)} }

// gather returns the primary of a gang that has sent its first advert.
func gather(t *testing.T, s job.Spec) (*job.Primary, *job.Effects) {
	t.Helper()
	return gatherWith(t, s, job.View{})
}

func gatherWith(t *testing.T, s job.Spec, view job.View) (*job.Primary, *job.Effects) {
	t.Helper()
	view.Self = self
	view.Order = 1
	p, err := job.NewPrimary(0, s, view)
	if err != nil {
		t.Fatal(err)
	}
	fx := new(job.Effects)
	p.Tick(0, fx)
	return p, fx
}

func claim(p *job.Primary, now mono.Instant, from int, workers uint32, fx *job.Effects) {
	p.Claim(now, node(from), "site", &wire.Claim{Job: id, Epoch: 1, Seq: 1, Workers: workers, Hubs: []wire.NodeID{hub(from)}}, fx)
}

// hub returns the hub of a node. Each hub has ten nodes.
func hub(node int) wire.NodeID { return wire.NodeID{8, byte(node / 10)} }

// sent counts messages by kind.
func sent(fx *job.Effects) map[wire.Kind]int {
	n := make(map[wire.Kind]int)
	for _, s := range fx.Sends {
		n[s.Msg.Kind()]++
	}
	return n
}

// A gang that is still incomplete after GangWait releases all its slots.
func TestGangWait(t *testing.T) {
	s := spec(8)
	s.GangWait = time.Minute
	p, fx := gather(t, s)
	for i := range 5 {
		claim(p, mono.At(time.Duration(i)*time.Second), i, 1, fx)
	}
	if n := sent(fx); n[wire.KindHold] != 5 || p.Counts().Held != 5 {
		t.Fatalf("%d held, messages %v", p.Counts().Held, n)
	}
	*fx = job.Effects{}
	for now := mono.At(5 * time.Second); now < mono.At(61*time.Second); now = max(now+1, p.Next()) {
		p.Tick(now, fx)
	}
	if n := sent(fx); n[wire.KindRefuse] != 5 || p.Counts().Held != 0 {
		t.Errorf("after GangWait: %d workers held, messages %v; want five refusals", p.Counts().Held, n)
	}
	if d := fx.Dispersed; d == nil || *d != (job.Dispersed{Held: 5, Missing: 3, Waited: time.Minute, Pause: 15 * time.Second}) {
		t.Errorf("Dispersed = %+v, want 5 held and 3 missing after a minute, and a pause of 15s", d)
	}
	if w := p.Wanted(mono.At(61 * time.Second)); w != 0 {
		t.Errorf("Wanted = %d during the pause, want 0 so that other jobs can use the slots", w)
	}
	if idle := p.Counts().Idle.Round(time.Second); idle != (60+59+58+57+56)*time.Second {
		t.Errorf("total idle time = %v, want 4m50s", idle)
	}
}

// Idle time is counted in cores. Each held worker counts with the cores that it would occupy on its pilot.
func TestIdleCores(t *testing.T) {
	p, fx := gatherWith(t, spec(8), job.View{Cores: func(n wire.NodeID) int {
		if n == node(1) {
			return 16
		}
		return 2
	}})
	claim(p, 0, 1, 2, fx)
	claim(p, mono.At(10*time.Second), 2, 1, fx)
	p.PilotsDown(mono.At(20*time.Second), []wire.NodeID{node(1)}, wire.Reason{Code: wire.ReasonKilled}, fx)
	p.Release(mono.At(25*time.Second), node(2), &wire.Release{Job: id, Epoch: 1, Seq: 1}, fx)
	p.PilotsDown(mono.At(99*time.Second), []wire.NodeID{node(2)}, wire.Reason{Code: wire.ReasonKilled}, fx)
	if got, want := p.Counts().Idle, (20*32+15*2)*time.Second; got != want {
		t.Errorf("total idle core time = %v, want %v", got, want)
	}
}

// A gang with surplus claims takes those that are near each other, regardless of their order of arrival,
// and refuses the others.
func TestSurplusClaimsAreRefused(t *testing.T) {
	p, fx := gatherWith(t, spec(20), job.View{Place: func(h wire.NodeID, site string) flood.Place {
		return flood.Place{Hub: h, Coordinate: &wire.Coordinate{Position: wire.Position{float32(h[1]) * 50}, Error: 0.1}}
	}})
	p.Gathering.Invite(2)
	claim(p, 0, 90, 1, fx) // a distant pilot
	claim(p, 0, 91, 1, fx)
	for i := range 20 {
		claim(p, mono.At(time.Millisecond), i, 1, fx)
	}
	n := sent(fx)
	if n[wire.KindGrant] != 20 || n[wire.KindRefuse] != 2 || n[wire.KindHold] != 0 {
		t.Fatalf("messages %v, want 20 grants, 2 refusals, no hold", n)
	}
	for _, s := range fx.Sends {
		if far := s.To == node(90) || s.To == node(91); far != (s.Msg.Kind() == wire.KindRefuse) {
			t.Errorf("unexpected %T to %s", s.Msg, s.To.Short())
		}
	}
	*fx = job.Effects{}
	claim(p, mono.At(time.Second), 50, 1, fx)
	if n := sent(fx); n[wire.KindRefuse] != 1 {
		t.Errorf("a claim after the start was answered with %v, want a refusal", n)
	}
}

// A gang whose spare claims do not arrive starts with the claims that it needs. Until then it sends a Hold
// for each waiting claim.
func TestInvitedWait(t *testing.T) {
	p, fx := gather(t, spec(10))
	p.Gathering.Invite(1)
	for i := range 9 {
		claim(p, 0, i, 1, fx)
	}
	if n := sent(fx); len(n) != 0 {
		t.Errorf("the primary sent %v while claims were arriving quickly, want nothing", n)
	}
	p.Tick(p.Next(), fx)
	if n := sent(fx); n[wire.KindHold] != 9 {
		t.Errorf("after the hold delay the primary sent %v, want a hold for each claim", n)
	}
	*fx = job.Effects{}
	now := mono.At(600 * time.Millisecond)
	claim(p, now, 9, 1, fx)
	if n := sent(fx); n[wire.KindGrant] != 0 {
		t.Errorf("after the last needed claim the primary sent %v, want it to wait briefly for a nearer one", n)
	}
	p.Tick(now.Add(time.Second), fx)
	if n := sent(fx); n[wire.KindGrant] != 10 {
		t.Errorf("without further claims the primary sent %v, want 10 grants", n)
	}
}

// A primary gives up a held slot that an older job needs. It does not give up the slots of a complete
// gang.
func TestOlderJobTakesHeldSlots(t *testing.T) {
	p, fx := gather(t, spec(3))
	claim(p, 0, 1, 1, fx)
	claim(p, 0, 2, 1, fx)
	*fx = job.Effects{}
	ask := &wire.Release{Job: id, Epoch: 1, Seq: 1, Ask: true}
	p.Release(mono.At(time.Second), node(1), ask, fx)
	if n := sent(fx); n[wire.KindRefuse] != 1 || p.Counts().Held != 1 {
		t.Errorf("after a request to release a claim: messages %v, %d held; want a refusal and 1 held", n, p.Counts().Held)
	}
	if p.Next() < mono.At(time.Second+900*time.Millisecond) && p.Wanted(mono.At(time.Second)) > 0 {
		p.Tick(p.Next(), fx)
		if len(fx.Adverts) > 0 {
			t.Error("the gang advertised immediately after it gave up a claim, want a delay")
		}
	}
	claim(p, mono.At(2*time.Second), 3, 2, fx)
	*fx = job.Effects{}
	p.Release(mono.At(2*time.Second), node(2), ask, fx)
	if n := sent(fx); len(n) != 0 || p.Counts().Live != 3 {
		t.Errorf("after a request to release a granted claim: messages %v, %d live; want no message and 3 live", n, p.Counts().Live)
	}
	p.Release(mono.At(3*time.Second), node(9), ask, fx) // from an unknown pilot
}

// The deaths of many pilots are handled as one change. A single advert requests all replacements
// immediately.
func TestManyDeaths(t *testing.T) {
	p, fx := gather(t, spec(40))
	for i := range 40 {
		claim(p, mono.At(time.Second), i, 1, fx)
	}
	p.Tick(mono.At(2*time.Second), fx)
	*fx = job.Effects{}
	var dead []wire.NodeID
	for i := range 11 {
		dead = append(dead, node(3*i))
	}
	p.PilotsDown(mono.At(time.Minute), append(dead, node(1000)), wire.Reason{Code: wire.ReasonKilled}, fx)
	if c := p.Counts(); c.Live != 29 || c.Open != 11 || len(fx.Updates) != 11 {
		t.Errorf("%+v, %d updates", c, len(fx.Updates))
	}
	if p.Next() > mono.At(time.Minute+time.Second) {
		t.Errorf("the next advert is due at %v, want it within a second", p.Next())
	}
	p.Tick(mono.At(time.Minute+time.Second), fx)
	if len(fx.Adverts) != 1 || fx.Adverts[0].Open != 11 {
		t.Errorf("adverts %+v, want one for 11 workers", fx.Adverts)
	}
}

// A pilot that was declared dead may return and claim again.
func TestPilotDeclaredDeadReturns(t *testing.T) {
	p, fx := gather(t, spec(2))
	claim(p, 0, 1, 2, fx)
	p.PilotsDown(mono.At(time.Second), []wire.NodeID{node(1)}, wire.Reason{Code: wire.ReasonPilotSilent}, fx)
	p.PilotsDown(mono.At(time.Second), []wire.NodeID{node(1)}, wire.Reason{Code: wire.ReasonPilotSilent}, fx)
	*fx = job.Effects{}
	p.Ack(mono.At(2*time.Second), node(1), &wire.Ack{Job: id, Of: wire.KindRenew, Before: 9}, fx)
	p.Release(mono.At(2*time.Second), node(1), &wire.Release{Job: id, Seq: 9, All: true}, fx)
	p.Report(mono.At(2*time.Second), node(1), &wire.Report{Job: id, Seq: 1, Workers: []wire.Status{status(0, 1, wire.Exit{})}}, fx)
	if n := sent(fx); n[wire.KindStop] != 1 {
		t.Errorf("the report of the old worker was answered with %v, want a stop", n)
	}
	p.Claim(mono.At(3*time.Second), node(1), "site", &wire.Claim{Job: id, Epoch: 1, Seq: 2, Workers: 2}, fx)
	if n := sent(fx); n[wire.KindGrant] != 1 || p.Counts().Live != 2 {
		t.Errorf("the new claim was answered with %v, want a grant", n)
	}
}

// A pilot that claims slots and stays responsive, but never confirms its grants, is excluded. The job
// continues on other pilots.
func TestPilotThatIgnoresGrantsIsExcluded(t *testing.T) {
	p, fx := gather(t, spec(3))
	claim(p, 0, 1, wire.MaxSlots, fx)
	if c := p.Counts(); c.Live != 3 {
		t.Fatalf("%+v", c)
	}
	now := mono.At(time.Second)
	for ; now < mono.At(3*time.Minute) && len(fx.Excluded) == 0; now = now.Add(time.Second) {
		p.NoteContact(now, node(1))
		p.Tick(now, fx)
	}
	if len(fx.Excluded) != 1 || p.Counts().Open != 3 {
		t.Fatalf("after %v: excluded %v, %+v", now, fx.Excluded, p.Counts())
	}
	*fx = job.Effects{}
	p.Claim(now, node(1), "site", &wire.Claim{Job: id, Epoch: 1, Seq: 2, Workers: 3}, fx)
	claim(p, now, 2, 3, fx)
	if n := sent(fx); n[wire.KindRefuse] != 1 || p.Counts().Live != 3 {
		t.Errorf("messages %v, counts %+v; want a refusal for the excluded pilot and a grant for the other", n, p.Counts())
	}
}

// A job starts with its minimum number of workers and then grows.
func TestMalleable(t *testing.T) {
	s := spec(10)
	s.Min = 4
	p, fx := gather(t, s)
	claim(p, 0, 1, 3, fx)
	if n := sent(fx); n[wire.KindGrant] != 0 || n[wire.KindHold] != 1 {
		t.Errorf("below the minimum: messages %v, want one hold and no grant", n)
	}
	claim(p, 0, 2, 2, fx)
	if c := p.Counts(); c.Live != 5 || c.Held != 0 {
		t.Errorf("at the minimum: %+v, want 5 live workers", c)
	}
	claim(p, mono.At(time.Second), 3, 9, fx)
	if c := p.Counts(); c.Live != 10 || c.Open != 0 {
		t.Errorf("after more claims: %+v, want 10 live workers", c)
	}
}
