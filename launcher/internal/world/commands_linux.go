package world

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Job is what the user asks "zorilla run" for.
type Job struct {
	Tasks   int // the tasks of a sweep; 0 means a parallel job
	AtOnce  int // the N of --array 1-TASKS%N; 0 means no limit
	Workers int // the workers of a parallel job; 0 means 1

	Takes      time.Duration // how long the program runs
	FirstTakes time.Duration // replaces Takes for the first task, unless it is 0
	Checkpoint bool          // the program saves its state after each tenth of its time
	FailsAt    int           // the program's first start fails instead of completing this tenth; 0 means never
	Bulk       int           // the size of a further output file, in bytes
	OutAt      string        // the name of the site that gets the results; empty means the laptop

	Lease time.Duration        // the value of --lease
	Edit  func(*workload.Spec) // sets further flags; may be nil
}

// A Launch is a job that the user has started. Its results go to one output directory, also after [Launch.Attach]
// and [Launch.Rerun].
type Launch struct {
	w     *World
	index int
	job   Job

	launcher  *Process // the current or last one
	session   *Session // nil unless the job runs in one
	id        string   // the ID of the newest run
	result    *frontend.Result
	interrupt chan struct{}
	abort     chan struct{}

	ready        []string // the sites that are said to be able to continue without the launcher
	lends        bool     // the sites are said to be able to exchange tasks
	renting      bool     // the launcher is said to be needed for renting instances
	events       []record.Event
	warnings     []record.Warned
	stoppedAt    time.Time // when the user last stopped the run
	stoppedUntil time.Time // when the user last began a rerun after a stop; a hub that missed the stop starts tasks until then
	rerunAt      time.Time // when the user last began a rerun
	statedAt     time.Time // when the run last said which sites can continue
	stalls       map[*Site]stall
	cancelled    map[string]cancellation // by the name of the task's directory
	atOnce       int                     // the present value of -j; 0 means no limit
	dropped      []string                // the names of the sites that the user has dropped
	isSelective  bool                    // the last rerun has a selector

	isHidden           bool // see [Launch.HideOutput]
	startedDuringFault bool // a fault was in progress while the last command started
}

// Start runs "zorilla run" at all sites of the world, and returns at once.
func (w *World) Start(job Job) *Launch {
	l := w.newLaunch(job)
	w.Logf("$ zorilla run %s", job)
	l.start(workload.Request{Machines: w.machinesFor(job.Lease), Spec: l.spec()})
	return l
}

func (j Job) String() string {
	text := fmt.Sprintf("-n %d", max(j.Workers, 1))
	if j.Tasks > 0 {
		text = fmt.Sprintf("--array 1-%d", j.Tasks)
	}
	if j.AtOnce > 0 {
		text += fmt.Sprintf("%%%d", j.AtOnce)
	}
	if j.Checkpoint {
		text += " --checkpoint " + checkpointName
	}
	if j.OutAt != "" {
		text += " --out " + j.OutAt + ":PATH"
	}
	return fmt.Sprintf("%s %s %v", text, programName, j.Takes)
}

func (w *World) newLaunch(job Job) *Launch {
	l := &Launch{w: w, job: job, atOnce: job.AtOnce, stalls: make(map[*Site]stall), cancelled: make(map[string]cancellation)}
	w.update(func() {
		l.index = len(w.runs)
		w.runs = append(w.runs, l)
	})
	return l
}

// machinesFor writes the sites file, and returns the flags that select it.
func (w *World) machinesFor(lease time.Duration) workload.Machines {
	m := workload.Machines{Dir: w.projectDir(), SitesFile: filepath.Join(w.dir, "sites.toml")}
	check(os.WriteFile(m.SitesFile, w.sitesFile(), 0o600))

	w.locked(func() { m.Sites = w.firstSites() })
	m.Pilot = w.pilotFile()
	m.Lease = lease
	if c := w.cloud(); c != nil {
		m.MaxCost = c.maxCost
	}
	return m
}

