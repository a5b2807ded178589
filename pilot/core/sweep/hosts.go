package sweep

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/blame"
)

const (
	// brokenTimeout is how long a pilot is probed on a host that is at fault, if it uses up an allocation or there is
	// no other host. It doubles with each exclusion, because a scheduler starts the replacement on the same idle node.
	brokenTimeout = 10 * time.Minute
	maxDoublings  = 8

	// standbyWait is how long a sweep waits for a pilot whose workers it has released, to compare a host with.
	standbyWait = 10 * time.Second
)

// Hosts is the part of a [Dispatcher] that applies the verdicts of a [blame.Judge], and decides when failures stop
// the sweep.
type Hosts struct {
	*state
	opening opening

	expected  time.Duration // see [Hosts.Expect]
	stalledAt mono.Instant  // since when the sweep needs a host that has not been tried; 0 if it does not
	waitUntil mono.Instant  // until when it waits for that host; 0 if it does not wait
	announced bool          // the user knows about the wait
}

// Expect sets how long the sweep waits for hosts that have not been tried, if tasks fail on all others. It is 0 if no
// such hosts are expected.
func (hs *Hosts) Expect(wait time.Duration) { hs.expected = wait }

// Awaiting reports whether the sweep waits for a host that has not been tried, before it gives up.
func (hs *Hosts) Awaiting() bool { return hs.waitUntil != 0 }

// AnySucceeded reports whether a task has succeeded on any host.
func (hs *Hosts) AnySucceeded() bool { return hs.opening.over }

// attemptOf describes the end e of an attempt to the judge.
func attemptOf(now mono.Instant, e *wire.TaskEnd) blame.Attempt {
	start := mono.At(cmp.Or(e.Start, now.Add(-e.Took).Elapsed()))
	return blame.Attempt{Task: e.Index, Start: start, End: start.Add(e.Took), TimedOut: e.Exit.Reason == wire.ExitLimit}
}

// succeeded records that the attempt e has succeeded on p.
func (hs *Hosts) succeeded(now mono.Instant, p *pilot, e *wire.TaskEnd) {
	hs.opening.over = true
	hs.judge.Succeeded(p.host.Host, attemptOf(now, e))
}

// failed records that the attempt e has failed on p. final is set if the task has no retries left.
func (hs *Hosts) failed(now mono.Instant, p *pilot, e *wire.TaskEnd, final bool) {
	hs.opening.failed(&hs.tasks[e.Index], final)
	if e.Exit.Why.Code == wire.ReasonOverMemory { // the limit is the same on every host
		hs.judge.Drop(e.Index)
		return
	}
	a := attemptOf(now, e)
	a.Final = final
	p.host.latest = p
	hs.judge.Failed(now, p.host.Host, a)
}

// paused reports whether p may only get probes.
func (hs *Hosts) paused(p *pilot) bool { return hs.judge.Paused(p.host.Host) }

// withholds reports whether p gets no tasks, because the sweep waits for another host.
func (hs *Hosts) withholds(p *pilot) bool { return hs.Awaiting() && p.host.Streak() > 0 }

// review carries out the judge's verdicts.
func (hs *Hosts) review(now mono.Instant, fx *Effects) {
	for _, v := range hs.judge.Review(now, hs.finishedHosts()) {
		h := hs.hosts[v.Host.Name]
		switch v.Kind {
		case blame.Compare:
			hs.repeat(h, v.Tasks, wire.ReasonCompared, fx)
		case blame.Convict:
			hs.convict(now, h, v.Tasks, fx)
		case blame.Recover:
			fx.Notices = append(fx.Notices, Notice{h.latest.id, wire.Reason{Code: wire.ReasonHostRecovered}})
		}
	}
}

// finishedHosts returns a function that reports whether a host has no tasks, and no task waits anywhere.
func (hs *Hosts) finishedHosts() func(*blame.Host) bool {
	var busy map[*blame.Host]bool
	waiting := hs.wait.n > 0
	return func(h *blame.Host) bool {
		if busy == nil && !waiting {
			busy = make(map[*blame.Host]bool)
			for _, p := range hs.active {
				busy[p.host.Host] = busy[p.host.Host] || p.assigned > 0
				waiting = waiting || p.waits() > 0
			}
		}
		return !waiting && !busy[h]
	}
}

