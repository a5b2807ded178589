package sweep

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Each pilot prefetches its share of the waiting tasks, up to as many as it can run within the job's
// lease. Workers therefore do not wait for network round trips, and pilots continue while the launcher is
// offline overnight. If tasks are long, the last ones stay with the dispatcher, so that they go to the
// first worker that becomes free. Surplus tasks are recalled for pilots that would run out of tasks.

const (
	firstRTT      = 200 * time.Millisecond // round-trip time assumed until it is measured
	tickPause     = 50 * time.Millisecond  // longest delay between a change and the next Tick
	trialTime     = time.Minute            // a host without failures for this long may prefetch tasks
	paidPrefetch  = time.Minute            // a rented host prefetches only the work that bridges a change of the primary
	maxRetryWait  = time.Minute            // how long a retry waits for another host while its own has an idle slot
	maxCollecting = 64                     // limit on result bundles that are downloaded concurrently
	maxGathers    = 64                     // a pilot with this many undelivered result bundles gets no more tasks

	fewPilots     = 64  // up to this many pilots, hosts are reviewed after each report
	maxPassedOver = 256 // limit on the waiting tasks that are examined in vain for one batch

	batchRanges  = 256
	recallRanges = 32
)

// refillTime returns the time from the end of a task until a replacement task arrives at the pilot.
func (p *pilot) refillTime() time.Duration { return cmp.Or(p.rtt, firstRTT) + tickPause }

// canRun reports whether a pilot can run tasks other than probes.
func (d *Dispatcher) canRun(p *pilot) bool {
	return p.available() && !d.Hosts.paused(p) && !d.Hosts.withholds(p)
}

// load returns how many of the pilot's tasks have or need a worker.
func (p *pilot) load() int { return max(0, p.assigned-p.exited) }

// waits estimates how many of the pilot's tasks have not started.
func (p *pilot) waits() int { return max(0, p.load()-p.recalled-p.slots) }

// estimate estimates the time until no task waits, and counts the idle workers.
func (d *Dispatcher) estimate(now mono.Instant) {
	d.idle = 0
	d.ahead = d.wait.n
	rate := 0.0 // tasks per second
	for _, p := range d.active {
		if !d.canRun(p) || p.isolating() {
			continue
		}

		if p.since == 0 {
			p.since = max(now, 1)
		}
		p.pace = cmp.Or(p.took, d.took)
		if p.pace == 0 && now.Sub(p.since) >= trialTime {
			p.pace = now.Sub(p.since) // no task has ended yet, so the elapsed time is a lower bound on a task's duration
		}
		if p.pace > 0 && p.waits() > 0 {
			// The running tasks may hang, or be much longer than the earlier ones.
			overdue := p.activeAt.Add(BundleWait(now.Sub(p.since))).Add(p.refillTime())
			p.pace = max(p.pace, now.Sub(overdue))
			d.wakeAt(now, max(overdue, now).Add(max(p.pace, p.refillTime())))
		}

		if p.pace > 0 {
			rate += float64(p.slots) / p.pace.Seconds()
		}
		d.idle += max(0, p.slots-p.load())
		d.ahead += p.waits()
	}

	d.horizon = d.lease
	if rate > 0 {
		d.horizon = min(d.lease, time.Duration(float64(max(0, d.ahead-d.idle))/rate*float64(time.Second)))
	}
	if d.Loans.owes(now) > 0 {
		d.horizon = min(d.horizon, d.Loans.beats(stockBeats))
	}
}

// prefetch returns how many tasks p should have in addition to one per worker. most is the target. With
// fewer than least, p would run out of tasks before more arrive.
func (d *Dispatcher) prefetch(now mono.Instant, p *pilot) (most, least int) {
	long := p.pace > 50*p.refillTime()
	onTrial := !p.host.Proven() && (p.host.Streak() > 0 || now.Sub(p.since) < trialTime)
	hasEnough := long && d.ahead < d.slots
	if p.pace == 0 || onTrial || hasEnough {
		return 0, 0
	}

	n := func(t time.Duration) int { return int(float64(p.slots) * float64(t) / float64(p.pace)) }
	most = n(d.horizon)
	if p.life.limited() {
		most = min(most, max(0, n(d.timing.lastStart(p).Sub(now))))
	}
	if p.paid { // the other tasks remain available for the shares of sites that cost nothing
		most = min(most, n(paidPrefetch))
	}
	if d.spec.Inputs {
		most = min(most, 4*p.slots+n(p.refillTime()+maxBundleWait)) // prefetch less, as input files must be transferred
	}

	least = n(p.refillTime() + maxBundleWait)
	if !long {
		least = max(least+1, p.slots)
	}
	if p.guest { // a guest prefetches only to avoid round trips, because its tasks would become overdue
		most = min(most, 2*least)
	}
	return most, min(least, most)
}

