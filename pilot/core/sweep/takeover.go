package sweep

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A node that takes over a sweep first holds a roll call, in which the other nodes report their tasks and
// results. It assigns no tasks during the roll call, because it might start tasks that are already done.
const (
	rollQuiet = 2 * time.Second // a roll call ends after this long without reports
	rollMax   = time.Minute     // maximum duration of a roll call

	// rollPause is the minimum pause before nodes can trigger another roll call. Without it, a pilot whose link keeps
	// breaking would keep all others idle.
	rollPause = 5 * time.Minute

	// rollLate is how long rollMax and rollPause are waived after the first report of a site that has worked for the
	// previous launcher.
	rollLate = 15 * time.Second
)

// aloneBeats is the number of heartbeat intervals without contact after which a site's manager may have started tasks.
// It takes over after three.
const aloneBeats = 2

// maxAttempt limits the attempt numbers that nodes report, so that the next number does not overflow.
const maxAttempt = 1 << 30

// Takeover is the part of a [Dispatcher] that accepts the tasks and results of pilots that have worked for another
// primary. It believes them about any unfinished task, because a manager may have borrowed that task from another site.
// It never believes a guest, which could otherwise take any task.
type Takeover struct {
	*state
	shares  *Shares
	roll    rollCall
	unheard []string // the sites of [Spec.Earlier] from which no node has reported

	reconnecting bool         // see [Takeover.SetReconnecting]
	lateUntil    mono.Instant // until when a site that the launcher was reconnecting to may report

	heard    map[string]mono.Instant // when the launcher has last heard from each site that has managers
	hadOther bool                    // see [Takeover.hadOtherPrimary]
}

type rollCall struct {
	until  mono.Instant // when the roll call ends unless more reports arrive; 0 if none is in progress
	limit  mono.Instant
	late   mono.Instant // until when a late site may extend it beyond the limit
	absent []string     // sites that have not answered; some logins take longer than others
}

func (r *rollCall) end() mono.Instant {
	if len(r.absent) > 0 {
		return max(r.limit, r.until)
	}
	return r.until
}

// Begin records that another node has managed the sweep until now, and starts a roll call, in which
// nodes report their tasks and results. It is called on a new dispatcher.
func (tk *Takeover) Begin(now mono.Instant) {
	tk.hadOther = true
	tk.shares.WithholdGiven(now, tk.spec.Assigned)
	tk.extendRollCall(now)
	tk.roll.absent = slices.Clone(tk.spec.Earlier)
	tk.unheard = slices.Clone(tk.spec.Earlier)
}

// Woke begins the roll call of a new launcher again, if that launcher has slept before it divided the tasks. It cannot
// tell yet which tasks belong to a silent site. Without this, the first site to answer after the sleep would get the
// tasks that the others have finished. See TestRollCallAfterSleep.
func (tk *Takeover) Woke(now mono.Instant) {
	isNewLauncher := tk.hadOther && len(tk.spec.Earlier) > 0
	if !isNewLauncher || tk.shares.divided || !tk.stopped.IsZero() {
		return
	}
	tk.roll = rollCall{}
	tk.Begin(now)
}

// SetReconnecting records whether a new launcher still waits for a site of its predecessor, or for that site's pilots.
// While it does, the sweep runs only the tasks that the other sites have named as their own; see [Shares.Place]. Without
// this, a short outage of one site would make the others repeat its work. See TestTasksOfUnreachedSite.
func (tk *Takeover) SetReconnecting(some bool) { tk.reconnecting = some }

// Heard records the time of the latest message from the first manager of a site.
func (tk *Takeover) Heard(site string, at mono.Instant) {
	if last, ok := tk.heard[site]; ok && at.Sub(last) > aloneBeats*tk.spec.Beat {
		tk.hadOther = true
	}
	tk.heard[site] = at
}

// hadOtherPrimary reports whether another node may have started attempts that this dispatcher does not know.
func (tk *Takeover) hadOtherPrimary(now mono.Instant) bool {
	for _, last := range tk.heard {
		if now.Sub(last) > aloneBeats*tk.spec.Beat {
			tk.hadOther = true
		}
	}
	return tk.hadOther
}

// AwaitNoSites stops waiting for the sites that have not reported their tasks and results after a
// takeover.
func (tk *Takeover) AwaitNoSites() { tk.roll.absent = nil }

// InRollCall reports whether the dispatcher has taken over the sweep and still waits for nodes to report
// their tasks and results.
func (tk *Takeover) InRollCall() bool { return tk.roll.until != 0 || tk.spec.OnlyCollects }

// extendRollCall extends or begins the period in which nodes report their tasks and results and no tasks
// are assigned.
func (tk *Takeover) extendRollCall(now mono.Instant) {
	quiet := rollQuiet
	if !tk.spec.Manager {
		quiet *= 2 // the sites reconnect to a launcher several seconds apart
	}

	if now < tk.roll.limit {
		tk.roll.until = min(now.Add(quiet), tk.roll.limit)
	} else if tk.roll.limit == 0 || now >= tk.roll.limit.Add(rollPause) {
		tk.roll = rollCall{until: now.Add(quiet), limit: now.Add(rollMax)}
	}
	if now < tk.roll.late {
		tk.roll.until = max(tk.roll.until, min(now.Add(quiet), tk.roll.late))
	}
}

