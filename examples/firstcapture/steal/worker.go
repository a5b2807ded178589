package steal

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"
)

// Timeout is how long a call may take.
const Timeout = 10 * time.Second

const (
	reportEvery = time.Second
	maxResults  = 10_000 // in one report
	// loanTime is how long a victim still reports stolen tasks as its own: the thief's report may be late.
	loanTime = 5 * time.Second
	// The holder of missing tasks may only be late, and would search them a second time. So the leader takes them
	// after maxDoubts audits, or when the members hold no more than fewTasks each.
	maxDoubts = 30
	fewTasks  = 32

	// The pause after a steal that got nothing doubles between these bounds.
	firstPause = 10 * time.Millisecond
	nearPause  = 250 * time.Millisecond
	farPause   = time.Second
)

// A Call is a request to another member. [Worker.Returned] ends it.
type Call struct {
	To      ID
	Message Message
}

// A Worker decides what one member does. After any other method its caller calls [Worker.Step].
type Worker struct {
	me, leader   ID
	tasks, cores int
	rand         *rand.Rand
	near, far    thief

	queue   []Range
	running []int
	loans   []loan // the oldest first

	results []Result // one for each task in done; only grows
	done    taskSet

	reportTo ID
	reported int // results that reportTo has
	report   *Call
	reportAt time.Duration

	held   map[ID][]Range // by the reports since the last audit
	doubts int            // audits in a row that have found tasks missing
	// The newest member that the pool has told of, and the newest that has called.
	told, caller ID
}

// thief steals from a group of members, one at a time.
type thief struct {
	victims         []ID // ascending
	call            *Call
	at, pause, most time.Duration
}

type loan struct {
	Range
	until time.Duration
}

// taskSet has a bit for each task. It is sparse: only the leader has most of them.
type taskSet map[int]uint64

func (s taskSet) add(task int)      { s[task/64] |= 1 << (task % 64) }
func (s taskSet) has(task int) bool { return s[task/64]>>(task%64)&1 != 0 }

// firstMissing returns the first task from one on that is not in the set.
func (s taskSet) firstMissing(task int) int {
	for ; ; task += 64 - task%64 {
		if missing := ^s[task/64] >> (task % 64); missing != 0 {
			return task + bits.TrailingZeros64(missing)
		}
	}
}

// New returns a worker that knows nobody.
func New(me ID, tasks, cores int, seed uint64) *Worker {
	return &Worker{me: me, tasks: tasks, cores: cores, rand: rand.New(rand.NewPCG(seed, uint64(me))),
		near: thief{most: nearPause}, far: thief{most: farPause}, done: make(taskSet), held: make(map[ID][]Range)}
}

// Add tells of a member that has joined, or is alive again; near means at this site.
func (w *Worker) Add(id ID, near bool) {
	w.told = max(w.told, id)
	t := &w.far
	if near {
		t = &w.near
	}
	if i, found := slices.BinarySearch(t.victims, id); !found && id != w.me {
		t.victims = slices.Insert(t.victims, i, id)
	}
}

// Remove tells of a member that has left, has died, or may be dead. Its tasks are searched again.
func (w *Worker) Remove(id ID) {
	delete(w.held, id)
	for _, t := range []*thief{&w.near, &w.far} {
		if i, found := slices.BinarySearch(t.victims, id); found {
			t.victims = slices.Delete(t.victims, i, i+1)
		}
		if t.call != nil && t.call.To == id {
			t.call = nil
		}
	}
}

// Elect tells of each leader that the pool has had, in turn.
func (w *Worker) Elect(id ID) {
	if w.leader == 0 && id == w.me && w.tasks > 0 {
		w.queue = []Range{{0, w.tasks}}
	}
	w.leader = id
}

// Results returns one result for each task, once this worker is the leader and has them all.
func (w *Worker) Results() (_ []Result, complete bool) {
	return w.results, w.leader == w.me && len(w.results) == w.tasks
}

// Finished takes the result of a task that Step has started.
func (w *Worker) Finished(r Result) {
	w.running = slices.DeleteFunc(w.running, func(task int) bool { return task == r.Task })
	r.By = w.me
	w.record(r)
	if len(w.queue) == 0 {
		w.reportAt, w.near.at = 0, 0 // it may have been the last task of all
	}
}

func (w *Worker) record(r Result) {
	if !w.done.has(r.Task) {
		w.done.add(r.Task)
		w.results = append(w.results, r)
	}
}

// Answer returns the reply to another member's request.
func (w *Worker) Answer(now time.Duration, m Message) Message {
	w.caller = max(w.caller, m.From)
	for _, r := range m.Results {
		w.record(r)
	}
	waiting, reply := count(w.queue), Message{From: w.me}
	switch m.Kind {
	case StealAhead:
		reply.Ranges = w.give(now, waiting/2)
	case Steal:
		reply.Ranges = w.give(now, (waiting+1)/2)
	case Report:
		w.held[m.From] = m.Ranges
	}
	return reply
}

func count(ranges []Range) (tasks int) {
	for _, r := range ranges {
		tasks += r.End - r.First
	}
	return tasks
}

