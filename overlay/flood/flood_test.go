package flood_test

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func jobID(n int) (id wire.JobID) {
	binary.BigEndian.PutUint64(id[:], uint64(n))
	return id
}

func advert(n int, seq uint64) *wire.Advert {
	return &wire.Advert{Job: jobID(n), Epoch: 1, Seq: seq, Order: uint64(n), Open: 1, Primary: wire.NodeID{1}, Lease: time.Minute}
}

func TestBoard(t *testing.T) {
	var b flood.Board
	post := func(ad *wire.Advert, want bool) {
		t.Helper()
		if got := b.Post(0, ad); got != want {
			t.Errorf("Post(job %x, seq %d) = %v, want %v", ad.Job[7], ad.Seq, got, want)
		}
	}
	post(advert(2, 5), true)
	post(advert(2, 5), false) // duplicate
	post(advert(2, 4), false) // outdated
	post(advert(2, 6), true)
	newer := advert(2, 1)
	newer.Epoch = 2
	post(newer, true) // a new epoch, as from another primary
	post(advert(1, 1), true)
	satisfied := advert(3, 1)
	satisfied.Open = 0
	post(satisfied, true)

	if open := b.Open(10); len(open) != 2 || open[0].Job != jobID(1) || open[1] != newer {
		t.Errorf("Open(10) = %v, want jobs 1 and 2, the older first", open)
	}
	if open := b.Open(1); len(open) != 1 || b.Len() != 3 {
		t.Errorf("Open(1) returned %d of %d adverts, want 1 of 3", len(open), b.Len())
	}
	if o := b.NextOrder(); o != 4 {
		t.Errorf("NextOrder() = %d, want 4", o)
	}
	by := wire.NodeID{1}
	other := wire.NodeID{9}
	if !b.Close(jobID(2), other) || b.Closed(jobID(2), by) || b.Advert(jobID(2)) == nil {
		t.Error("a node other than the primary closed the job")
	}
	if !b.Close(jobID(2), by) || b.Close(jobID(2), by) || !b.Closed(jobID(2), by) || b.Advert(jobID(2)) != nil {
		t.Error("Close must return true only once, remove the advert and store a tombstone")
	}
	post(advert(2, 99), false)

	if next, ok := b.Next(); !ok || next != mono.At(time.Minute) {
		t.Errorf("Next() = %v, want the end of the lease", next)
	}
	b.Post(mono.At(30*time.Second), advert(1, 2))
	if gone := b.Expire(mono.At(time.Minute)); len(gone) != 1 || gone[0] != satisfied || b.Advert(jobID(1)) == nil {
		t.Errorf("Expire returned %v, want only the advert that was not renewed", gone)
	}
}

func TestBoardBounds(t *testing.T) {
	var b flood.Board
	for i := range flood.MaxOwn + 1 {
		if news := b.Post(0, advert(i, 1)); news != (i < flood.MaxOwn) {
			t.Fatalf("Post of advert %d of one primary = %v, want true only below MaxOwn", i, news)
		}
	}
	for i := range flood.MaxOpen {
		ad := advert(i+1000, 1)
		ad.Primary = wire.NodeID{2, byte(i), byte(i >> 8)}
		b.Post(0, ad)
	}
	if b.Len() != flood.MaxOpen {
		t.Errorf("%d adverts, want at most %d", b.Len(), flood.MaxOpen)
	}
	for i := range flood.MaxClosed + 1 {
		b.Close(jobID(i), wire.NodeID{1})
	}
	closed := func(i int) bool { return b.Closed(jobID(i), wire.NodeID{1}) }
	if closed(0) || !closed(1) || !closed(flood.MaxClosed) {
		t.Error("want only the oldest tombstone to be evicted")
	}
}

func TestPerWorker(t *testing.T) {
	full := wire.Offer{Slots: 8, Cores: 16, Memory: 32 << 30, Disk: 80 << 30, GPUs: 2}
	for name, tt := range map[string]struct {
		offer wire.Offer
		needs wire.Requirements
		per   int
		ok    bool
	}{
		"nothing":                      {full, wire.Requirements{}, 1, true},
		"cores of a single slot":       {full, wire.Requirements{Cores: 2}, 1, true},
		"one extra core":               {full, wire.Requirements{Cores: 3}, 2, true},
		"limited by memory":            {full, wire.Requirements{Cores: 1, Memory: 9 << 30}, 3, true},
		"limited by disk":              {full, wire.Requirements{Disk: 41 << 30}, 5, true},
		"one GPU needs four slots":     {full, wire.Requirements{GPUs: 1}, 4, true},
		"everything":                   {full, wire.Requirements{Cores: 16}, 8, true},
		"too many cores":               {full, wire.Requirements{Cores: 17}, 0, false},
		"too much memory":              {full, wire.Requirements{Memory: 33 << 30}, 0, false},
		"too many GPUs":                {full, wire.Requirements{GPUs: 3}, 0, false},
		"no slots":                     {wire.Offer{Cores: 4}, wire.Requirements{}, 0, false},
		"unknown memory":               {wire.Offer{Slots: 2}, wire.Requirements{Memory: 1 << 40}, 1, true},
		"one core per slot by default": {wire.Offer{Slots: 4}, wire.Requirements{Cores: 3}, 3, true},
		"largest quantities":           {wire.Offer{Slots: wire.MaxSlots, Memory: wire.MaxBytes}, wire.Requirements{Memory: wire.MaxBytes}, wire.MaxSlots, true},
	} {
		per, ok := flood.NewSlots(tt.offer).PerWorker(&tt.needs)
		if ok != tt.ok || (ok && per != tt.per) {
			t.Errorf("%s: %d slots, %v; want %d, %v", name, per, ok, tt.per, tt.ok)
		}
	}
}

