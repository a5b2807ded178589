package executor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent/roster"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/jel/server"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// An attempt is one start of one worker, from its directory to its results.
type attempt struct {
	x     *Executor
	start core.Start
	log   *slog.Logger

	agent       context.Context // of the pilot's agent
	ctx         context.Context // of everything done for it
	cancel      context.CancelFunc
	starting    context.Context // of what is done before it has a process
	cancelStart context.CancelFunc

	alive   context.Context // ends with its process
	die     context.CancelFunc
	started chan struct{} // closed when env is set
	env     []string      // that it has started with
	once    *once         // nil: every worker runs the program

	mu      sync.Mutex
	process *process.Process
	killed  bool
	save    bool // it is told to stop, and its next attempt wants all that it has changed

	roster *roster.Job     // nil: the workers do not know of each other
	table  *roster.Table   // as it was when the worker started
	hosts  string          // the file that ZORILLA_HOSTS names
	net    *network.Worker // nil: it has the host's network

	tasks      *tasks // of its job, if that is a sweep
	gpus       []int  // its devices, by number
	temp       string // directory for temporary files; "" if it has none
	workDir    *process.WorkDir
	installed  *install.Place // nil: no packages
	siteInputs []*siteInput
	script     *batchjob.Job     // nil: the program is no job script
	binds      []mountns.Bind    // of a submitted job
	follower   *replica.Follower // nil: no files are sent while it runs
	membership *server.Worker    // nil: the job has none
	results    *resultSet
	collected  atomic.Bool // results is complete
	printed    []*output
	warnings   []string      // about the files that it started with
	over       chan struct{} // closed when run has returned
}

func newAttempt(ctx context.Context, x *Executor, s core.Start) *attempt {
	t := &attempt{
		x:     x,
		start: s,
		log:   x.Log.With("job", s.Key.Job.Short(), "rank", s.Key.Rank, "attempt", s.Key.Attempt),
		over:  make(chan struct{}),
		agent: ctx,
	}
	t.ctx, t.cancel = context.WithCancel(ctx)
	t.starting, t.cancelStart = context.WithCancel(t.ctx)
	t.alive, t.die = context.WithCancel(t.ctx)
	t.started = make(chan struct{})
	t.results = x.newResultSet(t.ctx, s.Key.Job, t.log)
	if s.Program.Once != nil {
		t.once = &once{t: t, meetings: make(chan net.Conn), met: make(chan struct{})}
	}
	return t
}

// run starts the worker, waits for its end, and tells the core of each step.
func (t *attempt) run() {
	defer close(t.over)
	defer t.cancelStart()
	defer t.die()
	defer t.once.close()
	gpus, err := t.x.gpus.take(t.gpusWanted())
	var result wire.Result
	if err == nil {
		t.gpus = gpus
		result, err = t.live()
		t.membership.Close(result.Exit) // if it was not started
		t.x.gpus.put(gpus)              // before the slots are free
	}
	if err != nil {
		reason := wire.ExitStartFailed
		if t.wasKilled() {
			reason = wire.ExitKilled
			err = errors.New("stopped before it was started")
		}
		t.log.Warn("worker not started", "error", err)
		result = wire.Result{Exit: wire.Exit{Reason: reason, Why: wire.ReasonOf(err)}}
		if u, ok := errors.AsType[unfitError](err); ok {
			result.Unfit = u.where
		}
	}
	t.collected.Store(true)
	if result.Exit.Reason == wire.ExitProgram && !result.Root.IsZero() {
		os.Symlink(t.workDir.Path(), t.x.Dir.Finished(t.start.Key)) //nolint:errcheck // not every file system has links
	}
	t.x.Agent.Do(func(now time.Duration, n *core.Node) { n.Exited(now, t.start.Key, result) })
}

