package liveness_test

import (
	"math"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func id(n int) (id wire.NodeID) {
	id[0], id[1], id[2], id[15] = byte(n*67), byte(n>>8), byte(n), 1
	return id
}

// newHub returns the Detector of a hub that has links to another hub and to the given number of pilots.
func newHub(pilots int) *liveness.Detector {
	d := liveness.New(liveness.Config{ID: id(1), Role: wire.RoleHub, Site: "a"}, 0)
	d.Join(0, liveness.Member{ID: id(2), Role: wire.RoleHub, Site: "b"})
	d.LinkUp(0, id(2), wire.RoleHub)
	for i := range pilots {
		d.Join(0, liveness.Member{ID: id(10 + i), Role: wire.RolePilot, Site: "a", Hub: id(1)})
		d.LinkUp(0, id(10+i), wire.RolePilot)
	}
	d.Ready()
	return d
}

// drive advances the clock to until, and calls Tick on time. The nodes in heard send a message at every
// tick. It returns all effects.
func drive(d *liveness.Detector, now *time.Duration, until time.Duration, heard ...wire.NodeID) (all liveness.Effects) {
	for {
		next := d.Next()
		if next > until {
			*now = until
			return all
		}
		*now = next
		d.Tick(next)
		for _, h := range heard {
			d.NoteContact(next, h)
		}
		fx := d.Ready()
		all.Sends = append(all.Sends, fx.Sends...)
		all.Suspected = append(all.Suspected, fx.Suspected...)
		all.Refuted = append(all.Refuted, fx.Refuted...)
		all.Deaths = append(all.Deaths, fx.Deaths...)
		all.DeclaredDead = all.DeclaredDead || fx.DeclaredDead
	}
}

// TestStalledNodeSuspectsNobody checks that a stalled node worsens its own health score and suspects no
// other node.
func TestStalledNodeSuspectsNobody(t *testing.T) {
	t.Parallel()
	for _, messagesFirst := range []bool{false, true} {
		d := newHub(10)
		var now time.Duration
		drive(d, &now, 5*time.Second, id(2), id(10), id(11), id(12), id(13), id(14), id(15), id(16), id(17), id(18), id(19))
		before := d.Stats()
		for _, pause := range []time.Duration{9 * time.Second, time.Minute, 5 * time.Hour} {
			now += pause
			if messagesFirst {
				d.NoteContact(now, id(10))
			}
			d.Tick(now)
			if fx := d.Ready(); len(fx.Suspected)+len(fx.Deaths) > 0 {
				t.Errorf("after a stall of %v the node suspects %d nodes and reports %d batches of deaths, want none", pause, len(fx.Suspected), len(fx.Deaths))
			}
		}
		if d.Stats().Late != before.Late+3 || d.Health() == 0 {
			t.Errorf("the node was late %d times and has health score %d; want 3 times and a score above 0", d.Stats().Late-before.Late, d.Health())
		}
		// The node recovers, and detects silent nodes again.
		fx := drive(d, &now, now+40*time.Second, id(2), id(10))
		if d.Health() != 0 {
			t.Errorf("health %d after 40 seconds without a fault", d.Health())
		}
		if len(fx.Deaths) != 1 || len(fx.Deaths[0].Nodes) != 9 {
			t.Errorf("deaths %v, want one batch of the 9 that are silent", fx.Deaths)
		}
	}
}

// TestBadHealthDelaysSuspicion checks that a node with a worse health score waits longer before it suspects
// another.
func TestBadHealthDelaysSuspicion(t *testing.T) {
	t.Parallel()
	took := func(late int) time.Duration {
		d := newHub(1)
		var now time.Duration
		for range late {
			now = d.Next() + 300*time.Millisecond
			d.Tick(now)
		}
		d.NoteContact(now, id(10))
		from := now
		for len(drive(d, &now, now+100*time.Millisecond, id(2)).Suspected) == 0 {
		}
		return now - from
	}
	if healthy, unhealthy := took(0), took(8); unhealthy < healthy+time.Second {
		t.Errorf("a healthy node suspects after %v and an unhealthy one after %v, want at least 1s more", healthy, unhealthy)
	}
}

// TestRefute checks which events clear a suspicion.
func TestRefute(t *testing.T) {
	t.Parallel()
	suspected := func() (*liveness.Detector, *time.Duration) {
		d := newHub(2)
		now := new(time.Duration)
		d.LinkDown(0, id(10))
		fx := drive(d, now, 500*time.Millisecond, id(2), id(11))
		if len(fx.Suspected) != 1 {
			t.Fatalf("suspects after a link has closed = %v, want one", fx.Suspected)
		}
		return d, now
	}
	for name, tt := range map[string]struct {
		do   func(d *liveness.Detector, now time.Duration)
		dies bool
	}{
		"nothing":    {func(*liveness.Detector, time.Duration) {}, true},
		"a new link": {func(d *liveness.Detector, now time.Duration) { d.LinkUp(now, id(10), wire.RolePilot) }, false},
		"an unsolicited beat": {func(d *liveness.Detector, now time.Duration) {
			d.Receive(now, id(10), &wire.Beat{})
		}, true},
		"a wrong answer": {func(d *liveness.Detector, now time.Duration) {
			d.Receive(now, id(10), &wire.Beat{Answer: 12345})
		}, true},
		"a beat with a higher incarnation": {func(d *liveness.Detector, now time.Duration) {
			d.Receive(now, id(10), &wire.Beat{Incarnation: 1})
		}, false},
		"a notice with a higher incarnation": {func(d *liveness.Detector, now time.Duration) {
			d.Receive(now, id(2), &wire.Notices{List: []*wire.Notice{{Origin: id(2), Seq: 1, Clears: []wire.Subject{{ID: id(10), Incarnation: 1}}}}})
		}, false},
		"a notice with an old incarnation": {func(d *liveness.Detector, now time.Duration) {
			d.Receive(now, id(2), &wire.Notices{List: []*wire.Notice{{Origin: id(2), Seq: 1, Clears: []wire.Subject{{ID: id(10)}}}}})
		}, true},
		"a pilot's notice": {func(d *liveness.Detector, now time.Duration) {
			d.Receive(now, id(11), &wire.Notices{List: []*wire.Notice{{Origin: id(2), Seq: 1, Clears: []wire.Subject{{ID: id(10), Incarnation: 1}}}}})
		}, true},
		"an unsolicited finding": {func(d *liveness.Detector, now time.Duration) {
			d.Receive(now, id(11), &wire.Finding{Seq: 4711, Alive: []wire.Subject{{ID: id(10), Incarnation: 1}}})
		}, true},
	} {
		d, now := suspected()
		tt.do(d, *now)
		fx := drive(d, now, *now+4*time.Second, id(2), id(11))
		if dies := len(fx.Deaths) > 0; dies != tt.dies {
			t.Errorf("%s: dead %t, want %t", name, dies, tt.dies)
		}
	}
}

// TestDeathNoticesNeedAuthority checks which death notices of other nodes are accepted.
func TestDeathNoticesNeedAuthority(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		from   wire.NodeID
		notice wire.Notice
		want   int
	}{
		"a hub, with invented accusers":     {id(2), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(4)}, By: []wire.NodeID{id(2), id(3)}}, 0},
		"a pilot of another hub":            {id(2), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(30)}}, 1},
		"an unknown subject":                {id(2), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(99)}}, 1},
		"a pilot of a third hub":            {id(2), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(31)}}, 0},
		"the receiver's own pilot":          {id(2), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(10)}}, 0},
		"a hub without accusers":            {id(2), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(3)}}, 0},
		"a hub that others accused":         {id(2), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(3)}, By: []wire.NodeID{id(2), id(4)}}, 1},
		"an unknown origin":                 {id(2), wire.Notice{Origin: id(77), Dead: []wire.NodeID{id(30)}}, 0},
		"forwarded by a pilot":              {id(10), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(30)}}, 0},
		"forwarded without a link":          {id(3), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(30)}}, 0},
		"launchers are never declared dead": {id(2), wire.Notice{Origin: id(2), Dead: []wire.NodeID{id(5)}, By: []wire.NodeID{id(2)}}, 0},
	} {
		d := newHub(1)
		d.Join(0, liveness.Member{ID: id(3), Role: wire.RoleHub, Site: "c"})
		d.Join(0, liveness.Member{ID: id(4), Role: wire.RoleHub, Site: "d"})
		d.Join(0, liveness.Member{ID: id(5), Role: wire.RoleLauncher})
		d.Join(0, liveness.Member{ID: id(30), Role: wire.RolePilot, Site: "b", Hub: id(2)})
		d.Join(0, liveness.Member{ID: id(31), Role: wire.RolePilot, Site: "c", Hub: id(3)})
		for _, by := range []wire.NodeID{id(2), id(4)} {
			d.Receive(5, id(2), &wire.Notices{List: []*wire.Notice{{Origin: by, Seq: 1, Accuses: []wire.NodeID{id(3)}}}})
		}
		tt.notice.Seq, tt.notice.Reason = 2, wire.Reason{Code: wire.ReasonKilled}
		for range 3 {
			d.Receive(10, tt.from, &wire.Notices{List: []*wire.Notice{&tt.notice}})
		}
		got := 0
		for _, b := range d.Ready().Deaths {
			got += len(b.Nodes)
		}
		if got != tt.want {
			t.Errorf("%s: %d dead, want %d", name, got, tt.want)
		}
	}
}

