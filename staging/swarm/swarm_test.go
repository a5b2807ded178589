package swarm_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

var origin, senior, junior = wire.NodeID{1}, wire.NodeID{2}, wire.NodeID{3}

// picker returns one with a senior and a junior at its site.
func picker(pieces int) *swarm.Picker {
	p := swarm.NewPicker(0, swarm.Config{Site: "a", Origin: origin, Pieces: pieces, Rand: rand.New(rand.NewPCG(1, 1))})
	p.SetRoster(0, &wire.Roster{Neighbours: []wire.Neighbour{{ID: senior, Site: "a", Senior: true}, {ID: junior, Site: "a"}}})
	return p
}

func TestRarestFirst(t *testing.T) {
	p := picker(64)
	p.Opened(0, junior, 0, swarm.Bits{^uint64(1 << 17)})
	p.Ready()
	p.Opened(0, senior, 0, swarm.All(64))
	if got, want := p.Ready().Asks, []swarm.Ask{{Source: senior, Piece: 17}}; !slices.Equal(got, want) {
		t.Errorf("asked for %v, want %v", got, want)
	}
}

func TestLatePieceIsAskedForOnceMore(t *testing.T) {
	p := picker(2)
	p.Opened(0, senior, 0, swarm.All(2))
	p.Opened(0, junior, 0, swarm.All(2))
	asks := slices.Clone(p.Ready().Asks)
	p.Got(time.Millisecond, senior, asks[0].Piece)
	for _, step := range []struct {
		at   time.Duration
		want []swarm.Ask
	}{{time.Second, nil}, {3 * time.Second, []swarm.Ask{{Source: junior, Piece: asks[1].Piece}}}, {4 * time.Second, nil}} {
		p.Tick(step.at)
		if got := p.Ready().Asks; !slices.Equal(got, step.want) {
			t.Errorf("after %v: asked for %v, want %v", step.at, got, step.want)
		}
	}
}

func TestOriginWithoutSenior(t *testing.T) {
	for name, lose := range map[string]func(*swarm.Picker){
		"lies":             func(p *swarm.Picker) { p.Lied(0, senior) },
		"answers unasked":  func(p *swarm.Picker) { p.Got(0, senior, 3) },
		"has another set":  func(p *swarm.Picker) { p.Opened(0, senior, 0, swarm.All(1000)) },
		"is silent":        func(p *swarm.Picker) { p.Tick(time.Minute) },
		"leaves":           func(p *swarm.Picker) { p.SetRoster(0, new(wire.Roster)) },
		"fails repeatedly": func(p *swarm.Picker) { p.Failed(0, senior); p.Tick(time.Second); p.Failed(time.Second, senior) },
	} {
		p := picker(8)
		if slices.Contains(p.Ready().Opens, origin) {
			t.Fatal("a member with a senior turns to the origin")
		}
		if lose(p); !slices.Contains(p.Ready().Opens, origin) {
			t.Errorf("the senior %s, and the member does not turn to the origin", name)
		}
	}
}

func TestSeederSendsEachOnce(t *testing.T) {
	s := swarm.NewSeeder(3)
	got := []int{s.Answer(1), s.Answer(wire.AnyPiece), s.Answer(wire.AnyPiece), s.Answer(wire.AnyPiece), s.Answer(0)}
	if want := []int{1, 0, 2, wire.AnyPiece, 0}; !slices.Equal(got, want) {
		t.Errorf("sent %v, want %v", got, want)
	}
}

// TestRosters holds what members were told, while they come and go, to the rule of the package.
func TestRosters(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	tracker, told := swarm.NewTracker(r), make(map[wire.NodeID]*wire.Roster)
	siteOf := func(id wire.NodeID) string { return fmt.Sprint(id[0] % 12) }
	for step := range 1000 {
		if id := (wire.NodeID{byte(r.IntN(200))}); r.IntN(3) == 0 {
			tracker.Leave(id)
			delete(told, id)
		} else {
			tracker.Join(wire.Neighbour{ID: id, Site: siteOf(id)})
		}
		for _, id := range tracker.Changed() {
			told[id] = tracker.Roster(id)
		}
		importers := make(map[string]int)
		for id, roster := range told {
			relies, far := false, roster.Feeds
			for _, n := range roster.Neighbours {
				relies, far = relies || n.Senior && n.Site == siteOf(id), far || n.Site != siteOf(id)
				if other := told[n.ID]; other == nil || !slices.Contains(other.Neighbours, wire.Neighbour{ID: id, Site: siteOf(id), Senior: !n.Senior}) {
					t.Fatalf("step %d: %d is no neighbour of its neighbour %d", step, id[0], n.ID[0])
				}
			}
			if far {
				importers[siteOf(id)]++
			}
			if relies == far || importers[siteOf(id)] > 1 {
				t.Fatalf("step %d: member %d has a senior: %v; imports: %v; importers: %v", step, id[0], relies, far, importers)
			}
		}
	}
}
