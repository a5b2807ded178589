package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/pythonhook"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/pilot/jel/server"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// closeTimeout bounds the wait for workers to exit when the executor closes.
const closeTimeout = 15 * time.Second

// Config configures an [Executor].
type Config struct {
	Agent       *agent.Agent
	Replicas    *replica.Node
	Networks    *network.Node
	Dir         *sessiondir.Dir
	Program     string // a path by which this process can execute its own binary
	Name        string // argv[0] for the processes that are started from Program
	Offer       wire.Offer
	GPUs        []gpu.Device
	Environment *Environment
	Preemption  *Preemption   // nil unless a scheduler has started the pilot
	Shielded    bool          // workers start with SIGUSR1 and SIGUSR2 ignored; see [process.Config]
	MaxRunTime  time.Duration // the longest time that a worker can run on this pilot; 0 means no limit
	Patience    time.Duration // see [Patience]; 0 means the default
	Packages    install.Store // where the packages of jobs are installed
	Cache       *store.Cache  // caches the files of jobs for later pilots; nil disables it
	Loans       store.Loans   // the launcher's copies of inputs; empty unless the pilot runs on its machine
	Log         *slog.Logger

	// Hub returns the hub of this pilot's site, or zero if there is none. It may be nil.
	Hub func() wire.NodeID
	// Sandbox confines the workers of all jobs, as the site's key in the sites file asks.
	Sandbox bool
	// Overlayfs says when workers share their inputs through an overlayfs mount.
	Overlayfs boot.Overlayfs
	// WritableData omits the read-only mount of the site's data for workers that have no sandbox or image.
	WritableData bool
	// NoProjectMount makes workers ignore [wire.Program].ProjectPath.
	NoProjectMount bool
	// Policy holds the rules of the host's owner. If it has limits, the executor also enforces those of Offer; see
	// [Executor.EnforceLimits].
	Policy isolation.Policy
	// Observer, if not nil, is told which programs start.
	Observer Observer
	// Holds is set if the pilot writes a record of each result on its own disk; see [core.Config].
	Holds bool
	// Rented is set on an instance. The user cannot log in there, so it keeps no files that cannot be sent.
	Rented bool
	// SharedDir is the session's directory on the site's shared file system, or empty. A pilot without a hub copies its
	// results there.
	SharedDir string
	// SharedLimit limits the bytes that all processes store in SharedDir. 0 means no limit.
	SharedLimit int64

	// Site, Queue and Account are passed to job scripts in environment variables. Queue and Account are
	// those of the pilot's own batch job, if it has one.
	Site, Queue, Account string
}

// workersDir returns the directory that holds the directories of all workers.
func (c *Config) workersDir() string { return c.Dir.Own("workers") }

// An Executor is the service of a pilot that runs its workers. Its maps belong to the agent's
// loop. Slow work runs on other goroutines, which report with [agent.Agent.Do].
type Executor struct {
	Config
	pipeline   pipeline
	supervisor *process.Supervisor
	running    sync.WaitGroup // goroutines that Close waits for

	// Resources that all workers share.
	slotMemory    int64 // bytes per slot
	gpus          *gpuAllocator
	temps         tempDirs
	files         fileSets
	reserve       held.Reserve
	finder        *runtimes.Finder
	sandboxFinder *runtimes.Finder // for sandboxed jobs; it runs none of their programs
	installs      installs
	engines       engineCache
	membership    *server.Server
	reversePorts  access.ReversePorts
	submitPaths   submitPaths
	spareProjects spareProjects
	channels      channels
	kvm           kvmTrials
	overlayfs     overlayfsTrial
	notifier      changes.Notifier
	shellSlots    chan int                     // the numbers of the free slots for "zorilla shell" sessions
	programFile   func() (string, error)       // returns the path of a copy of the pilot's binary; calls copyProgram once
	pythonHook    func() (string, error)       // returns the directory of [pythonhook.Install]; calls it once
	sandbox       func() (wire.Sandbox, error) // returns the host's strongest sandbox; calls probeSandbox once
	namespaces    func() error                 // returns why the host cannot run containers itself; calls probeNamespaces once
	privateFiles  func() []string              // returns the files that an anonymous sandbox hides; calls findPrivateFiles once
	handovers     *semaphore.Weighted          // limits the concurrent transfers of results to a hub
	spares        *semaphore.Weighted          // limits the concurrent spare copies, which must not wait for those transfers
	deliveries    *semaphore.Weighted          // likewise for those to an output directory
	watchdog      *watchdog                    // nil unless the policy has limits

	// apptainerConfig is the path of Apptainer's directory in the home directory, if that did not exist when this
	// pilot supplied Apptainer.
	apptainerConfig atomic.Pointer[string]

	self    atomic.Pointer[wire.Peer]     // this node; set before the first worker starts
	retries atomic.Pointer[chan struct{}] // is closed and replaced to end the pauses between handovers

	sharedRoom held.Room // paces the copies to SharedDir

	primaries sync.Map // from wire.JobID to its latest core.PrimaryChange

	attempts   map[wire.Key]*attempt
	tasks      map[wire.JobID]*tasks
	siteInputs map[wire.JobID][]*siteInput

	// Tests replace the following functions.
	diskFree   func(dir string) (bytes, inodes int64)
	features   func() []string               // returns the features of the host's processor
	tasksEnded func(wire.JobID, wire.Bundle) // reports a bundle of task results to the node's state machine

	cleaned  chan struct{} // nil until the cleanup starts; closed when it is done
	cleanErr error         // error for files that the cleanup could not remove
}

