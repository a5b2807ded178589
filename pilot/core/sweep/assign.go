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

	inputBatchTime = 100 * time.Millisecond // the work in a batch of short tasks that have input files
	maxInputBatch  = 256                    // limit on the tasks in such a batch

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

		d.estimatePace(now, p)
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

	// A shorter horizon turns prefetched tasks into a surplus, which is recalled and lent. See TestLenderRecallsTasks.
	if d.Loans.owes(now) > 0 {
		d.horizon = min(d.horizon, d.Loans.beats(borrowBeats))
	}
}

// estimatePace updates the assumed duration of a task on p.
func (d *Dispatcher) estimatePace(now mono.Instant, p *pilot) {
	if p.since == 0 {
		p.since = max(now, 1)
	}
	elapsed := now.Sub(p.since)

	p.pace = cmp.Or(p.took, d.took)
	if p.pace == 0 && elapsed >= trialTime {
		p.pace = elapsed // no task has ended yet, so the elapsed time is a lower bound on a task's duration
	}

	// The running tasks may hang, or be much longer than the earlier ones. The pace therefore grows while a report is
	// overdue. Without this, the prefetched tasks would wait behind them. See TestTasksLeaveHangingHost.
	if p.pace > 0 && p.waits() > 0 {
		reportDue := p.activeAt.Add(BundleWait(elapsed)).Add(p.refillTime())
		p.pace = max(p.pace, now.Sub(reportDue))
		d.wakeAt(now, max(reportDue, now).Add(max(p.pace, p.refillTime())))
	}
}

// prefetch returns how many tasks p should have in addition to one per worker. most is the target. With
// fewer than least, p would run out of tasks before more arrive.
func (d *Dispatcher) prefetch(now mono.Instant, p *pilot) (most, least int) {
	if p.pace == 0 || p.onTrial(now) {
		return 0, 0
	}

	// The last long tasks stay with the dispatcher, and go to the first worker that becomes free.
	long := p.pace > 50*p.refillTime()
	fewTasksLeft := d.ahead < d.slots
	if long && fewTasksLeft {
		return 0, 0
	}

	untilRefill := p.tasksIn(p.refillTime() + maxBundleWait)

	most = p.tasksIn(d.horizon)
	if p.life.limited() {
		most = min(most, max(0, p.tasksIn(d.timing.lastStart(p).Sub(now))))
	}
	if p.paid { // the other tasks remain available for the shares of sites that cost nothing
		most = min(most, p.tasksIn(paidPrefetch))
	}
	if d.spec.Inputs {
		most = min(most, 4*p.slots+untilRefill) // prefetch less, as input files must be transferred
	}

	least = untilRefill
	if !long {
		least = max(least+1, p.slots)
	}
	if p.guest { // a guest prefetches only to avoid round trips, because its tasks would become overdue
		most = min(most, 2*least)
	}
	return most, min(least, most)
}

