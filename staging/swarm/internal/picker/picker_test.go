package picker_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm/internal/picker"
)

var origin, senior, junior = wire.NodeID{1}, wire.NodeID{2}, wire.NodeID{3}

// newPicker returns a picker that has a senior and a junior at its site, and opens streams to both.
func newPicker(pieces int) *picker.Picker { return pickerSince(mono.At(-2*time.Second), pieces) }

func pickerSince(joined mono.Instant, pieces int) *picker.Picker {
	p := picker.NewPicker(joined, picker.Config{Site: "a", Origin: origin, Pieces: pieces, Rand: rand.New(rand.NewPCG(1, 1))})
	p.SetRoster(0, &wire.Roster{Neighbours: []wire.Neighbour{{ID: senior, Site: "a", Senior: true}, {ID: junior, Site: "a"}}})
	return p
}

func ask(source wire.NodeID, piece int) picker.Ask {
	return picker.Ask{Source: source, PieceWanted: wire.PieceWanted{Piece: piece}}
}

func TestSeniorsAreOpenedFirst(t *testing.T) {
	p := pickerSince(0, 8)
	if got := p.Ready().Opens; !slices.Equal(got, []wire.NodeID{senior}) {
		t.Errorf("streams opened at the start: %v, want only the senior", got)
	}
	p.Opened(0, senior, 0, picker.All(8))
	p.Got(mono.At(time.Millisecond), senior, p.Ready().Asks[0].Piece)
	p.Tick(mono.At(picker.TickEvery))
	if got := p.Ready().Opens; !slices.Equal(got, []wire.NodeID{junior}) {
		t.Errorf("streams opened after the first piece: %v, want only the junior", got)
	}
}

func TestRarestFirst(t *testing.T) {
	p := newPicker(64)
	p.Opened(0, junior, 0, picker.Bits{^uint64(1 << 17)})
	p.Ready()
	p.Opened(0, senior, 0, picker.All(64))
	if got, want := p.Ready().Asks[0], ask(senior, 17); got != want {
		t.Errorf("asked for %v, want %v", got, want)
	}
}

func TestLatePieceIsRequestedAgain(t *testing.T) {
	p := newPicker(2)
	p.Opened(0, senior, 0, picker.All(2))
	p.Opened(0, junior, 0, picker.All(2))
	asks := slices.Clone(p.Ready().Asks)
	p.Got(mono.At(time.Millisecond), senior, asks[0].Piece)
	for _, step := range []struct {
		at   mono.Instant
		want []picker.Ask
	}{{mono.At(time.Second), nil}, {mono.At(3 * time.Second), []picker.Ask{ask(junior, asks[1].Piece)}}, {mono.At(4 * time.Second), nil}} {
		p.Tick(step.at)
		if got := p.Ready().Asks; !slices.Equal(got, step.want) {
			t.Errorf("after %v: asked for %v, want %v", step.at, got, step.want)
		}
	}
}

func TestOriginWithoutSenior(t *testing.T) {
	for name, lose := range map[string]func(*picker.Picker){
		"is banned":                  func(p *picker.Picker) { p.Ban(0, senior) },
		"sends an unrequested piece": func(p *picker.Picker) { p.Got(0, senior, 3) },
		"announces a different set":  func(p *picker.Picker) { p.Opened(0, senior, 0, picker.All(1000)) },
		"times out":                  func(p *picker.Picker) { p.Tick(mono.At(time.Minute)) },
		"leaves":                     func(p *picker.Picker) { p.SetRoster(0, new(wire.Roster)) },
		"fails repeatedly": func(p *picker.Picker) {
			p.Failed(0, senior)
			p.Tick(mono.At(time.Second))
			p.Failed(mono.At(time.Second), senior)
		},
	} {
		p := newPicker(8)
		if slices.Contains(p.Ready().Opens, origin) {
			t.Fatal("a member with a working senior opened a stream to the origin")
		}
		if lose(p); !slices.Contains(p.Ready().Opens, origin) {
			t.Errorf("the senior %s, but the member opened no stream to the origin", name)
		}
	}
}

func TestFirstImportsForAFailedImporter(t *testing.T) {
	for banned, want := range map[bool]wire.Quarters{false: 0b1110, true: wire.AllQuarters} {
		p := newPicker(8)
		p.SetRoster(0, &wire.Roster{Imports: 0b1110, Neighbours: []wire.Neighbour{{ID: junior, Site: "a", Imports: 0b0001}}})
		if banned {
			p.Ban(0, junior)
		}
		p.Opened(0, origin, 0, picker.All(8))
		if got := p.Ready().Asks[0].Among; got != want {
			t.Errorf("other importer banned: %v; requested the quarters %04b, want %04b", banned, got, want)
		}
	}
}

