package membership_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// world simulates a pool. It has a pilot for each rank of a job, and one more pilot without a grant.
type world struct {
	now       time.Duration
	rand      *rand.Rand
	noise     float64 // probability that a message is lost, and also that it is duplicated or delayed
	sequencer *membership.Sequencer
	pilots    [ranks + 1]pilot
	inFlight  []func()
}

const ranks = 4

type pilot struct {
	*membership.Replica
	cut     bool
	events  []string
	answers []membership.Answer
}

func (*world) Granted(p wire.NodeID) bool              { return p[0] < ranks }
func (*world) Runs(p wire.NodeID, a wire.Attempt) bool { return a == member(int(p[0])) }

func member(rank int) wire.Attempt { return wire.Attempt{Rank: uint32(rank), Attempt: 1} }

// newWorld returns a world in which all ranks have joined and are candidates in election "a", in order of
// rank.
func newWorld(seed uint64) *world {
	w := &world{rand: rand.New(rand.NewPCG(seed, 0))}
	w.sequencer = membership.NewSequencer(0, wire.JobID{}, ranks, w)
	for i := range w.pilots {
		w.pilots[i].Replica = membership.NewReplica(wire.JobID{}, 1)
		w.ask(i, wire.MemberJoined, "")
		w.ask(i, wire.MemberElected, "a")
	}
	w.run(time.Second)
	for i := range ranks {
		w.pilots[i].events, w.pilots[i].answers = nil, nil
	}
	return w
}

func (w *world) ask(i int, kind wire.MembershipKind, name string) {
	w.request(i, wire.MembershipEvent{Kind: kind, Member: member(i), Name: name})
}

func (w *world) request(i int, e wire.MembershipEvent) {
	w.up(i, w.pilots[i].Ask(w.now, membership.Request{Event: e}))
}

func (w *world) carry(i int, m wire.Message, arrive func()) {
	wire.Encode(m) // panics if the message exceeds a limit
	for _, p := range []float64{1 - w.noise, w.noise} {
		if !w.pilots[i].cut && w.rand.Float64() < p {
			w.inFlight = append(w.inFlight, arrive)
		}
	}
}

func (w *world) up(i int, m *wire.MembershipRequests) {
	if m != nil {
		w.carry(i, m, func() { w.down(i, w.sequencer.Receive(wire.NodeID{byte(i)}, "das", m)) })
	}
}

func (w *world) down(i int, m *wire.MembershipEvents) {
	if m == nil {
		return
	}
	w.carry(i, m, func() {
		p := &w.pilots[i]
		news, reply := p.Receive(w.now, m)
		for _, e := range news.Events {
			p.events = append(p.events, fmt.Sprintf("%s %d%s", e.Kind, e.Member.Rank, e.Name))
		}
		p.answers = append(p.answers, news.Answers...)
		w.up(i, reply)
	})
}

func (w *world) run(d time.Duration) {
	for end := w.now + d; w.now < end; w.now += 50 * time.Millisecond {
		list := w.inFlight
		w.inFlight = nil
		for _, arrive := range list {
			if w.rand.Float64() < w.noise {
				w.inFlight = append(w.inFlight, arrive)
			} else {
				arrive()
			}
		}
		if w.now >= w.sequencer.Next() {
			for _, s := range w.sequencer.Tick(w.now) {
				w.down(int(s.To[0]), s.Msg)
			}
		}
		for i, p := range w.pilots {
			w.up(i, p.Tick(w.now))
		}
	}
}

func (w *world) kill(ranks ...int) {
	var exits []wire.MembershipEvent
	for _, rank := range ranks {
		exits = append(exits, wire.MembershipEvent{Kind: wire.MemberDied, Member: member(rank)})
	}
	w.sequencer.End(exits)
}