// onTrial reports whether the host of p may be broken: no task has succeeded there, and either one has failed or the
// pilot is new.
func (p *pilot) onTrial(now mono.Instant) bool {
	if p.host.Proven() {
		return false
	}
	return p.host.Streak() > 0 || now.Sub(p.since) < trialTime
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
	dispatching := !d.Takeover.InRollCall() && d.stopped.IsZero()
	if !hasWork || !dispatching {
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
	lacking := p.slots + most - p.load() // negative if p has a surplus
	runsLow := p.load() < p.slots+least || lacking >= most/2
	if lacking > 0 && runsLow {
		d.Guests.queueBackups(now, p, min(lacking, p.slots))
		d.assign(now, p, lacking, d.Hosts.opening.samples(), fx)
		return
	}

	// Tasks that run again do not wait until the pilot needs more, which may take hours.
	awaitsRecall := now < p.recallDeadline
	if most > 0 && !awaitsRecall {
		d.assignFrom(now, p, &d.again, min(p.slots, lacking+p.slots), false, fx)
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
	for assigned < n && from.n > 0 && p.hasRoomForBatch() {
		most := n - assigned
		if d.spec.Inputs {
			most = min(most, p.inputBatch())
		}
		b := d.next(now, p, from, most, sample)
		if len(b.Ranges) == 0 {
			break
		}

		d.reportMissing(b, fx)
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

// inputBatch returns the largest number of tasks in a batch that has input files. No task starts before the files of its
// whole batch have arrived, so batches are small. But each costs a download, and only a few may await an acknowledgement.
// Short tasks would be slowed down by that, and so get a batch for each inputBatchTime. See TestBatchesWithInputs.
func (p *pilot) inputBatch() int {
	if p.pace == 0 {
		return p.slots
	}
	return max(p.slots, min(p.tasksIn(inputBatchTime), maxInputBatch))
}

// tasksIn estimates how many tasks p runs in the given time. Its pace must be known.
func (p *pilot) tasksIn(t time.Duration) int {
	return int(float64(p.slots) * float64(t) / float64(p.pace))
}

// hasRoomForBatch reports whether another batch of tasks fits into the message with the pilot's unacknowledged batches.
// Tasks may fill only half of that message, whereas recalls may fill all of it.
func (p *pilot) hasRoomForBatch() bool {
	return len(p.batches) < wire.MaxBatches/2 && p.ranges()+batchRanges <= wire.MaxTaskRanges/2
}

// count returns the number of tasks in a list of ranges.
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
	for i, ok := from.skip(0, first); ok; i, ok = from.skip(i+1, gap) {
		if n <= 0 || passedOver >= maxPassedOver {
			break
		}

		t := &d.tasks[i]
		needsOtherBatch := b.Attempt != 0 && t.newest+1 != b.Attempt
		if needsOtherBatch {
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

	if !d.Deaths.allows(p, i) {
		return false
	}
	if d.avoids(p, i) && !d.hasWaitedEnough(now, p, i) {
		return false
	}
	return d.hasTimeFor(now, p, i)
}

// hasTimeFor reports whether the wall time of p lets it take task i. It matters only if the end of a pilot has already
// interrupted that task.
func (d *Dispatcher) hasTimeFor(now mono.Instant, p *pilot, i uint32) bool {
	overrun, wasCutOff := d.timing.overruns[i]
	if !wasCutOff || !p.life.limited() {
		return true
	}
	if p.load() >= p.slots { // the task would not start now
		return false
	}
	if p.life.lasts(now, overrun.needs()) {
		return true
	}

	// No pilot of this site will have more time than a fresh one. It tries the task, unless another site has enough time.
	// Without this, a task that is too long for every pilot would wait for ever. See TestTaskOutlastsPilots.
	return p.life.fresh(now) && !d.lastsElsewhere(now, p, i)
}

// avoids reports whether task i has failed, and another host than that of p should run it.
// See TestRetryMovesToAnotherHost.
func (d *Dispatcher) avoids(p *pilot, i uint32) bool {
	h := p.host.Host
	if !d.judge.Avoids(h, i) {
		return false
	}

	// A task that was killed has not failed by itself. Without this, it would wait for a busy host although its own has an
	// idle slot. See TestVanishedTaskTakesIdleSlot, and [Deaths.needsOtherHost] for repeated deaths.
	wasKilled := d.Deaths.suspects[i] != nil || d.tasks[i].vanished
	if wasKilled && !d.Hosts.paused(p) {
		return false
	}

	healthy := h.Proven() && !h.Suspicious() && !h.Untrusted()
	if !healthy {
		return true
	}
	hasOtherWork := d.wait.n > 0
	if hasOtherWork || d.judge.Compares(i) {
		return true
	}

	// A healthy host does not stay idle while the others would need long for the retries.
	rounds := max(2, int(maxRetryWait/max(d.took, time.Millisecond)))
	return d.again.n <= rounds*d.judge.ReferenceWorkers(h)
}

// hasWaitedEnough reports whether an idle slot of p should take task i, although the task would prefer another host.
// Without this, a retry could wait for hours until a slot of that host is free. See TestRetryTakesIdleSlot.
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
		if !usable || d.sites[other.id] == d.sites[p.id] {
			return false
		}
		return other.life.lasts(now, needs) && !d.avoids(other, i)
	})
}

// give starts the next attempt of task i, on p.
func (d *Dispatcher) give(now mono.Instant, p *pilot, i uint32) {
	t := &d.tasks[i]
	d.Hosts.opening.assigned(p, t)
	d.Deaths.assigned(p, i)
	d.timing.assigned(now, p, i)

	t.earlier = 0
	if t.lost { // the lost attempt still counts if its pilot returns with the result first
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
		if t.attempt >= maxGuestAttempts {
			t.reserved = true
		}
		t.race = noRace
	}

	if p.assigned == 0 {
		p.activeAt = now
	}
	p.order = append(p.order, i)
	p.assigned++
}

// A surplus is a number of tasks that a pilot has prefetched beyond its target.
type surplus struct {
	pilot *pilot
	tasks int
}

// recall withdraws all tasks from pilots that must not start any. It also withdraws surplus tasks when
// other pilots or sites are running out of tasks, or pilots need some as probes.
func (d *Dispatcher) recall(now mono.Instant) {
	need := d.Loans.owes(now) - d.wait.n // tasks that pilots and partners lack, less those that wait or are being recalled
	probes := 0                          // tasks that paused hosts need as probes
	var surpluses []surplus
	var fullest *pilot // the pilot with the most waiting tasks

	for _, p := range d.active {
		if now >= p.recallDeadline {
			p.recalled = 0 // the recalled tasks had already started
		}
		need -= p.recalled
		if p.silent {
			continue
		}
		d.recallObsolete(p)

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
		if fullest == nil || p.waits() > fullest.waits() {
			fullest = p
		}

		most, least := d.prefetch(now, p)
		prefetched := p.load() - p.slots // negative if workers are idle
		if prefetched < least || prefetched < 0 {
			need += most - prefetched
		}
		if d.isWorthRecalling(p, most) {
			surpluses = append(surpluses, surplus{p, p.waits() - most})
		}
	}

	// If no task waits here, the probes come from the pilot that has the most.
	canSupplyProbes := fullest != nil && fullest.recalled == 0
	if canSupplyProbes && d.wait.n == 0 {
		d.recallTasks(now, fullest, d.newest(fullest, min(probes, fullest.waits()), false))
	}

	// Without this, a pilot that arrives late would stay idle while tasks wait at the others. See TestSmallLatePilot.
	slices.SortStableFunc(surpluses, func(a, b surplus) int { return cmp.Compare(b.tasks, a.tasks) })
	for _, s := range surpluses {
		if need <= 0 {
			break
		}
		need -= d.recallNewest(now, s.pilot, min(need, s.tasks))
	}
}

// recallObsolete recalls the tasks that p no longer needs to run. Those that do not fit in the message remain for the
// next call.
func (d *Dispatcher) recallObsolete(p *pilot) {
	if len(p.obsolete) == 0 {
		return
	}

	slices.Sort(p.obsolete)
	assignedAgain := func(i uint32) bool { return d.has(p, i) }
	p.obsolete = slices.DeleteFunc(slices.Compact(p.obsolete), assignedAgain)

	recalled := d.queueRecall(p, p.obsolete)
	p.obsolete = p.obsolete[:len(p.obsolete)-len(recalled)]
}

// isWorthRecalling reports whether p has so many more waiting tasks than its target that some should move.
func (d *Dispatcher) isWorthRecalling(p *pilot, target int) bool {
	// A small surplus is tolerated, unless a worker is idle. Without that exception, a small pilot that arrives late would
	// get no tasks. See TestSmallLatePilot.
	tolerated := target / 4
	if d.idle > 0 {
		tolerated = 0
	}
	if p.waits()-target <= tolerated {
		return false
	}

	// Waiting tasks are not worth recalling if they would start before the recall completes.
	lastStartsIn := time.Duration(p.waits()) * cmp.Or(p.pace, time.Hour) / time.Duration(p.slots)
	return lastStartsIn > 2*p.refillTime()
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
	keepReserved := d.stopped.IsZero() && d.canRun(p)
	for at := len(p.order) - 1; at >= 0 && len(list) < n; at-- {
		i := p.order[at]
		t := &d.tasks[i]
		if !d.has(p, i) || t.again != again {
			continue
		}

		kept := keepReserved && t.reserved
		if !t.recalled && !kept {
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
	if len(list) == 0 {
		return nil
	}
	messageIsFull := len(p.batches) == wire.MaxBatches || p.ranges()+recallRanges > wire.MaxTaskRanges
	if messageIsFull {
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
