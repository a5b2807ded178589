package pilot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// Times in the life of an agent on a resource.
const (
	drainGrace     = 5 * time.Second  // from a wish to end to the end of the workers
	walltimeMargin = 30 * time.Second // an agent begins to leave this long before its wall time is over, unless its site says otherwise
	killAfter      = 30 * time.Second // from a scheduler's SIGTERM to its SIGKILL, as most have it
	leastThreads   = 24               // that an agent with one worker needs
	leastPriority  = 19               // of processes that are to disturb nobody
	freshEvery     = 12 * time.Hour   // between renewals of files that hosts remove by their age, after some days
)

// errLeaseEnded ends the wait for admission.
var errLeaseEnded = errors.New("the lease ended")

// A daemon is an agent on a resource: it lives in a session directory, joins
// the session and stays until it has no more work, is asked to leave, or its
// lease ends.
type daemon struct {
	boot        *boot.Record
	self        string // this program's name
	program     string // a path that it can be started by
	given       allocation
	permit      *permit
	env         *executor.Environment // of a pilot's workers
	gpus        []process.GPU
	coexistence *coexistence // with others that use the host; nil: what is offered is all ours

	gpusInUse []bool // by others, when the agent began; as gpus
	log       *slog.Logger
	file      *logFile
	dir       *sessiondir.Dir
	agent     *agent.Agent
	ep        *transport.Endpoint
	ctx       context.Context // ends when the agent has left
	began     time.Time
	told      signals

	admits []string      // names of the join tokens in force; belongs to the agent's loop
	silent chan struct{} // gets a value when a hub is silent; holds one
	giving chan struct{} // holds one for each node that is getting this program

	grow       grower
	stocks     *hub.Caches // of a hub
	hubs       hubList
	publishing sync.Mutex // held while files are written
	mu         sync.Mutex
	listeners  []net.Listener
	public     net.Listener // of a public hub
}

// runDaemon is the whole life of an agent. Its error says why it could not.
func runDaemon(ctx context.Context, boot *boot.Record, policyFile, self, program string) (err error) {
	began := time.Now()
	told := catchSignals()
	defer told.release()
	given := allocationOf(os.Getenv)
	first := startCoexistence(boot, given)
	permit, err := permission(boot, policyFile)
	if denial, ok := errors.AsType[*policy.Denial](err); ok && given.inJob() {
		reportDenial(ctx, boot, given, denial.Host, denial) //nolint:errcheck // the exit status says it, too
	}
	if err != nil {
		return err
	}
	defer permit.release()
	if err := process.RoomForProcesses(leastThreads); err != nil {
		return err
	}
	var env *executor.Environment
	if boot.Role == wire.RolePilot {
		env, err = executor.FindEnvironment(ctx, boot, given.inJob())
		if err == nil {
			defer env.End()
			if given.inJob() { // others look while they join
				err = given.check(ctx, boot, env)
			}
		}
		if err != nil {
			if given.inJob() {
				reportDenial(ctx, boot, given, "", err) //nolint:errcheck // the exit status says it, too
			}
			return err
		}
	}
	nice := boot.Nice
	if permit.cores > 0 && !given.inJob() {
		nice = leastPriority // the host is not ours alone, as its policy says
	}
	if nice != 0 {
		renice(nice) //nolint:errcheck // being nice is a courtesy, not a condition
	}
	found := boot.Base == ""
	if found {
		places := []string{boot.Scratch}
		if boot.Scratch == "" {
			places = sessiondir.ScratchPlaces(os.Getenv)
		}
		here := *boot
		if here.Base, err = sessiondir.FindBase(ctx, places); err != nil {
			return err
		}
		if here.Socket != "" {
			here.Socket = fmt.Sprintf("%s-%d", here.Socket, os.Getpid()) // its boot file may be that of others here, too
		}
		boot = &here
	}
	dir, err := sessiondir.Enter(boot.Base, boot.Session)
	if err != nil {
		return err
	}
	dismiss := func() {}
	defer func() {
		err = errors.Join(err, dir.Leave())
		dismiss()
	}()
	if found {
		if dismiss, err = sessiondir.StartReaper(program, self, dir); err != nil {
			dismiss = func() {}
			return fmt.Errorf("reaper: %w", err)
		}
		// Who looks for us finds our socket where we are.
		if err := os.Chdir(dir.Path); err != nil {
			return err
		}
		defer os.Chdir("/")
	}
	mark, err := dir.Sign()
	if err != nil {
		return err
	}
	defer os.Remove(mark)
	file, err := openLog(dir.Own("log"))
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	defer file.Close()
	r := &daemon{boot: boot, self: self, program: program, given: given, permit: permit, env: env, dir: dir, file: file, log: newLogger(file, boot.Verbose), began: began, told: told, silent: make(chan struct{}, 1), giving: make(chan struct{}, maxPrograms)}
	r.log.Info("agent starts", "version", Version(), "role", boot.Role, "site", boot.Site, "session", boot.Session, "pid", os.Getpid(), "base", boot.Base, "job", given.job)
	r.coexistence = first
	sweeping, stop := context.WithCancel(ctx)
	var swept sync.WaitGroup
	swept.Go(func() { r.removeStale(sweeping) })
	swept.Go(func() { r.stayFresh(sweeping) })
	swept.Go(func() { r.stayPermitted(sweeping, policyFile) })
	err = r.live(ctx)
	stop()
	swept.Wait()
	if err != nil {
		r.log.Error("agent ends", "error", err)
	}
	return err
}

