package flood_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func hubID(i int) wire.NodeID { return wire.NodeID{9, byte(i >> 8), byte(i)} }

// table returns the table of hub i, which has the given number of free slots and is at position x, in
// milliseconds.
func table(i int, seq uint64, x float32, free int) *wire.Table {
	t := &wire.Table{Hub: hubID(i), Site: hubID(i).Short(), Seq: seq, Pilots: 100,
		Coordinate: &wire.Coordinate{Position: wire.Position{x}, Error: 0.1}}
	if free > 0 {
		t.Classes = []wire.Class{{Offer: wire.Offer{Slots: 1, Cores: 1}, Platform: "linux/amd64", Pilots: uint32(free), Slots: uint32(free)}}
	}
	return t
}

// line returns the tables of hubs in a row, 10 ms apart, with the given numbers of free slots.
func line(free ...int) *flood.Tables {
	t := new(flood.Tables)
	for i, n := range free {
		t.Update(0, table(i, 1, float32(10*i), n), 0)
	}
	return t
}

func asked(to []wire.Ask) (hubs []int, workers int) {
	for _, a := range to {
		hubs = append(hubs, int(a.Node[1])<<8|int(a.Node[2]))
		workers += int(a.Workers)
	}
	return hubs, workers
}

func view(t *flood.Tables) flood.View {
	return flood.View{Tables: t, Needs: &wire.Requirements{}, From: flood.Place{Coordinate: &wire.Coordinate{Error: 0.1}}}
}

// TestSearchAsksNearbyHubs checks that a search with known free slots asks only hubs that are close
// together, for a few more workers than needed.
func TestSearchAsksNearbyHubs(t *testing.T) {
	var s flood.Search
	step := s.Next(0, 32, view(line(20, 0, 0, 0, 0, 0, 20, 20, 20)))
	hubs, workers := asked(step.To)
	if (!slices.Equal(hubs, []int{6, 7}) && !slices.Equal(hubs, []int{7, 8})) || workers != 34 || step.Spare != 2 || step.Flood {
		t.Errorf("asked hubs %v for %d workers, %d to spare; want two neighbours, for 34, 2 to spare", hubs, workers, step.Spare)
	}
	if again := s.Next(mono.At(time.Second), 32, view(line())); len(again.To) > 0 || again.Flood || again.Until != step.Until {
		t.Errorf("Next before the end of the round = %+v, want no new requests", again)
	}
	for _, h := range hubs {
		s.Claimed(hubID(h), 16)
	}
	if step = s.Next(mono.At(time.Second), 0, view(line())); len(step.To) > 0 || step.Flood || s.Open() {
		t.Errorf("Next for a satisfied job = %+v, want no messages, because the advert was never open", step)
	}
}

// TestSearchFloodsWithoutEnoughSlots checks that the advert is flooded at once if the tables show too few
// free slots.
func TestSearchFloodsWithoutEnoughSlots(t *testing.T) {
	var s flood.Search
	if step := s.Next(0, 32, view(line(10, 10))); !step.Flood || !s.Open() {
		t.Errorf("first step = %+v, want a flood", step)
	}
	if step := s.Next(mono.At(time.Second), 12, view(line(10, 10))); !step.Flood {
		t.Errorf("second step = %+v, want a flood", step)
	}
	if step := s.Next(mono.At(2*time.Second), 0, view(line())); !step.Flood || s.Open() {
		t.Errorf("last step = %+v, want a flood that closes the search", step)
	}
}

