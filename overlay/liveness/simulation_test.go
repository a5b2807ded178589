package liveness_test

import (
	"os"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// pilots returns the live pilots.
func (w *world) pilots() (list []*node) {
	for _, n := range w.nodes {
		if n.member.Role == wire.RolePilot && !n.dead {
			list = append(list, n)
		}
	}
	return list
}

// TestPilotDeathIsDetected checks how soon the launcher and the hubs learn of a pilot's death.
func TestPilotDeathIsDetected(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		closed   bool
		min, max time.Duration
	}{
		"killed":     {true, 2 * time.Second, 5 * time.Second},
		"lost power": {false, 8 * time.Second, 10 * time.Second},
	} {
		worst := time.Duration(0)
		for seed := range long.Amount[uint64](5, 20) {
			w := build(t, seed, 4, 10)
			w.loss = 0.01
			w.k.Run(w.k.Now() + w.k.Between(time.Second, 2*time.Second))
			victim := w.pilots()[w.k.Rand().IntN(40)]
			w.kill(victim, tt.closed)
			w.k.Run(w.k.Now() + 15*time.Second)
			for _, n := range w.nodes {
				first, _, batches, missing := n.deathReports([]*node{victim})
				took := first - victim.diedAt
				switch {
				case n.member.Role == wire.RolePilot:
					if len(n.batches) > 0 {
						t.Errorf("%s, seed %d: a pilot reported a death", name, seed)
					}
				case missing > 0 || batches != 1 || took < tt.min || took > tt.max:
					t.Errorf("%s, seed %d: %s %d reported the death %d times, first after %v; want once, within %v to %v", name, seed, n.member.Role, n.n, batches, took, tt.min, tt.max)
				default:
					worst = max(worst, took)
				}
			}
			if list := w.falseDeaths(); len(list) > 0 {
				t.Errorf("%s, seed %d: false deaths: %q", name, seed, list)
			}
		}
		t.Logf("%s: known to all hubs and the launcher after at most %v", name, worst)
	}
}

// TestManyDeathsFormOneBatch checks that simultaneous deaths at several sites are reported in one batch.
func TestManyDeathsFormOneBatch(t *testing.T) {
	t.Parallel()
	for name, closed := range map[string]bool{"killed": true, "lost power": false} {
		worst := time.Duration(0)
		for seed := range uint64(20) {
			w := build(t, seed, 4, 10)
			w.loss = 0.01
			w.k.Run(w.k.Now() + w.k.Between(time.Second, 2*time.Second))
			list := w.pilots()
			w.k.Rand().Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
			victims := list[:11]
			for _, v := range victims {
				w.kill(v, closed)
			}
			w.k.Run(w.k.Now() + 15*time.Second)
			for _, n := range append(w.hubs, w.nodes[0]) {
				_, last, batches, missing := n.deathReports(victims)
				if batches != 1 || missing > 0 || last-victims[0].diedAt > 10*time.Second {
					t.Errorf("%s, seed %d: %s %d reported %d batches, with %d deaths missing, the last after %v; want one complete batch within 10s", name, seed, n.member.Role, n.n, batches, missing, last-victims[0].diedAt)
				}
				worst = max(worst, last-victims[0].diedAt)
			}
			if list := w.falseDeaths(); len(list) > 0 {
				t.Errorf("%s, seed %d: false deaths: %q", name, seed, list)
			}
		}
		t.Logf("%s: 11 of 40 in one batch everywhere, after at most %v", name, worst)
	}
}

