package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Pilot is one job as a pilot sees it that works for it: the workers it has there.
type Pilot struct {
	job     wire.JobID
	epoch   uint32
	primary wire.NodeID
	lease   time.Duration
	heard   time.Duration // when something last came from the primary
	renewed time.Duration // when it last showed that it counts on this pilot
	ended   bool          // its workers were, because that is long ago
	first   uint64        // the lowest claim that it was granted
	size    int
	program *wire.Program // of the latest grant, never changed
	files   fileState
	workers []*worker     // by attempt
	hub     wire.NodeID   // that gets what workers left; zero: none
	queue   *sweep.Queue  // of a sweep's tasks; nil: the job is none
	tasksAt time.Duration // when a pilot that leaves hands over what tasks left; 0: it stays
	handed  bool          // the hub gets that
	quota   int           // 1 + the bound on a sweep's workers; 0: none
	closing bool          // nothing more is reported; the Pilot goes when its processes have ended

	following

	seq     uint64 // of the latest change
	acked   uint64 // changes up to this one are known to the primary
	flying  uint64 // Seq of the report on its way; 0 means none
	due     time.Duration
	backoff time.Duration
}

type fileState uint8

const (
	filesNone fileState = iota
	filesComing
	filesHere
)

type worker struct {
	wire.Attempt
	local   wire.Attempt // its name for the shell, which stays when a new primary gives it another rank
	claim   uint64
	from    wire.From
	ends    time.Duration // when its wall time is over; 0: never, or it does not run
	slots   []int
	state   wire.WorkerState
	started bool // its Start was asked for
	pid     int
	result  *wire.Result
	changed uint64

	killed  wire.ExitReason // why we killed it; 0 means that we did not
	why     wire.Reason     // the exact reason
	grace   time.Duration
	discard bool // goes with its end

	ended  time.Duration // when it had exited
	handed bool          // what it left is given to the hub
	of     wire.NodeID   // on a hub: the pilot that gave it
}

// NewPilot returns the Pilot for a job's first grant.
func NewPilot(now time.Duration, primary wire.NodeID, g *wire.Grant) *Pilot {
	c := &Pilot{job: g.Job, epoch: g.Epoch, primary: primary, lease: g.Lease, heard: now, renewed: now, first: g.Seq, backoff: repeatBackoff.First, program: &g.Program}
	c.leader, c.launcher = Leader{Node: primary, By: primary}, primary
	c.ledAt = now
	if c.program.Table != "" {
		c.queue = sweep.NewQueue(c.job, uint64(max(now, 1)))
	}
	return c
}

// Primary returns the node that the workers belong to.
func (c *Pilot) Primary() wire.NodeID { return c.primary }

// First returns the lowest number of a claim that was granted.
func (c *Pilot) First() uint64 { return c.first }

// Closing reports whether the pilot takes no more workers.
func (c *Pilot) Closing() bool { return c.closing }

// Heard tells that something came from the primary. A manager does not extend the lease.
func (c *Pilot) Heard(now time.Duration) {
	c.ledAt = now
	if !c.Managed() {
		c.heard, c.ended = now, false
	}
}

// expires returns when the primary has been silent for too long: for workers, and once these
// were ended for what others have left.
func (c *Pilot) expires() time.Duration {
	if c.ended {
		return c.heard + Stay(c.lease)
	}
	return c.heard + c.lease
}

// alone ends the workers after the job's lease. What finished ones have left waits longer.
func (c *Pilot) alone(now time.Duration, fx *Effects) {
	waits := c.queue != nil && c.queue.Waits() ||
		slices.ContainsFunc(c.workers, func(w *worker) bool { return w.state == wire.WorkerExited && collected(w.result) })
	if c.ended || !waits || Stay(c.lease) <= c.lease {
		c.Close(now, wire.ExitLease, fx)
		return
	}
	c.ended = true
	c.queueing(fx, func(sx *sweep.Effects) { c.queue.Recall(sx) })
	for _, w := range slices.Clone(c.workers) {
		if w.state < wire.WorkerExited {
			c.end(now, w, true, wire.ExitLease, 0, wire.ExitLease.Why(), fx)
		}
	}
}