func (l *Launch) spec() workload.FullSpec {
	job := l.job
	spec := workload.Spec{Dir: l.w.projectDir(), Command: []string{"./" + programName, fmt.Sprint(l.index)}, Workers: job.Workers, Out: l.outDir()}
	if job.Tasks > 0 {
		spec.Command = append(spec.Command, "{}")
		spec.Array = []string{fmt.Sprint("1-", job.Tasks)}
		spec.Jobs = job.AtOnce
	} else {
		spec.Network = wire.NetworkHost
	}
	if job.Checkpoint {
		spec.Checkpoint = []string{checkpointName}
	}
	if job.OutAt != "" {
		spec.Out = job.OutAt + ":" + spec.Out
	}

	if job.Edit != nil {
		job.Edit(&spec)
	}
	spec.Env = append(spec.Env, l.variable())
	spec.Inputs = append(spec.Inputs, workload.Input{Src: inputName})
	return workload.FullSpec{Spec: spec}
}

// variable returns the argument of the job's flag --env.
func (l *Launch) variable() string { return fmt.Sprintf("%s=%d", variableName, l.index) }

// outDir returns the directory in which the user expects the results.
func (l *Launch) outDir() string {
	m := l.w.Laptop
	if l.job.OutAt != "" {
		m = l.w.machineAt(l.job.OutAt)
	}
	return filepath.Join(m.dir, fmt.Sprint("out", l.index))
}

// units returns the job's tasks or workers.
func (l *Launch) units() (list []unit) {
	for n := range l.job.Tasks {
		list = append(list, unit{l, tasks.Name(n + 1)})
	}
	for rank := 0; l.job.Tasks == 0 && rank < max(l.job.Workers, 1); rank++ {
		list = append(list, unit{l, record.WorkerName(rank)})
	}
	return list
}

func (w *World) newLauncher() *Process { return &Process{machine: w.Laptop, role: wire.RoleLauncher} }

// config returns the configuration of a launcher.
func (p *Process) config(m workload.Machines) frontend.Config {
	return frontend.OnSystem(frontend.Config{Machines: m, Backends: p.backends(), StateDir: p.w.stateDir(), Log: p.logger()}, p)
}

