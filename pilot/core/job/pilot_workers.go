package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

type worker struct {
	wire.Attempt
	local   wire.Attempt // the executor's key for the worker; unchanged when a new primary assigns another rank
	origin  wire.Origin
	ends    mono.Instant // when the worker's wall time ends; 0 if it has no limit or is not running
	slots   []int
	state   wire.WorkerState
	started bool // the agent was asked to start the worker's process
	pid     int
	sandbox wire.Sandbox
	result  *wire.Result
	changed uint64

	killed  wire.ExitReason // why the pilot killed the worker; 0 if it was not killed
	why     wire.Reason     // the detailed reason for killing the worker
	grace   time.Duration
	discard bool // remove the worker as soon as it exits
	halted  bool // remove the worker as soon as it exits, unless its program has finished by itself
	surplus bool // the worker has no rank, and exits after its current task

	abandoned bool // the pilot discards the worker without an order, so the primary does not ask about it

	ended   mono.Instant // when the worker exited
	kept    bool         // a manager has dropped the worker, but its results stay; they are reported again to the next primary
	refused bool         // the launcher could not store the results, so only a copy lets the pilot delete them
	handed  bool         // the worker's results are being transferred to the hub
	stored  bool         // the hub has stored the worker's results
	of      wire.NodeID  // on a hub: the pilot that transferred the worker's results to the hub
}

func (w *worker) running() bool { return w.state < wire.WorkerExited && w.killed == 0 }

// A WorkerSet holds the workers of one job on a pilot, from their grant until their results are discarded. It ends
// and removes them, and numbers their state changes.
type WorkerSet struct {
	job        wire.JobID
	epoch      uint32
	leadership *Leadership
	tasks      *TaskQueue

	all       []*worker    // sorted by rank and attempt
	departed  []*worker    // see [WorkerSet.noteDeparture]
	seq       uint64       // sequence number of the latest state change of a worker
	evictedAt mono.Instant // see [Pilot.Evict]; 0 if the job was not evicted
	closing   bool         // nothing more is reported; the job is dropped when its processes have exited
}

// add adds a worker, to be reported. It returns false if the set already has that attempt.
func (s *WorkerSet) add(w *worker) bool {
	at, found := s.find(w.Attempt)
	if found {
		return false
	}
	s.all = slices.Insert(s.all, at, w)
	s.touch(w)
	return true
}

// Closing reports whether the pilot accepts no more workers for the job.
func (s *WorkerSet) Closing() bool { return s.closing }

// supersede ends older attempts of a rank.
func (s *WorkerSet) supersede(now mono.Instant, a wire.Attempt, fx *Effects) {
	for _, w := range slices.Clone(s.all) {
		switch {
		case w.Rank != a.Rank || w.Attempt.Attempt >= a.Attempt: // the worker is not an older attempt of this rank
		case s.protects(w):
			w.kept = true
		default:
			s.end(now, w, true, wire.ExitKilled, 0, wire.Reason{Code: wire.ReasonSuperseded}, fx)
		}
	}
}

func (s *WorkerSet) key(w *worker) wire.Key {
	return wire.Key{Job: s.job, Rank: w.local.Rank, Attempt: w.local.Attempt}
}

// LocalKey returns the key under which the executor knows the worker that the job's primary calls key. The two
// keys differ after the primary has changed. The key of an unknown worker is returned unchanged.
func (s *WorkerSet) LocalKey(key wire.Key) wire.Key {
	if i, ok := s.find(wire.Attempt{Rank: key.Rank, Attempt: key.Attempt}); ok {
		return s.key(s.all[i])
	}
	return key
}

func (s *WorkerSet) find(a wire.Attempt) (int, bool) {
	return slices.BinarySearchFunc(s.all, a, func(w *worker, a wire.Attempt) int { return w.Attempt.Compare(a) })
}

func (s *WorkerSet) worker(key wire.Key) *worker {
	if i := slices.IndexFunc(s.all, func(w *worker) bool { return s.key(w) == key }); i >= 0 {
		return s.all[i]
	}
	return nil
}

func (s *WorkerSet) exited(w *worker, r wire.Result, fx *Effects) {
	if s.evictedAt != 0 && r.Exit.Reason == wire.ExitKilled {
		r.Unfit = wire.UnfitPilot
	}
	w.state = wire.WorkerExited
	w.result = &r
	w.ends = 0
	fx.Freed = append(fx.Freed, w.slots...)
	w.slots = nil
	w.discard = w.discard || (w.halted && !r.Exit.HasFinished())
	if w.discard || s.closing {
		s.remove(w, fx)
		return
	}
	s.touch(w)
}

// Len returns the number of workers, ended ones included.
func (s *WorkerSet) Len() int { return len(s.all) }