// TestDeadNodeIsNotified checks that a node which was declared dead is notified, and that a pilot accepts
// this only from a linked hub.
func TestDeadNodeIsNotified(t *testing.T) {
	t.Parallel()
	hub := newHub(1)
	var now time.Duration
	hub.LinkDown(0, id(10))
	if fx := drive(hub, &now, 6*time.Second, id(2)); len(fx.Deaths) != 1 {
		t.Fatalf("deaths = %v, want one batch", fx.Deaths)
	}
	hub.LinkUp(now, id(10), wire.RolePilot)
	notified := false
	for _, s := range hub.Ready().Sends {
		b, ok := s.Msg.(*wire.Beat)
		notified = notified || ok && b.Dead && s.To == id(10)
	}
	if !notified {
		t.Error("a dead node that reconnected was not notified of its death")
	}

	p := liveness.New(liveness.Config{ID: id(10), Role: wire.RolePilot, Site: "a"}, 0)
	p.Join(0, liveness.Member{ID: id(1), Role: wire.RoleHub, Site: "a"})
	p.LinkUp(0, id(11), wire.RolePilot)
	p.Receive(0, id(11), &wire.Beat{Dead: true})
	p.Receive(0, id(1), &wire.Beat{Dead: true}) // not over a link
	if p.Ready().DeclaredDead {
		t.Error("a pilot accepted its death from another pilot or from a hub without a link")
	}
	p.LinkUp(0, id(1), wire.RoleHub)
	p.Receive(0, id(1), &wire.Beat{Dead: true})
	if !p.Ready().DeclaredDead {
		t.Error("a pilot did not accept its death from its linked hub")
	}

	hub.Join(now, liveness.Member{ID: id(10), Role: wire.RolePilot, Site: "a", Hub: id(1)})
	hub.Ready()
	hub.LinkUp(now, id(10), wire.RolePilot)
	for _, s := range hub.Ready().Sends {
		if b, ok := s.Msg.(*wire.Beat); ok && b.Dead {
			t.Error("a node that has joined again was notified of its death")
		}
	}
}

