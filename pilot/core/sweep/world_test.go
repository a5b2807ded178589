package sweep_test

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	corejob "github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// world simulates a dispatcher, the queues of its pilots, and their environment: a network, executors that
// run tasks, and a launcher that collects results.
type world struct {
	bulky bool // the tasks have files
	saves bool // the tasks write checkpoints

	verdictDelay time.Duration // how long executors delay each bundle

	t    *testing.T
	d    *sweep.Dispatcher
	now  mono.Instant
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
	runs  int

	inputSets int // batches whose inputs were requested

	finished map[string][]uint32 // by site, the tasks whose results have reached the launcher

	notices  []wire.ReasonCode
	spent    map[uint32]time.Duration // by task, the core time of all its attempts
	starts   map[uint32]int
	kills    func(task uint32) bool // the task kills its pilot instead of ending; may be nil
	gone     func(*machine)         // called when a pilot has ended; may be nil
	arrived  func(sweep.Done)       // called when results have reached the launcher; may be nil
	usual    time.Duration          // see [world.failWhen]
	nextTick mono.Instant

	coming int // bundles that are being fetched
}

// machine is a pilot with its executor.
type machine struct {
	id         wire.NodeID
	site, host string
	span       corejob.Span
	dismissed  bool // the pilot has no workers
	claiming   bool // the pilot will offer its slots again
	slots      int
	q          *sweep.Queue
	life       int // incarnation number; events of an earlier incarnation are ignored
	waiting    []wire.TaskEnd
	running    []*run
	bundle     []wire.TaskEnd
	first      mono.Instant
	seq        uint64
	kept       map[uint64]wire.Bundle // bundles that are not acknowledged yet
	ticking    mono.Instant
	busy       time.Duration // total time that the workers spent on tasks
	cut        bool
}

// A run is a task that has started.
type run struct {
	wire.TaskEnd
	began mono.Instant
}

type event struct {
	at mono.Instant
	n  int
	do func()
}
type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || (e[i].at == e[j].at && e[i].n < e[j].n)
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
		spent: make(map[uint32]time.Duration), starts: make(map[uint32]int),
		took: func(*machine, uint32) time.Duration { return time.Second }}
}

// addAt starts a pilot that is the only one of its site.
func (w *world) addAt(site string, slots int) *machine {
	return w.start(&machine{site: site, host: site, slots: slots})
}

func (w *world) after(d time.Duration, do func()) {
	w.n++
	heap.Push(&w.todo, event{w.now.Add(d), w.n, do})
}

// add starts a pilot.
func (w *world) add(host string, slots int) *machine {
	return w.start(&machine{host: host, slots: slots})
}

func (w *world) start(m *machine) *machine {
	m.id = wire.NodeID{byte(len(w.nodes) + 1), byte((len(w.nodes) + 1) >> 8)}
	w.nodes = append(w.nodes, m)
	if m.span.End != 0 {
		w.after(m.span.End.Sub(w.now), func() { w.stop(m, wire.ReasonWalltime) })
	}
	w.begin(m)
	return m
}

// begin gives a pilot its workers.
func (w *world) begin(m *machine) {
	m.life++
	m.q = sweep.NewQueue(job, uint64(m.life))
	m.seq = 0
	m.waiting = nil
	m.bundle = nil
	m.running = nil
	m.kept = make(map[uint64]wire.Bundle)
	w.claim(m)
}

// claim offers the slots of a pilot to the dispatcher, and repeats the offer after a refusal.
func (w *world) claim(m *machine) {
	if m.q == nil {
		return
	}
	about := sweep.Pilot{ID: m.id, Site: m.site, Host: m.host, InBatchJob: m.span.End != 0, Lifetime: m.span.At(w.now)}
	w.d.Meet(w.now, about)
	var pause time.Duration
	w.primary(func(fx *sweep.Effects) { pause = w.d.Refusal(w.now, m.id, fx) })
	if pause > 0 {
		w.claimAfter(pause, m)
		return
	}
	m.dismissed = false
	w.primary(func(fx *sweep.Effects) { w.d.Slots(w.now, m.id, m.slots, fx) })
}