// Stopped reports whether all workers of the job on this pilot have exited.
func (s *WorkerSet) Stopped() bool {
	return !slices.ContainsFunc(s.all, func(w *worker) bool { return w.state < wire.WorkerExited })
}

// hasResults reports whether w has ended, and the launcher would collect its files.
func (s *WorkerSet) hasResults(w *worker) bool {
	if w.state != wire.WorkerExited {
		return false
	}
	switch r := w.result; r.Exit.Reason {
	case wire.ExitProgram, wire.ExitLimit:
		return true
	case wire.ExitDrained:
		return !r.Root.IsZero()
	case wire.ExitKilled: // the primary has stopped the worker, and wants its output
		return w.started && s.tasks.queue == nil && s.evictedAt == 0
	}
	return false
}

// touch marks a worker as changed, to be reported.
func (s *WorkerSet) touch(w *worker) {
	s.seq++
	w.changed = s.seq
}

func (s *WorkerSet) gone(a wire.Attempt) *wire.Report {
	return &wire.Report{Job: s.job, Epoch: s.epoch, Workers: []wire.Status{{Attempt: a, State: wire.WorkerGone}}}
}

// noteDeparture makes the reports say that attempt a is gone, until the primary acknowledges that. Without this, a
// primary that has missed one message would wait for the worker for ever. See TestDismissedWorkerIsReportedAgain.
func (s *WorkerSet) noteDeparture(a wire.Attempt) {
	w := &worker{Attempt: a, state: wire.WorkerGone}
	s.departed = append(s.departed, w)
	s.touch(w)
}

// protects reports whether the primary may not have the results of w discarded. A manager can discard only failures.
// The hub must also keep saved files, from which a manager starts the next attempt.
func (s *WorkerSet) protects(w *worker) bool {
	if !s.leadership.Managed() || !s.hasResults(w) || s.tasks.queue != nil {
		return false
	}
	return w.result.Exit.OK() || w.result.Exit.Reason == wire.ExitDrained
}

// Running returns the number of workers that have not ended, and are not being killed.
func (s *WorkerSet) Running() (n int) {
	for _, w := range s.all {
		if w.running() {
			n++
		}
	}
	return n
}

// end ends a worker in whatever state it is.
func (s *WorkerSet) end(now mono.Instant, w *worker, discard bool, why wire.ExitReason, grace time.Duration, reason wire.Reason, fx *Effects) {
	w.discard = w.discard || discard
	switch {
	case w.state >= wire.WorkerExited:
		if w.discard {
			s.remove(w, fx)
		}
	case !w.started:
		s.exited(w, wire.Result{Exit: wire.Exit{Reason: why, Why: reason}}, fx)
	case w.killed == 0 || grace < w.grace:
		if w.killed == 0 {
			w.killed = why
			w.why = reason
		}
		w.grace = grace
		save := why == wire.ExitDrained && !w.discard && !w.halted
		fx.Kills = append(fx.Kills, Kill{Key: s.key(w), Grace: grace, Reason: cmp.Or(reason, why.Why()), Save: save})
	}
}

// endAfterTask takes the rank from a running worker of a sweep, and makes it exit after its current task.
func (s *WorkerSet) endAfterTask(w *worker, fx *Effects) {
	w.Rank = noRank
	w.surplus = true
	w.discard = true
	fx.Kills = append(fx.Kills, Kill{Key: s.key(w), Reason: wire.Reason{Code: wire.ReasonEnoughWorkers}, AfterTask: true})
}

// sort restores the order of the workers after their ranks have changed.
func (s *WorkerSet) sort() {
	slices.SortStableFunc(s.all, func(a, b *worker) int { return a.Compare(b.Attempt) })
}

// remove drops a worker that has ended, and notifies the job's primary.
func (s *WorkerSet) remove(w *worker, fx *Effects) {
	isUndelivered := s.closing && !w.discard && s.hasResults(w) // see [Effects].DroppedJobs
	if w.started && !isUndelivered {
		fx.Discards = append(fx.Discards, s.key(w).Bundle())
	}
	s.all = slices.DeleteFunc(s.all, func(x *worker) bool { return x == w })
	isGivenUp := s.closing || w.halted
	switch {
	case isGivenUp, w.Rank == noRank: // no primary expects a message
	case w.abandoned:
		s.noteDeparture(w.Attempt)
	default: // the primary repeats its order if this message is lost
		fx.send(s.leadership.primary, s.gone(w.Attempt))
	}
	s.drop(fx)
}

// drop requests the removal of the job's files once a closing job has no worker left.
func (s *WorkerSet) drop(fx *Effects) {
	if s.closing && len(s.all) == 0 {
		fx.DroppedJobs = append(fx.DroppedJobs, s.job)
	}
}