func (p *Process) logger() *slog.Logger {
	if os.Getenv(logVariable) == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// start starts a launcher for a request.
func (l *Launch) start(r workload.Request) {
	p := l.w.newLauncher()
	l.begin(p)
	l.w.spawn(p, func() int {
		s, err := frontend.Prepare(p.config(r.Machines), r.Spec)
		return l.submit(p, s, err)
	})
}

// begin records that a launcher has the job.
func (l *Launch) begin(p *Process) {
	l.w.update(func() {
		l.launcher = p
		l.result = nil
		l.interrupt = make(chan struct{})
		l.abort = make(chan struct{})
		l.ready = nil
		l.lends = false
		l.renting = false
		l.startedDuringFault = l.w.hasFault()
	})
}

// submit runs a job unless preparing it has failed with err, and returns the command's exit status.
func (l *Launch) submit(p *Process, s *frontend.Submission, err error) int {
	var r frontend.Result
	if err != nil {
		r = frontend.Refused(err)
	} else {
		r = s.Run(p.ctx, frontend.Hooks{Events: func(e record.Event) { l.observe(p, e) }, Stop: frontend.Stopper{Graceful: l.interrupt, Now: l.abort}})
	}
	if p.ctx.Err() != nil {
		return r.Exit
	}

	l.w.Logf("zorilla: job%d ends with status %d: %v", l.index, r.Exit, r.Err)
	if r.Exit == l.successStatus() && !l.isSelective {
		l.checkResults()
		l.checkCounts(r.Status.Sweep)
	}
	l.w.checkKept("after the run")
	if l.session == nil && r.State != "" {
		l.w.checkClean(r.Run)
	}

	l.w.update(func() { l.result = &r })
	return r.Exit
}

// observe records what the user is told.
func (l *Launch) observe(p *Process, e record.Event) {
	if p.ctx.Err() != nil {
		return
	}
	p.checkAwake("reports %+v", e.Data)
	l.w.logEvent(e)
	l.w.locked(func() { l.events = append(l.events, e) })

	switch d := e.Data.(type) {
	case record.RunStarted:
		l.w.update(func() { l.id = e.Run })
	case record.RunUpdated:
		l.w.update(func() { l.noteUpdated(d) })
	case record.TasksCancelled:
		l.w.update(func() { l.noteCancelled(d) })
	case record.Warned:
		l.w.update(func() {
			l.warnings = append(l.warnings, d)
			for _, s := range l.w.sites {
				s.atRisk = s.atRisk || (d.Code == record.WarnResultsAtRisk && d.Site == s.Name)
			}
		})
	case record.Noted:
		if d.Code == record.NoteNeedsRoom {
			l.w.update(func() {
				for _, s := range l.w.sites {
					s.needsRoom = s.needsRoom || d.Site == s.Name
				}
			})
		}
		if d.Code.IsReadiness() {
			l.w.update(func() {
				l.ready = d.Sites
				l.statedAt = time.Now()
				l.renting = len(d.Renting) > 0
				for _, s := range l.w.sites {
					s.atRisk = s.atRisk || slices.Contains(d.AtRisk, s.Name)
				}
			})
		}
		if d.Code == record.NoteSitesLend {
			l.w.update(func() { l.lends = true })
		}
	}
}

// logEvent adds the events that a user would read to the transcript.
func (w *World) logEvent(e record.Event) {
	switch d := e.Data.(type) {
	case record.Warned:
		w.Logf("zorilla: warning: %s", strings.TrimPrefix(d.Site+": "+d.Text, ": "))
	case record.Noted:
		w.Logf("zorilla: %s", strings.TrimPrefix(d.Site+": "+d.Text, ": "))
	case record.SiteChanged:
		var before record.SiteState
		w.locked(func() {
			before = w.shown[d.Site]
			w.shown[d.Site] = d.State
		})
		if d.State != before {
			w.Logf("zorilla: site %s is %s %s", d.Site, d.State, d.Error)
		}
	case record.PilotChanged:
		w.Logf("zorilla: %s on %s is %s %s", d.Role, d.Name, d.State, d.Reason)
	case record.WorkerChanged:
		if d.Reason != "" {
			w.Logf("zorilla: worker %d, attempt %d, is %s on %s: %s", d.Rank, d.Attempt, d.State, d.Host, d.Reason)
		}
	}
}

// Launcher returns the job's current or last launcher.
func (l *Launch) Launcher() (p *Process) {
	l.w.locked(func() { p = l.launcher })
	return p
}

// AwaitReady waits until the user has been told that each of the sites can continue without the launcher.
func (l *Launch) AwaitReady(list ...*Site) {
	for _, s := range list {
		l.w.expect(s.Name+" to be ready", time.Hour, func() bool { return slices.Contains(l.ready, s.Name) })
	}
}

// AwaitRented waits until the user has been told that some site can continue, and that no renting needs the launcher.
func (l *Launch) AwaitRented() {
	l.w.expect(string(AtRented), time.Hour, func() bool { return l.hasReached(AtRented) })
}

// Starts returns how often the job's program has started.
func (l *Launch) Starts() (n int) {
	l.w.locked(func() { n = len(l.attempts()) })
	return n
}

// Finishes returns how often the job's program has run to its end.
func (l *Launch) Finishes() (n int) {
	l.w.locked(func() { n = l.finishes() })
	return n
}

// AwaitStarts waits until the job's program has started n times.
func (l *Launch) AwaitStarts(n int) {
	l.w.expect(fmt.Sprint(n, " starts"), maxDuration, func() bool { return len(l.attempts()) >= n })
}

// AwaitStartsOrEnd is like [Launch.AwaitStarts], but reports false if the job's command ends first.
func (l *Launch) AwaitStartsOrEnd(n int) bool {
	l.w.expect(fmt.Sprint(n, " starts"), maxDuration, func() bool { return len(l.attempts()) >= n || l.result != nil })
	return l.Starts() >= n
}

// AwaitFinishes waits until the job's program has run to its end n times.
func (l *Launch) AwaitFinishes(n int) {
	l.w.expect(fmt.Sprint(n, " finishes"), maxDuration, func() bool { return l.finishes() >= n })
}

// attempts returns the starts of the job's program. The caller holds w.mu.
func (l *Launch) attempts() []*attempt {
	return slices.DeleteFunc(slices.Clone(l.w.history.attempts), func(a *attempt) bool { return a.run != l })
}

func (l *Launch) finishes() int {
	return len(slices.DeleteFunc(l.attempts(), func(a *attempt) bool { return !a.finished }))
}

// Warnings returns the warnings that the user has seen.
func (l *Launch) Warnings() (list []record.Warned) {
	l.w.locked(func() { list = slices.Clone(l.warnings) })
	return list
}

// Notes returns the texts of the notes that the user has seen.
func (l *Launch) Notes() (texts []string) {
	l.w.locked(func() {
		for _, e := range l.events {
			if note, ok := e.Data.(record.Noted); ok {
				texts = append(texts, note.Text)
			}
		}
	})
	return texts
}

// Ended reports whether the job's last command has ended by itself.
func (l *Launch) Ended() (ended bool) {
	l.w.locked(func() { ended = l.result != nil })
	return ended
}

// Wait waits for the job's command to end, and returns its result. The launcher must not have been killed.
func (l *Launch) Wait() frontend.Result {
	// Even on one slot, and with each program started three times, the job should end in this time.
	limit := time.Hour + 3*time.Duration(len(l.units()))*l.job.Takes

	var r *frontend.Result
	hasEnded := func() bool {
		r = l.result
		return r != nil && (l.session != nil || l.launcher.exited)
	}

	// A launcher that hears from no machine may be on a network that blocks SSH. It therefore waits for instances that all
	// hang, until the provider ends them. See TestProviderAnswersButInstanceDoesNot.
	l.w.expect("the run to end", limit, func() bool { return hasEnded() || l.w.hasOnlyHungInstances() })
	l.w.expect("the instances that hang to end", defaultLifetime, func() bool { return hasEnded() || !l.w.hasOnlyHungInstances() })
	l.w.expect("the run to end", limit, hasEnded)
	return *r
}

// Succeeds waits for the job's command to end, and requires status 0, or 4 if tasks were cancelled. After an administrator has cancelled a batch job, the
// command may also fail for lack of pilots. A task may fail if it cannot be told from one that kills its pilots.
func (l *Launch) Succeeds() {
	l.w.noteProtected(Completes)
	r := l.Wait()
	if r.Exit == l.successStatus() {
		return
	}

	wasCancelled := false
	seemsDeadly := false
	l.w.locked(func() {
		seemsDeadly = l.lacksOnlyDeadlyTasks()
		wasCancelled = slices.ContainsFunc(l.w.sites, func(s *Site) bool { return s.queue != nil && s.queue.revoked > 0 })
	})
	lacksPilots := wasCancelled && r.Exit == record.ExitSites
	blamesTask := seemsDeadly && r.Exit == 128+int(syscall.SIGKILL)
	if !lacksPilots && !blamesTask {
		l.w.breach(Completes, "the run has ended with status %d: %v", r.Exit, r.Err)
	}
}

// deadlyDeaths is the documented number of pilots that may die with a task before it fails.
const deadlyDeaths = 3

// lacksOnlyDeadlyTasks reports whether each unfinished task of a sweep was running in deadlyDeaths pilots that the world has
// killed, all on one machine or also on one where other programs have finished. The caller holds w.mu.
func (l *Launch) lacksOnlyDeadlyTasks() bool {
	finished := make(map[unit]bool)
	working := make(map[*Machine]bool)
	deaths := make(map[unit][]*Machine)
	for _, a := range l.attempts() {
		if a.finished {
			finished[a.unit] = true
			working[a.pilot.machine] = true
		} else if a.pilot.killed && !a.pilot.doomed.IsZero() {
			deaths[a.unit] = append(deaths[a.unit], a.pilot.machine)
		}
	}

	isHarmless := func(u unit) bool {
		machines := deaths[u]
		onOneMachine := len(slices.Compact(slices.Clone(machines))) == 1
		onWorkingMachine := slices.ContainsFunc(machines, func(m *Machine) bool { return working[m] })
		isDeadly := len(machines) >= deadlyDeaths && (onOneMachine || onWorkingMachine)
		isMissing := !finished[u] && !u.isCancelled()
		return isMissing && !isDeadly
	}
	return l.job.Tasks > 0 && !slices.ContainsFunc(l.units(), isHarmless)
}

// Require records a broken [Expectation] unless a condition holds.
func (w *World) Require(condition bool, format string, args ...any) {
	if !condition {
		w.breach(Expectation, format, args...)
	}
}

// Interrupt presses Ctrl-C once.
func (l *Launch) Interrupt() {
	l.w.Logf("$ ^C")
	l.w.noteDisturbance()
	l.w.noteCheckpoints()
	l.w.update(func() {
		l.stoppedAt = time.Now()
		close(l.interrupt)
	})
}

// InterruptAgain presses Ctrl-C for the second time.
func (l *Launch) InterruptAgain() {
	l.w.Logf("$ ^C")
	l.w.locked(func() { close(l.abort) })
}

// Abort presses Ctrl-C twice.
func (l *Launch) Abort() {
	l.Interrupt()
	l.InterruptAgain()
}

// Terminate sends SIGTERM to the launcher, and SIGKILL after grace, as a shutdown does. A shutdown closes the
// terminal, so the command exits at once if the run can continue. Otherwise it treats SIGTERM like Ctrl-C.
func (l *Launch) Terminate(grace time.Duration) {
	p := l.Launcher()
	if l.canContinue() {
		l.w.Logf("the laptop shuts down, and leaves the run to its sites")
		p.Kill()
		return
	}

	l.Interrupt()
	if !l.w.awaitFor(context.Background(), grace, func() bool { return p.exited }) {
		p.Kill()
	}
}

// Abandon kills the launcher, and lets the given time pass. That may be longer than any other scenario.
func (l *Launch) Abandon(d time.Duration) {
	killed := time.Now()
	l.Launcher().Kill()
	l.w.deadline.Reset(d + maxDuration)
	l.w.Sleep(d)

	// The file system has the real time, which never shows that the lease has ended.
	check(os.Chtimes(filepath.Join(l.record().Path, "heartbeat"), killed, killed))
}

// canContinue reports whether Zorilla's record says that the sites would continue the job without its launcher.
func (l *Launch) canContinue() bool {
	var started bool
	l.w.locked(func() { started = l.id != "" })
	return started && record.CanContinue(l.record())
}

func (l *Launch) hasSucceeded() (ok bool) {
	status := l.successStatus()
	l.w.locked(func() { ok = l.result != nil && l.result.Exit == status })
	return ok
}

// record returns Zorilla's record of the job's newest run.
func (l *Launch) record() record.RunInfo {
	info, err := l.w.state().Run(l.ID())
	check(err)
	return info
}

// ID returns the name of the job's latest run.
func (l *Launch) ID() (id string) {
	l.w.locked(func() { id = l.id })
	return id
}

// AttachTo is like [Launch.Attach] for an earlier run of the job.
func (l *Launch) AttachTo(run string) bool {
	l.w.locked(func() { l.id = run })
	return l.Attach()
}

func (w *World) state() *record.State {
	state, err := record.OpenState(w.stateDir())
	check(err)
	return state
}

// Attach runs "zorilla attach" for a run without a launcher, and returns at once. It reports false if Zorilla says
// that the run cannot be taken over.
func (l *Launch) Attach() bool {
	l.w.Logf("$ zorilla attach")
	info := l.record()
	if !record.Resumable(info) {
		l.w.Logf("zorilla: the run cannot be taken over")
		return false
	}

	r, err := frontend.ReadTakeOver(info)
	check(err)
	l.w.locked(func() { l.session = nil })
	l.start(r)
	return true
}

// LoseInputs leaves a sweep as if its launcher had been killed before it saved the inputs.
func (l *Launch) LoseInputs() { check(os.Remove(inputs.SnapshotIn(l.record().Path, true).Index)) }

// Fetch runs "zorilla attach" for a run without a launcher, waits for its end, and checks that the user then has all
// finished results.
func (l *Launch) Fetch() {
	l.w.awaitRepairs()
	if l.Attach() {
		l.Wait()
	}
	l.CheckDelivered()
}

// cleanupOptions completes o for a command that runs as p.
func (p *Process) cleanupOptions(o cleanup.Options) cleanup.Options {
	o.Access = sites.Access{Backends: p.backends(), System: p, Log: p.logger()}
	o.State = p.w.stateDir()
	return o
}

// Rerun runs "zorilla rerun" for a sweep that has ended, and returns at once.
func (l *Launch) Rerun() { l.RerunWith(func(*workload.Earlier) {}) }

// RerunWith is like [Launch.Rerun] with further arguments.
func (l *Launch) RerunWith(edit func(*workload.Earlier)) {
	l.w.Logf("$ zorilla rerun")
	r, err := workload.ReadSweep(l.record())
	check(err)

	edit(r.Spec.Earlier)
	r.Machines = l.w.machinesFor(l.job.Lease)
	l.w.locked(func() {
		l.atOnce = l.job.AtOnce
		l.dropped = nil
		for _, s := range l.w.sites {
			if s.queue != nil {
				s.queue.pilots = 0
			}
		}
		l.isSelective = r.Spec.Earlier.Selector != nil
		l.session = nil
		if l.stoppedAt.After(l.rerunAt) {
			l.stoppedUntil = time.Now()
		}
		l.rerunAt = time.Now()
	})
	l.start(r)
}

// GC runs "zorilla gc" without arguments, and returns the leftovers that it reports.
func (w *World) GC() []record.Leftover {
	w.Logf("$ zorilla gc")
	left := w.gc(cleanup.Options{})
	w.checkKept("after gc")
	return left
}

// Discard runs "zorilla gc --yes RUN", which may destroy the job's results at the sites.
func (l *Launch) Discard() {
	l.w.Logf("$ zorilla gc --yes RUN")
	l.noteDiscard()
	l.w.gc(cleanup.Options{
		Runs:    []string{l.record().Owner()},
		Discard: func(context.Context, string, []string) bool { return true },
	})
}

func (w *World) gc(o cleanup.Options) (left []record.Leftover) {
	p := w.newLauncher()
	var report cleanup.Report
	w.spawn(p, func() int {
		var err error
		report, err = cleanup.Run(p.ctx, p.cleanupOptions(o))
		for _, run := range report.Runs {
			w.Logf("zorilla: run %s: removed %d resources, %d left, results at %d hosts", run.Run, len(run.Removed), len(run.Left), len(run.Results))
		}

		w.Logf("zorilla: gc has skipped %d runs: %v", len(report.Alone), err)
		return 0
	})
	w.expect("gc to end", time.Hour, func() bool { return p.exited })

	for _, run := range report.Runs {
		w.checkClean(run.Run)
		left = append(left, run.Left...)
	}
	return left
}

// A Session is a launcher that keeps its pilots for several jobs, as "zorilla up" does.
type Session struct {
	launcher *Process
	session  *frontend.Session
	down     chan struct{}
	jobs     sync.WaitGroup
}

// Up starts a session for the given number of workers at all sites of the world. Zero omits the flag -n.
func (w *World) Up(workers int) *Session {
	w.Logf("$ %s", strings.TrimSuffix(fmt.Sprint("zorilla up -n ", workers), " -n 0"))
	s := &Session{launcher: w.newLauncher(), down: make(chan struct{})}
	p := s.launcher
	m := w.machinesFor(0)
	m.Size.Workers = workers

	w.spawn(p, func() int {
		cfg := frontend.Named(p.config(m), "default")
		id := ""
		cfg.Events = func(e record.Event) {
			p.checkAwake("reports %+v", e.Data)
			id = cmp.Or(id, e.Run)
		}
		session, err := frontend.Open(p.ctx, cfg)
		check(err)
		w.update(func() { s.session = session })

		select {
		case <-s.down:
		case <-p.ctx.Done():
		}
		err = session.Close()
		s.jobs.Wait() // the files of a killed launcher are put back only when nothing writes them
		if p.ctx.Err() == nil {
			w.Logf("zorilla: the session has ended: %v", err)
			w.checkClean(id)
		}
		return 0
	})
	w.expect("the session to open", time.Hour, func() bool { return s.session != nil })
	return s
}

// Start runs "zorilla run" in the session, and returns at once.
func (s *Session) Start(job Job) *Launch {
	p := s.launcher
	l := p.w.newLaunch(job)
	p.w.Logf("$ zorilla run %s", job)
	l.session = s
	l.begin(p)

	s.jobs.Go(func() {
		submission, err := s.session.Prepare(l.spec())
		l.submit(p, submission, err)
	})
	return l
}

// Down runs "zorilla down", and returns when the session has ended.
func (s *Session) Down() {
	p := s.launcher
	p.w.Logf("$ zorilla down")
	close(s.down)
	p.w.expect("the session to end", time.Hour, func() bool { return p.exited })
}