// live runs the worker. An error means that it could not be started.
func (t *attempt) live() (wire.Result, error) {
	var none wire.Result
	p := t.start.Program
	key := t.start.Key
	id := fmt.Sprintf("%s-%d-%d", key.Job.Short(), key.Rank, key.Attempt)
	slot := t.start.Slots[0]

	workDir, err := t.x.supervisor.NewWorkDir(slot, id)
	if err != nil {
		return none, err
	}
	t.workDir = workDir
	t.results.dir = workDir
	set, err := t.inputs()
	if err != nil {
		return none, err
	}
	if !set.Root.IsZero() {
		if !t.x.files.has(key.Job, set) {
			return none, errors.New("the job's files are not here")
		}
		if len(p.ReadOnly) == 0 {
			err = staging.Materialize(t.starting, set, t.x.files.store, workDir.Root())
		} else if dir, serr := t.x.files.store.ReadOnlyTree(t.starting, key.Job, set, p.ReadOnly); serr != nil {
			err = serr
		} else {
			err = staging.MaterializeWithReadOnly(t.starting, set, t.x.files.store, workDir.Root(), p.ReadOnly, dir)
		}
		if err != nil {
			return none, err
		}
	}
	if err := t.linkSiteInputs(workDir.Root()); err != nil {
		return none, err
	}
	if p.Words != "" {
		if err := t.readWords(); err != nil {
			return none, err
		}
	}
	if t.installed, err = t.packages(); err != nil {
		return none, err
	}
	if t.tasks != nil {
		return t.runTasks(id)
	}
	if err := t.linkPackages(workDir.Root()); err != nil {
		return none, err
	}
	hide, err := t.showPaths()
	if err != nil {
		return none, err
	}
	defer hide()
	before, err := staging.TakeBaseline(t.starting, workDir.Root())
	if err != nil {
		return none, err
	}
	before.Umask = disk.Umask(t.start.Program.Umask)
	if s := t.submitted(); s != nil {
		before.Alias = s.Root
	}
	if t.follower, err = t.follow(key.Rank, key.Attempt); err != nil {
		return none, err
	}
	defer t.follower.Close()
	if !t.start.From.Root.IsZero() { // after the snapshot: it all counts as changed
		if err := t.resume(); err != nil {
			return none, err
		}
	}
	if err := t.follower.Start(t.starting); err != nil {
		return none, err
	}
	leave, err := t.meet(id)
	if err != nil {
		return none, err
	}
	defer leave()
	if err := t.joinNetwork(); err != nil {
		return none, err
	}
	defer t.net.Close()
	shared := process.SeeSharedMemory()
	began := time.Now()
	proc, err := t.launch(slot, id)
	if err != nil {
		return none, err
	}
	t.x.Agent.Do(func(now time.Duration, n *core.Node) { n.Started(now, key, proc.PID()) })

	stdout := t.output(1, proc.Stdout)
	stderr := t.output(2, proc.Stderr)
	exit := proc.Exit()
	t.die()
	ended := time.Now()
	result := wire.Result{Exit: exitWithin(p, exit), Memory: exit.Memory, Warnings: t.warnings}
	t.membership.Close(result.Exit)
	if p.Memory > 0 && !process.HasMemoryWatch {
		result.Warnings = append(result.Warnings, memoryNotWatched)
	}
	if err := t.x.temps.clear(slot); err != nil {
		t.log.Warn("temporary files not removed", "error", err)
	}
	if left := shared.Left(); len(left) > 0 {
		result.Warnings = append(result.Warnings, leftShared(left))
	}
	ran := ended.Sub(began)
	if t.x.Preemption != nil {
		result.Exit = t.x.Preemption.explain(t.ctx, result.Exit, ended, ran)
	}
	result.Warnings = append(result.Warnings, t.script.Refusals()...)
	t.requeue(&result)
	t.once.ended(&result)
	save := result.Exit.Reason == wire.ExitDrained || result.Exit.Reason == wire.ExitKilled && t.isSaved()
	result.Whole = save && t.x.Most > 0 && ran >= t.x.Most/5*4
	t.follower.End(save, result.Exit)
	if !save {
		t.follower.Finish(t.ctx, !result.Exit.OK() && !t.wasKilled())
	}
	t.printed = []*output{stdout, stderr}
	for _, o := range t.printed {
		if !o.rest(t.ctx, holdProbe) {
			t.log.Warn("output held open by a process that outlives the worker", "fd", o.fd)
		}
	}
	result.Stdout, _ = stdout.spool.Size()
	result.Stderr, _ = stderr.spool.Size()
	if t.x.Environment.doubt != "" {
		result.Warnings = append(result.Warnings, t.x.Environment.doubt)
	}
	if result.Exit.OK() {
		t.net.Flush(t.ctx)
	}
	t.gather(before, save, &result)
	return result, nil
}

// kill ends the worker and does not wait for that. A worker without a process is not started
// any more. Save says that the next attempt wants what this one has changed.
func (t *attempt) kill(grace time.Duration, save bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.killed = true
	t.save = save
	if t.process != nil {
		t.process.Kill(grace)
	}
	if t.process == nil || t.tasks != nil {
		t.cancelStart()
	}
}

func (t *attempt) isSaved() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.save
}

func (t *attempt) wasKilled() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.killed
}

// discard removes all files of the attempt.
func (t *attempt) discard() {
	t.kill(0, false)
	t.cancel()
	<-t.over
	t.results.withdraw()
	os.Remove(t.x.Dir.Finished(t.start.Key))
	if t.workDir != nil {
		if err := t.workDir.Remove(); err != nil {
			t.log.Warn("working directory not removed", "error", err)
		}
	}
}

// handOver gives the attempt's results to a hub.
func (t *attempt) handOver(h core.Handover) {
	select {
	case <-t.over:
	case <-t.ctx.Done():
		return
	}
	m := &wire.Handover{Worker: wire.Attempt{Rank: h.Key.Rank, Attempt: h.Key.Attempt}, Result: h.Result}
	if t.results.handOver(h, m, t.printed) {
		t.log.Info("the hub has the results")
	}
}