// TestHubDies checks that hubs agree on the death of a hub, and that its pilots are not declared dead with
// it.
func TestHubDies(t *testing.T) {
	t.Parallel()
	for name, closed := range map[string]bool{"killed": true, "lost power": false} {
		worst := time.Duration(0)
		limit := 10500 * time.Millisecond
		if closed {
			limit = 6 * time.Second
		}
		for seed := range long.Amount[uint64](4, 10) {
			w := build(t, seed, 12, 3)
			w.loss = 0.01
			h := w.hubs[w.k.Rand().IntN(len(w.hubs))]
			w.kill(h, closed)
			w.k.Run(w.k.Now() + time.Minute)
			for _, n := range append(w.hubs, w.nodes[0]) {
				first, _, batches, missing := n.deathReports([]*node{h})
				if n == h {
					continue
				}
				if missing > 0 || batches != 1 || first-h.diedAt > limit {
					t.Errorf("%s, seed %d: %s %d reported the death %d times, first after %v", name, seed, n.member.Role, n.n, batches, first-h.diedAt)
				}
				worst = max(worst, first-h.diedAt)
			}
			if list := w.falseDeaths(); len(list) > 0 {
				t.Errorf("%s, seed %d: false deaths: %q", name, seed, list)
			}
		}
		t.Logf("%s: a hub's death is known to all after at most %v", name, worst)
	}
}

// TestStarvingNodesSurvive checks that starving nodes are not declared dead. It simulates pauses of 1 to 8
// seconds, late timers and 1 % message loss for 15 node-hours, or 50 with ZORILLA_LONG. Set
// ZORILLA_DETECT_HOURS for another duration, such as 1000.
func TestStarvingNodesSurvive(t *testing.T) {
	t.Parallel()
	hours := long.Amount(15*time.Hour, 50*time.Hour)
	if s := os.Getenv("ZORILLA_DETECT_HOURS"); s != "" {
		h, err := time.ParseDuration(s + "h")
		if err != nil {
			t.Fatal(err)
		}
		hours = h
	}
	const worlds = 5
	suspicions, late, events := uint64(0), uint64(0), uint64(0)
	messages, nodeTime := 0, time.Duration(0)
	for seed := range uint64(worlds) {
		w := build(t, seed, 4, 10)
		w.loss = 0.01
		w.starving(20 * time.Second)
		w.k.Run(w.k.Now() + hours/worlds/time.Duration(len(w.nodes)))
		for _, n := range w.nodes {
			suspicions += n.d.Stats().Suspicions
			late += n.d.Stats().Late
			nodeTime += w.k.Now()
		}
		for _, c := range w.sent {
			messages += c
		}
		events += w.k.Events()
		if list := w.falseDeaths(); len(list) > 0 {
			t.Errorf("seed %d: %d false deaths: %q", seed, len(list), list[:min(len(list), 10)])
		}
	}
	t.Logf("%.0f node-hours: %d suspicions; %d late timers; %.1f messages per node and second; %d events",
		nodeTime.Hours(), suspicions, late, float64(messages)/nodeTime.Seconds(), events)
}

// TestDeathAmongStarvingNodes checks that a dead node is detected among starving nodes, and that no live
// node is declared dead.
func TestDeathAmongStarvingNodes(t *testing.T) {
	t.Parallel()
	worst := time.Duration(0)
	for seed := range long.Amount[uint64](4, 10) {
		w := build(t, seed, 4, 10)
		w.loss = 0.01
		w.starving(20 * time.Second)
		w.k.Run(w.k.Now() + time.Minute)
		victim := w.pilots()[w.k.Rand().IntN(40)]
		w.kill(victim, seed%2 == 0)
		w.k.Run(w.k.Now() + 3*time.Minute)
		first, _, batches, missing := w.nodes[0].deathReports([]*node{victim})
		if batches != 1 || missing != 0 {
			t.Errorf("seed %d: the launcher reported the death %d times, want once", seed, batches)
		}
		worst = max(worst, first-victim.diedAt)
		if list := w.falseDeaths(); len(list) > 0 {
			t.Errorf("seed %d: false deaths: %q", seed, list)
		}
	}
	if worst > 90*time.Second {
		t.Errorf("a death among starving nodes was detected after %v, want at most 90s", worst)
	}
	t.Logf("a death among starving nodes is known after at most %v", worst)
}

