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
	// borrowBeats is the work that a borrower asks for, in heartbeat intervals. It is small, so that a lender keeps
	// its place in its batch queue until its last tasks are about to start.
	borrowBeats = 6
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

	// The state of this site as a borrower.
	askedAt  mono.Instant // when the latest Borrow was sent, which is also its Seq; 0 before the first
	asked    int          // index of the partner that was last asked for tasks
	want     int          // the number of tasks that the partner's answer may lend; 0 once the answer has arrived
	gotTasks bool         // the answer has lent some tasks
	returned bool         // tasks were returned since the latest Borrow

	// The state of this site as a lender.
	owed      int          // tasks that a partner has asked for and should get, but that pilots have prefetched
	owedUntil mono.Instant // when that request expires
}

// A partner is the state of the loans between this manager and one other site.
type partner struct {
	wire.Partner

	// The state of the partner as a lender.
	borrowed pending      // the tasks that this manager has from the partner
	manager  wire.NodeID  // the node that has last answered a Borrow
	heardAt  mono.Instant // when it did so; 0 if none has
	more     bool         // its answer to the latest Borrow has offered further tasks

	// The state of the partner as a borrower.
	lent      pending      // the tasks that the partner has from this manager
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

// finished returns the lent tasks that their borrowers have finished.
func (l *Loans) finished() pending {
	done := newPending(len(l.tasks))
	for _, p := range l.partners {
		for i := range p.lent.all {
			done.add(i)
		}
	}
	for _, p := range l.partners {
		for _, r := range p.open {
			l.each(r, done.remove)
		}
	}
	return done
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
	if len(l.partners) == 0 {
		return 0
	}

	// A new manager learns in its roll call which tasks its predecessor has borrowed. Without this, its first Borrow
	// would omit them, and their lenders would take back tasks that are running here. See TestSuccessorAsksAfterRollCall.
	neverAsked := l.askedAt == 0
	if neverAsked && l.dispatcher.Takeover.InRollCall() {
		return 0
	}

	l.expireLoans(now)

	load := l.load(l.offeredWorkers)
	want := l.shortage(load)
	interval := l.beats(1)
	tasksRunLow := want > 0 && l.slots > 0
	if tasksRunLow || l.returned { // a lender learns of returned tasks only from the next Borrow
		interval = l.askInterval()
	}

	if neverAsked || now >= l.askedAt.Add(interval) {
		l.ask(now, load, want, fx)
	}
	return l.askedAt.Add(interval)
}

// expireLoans takes the unfinished tasks back from the partners that have not renewed their loans in time.
func (l *Loans) expireLoans(now mono.Instant) {
	for _, p := range l.partners {
		// Without the site's timeout, running tasks would start again after a short outage, or before a pilot has
		// succeeded the borrower's dead hub. See TestLenderTakesTasksBack.
		expiresAt := p.renewedAt.Add(p.Timeout).Add(l.beats(loanBeats))
		if now < expiresAt {
			continue
		}

		for _, r := range p.open {
			l.each(r, func(i uint32) { l.takeBack(p, i) })
		}
		p.open = nil
	}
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

// activeWorkers returns the number of workers of p that can start tasks now.
func (l *Loans) activeWorkers(p *pilot) int {
	if !l.dispatcher.canRun(p) {
		return 0
	}
	return p.slots
}

// offeredWorkers returns the number of workers of p for which this site borrows tasks.
func (l *Loans) offeredWorkers(p *pilot) int {
	// The latest task on the host has failed. Without this, a broken host would fail the tasks of all sites.
	if p.host.Streak() > 0 {
		return 0
	}

	// A pilot outside a batch job stays when its workers are released, and can start them again.
	staysIdle := p.slots == 0 && !p.inBatchJob
	unavailable := p.gone || p.silent || p.spared
	if staysIdle && !unavailable {
		return p.mostSlots
	}
	return l.activeWorkers(p)
}

// shortage returns how many tasks this site wants to borrow. Its target is that the waiting tasks last for borrowBeats.
// It wants none until fewer than half of those wait.
func (l *Loans) shortage(load wire.Load) int {
	if !l.stopped.IsZero() {
		return 0
	}

	if load.Workers == 0 {
		// A site that has finished its tasks has released its pilots, and needs a task to submit new ones. Without this,
		// it could never help a site that it reaches later. See TestUnansweredBorrowerLeaves.
		hasReleasedPilots := load.Tasks == 0 && l.slots == 0
		if hasReleasedPilots && l.dispatcher.Hosts.AnySucceeded() {
			return 1
		}
		return 0
	}

	target := float64(load.Workers) // one task for each worker, until the duration of a task is known
	if load.Took > 0 {
		target *= float64(l.beats(borrowBeats)) / float64(load.Took)
	}

	waiting := float64(load.Tasks) - float64(load.Workers) // negative if workers are idle
	if waiting >= target/2 {
		return 0
	}
	return int(min(math.Ceil(target-waiting), wire.MaxTasks))
}

// ask sends each partner the list of borrowed tasks, and asks one of them for up to want more.
func (l *Loans) ask(now mono.Instant, load wire.Load, want int, fx *Effects) {
	all, open := l.borrowedTasks()
	if len(all) > maxLentRanges {
		want = 0 // a lender would take back the tasks that do not fit in the list
	}
	if !l.gotTasks { // a partner that has lent tasks is asked again
		l.asked = l.nextLender()
	}

	previousAskedAt := l.askedAt
	l.askedAt = max(now, 1)
	l.want = want
	l.gotTasks = false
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
		missedAnswer := p.heardAt < previousAskedAt
		if missedAnswer { // a successor may have taken over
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
		t := &l.tasks[i]
		if t.state == taskExcluded || l.own.has(i) {
			continue
		}
		all = appendIndex(all, i)
		if t.unfinished() {
			open = appendIndex(open, i)
		}
	}
	return all, open
}

// nextLender returns the index of the next partner that has tasks to lend. The partners take turns, so that this site
// does not stay idle while one of them waits for a silent pilot to return the tasks that it has promised. If no partner has
// offered tasks, nextLender returns the one that was asked last.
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

// Lend handles the answer to a Borrow, from a node of the given site. It accepts tasks only from the partner that was
// asked for some, only once, and no more than were wanted. See TestHostileLender.
func (l *Loans) Lend(now mono.Instant, from wire.NodeID, site string, m *wire.Lend) {
	p := l.partnerAt(site)
	if p == nil {
		return
	}

	// The latest Borrow did not list the tasks of a late answer, so the lender takes them back. Without this, they would
	// run at both sites. See TestHostileLender.
	answersLatest := l.askedAt != 0 && m.Seq == uint64(l.askedAt)
	if !answersLatest {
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
	l.gotTasks = true
}

// Borrow handles a Borrow from a node of the given site. It renews that site's loans, and answers with further tasks if
// they would start sooner there.
func (l *Loans) Borrow(now mono.Instant, from wire.NodeID, site string, m *wire.Borrow, fx *Effects) {
	p := l.partnerAt(site)
	if p == nil {
		return
	}

	// An older message lacks the latest loans. Without this, the lender would take back tasks that the borrower has.
	// See TestLenderIgnoresOutdatedBorrow.
	outdated := from == p.borrower && m.Seq <= p.seq
	if outdated {
		return
	}

	// The rate is limited, because a Borrow may list a million tasks.
	tooSoon := p.seq != 0 && now < p.renewedAt.Add(l.askInterval()/2)
	if tooSoon {
		return
	}

	p.borrower = from
	p.seq = m.Seq
	p.renewedAt = now
	l.reconcile(p, m.Borrowed.Ranges())

	// This site lends its own tasks first. Borrowed tasks are never lent on, so it returns those to their lenders, from
	// which the partner can get them. See TestBorrowerReturnsTasks.
	share := l.shareOf(m.Load)
	due := min(share, int(m.Want))
	lent := l.lend(p, due)
	returned := l.giveBack(now, due-count(lent))
	moved := count(lent) + returned

	// The pilots may have prefetched the other tasks. They are recalled for the next Borrow. Without this, a slow site
	// would keep them while the partner is idle. See TestLenderRecallsTasks.
	if moved < due {
		l.owedUntil = now.Add(l.beats(freshBeats))
		l.owed = due - moved
	}

	p.open = append(m.Open.Ranges(), lent...)
	answer := &wire.Lend{Job: m.Job, Seq: m.Seq, Tasks: wire.TaskSetOf(lent), More: share > moved}
	fx.Sends = append(fx.Sends, Send{from, answer})
}

// reconcile makes the loans to p agree with the list of tasks that p has borrowed.
func (l *Loans) reconcile(p *partner, borrowed []wire.Range) {
	listed := newPending(len(l.tasks))
	for _, r := range borrowed {
		l.each(r, listed.add)
	}

	// The borrower has returned these tasks, or has never got the answer that lent them. Without this, no site would run
	// them. See TestLenderTakesTasksBack.
	for i := range p.lent.all {
		if !listed.has(i) {
			l.takeBack(p, i)
		}
	}

	// An earlier manager of this site has lent these tasks, or their loan has expired. Without this, both sites would run
	// them. See TestLenderTakesTasksBack.
	for i := range listed.all {
		if l.own.has(i) && l.tasks[i].unfinished() {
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
// Tasks that have started do not move. See TestLenderKeepsWhatItStartsSooner.
func (l *Loans) shareOf(other wire.Load) int {
	if !l.stopped.IsZero() || l.dispatcher.Takeover.InRollCall() {
		return 0
	}

	here := l.load(l.activeWorkers)
	if other.Workers == 0 {
		// If neither site has workers, the other site gets one task, so that it submits pilots too. The first site to get
		// workers borrows the rest. This site keeps its last task, because it would otherwise lose its place in its queue.
		// See TestQueuedLenderKeepsLastTask.
		queuedWithSurplus := here.Workers == 0 && here.Tasks > 1
		if queuedWithSurplus && other.Tasks == 0 {
			return 1
		}
		return 0
	}

	notStarted := l.waiting()
	for _, p := range l.active {
		notStarted += p.waits()
	}

	// The tasks of both sites are divided in proportion to the sites' rates. A site at which no task has ended is assumed
	// to be as fast as the other.
	rate := float64(here.Workers) / float64(cmp.Or(here.Took, other.Took, 1))
	otherRate := float64(other.Workers) / float64(cmp.Or(other.Took, here.Took, 1))
	otherShare := int(otherRate / (rate + otherRate) * float64(here.Tasks+other.Tasks))
	lacking := otherShare - int(other.Tasks)
	return max(0, min(lacking, notStarted))
}

// mayMove reports whether task i waits, and has no history that another site would need: used retries, a
// checkpoint, or pilots that it may have killed.
func (l *Loans) mayMove(i uint32) bool {
	t := &l.tasks[i]
	isWaiting := t.state == taskWaiting && !t.cancelled
	if !isWaiting || t.retries != 0 {
		return false
	}

	mayHaveRun := t.again || t.lost || t.saved
	if l.spec.Checkpoints && mayHaveRun {
		return false
	}

	mayKillPilots := l.dispatcher.Deaths.groupSize(i) != 0
	return !mayKillPilots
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

	last := candidates[max(0, len(candidates)-n):]
	for _, i := range last {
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
		lenderIsSilent := now >= p.heardAt.Add(l.beats(freshBeats))
		if returned == n || lenderIsSilent {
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

	if returned > 0 {
		l.returned = true
	}
	return returned
}

// owes returns the number of prefetched tasks that should be recalled for a partner.
func (l *Loans) owes(now mono.Instant) int {
	if now >= l.owedUntil {
		return 0
	}
	return l.owed
}
