package router

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestLineRate(t *testing.T) {
	l := lineState{Line: Line{Delay: 10 * time.Millisecond, Rate: 8e6, Queue: 10000}} // 1 byte per microsecond
	rng := rand.New(rand.NewPCG(1, 1))
	now := time.Second // the idle line has accumulated a burst of 1000 bytes
	var last time.Duration
	passed := 0
	for range 20 {
		at, ok := l.pass(now, 1000, rng)
		if !ok {
			continue
		}
		passed++
		if at < last {
			t.Errorf("a packet arrives %v before the one sent earlier", last-at)
		}
		last = at
	}
	if passed != 11 || l.overflowed != 9 {
		t.Errorf("%d packets passed and %d overflowed, want 11 (the burst and a full queue) and 9", passed, l.overflowed)
	}
	if want := now + 20*time.Millisecond; last != want {
		t.Errorf("the last packet arrives at %v, want %v", last, want)
	}
	if at, ok := l.pass(now+time.Second, 1000, rng); !ok || at != now+time.Second+10*time.Millisecond {
		t.Errorf("a packet on an idle line arrives at %v, %t", at, ok)
	}
}

func TestLineLoss(t *testing.T) {
	l := lineState{Line: Line{Delay: time.Second, Jitter: 100 * time.Millisecond, Loss: 0.1}}
	rng := rand.New(rand.NewPCG(2, 2))
	var last, least, most time.Duration
	least = time.Hour
	const n = 100000
	for i := range n {
		now := time.Duration(i) * time.Second
		at, ok := l.pass(now, 100, rng)
		if !ok {
			continue
		}
		if at < last {
			t.Fatalf("packet %d overtook another", i)
		}
		last = at
		least = min(least, at-now)
		most = max(most, at-now)
	}
	if l.lost < 0.095*n || l.lost > 0.105*n || l.passed+l.lost != n {
		t.Errorf("%d of %d lost, want 10%%", l.lost, n)
	}
	if least < 900*time.Millisecond || least > 901*time.Millisecond || most > 1100*time.Millisecond || most < 1099*time.Millisecond {
		t.Errorf("packets took %v to %v, want 900 ms to 1.1 s", least, most)
	}
	l.cut = true
	if _, ok := l.pass(n*time.Second, 100, rng); ok {
		t.Error("a packet passed a line that is cut")
	}
}

// packetOf returns an IPv4 packet of n bytes.
func packetOf(r *Router, from, to int, n int) *packet {
	p := r.get()
	p.data[0] = 4<<4 | 5
	p.size = n
	src := [4]byte{198, 18, byte(from), 2}
	dst := [4]byte{198, 18, byte(to), 2}
	copy(p.data[sourceAt:], src[:])
	copy(p.data[destinationAt:], dst[:])
	return p
}

// Packets from two sites share the downlink of a third.
func TestRouterSharesLine(t *testing.T) {
	r := New(3, 1)
	r.down[2].Line = Line{Rate: 8e6, Queue: 1 << 20}
	r.path[0][2].Delay = 50 * time.Millisecond
	r.path[1][2].Delay = 20 * time.Millisecond
	for i := range 10 {
		r.send(time.Second, i%2, packetOf(r, i%2, 2, 1000))
	}
	var from []int
	var last time.Duration
	for now := time.Second; ; {
		p, next := r.due(now)
		if p == nil {
			if next < 0 {
				break
			}
			now = next
			continue
		}
		from = append(from, p.from)
		last = now
		r.put(p)
	}
	for i, f := range from {
		if want := 1 - i/5; f != want {
			t.Fatalf("packets came from %v, want the nearer site's first", from)
		}
	}
	if want := time.Second + 54*time.Millisecond; len(from) != 10 || last != want {
		t.Errorf("%d packets came, the last at %v; want 10, the last at %v", len(from), last, want)
	}
}

func TestRouterDrops(t *testing.T) {
	r := New(2, 1)
	for what, p := range map[string]*packet{
		"with a forged source": packetOf(r, 1, 0, 100),
		"for its own site":     packetOf(r, 0, 0, 100),
		"for an unknown site":  packetOf(r, 0, 2, 100),
		"with half a header":   packetOf(r, 0, 1, 10),
		"with no header":       packetOf(r, 0, 1, 0),
	} {
		r.send(0, 0, p)
		if p, next := r.due(time.Hour); p != nil || next >= 0 {
			t.Errorf("a packet %s was forwarded", what)
		}
	}
	if r.dropped != 5 {
		t.Errorf("%d packets were counted as dropped, want 5", r.dropped)
	}
	if r.send(0, 0, packetOf(r, 0, 1, 100)); r.path[0][1].traffic() != (Traffic{Packets: 1, Bytes: 100}) {
		t.Errorf("traffic is %+v, want one packet of 100 bytes", r.path[0][1].traffic())
	}
}
