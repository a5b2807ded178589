package steal

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// Timeout limits the duration of a call to another member.
const Timeout = 10 * time.Second

const (
	reportEvery = time.Second
	maxResults  = 10_000 // the most results in one report
	// loanTime is how long a victim continues to report stolen tasks as its own, because the thief's
	// report may be late.
	loanTime = 5 * time.Second
	// A task may seem to be missing only because its holder's report is late. To avoid running such a task
	// twice, the leader queues missing tasks only after maxFailedAudits audits, or when the members hold
	// at most fewTasks tasks each on average.
	maxFailedAudits = 30
	fewTasks        = 32

	// After each failed steal, the pause before the next one doubles. It starts at firstPause, and is at
	// most nearPause within a site and farPause between sites.
	firstPause = 10 * time.Millisecond
	nearPause  = 250 * time.Millisecond
	farPause   = time.Second
)

// A Call is a request to another member. Pass its outcome to [Worker.Returned].
type Call struct {
	To      ID
	Message Message
}

// A Worker makes the decisions of one member. Call [Worker.Step] after every other method that changes it.
// A Worker is not safe for concurrent use.
type Worker struct {
	me, leader   ID
	tasks, cores int
	rand         *rand.Rand
	near, far    thief

	queue   []Range
	running []int
	loans   []loan // oldest first

	results []Result // one for each task in done; append-only
	done    taskSet

	reportTo ID
	reported int // the number of results that reportTo has acknowledged
	report   *Call
	reportAt mono.Instant

	held         map[ID][]Range // the tasks of each member, from the reports since the last audit
	failedAudits int            // consecutive audits that found missing tasks
	// newestMember is the highest ID that the pool has announced, and newestCaller is the highest ID that
	// has sent a request.
	newestMember, newestCaller ID
}

// thief steals from a group of members, with one request in flight at a time.
type thief struct {
	victims  []ID // in ascending order
	call     *Call
	at       mono.Instant
	pause    time.Duration
	maxPause time.Duration
}

type loan struct {
	Range
	until mono.Instant
}

// taskSet is a set of task numbers. It is a sparse bitmap, because most workers know only a few of the
// results.
type taskSet map[int]uint64

func (s taskSet) add(task int)      { s[task/64] |= 1 << (task % 64) }
func (s taskSet) has(task int) bool { return s[task/64]>>(task%64)&1 != 0 }

// firstMissing returns the lowest number that is at least task and is not in the set.
func (s taskSet) firstMissing(task int) int {
	for ; ; task += 64 - task%64 {
		if missing := ^s[task/64] >> (task % 64); missing != 0 {
			return task + bits.TrailingZeros64(missing)
		}
	}
}

// New returns a worker that runs up to cores tasks at a time, and knows no other member yet.
func New(me ID, tasks, cores int, seed uint64) *Worker {
	return &Worker{me: me, tasks: tasks, cores: cores, rand: rand.New(rand.NewPCG(seed, uint64(me))),
		near: thief{maxPause: nearPause}, far: thief{maxPause: farPause}, done: make(taskSet), held: make(map[ID][]Range)}
}

// Add records that a member has joined or is alive again. The argument near is true if the member is at
// this worker's site.
func (w *Worker) Add(id ID, near bool) {
	w.newestMember = max(w.newestMember, id)
	t := &w.far
	if near {
		t = &w.near
	}
	if i, found := slices.BinarySearch(t.victims, id); !found && id != w.me {
		t.victims = slices.Insert(t.victims, i, id)
	}
}

// Remove records that a member has left, has died, or may be dead. The leader will run that member's tasks
// again.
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

// Elect records a new leader. It must be called for every leader that the pool has had, in order.
func (w *Worker) Elect(id ID) {
	if w.leader == 0 && id == w.me && w.tasks > 0 {
		w.queue = []Range{{0, w.tasks}}
	}
	w.leader = id
}

// Results returns the known results. They are complete when this worker is the leader and has one result
// for each task.
func (w *Worker) Results() (_ []Result, complete bool) {
	return w.results, w.leader == w.me && len(w.results) == w.tasks
}