// TestSearchDistrustsFalseTable checks that a hub which lacks the slots that it reports costs only one round.
func TestSearchDistrustsFalseTable(t *testing.T) {
	tables := line(1, 40, 8, 8, 8, 8, 8)
	var s flood.Search
	step := s.Next(0, 32, view(tables))
	if hubs, _ := asked(step.To); !slices.Equal(hubs, []int{1}) {
		t.Fatalf("first round asked hubs %v, want only hub 1, which reports enough slots", hubs)
	}
	step = s.Next(step.Until, 32, view(tables))
	if hubs, _ := asked(step.To); slices.Contains(hubs, 1) || len(hubs) < 4 {
		t.Errorf("second round asked hubs %v, want at least 4 and not hub 1", hubs)
	}
	if !slices.Equal(step.Distrusted, []wire.NodeID{hubID(1)}) {
		t.Errorf("distrusted hubs = %v, want hub 1", step.Distrusted)
	}
	if p := tables.Places(step.Until, &wire.Requirements{}); p[1].Workers != 0 {
		t.Errorf("the distrusted hub has room for %d workers, want 0", p[1].Workers)
	}
	for range 9 {
		if tables.Distrust(0, hubID(1)) {
			t.Error("Distrust returned true for a hub that is already distrusted")
		}
	}
	if p := tables.Places(mono.At(24*time.Hour), &wire.Requirements{}); p[1].Workers == 0 {
		t.Error("the hub is still distrusted after 24 hours")
	}
}

// TestSearchTrustsUpdatedTable checks that a hub is not distrusted if other jobs took its slots and its new
// table shows that.
func TestSearchTrustsUpdatedTable(t *testing.T) {
	tables := line(40, 40)
	var s flood.Search
	step := s.Next(0, 32, view(tables))
	hubs, _ := asked(step.To)
	tables.Update(mono.At(time.Second), table(hubs[0], 2, float32(10*hubs[0]), 0), 0)
	step = s.Next(step.Until, 32, view(tables))
	if more, _ := asked(step.To); len(step.Distrusted) > 0 || slices.Equal(more, hubs) {
		t.Errorf("distrusted %v, asked %v; want the other hub, and no distrust", step.Distrusted, more)
	}
}

// TestSearchRoundsAreBounded checks that the advert is flooded after a few rounds, whatever the hubs report.
func TestSearchRoundsAreBounded(t *testing.T) {
	tables := line()
	for i := range 200 {
		tables.Update(0, table(i, 1, float32(i), 90), 0)
	}
	var s flood.Search
	now := mono.Instant(0)
	for round := 1; ; round++ {
		step := s.Next(now, 64, view(tables))
		if step.Flood {
			break
		}
		if round > 3 || step.Until <= now {
			t.Fatalf("round %d: step = %+v, want at most 3 rounds, each with a deadline", round, step)
		}
		now = step.Until
	}
	if now > mono.At(10*time.Second) {
		t.Errorf("the advert was flooded after %v, want at most 10s", now)
	}
}

// TestSearchSkipsUnreachableHubs checks that a search loses no round at a hub whose table has outlived the
// route to it.
func TestSearchSkipsUnreachableHubs(t *testing.T) {
	v := view(line(8, 4, 4))
	v.Reachable = func(hub wire.NodeID) bool { return hub != hubID(0) }
	var s flood.Search
	if hubs, _ := asked(s.Next(0, 6, v).To); !slices.Equal(hubs, []int{1, 2}) {
		t.Errorf("asked hubs %v, want 1 and 2", hubs)
	}
}

// TestSearchRequestsTablesFromHub checks that a pilot's search first requests the tables from its hub, and
// continues if the hub does not answer.
func TestSearchRequestsTablesFromHub(t *testing.T) {
	v := view(line())
	v.NeedsTables = true
	var s flood.Search
	step := s.Next(0, 3, v)
	if !step.Find || step.Until == 0 {
		t.Fatalf("first step = %+v, want a request for tables", step)
	}
	if step := s.Next(step.Until, 3, v); !step.Flood {
		t.Errorf("step after the timeout = %+v, want a flood", step)
	}
	s = flood.Search{}
	s.Next(0, 3, v)
	s.Found()
	v.Tables = line(4, 4)
	if step := s.Next(1, 3, v); len(step.To) != 1 {
		t.Errorf("step after Found = %+v, want a request to one hub", step)
	}
}

