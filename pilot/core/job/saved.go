package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An attempt that was told to stop is never done, whatever its exit status: its pilot
// had to leave. What it had changed by then comes home as one set, and the rank's next
// attempt starts with it if that runs at the same site. What an attempt changed whose pilot died is never used.

// maxMoves is how often a rank may lose its saved files by a move to another site
// before the end of a pilot's wall time ends the rank too.
const maxMoves = 3

// saved takes the news that what an attempt had changed is here or, when err is not
// empty, is lost. Either way the rank wants another attempt.
func (p *Primary) saved(now time.Duration, i uint32, err string, fx *Effects) {
	r := &p.ranks[i]
	res := r.result
	vain := p.vain(i, res, err == "")
	if err == "" {
		r.from = wire.From{Root: res.Root, Times: res.Times, Used: r.from.Used + now - r.began}
	}
	if res.Requeued {
		r.from.Used = 0
	}
	if vain {
		p.giveUpRank(now, i, fx)
		return
	}
	exit := res.Exit
	if err != "" {
		exit.Why = wire.Reason{Code: wire.ReasonSaveLost, Detail: err}.Because(exit.Why)
	}
	p.lost(now, i, exit, false, fx)
}

// vain reports whether another attempt would do what this one did. It had the whole wall
// time of a pilot, as one before, and has changed nothing; or what it changed did not get
// here, for the second time in a row.
func (p *Primary) vain(i uint32, res *wire.Result, got bool) bool {
	r := &p.ranks[i]
	if !res.Whole {
		return false
	}
	r.wholes++
	if r.moves >= maxMoves {
		return true
	}
	got = got && res.Missing == 0
	idle := got && (res.Root == r.from.Root || res.Root.IsZero())
	if got && !idle {
		r.fruitless = 0
		return false
	}
	r.fruitless++
	return r.fruitless > 1 || idle && r.wholes > 1
}

// giveUpRank ends a rank that would run for ever. The others go on.
func (p *Primary) giveUpRank(now time.Duration, i uint32, fx *Effects) {
	r := &p.ranks[i]
	r.limit = wire.Reason{Code: wire.ReasonNoProgress, Number: int64(i), Total: int64(r.wholes)}
	if r.moves >= maxMoves {
		r.limit = wire.Reason{Code: wire.ReasonTooManyMoves, Number: int64(i), Total: int64(r.moves)}
	}
	p.leave(now, i, true, fx)
	r.state = rankStopped
	p.left--
	p.update(fx, i, Stopped, r.limit)
}

// Runs reports whether a pilot has the newest attempt of a rank, or in a sweep of a task, and has
// not ended it.
func (p *Primary) Runs(node wire.NodeID, a wire.Attempt) bool {
	if p.sweep != nil {
		return p.sweep.Runs(node, a.Rank, a.Attempt)
	}
	if int(a.Rank) >= len(p.ranks) {
		return false
	}
	r := &p.ranks[a.Rank]
	return r.node == node && r.attempt == a.Attempt && r.state >= rankGranted && r.state <= rankRunning
}

// moveTo records the site of a rank's next attempt. Saved files are restored only
// at the site that wrote them, because any of them could be run as a program.
// A job with checkpoints continues from those, and so keeps its used wall time.
func (p *Primary) moveTo(r *rank, site string) {
	switch {
	case r.site == site:
	case len(p.spec.Program.Checkpoint) > 0:
		r.from = wire.From{Used: r.from.Used}
	case !r.from.Root.IsZero():
		r.from = wire.From{}
		r.moves++
	}
	r.site = site
}