// queuesFor returns the sets from which p gets tasks, in order of priority. The first is nil if p may not use it.
func (d *Dispatcher) queuesFor(p *pilot) [3]*pending {
	sets := [...]*pending{&d.reserved, &d.again, &d.wait}
	if d.Guests.distrusts(p) {
		sets[0] = nil
	}
	return sets
}

// hasTasksFor reports whether tasks wait in a set that p may use.
func (d *Dispatcher) hasTasksFor(p *pilot) bool {
	sets := d.queuesFor(p)
	return slices.ContainsFunc(sets[:], func(s *pending) bool { return s != nil && s.n > 0 })
}

// feed assigns tasks to p until it has its target number.
func (d *Dispatcher) feed(now mono.Instant, p *pilot, fx *Effects) {
	hasWork := d.hasTasksFor(p) || len(d.Guests.overdue) > 0
	if !hasWork || d.Takeover.InRollCall() || !d.stopped.IsZero() {
		return
	}
	if len(p.gathers) >= maxGathers || !p.available() {
		return
	}
	if d.timing.isLate(now, p) || d.Hosts.withholds(p) {
		return
	}

	if d.Hosts.paused(p) {
		if d.assign(now, p, d.probesDue(now, p), true, fx) > 0 {
			d.judge.Probed(now, p.host.Host)
		}
		return
	}

	most, least := d.prefetch(now, p)
	n := p.slots + most - p.load()
	runsLow := p.load() < p.slots+least || n >= most/2
	if n > 0 && runsLow {
		d.Guests.queueBackups(now, p, min(n, p.slots))
		d.assign(now, p, n, d.Hosts.opening.samples(), fx)
	} else if most > 0 && now >= p.recallDeadline {
		// Tasks that run again do not wait until the pilot needs more, which may take hours.
		d.assignFrom(now, p, &d.again, min(p.slots, n+p.slots), false, fx)
	}
}

// probesDue returns how many tasks p should get now to test its paused host.
func (d *Dispatcher) probesDue(now mono.Instant, p *pilot) int {
	if !p.available() || !d.Hosts.paused(p) {
		return 0
	}
	n, next := d.judge.Probes(now, p.host.Host)
	d.wakeAt(now, next)
	return max(0, min(n, p.slots-p.assigned))
}

// assign assigns up to n waiting tasks to p, and returns their number. If sample is set, new tasks are taken from all
// over the sweep instead of in order.
func (d *Dispatcher) assign(now mono.Instant, p *pilot, n int, sample bool, fx *Effects) (assigned int) {
	for _, from := range d.queuesFor(p) {
		if from != nil {
			assigned += d.assignFrom(now, p, from, n-assigned, sample && from == &d.wait, fx)
		}
	}
	return assigned
}

// assignFrom is like assign, for one set of tasks.
func (d *Dispatcher) assignFrom(now mono.Instant, p *pilot, from *pending, n int, sample bool, fx *Effects) (assigned int) {
	hasRoom := func() bool {
		return len(p.batches) < wire.MaxBatches/2 && p.ranges()+batchRanges <= wire.MaxTaskRanges/2
	}
	for assigned < n && from.n > 0 && hasRoom() {
		most := n - assigned
		if d.spec.Inputs {
			most = min(most, p.slots) // small batches let the first tasks start soon
		}
		b := d.next(now, p, from, most, sample)
		if len(b.Ranges) == 0 {
			break
		}

		d.seq++
		b.Seq = d.seq
		b.First = from == &d.again
		b.Resume = d.spec.Checkpoints && d.Takeover.hadOtherPrimary(now)
		assigned += count(b.Ranges)
		p.batches = append(p.batches, batch{Batch: b, preparing: d.spec.Inputs})
		if d.spec.Inputs {
			fx.InputRequests = append(fx.InputRequests, InputRequest{d.job, b})
		}
	}
	return assigned
}

func count(list []wire.Range) (n int) {
	for _, r := range list {
		n += int(r.Count)
	}
	return n
}

// next assigns up to n tasks of a set to p and returns them as a batch. All tasks of a batch have the same
// attempt number.
func (d *Dispatcher) next(now mono.Instant, p *pilot, from *pending, n int, sample bool) (b wire.Batch) {
	first := 0
	gap := 0
	if sample {
		// Steps of the golden ratio spread consecutive samples evenly, whatever the period of a grid.
		_, d.spread = math.Modf(d.spread + math.Phi)
		gap = max(0, from.n/n-1)
		first = int(d.spread * float64(gap+1))
	}

	passedOver := 0
	for i, ok := from.skip(0, first); ok && n > 0 && passedOver < maxPassedOver; i, ok = from.skip(i+1, gap) {
		t := &d.tasks[i]
		if b.Attempt != 0 && t.newest+1 != b.Attempt {
			continue
		}
		if !d.mayTake(now, p, i) {
			passedOver++
			continue
		}

		b.Attempt = t.newest + 1
		b.Ranges = appendIndex(b.Ranges, i)
		if len(b.Ranges) > batchRanges {
			b.Ranges = b.Ranges[:batchRanges]
			break
		}

		from.remove(i)
		d.give(now, p, i)
		n--
	}
	d.Shares.assigned(p, b)
	return b
}

