package membership_test

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// Without noise, a request reaches the primary in one step, and its answer and event return in the next.

func TestTakeover(t *testing.T) {
	for _, c := range []struct {
		name, want string
		fenced     []int
		do         func(w *world)
	}{
		{"the winner stays", "", nil, func(w *world) { w.takeOver(w.newPrimary()) }},
		{"candidates stay", "died 1, died 2, died 0, elected 3a", nil, func(w *world) {
			w.takeOver(w.newPrimary())
			w.run(5 * time.Second)
			w.kill(1, 2, 0)
		}},
		{"workers end during the roll call", "died 0, left 1, died 2, elected 3a", nil, func(w *world) {
			w.primary.acting = false
			w.pilots[1].exitedOK = true
			w.kill(0, 1, 2)
			w.takeOver(w.newPrimary())
		}},
		{"the event of a request reaches only another pilot", "signal 0s", nil, func(w *world) {
			w.ask(0, wire.MemberSignal, "s")
			w.cut(0, 1, 2)
			w.run(time.Second)
			w.primary.acting = false
			w.cut()
			w.takeOver(w.newPrimary())
		}},
		{"the event of a request reaches no pilot", "signal 0s", nil, func(w *world) {
			w.ask(0, wire.MemberSignal, "s")
			w.cut(0, 1, 2, 3)
			w.run(time.Second)
			w.primary.acting = false
			w.cut()
			w.takeOver(w.newPrimary())
		}},
		{"the launcher returns with an event that no pilot got", "elected 1b", nil, func(w *world) {
			launcher := w.primary
			w.ask(0, wire.MemberElected, "b")
			w.cut(0, 1, 2, 3)
			w.run(time.Second)
			launcher.acting = false
			w.cut(0)
			w.ask(1, wire.MemberElected, "b")
			w.takeOver(w.newPrimary())
			w.run(6 * time.Second)
			w.cut()
			w.takeOver(launcher)
		}},
		{"a pilot with a shorter log returns", "signal 1s, maybe-dead 0, alive 0", nil, func(w *world) {
			w.cut(0)
			w.ask(1, wire.MemberSignal, "s")
			w.run(time.Second)
			w.takeOver(w.newPrimary())
			w.run(time.Minute)
			w.cut()
		}},
		{"a pilot with a lost event returns", "elected 2b, maybe-dead 1, died 1", []int{1}, func(w *world) {
			w.cut(0, 2, 3)
			w.ask(1, wire.MemberElected, "b")
			w.run(time.Second)
			w.primary.acting = false
			w.cut(1)
			w.ask(2, wire.MemberElected, "b")
			w.takeOver(w.newPrimary())
			w.run(time.Minute)
			w.cut()
		}},
		{"the longer branch has fewer pilots", "signal 2s, died 1", []int{1}, func(w *world) {
			w.cut(0, 2, 3)
			for range 3 {
				w.ask(1, wire.MemberSignal, "t")
			}
			w.run(time.Second)
			w.primary.acting = false
			w.cut(1)
			w.ask(2, wire.MemberSignal, "s")
			w.takeOver(w.newPrimary())
			w.run(7 * time.Second)
			w.primary.acting = false
			w.cut()
			w.takeOver(w.newPrimary())
		}},
		{"the new primary grants a member's attempt again", "died 1", []int{1}, func(w *world) {
			w.pilots[1].node[1]++
			w.takeOver(w.newPrimary())
			w.pilots[1].Replica = membership.NewReplica(wire.JobID{}, 1, w.primary.id)
			w.ask(1, wire.MemberJoined, "")
		}},
		{"a pilot withholds the log that it reports", "died 1", []int{1}, func(w *world) {
			w.pilots[1].forge = func(m *wire.MembershipRequests) {
				m.Have = 1 << 60
				m.First = 0
			}
			w.takeOver(w.newPrimary())
		}},
		{"a pilot sends a log with two winners", "died 1", []int{1}, func(w *world) {
			w.pilots[1].ForgeEvent(wire.MembershipEvent{Kind: wire.MemberElected, Member: member(1), Name: "a"})
			w.takeOver(w.newPrimary())
		}},
		{"a pilot sends a log with an unknown member", "died 1", []int{1}, func(w *world) {
			w.pilots[1].ForgeEvent(wire.MembershipEvent{Kind: wire.MemberDied, Member: member(9)})
			w.takeOver(w.newPrimary())
		}},
		{"a guest adds a valid event", "died 1", []int{1}, func(w *world) {
			w.pilots[1].site = wire.GuestSite(1)
			w.pilots[1].ForgeEvent(wire.MembershipEvent{Kind: wire.MemberDied, Member: member(0)})
			w.takeOver(w.newPrimary())
		}},
	} {
		w := newWorld(1)
		c.do(w)
		w.run(time.Minute)
		for i, p := range w.pilots[:ranks] {
			if want := slices.Contains(c.fenced, i); p.diverged != want {
				t.Errorf("%s: pilot %d is fenced: %v, want %v", c.name, i, p.diverged, want)
			}
			if got := strings.Join(p.events, ", "); got != c.want && !p.diverged {
				t.Errorf("%s: pilot %d received %q, want %q", c.name, i, got, c.want)
			}
		}
	}
}

