package executor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/jel/server"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// closePatience bounds the wait for workers to end when an agent does.
const closePatience = 15 * time.Second

// Config says for whom and with what an [Executor] works.
type Config struct {
	Agent       *agent.Agent
	Replicas    *replica.Node
	Networks    *network.Node
	Dir         *sessiondir.Dir
	Program     string // a path that this program can be started by
	Name        string // that its processes are listed under
	Offer       wire.Offer
	GPUs        []process.GPU
	Environment *Environment
	Preemption  *Preemption   // by the scheduler that started the pilot; nil if none did
	Shielded    bool          // workers; see [process.Config]
	Most        time.Duration // that a worker can have here; 0: no bound
	Packages    install.Store // for what jobs have installed
	Cache       *store.Cache  // keeps the files of jobs for later pilots; nil: they go with their job
	Log         *slog.Logger

	// Job scripts are told these. Queue and Account are those of the pilot's own job, if it has one.
	Site, Queue, Account string
}

// An Executor runs the workers of one pilot: it does what the core wants done with
// files and processes. Its maps belong to the agent's loop; everything slow
// runs on goroutines that answer through [Agent.Do].
type Executor struct {
	Config
	results    *sessiondir.Results
	temps      temporaries
	memory     int64 // bytes a slot may use
	supervisor *process.Supervisor
	gpus       *gpuAllocator
	files      fileSets
	finder     *runtimes.Finder
	installs   installs
	membership *server.Server

	reversePorts access.ReversePorts
	shells       chan int               // free slots for them
	programFile  func() (string, error) // see keepProgram
	paths        samePaths

	siteInputs map[wire.JobID][]*siteInput

	channels channels
	attempts map[wire.Key]*attempt
	tasks    map[wire.JobID]*tasks
	diskFree func(path string) (int64, error)
	// tasksEnded tells the core of a bundle.
	tasksEnded func(wire.JobID, wire.Bundle)
	running    sync.WaitGroup

	ended   chan struct{} // closed when everything is removed; nil until the executor is to end
	remains string        // what could not be
}

// New makes the directories of a pilot's workers in the session's.
func New(cfg Config) (*Executor, error) {
	supervisor, err := process.Open(process.Config{Root: cfg.Dir.Own("workers"), Slots: min(int(cfg.Offer.Slots)+maxShells, process.MaxSlots),
		Guard: []string{cfg.Name, "guard"}, Program: cfg.Program, Shielded: cfg.Shielded, Logger: cfg.Log})
	if err != nil {
		return nil, fmt.Errorf("workers' directory: %w", err)
	}
	files, err := staging.OpenStore(cfg.Dir.Own("files"), max(cfg.Offer.Disk, store.DefaultBytes))
	if err != nil {
		supervisor.Close()
		return nil, fmt.Errorf("files' directory: %w", err)
	}
	files.Cache, files.Common = cfg.Cache, cfg.Dir.Path
	open := func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
		return cfg.Agent.OpenStream(ctx, holder, wire.StreamFetch)
	}
	x := &Executor{
		Config:     cfg,
		results:    sessiondir.NewResults(cfg.Dir, cfg.Program, cfg.Name),
		temps:      temporaries{cfg.Dir.Temporary()},
		memory:     cfg.Offer.Memory / int64(max(cfg.Offer.Slots, 1)),
		supervisor: supervisor,
		gpus:       newGPUAllocator(cfg.GPUs),
		files:      fileSets{store: files, library: cfg.Agent.Library(), open: open, site: cfg.Site, join: cfg.Agent.JoinSwarm, log: cfg.Log},
		finder:     &runtimes.Finder{Getenv: cfg.Environment.getenv},
		installs:   installs{store: &cfg.Packages, most: install.MaxTime, room: install.LeastFree, ask: (*attempt).askForPackages},
		siteInputs: make(map[wire.JobID][]*siteInput),
		attempts:   make(map[wire.Key]*attempt),
		tasks:      make(map[wire.JobID]*tasks),
		membership: newMembershipServer(cfg.Agent),
		diskFree:   disk.Free,
		tasksEnded: func(job wire.JobID, b wire.Bundle) {
			cfg.Agent.Do(func(now time.Duration, n *core.Node) { n.TasksEnded(now, job, b) })
		},
	}
	x.shells, x.programFile = shellSlots(int(cfg.Offer.Slots)), sync.OnceValues(x.keepProgram)
	x.paths.semaphore = make(chan struct{}, 1)
	x.reversePorts.Open = cfg.Agent.OpenAccess
	return x, nil
}