// TestHostileMessagesAreBounded checks that extreme numbers and floods of messages have bounded effects.
func TestHostileMessagesAreBounded(t *testing.T) {
	t.Parallel()
	d := newHub(3)
	var now time.Duration
	d.Receive(0, id(2), &wire.Beat{Suspected: math.MaxUint32, Ask: math.MaxUint64})
	d.Receive(0, id(2), &wire.Notices{List: []*wire.Notice{{Origin: id(2), Seq: 1 << 62, Suspects: []wire.Subject{{ID: id(1), Incarnation: math.MaxUint32}}}}})
	d.Receive(0, id(10), &wire.Beat{Incarnation: math.MaxUint32, Answer: math.MaxUint64})
	for _, s := range d.Ready().Sends {
		if b, ok := s.Msg.(*wire.Beat); ok && b.Incarnation > 10_000 {
			t.Errorf("incarnation = %d after messages with extreme numbers, want at most 10000", b.Incarnation)
		}
	}
	var many []wire.Subject
	for i := range wire.MaxSubjects {
		many = append(many, wire.Subject{ID: id(1000 + i)})
	}
	for i := range 2000 {
		d.Receive(now, id(2), &wire.Notices{List: []*wire.Notice{{Origin: id(2), Seq: uint64(i + 1), Suspects: many}}})
		d.Receive(now, id(2), &wire.Inquiry{Seq: uint64(i), Subjects: many[:wire.MaxInquired]})
		if sends := len(d.Ready().Sends); sends > wire.MaxInquired+8 {
			t.Fatalf("one inquiry and one notice caused %d messages", sends)
		}
	}
	fx := drive(d, &now, 10*time.Second, id(2), id(10), id(11), id(12))
	if len(fx.Deaths) > 0 {
		t.Errorf("deaths = %v, want none", fx.Deaths)
	}
	for _, s := range fx.Sends {
		if _, err := wire.Decode(wire.Encode(s.Msg)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestMemoryUse checks the memory use of a Detector.
func TestMemoryUse(t *testing.T) {
	var before, after runtime.MemStats
	const nodes, each = 200, 50
	keep := make([]*liveness.Detector, nodes)
	runtime.GC()
	runtime.ReadMemStats(&before)
	for i := range keep {
		keep[i] = liveness.New(liveness.Config{ID: id(10), Role: wire.RolePilot, Site: "a"}, 0)
		for h := range 2 {
			keep[i].Join(0, liveness.Member{ID: id(h), Role: wire.RoleHub, Site: "a"})
			keep[i].LinkUp(0, id(h), wire.RoleHub)
		}
		var now time.Duration
		drive(keep[i], &now, 5*time.Second, id(0), id(1))
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	pilot := (after.HeapAlloc - before.HeapAlloc) / nodes
	before = after
	for i := range keep {
		keep[i] = newHub(each)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	hub := (int64(after.HeapAlloc) - int64(before.HeapAlloc) + int64(pilot)*nodes) / nodes / each
	t.Logf("a pilot: %d bytes; a hub: %d bytes for each of its %d pilots", pilot, hub, each)
	if pilot > 2<<10 || hub > 1<<10 {
		t.Error("want at most 2 KiB for a pilot, and 1 KiB for each pilot of a hub")
	}
	runtime.KeepAlive(keep)
}

// BenchmarkIdlePilot measures one second of a pilot that exchanges beats with two hubs and has links to 48
// other pilots.
func BenchmarkIdlePilot(b *testing.B) {
	d := liveness.New(liveness.Config{ID: id(1000), Role: wire.RolePilot, Site: "a"}, 0)
	for i := range 50 {
		role := wire.RolePilot
		if i < 2 {
			role = wire.RoleHub
			d.Join(0, liveness.Member{ID: id(i), Role: role, Site: "a"})
		}
		d.LinkUp(0, id(i), role)
	}
	var now time.Duration
	for b.Loop() {
		drive(d, &now, now+time.Second, id(0), id(1))
	}
}

// BenchmarkHub measures one second of a hub that receives beats from 500 pilots.
func BenchmarkHub(b *testing.B) {
	d := newHub(500)
	beat := new(wire.Beat)
	var now time.Duration
	for b.Loop() {
		end := now + time.Second
		for now < end {
			drive(d, &now, min(now+400*time.Millisecond, end), id(2))
			for i := range 500 {
				d.Receive(now, id(10+i), beat)
			}
			d.Ready()
		}
	}
}

// TestEarlierSilenceExtendsTimeout checks that a node which has recovered from a long silence gets more
// time to reconnect.
func TestEarlierSilenceExtendsTimeout(t *testing.T) {
	t.Parallel()
	took := func(pause time.Duration) time.Duration {
		d := newHub(2)
		var now time.Duration
		drive(d, &now, 5*time.Second, id(2), id(10), id(11))
		drive(d, &now, now+pause, id(2), id(11))
		d.NoteContact(now, id(10))
		from := now
		d.LinkDown(now, id(10))
		for len(drive(d, &now, now+100*time.Millisecond, id(2), id(11)).Deaths) == 0 {
		}
		return now - from
	}
	if steady, pausing := took(0), took(7*time.Second); steady > 4500*time.Millisecond || pausing < 8*time.Second || pausing > 10*time.Second {
		t.Errorf("timeout = %v without an earlier silence and %v after one of 7s; want at most 4.5s, and 8s to 10s", steady, pausing)
	}
}

// TestBeatsAfterStall checks that a pilot sends several beats in quick succession after a long stall.
func TestBeatsAfterStall(t *testing.T) {
	t.Parallel()
	d := liveness.New(liveness.Config{ID: id(10), Role: wire.RolePilot, Site: "a"}, 0)
	d.Join(0, liveness.Member{ID: id(1), Role: wire.RoleHub, Site: "a"})
	d.LinkUp(0, id(1), wire.RoleHub)
	var now time.Duration
	drive(d, &now, 5*time.Second, id(1))
	now += 8 * time.Second
	d.Tick(now)
	beats := len(d.Ready().Sends) + len(drive(d, &now, now+250*time.Millisecond, id(1)).Sends)
	if beats < 3 {
		t.Errorf("%d beats in 250 ms after 8 s of silence, want 3", beats)
	}
}

// TestSimultaneousDeathsAreBatched checks that deaths at almost the same time are decided together, and
// later ones separately.
func TestSimultaneousDeathsAreBatched(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		apart   time.Duration
		batches int
	}{{0, 1}, {300 * time.Millisecond, 1}, {3 * time.Second, 2}} {
		d := newHub(4)
		var now time.Duration
		d.LinkDown(0, id(10))
		drive(d, &now, tt.apart, id(2), id(11), id(12), id(13))
		d.LinkDown(now, id(11))
		fx := drive(d, &now, now+8*time.Second, id(2), id(12), id(13))
		if len(fx.Deaths) != tt.batches {
			t.Errorf("two deaths %v apart were reported in %d batches, want %d", tt.apart, len(fx.Deaths), tt.batches)
		}
		decisions := make(map[uint64]bool) // notices are sent until they are acknowledged
		for _, s := range fx.Sends {
			if m, ok := s.Msg.(*wire.Notices); ok {
				for _, n := range m.List {
					if len(n.Dead) > 0 {
						decisions[n.Seq] = true
					}
				}
			}
		}
		if len(decisions) != tt.batches {
			t.Errorf("two deaths %v apart were announced in %d notices, want %d", tt.apart, len(decisions), tt.batches)
		}
	}
}

// FuzzReceive checks that no message makes a Detector panic, declare its own pilots dead, or send a
// message that cannot be encoded.
func FuzzReceive(f *testing.F) {
	for _, m := range []wire.Message{
		&wire.Beat{Incarnation: 3, Ask: 4, Answer: 5, Suspected: 6, Dead: true, Health: 7},
		&wire.Inquiry{Seq: 1, Subjects: []wire.Subject{{ID: id(1)}, {ID: id(11)}, {ID: id(12), Incarnation: 9}}},
		&wire.Finding{Seq: 1, Alive: []wire.Subject{{ID: id(10), Incarnation: 2}}, Silent: []wire.NodeID{id(11)}},
		&wire.Notices{List: []*wire.Notice{{Origin: id(2), Seq: 3, Suspects: []wire.Subject{{ID: id(1)}, {ID: id(10)}},
			Accuses: []wire.NodeID{id(2)}, Dead: []wire.NodeID{id(2), id(10), id(1)}, By: []wire.NodeID{id(2)}}}},
	} {
		f.Add(wire.Encode(m), uint8(0), uint8(3))
	}
	f.Fuzz(func(t *testing.T, b []byte, from, seconds uint8) {
		m, err := wire.Decode(b)
		if err != nil {
			return
		}
		d := newHub(3)
		var now time.Duration
		sender := id(2)
		if from%2 == 1 {
			sender = id(11)
		}
		d.LinkDown(0, id(10))
		d.LinkUp(0, id(10), wire.RolePilot)
		for range 3 {
			d.Receive(now, sender, m)
			fx := drive(d, &now, now+time.Duration(seconds%4)*time.Second, id(2), id(10), id(11), id(12))
			for _, s := range fx.Sends {
				wire.Encode(s.Msg)
			}
			for _, dead := range fx.Deaths {
				for _, own := range []int{10, 11, 12} {
					if slices.Contains(dead.Nodes, id(own)) {
						t.Fatalf("the hub's own pilot %v was declared dead", own)
					}
				}
			}
		}
	})
}