// Renew sets the job's lease.
func (c *Pilot) Renew(now time.Duration, lease time.Duration, fx *Effects) {
	if !c.Managed() {
		c.lease = lease
	}
	c.Heard(now)
	c.renewed = now
	c.queueing(fx, func(sx *sweep.Effects) { c.queue.Renewed(now, sx) })
}

// Granted reports whether a grant was taken before; then the primary is told again.
func (c *Pilot) Granted(now time.Duration, g *wire.Grant, fx *Effects) bool {
	again := false
	for _, w := range c.workers {
		if w.claim == g.Seq {
			again = true
			if w.changed <= c.acked {
				c.touch(w)
			}
		}
	}
	if again {
		c.report(now, fx)
	}
	return again
}

// Grant takes a grant; slots are those of each of its workers.
func (c *Pilot) Grant(now time.Duration, g *wire.Grant, slots [][]int, fx *Effects) {
	c.size, c.first = int(g.Size), min(c.first, g.Seq)
	if c.changes == 0 || c.files == filesNone { // else it keeps the files of the earlier launcher
		c.program = &g.Program
	}
	if c.program.Network != "" {
		fx.RosterWatches = append(fx.RosterWatches, RosterWatch{c.job, c.primary})
	}
	for i, a := range g.Workers {
		if i >= len(slots) {
			break
		}
		c.supersede(now, a, fx)
		w := &worker{Attempt: a, local: a, claim: g.Seq, slots: slots[i], state: wire.WorkerStaging}
		w.local.Attempt += c.changes << 16 // each primary counts attempts anew
		if i < len(g.From) {
			w.from = g.From[i]
		}
		at, found := c.find(a)
		if found { // never from a sound primary
			fx.Freed = append(fx.Freed, slots[i]...)
			continue
		}
		c.workers = slices.Insert(c.workers, at, w)
		c.touch(w)
	}
	switch {
	case c.files == filesHere || c.program.Root.IsZero():
		c.startAll(fx)
	case c.files == filesNone:
		c.files = filesComing
		fx.Fetches = append(fx.Fetches, Fetch{c.job, c.program.Root, slices.Clone(c.program.Holders), c.program.Times, c.program.Swarm, c.program.Size})
		if c.Managed() { // only a launcher leads a swarm
			fx.Fetches[len(fx.Fetches)-1].Swarm = 0
		}
	}
	c.report(now, fx)
}

// supersede ends older attempts of a rank.
func (c *Pilot) supersede(now time.Duration, a wire.Attempt, fx *Effects) {
	for _, w := range slices.Clone(c.workers) {
		if w.Rank == a.Rank && w.Attempt.Attempt < a.Attempt {
			c.end(now, w, true, wire.ExitKilled, 0, wire.Reason{Code: wire.ReasonSuperseded}, fx)
		}
	}
}

func (c *Pilot) startAll(fx *Effects) {
	for _, w := range c.workers {
		if w.state < wire.WorkerRunning && !w.started {
			w.started = true
			fx.Starts = append(fx.Starts, Start{Key: c.key(w), Primary: c.launcher, Slots: slices.Clone(w.slots), Size: c.size, Program: c.program, From: w.from})
		}
	}
}

func (c *Pilot) key(w *worker) wire.Key {
	return wire.Key{Job: c.job, Rank: w.local.Rank, Attempt: w.local.Attempt}
}

// LocalKey returns the key under which the executor knows an attempt of the present primary. The
// two differ after a change of the primary. It returns an unknown attempt's key as it is.
func (c *Pilot) LocalKey(key wire.Key) wire.Key {
	if i, ok := c.find(wire.Attempt{Rank: key.Rank, Attempt: key.Attempt}); ok {
		return c.key(c.workers[i])
	}
	return key
}

func (c *Pilot) find(a wire.Attempt) (int, bool) {
	return slices.BinarySearchFunc(c.workers, a, func(w *worker, a wire.Attempt) int { return w.Attempt.Compare(a) })
}

func (c *Pilot) worker(key wire.Key) *worker {
	if i := slices.IndexFunc(c.workers, func(w *worker) bool { return c.key(w) == key }); i >= 0 {
		return c.workers[i]
	}
	return nil
}