// Apply does the part of the core's effects that is the executor's.
func (x *Executor) Apply(ctx context.Context, fx core.Effects) {
	if x.ended == nil {
		x.begin(ctx, fx)
	}
	if fx.Clean {
		x.end()
		x.Agent.Go(func() {
			remains := x.Close()
			x.Agent.Do(func(now time.Duration, n *core.Node) { n.Cleaned(now, x.Dir.Path, remains) })
		})
	}
}

// begin starts, stops and removes workers and files.
func (x *Executor) begin(ctx context.Context, fx core.Effects) {
	for _, f := range fx.Fetches {
		fetch := x.files.expect(ctx, f)
		x.Agent.Go(func() { x.fetch(f, fetch) })
	}
	for _, l := range fx.PrimaryChanges {
		x.tasksOf(ctx, l.Job).lead.Store(&l)
		x.reversePorts.Move(l.Job, l.Launcher)
	}
	for _, h := range fx.TaskBatches {
		x.tasksOf(ctx, h.Job).hand(h, x.files.holders(h.Job))
	}
	for _, s := range fx.Quotas {
		x.tasksOf(ctx, s.Job).bound(s.Workers)
	}
	for _, f := range fx.BundleAcks {
		if s := x.tasks[f.Job]; s != nil {
			x.running.Go(func() { s.results.forget(f.Bundle) })
		}
	}
	for _, s := range fx.Starts {
		t := newAttempt(ctx, x, s)
		t.siteInputs = x.fetchSiteInputs(ctx, s)
		if s.Program.Table != "" {
			t.tasks = x.tasksOf(ctx, s.Key.Job)
		}
		x.attempts[s.Key] = t
		x.running.Go(t.run)
	}
	for _, k := range fx.Kills {
		if t := x.attempts[k.Key]; t != nil {
			t.kill(k.Grace, k.Save)
		}
	}
	for _, d := range fx.Discards {
		if t := x.attempts[d.Key]; t != nil {
			delete(x.attempts, d.Key)
			x.running.Go(t.discard)
		}
	}
	for _, h := range fx.Handovers {
		if h.Tasks {
			if s := x.tasks[h.Key.Job]; s != nil {
				s.results.handOver(h)
			}
			continue
		}
		if t := x.attempts[h.Key]; t != nil {
			x.running.Go(func() { t.handOver(h) })
		}
	}
	for _, news := range fx.Membership {
		x.membership.Tell(news)
	}
	for _, id := range fx.DroppedJobs {
		x.membership.Drop(id)
		x.dropTasks(id)
		x.reversePorts.Drop(id)
		x.dropSiteInputs(id)
		x.installs.drop(id)
		if remove := x.files.drop(id); remove != nil {
			x.Agent.Go(remove)
		}
	}
}

func (x *Executor) fetch(f core.Fetch, fetch func() error) {
	text := ""
	if err := fetch(); err != nil {
		text = wire.Text(err.Error())
		x.Log.Warn("staging in failed", "job", f.Job.Short(), "error", err)
	}
	x.Agent.Do(func(now time.Duration, n *core.Node) { n.Fetched(now, f.Job, f.Root, text) })
}

// end tells all workers to end, and has everything removed that the executor made. It is called
// on the agent's loop, or when that has ended; calling it again does nothing.
func (x *Executor) end() {
	if x.ended != nil {
		return
	}
	x.ended = make(chan struct{})
	for job := range x.siteInputs {
		x.dropSiteInputs(job)
	}
	for _, t := range x.attempts {
		t.cancel()
		t.kill(0, false)
	}
	go func() {
		defer close(x.ended)
		x.remains = x.clean()
	}()
}

// Close waits for what [Executor.end] has begun, and returns what could not be removed, for
// people.
func (x *Executor) Close() (remains string) {
	x.end()
	<-x.ended
	return x.remains
}

func (x *Executor) clean() (remains string) {
	rested := make(chan struct{})
	go func() { x.running.Wait(); close(rested) }()
	select {
	case <-rested:
	case <-time.After(closePatience):
		x.Log.Warn("workers do not come to rest")
	}
	x.installs.close()
	x.Environment.End() // before the supervisor kills what it finds
	if err := errors.Join(x.supervisor.Close(), x.temps.close(), disk.Remove(x.scriptsDir()), x.files.store.Close()); err != nil {
		x.Log.Warn("not everything could be removed", "error", err)
		return strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	return ""
}