func TestFaults(t *testing.T) {
	for _, c := range []struct {
		name, want string
		do         func(w *world)
	}{
		{"two die in the same instant", "died 0, died 1, elected 2a", func(w *world) { w.kill(0, 1) }},
		{"the winner dies during an election", "elected 1b, died 1, elected 2b", func(w *world) {
			w.ask(1, wire.MemberElected, "b")
			w.run(time.Millisecond) // rank 1 has won, but no pilot has received the event
			w.ask(2, wire.MemberElected, "b")
			w.ask(3, wire.MemberElected, "b")
			w.kill(1)
		}},
		{"the request of a dead member arrives", "died 1", func(w *world) {
			w.ask(1, wire.MemberElected, "b")
			w.kill(1)
		}},
		{"a partition heals", "elected 2b, maybe-dead 0, alive 0", func(w *world) {
			w.pilots[0].cut = true
			w.ask(0, wire.MemberElected, "b")
			w.ask(2, wire.MemberElected, "b")
			w.run(20 * time.Second)
			w.pilots[0].cut = false
		}},
		{"a suspected member is not elected", "maybe-dead 1, died 0, elected 2a, alive 1", func(w *world) {
			w.pilots[1].cut = true
			w.run(7 * time.Second)
			w.kill(0)
			w.pilots[1].cut = false
		}},
		{"the primary has slept", "", func(w *world) { w.now += time.Hour }},
		{"a pilot forges requests of other members", "", func(w *world) {
			w.request(1, wire.MembershipEvent{Kind: wire.MemberDied, Member: member(0)})
			w.request(1, wire.MembershipEvent{Kind: wire.MemberJoined, Member: member(9)})
			w.ask(1, wire.MembershipClosed, "")
			w.ask(1, wire.MemberMaybeDead, "")
			w.up(1, &wire.MembershipRequests{Life: 1, Have: 1 << 60})
		}},
	} {
		w := newWorld(1)
		c.do(w)
		w.run(5 * time.Second)
		for i := range ranks {
			if got := strings.Join(w.pilots[i].events, ", "); got != c.want {
				t.Errorf("%s: pilot %d received %q, want %q", c.name, i, got, c.want)
			}
		}
		if p := w.pilots[ranks]; len(p.events)+len(p.answers) > 0 {
			t.Errorf("%s: the pilot without a grant received %v and %v, want nothing", c.name, p.events, p.answers)
		}
	}
}

func TestOneOrderUnderNoise(t *testing.T) {
	const signals = 100
	for seed := range uint64(20) {
		w := newWorld(seed)
		w.noise = 0.3
		for i := range ranks * signals {
			w.ask(i%ranks, wire.MemberSignal, fmt.Sprint("-", i))
			w.run(time.Duration(w.rand.IntN(2)))
		}
		w.noise = 0
		w.run(30 * time.Second)
		all := w.pilots[0].events
		if n := strings.Count(strings.Join(all, ""), "signal"); n != ranks*signals {
			t.Fatalf("seed %d: %d signals, want %d", seed, n, ranks*signals)
		}
		for i, p := range w.pilots[:ranks] {
			if !slices.Equal(p.events, all) || len(p.answers) != signals {
				t.Fatalf("seed %d: pilot %d has %d answers and\n%v, but pilot 0 has\n%v", seed, i, len(p.answers), p.events, all)
			}
		}
	}
}

func TestNewReplicaGetsAllEvents(t *testing.T) {
	w := newWorld(1)
	w.pilots[0].Replica = membership.NewReplica(wire.JobID{}, 2)
	w.ask(0, wire.MemberSignal, "s")
	w.run(time.Second)
	if got, want := strings.Join(w.pilots[0].events, ", "), "joined 0, joined 1, joined 2, joined 3, elected 0a, signal 0s"; got != want {
		t.Errorf("the new replica received %q, want %q", got, want)
	}
}

func TestFullPoolStillReportsDeaths(t *testing.T) {
	w := newWorld(1)
	data := strings.Repeat("x", wire.MaxMembershipData)
	for range 8200 {
		w.request(1, wire.MembershipEvent{Kind: wire.MemberSignal, Member: member(1), Data: data})
	}
	w.run(time.Minute)
	w.kill(0)
	w.run(time.Second)
	p := w.pilots[1]
	refused := slices.ContainsFunc(p.answers, func(a membership.Answer) bool { return a.Refusal == wire.RefusedFull })
	if last := p.events[len(p.events)-1]; !refused || last != "elected 1a" {
		t.Errorf("signals refused: %v; the last event is %q", refused, last)
	}
}

type grantsAll struct{}

func (grantsAll) Granted(wire.NodeID) bool            { return true }
func (grantsAll) Runs(wire.NodeID, wire.Attempt) bool { return true }

// A site has more pending events than its window allows. The pilot whose worker waits for an answer is
// served first.
func TestAnswersGoFirst(t *testing.T) {
	const pilots = 100
	s := membership.NewSequencer(0, wire.JobID{}, 1000, grantsAll{})
	for i := range byte(pilots) {
		s.Receive(wire.NodeID{i}, "a", &wire.MembershipRequests{Life: 1})
	}
	last := wire.NodeID{pilots - 1}
	for rank := range 1000 {
		join := wire.MembershipEvent{Kind: wire.MemberJoined, Member: member(rank), Data: strings.Repeat("x", 100)}
		s.Receive(last, "a", &wire.MembershipRequests{Life: 1, Batch: uint64(rank + 1), Requests: []wire.MembershipEvent{join}})
	}
	if sends := s.Tick(0); len(sends) == pilots || sends[0].To != last {
		t.Errorf("%d pilots got events, starting with pilot %d; want only some, starting with the last", len(sends), sends[0].To[0])
	}
}
