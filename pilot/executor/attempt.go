package executor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// An attempt is one start of a worker. It lives from a [core.Start] effect until its results are
// discarded, and so outlives the worker's process.
type attempt struct {
	x          *Executor
	start      core.Start
	log        *slog.Logger
	tasks      *tasks // the job's queue of tasks; nil unless the job is a sweep
	siteInputs []*siteInput
	// peersOnPilot is the number of the job's workers on this pilot when this one was started, including itself.
	peersOnPilot int

	ctx    context.Context // ends when the attempt is discarded
	cancel context.CancelFunc
	done   chan struct{} // closed when run has returned
	killer killer
	gate   gate

	reported <-chan struct{} // see [installation]; nil if the attempt need not wait for it

	// The following fields remain valid after the worker has exited.
	workDir    *process.WorkDir
	resultRoot *os.Root // the open directory with the result files, or nil
	results    *resultSet
	collected  atomic.Bool // set when all result files have been collected
}

// newAttempt returns an attempt and the context for its run method, which ends if the worker is
// killed before it has started.
func newAttempt(ctx context.Context, x *Executor, s core.Start) (*attempt, context.Context) {
	t := &attempt{
		x:     x,
		start: s,
		log:   x.Log.With("job", s.Key.Job.Short(), "rank", s.Key.Rank, "attempt", s.Key.Attempt),
		done:  make(chan struct{}),
	}
	t.ctx, t.cancel = context.WithCancel(ctx)
	t.gate = newGate(t.ctx)
	t.results = x.newResultSet(t.ctx, s.Key.Bundle(), t.log, t.drop)
	starting, cancelStart := context.WithCancel(t.ctx)
	t.killer.cancelStart = cancelStart
	return t, starting
}

// newLaunch returns the worker's initial settings and the initial description of its process, which the pipeline's
// stages then complete.
func (a *attempt) newLaunch() (*workerSettings, *launch) {
	key := a.start.Key
	l := &launch{
		enclosure: enclosure{x: a.x, attempt: a, kind: kindWorker}, // has no driver until planIsolation has run
		spec: process.Spec{
			Slot: a.start.Slots[0],
			ID:   fmt.Sprintf("%s-%d-%d", key.Job.Short(), key.Rank, key.Attempt),
		},
	}
	if a.tasks != nil {
		l.kind = kindSweep
	}
	return &workerSettings{program: a.start.Program}, l
}

// run runs the worker and reports its exit to the core.
func (a *attempt) run(ctx context.Context) {
	defer close(a.done)
	defer a.killer.cancelStart()
	defer a.gate.close()

	result, err := a.execute(ctx)
	if err != nil {
		result = a.startFailure(err)
		a.removeWorkDir() // an incomplete copy of the inputs may fill the disk
	}

	a.releasePath()
	a.awaitInventory()
	a.collected.Store(true)

	a.x.Agent.Do(func(now mono.Instant, n *core.Node) { n.Exited(now, a.start.Key, result) })
}

// execute prepares the worker's process, runs it, and undoes the preparation. An error means that the
// worker could not start, or that a sweep's worker cannot run further tasks.
func (a *attempt) execute(ctx context.Context) (wire.Result, error) {
	w, l := a.newLaunch()
	undo, err := a.x.pipeline.prepare(ctx, w, l)
	if errors.Is(err, errNeedsCopies) {
		a.removeWorkDir()
		w, l = a.newLaunch()
		undo, err = a.x.pipeline.prepare(ctx, w, l)
	}
	if err != nil {
		return wire.Result{}, err
	}

	defer undo.run()
	if l.kind == kindSweep {
		return a.runTasks(ctx, *w, l)
	}
	return a.runWorker(ctx, *w, l)
}

// startFailure returns the result for an error of execute.
func (a *attempt) startFailure(err error) wire.Result {
	reason := wire.ExitStartFailed
	if a.killer.wasKilled() {
		reason = wire.ExitKilled
		err = errors.New("the worker was stopped before it started")
	} else if a.x.Observer != nil {
		a.x.Observer.Refused(a.start.Key.Job, err)
	}

	a.log.Warn("cannot start worker", "error", err)
	result := wire.Result{Exit: wire.Exit{Reason: reason, Why: whyNotPrepared(err)}}
	if u, ok := errors.AsType[unfitError](err); ok {
		result.Unfit = u.where
	} else if errors.Is(err, ErrNoAnswer) { // the next attempt would wait as long
		result.Unfit = wire.UnfitPilot
	}
	return result
}