func TestTables(t *testing.T) {
	tables := line(1, 2)
	if tables.Update(0, table(1, 1, 0, 9), 0) || !tables.Update(0, table(1, 2, 0, 9), time.Second) || tables.Update(0, table(5, 1, 0, 1), flood.TableTTL) {
		t.Error("Update must accept exactly the tables that are newer and younger than TableTTL")
	}
	if rows := tables.Rows(mono.At(time.Second), []wire.NodeID{hubID(1)}); len(rows) != 1 || rows[0].Age != 2*time.Second {
		t.Errorf("rows %+v, want one, 2 s old", rows)
	}
	if rows := tables.Rows(0, []wire.NodeID{}); len(rows) != 0 {
		t.Errorf("Rows for an empty list of hubs returned %d rows, want 0", len(rows))
	}
	tables.Expire(mono.At(flood.TableTTL - time.Second))
	if tables.Len() != 1 || tables.Get(hubID(1)) != nil {
		t.Error("Expire must remove exactly the tables that were not refreshed")
	}
	for i := range flood.MaxHubs + 1 {
		tables.Update(0, table(i, 9, 0, 1), 0)
	}
	if tables.Len() != flood.MaxHubs {
		t.Errorf("%d tables, want at most %d", tables.Len(), flood.MaxHubs)
	}
}

func TestFit(t *testing.T) {
	tab := &wire.Table{Pilots: 9, Classes: []wire.Class{
		{Offer: wire.Offer{Slots: 8, Cores: 16, Memory: 32 << 30}, Platform: "linux/amd64", Pilots: 4, Slots: 26},
		{Offer: wire.Offer{Slots: 2, Cores: 2, GPUs: 1}, Platform: "linux/arm64", Pilots: 3, Slots: 5}}}
	for name, tt := range map[string]struct {
		needs wire.Requirements
		want  int
	}{
		"anything":                  {wire.Requirements{}, 31},
		"a platform":                {wire.Requirements{Platforms: []string{"linux/arm64"}}, 5},
		"two slots each":            {wire.Requirements{Cores: 4}, 12},
		"a GPU":                     {wire.Requirements{GPUs: 1}, 0}, // a worker needs two slots, and pilots have fewer free on average
		"memory":                    {wire.Requirements{Memory: 12 << 30, Platforms: []string{"linux/amd64"}}, 8},
		"more cores than any pilot": {wire.Requirements{Cores: 17}, 0},
	} {
		if got := flood.Fit(tab, &tt.needs); got != tt.want {
			t.Errorf("%s: %d workers fit, want %d", name, got, tt.want)
		}
	}
}

func TestSeen(t *testing.T) {
	var s flood.Seen
	q := flood.QueryOf(advert(1, 1))
	if !s.First(0, q) || s.First(mono.At(time.Second), q) || s.First(mono.At(time.Second), flood.QueryOf(advert(1, 1))) {
		t.Error("First must return true only once for an advert")
	}
	newer := advert(1, 1)
	newer.Epoch++
	if !s.First(0, flood.QueryOf(advert(1, 2))) || !s.First(0, flood.QueryOf(advert(2, 1))) || !s.First(0, flood.QueryOf(newer)) {
		t.Error("First returned false for a different job, epoch or sequence number")
	}
	for i := range 2 * flood.MaxSeen {
		if !s.First(mono.At(time.Second), flood.QueryOf(advert(3, uint64(i)))) {
			t.Fatalf("First returned false for the new sequence number %d", i)
		}
	}
	if s.Len() > flood.MaxSeen || !s.First(mono.At(time.Second), q) {
		t.Errorf("%d queries are stored, want at most %d and the oldest evicted", s.Len(), flood.MaxSeen)
	}
}

// TestChoose compares the result of Choose with the optimum from an exhaustive search.
func TestChoose(t *testing.T) {
	r := rand.New(rand.NewPCG(4, 5))
	worst := 1.0
	for range 60 {
		places := make([]flood.Place, 9)
		for i := range places {
			places[i] = flood.Place{Hub: hubID(i), Site: hubID(i).Short(), Workers: r.IntN(4),
				Coordinate: &wire.Coordinate{Position: wire.Position{r.Float32() * 100, r.Float32() * 60}, Height: r.Float32() * 5, Error: 0.1}}
		}
		const want = 6
		got := flood.Choose(places, nil, want)
		best := 0.0
		found := false
		try := make([]int, len(places))
		var all func(i, left int)
		all = func(i, left int) {
			if left == 0 {
				if c := pairs(places, try); !found || c < best {
					best = c
					found = true
				}
				return
			}
			if i == len(places) {
				return
			}
			for k := range min(left, places[i].Workers) + 1 {
				try[i] = k
				all(i+1, left-k)
			}
			try[i] = 0
		}
		all(0, want)
		if (got != nil) != found {
			t.Fatalf("Choose = %v, but a placement exists: %v", got, found)
		}
		if !found {
			continue
		}
		n := 0
		for i, k := range got {
			if n += k; k > places[i].Workers {
				t.Fatalf("Choose put %d workers at a place with room for %d", k, places[i].Workers)
			}
		}
		if n != want {
			t.Fatalf("Choose placed %d workers, want %d", n, want)
		}
		worst = max(worst, pairs(places, got)/best)
	}
	if worst > 1.05 {
		t.Errorf("the worst placement has %.3f times the optimal distance, want at most 1.05", worst)
	}
}

