package vivaldi

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestPackedCoordinate checks that a stored coordinate remains valid and accurate, even at the limits.
// Storing it a second time must lose no further precision.
func TestPackedCoordinate(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 1))
	list := []wire.Coordinate{
		{Height: 0, Error: wire.MinError},
		{Position: wire.Position{wire.MaxPosition, -wire.MaxPosition, 0, 1e-9}, Height: wire.MaxHeight, Error: wire.MaxError},
	}
	for range 1000 {
		c := wire.Coordinate{Height: r.Float32() * wire.MaxHeight, Error: wire.MinError + r.Float32()*(wire.MaxError-wire.MinError)}
		for k := range c.Position {
			c.Position[k] = (2*r.Float32() - 1) * wire.MaxPosition
		}
		list = append(list, c)
	}
	for _, c := range list {
		s := packCoordinate(&c)
		got := s.coordinate()
		if err := got.Validate(); err != nil {
			t.Fatalf("%+v is stored as %+v: %v", c, got, err)
		}
		off := math.Abs(float64(got.Height - c.Height))
		for k := range c.Position {
			off = max(off, math.Abs(float64(got.Position[k]-c.Position[k])))
		}
		if off > 1.0/32 || math.Abs(float64(got.Error-c.Error)) > 1.0/40000 {
			t.Errorf("%+v is stored as %+v, which is too inaccurate", c, got)
		}
		if again := packCoordinate(&got); again != s {
			t.Errorf("%+v is stored as %+v, but the second time as %+v", c, s, again)
		}
	}
}

// TestPackedRTT checks the precision of a stored round-trip time, and that the encoding preserves order.
func TestPackedRTT(t *testing.T) {
	t.Parallel()
	last := packedRTT(0)
	for ms := 2e-5; ms <= wire.MaxRTT; ms *= 1.0007 {
		s := packRTT(ms)
		if got := s.milliseconds(); math.Abs(got-ms) > ms/4000 {
			t.Errorf("%g ms is stored as %g ms", ms, got)
		}
		if s <= last || s >= maxPackedRTT {
			t.Errorf("%g ms is encoded as %d, want more than the previous %d and less than the maximum", ms, s, last)
		}
		last = s
	}
	for _, ms := range []float64{0, 1e-30, 1e-6} { // tiny times must still count as measured
		if s := packRTT(ms); s == 0 || s.milliseconds() > 1e-4 {
			t.Errorf("%g ms is stored as %g ms", ms, s.milliseconds())
		}
	}
	if s := packedRTT(0); s.milliseconds() != 0 {
		t.Errorf("the zero value is %g ms, want 0", s.milliseconds())
	}
}

// TestLocalities checks that Find returns each peer's reported locality, however many peers were seen. A
// shared locality must be stored once, and an unused one removed.
func TestLocalities(t *testing.T) {
	t.Parallel()
	n, err := New(Options{Rand: rand.New(rand.NewPCG(1, 2))})
	if err != nil {
		t.Fatal(err)
	}
	id := func(i int) (id wire.NodeID) {
		binary.BigEndian.PutUint64(id[:], uint64(i)*0x9e3779b97f4a7c15)
		id[15] = 1
		return id
	}
	now := time.Unix(1000, 0)
	reported := make(map[wire.NodeID]wire.Locality)
	for i := range 2000 {
		now = now.Add(time.Second)
		at := &wire.Locality{Site: fmt.Sprint("site", i/3), Hubs: []wire.NodeID{id(-1 - i/3)}}
		p := Peer{ID: id(i), Coordinate: wire.Coordinate{Position: wire.Position{float32(i % 100)}, Height: 1, Error: 0.1}, At: at}
		reported[p.ID] = *at
		if i%2 == 0 {
			err = n.Observe(now, p, time.Duration(1+i%90)*time.Millisecond)
		} else {
			n.ReceiveHints(now, p.ID, []Hint{{Peer: p}})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	found := 0
	shared := make(map[*wire.Locality]string)
	for id, want := range reported {
		p, ok := n.Find(id)
		if !ok {
			continue
		}
		found++
		if p.At == nil || p.At.Site != want.Site || p.At.Hubs[0] != want.Hubs[0] || p.Site != want.Site {
			t.Errorf("%s has locality %+v, want %+v", id.Short(), p.At, want)
		}
		shared[p.At] = want.Site
	}
	if found != MaxSamples+maxCandidates {
		t.Errorf("%d peers are known, want %d", found, MaxSamples+maxCandidates)
	}
	sites := make(map[string]bool)
	for _, site := range shared {
		if sites[site] {
			t.Errorf("the locality of %s is stored twice", site)
		}
		sites[site] = true
	}
	if len(n.localities) > found+8 {
		t.Errorf("%d localities are stored for %d peers", len(n.localities), found)
	}
}