// TestClaimLifeCycle checks the states of slots through the life cycle of a claim.
func TestClaimLifeCycle(t *testing.T) {
	s := flood.NewSlots(wire.Offer{Slots: 7})
	counts := func(name string, want ...int) {
		t.Helper()
		var got []int
		for st := flood.Free; st <= flood.Committed; st++ {
			got = append(got, s.Count(st))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: free, offered, held, committed %v, want %v", name, got, want)
		}
	}
	c := s.Offer(0, advert(1, 1), 2, 99)
	counts("after Offer", 1, 6, 0, 0)
	if c.Workers() != 3 || s.Offer(0, advert(2, 1), 2, 1) != nil {
		t.Errorf("claim for %d workers, want 3 and no other", c.Workers())
	}
	s.Hold(mono.At(time.Second), c, 2, time.Minute)
	counts("after Hold for two workers", 3, 0, 4, 0)
	if len(s.Expired(mono.At(time.Minute))) != 0 || len(s.Expired(mono.At(61*time.Second))) != 1 {
		t.Error("a held claim did not expire at the end of its lease")
	}
	s.Renew(mono.At(time.Minute), jobID(1), wire.NodeID{9}, time.Hour) // not the claim's primary
	s.Renew(mono.At(time.Minute), jobID(1), wire.NodeID{1}, time.Minute)
	if next, _ := s.Next(); next != mono.At(2*time.Minute) {
		t.Errorf("renewed until %v, want 2m", next)
	}
	slots := s.Commit(c, 1)
	counts("after Commit for one worker", 5, 0, 0, 2)
	if len(slots) != 1 || len(slots[0]) != 2 || s.Find(jobID(1), c.Seq) != nil {
		t.Errorf("Commit returned %v, want two slots for one worker and the claim removed", slots)
	}
	s.Free(slots[0])
	counts("after Free", 7, 0, 0, 0)
	c = s.Offer(0, advert(1, 1), 1, 1)
	if got := s.Expired(mono.At(flood.OfferTimeout - 1)); len(got) != 0 {
		t.Error("the offer expired before OfferTimeout")
	}
	if got := s.Expired(mono.At(flood.OfferTimeout)); len(got) != 1 || got[0] != c {
		t.Error("the offer did not expire at OfferTimeout")
	}
	s.Drop(c)
	counts("dropped", 7, 0, 0, 0)
}

func TestOlderJobWoundsYoungerClaims(t *testing.T) {
	s := flood.NewSlots(wire.Offer{Slots: 4})
	hold := func(job int) *flood.Claim {
		c := s.Offer(0, advert(job, 1), 1, 1)
		s.Hold(0, c, 1, time.Hour)
		return c
	}
	five := hold(5)
	three := hold(3)
	offered := s.Offer(0, advert(9, 1), 1, 1)
	committed := s.Offer(0, advert(8, 1), 1, 1)
	s.Commit(committed, 1)
	for name, tt := range map[string]struct {
		job, per, workers int
		want              []*flood.Claim
	}{
		"the youngest first":          {1, 1, 1, []*flood.Claim{five}},
		"as many as needed":           {1, 1, 2, []*flood.Claim{five, three}},
		"only younger ones":           {4, 1, 9, []*flood.Claim{five}},
		"none if no worker would fit": {1, 3, 1, nil},
		"none for the youngest":       {7, 1, 1, nil},
	} {
		if got := s.ToWound(advert(tt.job, 1), tt.per, tt.workers); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
	if offered.State != flood.Offered {
		t.Error("an offered claim changed its state")
	}
}

// TestSlotsAddUp applies random operations and checks that each slot is always in exactly one state.
func TestSlotsAddUp(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	s := flood.NewSlots(wire.Offer{Slots: 16})
	var running [][]int
	owner := make(map[int]bool)
	for step := range 20000 {
		now := mono.At(time.Duration(step) * 100 * time.Millisecond)
		var c *flood.Claim
		if n := len(s.Claims()); n > 0 {
			c = s.Claims()[r.IntN(n)]
		}
		switch r.IntN(6) {
		case 0, 1:
			s.Offer(now, advert(r.IntN(9), 1), 1+r.IntN(3), 1+r.IntN(4))
		case 2:
			if c != nil {
				s.Hold(now, c, 1+r.IntN(4), time.Minute)
			}
		case 3:
			if c != nil {
				for _, slots := range s.Commit(c, 1+r.IntN(4)) {
					for _, i := range slots {
						if owner[i] {
							t.Fatalf("step %d: slot %d is granted twice", step, i)
						}
						owner[i] = true
					}
					running = append(running, slots)
				}
			}
		case 4:
			if len(running) > 0 {
				for _, i := range running[0] {
					delete(owner, i)
				}
				s.Free(running[0])
				running = running[1:]
			}
		case 5:
			for _, c := range s.Expired(now) {
				s.Drop(c)
			}
		}
		claimed := 0
		for _, c := range s.Claims() {
			if c.Workers() == 0 {
				t.Fatalf("step %d: a claim has no slots", step)
			}
		}
		claimed = s.Count(flood.Offered) + s.Count(flood.Held)
		if s.Count(flood.Free)+claimed+len(owner) != 16 || s.Count(flood.Committed) != len(owner) {
			t.Fatalf("step %d: %d free, %d claimed, %d committed, %d owned", step, s.Count(flood.Free), claimed, s.Count(flood.Committed), len(owner))
		}
	}
}