// give takes n tasks from the end of the queue.
func (w *Worker) give(now time.Duration, n int) (given []Range) {
	for n > 0 {
		last := &w.queue[len(w.queue)-1]
		r := Range{max(last.First, last.End-n), last.End}
		last.End = r.First
		if last.First == last.End {
			w.queue = w.queue[:len(w.queue)-1]
		}
		n -= r.End - r.First
		given, w.loans = append(given, r), append(w.loans, loan{r, now + loanTime})
	}
	return given
}

// Returned takes the reply to a call, or nil when the call has failed.
func (w *Worker) Returned(now time.Duration, c *Call, reply *Message) {
	if reply != nil {
		w.queue = append(w.queue, reply.Ranges...)
	}
	for _, t := range []*thief{&w.near, &w.far} {
		if t.call != c {
			continue
		}
		t.pause = min(max(2*t.pause, firstPause), t.most)
		if len(w.queue) > 0 {
			t.pause = 0
		}
		t.call, t.at = nil, now+t.pause
	}
	if w.report != c {
		return
	}
	w.report = nil
	if reply != nil {
		w.reported += len(c.Message.Results)
		if c.Message.Kind == ReportPart {
			w.reportAt = now
		}
	}
}

// Step returns the tasks to start, the calls to make, and when it wants to be called again.
func (w *Worker) Step(now time.Duration) (start []int, calls []*Call, next time.Duration) {
	if w.leader == w.me {
		w.audit(now)
	}
	for len(w.running) < w.cores && len(w.queue) > 0 {
		task := w.queue[0].First
		w.queue[0].First++
		if task+1 == w.queue[0].End {
			w.queue = w.queue[1:]
		}
		if !w.done.has(task) && !slices.Contains(w.running, task) {
			start, w.running = append(start, task), append(w.running, task)
		}
	}
	if c := w.beginReport(now); c != nil {
		calls = append(calls, c)
	}
	next = now + reportEvery
	if w.reportAt > now {
		next = w.reportAt
	}
	kind := StealAhead
	if len(w.running) < w.cores {
		kind = Steal
	}
	for _, t := range []*thief{&w.near, &w.far} {
		switch {
		case len(w.queue) > 0 || w.leader == 0 || t.call != nil || len(t.victims) == 0:
		case now < t.at:
			next = min(next, t.at)
		default:
			t.call = &Call{t.victims[w.rand.IntN(len(t.victims))], Message{Kind: kind, From: w.me}}
			calls = append(calls, t.call)
		}
	}
	return start, calls, next
}

// beginReport returns the report that is due, or nil.
func (w *Worker) beginReport(now time.Duration) *Call {
	to := w.leader
	switch {
	case to != w.me:
	case len(w.far.victims) > 0:
		to = w.far.victims[0]
	case len(w.near.victims) > 0:
		to = w.near.victims[0]
	default:
		to = 0
	}
	if to != w.reportTo {
		w.reportTo, w.reported, w.report, w.reportAt = to, 0, nil, now
	}
	if to == 0 || w.report != nil || now < w.reportAt {
		return nil
	}
	m := Message{Report, w.me, w.holds(now), w.results[w.reported:]}
	if len(m.Results) > maxResults {
		m = Message{ReportPart, w.me, nil, m.Results[:maxResults]}
	}
	w.report, w.reportAt = &Call{to, m}, now+reportEvery
	return w.report
}

// holds returns the tasks that this worker answers for.
func (w *Worker) holds(now time.Duration) []Range {
	held := slices.Clone(w.queue)
	for _, task := range w.running {
		held = append(held, Range{task, task + 1})
	}
	w.loans = slices.DeleteFunc(w.loans, func(l loan) bool { return now >= l.until })
	for _, l := range w.loans {
		held = append(held, l.Range)
	}
	return held
}

// audit takes the tasks that are neither done nor held, when it knows all members and they have reported anew.
func (w *Worker) audit(now time.Duration) {
	others := len(w.near.victims) + len(w.far.victims)
	if w.caller > w.told || len(w.held) < others || others == 0 && len(w.queue) > 0 {
		return
	}
	held := append(w.holds(now), Range{w.tasks, w.tasks})
	for _, id := range slices.Concat(w.near.victims, w.far.victims) {
		ranges, ok := w.held[id]
		if !ok {
			return
		}
		held = append(held, ranges...)
	}
	clear(w.held)
	missing := w.missing(held)
	w.doubts++
	if len(missing) == 0 || w.doubts >= maxDoubts || count(held) <= fewTasks*(others+1) {
		w.queue, w.doubts = append(w.queue, missing...), 0
	}
}

// missing returns the tasks before the last of some ranges that are in none, and not done.
func (w *Worker) missing(held []Range) (missing []Range) {
	slices.SortFunc(held, func(a, b Range) int { return a.First - b.First })
	task := 0
	for _, r := range held {
		for task = w.done.firstMissing(task); task < r.First; task = w.done.firstMissing(task + 1) {
			if n := len(missing); n > 0 && missing[n-1].End == task {
				missing[n-1].End++
			} else {
				missing = append(missing, Range{task, task + 1})
			}
		}
		task = max(task, r.End)
	}
	return missing
}