// mayTake reports whether p may get the waiting task i.
func (d *Dispatcher) mayTake(now mono.Instant, p *pilot, i uint32) bool {
	if !d.tasks[i].again {
		return !p.isolating()
	}
	if !d.Deaths.allows(p, i) || (d.avoids(p, i) && !d.hasWaitedEnough(now, p, i)) {
		return false
	}

	o, wasCutOff := d.timing.overruns[i]
	switch {
	case !wasCutOff || !p.life.limited():
		return true
	case p.load() >= p.slots: // the task would not start now
		return false
	}
	return p.life.lasts(now, o.needs()) || (p.life.fresh(now) && !d.lastsElsewhere(now, p, i))
}

// avoids reports whether task i has failed, and another host than that of p should run it.
func (d *Dispatcher) avoids(p *pilot, i uint32) bool {
	h := p.host.Host
	wasKilled := d.Deaths.suspects[i] != nil || d.tasks[i].vanished
	switch {
	case !d.judge.Avoids(h, i):
		return false
	case wasKilled && !d.Hosts.paused(p): // see [Deaths.needsOtherHost] for repeated deaths
		return false
	case !h.Proven() || h.Suspicious() || h.Untrusted():
		return true
	case d.wait.n > 0 || d.judge.Compares(i):
		return true
	}

	// A healthy host does not stay idle while the others would need long for the retries.
	rounds := max(2, int(maxRetryWait/max(d.took, time.Millisecond)))
	return d.again.n <= rounds*d.judge.ReferenceWorkers(h)
}

// hasWaitedEnough reports whether an idle slot of p should take task i, although the task would prefer another host.
func (d *Dispatcher) hasWaitedEnough(now mono.Instant, p *pilot, i uint32) bool {
	isIdle := p.load() < p.slots && d.wait.n == 0
	needsOtherHost := d.Hosts.paused(p) || p.host.Untrusted() || d.judge.Compares(i)
	if !isIdle || needsOtherHost {
		return false
	}

	due := mono.At(time.Duration(d.tasks[i].since)*time.Second + maxRetryWait)
	d.wakeAt(now, due)
	return now >= due
}

// lastsElsewhere reports whether another site than that of p has a pilot with more time than task i has had.
func (d *Dispatcher) lastsElsewhere(now mono.Instant, p *pilot, i uint32) bool {
	needs := d.timing.overruns[i].needs()
	return slices.ContainsFunc(d.pilots, func(other *pilot) bool {
		present := other.life.start != 0 && !other.gone && !other.silent
		usable := present && !other.guest && !other.spared && !other.host.Suspicious()
		return usable && d.sites[other.id] != d.sites[p.id] && other.life.lasts(now, needs) && !d.avoids(other, i)
	})
}

// give starts the next attempt of task i, on p.
func (d *Dispatcher) give(now mono.Instant, p *pilot, i uint32) {
	t := &d.tasks[i]
	d.Hosts.opening.assigned(p, t)
	d.Deaths.assigned(p, i)
	d.timing.assigned(now, p, i)

	t.earlier = 0
	if t.lost {
		t.earlier = t.attempt
		t.owner = t.pilot
	}
	t.newest++
	t.state = taskAssigned
	t.pilot = p.index
	t.attempt = t.newest
	t.since = seconds(now.Elapsed())
	t.recalled = false
	t.lost = false
	if p.guest {
		t.reserved = t.reserved || t.attempt >= maxGuestAttempts
		t.race = noRace
	}

	if p.assigned == 0 {
		p.activeAt = now
	}
	p.order = append(p.order, i)
	p.assigned++
}

