package daemon

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

const (
	drainGrace     = 5 * time.Second  // how long workers may continue before they are stopped, when a node leaves without a deadline
	walltimeMargin = 30 * time.Second // by default, a node starts to leave at least this long before its wall time ends
	killAfter      = 30 * time.Second // the usual time between a scheduler's SIGTERM and its SIGKILL
)

var errWalltimeExpired = errors.New("the wall time expired")

// watchForEnd makes the node leave when it gets a signal, or when its wall time is nearly over.
// If the node is still waiting to be admitted, stopJoin ends that wait.
func (n *node) watchForEnd(stopJoin context.CancelCauseFunc) (stop func()) {
	limit, why := n.limit()
	clock := newWallClock(n, why)

	endsWithBatchJob := n.allocation.inJob() && limit > 0 && why.Code == wire.ReasonWalltime
	allowsOvertime := endsWithBatchJob && n.boot.StopBefore == 0
	var isExpiring atomic.Bool // the workers may be in overtime

	terminated := func(signal string, earlier int) {
		reason := wire.Reason{Code: wire.ReasonSignal, Name: signal}
		if isExpiring.Load() { // a task that this signal stops has outlasted the pilot, and was not preempted
			reason = why
		}
		n.preemption.Record(reason)
		stopJoin(errors.New("received signal " + signal))
		if n.hub != nil {
			n.hub.Terminated()
		}

		switch {
		case n.owner != nil: // Ctrl-C reaches the pilot twice: from the terminal, and from the owner's process
			n.leaveAsGuest(reason)
		case earlier == 0 && n.allocation.inJob():
			n.drainWithin(reason, killAfter)
		case earlier == 0:
			n.drain(reason)
		case !n.allocation.inJob():
			// Only outside a batch job does a second signal force the exit; a scheduler may repeat its
			// signal without changing its deadline.
			n.abandon(wire.Reason{Code: wire.ReasonSecondSignal, Name: signal})
		}
		n.agent.Do(func(now mono.Instant, c *core.Node) { c.Terminate(now) })
	}

	warned := func(signal string) {
		n.log.Info("the scheduler warned that the wall time ends soon", "signal", signal)
		stopJoin(errWalltimeExpired)
		left := walltimeMargin
		if limit > 0 {
			left = max(limit-clock.used(), 0)
		}

		// A program that has received the warning too may exit with 0 before it has finished.
		if allowsOvertime && !n.allocation.warnsWorkers() {
			isExpiring.Store(true)
			n.expire(left)
			return
		}
		reason := wire.Reason{Code: wire.ReasonWalltime}
		n.preemption.Record(reason)
		n.drainWithin(reason, left)
	}

	stopSignals := n.signals.dispatch(terminated, warned, func() {
		n.preemption.Expect()
		clock.resumed()
	})
	if limit == 0 {
		return stopSignals
	}

	after, left := stopTime(limit-clock.used(), time.Duration(n.boot.StopBefore))
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		if !clock.sleep(ctx, after) {
			return
		}
		stopJoin(errWalltimeExpired)
		if allowsOvertime {
			isExpiring.Store(true)
			n.expire(left)
		} else {
			n.drainWithin(why, left)
		}
	}()
	return func() {
		cancel()
		stopSignals()
	}
}

// suspensionCheck is how often a pilot in a batch job checks whether it has been suspended.
const suspensionCheck = 2 * time.Second

// A wallClock measures a node's wall time as its scheduler does. Most schedulers do not count a suspension. The node
// recognizes one by a late timer together with SIGCONT.
type wallClock struct {
	node      *node
	pauses    bool // the clock stands still during a suspension
	continued chan struct{}
	suspended atomic.Int64 // a time.Duration
}

// newWallClock returns the clock for the limit that ends a node with the given reason.
func newWallClock(n *node, why wire.Reason) *wallClock {
	pauses := why.Code == wire.ReasonWalltime && n.allocation.inJob() && !n.allocation.realClock
	return &wallClock{node: n, pauses: pauses, continued: make(chan struct{}, 1)}
}

func (c *wallClock) used() time.Duration {
	return time.Since(c.node.started) - time.Duration(c.suspended.Load())
}

// resumed records a SIGCONT.
func (c *wallClock) resumed() {
	select {
	case c.continued <- struct{}{}:
	default:
	}
}

// sleep waits until the clock has advanced by d. It returns false if ctx ends first.
func (c *wallClock) sleep(ctx context.Context, d time.Duration) bool {
	if !c.pauses {
		return backoff.Sleep(ctx, d)
	}

	n := c.node
	for end := c.used() + d; c.used() < end; {
		step := min(end-c.used(), suspensionCheck)
		began := n.system.Now()
		if !backoff.Sleep(ctx, step) {
			return false
		}

		late := n.system.Now().Sub(began) - step
		if late < time.Second {
			continue
		}
		select {
		case <-c.continued:
			c.suspended.Add(int64(late))
			n.agent.Do(func(_ mono.Instant, node *core.Node) { node.ExtendWalltime(late) })
		case <-time.After(time.Second):
		}
	}
	return true
}

// limit returns how long the daemon may run, or 0 for no limit, and the reason that it reports
// when that time is over.
func (d *daemon) limit() (time.Duration, wire.Reason) {
	walltime := d.allocation.limit(d.boot)
	lifetime := d.permit.Lifetime
	if lifetime > 0 && (walltime == 0 || lifetime < walltime) {
		return lifetime, wire.Reason{Code: wire.ReasonLifetime}
	}
	return walltime, wire.Reason{Code: wire.ReasonWalltime}
}

// stopTime returns how long after its start a node stops its workers, and how much of its wall time is
// left then. margin is the site's setting for that remainder, or 0. The remainder is at most half of the wall time.
func stopTime(walltime, margin time.Duration) (after, left time.Duration) {
	// Workers get half of the remainder. By default that is the whole grace period, unless the wall time is short.
	usual := max(walltimeMargin, min(2*wire.GracePeriod, walltime/10))
	left = min(cmp.Or(margin, usual), walltime/2)
	return walltime - left, left
}

// drain makes the node refuse new work, stop its workers and leave.
func (d *daemon) drain(reason wire.Reason) {
	d.agent.Do(func(now mono.Instant, n *core.Node) { n.Drain(now, reason, drainGrace) })
}

// drainWithin makes the node leave before it is killed; see [core.Node.DrainWithin].
func (d *daemon) drainWithin(reason wire.Reason, left time.Duration) {
	d.agent.Do(func(now mono.Instant, n *core.Node) { n.DrainWithin(now, reason, left) })
}

// expire is like drainWithin for the end of a batch job's wall time. Work that cannot save its state may continue until then.
func (d *daemon) expire(left time.Duration) {
	d.agent.Do(func(now mono.Instant, n *core.Node) {
		if !n.BeginOvertime(now, left, d.allocation.announces) {
			n.DrainWithin(now, wire.Reason{Code: wire.ReasonWalltime}, left)
		}
	})
}

// abandon makes the node kill its workers and leave without delivering their results.
func (d *daemon) abandon(reason wire.Reason) {
	d.agent.Do(func(now mono.Instant, n *core.Node) { n.Abandon(now, reason) })
}
