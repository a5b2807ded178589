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

	// rollWoken is the minimum duration of a manager's roll call after a pause. It is longer than the time between two
	// searches of a hub's directories.
	rollWoken = 10 * time.Second
)

// aloneBeats is the number of heartbeat intervals without contact after which a site's manager may have started tasks.
// It takes over after three.
const aloneBeats = 2

// maxAttempt limits the attempt numbers that nodes report, so that the next number does not overflow.
const maxAttempt = 1 << 30

// Takeover is the part of a [Dispatcher] that accepts the tasks and results of pilots that have worked for another
// primary. It trusts them about any unfinished task, because a manager may have borrowed that task from another site.
// See TestResultsOfBorrowedTasks. It never trusts a guest, which could otherwise take any task, or keep the other pilots
// idle with roll calls. See TestGuestCannotClaimTasksByRejoining.
type Takeover struct {
	*state
	shares  *Shares
	roll    rollCall
	unheard []string // the sites of [Spec.Earlier] from which no node has reported

	reconnecting bool         // see [Takeover.SetReconnecting]
	reportsUntil mono.Instant // until when a site that the launcher was reconnecting to may report

	heard    map[string]mono.Instant // when the launcher has last heard from each site that has managers
	hadOther bool                    // see [Takeover.hadOtherPrimary]
}

// A rollCall is the state of the current roll call, or of the latest one.
type rollCall struct {
	until  mono.Instant // when the roll call ends unless more reports arrive; 0 if none is in progress
	limit  mono.Instant // rollMax after its start; 0 before the first roll call
	late   mono.Instant // until when a late site may extend it beyond the limit
	absent []string     // sites that have not answered; some logins take longer than others
}