// removeStale removes what killed agents left on this host.
func (r *daemon) removeStale(ctx context.Context) {
	mates, err := process.RemoveStale(filepath.Join(r.dir.Path, sessiondir.LockName))
	removed, e := sessiondir.RemoveStale(ctx, r.boot.Base)
	if removed, err = append(removed, mates...), errors.Join(err, e); err != nil || len(removed) > 0 {
		r.log.Info("swept", "removed", removed, "error", err)
	}
}

// stayFresh renews the times of files in use: hosts remove old files from scratch.
func (r *daemon) stayFresh(ctx context.Context) {
	for backoff.Sleep(ctx, freshEvery) {
		disk.Freshen(ctx, r.dir.Path)
	}
}

// live joins, works and leaves.
func (r *daemon) live(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.ctx = ctx
	r.agent = agent.New(nil, r.log)
	request, err := requestOf(r.boot)
	if err != nil {
		return err
	}
	isHub := r.boot.Role == wire.RoleHub
	// A hub's host is a login node: no port of it is opened for a direct link.
	cfg := transport.Config{Logger: r.log, Handlers: r.agent.Handlers(), Network: transport.NewHostNetwork(), NoListen: isHub, Limits: r.permit.limits(r.boot)}
	cfg.Handlers[wire.StreamLog] = transport.Handle(r.serveLog)
	networks := network.New(r.agent.Rosters(), r.given.notify, r.log)
	cfg.Handlers[wire.StreamNetwork] = transport.HandleStream(networks.Serve)
	noNetwork := func() string { return "" }
	if r.boot.JobNetwork {
		noNetwork = networks.TryAhead()
		defer noNetwork()
	}
	replicas := replica.New(r.dir.Own("versions"))
	defer replicas.Store.Close()
	replicas.Needed = func(d time.Duration) { r.agent.Do(func(now time.Duration, n *core.Node) { n.NeededUntil(now + d) }) }
	replicas.Handle(cfg.Handlers, replicas.Orders)
	r.hubs.told, r.hubs.file = r.boot.Hubs, r.boot.HubsFile
	called := len(r.boot.Hubs) == 0 && r.boot.HubsFile == "" // whoever admits us comes to our socket
	if called {
		cfg.Join = &request
	}
	if isHub {
		cfg.Handlers[wire.StreamDial] = transport.HandleStream(r.serveDial)
		cfg.Handlers[wire.StreamListen] = transport.Handle(r.serveListen)
		cfg.Handlers[wire.StreamGrow] = transport.Handle(r.serveGrow)
		exports := hub.NewExports(ctx, r.agent.Swarms(), r.boot.Site)
		defer exports.Close()
		cfg.Handlers[wire.StreamExport] = transport.Handle(func(ctx context.Context, _ transport.Peer, m *wire.Export) *wire.Exported {
			return exports.Answer(ctx, m)
		})
		cfg.Request = r.serveProgram
		kept := hub.NewHolder(ctx, r.agent, r.dir, r.program, r.self, r.log)
		defer kept.Close()
		r.agent.Handle(kept.Apply)
		r.agent.HandleStay(kept.Stay)
		cfg.Handlers[wire.StreamHandover] = transport.HandleStream(kept.Serve)
		r.stocks = hub.NewCaches(r.agent, r.dir.Path, r.log)
		r.agent.Handle(r.stocks.Apply)
		cfg.Handlers[wire.StreamPackages] = transport.Handle(r.stocks.ServePackages)
	}
	if r.ep, err = transport.New(cfg); err != nil {
		return err
	}
	defer r.ep.Close()
	replicas.Endpoint = r.ep
	if r.boot.Socket != "" {
		l, err := agent.ListenUnix(filepath.Join(r.dir.Path, r.boot.Socket))
		if err != nil {
			return err
		}
		defer l.Close()
		r.serve(l, transport.Local)
	}

	admission, stopJoin := context.WithCancelCause(ctx)
	defer stopJoin(nil)
	taken := executor.NewPreemption()
	stop := r.told.tell(func(name string, before int) {
		reason := wire.Reason{Code: wire.ReasonSignal, Name: name}
		taken.Give(reason)
		stopJoin(errors.New("told to end by " + name))
		if before == 0 && r.given.inJob() {
			r.vacate(reason, killAfter)
		} else if before == 0 {
			r.drain(reason)
		} else if !r.given.inJob() { // schedulers may repeat themselves, and have set the time
			r.abandon(wire.Reason{Code: wire.ReasonSecondSignal, Name: name})
		}
	}, func(name string) {
		r.log.Info("warned of the end", "signal", name)
		reason := wire.Reason{Code: wire.ReasonWalltime}
		taken.Give(reason)
		stopJoin(errors.New("the wall time ended"))
		left := walltimeMargin
		if d, _ := r.limit(); d > 0 {
			left = max(d-time.Since(r.began), 0)
		}
		r.vacate(reason, left)
	})
	defer stop()
	late := time.AfterFunc(time.Duration(r.boot.Lease), func() { stopJoin(errLeaseEnded) })
	defer late.Stop()
	if d, why := r.limit(); d > 0 {
		tell, left := stopTime(d-time.Since(r.began), time.Duration(r.boot.StopBefore))
		leave := time.AfterFunc(tell, func() {
			stopJoin(errors.New("the wall time ended"))
			r.vacate(why, left)
		})
		defer leave.Stop()
	}
	identity, signer, err := r.join(admission, request, called)
	if err != nil {
		err = fmt.Errorf("join the session: %w", err)
		if errors.Is(context.Cause(admission), errLeaseEnded) {
			return boot.NotAdmitted(err)
		}
		return err
	}
	late.Stop()
	node := r.config(identity)
	node.NoNetwork = noNetwork()
	if isHub {
		r.listenAsBefore(ctx)
		r.resumeGrowth()
		r.agent.Handle(func(_ context.Context, fx core.Effects) {
			for _, list := range fx.Tokens {
				r.replaceTokens(signer, list, identity.Now())
			}
		})
	} else {
		workers := executor.Config{Agent: r.agent, Dir: r.dir, Program: r.program, Name: r.self, Offer: node.Offer, GPUs: r.gpus, Environment: r.env, Shielded: r.given.notify, Log: r.log}
		workers.Packages, workers.Replicas = r.packages(), replicas
		workers.Networks = networks
		if r.boot.CacheFiles {
			workers.Cache = sessiondir.Files(r.boot.Base, cmp.Or(r.boot.Cache, sessiondir.MaxFiles))
		} else if r.boot.Idle != 0 { // later jobs may need the same files
			workers.Cache = sessiondir.Files(r.dir.Path, sessiondir.MaxFiles)
		}
		workers.Site, workers.Queue, workers.Account = r.boot.Site, r.given.queue, r.given.account
		if r.given.inJob() {
			workers.Preemption = taken
		}
		if d, _ := r.limit(); d > 0 {
			workers.Most, _ = stopTime(d, time.Duration(r.boot.StopBefore))
		}
		x, err := executor.New(workers)
		if err != nil {
			return err
		}
		defer x.Close()
		x.SetBusyGPUs(r.gpusInUse)
		var sharing sync.WaitGroup
		sharing.Go(func() { r.followLoad(ctx, x) })
		sharing.Go(func() { r.followNotices(ctx) })
		defer sharing.Wait()
		defer cancel()
		r.agent.Handle(x.Apply)
		r.agent.HandleStay(x.Stay)
		r.agent.HandleAccess(x.Access)
		r.agent.Handle(func(_ context.Context, fx core.Effects) {
			if len(fx.Unresponsive) == 0 {
				return
			}
			select {
			case r.silent <- struct{}{}:
			default:
			}
		})
	}
	if !called {
		if err := r.ep.Admit(identity, nil); err != nil {
			return err
		}
		var wg sync.WaitGroup
		wg.Go(func() { r.stayConnected(ctx) })
		wg.Go(func() { r.stayAdmitted(ctx, request, identity) })
		defer wg.Wait()
		defer cancel()
	}
	if !isHub && !r.given.inJob() {
		if err := r.given.check(ctx, r.boot, r.env); err != nil {
			node.Offer = wire.Offer{} // it stays to say why
			r.agent.Go(func() { r.leaveWith(ctx, err) })
		}
	}
	err = r.agent.Run(ctx, r.ep, node)
	if r.agent.Left().Code == wire.ReasonLeaseOver {
		cancel() // what is done under orders ends
		r.cancelQueued()
		r.removeShared()
	}
	return err
}

