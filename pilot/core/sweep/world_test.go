package sweep_test

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// world simulates a dispatcher, the queues of its pilots, and their environment: a network, executors that
// run tasks, and a launcher that collects results.
type world struct {
	bulky bool // the tasks have files

	t    *testing.T
	d    *sweep.Dispatcher
	now  time.Duration
	todo events
	n    int
	rand *rand.Rand

	rtt     time.Duration
	noise   bool                                                    // messages are lost, duplicated and delayed
	took    func(h *machine, task uint32) time.Duration             // duration of a task
	exit    func(h *machine, task uint32, attempt uint32) wire.Exit // exit of a task; nil means success
	fetch   func(h *machine) string                                 // error of a fetch; nil means success
	stalls  *machine                                                // downloads from this pilot never end
	nodes   []*machine
	hub     *machine // stores the results of pilots that had to leave; nil until one has
	orders  int      // messages from the primary
	reports int      // messages to the primary

	done  map[uint32]wire.TaskEnd // results that have reached the launcher
	again []string
	bad   []string // hosts that are broken
	most  int      // most tasks that ran at once
	runs  int

	finished map[string][]uint32 // by site, the tasks whose results have reached the launcher
	checks   []uint32            // the tasks whose checks have ended

	coming int // bundles that are being fetched
}

// machine is a pilot with its executor.
type machine struct {
	id      wire.NodeID
	host    string
	slots   int
	q       *sweep.Queue
	life    int // incarnation number; events of an earlier incarnation are ignored
	waiting []wire.TaskEnd
	running int
	bundle  []wire.TaskEnd
	first   time.Duration
	seq     uint64
	kept    map[uint64]wire.Bundle // bundles that are not acknowledged yet
	ticking time.Duration
	busy    time.Duration // total time that the workers spent on tasks
	cut     bool
}

type event struct {
	at time.Duration
	n  int
	do func()
}
type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].n < e[j].n
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	x := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return x
}

var job = wire.JobID{1}