// A refusal is withheld until its cause has arrived, because the cause may be lost.
func TestRefusalOfLostHistoryIsNotDelivered(t *testing.T) {
	w := newWorld(1)
	w.cut(0, 1, 2, 3)
	w.primary.Receive(w.now, node(0), "das", w.pilots[0].Ask(w.now, membership.Request{Event: wire.MembershipEvent{Kind: wire.MembershipTerminated, Member: member(0)}}))
	signal := membership.Request{Event: wire.MembershipEvent{Kind: wire.MemberSignal, Member: member(1), Name: "s"}}
	refusal := w.primary.Receive(w.now, node(1), "das", w.pilots[1].Ask(w.now, signal))
	if news, _ := w.pilots[1].Receive(w.now, refusal); len(news.Answers) > 0 {
		t.Fatalf("got the answer %v before the event that explains it", news.Answers)
	}

	w.primary.acting = false
	w.cut(0)
	w.takeOver(w.newPrimary())
	w.run(8 * time.Second)
	if a := w.pilots[1].answers; len(a) != 1 || a[0].Refusal != 0 {
		t.Errorf("got the answers %v, want one with an event", a)
	}
}

func TestFullLogMovesAndKeepsCandidates(t *testing.T) {
	w := newWorld(1)
	for _, size := range []int{wire.MaxMembershipData, 0} {
		for range 200 + 8*size {
			w.request(1, wire.MembershipEvent{Kind: wire.MemberSignal, Member: member(1), Data: strings.Repeat("x", size)})
		}
	}
	w.run(time.Minute)
	w.cut(3)
	w.takeOver(w.newPrimary())
	w.run(time.Minute)
	for range 10 { // These take the room of rank 3's candidacy.
		w.ask(1, wire.MemberSignal, "")
		w.ask(1, wire.MemberElected, fmt.Sprint(w.rand.IntN(1000)))
	}
	w.run(time.Second)
	w.cut()
	w.run(5 * time.Second)
	w.kill(0, 1, 2)
	w.run(time.Second)
	if p := w.pilots[3]; len(p.events) < 7000 || p.events[len(p.events)-1] != "elected 3a" {
		t.Errorf("got %d events, ending with %q; want a full log that ends with the election of rank 3", len(p.events), p.events[len(p.events)-3:])
	}
}