// started allows shells and forwarded ports to reach the worker, and reports the worker's start to the
// core.
func (a *attempt) started(w workerSettings, l *launch, pid int) {
	a.gate.open(w, l)
	sandbox := l.plan.Sandbox
	a.x.Agent.Do(func(now mono.Instant, n *core.Node) { n.Started(now, a.start.Key, pid, sandbox) })
}

// kill stops the worker, or cancels its start, and does not wait. The zero order kills it at once.
func (a *attempt) kill(order core.Kill) {
	hadProcess := a.killer.kill(order)
	if !hadProcess || a.tasks != nil { // also cancel the context of a sweep's worker, so that it starts no further task
		a.killer.cancelStart()
	}
}

// drop removes the files of the attempt; see [resultSet.release].
func (a *attempt) drop(f fate) {
	a.kill(core.Kill{})
	a.cancel()
	<-a.done
	a.results.withdraw()
	if a.resultRoot != nil {
		a.resultRoot.Close()
	}
	a.results.release(f)
	a.removeWorkDir()
}

// releasePath leaves the path of the worker's directory to its next attempt, which may start before this one is discarded.
func (a *attempt) releasePath() {
	if a.workDir == nil {
		return
	}
	if err := a.workDir.ReleaseName(); err != nil {
		a.log.Warn("cannot move working directory", "error", err)
	}
}

func (a *attempt) removeWorkDir() {
	if a.workDir == nil {
		return
	}
	if err := a.workDir.Remove(); err != nil {
		a.log.Warn("cannot remove working directory", "error", err)
	}
}

// A killer delivers a stop request to a worker's current process. The request may arrive before the
// process has started.
type killer struct {
	cancelStart context.CancelFunc

	mu      sync.Mutex
	process *process.Process // the most recently started process, or nil
	killed  bool
	since   time.Time     // when the first order arrived
	reason  wire.Reason   // of the first order
	grace   time.Duration // of the latest order
	save    bool          // collect all files that the worker has changed, for its next attempt
}

// track records a process that has started, and kills it if the worker has been killed meanwhile.
func (k *killer) track(p *process.Process) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.process = p
	if k.killed {
		p.Kill(k.grace)
	}
}

// kill kills the current process and all later ones. It reports whether there was a process.
func (k *killer) kill(order core.Kill) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.killed {
		k.since = time.Now()
		k.reason = order.Reason
	}
	k.killed = true
	k.grace = order.Grace
	k.save = order.Save
	if k.process != nil {
		k.process.Kill(order.Grace)
	}
	return k.process != nil
}

// release stops the current process without marking the worker as killed.
func (k *killer) release(grace time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.process != nil {
		k.process.Kill(grace)
	}
}

func (k *killer) wasKilled() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.killed
}

// mayHaveStopped reports whether the kill of the worker may explain the exit of a task at the given time, which is zero if
// its program has not run. A signal may reach the program a moment before the pilot.
//
// A later kill arrives while the task's files are collected, and must not make the finished task run again.
// See TestTaskFinishesWhileHubHangs.
func (k *killer) mayHaveStopped(exitedAt time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	isInTime := exitedAt.IsZero() || k.since.Sub(exitedAt) <= PreemptionTime
	return k.killed && isInTime
}

// killedFor returns why the worker was first killed. The reason is zero if it was not.
func (k *killer) killedFor() wire.Reason {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.reason
}

func (k *killer) mustSave() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.save
}

// pids returns the current process and its descendants, or nil if the worker has been killed.
func (k *killer) pids() []int {
	k.mu.Lock()
	p := k.process
	killed := k.killed
	k.mu.Unlock()
	if p == nil || killed {
		return nil
	}
	return p.Family()
}

// primaryOf returns the latest change of a job's primary, and false if there was none. It is safe for concurrent use.
func (e *Executor) primaryOf(job wire.JobID) (core.PrimaryChange, bool) {
	v, changed := e.primaries.Load(job)
	current, _ := v.(core.PrimaryChange)
	return current, changed
}

// primary returns the nodes to which the attempt sends its requests and its output now.
func (a *attempt) primary() core.PrimaryChange {
	if current, changed := a.x.primaryOf(a.start.Key.Job); changed {
		return current
	}
	return core.PrimaryChange{Job: a.start.Key.Job, Launcher: a.start.Primary, Source: a.start.Primary}
}