// New returns an executor, and creates its directories in the session's directory.
func New(cfg Config) (*Executor, error) {
	cfg.Patience = cmp.Or(cfg.Patience, liveness.DefaultTimeout)
	supervisor, err := process.Open(process.Config{
		Root:       cfg.workersDir(),
		Slots:      min(int(cfg.Offer.Slots)+maxShells, process.MaxSlots),
		QuietSlots: int(cfg.Offer.Slots), // for the QEMU of each worker
		Guard:      []string{cfg.Name, "guard"},
		Program:    cfg.Program,
		Shielded:   cfg.Shielded,
		NewSpawner: cfg.Agent.System().NewSpawner,
		Logger:     cfg.Log,
	})
	if err != nil {
		return nil, fmt.Errorf("prepare the directory for workers: %w", err)
	}

	maxFiles := max(cfg.Offer.Disk, store.DefaultBytes)
	watchdog := newWatchdog(&cfg)
	if watchdog != nil {
		maxFiles = cfg.Offer.Disk
	}

	files, err := staging.OpenStore(cfg.Dir.Own("files"), maxFiles)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("prepare the directory for input files: %w", err), supervisor.Close())
	}
	files.Cache = cfg.Cache
	files.Loans = cfg.Loans
	files.Common = cfg.Dir.Path

	x := &Executor{
		Config:     cfg,
		pipeline:   newPipeline(),
		supervisor: supervisor,
		slotMemory: cfg.Offer.Memory / int64(max(cfg.Offer.Slots, 1)),
		gpus:       newGPUAllocator(cfg.GPUs),
		temps:      tempDirs{cfg.Dir.Temporary()},
		reserve:    held.Reserve{Dir: cfg.Dir.Own("reserve")},
		files: fileSets{
			store:   files,
			dir:     cfg.Dir.Own("project"),
			library: cfg.Agent.Library(),
			timeout: max(cfg.Patience, staging.DefaultTimeout),
			open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
				return cfg.Agent.OpenStream(ctx, holder, wire.StreamFetch)
			},
			purges: purgeLog{path: filepath.Join(cfg.Dir.Path, "purged")},
			site:   cfg.Site,
			join:   cfg.Agent.JoinSwarm,
			log:    cfg.Log,
		},
		features: native.Features,
		finder:   &runtimes.Finder{Getenv: cfg.Environment.getenv},

		sandboxFinder: &runtimes.Finder{Getenv: cfg.Environment.getenv, NoRun: cfg.Policy.Denied&isolation.HostSoftware != 0, NoRunPreferred: true},

		installs: installs{
			store:   &cfg.Packages,
			timeout: install.MaxTime,
			minFree: install.MinFreeBytes,
			request: (*attempt).askForPackages,
			report:  (*attempt).sendInventory,
		},
		membership:   newMembershipServer(cfg.Agent),
		reversePorts: access.ReversePorts{Open: cfg.Agent.OpenAccess},
		submitPaths:  submitPaths{linked: make(chan struct{}, 1)},
		shellSlots:   newShellSlots(int(cfg.Offer.Slots)),
		handovers:    semaphore.NewWeighted(maxHandovers),
		spares:       semaphore.NewWeighted(maxHandovers),
		deliveries:   semaphore.NewWeighted(maxHandovers),
		attempts:     make(map[wire.Key]*attempt),
		tasks:        make(map[wire.JobID]*tasks),
		siteInputs:   make(map[wire.JobID][]*siteInput),
		watchdog:     watchdog,
		diskFree:     diskFree,
		tasksEnded: func(job wire.JobID, b wire.Bundle) {
			cfg.Agent.Do(func(now mono.Instant, n *core.Node) { n.TasksEnded(now, job, b) })
		},
	}

	x.files.source = func(job wire.JobID) wire.NodeID {
		current, _ := x.primaryOf(job)
		return current.Source
	}

	x.finder.Question = func(ctx context.Context, java string) (context.Context, func()) {
		return x.Question(ctx, wire.LimitJavaWait, java+" -version")
	}
	x.sandboxFinder.Question = x.finder.Question

	cfg.Agent.ListTasks = x.listTasks
	if x.watchdog != nil {
		x.diskFree = x.watchdog.diskFree
	}

	x.retries.Store(new(make(chan struct{})))
	x.sandbox = sync.OnceValues(x.probeSandbox)
	x.namespaces = sync.OnceValue(x.probeNamespaces)
	x.programFile = sync.OnceValues(x.copyProgram)
	x.pythonHook = sync.OnceValues(func() (string, error) { return pythonhook.Install(x.scriptsDir()) })
	x.privateFiles = sync.OnceValue(findPrivateFiles)
	if cfg.Policy.Denied&isolation.HostDetails != 0 {
		x.installs.store.Untrusted = true
		go x.privateFiles() // runs while the pilot joins, and only reads
	}
	if cfg.Holds {
		x.running.Go(x.reserve.Fill)
	}
	return x, nil
}