// TestRandomTakeovers mixes requests with noise, partitions, deaths and takeovers, in which the old primary
// acts until the new one does.
func TestRandomTakeovers(t *testing.T) {
	seeds := uint64(200)
	if os.Getenv("ZORILLA_LONG") != "" {
		seeds = 10000
	}

	fenced := 0
	for seed := range seeds {
		w := newWorld(seed)
		w.noise = 0.3 * w.rand.Float64()
		var asked [ranks][]string // the signals, as events
		var requests [ranks]int
		for n := range 60 {
			i := w.rand.IntN(ranks)
			switch x := w.rand.IntN(40); {
			case x < 16:
				asked[i] = append(asked[i], fmt.Sprintf("signal %d-%d", i, n))
				requests[i]++
				w.ask(i, wire.MemberSignal, fmt.Sprint("-", n))
			case x < 24:
				requests[i]++
				w.ask(i, wire.MemberElected, string(rune('a'+w.rand.IntN(3))))
			case x < 26:
				w.takeOver(w.newPrimary())
			case x < 28:
				w.takeOver(w.primaries[w.rand.IntN(len(w.primaries))])
			case x < 31:
				w.cut(i)
			case x < 34:
				w.cut()
			case x < 35 && n%3 == 0:
				w.kill(i)
			default:
				w.run(time.Duration(w.rand.IntN(12)) * time.Second)
			}
			w.run(time.Duration(w.rand.IntN(4)) * step)
		}
		w.cut()
		w.noise = 0
		w.run(time.Minute)

		var history []string
		for i, p := range w.pilots[:ranks] {
			switch {
			case p.diverged:
				fenced++
			case history == nil:
				history = p.events
			case !slices.Equal(p.events, history):
				t.Fatalf("seed %d: pilot %d has\n%v, but another has\n%v", seed, i, p.events, history)
			}
		}
		for i, p := range w.pilots[:ranks] {
			winners, err := winnersOf(p.events)
			if err != nil {
				t.Fatalf("seed %d: pilot %d: %v in\n%v", seed, i, err, p.events)
			}
			if p.ended || p.diverged {
				continue
			}
			signals := slices.DeleteFunc(slices.Clone(history), func(e string) bool { return !strings.HasPrefix(e, fmt.Sprintf("signal %d", i)) })
			if !slices.Equal(signals, asked[i]) || len(p.answers) != requests[i] {
				t.Fatalf("seed %d: pilot %d got %d answers to %d requests; its signals are\n%v, want\n%v", seed, i, len(p.answers), requests[i], signals, asked[i])
			}
			if winner, ok := winners["a"]; !ok || w.pilots[winner].ended {
				t.Fatalf("seed %d: rank %d is a candidate, but no living member has won:\n%v", seed, i, p.events)
			}
		}
	}
	t.Logf("%d of %d pilots were fenced", fenced, ranks*seeds)
	if fenced == 0 || fenced > int(ranks*seeds/10) {
		t.Error("want some fenced pilots, but at most a tenth")
	}
}

// winnersOf returns the ranks that hold the elections after the events of a world from newWorld. It returns
// an error if an election had two winners at once, or a member died twice or won after its death.
func winnersOf(events []string) (map[string]int, error) {
	winners := map[string]int{"a": 0}
	dead := make(map[int]bool)
	for _, e := range events {
		kind, rest, _ := strings.Cut(e, " ")
		rank := int(rest[0] - '0')
		name := rest[1:]
		_, taken := winners[name]
		switch {
		case dead[rank] || (kind == "elected" && taken):
			return nil, fmt.Errorf("invalid event %q", e)
		case kind == "elected":
			winners[name] = rank
		case kind == "died":
			dead[rank] = true
			maps.DeleteFunc(winners, func(_ string, winner int) bool { return winner == rank })
		}
	}
	return winners, nil
}

// The events that complete a closed world may be sent in two messages, of which the second is lost.
func TestRecoveryClosesCompleteWorld(t *testing.T) {
	w := newEmptyWorld(1)
	for i := range ranks {
		w.pilots[0].ForgeEvent(wire.MembershipEvent{Kind: wire.MemberJoined, Member: member(i), Closed: true, Pilot: binary.BigEndian.Uint16(w.pilots[i].node[:])})
	}
	w.takeOver(w.newPrimary())
	w.run(5 * time.Second)
	if got, want := strings.Join(w.pilots[1].events, ", "), "joined 0, joined 1, joined 2, joined 3, closed 0"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReplicaIgnoresEventsOfAnotherHistory(t *testing.T) {
	w := newWorld(1)
	have := w.pilots[0].Tick(mono.At(time.Hour)).Have
	events := []wire.MembershipEvent{{Kind: wire.MemberDied, Member: member(1)}}
	news, _ := w.pilots[0].Receive(w.now, &wire.MembershipEvents{Life: 1, After: have, Base: wire.MembershipHash{1}, Events: events})
	if len(news.Events) > 0 {
		t.Errorf("the replica delivered %v", news.Events)
	}
}