func (w *world) claimAfter(pause time.Duration, m *machine) {
	m.claiming = true
	w.after(pause, func() {
		m.claiming = false
		w.claim(m)
	})
}

// exitWhenEmpty makes a pilot leave as soon as its results are delivered.
func (w *world) exitWhenEmpty(m *machine, why wire.ReasonCode) {
	switch {
	case m.q == nil:
	case m.q.Empty():
		w.vanish(m, why, time.Second)
	default:
		w.after(time.Second, func() { w.exitWhenEmpty(m, why) })
	}
}

// stop makes a pilot stop its tasks and leave.
func (w *world) stop(m *machine, why wire.ReasonCode) {
	if m.q == nil {
		return
	}
	w.pilot(m, func(fx *sweep.Effects) { m.q.Drain(wire.Reason{Code: why}, fx) })
	for _, r := range m.running {
		e := r.TaskEnd
		e.Took = w.now.Sub(r.began)
		e.Exit = wire.Exit{Reason: wire.ExitDrained}
		e.Saved = w.saves
		w.spent[e.Index] += e.Took
		m.bundle = append(m.bundle, e)
	}
	m.running = nil
	w.flush(m)
	w.after(time.Second, func() { w.dismiss(m) })
	w.exitWhenEmpty(m, why)
}

func (w *world) lose(m *machine, why wire.ReasonCode) {
	w.primary(func(fx *sweep.Effects) { w.d.Lost(w.now, m.id, wire.Reason{Code: why}, fx) })
}

// end kills a pilot. The primary learns of that after the delay until.
func (w *world) end(m *machine, until time.Duration) { w.vanish(m, wire.ReasonDisconnected, until) }

func (w *world) vanish(m *machine, why wire.ReasonCode, until time.Duration) {
	for _, r := range m.running {
		w.spent[r.Index] += w.now.Sub(r.began)
	}
	m.life++
	m.q = nil
	m.running = nil
	w.after(until, func() {
		w.dismiss(m)
		m.dismissed = false
		w.lose(m, why)
		if w.gone != nil {
			w.gone(m)
		}
	})
}

// carry delivers a message by calling do. With noise, the message may be lost, duplicated or delayed.
func (w *world) carry(m *machine, do func()) {
	times := 1
	late := time.Duration(0)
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
	w.tickAt(w.now.Add(50 * time.Millisecond))
	w.apply(&fx)
}

// tickAt makes the dispatcher's next Tick come no later than t.
func (w *world) tickAt(t mono.Instant) {
	if w.nextTick != 0 && w.nextTick <= t {
		return
	}
	w.nextTick = t
	w.after(t.Sub(w.now), func() {
		if w.nextTick == t {
			w.nextTick = 0
			w.tick()
		}
	})
}

// tick does the work of the job's primary: it runs the dispatcher's timers, and stops and starts workers.
func (w *world) tick() {
	var fx sweep.Effects
	w.d.Tick(w.now, &fx)
	w.apply(&fx)
	for _, id := range w.d.Unused(w.now, false) {
		w.dismiss(w.machine(id))
	}
	if next, ok := w.d.Next(); ok {
		w.tickAt(max(next, w.now.Add(time.Millisecond)))
	}
	for _, m := range w.nodes {
		if m.dismissed && !m.claiming && w.d.Wanted(1) > 0 {
			w.claimAfter(time.Second, m)
		}
	}
}

func (w *world) machine(id wire.NodeID) *machine { return w.nodes[int(id[0])+int(id[1])<<8-1] }

// dismiss stops the workers of a pilot.
func (w *world) dismiss(m *machine) {
	m.dismissed = true
	w.primary(func(fx *sweep.Effects) { w.d.Slots(w.now, m.id, 0, fx) })
}