// Handlers returns the handlers of the streams that a pilot serves for its workers.
func (e *Executor) Handlers() map[wire.StreamKind]transport.Handler {
	return map[wire.StreamKind]transport.Handler{
		wire.StreamAccess:     func(ctx context.Context, s *transport.Stream) { e.serveAccess(ctx, s, s.Peer()) },
		wire.StreamListHeld:   transport.Handle(e.serveList),
		wire.StreamDeleteHeld: transport.Handle(e.serveDelete),
		wire.StreamPlatform:   transport.Handle(servePlatform),

		wire.StreamTail: transport.Handle(e.serveTail),
	}
}

// Apply handles the effects that concern a pilot's workers. It is called on the agent's loop.
func (e *Executor) Apply(ctx context.Context, fx core.Effects) {
	if e.cleaned == nil {
		e.applyToJobs(ctx, fx)
	}
	if fx.Clean {
		e.startCleanup()
		e.Agent.Go(func() {
			remains := ""
			if err := e.Close(); err != nil {
				remains = strings.ReplaceAll(err.Error(), "\n", "; ")
			}
			e.Agent.Do(func(now mono.Instant, n *core.Node) { n.Cleaned(now, e.Dir.Path, remains) })
		})
	}
}

func (e *Executor) applyToJobs(ctx context.Context, fx core.Effects) {
	e.watchdog.apply(fx)
	for _, f := range fx.Fetches {
		fetch := e.files.expect(ctx, f)
		e.Agent.Go(func() { e.fetch(f, fetch) })
	}

	for _, l := range fx.PrimaryChanges {
		e.primaries.Store(l.Job, l)
		e.reversePorts.Move(l.Job, l.Launcher)
	}

	for _, h := range fx.TaskBatches {
		holders := e.files.holders(h.Job)
		if current, changed := e.primaryOf(h.Job); changed {
			holders = []wire.NodeID{current.Source}
		}
		e.tasksOf(ctx, h.Job).applyBatch(h, holders)
	}
	for _, s := range fx.Quotas {
		e.tasksOf(ctx, s.Job).setQuota(s.Workers)
	}

	workers := countWorkers(e.attempts, fx.Starts)
	for _, s := range fx.Starts {
		e.self.Store(&s.Pilot)
		t, starting := newAttempt(ctx, e, s)
		t.siteInputs = e.openSiteInputs(ctx, s)
		if s.Program.Table != "" {
			t.tasks = e.tasksOf(ctx, s.Key.Job)
			t.tasks.results.start.Store(&s)
		}
		t.peersOnPilot = workers[s.Key.Job]
		e.attempts[s.Key] = t
		e.running.Go(func() { t.run(starting) })
	}

	for _, k := range fx.Kills {
		switch t := e.attempts[k.Key]; {
		case t == nil: // the attempt has ended already
		case k.AfterTask && t.tasks != nil:
			t.tasks.dismiss(k.Key)
		default:
			t.kill(k)
		}
	}

	for _, id := range fx.Discards {
		e.dropResultSet(id, unneeded)
	}
	for _, id := range fx.Withdrawals {
		e.dropResultSet(id, refused)
	}
	if fx.RetryHandovers {
		e.sharedRoom.Reset()
		close(*e.retries.Swap(new(make(chan struct{}))))
	}
	for _, h := range fx.Handovers {
		if r := e.findResultSet(h.Msg.Bundle.ID(h.Msg.Job)); r != nil {
			e.running.Go(func() { r.handOver(&h.Msg) })
		}
	}

	for _, news := range fx.Membership {
		e.membership.Deliver(news)
	}

	for _, id := range fx.DroppedJobs {
		e.membership.Drop(id)
		e.primaries.Delete(id)
		e.dropTasks(id)
		for key := range e.attempts {
			if key.Job == id {
				e.dropResultSet(key.Bundle(), undelivered)
			}
		}
		e.reversePorts.Drop(id)
		e.dropSiteInputs(id)
		e.installs.drop(id)
		if remove := e.files.drop(id); remove != nil {
			e.Agent.Go(remove)
		}
	}
}