func newWorld(t *testing.T, spec sweep.Spec) *world {
	d, err := sweep.New(job, spec, 16*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return &world{t: t, d: d, rand: rand.New(rand.NewPCG(1, 2)), rtt: 2 * time.Millisecond, done: make(map[uint32]wire.TaskEnd), finished: make(map[string][]uint32),
		took: func(*machine, uint32) time.Duration { return time.Second }}
}

func (w *world) after(d time.Duration, do func()) {
	w.n++
	heap.Push(&w.todo, event{w.now + d, w.n, do})
}

// add starts a pilot.
func (w *world) add(host string, slots int) *machine {
	m := &machine{id: wire.NodeID{byte(len(w.nodes) + 1), byte((len(w.nodes) + 1) >> 8)}, host: host, slots: slots}
	w.nodes = append(w.nodes, m)
	w.begin(m)
	return m
}

// begin gives a pilot its workers.
func (w *world) begin(m *machine) {
	m.life++
	m.q, m.seq, m.waiting, m.bundle, m.running, m.kept = sweep.NewQueue(job, uint64(m.life)), 0, nil, nil, 0, make(map[uint64]wire.Bundle)
	w.primary(func(fx *sweep.Effects) { w.d.Slots(w.now, m.id, m.host, m.slots, fx) })
}

// end kills a pilot. The primary learns of that after the delay until.
func (w *world) end(m *machine, until time.Duration) {
	m.life++
	m.q = nil
	w.after(until, func() {
		w.primary(func(fx *sweep.Effects) { w.d.Slots(w.now, m.id, m.host, 0, fx) })
		w.d.Lost(m.id)
	})
}

// carry delivers a message by calling do. With noise, the message may be lost, duplicated or delayed.
func (w *world) carry(m *machine, do func()) {
	times, late := 1, time.Duration(0)
	if w.noise {
		times = []int{0, 1, 1, 1, 2}[w.rand.IntN(5)]
		late = time.Duration(w.rand.IntN(3)) * w.rtt
	}
	for range times {
		w.after(w.rtt/2+late, func() {
			if !m.cut {
				do()
			}
		})
	}
}

func (w *world) primary(f func(fx *sweep.Effects)) {
	var fx sweep.Effects
	f(&fx)
	for _, o := range fx.Orders {
		w.orders++
		m := w.nodes[int(o.To[0])+int(o.To[1])<<8-1]
		b := wire.Encode(o.Msg)
		w.carry(m, func() {
			msg, err := wire.Decode(b)
			if err != nil {
				w.t.Fatal(err)
			}
			if m.q == nil {
				return
			}
			w.pilot(m, func(fx *sweep.Effects) { m.q.Tasks(w.now, msg.(*wire.Tasks), fx) })
		})
	}
	for _, p := range fx.InputRequests {
		w.after(time.Millisecond, func() {
			w.primary(func(fx *sweep.Effects) { w.d.Prepared(w.now, p.Batch.Seq, wire.Digest{1}, wire.Digest{}, "", fx) })
		})
	}
	for _, g := range fx.Collects {
		w.gather(g)
	}
	for _, x := range fx.Again {
		w.again = append(w.again, fmt.Sprintf("%d at %s: %s", len(x.Ended), w.nodes[int(x.Node[0])+int(x.Node[1])<<8-1].host, x.Reason))
		for _, e := range x.Ended {
			delete(w.done, e.Index)
		}
	}
	for _, x := range fx.Done {
		w.checks = append(w.checks, x.Checks...)
		for _, i := range x.Checks {
			delete(w.done, i)
		}
		for _, e := range x.Bundle.Ended {
			w.finished[x.Site] = append(w.finished[x.Site], e.Index)
			if _, twice := w.done[e.Index]; twice {
				w.t.Errorf("%v: task %d is done twice", w.now, e.Index)
			}
			w.done[e.Index] = e
		}
	}
	for _, x := range fx.Broken {
		w.bad = append(w.bad, w.nodes[int(x.Node[0])+int(x.Node[1])<<8-1].host)
	}
}

func (w *world) gather(g sweep.Collect) {
	m := w.nodes[int(g.Node[0])+int(g.Node[1])<<8-1]
	if m == w.stalls {
		return
	}
	if w.coming++; w.coming > 64 {
		w.t.Errorf("%v: %d bundles are fetched at once", w.now, w.coming)
	}
	w.after(w.rtt, func() {
		w.coming--
		err := ""
		switch {
		case m.life != int(g.Bundle.Root[1]) || m.cut:
			err = "fake network error"
		case m.kept[g.Bundle.Seq].Seq == 0:
			w.t.Errorf("%v: bundle %d of %s was removed before the launcher fetched it", w.now, g.Bundle.Seq, m.host)
		case w.fetch != nil:
			err = w.fetch(m)
		}
		w.primary(func(fx *sweep.Effects) { w.d.Collected(w.now, g.Node, g.Bundle.Seq, err, fx) })
	})
}

func (w *world) pilot(m *machine, f func(fx *sweep.Effects)) {
	var fx sweep.Effects
	f(&fx)
	for _, r := range fx.Reports {
		w.reports++
		b := wire.Encode(r)
		w.carry(m, func() {
			msg, err := wire.Decode(b)
			if err != nil {
				w.t.Fatal(err)
			}
			if m == w.hub {
				w.d.AddHolder(m.id, false)
			}
			w.primary(func(fx *sweep.Effects) { w.d.Report(w.now, m.id, msg.(*wire.TaskReport), fx) })
		})
	}
	for _, h := range fx.TaskBatches {
		for _, r := range h.Batch.Ranges {
			if !h.Batch.Recall {
				for i := r.First; i < r.First+r.Count; i++ {
					m.waiting = append(m.waiting, wire.TaskEnd{Index: i, Attempt: h.Batch.Attempt})
				}
				continue
			}
			m.waiting = slices.DeleteFunc(m.waiting, func(e wire.TaskEnd) bool {
				if e.Index < r.First || e.Index-r.First >= r.Count {
					return false
				}
				e.Exit.Reason = wire.ExitDrained
				m.bundle = append(m.bundle, e)
				return true
			})
			w.after(0, func() { w.flush(m) })
		}
	}
	for _, id := range fx.Discards {
		delete(m.kept, id.Seq)
	}
	w.work(m)
	if next, ok := m.q.Next(); ok && next != m.ticking {
		m.ticking = next
		life := m.life
		w.after(max(next-w.now, 0), func() {
			if m.life == life && m.ticking == next {
				m.ticking = 0
				w.pilot(m, func(fx *sweep.Effects) { m.q.Tick(w.now, fx) })
			}
		})
	}
}

// work starts tasks.
func (w *world) work(m *machine) {
	for m.running < m.slots && len(m.waiting) > 0 {
		e := m.waiting[0]
		m.waiting = m.waiting[1:]
		m.running++
		w.runs++
		life := m.life
		e.Took = w.took(m, e.Index)
		m.busy += e.Took
		w.after(e.Took, func() {
			if m.life != life {
				return
			}
			m.running--
			e.Exit = wire.Exit{Reason: wire.ExitProgram}
			if w.exit != nil {
				e.Exit = w.exit(m, e.Index, e.Attempt)
			}
			w.ended(m, e)
			w.work(m)
		})
	}
	all := 0
	for _, x := range w.nodes {
		all += x.running
	}
	w.most = max(w.most, all)
}

// ended adds a task to the current bundle, and closes the bundle when that is due.
func (w *world) ended(m *machine, e wire.TaskEnd) {
	m.bundle = append(m.bundle, e)
	if m.first == 0 {
		m.first = w.now
	}
	if len(m.waiting) == 0 || len(m.bundle) == wire.MaxEnded {
		w.flush(m)
	} else if len(m.bundle) == 1 {
		life, seq := m.life, m.seq
		w.after(sweep.BundleWait(w.now-m.first), func() {
			if m.life == life && m.seq == seq {
				w.flush(m)
			}
		})
	}
}

func (w *world) flush(m *machine) {
	if len(m.bundle) == 0 || m.q == nil {
		return
	}
	m.seq++
	b := wire.Bundle{Seq: m.seq, Ended: m.bundle[:min(len(m.bundle), wire.MaxEnded)], Root: wire.Digest{1, byte(m.life)}, Bulky: w.bulky}
	m.bundle = slices.Clone(m.bundle[len(b.Ended):])
	m.kept[b.Seq] = b
	w.pilot(m, func(fx *sweep.Effects) { m.q.Ended(w.now, b, fx) })
	w.flush(m)
}

// run advances time until the sweep has ended. It fails the test if that takes longer than most.
func (w *world) run(most time.Duration) {
	w.t.Helper()
	var tick func()
	tick = func() {
		w.primary(func(fx *sweep.Effects) { w.d.Tick(w.now, fx) })
		w.after(50*time.Millisecond, tick)
	}
	w.after(0, tick)
	var renew func()
	renew = func() {
		for _, m := range w.nodes {
			w.carry(m, func() {
				if m.q != nil {
					w.pilot(m, func(fx *sweep.Effects) { m.q.Renewed(w.now, fx) })
				}
			})
		}
		w.after(10*time.Second, renew)
	}
	w.after(0, renew)
	for !w.d.Ended() {
		e := heap.Pop(&w.todo).(event)
		if w.now = e.at; w.now > most {
			w.t.Fatalf("the sweep has not ended after %v: %+v", most, w.d.Summary())
		}
		e.do()
	}
}

// complete checks that every task has one result.
func (w *world) complete(tasks int) {
	w.t.Helper()
	if s := w.d.Summary(); len(w.done) != tasks || s.Done != tasks {
		w.t.Errorf("%d results of %d tasks: %+v", len(w.done), tasks, s)
	}
}

// busy returns the fraction of the elapsed time in which the workers of the given pilots ran tasks.
func (w *world) busy(m ...*machine) float64 {
	var all, busy time.Duration
	for _, x := range m {
		all += time.Duration(x.slots) * w.now
		busy += x.busy
	}
	return float64(busy) / float64(all)
}