// convict repeats the tasks that h has spoiled, and gives them their retries back.
func (hs *Hosts) convict(now mono.Instant, h *host, spoiled []uint32, fx *Effects) {
	for _, i := range spoiled {
		t := &hs.tasks[i]
		t.retries -= min(t.retries, 1)
		t.losses -= min(t.losses, 1)
	}
	if h.Faulty() && !h.guest {
		fx.Notices = append(fx.Notices, Notice{h.latest.id, wire.Reason{Code: wire.ReasonHostPaused}})
	}
	h.faultySince = now
	hs.repeat(h, spoiled, wire.ReasonHostBroken, fx)
}

// repeat requeues those of the listed tasks that have ended with a failure.
func (hs *Hosts) repeat(h *host, list []uint32, why wire.ReasonCode, fx *Effects) {
	var again []wire.TaskEnd
	for _, i := range slices.Sorted(slices.Values(list)) {
		t := &hs.tasks[i]
		if !t.failed() {
			continue
		}

		again = append(again, wire.TaskEnd{Index: i, Attempt: t.attempt, Exit: wire.Exit{Reason: t.reason, Code: t.status}})
		if t.state != taskCollecting {
			hs.left++
		}
		hs.uncountFailure(i)
		hs.markAgain(i)
		hs.queue(i)
	}

	if len(again) > 0 {
		fx.Requeues = append(fx.Requeues, Requeue{h.latest.id, again, wire.Reason{Code: why}})
	}
}

// givesUpAt returns when p is excluded because its host is at fault, or false if it is not.
func (hs *Hosts) givesUpAt(now mono.Instant, p *pilot) (mono.Instant, bool) {
	h := p.host
	switch {
	case !h.Faulty() || p.excluded:
		return 0, false
	case p.guest:
		return h.faultySince, true
	case p.life.start == 0: // a new pilot is probed first
		return 0, false
	case p.life.limited():
		return max(h.faultySince, p.life.start).Add(brokenTimeout << min(h.exclusions, maxDoublings)), true
	}

	if hs.judge.HasReference(h.Host) {
		h.accompaniedAt = now
		return 0, false
	}
	return max(h.faultySince, h.accompaniedAt).Add(max(brokenTimeout, hs.expected)), true
}

// checkFailures stops the sweep if too many tasks have failed. First it waits for hosts that have not been tried.
func (hs *Hosts) checkFailures(now mono.Instant, fx *Effects) {
	if limit := hs.spec.MaxFails; limit > 0 && hs.fails >= limit {
		if n := hs.fails - hs.judge.Disputed(); n >= limit {
			hs.stopped = wire.Reason{Code: wire.ReasonMaxFails, Number: int64(n)}
			return
		}
	}

	hopeless := hs.spec.MaxFails == 0 && hs.opening.hopeless(hs.state)
	wait, stalled := hs.waitForHosts(hopeless)
	if !stalled {
		hs.stalledAt = 0
		hs.waitUntil = 0
		return
	}
	hs.stalledAt = cmp.Or(hs.stalledAt, max(now, 1))
	hs.waitUntil = hs.stalledAt.Add(wait)

	switch {
	case now >= hs.waitUntil || wait == 0:
		hs.waitUntil = 0
		if hopeless {
			hs.stopped = wire.Reason{Code: wire.ReasonAllHostsFailed}
		}
	case !hs.announced && wait > standbyWait && now >= hs.stalledAt.Add(announceDelay):
		hs.announced = true
		fx.Notices = append(fx.Notices, Notice{Reason: wire.Reason{Code: wire.ReasonAwaitingHosts, Time: wait}})
	}
}

// announceDelay is how long a wait for other hosts lasts before the user is told.
const announceDelay = 2 * time.Second

// waitForHosts reports whether only another host can help the sweep, and returns how long to wait for one.
func (hs *Hosts) waitForHosts(hopeless bool) (wait time.Duration, stalled bool) {
	suspects := hs.judge.Stalled()
	if !hopeless && (len(suspects) == 0 || hs.Unanswered() > 0) {
		return 0, false
	}

	if !hs.AnySucceeded() || slices.ContainsFunc(suspects, (*blame.Host).Suspicious) {
		wait = hs.expected
	}
	onStandby := func(p *pilot) bool {
		h := p.host
		present := p.life.start != 0 && !p.gone && !p.silent
		return present && !h.Untrusted() && h.Streak() == 0 && h.Workers() == 0
	}
	if slices.ContainsFunc(hs.pilots, onStandby) {
		wait = max(wait, standbyWait)
	}
	return wait, true
}

// next returns when [Hosts.checkFailures] is due, or 0.
func (hs *Hosts) next(now mono.Instant) mono.Instant {
	if at := hs.stalledAt.Add(announceDelay); hs.Awaiting() && now < at {
		return min(at, hs.waitUntil)
	}
	return hs.waitUntil
}