// Finished records the result of a task that [Worker.Step] returned.
func (w *Worker) Finished(r Result) {
	w.running = slices.DeleteFunc(w.running, func(task int) bool { return task == r.Task })
	r.By = w.me
	w.record(r)
	if len(w.queue) == 0 {
		// Report now, in case this was the job's last task.
		w.reportAt = 0
		w.near.at = 0
	}
}

func (w *Worker) record(r Result) {
	if !w.done.has(r.Task) {
		w.done.add(r.Task)
		w.results = append(w.results, r)
	}
}

// Answer returns the reply to another member's request.
func (w *Worker) Answer(now mono.Instant, m Message) Message {
	w.newestCaller = max(w.newestCaller, m.From)
	for _, r := range m.Results {
		w.record(r)
	}
	waiting := count(w.queue)
	reply := Message{From: w.me}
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

// give removes n tasks from the end of the queue, records them as loans, and returns them.
func (w *Worker) give(now mono.Instant, n int) (given []Range) {
	for n > 0 {
		last := &w.queue[len(w.queue)-1]
		r := Range{max(last.First, last.End-n), last.End}
		last.End = r.First
		if last.First == last.End {
			w.queue = w.queue[:len(w.queue)-1]
		}
		n -= r.End - r.First
		given = append(given, r)
		w.loans = append(w.loans, loan{r, now.Add(loanTime)})
	}
	return given
}

// Returned records the reply to a call. The reply is nil if the call failed.
func (w *Worker) Returned(now mono.Instant, c *Call, reply *Message) {
	if reply != nil {
		w.queue = append(w.queue, reply.Ranges...)
	}
	for _, t := range []*thief{&w.near, &w.far} {
		if t.call != c {
			continue
		}
		t.pause = min(max(2*t.pause, firstPause), t.maxPause)
		if len(w.queue) > 0 {
			t.pause = 0
		}
		t.call = nil
		t.at = now.Add(t.pause)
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

// Step returns the tasks to start, the calls to make, and the time at which to call Step again.
func (w *Worker) Step(now mono.Instant) (start []int, calls []*Call, next mono.Instant) {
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
			start = append(start, task)
			w.running = append(w.running, task)
		}
	}
	if c := w.beginReport(now); c != nil {
		calls = append(calls, c)
	}
	next = now.Add(reportEvery)
	if w.reportAt > now {
		next = w.reportAt
	}
	kind := StealAhead
	if len(w.running) < w.cores {
		kind = Steal
	}
	for _, t := range []*thief{&w.near, &w.far} {
		switch {
		case len(w.queue) > 0 || w.leader == 0 || t.call != nil || len(t.victims) == 0: // there is no need to steal, nobody to ask, or a call in progress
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
func (w *Worker) beginReport(now mono.Instant) *Call {
	to := w.leader
	switch {
	case to != w.me: // report to the leader
	case len(w.far.victims) > 0:
		to = w.far.victims[0]
	case len(w.near.victims) > 0:
		to = w.near.victims[0]
	default:
		to = 0
	}
	if to != w.reportTo {
		w.reportTo = to
		w.reported = 0
		w.report = nil
		w.reportAt = now
	}
	if to == 0 || w.report != nil || now < w.reportAt {
		return nil
	}
	m := Message{Report, w.me, w.holds(now), w.results[w.reported:]}
	if len(m.Results) > maxResults {
		m = Message{ReportPart, w.me, nil, m.Results[:maxResults]}
	}
	w.report = &Call{to, m}
	w.reportAt = now.Add(reportEvery)
	return w.report
}

// holds returns the tasks that this worker is responsible for: those that are queued, running or recently
// stolen from it.
func (w *Worker) holds(now mono.Instant) []Range {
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

// audit queues the tasks that are neither done nor held. It does nothing unless this worker knows all
// members and each has reported since the last audit.
func (w *Worker) audit(now mono.Instant) {
	others := len(w.near.victims) + len(w.far.victims)
	if w.newestCaller > w.newestMember || len(w.held) < others || (others == 0 && len(w.queue) > 0) {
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
	w.failedAudits++
	if len(missing) == 0 || w.failedAudits >= maxFailedAudits || count(held) <= fewTasks*(others+1) {
		w.queue = append(w.queue, missing...)
		w.failedAudits = 0
	}
}

// missing returns the tasks that are neither done nor in a range of held. It considers only tasks below
// the start of the last range, and sorts held.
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
