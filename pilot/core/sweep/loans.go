package sweep

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	// stockBeats is the work that a borrower asks for, in heartbeat intervals. It is small, so that a lender keeps
	// its place in its batch queue until its last tasks are about to start.
	stockBeats = 6
	// loanBeats is how long a lender waits for a silent borrower after the timeout of the borrower's site. It allows for
	// the borrower's last successor.
	loanBeats = 12
	// freshBeats is how long a message from a partner counts as recent.
	freshBeats = 2

	// minAskInterval leaves time for the answer, because each request voids the previous one.
	minAskInterval = 500 * time.Millisecond

	maxLentRanges = wire.MaxTaskSet / 8 // always fits in a [wire.TaskSet]
)

// Loans is the part of a manager's [Dispatcher] that exchanges tasks with the managers of other sites, its partners.
//
//	borrower ── Borrow: all its borrowed tasks, its load, the number that it wants ──> lender
//	         <─ Lend: tasks that would start sooner at the borrower ──────────────────
//
// A task remains the responsibility of the site that has it in its partition, and is never lent on. The borrower
// repeats Borrow, and accepts only the answer to the latest one. The lender can therefore take back each task that
// the next Borrow does not list, whether the answer was lost, the borrower has returned the task, or its successor
// does not know of it. A lender's successor learns of the loans from the same list. If a borrower stays silent for
// longer than its site's timeout, the lender takes back the unfinished tasks.
//
// Only task indices move. Results remain at the site that has produced them.
type Loans struct {
	*state
	dispatcher *Dispatcher
	partners   []*partner
	own        pending // the tasks of this site's partition

	askedAt  mono.Instant // when the latest Borrow was sent, which is also its Seq; 0 before the first
	asked    int          // index of the partner that was last asked for tasks
	want     int          // the number of tasks that its answer may lend; 0 once the answer has arrived
	served   bool         // its answer has lent some
	returned bool         // tasks were returned since the latest Borrow

	owed      int          // tasks that a partner has asked for and should get, but that pilots have prefetched
	owedUntil mono.Instant // when that request expires
}

// A partner is the state of the loans between this manager and one other site.
type partner struct {
	wire.Partner
	manager wire.NodeID  // the node that has last answered a Borrow
	heardAt mono.Instant // when it did so; 0 if none has
	more    bool         // see [wire.Lend]

	borrowed pending // the tasks that this manager has from the partner
	lent     pending // the tasks that the partner has from this manager

	borrower  wire.NodeID  // the sender of the partner's latest Borrow
	seq       uint64       // its Seq
	renewedAt mono.Instant // when it arrived
	open      []wire.Range // includes the unfinished tasks in lent
}

func newLoans(d *Dispatcher) *Loans {
	l := &Loans{state: d.state, dispatcher: d}
	if len(d.spec.Partners) == 0 {
		return l
	}

	l.own = newPending(len(d.tasks))
	for i := range d.wait.all {
		l.own.add(i)
	}
	for _, p := range d.spec.Partners {
		l.partners = append(l.partners, &partner{
			Partner:  p,
			manager:  p.Managers[0],
			borrowed: newPending(len(d.tasks)),
			lent:     newPending(len(d.tasks)),
		})
	}
	return l
}

// Lending reports whether other sites have tasks of this site's partition.
func (l *Loans) Lending() bool {
	return slices.ContainsFunc(l.partners, func(p *partner) bool { return p.lent.n > 0 })
}

// partnerAt returns the partner at a site, or nil if the launcher has not named that site.
func (l *Loans) partnerAt(site string) *partner {
	for _, p := range l.partners {
		if p.Site == site {
			return p
		}
	}
	return nil
}

// beats returns the length of n heartbeat intervals. No interval counts as shorter than that between two requests.
func (l *Loans) beats(n int) time.Duration {
	return time.Duration(n) * max(l.spec.Beat, minAskInterval)
}

// askInterval returns the time between two requests of a borrower that is running out of tasks. Several fit into
// unusedPause, after which the borrower releases its idle workers.
func (l *Loans) askInterval() time.Duration { return max(l.spec.Beat/4, minAskInterval) }

// tick takes tasks back from silent borrowers, and sends a Borrow to each partner if that is due. It returns the time
// of the next call, or 0.
func (l *Loans) tick(now mono.Instant, fx *Effects) mono.Instant {
	unknownLoans := l.askedAt == 0 && l.dispatcher.Takeover.InRollCall() // pilots may yet report borrowed tasks
	if len(l.partners) == 0 || unknownLoans {
		return 0
	}

	for _, p := range l.partners {
		// Without the site's timeout, running tasks would start again after a short outage, or before a pilot has
		// succeeded the borrower's dead hub. See TestLenderTakesTasksBack.
		if now < p.renewedAt.Add(p.Timeout).Add(l.beats(loanBeats)) {
			continue
		}
		for _, r := range p.open {
			l.each(r, func(i uint32) { l.takeBack(p, i) })
		}
		p.open = nil
	}

	load := l.load(l.offers)
	want := l.shortage(load)
	interval := l.beats(1)
	starving := want > 0 && l.slots > 0
	if starving || l.returned {
		interval = l.askInterval()
	}
	if l.askedAt == 0 || now >= l.askedAt.Add(interval) {
		l.ask(now, load, want, fx)
	}
	return l.askedAt.Add(interval)
}

