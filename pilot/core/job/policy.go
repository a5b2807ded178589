package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A policy makes the decisions in which the two kinds of job, [Gang] and [Sweep], differ.
type policy interface {
	demand
	recovery
	pilotObserver
	lifetime
	succession
}

// demand reports how much work a job has, and where.
type demand interface {
	// wanted returns how many of the ranks without a worker should get one.
	wanted() int
	// acceptsClaims reports whether the job accepts pilots' claims now.
	acceptsClaims() bool
	// refusal returns for how long the pilot that has sent c gets no workers, or 0 if it may have some.
	refusal(now mono.Instant, m *member, c *wire.Claim, fx *Effects) time.Duration
	// needsOwnSite reports whether guests may not run any of the work that waits for workers.
	needsOwnSite() bool
	// remaining, uses and runs implement the methods of [Primary] with these names.
	remaining() int
	uses(node wire.NodeID) bool
	runs(node wire.NodeID, a wire.Attempt) bool
}

// recovery decides what follows the end of an attempt.
type recovery interface {
	// exited is called when pilot m has reported the result of rank i, which is stored in the rank.
	exited(now mono.Instant, m *member, i uint32, fx *Effects)
	// collected implements [Primary.Collected].
	collected(now mono.Instant, node wire.NodeID, id wire.BundleID, err string, fx *Effects)
	// lost is called when the attempt of rank i has been taken from its pilot, unless the job is
	// being stopped. It must reopen or finish the rank.
	lost(now mono.Instant, i uint32, exit wire.Exit, fx *Effects)
}

// A pilotObserver is notified of changes at the job's pilots.
type pilotObserver interface {
	// workersChanged is called when a pilot has gained or lost workers.
	workersChanged(now mono.Instant, m *member, fx *Effects)
	// pilotUp is called when a pilot can be reached again.
	pilotUp(now mono.Instant, m *member)
	// pilotLost is called when a pilot is gone for the given reason. The reason is zero if it has forgotten the job.
	pilotLost(now mono.Instant, m *member, why wire.Reason, fx *Effects)
}

// lifetime decides when and how a job ends.
type lifetime interface {
	// tick is called by [Primary.Tick].
	tick(now mono.Instant, fx *Effects)
	// next returns when tick is due, and false if it is not.
	next() (mono.Instant, bool)
	// finish calls [Primary.halt] or [Primary.close] if the job has nothing more to do.
	finish(now mono.Instant, fx *Effects)
	// waitsForPilots reports whether the job waits for new pilots, instead of failing, when all its pilots
	// are excluded.
	waitsForPilots() bool
	// postponeFailure is called when no site can supply pilots any more. If it returns true, the
	// policy ends the job later.
	postponeFailure(now mono.Instant) bool
	// stop is called when the job begins to stop its workers.
	stop(why wire.Reason)
	// discardStopped is called by [Primary.Hurry]. The job no longer waits for the files of stopped workers or tasks.
	discardStopped(now mono.Instant, fx *Effects)
}

// succession handles the change of a job's primary.
type succession interface {
	// acting and inRollCall implement the methods of [Primary] with these names.
	acting() bool
	inRollCall() bool
	// woke is called when this machine has slept, so that managers may have continued the job.
	woke(now mono.Instant)
}

// newPolicy returns the policy for p's job.
func newPolicy(now mono.Instant, p *Primary) (policy, error) {
	if p.spec.Sweep != nil {
		return newSweep(now, p)
	}
	return newGang(now, p), nil
}

var (
	_ policy = (*Gang)(nil)
	_ policy = (*Sweep)(nil)
)