// limit returns how long this agent may live, or 0 for no limit, and the reason that it gives
// when that time is over.
func (r *daemon) limit() (d time.Duration, why wire.Reason) {
	d, why = r.given.limit(r.boot), wire.Reason{Code: wire.ReasonWalltime}
	if most := r.permit.Lifetime; most > 0 && (d == 0 || most < d) {
		d, why = most, wire.Reason{Code: wire.ReasonLifetime}
	}
	return d, why
}

// stopTime returns how long after its start an agent with a wall time tells its workers to
// stop, and how much time is left then. Before is how long before the end its site wants
// that; 0 means the usual time.
func stopTime(walltime, before time.Duration) (tell, left time.Duration) {
	left = min(cmp.Or(before, walltimeMargin), walltime/2)
	return walltime - left, left
}

// serve takes connections until the agent ends.
func (r *daemon) serve(l net.Listener, kind transport.CarrierKind) {
	go func() {
		if err := r.ep.Serve(r.ctx, l, kind); err != nil && r.ctx.Err() == nil && !errors.Is(err, net.ErrClosed) {
			r.log.Error("listening ended", "address", l.Addr(), "error", err)
		}
	}()
}

// drain has the node refuse new work, stop its workers and leave.
func (r *daemon) drain(reason wire.Reason) {
	r.agent.Do(func(now time.Duration, n *core.Node) { n.Drain(now, reason, drainGrace) })
}

