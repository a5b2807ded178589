package membership_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// world simulates a pool. It has a pilot for each rank of a job, and one more pilot without a grant.
type world struct {
	now       mono.Instant
	rand      *rand.Rand
	noise     float64 // probability that a message is lost, and also that it is duplicated or delayed
	primary   *primary
	primaries []*primary // including those that were replaced
	pilots    [ranks + 1]pilot
	inFlight  []func()
}

const ranks = 4

type pilot struct {
	*membership.Replica
	node     wire.NodeID
	primary  *primary
	site     string
	cut      bool
	ended    bool // the job knows that the worker has ended
	exitedOK bool
	diverged bool
	events   []string
	answers  []membership.Answer
	forge    func(*wire.MembershipRequests) // changes the pilot's messages
}

type primary struct {
	*membership.Sequencer
	w      *world
	id     wire.NodeID
	acting bool
}

func (p *primary) Acting() bool { return p.acting }

func (p *primary) Granted(id wire.NodeID) bool {
	return id[0] < ranks && !(p.w.pilots[id[0]].ended && p.w.pilots[id[0]].diverged)
}

func (*primary) Pilots() int { return ranks }

func (p *primary) Locate(a wire.Attempt) (wire.NodeID, bool) {
	switch {
	case a.Rank >= ranks || a.Attempt != 1:
		return wire.NodeID{}, false
	case p.w.pilots[a.Rank].ended:
		return wire.NodeID{}, p.w.pilots[a.Rank].exitedOK
	}
	return p.w.pilots[a.Rank].node, false
}

func member(rank int) wire.Attempt { return wire.Attempt{Rank: uint32(rank), Attempt: 1} }
func node(i int) wire.NodeID       { return wire.NodeID{byte(i), 1} }

func newEmptyWorld(seed uint64) *world {
	w := &world{rand: rand.New(rand.NewPCG(seed, 0))}
	w.primary = w.newPrimary()
	w.primary.acting = true
	for i := range w.pilots {
		w.pilots[i] = pilot{Replica: membership.NewReplica(wire.JobID{}, 1, w.primary.id), node: node(i), primary: w.primary, site: "das"}
	}
	return w
}

// newWorld returns a world in which all ranks have joined and are candidates in election "a", in order of
// rank.
func newWorld(seed uint64) *world {
	w := newEmptyWorld(seed)
	for i := range w.pilots {
		w.ask(i, wire.MemberJoined, "")
		w.ask(i, wire.MemberElected, "a")
	}
	w.run(time.Second)
	for i := range ranks {
		w.pilots[i].events = nil
		w.pilots[i].answers = nil
	}
	return w
}

func (w *world) newPrimary() *primary {
	p := &primary{w: w, id: node(100 + len(w.primaries))}
	p.Sequencer = membership.NewSequencer(w.now, wire.JobID{}, ranks, p)
	w.primaries = append(w.primaries, p)
	return p
}

// takeOver makes p the primary. It holds a roll call for a second, in which the reachable pilots follow it.
func (w *world) takeOver(p *primary) {
	p.acting = false
	p.End(w.now, nil)
	w.primary = p
	w.run(time.Second)
	for _, other := range w.primaries {
		other.acting = other == p
	}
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
	p := &w.pilots[i]
	if m == nil || p.diverged {
		return
	}
	if p.forge != nil {
		p.forge(m)
	}
	to := p.primary
	w.carry(i, m, func() { w.down(to, i, to.Receive(w.now, p.node, p.site, m)) })
}

func (w *world) down(from *primary, i int, m *wire.MembershipEvents) {
	if m == nil {
		return
	}
	w.carry(i, m, func() {
		p := &w.pilots[i]
		if p.primary != from || p.diverged {
			return
		}
		news, reply := p.Receive(w.now, m)
		for _, e := range news.Events {
			p.events = append(p.events, fmt.Sprintf("%s %d%s", e.Kind, e.Member.Rank, e.Name))
		}
		p.answers = append(p.answers, news.Answers...)
		p.diverged = news.Diverged
		w.up(i, reply)
	})
}

const step = 50 * time.Millisecond

func (w *world) run(d time.Duration) {
	for end := w.now.Add(d); w.now < end; w.now = w.now.Add(step) {
		list := w.inFlight
		w.inFlight = nil
		for _, arrive := range list {
			if w.rand.Float64() < w.noise {
				w.inFlight = append(w.inFlight, arrive)
			} else {
				arrive()
			}
		}

		for _, p := range w.primaries {
			if w.now >= p.Next() {
				for _, s := range p.Tick(w.now) {
					w.down(p, int(s.To[0]), s.Msg)
				}
			}
			for _, id := range p.Diverged() {
				if p == w.primary {
					w.kill(int(id[0]))
				}
			}
		}

		for i := range w.pilots {
			p := &w.pilots[i]
			if !p.cut && w.rand.Float64() >= 3*w.noise {
				p.primary = w.primary
				p.Follow(w.primary.id)
			}
			w.up(i, p.Tick(w.now))
		}
	}
}

func (w *world) kill(ranks ...int) {
	var exits []wire.MembershipEvent
	for _, rank := range ranks {
		w.pilots[rank].ended = true
		exits = append(exits, wire.MembershipEvent{Kind: wire.MemberDied, Member: member(rank)})
	}
	w.primary.End(w.now, exits)
}

// cut disconnects the given pilots, and connects all others.
func (w *world) cut(pilots ...int) {
	for i := range w.pilots {
		w.pilots[i].cut = slices.Contains(pilots, i)
	}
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
		{"the primary has slept", "", func(w *world) { w.now = w.now.Add(time.Hour) }},
		{"a pilot forges requests of other members", "", func(w *world) {
			w.request(1, wire.MembershipEvent{Kind: wire.MemberDied, Member: member(0)})
			w.request(1, wire.MembershipEvent{Kind: wire.MemberJoined, Member: member(9)})
			w.ask(1, wire.MembershipClosed, "")
			w.ask(1, wire.MemberMaybeDead, "")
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
	w.pilots[0].Replica = membership.NewReplica(wire.JobID{}, 2, w.primary.id)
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

func (grantsAll) Acting() bool                            { return true }
func (grantsAll) Granted(wire.NodeID) bool                { return true }
func (grantsAll) Pilots() int                             { return 100 }
func (grantsAll) Locate(wire.Attempt) (wire.NodeID, bool) { return wire.NodeID{99}, false }

// A site has more pending events than its window allows. The pilot whose worker waits for an answer is
// served first.
func TestAnswersGoFirst(t *testing.T) {
	const pilots = 100
	s := membership.NewSequencer(0, wire.JobID{}, 1000, grantsAll{})
	for i := range byte(pilots) {
		s.Receive(0, wire.NodeID{i}, "a", &wire.MembershipRequests{Life: 1})
	}
	last := wire.NodeID{pilots - 1}
	for rank := range 1000 {
		join := wire.MembershipEvent{Kind: wire.MemberJoined, Member: member(rank), Data: strings.Repeat("x", 100)}
		s.Receive(0, last, "a", &wire.MembershipRequests{Life: 1, Batch: uint64(rank + 1), Requests: []wire.MembershipEvent{join}})
	}
	if sends := s.Tick(0); len(sends) == pilots || sends[0].To != last {
		t.Errorf("%d pilots got events, starting with pilot %d; want only some, starting with the last", len(sends), sends[0].To[0])
	}
}