// load returns the load of this site. The function workers counts the workers of a pilot.
func (l *Loans) load(workers func(*pilot) int) wire.Load {
	n := 0
	for _, p := range l.pilots {
		n += workers(p)
	}
	return wire.Load{
		Workers: uint32(min(n, wire.MaxRanks)),
		Tasks:   uint32(l.Unanswered()),
		Took:    min(l.dispatcher.took, wire.MaxTime),
	}
}

// works returns the number of workers of p that can start tasks now.
func (l *Loans) works(p *pilot) int {
	if !l.dispatcher.canRun(p) {
		return 0
	}
	return p.slots
}

// offers returns the number of workers of p for which this site borrows tasks. A host whose latest task has failed
// gets none, because a broken host would fail the tasks of all sites. A pilot outside a batch job stays when its
// workers are released, and can start them again.
func (l *Loans) offers(p *pilot) int {
	unavailable := p.gone || p.silent || p.spared
	switch {
	case p.host.Streak() > 0:
		return 0
	case p.slots == 0 && !p.inBatchJob && !unavailable:
		return p.mostSlots
	}
	return l.works(p)
}

// shortage returns how many tasks this site wants to borrow. It is 0 until half of the stock is used up.
func (l *Loans) shortage(load wire.Load) int {
	isEmpty := load.Workers == 0 && load.Tasks == 0 && l.slots == 0
	switch {
	case !l.stopped.IsZero():
		return 0
	case isEmpty && l.dispatcher.Hosts.AnySucceeded():
		return 1 // the site has released its pilots, and needs a task to submit new ones
	case load.Workers == 0:
		return 0
	}

	stock := float64(load.Workers)
	if load.Took > 0 {
		stock *= float64(l.beats(stockBeats)) / float64(load.Took)
	}

	waiting := float64(load.Tasks) - float64(load.Workers)
	if waiting >= stock/2 {
		return 0
	}
	return int(min(math.Ceil(stock-waiting), wire.MaxTasks))
}

// ask sends each partner the list of borrowed tasks, and asks one of them for up to want more.
func (l *Loans) ask(now mono.Instant, load wire.Load, want int, fx *Effects) {
	all, open := l.borrowedTasks()
	if len(all) > maxLentRanges {
		want = 0 // a lender would take back the tasks that do not fit in the list
	}
	if !l.served {
		l.asked = l.nextLender()
	}

	previous := l.askedAt
	l.askedAt = max(now, 1)
	l.want = want
	l.served = false
	l.returned = false
	report := wire.Borrow{
		Job:      l.dispatcher.job,
		Seq:      uint64(l.askedAt),
		Borrowed: wire.TaskSetOf(all),
		Open:     wire.TaskSetOf(open),
		Load:     load,
	}

	for i, p := range l.partners {
		m := report
		if i == l.asked {
			m.Want = uint32(want)
		}
		p.more = false

		recipients := []wire.NodeID{p.manager}
		if p.heardAt < previous { // a successor may have taken over
			recipients = p.Managers
		}
		for _, to := range recipients {
			fx.Sends = append(fx.Sends, Send{to, &m})
		}
	}
}

// borrowedTasks returns the tasks from outside this site's partition, and the unfinished ones among them.
func (l *Loans) borrowedTasks() (all, open []wire.Range) {
	for i := range uint32(len(l.tasks)) {
		state := l.tasks[i].state
		if state == taskExcluded || l.own.has(i) {
			continue
		}
		all = appendIndex(all, i)
		if state <= taskAssigned {
			open = appendIndex(open, i)
		}
	}
	return all, open
}

// nextLender returns the index of the next partner that has tasks to lend. The partners take turns, so that this site
// does not stay idle while one of them waits for a silent pilot to return the tasks that it has promised.
func (l *Loans) nextLender() int {
	next := l.asked
	for range l.partners {
		next = (next + 1) % len(l.partners)
		if l.partners[next].more {
			break
		}
	}
	return next
}

// Lend handles the answer to a Borrow, from a node of the given site. It ignores the tasks of a late or repeated
// answer, which would run twice if the lender has taken them back.
func (l *Loans) Lend(now mono.Instant, from wire.NodeID, site string, m *wire.Lend) {
	p := l.partnerAt(site)
	if p == nil || l.askedAt == 0 || m.Seq != uint64(l.askedAt) {
		return
	}
	p.manager = from
	p.heardAt = now
	p.more = m.More
	if p != l.partners[l.asked] {
		return
	}

	for _, r := range m.Tasks.Ranges() {
		r.Count = min(r.Count, uint32(l.want))
		l.want -= int(r.Count)
		l.each(r, func(i uint32) { l.accept(p, i) })
	}
	l.want = 0
}

