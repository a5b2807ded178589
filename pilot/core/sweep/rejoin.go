package sweep

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A node that takes over a sweep first holds a roll call, in which the other nodes report their tasks and
// results. It assigns no tasks during the roll call, because it might start tasks that are already done.
const (
	rollQuiet = 2 * time.Second // a roll call ends after this long without reports
	rollMax   = time.Minute     // maximum duration of a roll call
	rollPause = 5 * time.Minute // minimum pause before nodes can trigger another roll call
)

// maxAttempt limits the attempt numbers that nodes report, so that the next number does not overflow.
const maxAttempt = 1 << 30

type rollCall struct {
	until  time.Duration // when the roll call ends unless more reports arrive; 0 if none is in progress
	limit  time.Duration
	absent []string // sites that have not answered; some logins take longer than others
}

func (r *rollCall) end() time.Duration {
	if len(r.absent) > 0 {
		return r.limit
	}
	return r.until
}

// TakeOver records that another node has managed the sweep until now, and starts a roll call, in which
// nodes report their tasks and results. It is called on a new dispatcher.
func (d *Dispatcher) TakeOver(now time.Duration) {
	d.successor = true
	d.extendRollCall(now)
	d.roll.absent = slices.Clone(d.spec.Earlier)
}

// AwaitNoSites stops waiting for the sites that have not reported their tasks and results after a
// takeover.
func (d *Dispatcher) AwaitNoSites() { d.roll.absent = nil }

// InRollCall reports whether the dispatcher has taken over the sweep and still waits for nodes to report
// their tasks and results.
func (d *Dispatcher) InRollCall() bool { return d.roll.until != 0 }

// Gathering reports whether results are being collected, or nodes are still reporting them after a
// takeover.
func (d *Dispatcher) Gathering() bool {
	return d.fromOwn.running+d.fromGuests.running > 0 || d.unrecorded > 0 || d.InRollCall()
}

// extendRollCall extends or begins the period in which nodes report their tasks and results and no tasks
// are assigned.
func (d *Dispatcher) extendRollCall(now time.Duration) {
	if now < d.roll.limit {
		d.roll.until = min(now+rollQuiet, d.roll.limit)
	} else if d.roll.limit == 0 || now >= d.roll.limit+rollPause {
		d.roll = rollCall{until: now + rollQuiet, limit: now + rollMax}
	}
}

// Rejoin takes over the tasks of a node that has worked for the sweep's previous managing node. It returns
// the node's term, a counter that grows each time the node's tasks are requeued, and whether the message
// was new. A term of 0 means that the node gets no answer now.
func (d *Dispatcher) Rejoin(now time.Duration, id wire.NodeID, host string, m *wire.Rejoin) (term uint32, isNew bool) {
	p := d.index[id]
	if p == nil {
		p = d.add(id, d.hostOf(host))
	}
	d.activate(p)
	if m.Life == p.incarnation {
		return p.term, false
	}
	if m.Life < p.incarnation {
		return 0, false
	}
	if !p.guest {
		d.extendRollCall(now)
	}
	d.roll.absent = slices.DeleteFunc(d.roll.absent, func(site string) bool { return site == d.sites[id] })
	if len(p.gathers) > 0 { // wait until the pending downloads from this node have finished or failed
		return 0, false
	}
	d.Lost(id)
	p.incarnation, p.known, p.delivered, p.announced, p.replay = m.Life, m.Delivered, m.Delivered, m.Delivered, m.Last
	p.rejoined, p.obsolete = !p.guest, nil
	if d.spec.Manager {
		for _, r := range m.Done.Ranges() {
			d.each(r, d.markDelivered)
		}
	}
	for _, h := range m.Held {
		d.each(h.Tasks, func(i uint32) { d.hold(p, i, h.Attempt) })
	}
	return p.term, true
}

// each calls f for each task in r that exists in the table.
func (d *Dispatcher) each(r wire.Range, f func(i uint32)) {
	for i := r.First; i < min(r.First+r.Count, uint32(len(d.tasks))); i++ {
		f(i)
	}
}

// markDelivered records, on a node that stands in for the launcher, that the launcher has the result of
// task i.
func (d *Dispatcher) markDelivered(i uint32) {
	if t := &d.tasks[i]; t.state == taskWaiting || t.state == taskAssigned {
		d.release(i, nil)
		t.state, t.reason, t.status, t.holder = taskDone, wire.ExitProgram, 0, 0
		d.left--
	}
}

// hold assigns task i to p, which reports that it already has the task. If the task is done or cannot
// belong to p, it is recalled instead.
func (d *Dispatcher) hold(p *pilot, i, attempt uint32) {
	t := &d.tasks[i]
	if t.state == taskExcluded && d.spec.Manager { // the launcher assigned the task after it computed this site's share
		d.queue(i)
		d.left++
	}
	if t.state != taskWaiting && t.state != taskAssigned || !d.mayHave(p, t) {
		p.obsolete = append(p.obsolete, i)
		return
	}
	d.release(i, p)
	t.state, t.pilot, t.attempt, t.newest = taskAssigned, p.index, attempt, max(t.newest, min(attempt, maxAttempt))
	p.order = append(p.order, i)
	p.assigned++
}

// release unassigns the unfinished task i. The caller sets its next state. The task's pilot gets a recall,
// unless that pilot is newOwner.
func (d *Dispatcher) release(i uint32, newOwner *pilot) {
	t := &d.tasks[i]
	if t.state == taskAssigned {
		p := d.pilots[t.pilot]
		p.assigned--
		if t.recalled && p.recalled > 0 {
			p.recalled--
		}
		if p != newOwner {
			p.obsolete = append(p.obsolete, i)
		}
	}
	d.queueOf(i).remove(i)
	t.state, t.earlier, t.recalled, t.lost, t.heldByHub = taskWaiting, 0, false, false, false
}

// adopt handles the end of an attempt that the sweep's previous managing node started. It reports whether
// the attempt is the result of the unfinished task, in which case it becomes the attempt that counts.
func (d *Dispatcher) adopt(p *pilot, e wire.TaskEnd) bool {
	t := &d.tasks[e.Index]
	t.newest = max(t.newest, min(e.Attempt, maxAttempt))
	switch {
	case e.Exit.OK(), e.Exit.Reason == wire.ExitLimit:
	case e.Exit.Reason != wire.ExitProgram:
		return false
	case t.retried&attemptBit(e.Attempt) != 0: // a duplicate report, from the pilot or the hub
		return false
	case int(t.retries) < d.spec.Retries:
		t.retries++
		t.retried |= attemptBit(e.Attempt)
		return false
	}
	d.release(e.Index, nil)
	t.pilot, t.attempt = p.index, e.Attempt
	return true
}

func attemptBit(attempt uint32) uint16 { return 1 << (attempt % 16) }

// setHolder records, on a node that stands in for the launcher, that p stores the result of t.
func (t *task) setHolder(p *pilot) { t.holder, p.holds = p.index+1, true }

// loseResults requeues the tasks whose results were stored only on the lost node p. It applies only on a
// node that stands in for the launcher.
func (d *Dispatcher) loseResults(p *pilot) {
	if !p.holds {
		return
	}
	p.holds = false
	for i := range uint32(len(d.tasks)) {
		if t := &d.tasks[i]; t.state == taskDone && t.holder == p.index+1 {
			d.uncountFailure(i)
			d.queue(i)
			d.left++
		}
	}
}
