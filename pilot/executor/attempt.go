package executor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/channel"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/jelserver"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/pilot/packages"
	"github.com/zorilla-grid/zorilla/pilot/replica"
	"github.com/zorilla-grid/zorilla/pilot/roster"
	"github.com/zorilla-grid/zorilla/pilot/samepath"
	"github.com/zorilla-grid/zorilla/pilot/worker"
	"github.com/zorilla-grid/zorilla/pilot/worker/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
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
	process *worker.Process
	killed  bool
	save    bool // it is told to stop, and its next attempt wants all that it has changed

	roster *roster.Job     // nil: the workers do not know of each other
	table  *roster.Table   // as it was when the worker started
	hosts  string          // the file that ZORILLA_HOSTS names
	net    *network.Worker // nil: it has the host's network

	tasks      *tasks // of its job, if that is a sweep
	gpus       []int  // its devices, by number
	temp       string // directory for temporary files; "" if it has none
	sandbox    *worker.Sandbox
	installed  *packages.Place // nil: no packages
	siteInputs []*siteInput
	script     *batchjob.Job     // nil: the program is no job script
	binds      []samepath.Bind   // of a submitted job
	follower   *replica.Follower // nil: no files are sent while it runs
	pool       *jelserver.Worker // nil: the job has none
	outputs    *staging.Set
	printed    []*output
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
		t.pool.Close(result.Exit) // if it was not started
		t.x.gpus.put(gpus)        // before the slots are free
	}
	if err != nil {
		reason := wire.ExitStartFailed
		if t.wasKilled() {
			reason = wire.ExitKilled
			err = errors.New("stopped before it was started")
		}
		t.log.Warn("worker not started", "error", err)
		result = wire.Result{Exit: wire.Exit{Reason: reason, Text: wire.Reason(err.Error())}}
		if u, ok := errors.AsType[unfitError](err); ok {
			result.Unfit = u.where
		}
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

	sandbox, err := t.x.supervisor.Sandbox(slot, id)
	if err != nil {
		return none, err
	}
	t.sandbox = sandbox
	set, err := t.inputs()
	if err != nil {
		return none, err
	}
	if !set.Root.IsZero() {
		if !t.x.files.has(key.Job, set) {
			return none, errors.New("the job's files are not here")
		}
		if len(p.Shared) == 0 {
			err = staging.Materialize(t.starting, set, t.x.files.store, sandbox.Root())
		} else if dir, serr := t.x.files.store.Share(t.starting, key.Job, set, p.Shared); serr != nil {
			err = serr
		} else {
			err = staging.MaterializeShared(t.starting, set, t.x.files.store, sandbox.Root(), p.Shared, dir)
		}
		if err != nil {
			return none, err
		}
	}
	if err := t.linkSiteInputs(sandbox.Root()); err != nil {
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
	if err := t.linkPackages(sandbox.Root()); err != nil {
		return none, err
	}
	hide, err := t.showPaths()
	if err != nil {
		return none, err
	}
	defer hide()
	before, err := staging.TakeSnapshot(t.starting, sandbox.Root())
	if err != nil {
		return none, err
	}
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
	shared := worker.SeeSharedMemory()
	began := time.Now()
	process, err := t.launch(slot, id)
	if err != nil {
		return none, err
	}
	t.x.Agent.Do(func(now time.Duration, n *core.Node) { n.Started(now, key, process.PID()) })

	stdout := t.output(1, process.Stdout)
	stderr := t.output(2, process.Stderr)
	exit := process.Exit()
	t.die()
	ended := time.Now()
	result := wire.Result{Exit: exitWithin(p, exit), Memory: exit.Memory}
	t.pool.Close(result.Exit)
	if p.Memory > 0 && !worker.HasMemoryWatch {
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

// leftShared tells of what came into the host's shared memory while a worker ran, and stays.
// It may be of another program of the user's: so we do not remove it.
func leftShared(commands []string) string {
	slices.Sort(commands)
	host, _ := os.Hostname()
	text := strings.Join(commands[:min(len(commands), 3)], "; ")
	if more := len(commands) - 3; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return fmt.Sprintf("while it ran something was left in the memory of %s that programs share; if no other one of yours needs that, type there: %s", host, text)
}

// readWords reads the arguments and variables that came as a file.
func (t *attempt) readWords() error {
	p := *t.start.Program // which other workers have, too
	data, err := t.sandbox.Root().ReadFile(p.Words)
	if err == nil {
		err = t.sandbox.Root().Remove(p.Words)
	}
	if err != nil {
		return fmt.Errorf("arguments: %w", err)
	}
	words, err := wire.DecodeWords(data)
	p.Argv, p.Env = slices.Concat(p.Argv, words.Args), slices.Concat(p.Env, words.Env)
	t.start.Program = &p
	return err
}

// launch starts the process in its sandbox.
func (t *attempt) launch(slot int, id string) (*worker.Process, error) {
	spec, err := t.spec(slot, id)
	if err == nil && t.once != nil {
		err = t.once.prepare(&spec)
		defer spec.Stdin.Close()
	}
	if err != nil {
		return nil, err
	}
	if spec, err = t.inNetwork(spec); err != nil {
		return nil, err
	}
	process, err := t.begin(spec)
	if err == nil {
		t.admit(spec.Env)
	}
	return process, err
}

// spec returns what is to be started, but for its standard input.
func (t *attempt) spec(slot int, id string) (worker.Spec, error) {
	var none worker.Spec
	p := t.start.Program
	env, err := t.x.Environment.get(t.starting)
	if err != nil {
		return none, err
	}
	if err := t.sharePorts(); err != nil {
		return none, err
	}
	if t.temp, err = t.x.temps.take(slot); err != nil {
		return none, fmt.Errorf("directory for temporary files: %w", err)
	}
	launch, err := t.prepare(p.Argv)
	if err != nil {
		return none, err
	}
	if p.Script != nil {
		env = batchjob.Base(env, p.Script, t.x.Environment.typed)
	}
	env = append(t.torchVariables(slices.Concat(env, p.Env)), env...)
	// Of a variable that is there twice the last one counts.
	env = (&exec.Cmd{Env: slices.Concat(env, tempVariables(t.temp, t.x.Environment.desktop), p.Env, t.variables(), t.rosterVariables(), t.markerVariable())}).Environ()
	env = t.net.Environ(env)
	pool, err := t.openPool(id, env)
	if err != nil {
		return none, err
	}
	env = (&exec.Cmd{Env: append(env, pool...)}).Environ()
	if t.installed != nil {
		env = t.installed.Environ(env)
	} else if s := t.submitted(); s != nil && s.Environment != "" { // the host has it itself
		env = packages.Environ(env, []string{"PATH=" + s.Environment + "/bin:{PATH}"})
	}
	if kindOf(p.Runtime) == runtimes.Command {
		if launch.Argv[0], err = runtimes.FindProgram(launch.Argv[0], valueOf(env, "PATH")); err != nil {
			return none, err
		}
	}
	return t.asScript(worker.Spec{
		Slot:      slot,
		ID:        id,
		Argv:      launch.Argv,
		Env:       t.x.gpus.environ(append(env, launch.Env...), t.gpus),
		Dir:       p.Dir,
		KillGrace: p.KillGrace,
		Memory:    p.Memory,
	})
}

// begin starts a process with the program's standard input.
func (t *attempt) begin(spec worker.Spec) (*worker.Process, error) {
	if in := t.start.Program.Stdin; in != "" && spec.Stdin == nil {
		stdin, err := t.sandbox.Root().Open(in)
		if err != nil {
			return nil, fmt.Errorf("standard input: %w", err)
		}
		defer stdin.Close()
		spec.Stdin = stdin
	} else if t.start.Program.Channel {
		stdin, err := t.openChannel()
		if err != nil {
			return nil, fmt.Errorf("channel to home: %w", err)
		}
		defer stdin.Close()
		spec.Stdin, spec.Env = stdin, append(spec.Env, channel.DirVariable+"="+t.x.channelDir())
	}
	process, err := t.x.supervisor.Start(t.starting, spec)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.process = process
	if t.killed {
		process.Kill(0)
	}
	return process, nil
}

// prepare finds out how to run a command, with the paths that it has in this directory. An absolute path names one of the host's own
// programs, which runs as it is.
func (t *attempt) prepare(argv []string) (runtimes.Launch, error) {
	p := t.start.Program
	argv = wire.WordsIn(t.sandbox.Path(), argv)
	kind := kindOf(p.Runtime)
	if kind == runtimes.Native && filepath.IsAbs(argv[0]) {
		return runtimes.Launch{Argv: argv}, nil
	}
	memory := p.Memory
	if memory == 0 {
		memory = t.x.memory * int64(len(t.start.Slots))
	}
	return t.x.finder.Prepare(t.starting, runtimes.App{Kind: kind, Path: argv[0], Java: int(p.Java)}, runtimes.Options{
		Dir:     t.sandbox.Path(),
		Temp:    t.temp,
		App:     argv[0],
		From:    p.Dir,
		Args:    argv[1:],
		Memory:  memory,
		Cores:   len(t.start.Slots),
		JVMOpts: p.JVM,
	})
}

// variables returns the environment variables by which a program knows its rank and job.
func (t *attempt) variables() []string {
	key := t.start.Key
	return []string{
		"ZORILLA_JOB=" + key.Job.String(),
		"ZORILLA_RANK=" + strconv.FormatUint(uint64(key.Rank), 10),
		"ZORILLA_SIZE=" + strconv.Itoa(t.start.Size),
		"ZORILLA_ATTEMPT=" + strconv.FormatUint(uint64(key.Attempt), 10),
		"ZORILLA_SCRATCH=" + t.sandbox.Path(),
		"PWD=" + filepath.Join(t.sandbox.Path(), filepath.FromSlash(t.start.Program.Dir)),
	}
}

// gather finds the files to bring home and offers them to the primary. With all it takes
// everything that the attempt has changed, for the next attempt; if a part of that cannot be
// had it takes nothing.
func (t *attempt) gather(before *staging.Snapshot, all bool, result *wire.Result) {
	if t.ctx.Err() != nil {
		return
	}
	globs := t.start.Program.Outputs
	err := t.sandbox.Renew()
	if all && err == nil {
		globs = nil
		// In this order: an input that was half overwritten comes back as it was.
		err = errors.Join(noteRemoved(t.sandbox.Root(), before), t.completeCheckpoint(result))
	}
	var found *staging.Collected
	if err == nil {
		found, err = staging.Collect(t.ctx, t.sandbox.Root(), globs, before)
	}
	if err != nil {
		t.log.Warn("outputs not collected", "error", err)
		result.Warnings = append(result.Warnings, "outputs not collected: "+err.Error())
		result.Missing = 1
		return
	}
	for _, glob := range found.Unmatched {
		result.Warnings = append(result.Warnings, fmt.Sprintf("--output %s matches no file", glob))
	}
	result.Missing = uint32(min(found.Lost, math.MaxInt32))
	for _, s := range found.Skipped {
		if s.Reason.Lost() && len(result.Warnings) < wire.MaxWarnings {
			name := s.Name
			if len(name) > 200 {
				name = name[:100] + "..." + name[len(name)-80:]
			}
			result.Warnings = append(result.Warnings, fmt.Sprintf("%q cannot be sent: %s %s", name, s.Reason, s.Detail))
		}
	}
	if found.Set.Len() > 0 && !(all && result.Missing > 0) {
		t.outputs = found.Set
		t.x.Agent.Library().Add(t.start.Key.Job, found.Set)
		set := found.Set.Name()
		result.Root, result.Times = set.Root, set.Times
	}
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
	if t.outputs != nil {
		t.x.Agent.Library().Remove(t.start.Key.Job, t.outputs)
	}
	if t.sandbox != nil {
		if err := t.sandbox.Remove(); err != nil {
			t.log.Warn("sandbox not removed", "error", err)
		}
	}
}

// stay moves the attempt's directory to where it outlives this agent, until a lease ends, and
// returns its new path; empty when that failed.
func (t *attempt) stay(lease time.Duration) string {
	<-t.over
	if t.sandbox == nil {
		return ""
	}
	if t.outputs != nil {
		t.x.Agent.Library().Remove(t.start.Key.Job, t.outputs)
		t.outputs = nil
	}
	place, err := t.x.results.Take(t.sandbox, t.start.Key, lease)
	if err != nil {
		t.log.Warn("results do not stay on this host", "error", err)
		return ""
	}
	return place
}

// inGB writes a number of bytes for people, with two decimals.
func inGB(n int64) string {
	for _, u := range []struct {
		size int64
		name string
	}{{1e9, "GB"}, {1e6, "MB"}} {
		if n >= u.size {
			return strconv.FormatFloat(math.Round(float64(n)/float64(u.size)*100)/100, 'f', -1, 64) + " " + u.name
		}
	}
	return strconv.FormatInt(n, 10) + " bytes"
}

const memoryNotWatched = "--memory chose its place only: on this system nothing holds a worker to it"

// exitWithin is exitOf for a program that may have a limit of memory.
func exitWithin(p *wire.Program, e worker.Exit) wire.Exit {
	if p.Memory > 0 && e.OverMemory {
		return wire.Exit{Reason: wire.ExitProgram, Signal: uint8(syscall.SIGKILL), Text: fmt.Sprintf("used %s of --memory %s", inGB(e.Memory), strings.ReplaceAll(inGB(p.Memory), " ", ""))}
	}
	return exitOf(e)
}

// exitOf returns the end of a process as messages tell it.
func exitOf(e worker.Exit) wire.Exit {
	switch {
	case e.Err != nil:
		return wire.Exit{Reason: wire.ExitLost, Text: wire.Reason(e.Err.Error())}
	case e.Killed:
		return wire.Exit{Reason: wire.ExitKilled, Code: int32(e.Code), Signal: signalNumber(e.Signal)}
	case e.Signal != 0:
		return wire.Exit{Reason: wire.ExitProgram, Signal: signalNumber(e.Signal)}
	}
	return wire.Exit{Reason: wire.ExitProgram, Code: int32(e.Code)}
}

// kindOf returns the runtime of a name in a message; a program of an unknown one runs as it is.
func kindOf(s string) runtimes.Kind {
	for _, k := range []runtimes.Kind{runtimes.Native, runtimes.Script, runtimes.JVM, runtimes.Command} {
		if k.String() == s {
			return k
		}
	}
	return runtimes.Native
}

func signalNumber(s syscall.Signal) uint8 {
	if s < 0 || s > 64 {
		return 0
	}
	return uint8(s)
}