// recall withdraws all tasks from pilots that must not start any. It also withdraws surplus tasks when
// other pilots or sites are running out of tasks, or pilots need some as probes.
func (d *Dispatcher) recall(now mono.Instant) {
	need := d.Loans.owes(now) - d.wait.n

	type victim struct {
		p    *pilot
		over int
	}
	var list []victim
	var richest *pilot // the pilot with the most waiting tasks
	probes := 0

	for _, p := range d.active {
		if now >= p.recallDeadline {
			p.recalled = 0 // the recalled tasks had already started
		}
		need -= p.recalled
		if p.silent {
			continue
		}

		if len(p.obsolete) > 0 {
			slices.Sort(p.obsolete)
			p.obsolete = slices.DeleteFunc(slices.Compact(p.obsolete), func(i uint32) bool { return d.has(p, i) })
			p.obsolete = p.obsolete[:len(p.obsolete)-len(d.queueRecall(p, p.obsolete))]
		}

		unavailable := p.slots == 0 || p.spared || p.gone
		if !d.stopped.IsZero() || unavailable {
			d.recallNewest(now, p, p.assigned-p.recalled)
			continue
		}
		if !d.canRun(p) { // a probe, or the first task of a fresh pilot, may wait for its worker to start
			d.recallNewest(now, p, p.waits())
			probes += d.probesDue(now, p)
			continue
		}

		if d.Takeover.InRollCall() || p.isolating() {
			continue
		}
		if richest == nil || p.waits() > richest.waits() {
			richest = p
		}

		most, least := d.prefetch(now, p)
		if has := p.load() - p.slots; has < least || has < 0 {
			need += most - has
		}
		// A small surplus is tolerated, unless a worker is idle.
		tolerated := most / 4
		if d.idle > 0 {
			tolerated = 0
		}
		// Waiting tasks are not worth recalling if they would start before the recall completes.
		over := p.waits() - most
		waitsLong := time.Duration(p.waits())*cmp.Or(p.pace, time.Hour)/time.Duration(p.slots) > 2*p.refillTime()
		if over > tolerated && waitsLong {
			list = append(list, victim{p, over})
		}
	}

	if richest != nil && richest.recalled == 0 && d.wait.n == 0 {
		d.recallTasks(now, richest, d.newest(richest, min(probes, richest.waits()), false))
	}

	slices.SortStableFunc(list, func(a, b victim) int { return cmp.Compare(b.over, a.over) })
	for _, v := range list {
		if need <= 0 {
			break
		}
		need -= d.recallNewest(now, v.p, min(need, v.over))
	}
}

// recallNewest recalls up to n of the tasks that would start last on p, and returns how many it recalled.
func (d *Dispatcher) recallNewest(now mono.Instant, p *pilot, n int) int {
	list := d.newest(p, n, false)
	list = append(list, d.newest(p, n-len(list), true)...) // tasks that run again are at the front of the pilot's queue
	return d.recallTasks(now, p, list)
}

// newest returns up to n of the tasks most recently assigned to p that can be recalled. It selects either tasks that
// run again, or the others.
func (d *Dispatcher) newest(p *pilot, n int, again bool) (list []uint32) {
	// A surplus reserved task is not recalled, because the pilots that lack tasks may all be guests.
	keepOwn := d.stopped.IsZero() && d.canRun(p)
	for at := len(p.order) - 1; at >= 0 && len(list) < n; at-- {
		i := p.order[at]
		t := &d.tasks[i]
		kept := keepOwn && t.reserved
		recallable := !t.recalled && !kept
		if t.again == again && d.has(p, i) && recallable {
			list = append(list, i)
		}
	}
	return list
}

// recallTasks recalls the listed tasks from p, and returns how many it recalled.
func (d *Dispatcher) recallTasks(now mono.Instant, p *pilot, list []uint32) int {
	taken := d.queueRecall(p, list)
	for _, i := range taken {
		d.tasks[i].recalled = true
	}
	if len(taken) > 0 {
		p.recalled += len(taken)
		p.recallDeadline = now.Add(2 * p.refillTime()).Add(maxBundleWait)
	}
	return len(taken)
}

// queueRecall queues a recall of the tasks in list, which it sorts. If they do not fit in one message, it
// recalls only the last ones. It returns the recalled tasks.
func (d *Dispatcher) queueRecall(p *pilot, list []uint32) []uint32 {
	if len(list) == 0 || len(p.batches) == wire.MaxBatches || p.ranges()+recallRanges > wire.MaxTaskRanges {
		return nil
	}

	slices.Sort(list)
	list = slices.Compact(list) // list may contain a task twice, if the pilot was given it more than once
	var ranges []wire.Range
	for _, i := range list {
		ranges = appendIndex(ranges, i)
	}
	ranges = ranges[max(0, len(ranges)-recallRanges):]

	d.seq++
	p.batches = append(p.batches, batch{Batch: wire.Batch{Seq: d.seq, Recall: true, Ranges: ranges}})
	return list[len(list)-count(ranges):]
}

// ranges returns the number of task index ranges in the pilot's unacknowledged batches.
func (p *pilot) ranges() (n int) {
	for i := range p.batches {
		n += len(p.batches[i].Ranges)
	}
	return n
}