// admitLateSite allows one more roll call when the first node of a site reports. Otherwise that node would get the
// tasks that the site's other nodes are about to report.
func (tk *Takeover) admitLateSite(now mono.Instant, site string) {
	if i := slices.Index(tk.unheard, site); i >= 0 {
		tk.unheard = slices.Delete(tk.unheard, i, i+1)
		tk.roll.late = now.Add(rollLate)
	}
}

// Rejoin takes over the tasks of a node that has worked for the sweep's previous primary. It returns the node's
// term, a counter that grows each time the node's tasks are requeued, and whether the message was new. A term of 0
// means that the node gets no answer now. [Dispatcher.Meet] must be called first.
func (tk *Takeover) Rejoin(now mono.Instant, id wire.NodeID, m *wire.Rejoin) (term uint32, isNew bool) {
	p := tk.index[id]
	tk.activate(p)
	if m.Life == p.incarnation {
		return p.term, false
	}
	if m.Life < p.incarnation {
		return 0, false
	}

	if !p.guest {
		tk.admitLateSite(now, tk.sites[id])
		tk.extendRollCall(now)
	}
	tk.roll.absent = slices.DeleteFunc(tk.roll.absent, func(site string) bool { return site == tk.sites[id] })

	if len(p.gathers) > 0 { // wait until the pending downloads from this node have finished or failed
		return 0, false
	}
	had := slices.DeleteFunc(slices.Clone(p.order), func(i uint32) bool { return p.guest || !tk.has(p, i) })
	tk.lose(p)
	tk.shares.withholdBriefly(had, now.Add(rollQuiet))
	tk.loseResults(p)
	p.incarnation = m.Life
	p.known = m.Delivered
	p.delivered = m.Delivered
	p.announced = m.Delivered
	p.replay = m.Last
	p.rejoined = !p.guest
	p.obsolete = nil
	p.spares = nil // the node reports them again

	if tk.spec.Manager {
		tk.MarkDelivered(m.Done.Ranges())
	}
	for _, h := range m.Held {
		tk.each(h.Tasks, func(i uint32) { tk.hold(p, i, h.Attempt) })
	}
	tk.shares.withholdIfGiven(now, tk.sites[id], had)
	return p.term, true
}

// MarkDelivered records, on a node that stands in for the launcher, that the launcher has the results of tasks.
func (tk *Takeover) MarkDelivered(tasks []wire.Range) {
	for _, r := range tasks {
		tk.each(r, func(i uint32) {
			if t := &tk.tasks[i]; t.state == taskWaiting || t.state == taskAssigned {
				tk.release(i, nil)
				t.state = taskDone
				t.reason = wire.ExitProgram
				t.status = 0
				t.holder = 0
				tk.left--
			}
		})
	}
}

// hold assigns task i to p, which reports that it already has the task. If the task is done or p is
// a guest, it is recalled instead.
func (tk *Takeover) hold(p *pilot, i, attempt uint32) {
	t := &tk.tasks[i]
	if t.state == taskExcluded && tk.spec.Manager { // the task is borrowed, or was assigned after the partition was computed
		tk.include(i)
	}

	unfinished := t.state == taskWaiting || t.state == taskAssigned
	if !unfinished || p.guest {
		p.obsolete = append(p.obsolete, i)
		return
	}

	tk.release(i, p)
	t.state = taskAssigned
	t.pilot = p.index
	t.attempt = attempt
	t.newest = max(t.newest, min(attempt, maxAttempt))
	p.order = append(p.order, i)
	p.assigned++
}

// adopt handles the end of an attempt that the sweep's previous primary started. It reports whether the attempt is
// the result of the unfinished task, in which case it becomes the attempt that counts.
func (tk *Takeover) adopt(p *pilot, e wire.TaskEnd) bool {
	t := &tk.tasks[e.Index]
	t.newest = max(t.newest, min(e.Attempt, maxAttempt))
	switch {
	case e.Exit.OK(), e.Exit.Reason == wire.ExitLimit:
	case e.Exit.Reason != wire.ExitProgram:
		return false
	case t.retried&attemptBit(e.Attempt) != 0: // a duplicate report, from the pilot or the hub
		return false
	case int(t.retries) < tk.spec.Retries:
		t.retries++
		t.retried |= attemptBit(e.Attempt)
		return false
	}

	tk.release(e.Index, nil)
	t.pilot = p.index
	t.attempt = e.Attempt
	return true
}

func attemptBit(attempt uint32) uint16 { return 1 << (attempt % 16) }

// tick ends the roll call when its time is over, and then withholds the tasks of the sites that are still to come.
func (tk *Takeover) tick(now mono.Instant) {
	if tk.roll.until != 0 && now >= tk.roll.end() {
		tk.roll.until = 0
		tk.roll.absent = nil
	}

	if tk.reconnecting {
		tk.lateUntil = now.Add(reportBeats * tk.spec.Beat)
	}
	awaitsSite := tk.reconnecting || (now < tk.lateUntil && len(tk.unheard) > 0)
	if awaitsSite && !tk.InRollCall() {
		tk.shares.withholdUnplaced(tk.lateUntil)
	}
}