func (w *world) apply(fx *sweep.Effects) {
	for _, o := range fx.Sends {
		w.orders++
		m := w.machine(o.To)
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
		w.inputSets++
		w.after(time.Millisecond, func() {
			w.primary(func(fx *sweep.Effects) { w.d.Prepared(w.now, p.Batch.Seq, wire.Digest{1}, wire.Digest{}, "", fx) })
		})
	}
	for _, g := range fx.Collects {
		w.gather(g)
	}
	for _, x := range fx.Requeues {
		w.again = append(w.again, fmt.Sprintf("%d at %s: %s", len(x.Ended), w.machine(x.Node).host, x.Reason))
		for _, e := range x.Ended {
			delete(w.done, e.Index)
		}
	}
	for _, x := range fx.Done {
		if w.arrived != nil {
			w.arrived(x)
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
		w.bad = append(w.bad, w.machine(x.Node).host)
	}
	for _, x := range fx.Released {
		m := w.machine(x.Node)
		w.dismiss(m)
		w.exitWhenEmpty(m, x.Reason.Code)
	}
	for _, x := range fx.Notices {
		w.notices = append(w.notices, x.Reason.Code)
	}
}

func (w *world) gather(g sweep.Collect) {
	m := w.machine(g.Node)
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
		at := len(m.waiting)
		if h.Batch.First {
			at = 0
		}
		for _, r := range h.Batch.Ranges {
			if !h.Batch.Recall {
				for i := r.First; i < r.First+r.Count; i++ {
					m.waiting = slices.Insert(m.waiting, at, wire.TaskEnd{Index: i, Attempt: h.Batch.Attempt})
					at++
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
		w.after(max(next.Sub(w.now), 0), func() {
			if m.life == life && m.ticking == next {
				m.ticking = 0
				w.pilot(m, func(fx *sweep.Effects) { m.q.Tick(w.now, fx) })
			}
		})
	}
}

// work starts tasks.
func (w *world) work(m *machine) {
	for len(m.running) < m.slots && len(m.waiting) > 0 {
		e := m.waiting[0]
		m.waiting = m.waiting[1:]
		r := &run{e, w.now}
		m.running = append(m.running, r)
		w.runs++
		w.starts[e.Index]++
		e.Took = w.took(m, e.Index)
		m.busy += e.Took
		w.after(e.Took, func() {
			at := slices.Index(m.running, r)
			if at < 0 {
				return
			}
			if w.kills != nil && w.kills(e.Index) {
				w.end(m, 5*time.Second)
				return
			}
			m.running = slices.Delete(m.running, at, at+1)
			w.spent[e.Index] += e.Took
			e.Exit = wire.Exit{Reason: wire.ExitProgram}
			if w.exit != nil {
				e.Exit = w.exit(m, e.Index, e.Attempt)
			}
			w.ended(m, e)
			w.work(m)
		})
	}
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
		life := m.life
		seq := m.seq
		w.after(sweep.BundleWait(w.now.Sub(m.first)), func() {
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
	report := func() { w.pilot(m, func(fx *sweep.Effects) { m.q.Ended(w.now, b, fx) }) }
	if w.verdictDelay > 0 {
		w.after(w.verdictDelay, report)
		w.pilot(m, func(fx *sweep.Effects) { m.q.Exited(w.now, b.Seq, len(b.Ended), fx) })
	} else {
		report()
	}
	w.flush(m)
}

// run advances time until the sweep has ended. It fails the test if that takes longer than most.
func (w *world) run(most time.Duration) {
	w.t.Helper()
	var renew func()
	renew = func() {
		for _, m := range w.nodes {
			if m.q == nil {
				continue
			}
			w.carry(m, func() {
				if m.q != nil {
					w.pilot(m, func(fx *sweep.Effects) { m.q.Renewed(w.now, fx) })
				}
			})
		}
		w.tickAt(w.now + 1)
		w.after(10*time.Second, renew)
	}
	w.after(0, renew)
	for !w.d.Ended() {
		e := heap.Pop(&w.todo).(event)
		if w.now = e.at; w.now > mono.At(most) {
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
		all += time.Duration(x.slots) * w.now.Elapsed()
		busy += x.busy
	}
	return float64(busy) / float64(all)
}