// end returns when the roll call ends unless more reports arrive. It waits until its limit for a site that has not
// answered. Without this, the first site to answer a new launcher would get the tasks that the others have finished.
// See TestRollCallAfterSleep.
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
//
// A manager that was paused holds a roll call too. Its pilots may have left their results in the shared directory and
// ended, and their tasks would start again before the hub has found those results. See TestPausedHubFindsResults.
func (tk *Takeover) Woke(now mono.Instant) {
	if tk.spec.Manager {
		tk.roll = rollCall{until: now.Add(rollWoken), limit: now.Add(rollMax)}
		return
	}

	isNewLauncher := tk.hadOther && len(tk.spec.Earlier) > 0
	if !isNewLauncher {
		return
	}
	if tk.shares.divided || !tk.stopped.IsZero() {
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
	if last, ok := tk.heard[site]; ok && tk.allowsTakeover(at.Sub(last)) {
		tk.hadOther = true
	}
	tk.heard[site] = at
}

// allowsTakeover reports whether a site's manager may have started tasks during a silence of the given length.
func (tk *Takeover) allowsTakeover(silence time.Duration) bool {
	return silence > aloneBeats*tk.spec.Beat
}

// hadOtherPrimary reports whether another node may have started attempts that this dispatcher does not know. Once true,
// it remains so.
//
// Even the first attempt of a task must then ask for a checkpoint. Without this, a task that has started and lost its
// pilot while the launcher slept would start from the beginning. See TestCheckpointOfUnknownAttempt.
func (tk *Takeover) hadOtherPrimary(now mono.Instant) bool {
	for _, last := range tk.heard {
		if tk.allowsTakeover(now.Sub(last)) {
			tk.hadOther = true
		}
	}
	return tk.hadOther
}

// AwaitNoSites stops waiting for the sites that have not reported their tasks and results after a
// takeover.
func (tk *Takeover) AwaitNoSites() { tk.roll.absent = nil }

// Unheard returns the sites of the previous launcher from which no node has reported yet.
func (tk *Takeover) Unheard() []string { return tk.unheard }

// Forget removes a site without nodes from the result of [Takeover.Unheard].
func (tk *Takeover) Forget(site string) {
	tk.unheard = slices.DeleteFunc(tk.unheard, func(other string) bool { return other == site })
}

// InRollCall reports whether the dispatcher has taken over the sweep and still waits for nodes to report
// their tasks and results. A launcher that only collects results stays in its roll call, so that it starts no task.
func (tk *Takeover) InRollCall() bool { return tk.roll.until != 0 || tk.spec.OnlyCollects }

// extendRollCall waits for further reports, because one has just arrived. Up to the limit of the latest roll call, it
// extends or reopens that one. For rollPause after the limit it does nothing, and later it begins a new roll call.
// The reports of a late site extend the roll call in any case; see [Takeover.admitLateSite].
func (tk *Takeover) extendRollCall(now mono.Instant) {
	quiet := rollQuiet
	if !tk.spec.Manager {
		quiet *= 2 // the sites reconnect to a launcher several seconds apart
	}
	quietUntil := now.Add(quiet)

	roll := &tk.roll
	mayBegin := roll.limit == 0 || now >= roll.limit.Add(rollPause)
	if now < roll.limit {
		roll.until = max(roll.until, min(quietUntil, roll.limit))
	} else if mayBegin {
		*roll = rollCall{until: quietUntil, limit: now.Add(rollMax)}
	}

	if now < roll.late {
		roll.until = max(roll.until, min(quietUntil, roll.late))
	}
}

// admitLateSite allows one more roll call when the first node of a site reports. Without this, that node would get the
// tasks that the site's other nodes are about to report. See TestAttachReachesSiteLate.
func (tk *Takeover) admitLateSite(now mono.Instant, site string) {
	if i := slices.Index(tk.unheard, site); i >= 0 {
		tk.unheard = slices.Delete(tk.unheard, i, i+1)
		tk.roll.late = now.Add(rollLate)
	}
}

// SiteAnswers ends the wait for a site of the previous launcher whose hub knows of no tasks or results there.
func (tk *Takeover) SiteAnswers(now mono.Instant, site string) {
	if slices.Contains(tk.unheard, site) {
		tk.noteReport(now, site)
	}
}

// noteReport gives the other nodes of a site time to report, and then stops waiting for that site.
func (tk *Takeover) noteReport(now mono.Instant, site string) {
	tk.admitLateSite(now, site)
	tk.extendRollCall(now)
	tk.roll.absent = slices.DeleteFunc(tk.roll.absent, func(absent string) bool { return absent == site })
}

// Rejoin takes over the tasks of a node that has worked for the sweep's previous primary. It returns the node's
// term, a counter that grows each time the node's tasks are requeued, and whether the message was new. A term of 0
// means that the node gets no answer now. [Dispatcher.Meet] must be called first.
func (tk *Takeover) Rejoin(now mono.Instant, id wire.NodeID, m *wire.Rejoin) (term uint32, isNew bool) {
	p := tk.index[id]
	tk.activate(p)
	if m.Life == p.incarnation { // the node repeats its message until it has the answer
		return p.term, false
	}
	if m.Life < p.incarnation { // a newer message has overtaken this one
		return 0, false
	}

	if !p.guest {
		tk.noteReport(now, tk.sites[id])
	}

	if len(p.gathers) > 0 { // wait until the pending downloads from this node have finished or failed
		return 0, false
	}

	// The message replaces what this dispatcher knew about the node. The node may have finished its earlier tasks under
	// the other primary, and reports the results only after the answer. Those tasks are therefore withheld. Without this,
	// they would start again if no roll call may begin now.
	earlierTasks := slices.DeleteFunc(slices.Clone(p.order), func(i uint32) bool { return p.guest || !tk.has(p, i) })
	tk.lose(p)
	tk.shares.withholdBriefly(earlierTasks, now.Add(rollQuiet))
	tk.loseResults(p)
	p.beginIncarnation(m)

	if tk.spec.Manager {
		tk.MarkDelivered(m.Done.Ranges())
	}
	for _, h := range m.Held {
		tk.each(h.Tasks, func(i uint32) { tk.hold(p, i, h.Attempt) })
	}
	tk.shares.withholdIfGiven(now, earlierTasks)
	return p.term, true
}

// HasReported reports whether a node has rejoined, and has reported all its tasks and results.
func (tk *Takeover) HasReported(id wire.NodeID) bool {
	p := tk.index[id]
	return p != nil && p.rejoined && p.known >= p.replay
}

// beginIncarnation prepares for the reports that follow m. The node reports all its undelivered bundles again.
func (p *pilot) beginIncarnation(m *wire.Rejoin) {
	p.incarnation = m.Life
	p.rejoined = !p.guest

	p.known = m.Delivered
	p.delivered = m.Delivered
	p.announced = m.Delivered
	p.replay = m.Last

	p.obsolete = nil
	p.spares = nil
	p.unstored = nil
}

// MarkDelivered records on a manager that the launcher has the results of tasks.
//
// A pilot deletes a result once it is delivered. Without this, a manager would run the tasks again that were delivered
// after its appointment. See TestManagerSkipsDeliveredWork.
func (tk *Takeover) MarkDelivered(tasks []wire.Range) {
	for _, r := range tasks {
		tk.each(r, tk.markDelivered)
	}
}

func (tk *Takeover) markDelivered(i uint32) {
	t := &tk.tasks[i]
	if !t.unfinished() {
		return
	}

	tk.release(i, nil)
	t.state = taskDone
	t.reason = wire.ExitProgram
	t.status = 0
	t.holder = 0
	tk.left--
}

// unfinished reports whether t waits for a pilot, or is assigned to one.
func (t *task) unfinished() bool { return t.state == taskWaiting || t.state == taskAssigned }

// hold assigns task i to p, which reports that it already has the task. If the task is done or p is
// a guest, it is recalled instead.
func (tk *Takeover) hold(p *pilot, i, attempt uint32) {
	t := &tk.tasks[i]

	// The task is borrowed, or was assigned after the partition was computed. Without this, a manager would recall it,
	// and would not renew its loan. See TestSuccessorListsLoans.
	if t.state == taskExcluded && tk.spec.Manager {
		tk.include(i)
	}

	// Without this, a pilot could make a task run again whose result is delivered. See TestDeliveredResultIsFinal.
	if !t.unfinished() || p.guest {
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

	endsTask := e.Exit.OK() || e.Exit.Reason == wire.ExitLimit
	if t.cancelled {
		endsTask = e.Exit.Reason != wire.ExitDrained
	}
	if !endsTask && !tk.countFailure(t, e) {
		return false
	}

	tk.release(e.Index, nil)
	t.pilot = p.index
	t.attempt = e.Attempt
	return true
}

// countFailure uses one of the retries of t for the unsuccessful attempt e, if the program itself has failed. It reports
// whether the failure is final, because no retry was left.
func (tk *Takeover) countFailure(t *task, e wire.TaskEnd) (final bool) {
	if e.Exit.Reason != wire.ExitProgram {
		return false
	}

	// Both the pilot and its hub may report the attempt. Without this, one failure would use two retries.
	// See TestFailuresUnderAManager.
	alreadyCounted := t.retried&attemptBit(e.Attempt) != 0
	if alreadyCounted {
		return false
	}

	if int(t.retries) >= tk.spec.Retries {
		return true
	}
	t.retries++
	t.retried |= attemptBit(e.Attempt)
	return false
}

// attemptBit returns the bit of an attempt in task.retried. Attempts that are 16 apart share a bit.
func attemptBit(attempt uint32) uint16 { return 1 << (attempt % 16) }

// tick ends the roll call when its time is over, and then withholds the tasks of the sites that are still to come.
func (tk *Takeover) tick(now mono.Instant) {
	if tk.roll.until != 0 && now >= tk.roll.end() {
		tk.roll.until = 0
		tk.roll.absent = nil
	}

	// The nodes of a site that has just been reached report only when they hear the next heartbeat.
	if tk.reconnecting {
		tk.reportsUntil = now.Add(reportBeats * tk.spec.Beat)
	}
	awaitsFirstReport := len(tk.unheard) > 0 && now < tk.reportsUntil

	awaitsSite := tk.reconnecting || awaitsFirstReport
	if awaitsSite && !tk.InRollCall() {
		tk.shares.withholdUnplaced(tk.reportsUntil)
	}
}