// TestRedial checks that a pilot whose connection breaks is not declared dead if it reconnects or another
// hub hears it.
func TestRedial(t *testing.T) {
	t.Parallel()
	for seed := range long.Amount[uint64](2, 5) {
		w := build(t, seed, 3, 6)
		p := w.pilots()[w.k.Rand().IntN(18)]
		firstHub := w.byID[p.member.Hub]
		w.disconnect(p, firstHub)
		w.k.Run(w.k.Now() + 3*time.Second)
		w.connect(p, firstHub)
		w.k.Run(w.k.Now() + 30*time.Second)
		if list := w.falseDeaths(); len(list) > 0 {
			t.Errorf("seed %d: false deaths: %q", seed, list)
		}

		// A pilot with a link to a second hub need not reconnect.
		second := w.hubs[0]
		if second == firstHub {
			second = w.hubs[1]
		}
		w.connect(p, second)
		w.disconnect(p, firstHub)
		w.k.Run(w.k.Now() + 5*time.Minute)
		if list := w.falseDeaths(); len(list) > 0 {
			t.Errorf("seed %d, with a second hub: false deaths: %q", seed, list)
		}
		w.kill(p, true)
		w.k.Run(w.k.Now() + 15*time.Second)
		if _, _, batches, _ := w.nodes[0].deathReports([]*node{p}); batches != 1 {
			t.Errorf("seed %d: the launcher reported the death of a pilot with a second hub %d times, want once", seed, batches)
		}
	}
}

// TestPilotsConfirmOrRefuteSuspicion checks the effect of links between pilots. Pilots that have lost their
// link to a suspect confirm its death. Pilots that still have one keep it alive for a limited time.
func TestPilotsConfirmOrRefuteSuspicion(t *testing.T) {
	t.Parallel()
	w := build(t, 1, 1, 12)
	pilots := w.pilots()
	victim := pilots[0]
	for _, p := range pilots[1:] {
		w.connect(victim, p)
	}
	w.k.Run(w.k.Now() + time.Second)
	w.kill(victim, true)
	w.k.Run(w.k.Now() + 15*time.Second)
	if first, _, _, _ := w.nodes[0].deathReports([]*node{victim}); first-victim.diedAt > 3500*time.Millisecond {
		t.Errorf("a confirmed death was detected after %v, want at most 3.5s", first-victim.diedAt)
	}

	cut := pilots[1]
	for _, p := range pilots[2:] {
		w.connect(cut, p)
	}
	at := w.k.Now()
	w.disconnect(cut, w.hubs[0])
	w.k.Run(at + 30*time.Second)
	if list := w.falseDeaths(); len(list) > 0 {
		t.Errorf("false deaths while other pilots hear the suspect: %q", list)
	}
	w.k.Run(at + 3*time.Minute)
	if _, _, batches, _ := w.nodes[0].deathReports([]*node{cut}); batches != 1 {
		t.Errorf("a pilot that was disconnected from its hub for minutes was declared dead %d times, want once", batches)
	}
}

// TestClusterDies checks that the loss of a whole site is reported in two batches: first the hub, and then
// all pilots when their lease expires.
func TestClusterDies(t *testing.T) {
	t.Parallel()
	for _, expect := range []bool{false, true} {
		w := build(t, 3, 5, 20)
		h := w.hubs[2]
		var lost []*node
		for _, p := range w.pilots() {
			if p.member.Hub == h.member.ID {
				lost = append(lost, p)
				w.kill(p, false)
			}
		}
		w.kill(h, true)
		w.k.Run(w.k.Now() + time.Minute)
		launcher := w.nodes[0]
		if _, _, batches, _ := launcher.deathReports([]*node{h}); batches != 1 {
			t.Errorf("the hub's death was reported %d times, want once", batches)
		}
		if _, _, batches, _ := launcher.deathReports(lost); batches != 0 {
			t.Error("the pilots were declared dead together with their hub")
		}
		if expect {
			launcher.d.Expect(w.k.Now(), h.member.Site, 2*time.Second)
			launcher.act()
			w.k.Run(w.k.Now() + 5*time.Second)
		} else {
			w.k.Run(w.k.Now() + 10*time.Minute)
		}
		if _, _, batches, missing := launcher.deathReports(lost); batches != 1 || missing > 0 {
			t.Errorf("with Expect %t: the 20 pilots were reported in %d batches, with %d missing; want one complete batch", expect, batches, missing)
		}
	}
}

