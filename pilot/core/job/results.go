package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Collected tells that everything an attempt left is home or, when err is not empty,
// that it cannot be had, which loses the worker.
func (p *Primary) Collected(now time.Duration, key wire.Key, err string, fx *Effects) {
	if int(key.Rank) >= len(p.ranks) {
		return
	}
	r := &p.ranks[key.Rank]
	if r.attempt != key.Attempt || r.state != rankExited {
		return
	}
	if r.saving && p.stopping == nil {
		r.saving = false
		p.saved(now, key.Rank, err, fx)
	} else if err != "" && p.stopping == nil {
		r.result = nil
		p.lost(now, key.Rank, wire.Exit{Reason: wire.ExitLost, Why: wire.Reason{Code: wire.ReasonCollectFailed, Detail: err}}, true, fx)
	} else {
		p.leave(now, key.Rank, true, fx)
		p.settle(key.Rank, err == "", wire.ErrorReason(err), fx)
	}
	p.changed(now)
	p.finish(now, fx)
}

// Stay reports that the launcher could not store all results of an attempt, and why. The shell
// has already asked the holder to park them, see [wire.Stay]. The program does not run again.
func (p *Primary) Stay(now time.Duration, key wire.Key, why wire.Reason, fx *Effects) {
	if int(key.Rank) >= len(p.ranks) {
		return
	}
	r := &p.ranks[key.Rank]
	if r.attempt != key.Attempt || r.state != rankExited {
		return
	}
	r.away = why
	p.leave(now, key.Rank, true, fx)
	p.settle(key.Rank, true, why, fx)
	p.changed(now)
	p.finish(now, fx)
}

// settle ends a rank whose program has ended by itself or, when it was stopped or
// its files were lost, by our doing.
func (p *Primary) settle(i uint32, known bool, reason wire.Reason, fx *Effects) {
	r := &p.ranks[i]
	change := Stopped
	r.state = rankStopped
	if known && r.result.Exit.Reason == wire.ExitProgram {
		change, r.state = Done, rankDone
	}
	if r.result.Exit.Reason == wire.ExitLimit {
		r.limit = wire.Reason{Code: wire.ReasonWorkerOverTime, Number: int64(i), Time: p.spec.Program.Walltime}
	}
	p.left--
	p.update(fx, i, change, reason)
}
