package sweep

import (
	"cmp"
	"slices"
	"time"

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
	maxCollecting = 64                     // limit on result bundles that are downloaded concurrently
	maxGathers    = 64                     // a pilot with this many undelivered result bundles gets no more tasks

	batchRanges  = 256
	recallRanges = 32
)

// refillTime returns the time from the end of a task until a replacement task arrives at the pilot.
func (p *pilot) refillTime() time.Duration { return cmp.Or(p.rtt, firstRTT) + tickPause }

// canRun reports whether a pilot can run tasks.
func (d *Dispatcher) canRun(p *pilot) bool {
	return p.slots > 0 && !p.silent && !p.spared && d.mayRun(p.host)
}

// waits estimates how many of the pilot's tasks have not started.
func (p *pilot) waits() int { return max(0, p.assigned-p.recalled-p.slots) }

// estimate estimates the time until no task waits, and counts the idle workers.
func (d *Dispatcher) estimate(now time.Duration) {
	d.idle, d.ahead = 0, d.wait.n
	rate := 0.0 // tasks per second
	for _, p := range d.active {
		if !d.canRun(p) {
			continue
		}
		if p.since == 0 {
			p.since = max(now, 1)
		}
		p.pace = cmp.Or(p.took, d.took)
		if p.pace == 0 && now-p.since >= trialTime {
			p.pace = now - p.since // no task has ended yet, so the elapsed time is a lower bound on a task's duration
		}
		if p.pace > 0 {
			rate += float64(p.slots) / p.pace.Seconds()
		}
		d.idle += max(0, p.slots-p.assigned)
		d.ahead += p.waits()
	}
	d.horizon = d.lease
	if rate > 0 {
		d.horizon = min(d.lease, time.Duration(float64(max(0, d.ahead-d.idle))/rate*float64(time.Second)))
	}
}

// prefetch returns how many tasks p should have in addition to one per worker. most is the target. With
// fewer than least, p would run out of tasks before more arrive.
func (d *Dispatcher) prefetch(now time.Duration, p *pilot) (most, least int) {
	long := p.pace > 50*p.refillTime()
	if p.pace == 0 || !p.host.succeeded && (len(p.host.failed) > 0 || now-p.since < trialTime) || long && d.ahead < d.slots {
		return 0, 0
	}
	n := func(t time.Duration) int { return int(float64(p.slots) * float64(t) / float64(p.pace)) }
	most = n(d.horizon)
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

// feed assigns tasks to p until it has its target number.
func (d *Dispatcher) feed(now time.Duration, p *pilot, fx *Effects) {
	if d.queueFor(p).n+len(d.Guests.overdue) == 0 || d.Takeover.InRollCall() || !d.stopped.IsZero() || len(p.gathers) >= maxGathers || !d.canRun(p) {
		return
	}
	most, least := d.prefetch(now, p)
	n := p.slots + most - p.assigned
	if n <= 0 || p.assigned >= p.slots+least && n < most/2 {
		return
	}
	d.Guests.queueBackups(now, p, min(n, p.slots))
	for n > 0 && d.queueFor(p).n > 0 && len(p.batches) < wire.MaxBatches/2 && p.ranges()+batchRanges <= wire.MaxTaskRanges/2 {
		most := n
		if d.spec.Inputs {
			most = min(n, p.slots) // small batches let the first tasks start soon
		}
		b := d.next(now, p, most)
		n -= count(b.Ranges)
		p.batches = append(p.batches, batch{Batch: b, preparing: d.spec.Inputs})
		if d.spec.Inputs {
			fx.InputRequests = append(fx.InputRequests, InputRequest{d.job, b})
		}
	}
}

func count(list []wire.Range) (n int) {
	for _, r := range list {
		n += int(r.Count)
	}
	return n
}

// next assigns up to n waiting tasks to p and returns them as a batch. All tasks of a batch have the same
// attempt number.
func (d *Dispatcher) next(now time.Duration, p *pilot, n int) wire.Batch {
	d.seq++
	b := wire.Batch{Seq: d.seq}
	from := d.queueFor(p)
	for at := uint32(0); n > 0; at++ {
		i, ok := from.next(at)
		if !ok {
			break
		}
		at = i
		t := &d.tasks[i]
		if b.Attempt == 0 {
			b.Attempt = t.newest + 1
		}
		if t.newest+1 != b.Attempt {
			continue
		}
		b.Ranges = appendIndex(b.Ranges, i)
		if len(b.Ranges) > batchRanges {
			b.Ranges = b.Ranges[:batchRanges]
			break
		}
		from.remove(i)
		t.earlier = 0
		if t.lost {
			t.earlier, t.owner = t.attempt, t.pilot
		}
		t.state, t.pilot, t.attempt, t.newest, t.recalled, t.lost, t.heldByHub = taskAssigned, p.index, b.Attempt, b.Attempt, false, false, false
		t.since = seconds(now)
		t.reserved = t.reserved || p.guest && b.Attempt >= maxGuestAttempts
		if p.guest {
			t.race = noRace
		}
		p.order = append(p.order, i)
		p.assigned++
		n--
	}
	d.Shares.assigned(p, b)
	return b
}

// recall withdraws all tasks from pilots that must not start any. It also withdraws surplus tasks when
// other pilots are running out of tasks.
func (d *Dispatcher) recall(now time.Duration) {
	need := -d.wait.n
	type victim struct {
		p    *pilot
		over int
	}
	var list []victim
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
		if !d.stopped.IsZero() || !d.canRun(p) {
			d.recallNewest(now, p, p.assigned-p.recalled)
			continue
		}
		if d.Takeover.InRollCall() {
			continue
		}
		most, least := d.prefetch(now, p)
		if has := p.assigned - p.slots; has < least || has < 0 {
			need += most - has
		}
		// A small surplus is tolerated, unless a worker is idle.
		tolerated := most / 4
		if d.idle > 0 {
			tolerated = 0
		}
		// Waiting tasks are not worth recalling if they would start before the recall completes.
		over := p.waits() - most
		if over > tolerated && time.Duration(p.waits())*cmp.Or(p.pace, time.Hour)/time.Duration(p.slots) > 2*p.refillTime() {
			list = append(list, victim{p, over})
		}
	}
	slices.SortStableFunc(list, func(a, b victim) int { return cmp.Compare(b.over, a.over) })
	for _, v := range list {
		if need <= 0 {
			break
		}
		need -= d.recallNewest(now, v.p, min(need, v.over))
	}
}

// recallNewest recalls up to n of the tasks most recently assigned to p, and returns how many it recalled.
func (d *Dispatcher) recallNewest(now time.Duration, p *pilot, n int) int {
	if n <= 0 {
		return 0
	}
	// A surplus check or reserved task is not recalled, because the pilots that lack tasks may all be guests.
	keepOwn := d.stopped.IsZero() && d.canRun(p)
	var list []uint32
	for at := len(p.order) - 1; at >= 0 && len(list) < n; at-- {
		i := p.order[at]
		if t := &d.tasks[i]; d.has(p, i) && !t.recalled && (!t.check && !t.reserved || !keepOwn) {
			list = append(list, i)
		}
	}
	taken := d.queueRecall(p, list)
	for _, i := range taken {
		d.tasks[i].recalled = true
	}
	if len(taken) > 0 {
		p.recalled += len(taken)
		p.recallDeadline = now + 2*p.refillTime() + maxBundleWait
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