// vacate has the node leave before it is killed. Its workers get half of the time that is
// left to save their state; most of the rest is for bringing that home.
func (r *daemon) vacate(reason wire.Reason, left time.Duration) {
	r.agent.Do(func(now time.Duration, n *core.Node) {
		n.DrainBy(now, reason, max(left/2, time.Second), left-min(left/6, 10*time.Second))
	})
}

// abandon has the node kill its workers and leave: nobody waits for their results.
func (r *daemon) abandon(reason wire.Reason) {
	r.agent.Do(func(now time.Duration, n *core.Node) { n.Abandon(now, reason) })
}

// config returns the core's configuration: who this node is and what it offers.
func (r *daemon) config(id *ca.Identity) core.Config {
	b := r.boot
	cfg := agent.Member(id)
	cfg.Name = b.Name
	cfg.Platform = runtime.GOOS + "/" + runtime.GOARCH
	cfg.TakeTurns = b.Idle != 0
	cfg.Lease, cfg.Alone, cfg.Idle = time.Duration(b.Lease), time.Duration(b.Alone), time.Duration(b.Idle)
	if cfg.Name == "" {
		cfg.Name, _ = os.Hostname()
	}
	if id.Role == wire.RolePilot {
		capacity, err := process.MeasureCapacity(r.dir.Path)
		if err != nil {
			r.log.Warn("capacity not known", "error", err)
		}
		r.gpus, _ = r.given.gpus(r.ctx, b) // check tells when there are none
		cfg.Offer = r.permit.fit(r.given.offer(b, capacity, len(r.gpus)))
		r.limitOffer(&cfg, capacity.Cores, capacity.MemoryFree)
		cfg.Job, cfg.Part, cfg.Start = r.given.job, r.given.part, b.Start
		if limit, _ := r.limit(); limit > 0 {
			cfg.Until = clock.Now() + limit - time.Since(r.began)
		}
	}
	return cfg
}

// packagesAge is how long packages that stay in scratch are taken for whole: hosts remove old files
// there one by one, the first after some ten days.
const packagesAge = 7 * 24 * time.Hour

// packages is where this pilot has the packages of jobs installed.
func (r *daemon) packages() install.Store {
	switch {
	case r.boot.Packages != "":
		return install.Store{Dir: r.boot.Packages, Most: install.MaxCacheBytes}
	case r.boot.CachePackages:
		return install.Store{Dir: filepath.Join(r.boot.Base, "packages"), Most: cmp.Or(r.boot.Cache, install.MaxCacheBytes), Age: packagesAge}
	}
	return install.Store{Dir: filepath.Join(r.dir.Path, "packages")}
}