// Fetched tells that the job's files are here, or why not.
func (c *Pilot) Fetched(now time.Duration, root wire.Digest, err string, fx *Effects) {
	if c.files != filesComing || root != c.program.Root {
		return
	}
	if err == "" {
		c.files = filesHere
		if !c.closing {
			c.startAll(fx)
		}
		return
	}
	c.files = filesNone
	for _, w := range slices.Clone(c.workers) {
		if !w.started && w.state < wire.WorkerExited {
			c.exited(w, wire.Result{Exit: wire.Exit{Reason: wire.ExitStagingFailed, Why: wire.ErrorReason(err)}}, fx)
		}
	}
	c.report(now, fx)
}

// Started tells that a worker's process runs.
func (c *Pilot) Started(now time.Duration, key wire.Key, pid int, fx *Effects) {
	if w := c.worker(key); w != nil && w.started && w.state < wire.WorkerRunning {
		w.state, w.pid = wire.WorkerRunning, pid
		if limit := c.program.Walltime; limit > 0 && c.program.Table == "" {
			w.ends = now + max(limit-w.from.Used, 1)
		}
		c.touch(w)
		c.report(now, fx)
	}
}

// Exited tells that a worker's process has ended, or could not be started.
func (c *Pilot) Exited(now time.Duration, key wire.Key, r wire.Result, fx *Effects) {
	w := c.worker(key)
	if w == nil || !w.started || w.state >= wire.WorkerExited {
		return
	}
	if w.killed != 0 && r.Exit.Reason == wire.ExitKilled {
		r.Exit.Reason = w.killed
		r.Exit.Why = cmp.Or(r.Exit.Why, w.why)
	}
	w.ended = now
	c.exited(w, r, fx)
	c.report(now, fx)
}

func (c *Pilot) exited(w *worker, r wire.Result, fx *Effects) {
	w.state, w.result, w.ends = wire.WorkerExited, &r, 0
	fx.Freed = append(fx.Freed, w.slots...)
	w.slots = nil
	if w.discard || c.closing {
		c.remove(w, fx)
		return
	}
	c.touch(w)
}

// GoOn sets how long workers go on without a sign of life from the primary.
func (c *Pilot) GoOn(lease time.Duration) { c.lease = lease }

// Needed reports whether something is computed here, or was and is not home.
func (c *Pilot) Needed() bool {
	if c.closing || c.queue == nil {
		return !c.closing && len(c.workers) > 0
	}
	return !c.queue.Empty() || c.Managed() && len(c.workers) > 0 // its workers stay, and may have nothing to do
}

// Empty reports whether there is no worker, ended or not, and nothing of a sweep's tasks.
func (c *Pilot) Empty() bool { return len(c.workers) == 0 && (c.queue == nil || c.queue.Empty()) }

// Len returns the number of workers, ended ones included.
func (c *Pilot) Len() int { return len(c.workers) }

// Tick lets time pass. It is wanted at [Pilot.Next].
func (c *Pilot) Tick(now time.Duration, fx *Effects) {
	if c.closing {
		return
	}
	if now >= c.expires() {
		c.alone(now, fx)
		if c.closing {
			return
		}
	}
	for _, w := range c.workers {
		if w.ends != 0 && now >= w.ends {
			w.ends = 0
			c.end(now, w, false, wire.ExitLimit, c.grace(), wire.Reason{Code: wire.ReasonOverTime}, fx)
		}
	}
	c.queueing(fx, func(sx *sweep.Effects) { c.queue.Tick(now, sx) })
	if c.joining() && now >= c.due {
		c.backoff = repeatBackoff.Next(c.backoff)
		c.rejoin(now, fx)
	}
	if c.flying != 0 && now >= c.due {
		c.backoff = repeatWithin(c.lease).Next(c.backoff)
		c.send(now, fx)
	}
}

// Next returns when Tick is wanted; false means never.
func (c *Pilot) Next() (time.Duration, bool) {
	if c.closing {
		return 0, false
	}
	next := c.expires()
	if c.flying != 0 || c.joining() {
		next = min(next, c.due)
	}
	for _, w := range c.workers {
		if w.ends != 0 {
			next = min(next, w.ends)
		}
	}
	if c.queue != nil {
		if t, ok := c.queue.Next(); ok {
			next = min(next, t)
		}
	}
	return next, true
}