func pairs(places []flood.Place, at []int) float64 {
	sum := 0.0
	for i, a := range at {
		for j, b := range at[:i] {
			sum += float64(a*b) * flood.Between(&places[i], &places[j]).Seconds()
		}
		sum += float64(a*(a-1)/2) * flood.Between(&places[i], &places[i]).Seconds()
	}
	return sum
}

// TestChooseNearExistingWorkers checks that new workers are placed near the job's existing workers.
func TestChooseNearExistingWorkers(t *testing.T) {
	places := line(5, 5, 5, 5).Places(0, &wire.Requirements{})
	existing := []flood.Place{{Hub: hubID(3), Site: hubID(3).Short(), Coordinate: places[3].Coordinate, Workers: 20}}
	if got := flood.Choose(places, existing, 5); !slices.Equal(got, []int{0, 0, 0, 5}) {
		t.Errorf("Choose = %v, want all at the place of the existing workers", got)
	}
	if flood.Choose(places, nil, 21) != nil || flood.Choose(places, nil, 0) != nil {
		t.Error("Choose must return nil for too many workers and for zero workers")
	}
}

func TestTrim(t *testing.T) {
	places := line(3, 3, 2, 1, 0).Places(0, &wire.Requirements{})
	if got := flood.Trim(places, 6); !slices.Equal(got, []int{0, 0, 2, 1, 0}) {
		t.Errorf("Trim = %v, want the workers at the end of the line removed", got)
	}
}

// BenchmarkChoose measures Choose for a session with thousands of sites.
func BenchmarkChoose(b *testing.B) {
	r := rand.New(rand.NewPCG(4, 5))
	places := make([]flood.Place, flood.MaxHubs)
	for i := range places {
		places[i] = flood.Place{Hub: hubID(i), Site: hubID(i).Short(), Workers: r.IntN(3),
			Coordinate: &wire.Coordinate{Position: wire.Position{r.Float32() * 100, r.Float32() * 60}, Height: r.Float32() * 5, Error: 0.1}}
	}
	for b.Loop() {
		flood.Choose(places, nil, 64)
	}
}

// TestChoosePrefersMeasuredRTT checks that a measured round-trip time takes precedence over coordinates.
func TestChoosePrefersMeasuredRTT(t *testing.T) {
	places := line(5, 5, 5).Places(0, &wire.Requirements{})
	existing := []flood.Place{{Hub: hubID(0), Site: hubID(0).Short(), Coordinate: places[0].Coordinate, Workers: 20}}
	places = places[1:]
	places[1].Links = []wire.HubLink{{ID: hubID(0), RTT: 900}, {ID: hubID(7)}}
	if got := flood.Choose(places, existing, 5); !slices.Equal(got, []int{0, 5}) {
		t.Errorf("Choose = %v, want the place that is 0.9 ms away", got)
	}
}

// TestChooseUsesRelayedRTT checks that the distance between hubs behind firewalls is that of the route
// through the launcher, whatever their coordinates are.
func TestChooseUsesRelayedRTT(t *testing.T) {
	places := line(5, 5, 5).Places(0, &wire.Requirements{})
	for i, micros := range []uint32{1000, 90_000, 2000} {
		places[i].Links = []wire.HubLink{{ID: hubID(7), RTT: micros}}
	}
	if got := flood.Choose(places, nil, 10); !slices.Equal(got, []int{5, 0, 5}) {
		t.Errorf("Choose = %v, want the two places near the launcher", got)
	}
}