// accept records that p has lent task i. The task may be here already, because the sites' partitions can be of
// different ages.
func (l *Loans) accept(p *partner, i uint32) {
	if l.tasks[i].state == taskExcluded {
		if l.own.has(i) {
			return // this site has lent the task itself
		}
		l.include(i)
	}
	l.own.remove(i)
	p.borrowed.add(i)
	l.served = true
}

// Borrow handles a Borrow from a node of the given site, and answers it.
func (l *Loans) Borrow(now mono.Instant, from wire.NodeID, site string, m *wire.Borrow, fx *Effects) {
	p := l.partnerAt(site)
	if p == nil {
		return
	}
	outdated := from == p.borrower && m.Seq <= p.seq
	tooSoon := p.seq != 0 && now < p.renewedAt.Add(l.askInterval()/2) // a Borrow may list a million tasks
	if outdated || tooSoon {
		return
	}
	p.borrower = from
	p.seq = m.Seq
	p.renewedAt = now
	l.reconcile(p, m.Borrowed.Ranges())

	share := l.shareOf(m.Load)
	n := min(share, int(m.Want))
	lent := l.lend(p, n)
	moved := count(lent) + l.giveBack(now, n-count(lent))
	if moved < n {
		l.owedUntil = now.Add(l.beats(freshBeats))
		l.owed = n - moved
	}

	p.open = append(m.Open.Ranges(), lent...)
	fx.Sends = append(fx.Sends, Send{from, &wire.Lend{Job: m.Job, Seq: m.Seq, Tasks: wire.TaskSetOf(lent), More: share > moved}})
}

// reconcile makes the loans to p agree with the list of tasks that p has borrowed.
func (l *Loans) reconcile(p *partner, borrowed []wire.Range) {
	listed := newPending(len(l.tasks))
	for _, r := range borrowed {
		l.each(r, listed.add)
	}

	for i := range p.lent.all {
		if !listed.has(i) {
			l.takeBack(p, i)
		}
	}
	for i := range listed.all {
		if state := l.tasks[i].state; l.own.has(i) && (state == taskWaiting || state == taskAssigned) {
			l.exclude(i)
			p.lent.add(i)
		}
	}
}

// takeBack ends the loan of task i to p, if there is one.
func (l *Loans) takeBack(p *partner, i uint32) {
	if p.lent.has(i) && l.tasks[i].state == taskExcluded {
		l.include(i)
	}
	p.lent.remove(i)
}

// shareOf returns how many tasks should move to a site with the given load, so that both sites finish together.
func (l *Loans) shareOf(other wire.Load) int {
	here := l.load(l.works)
	switch {
	case !l.stopped.IsZero() || l.dispatcher.Takeover.InRollCall():
		return 0
	case here.Workers+other.Workers == 0 && here.Tasks > 1 && other.Tasks == 0:
		return 1 // both sites then wait in their queues, and the first to get workers borrows the rest
	case other.Workers == 0:
		return 0
	}

	notStarted := l.waiting()
	for _, p := range l.active {
		notStarted += p.waits()
	}

	// A site at which no task has ended is assumed to be as fast as the other.
	rate := float64(here.Workers) / float64(cmp.Or(here.Took, other.Took, 1))
	otherRate := float64(other.Workers) / float64(cmp.Or(other.Took, here.Took, 1))
	share := int(otherRate/(rate+otherRate)*float64(here.Tasks+other.Tasks)) - int(other.Tasks)
	return max(0, min(share, notStarted))
}

// mayMove reports whether task i waits, and has no history that another site would need: used retries, a
// checkpoint, or pilots that it may have killed.
func (l *Loans) mayMove(i uint32) bool {
	t := &l.tasks[i]
	resumes := l.spec.Checkpoints && (t.again || t.lost || t.saved)
	return t.state == taskWaiting && t.retries == 0 && !resumes && l.dispatcher.Deaths.groupSize(i) == 0
}

// lend lends up to n tasks to p, and returns them. It chooses the tasks that would start last here.
func (l *Loans) lend(p *partner, n int) (lent []wire.Range) {
	if n == 0 {
		return nil
	}
	var candidates []uint32
	for i := range l.own.all {
		if l.mayMove(i) {
			candidates = append(candidates, i)
		}
	}

	for _, i := range candidates[max(0, len(candidates)-n):] {
		if len(lent) == maxLentRanges {
			break
		}
		l.exclude(i)
		p.lent.add(i)
		lent = appendIndex(lent, i)
	}
	return lent
}

// giveBack returns up to n borrowed tasks to their lenders, which can run them or lend them again. A silent lender
// gets none, because it might never run them. giveBack returns the number of tasks.
func (l *Loans) giveBack(now mono.Instant, n int) (returned int) {
	for _, p := range l.partners {
		if returned == n || now >= p.heardAt.Add(l.beats(freshBeats)) {
			continue
		}
		for i := range p.borrowed.all {
			if returned < n && l.mayMove(i) {
				l.exclude(i)
				p.borrowed.remove(i)
				returned++
			}
		}
	}
	l.returned = l.returned || returned > 0
	return returned
}

// owes returns the number of prefetched tasks that should be recalled for a partner.
func (l *Loans) owes(now mono.Instant) int {
	if now >= l.owedUntil {
		return 0
	}
	return l.owed
}