func (e *Executor) dropResultSet(id wire.BundleID, f fate) {
	if r := e.findResultSet(id); r != nil {
		delete(e.attempts, id.Key())
		if f == unneeded { // the end of the job may withdraw the set before the goroutine does
			r.isUnneeded.Store(true)
		}
		e.running.Go(func() { r.drop(f) })
	}
}

// countWorkers returns the number of workers of each job, including those that are about to start. It returns nil if none
// is about to start.
func countWorkers(attempts map[wire.Key]*attempt, starts []core.Start) map[wire.JobID]int {
	if len(starts) == 0 {
		return nil
	}
	workers := make(map[wire.JobID]int)
	for key := range attempts {
		workers[key.Job]++
	}
	for _, s := range starts {
		workers[s.Key.Job]++
	}
	return workers
}

func (e *Executor) fetch(f core.Fetch, fetch func() error) {
	text := ""
	if err := fetch(); err != nil {
		text = wire.Text(err.Error())
		e.Log.Warn("cannot download input files", "job", f.Job.Short(), "error", err)
	}
	e.Agent.Do(func(now mono.Instant, n *core.Node) { n.Fetched(now, f.Job, f.Root, text) })
}

// startCleanup kills all workers, and starts to remove everything that the executor has created.
// It is called on the agent's loop, or after that has stopped. Further calls do nothing.
func (e *Executor) startCleanup() {
	if e.cleaned != nil {
		return
	}
	e.cleaned = make(chan struct{})

	for job := range e.siteInputs {
		e.dropSiteInputs(job)
	}
	for _, t := range e.attempts {
		t.cancel()
		t.kill(core.Kill{})
	}

	go func() {
		defer close(e.cleaned)
		e.cleanErr = e.clean()
	}()
}

// Close kills all workers and removes their files. The error lists what could not be removed.
// The agent's loop must not be running, unless the core has asked for the cleanup.
func (e *Executor) Close() error {
	e.startCleanup()
	<-e.cleaned
	return e.cleanErr
}

func (e *Executor) clean() error {
	stopped := make(chan struct{})
	go func() {
		e.running.Wait()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-time.After(closeTimeout):
		e.Log.Warn("timed out waiting for workers to exit")
	}

	e.installs.close()
	e.notifier.Close()
	e.removeApptainerConfig()
	e.Environment.End() // end the login shells before the supervisor kills them as leftover processes

	// The engines close before the supervisor, which would kill the process that removes an image from Docker.
	err := errors.Join(
		e.engines.close(),
		e.supervisor.Close(),
		e.temps.close(),
		disk.Remove(e.scriptsDir()),
		disk.Remove(e.reserve.Dir),
		e.spareProjects.close(),
		e.files.close(),
	)
	if err != nil {
		e.Log.Warn("cannot remove all files and processes of workers", "error", err)
	}
	return err
}