func TestOriginIsAskedWhileOtherStreamsOpen(t *testing.T) {
	p := newPicker(8)
	p.SetRoster(0, &wire.Roster{Neighbours: []wire.Neighbour{{ID: wire.NodeID{4}, Site: "b"}}})
	p.Opened(0, origin, 0, picker.All(8))
	if len(p.Ready().Asks) == 0 {
		t.Error("no piece was requested from the origin")
	}
}

func TestSeederSendsEachOnce(t *testing.T) {
	s := picker.NewSeeder(4)
	next := wire.PieceWanted{Piece: wire.AnyPiece, Among: wire.AllQuarters}
	last := wire.PieceWanted{Piece: wire.AnyPiece, Among: 0b1000}
	var got []int
	for _, m := range []wire.PieceWanted{{Piece: 1}, last, last, next, next, next, {Piece: 0}} {
		got = append(got, s.Answer(m))
	}
	if want := []int{1, 3, wire.AnyPiece, 0, 2, wire.AnyPiece, 0}; !slices.Equal(got, want) {
		t.Errorf("sent %v, want %v", got, want)
	}
}

// TestRosters checks the invariants of the rosters while members join and leave at random.
func TestRosters(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	tracker := picker.NewTracker(r, 2000, wire.SiteRate{Site: "0", Rate: 1e6})
	rosters := make(map[wire.NodeID]*wire.Roster)
	siteOf := func(id wire.NodeID) string { return fmt.Sprint(id[0] % 12) }
	for step := range 1000 {
		if id := (wire.NodeID{byte(r.IntN(200))}); r.IntN(3) == 0 {
			tracker.Leave(id)
			delete(rosters, id)
		} else {
			tracker.Join(wire.Neighbour{ID: id, Site: siteOf(id)})
		}
		for _, id := range tracker.Changed() {
			rosters[id] = tracker.Roster(id)
		}
		imported := make(map[string]wire.Quarters)
		firsts := make(map[string]int)
		for id, roster := range rosters {
			site := siteOf(id)
			relies := false
			seen := roster.Imports
			for _, n := range roster.Neighbours {
				if n.Site == site {
					relies = relies || n.Senior
					seen = seen | n.Imports
				}
				if other := rosters[n.ID]; other == nil || !slices.Contains(other.Neighbours, wire.Neighbour{ID: id, Site: site, Senior: !n.Senior, Imports: roster.Imports}) {
					t.Fatalf("step %d: member %d is missing from the roster of its neighbour %d", step, id[0], n.ID[0])
				}
			}
			if !relies {
				if firsts[site]++; seen != wire.AllQuarters || (roster.Rate > 0 && roster.Imports != seen) {
					t.Fatalf("step %d: the first member of site %s got a roster that does not cover all quarters: %+v", step, site, roster)
				}
			}
			if err := roster.Validate(); err != nil || imported[site]&roster.Imports != 0 || firsts[site] > 1 {
				t.Fatalf("step %d: site %s imports pieces twice, or a roster is invalid: %v", step, site, err)
			}
			imported[site] |= roster.Imports
		}
	}
}

// The ticks that IdleTime allows the caller to skip must have no effect.
func TestIdleTime(t *testing.T) {
	ticks := 0
	skipped := 0
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		p := pickerSince(0, 64)
		asked := make(map[wire.NodeID][]int)
		var next mono.Instant
		for now := mono.Instant(0); now < mono.At(2*time.Minute); now = now.Add(picker.TickEvery) {
			if r.IntN(40) == 0 {
				next = now
				switch id := []wire.NodeID{origin, senior, junior}[r.IntN(3)]; {
				case r.IntN(4) == 0:
					p.Failed(now, id)
					delete(asked, id)
				case len(asked[id]) > 0:
					p.Got(now, id, asked[id][0])
					asked[id] = asked[id][1:]
				default:
					p.Opened(now, id, 0, picker.Bits{r.Uint64() & r.Uint64() & 0xff})
				}
			}
			p.Tick(now)
			fx := p.Ready()
			for _, a := range fx.Asks {
				asked[a.Source] = append(asked[a.Source], a.Piece)
			}
			ticks++
			if now >= next {
				next = now.Add(p.IdleTime(now))
				continue
			}
			skipped++
			if len(fx.Asks)+len(fx.Opens)+len(fx.Closes) > 0 {
				t.Fatalf("seed %d: the picker is idle until %v, but the tick at %v has the effects %+v", seed, next, now, fx)
			}
		}
	}
	if skipped < ticks*3/4 {
		t.Errorf("only %d of %d ticks can be skipped", skipped, ticks)
	}
}