// TestPilotsMoveToAnotherHub checks that pilots which move from a dead hub to another remain alive, and
// that the new hub watches them.
func TestPilotsMoveToAnotherHub(t *testing.T) {
	t.Parallel()
	w := build(t, 4, 5, 6)
	h, other := w.hubs[1], w.hubs[3]
	w.kill(h, true)
	w.k.Run(w.k.Now() + 3*time.Second)
	var moved []*node
	for _, p := range w.pilots() {
		if p.member.Hub == h.member.ID {
			moved = append(moved, p)
			w.attach(p, other)
		}
	}
	w.k.Run(w.k.Now() + 15*time.Minute)
	if list := w.falseDeaths(); len(list) > 0 {
		t.Errorf("false deaths after the pilots moved: %q", list)
	}
	w.kill(moved[0], true)
	w.k.Run(w.k.Now() + 6*time.Second)
	if _, _, batches, _ := w.nodes[0].deathReports(moved[:1]); batches != 1 {
		t.Errorf("the death of a moved pilot was reported %d times, want once", batches)
	}
}

// TestPartition checks that only the majority side of a partition declares the other side's hubs dead.
// After the partition, both sides must know of a death on the majority side.
func TestPartition(t *testing.T) {
	t.Parallel()
	w := build(t, 5, 7, 3)
	launcher := w.nodes[0]
	minority := w.hubs[:3]
	inMinority := func(n *node) bool {
		return n.n <= 3 && n.n > 0 || n.member.Role == wire.RolePilot && w.byID[n.member.Hub].n <= 3
	}
	var cut [][2]*node
	for _, a := range w.nodes {
		for _, b := range w.nodes[:a.n] {
			if a.links[b.member.ID] && inMinority(a) != inMinority(b) {
				cut = append(cut, [2]*node{a, b})
				w.disconnect(a, b)
			}
		}
	}
	w.side = inMinority
	lost, kept := w.pilots()[0], w.pilots()[20]
	w.k.Run(w.k.Now() + 2*time.Second)
	w.kill(lost, true)
	w.kill(kept, true)
	w.k.Run(w.k.Now() + time.Minute)
	for _, h := range w.hubs {
		_, _, batches, missing := h.deathReports(minority)
		if inMinority(h) && batches > 0 {
			t.Errorf("hub %d of the minority declared hubs dead", h.n)
		}
		if !inMinority(h) && missing > 0 {
			t.Errorf("hub %d of the majority has not declared %d hubs of the minority dead", h.n, missing)
		}
		for _, b := range h.batches {
			for _, id := range b.nodes {
				if x := w.byID[id]; x.member.Role == wire.RoleHub && !inMinority(x) {
					t.Errorf("hub %d declared hub %d of the majority dead", h.n, x.n)
				}
			}
		}
	}
	w.side = nil
	for _, e := range cut {
		w.connect(e[0], e[1])
	}
	w.k.Run(w.k.Now() + 30*time.Second)
	for _, n := range append(w.hubs[3:], launcher) {
		if _, _, _, missing := n.deathReports([]*node{kept}); missing > 0 {
			t.Errorf("%s %d does not know of a death on its own side", n.member.Role, n.n)
		}
	}
	for _, h := range minority {
		if _, _, _, missing := h.deathReports([]*node{kept}); missing > 0 {
			t.Errorf("hub %d did not learn of a death on the other side after the partition", h.n)
		}
		if !h.condemned {
			t.Errorf("hub %d did not learn that it was declared dead", h.n)
		}
	}
}

// TestRepeatable checks that the same seed gives the same run.
func TestRepeatable(t *testing.T) {
	t.Parallel()
	run := func(seed uint64) [3]uint64 {
		w := build(t, seed, 10, 5)
		w.loss = 0.02
		w.starving(10 * time.Second)
		w.kill(w.hubs[3], true)
		w.kill(w.pilots()[7], false)
		w.k.Run(w.k.Now() + 2*time.Minute)
		sum := 0
		for _, c := range w.sent {
			sum += c
		}
		return [3]uint64{w.k.Events(), uint64(sum), w.k.Digest()}
	}
	if a, b, c := run(1), run(1), run(2); a != b || a == c {
		t.Errorf("results of seeds 1, 1, 2 = %v, %v, %v; want only the first two equal", a, b, c)
	}
}
