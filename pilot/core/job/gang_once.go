package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// noticeTimeout is how long the program has to end by itself, and to print why, after another worker is lost.
const noticeTimeout = 10 * time.Second

// once holds the rules of a gang whose program runs only in worker 0, such as mpirun or a job script.
// The other workers contain the processes that it starts, and end when it does. No worker is restarted
// alone, so the attempts of all ranks have the same number.
type once struct {
	gang   *Gang
	p      *Primary
	haltAt mono.Instant // when the job is stopped because a worker is lost; 0 if none is
}

// exited handles the end of the worker with rank i. It returns false if the caller must apply the ordinary
// rules of a [Gang] instead.
func (o *once) exited(now mono.Instant, i uint32, fx *Effects) bool {
	p := o.p
	r := &p.ranks.all[i]
	exit := r.result.Exit
	killedAfterProgram := exit.Reason == wire.ExitKilled && p.ranks.all[0].state >= rankExited
	programEnded := exit.Reason == wire.ExitProgram || exit.Reason == wire.ExitLimit
	programFailed := exit.Reason == wire.ExitProgram && !exit.OK()

	switch {
	case i > 0 && killedAfterProgram && p.state.stopping == nil:
		// The worker was stopped because the program has ended, which is its normal end.
		res := *r.result
		res.Exit = wire.Exit{Reason: wire.ExitProgram}
		r.result = &res
	case i > 0 || !programEnded:
		return false
	case programFailed && o.mayRestart() && o.takeRetry():
		p.restart(now, i, Failed, wire.Reason{}, fx)
		o.restartAll(now, fx)
		return true
	default:
		o.haltAt = 0
		o.stopOthers(now, fx)
	}

	o.gang.collect(i, false, fx)
	return true
}

// stopOthers stops all workers except worker 0, and keeps their outputs.
func (o *once) stopOthers(now mono.Instant, fx *Effects) {
	p := o.p
	for i, r := range p.ranks.all {
		m := p.Pilots.byID[r.node]
		if i > 0 && m != nil && r.state < rankExited {
			p.courier.stop(now, m, stop{Attempt: p.ranks.newest(uint32(i)), keep: true, reason: wire.Reason{Code: wire.ReasonCommandEnded}}, fx)
		}
	}
}

// lost restarts all workers or ends the job. A loss before the program has started costs no retry.
func (o *once) lost(now mono.Instant, i uint32, exit wire.Exit, fx *Effects) {
	p := o.p
	h := &o.gang.history[i]
	r := &p.ranks.all[i]
	free := p.ranks.all[0].state < rankRunning || r.result.Requeued
	r.state = rankOpen // so that mayRestart ignores this rank
	mayRestart := o.mayRestart() && h.losses < MaxFails
	mayRetry := func() bool { return p.spec.OnFailure != Cancel && o.takeRetry() }
	if mayRestart && (free || mayRetry()) {
		p.ranks.reopen(i)
		o.restartAll(now, fx)
		return
	}

	h.missing = whyEnded(exit)
	p.ranks.finish(i, rankStopped)
	first := p.ranks.all[0].state
	switch {
	case r.result.FullWalltime:
		why := wire.Reason{Code: wire.ReasonPilotsExpired}
		p.halt(now, End{Outcome: Limit, Exit: ExitLimit, Reason: why}, fx)
	case i == 0 || first < rankRunning:
		p.halt(now, p.state.sitesFailed(), fx)
	case first == rankRunning && o.haltAt == 0:
		o.haltAt = now.Add(noticeTimeout)
	}
}

// mayRestart reports whether no worker has a result yet.
func (o *once) mayRestart() bool {
	for i, r := range o.p.ranks.all {
		if r.state >= rankExited && !o.gang.history[i].saving {
			return false
		}
	}
	return o.p.state.stopping == nil
}

// takeRetry uses one of the job's retries, and reports whether there was one.
func (o *once) takeRetry() bool {
	h := &o.gang.history[0]
	h.retries++
	return h.retries <= o.p.spec.Retries
}

// restartAll ends all workers, and makes the job wait again until it has slots for all of them.
func (o *once) restartAll(now mono.Instant, fx *Effects) {
	p := o.p
	p.Gathering.started = false
	for i := range p.ranks.all {
		if p.ranks.all[i].state != rankOpen {
			o.gang.history[i].saving = false
			p.restart(now, uint32(i), Stopped, wire.Reason{Code: wire.ReasonGangRestart}, fx)
		}
	}
}
