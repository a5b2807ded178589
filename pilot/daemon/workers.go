package daemon

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/load"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/pilot/internal/quota"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// workers is a pilot's executor, with the resources that the pilot offers.
type workers struct {
	executor *executor.Executor
	offer    wire.Offer
	gpus     []gpu.Device
}

// newWorkers measures the host and creates the executor.
func (n *node) newWorkers(ctx context.Context) (*workers, error) {
	capacity, err := process.MeasureCapacity(n.dir.Path)
	if err != nil {
		n.log.Warn("cannot measure the host's capacity", "error", err)
	}
	gpus, err := n.allocation.gpus(ctx, n.boot)
	if errors.Is(err, executor.ErrNoAnswer) { // allocation.check reports the other errors
		return nil, err
	}
	offer := n.permit.limitOffer(n.allocation.offer(n.boot, capacity, len(gpus)))

	if n.loadMonitor != nil {
		n.loadMonitor.cores = capacity.Cores
		n.loadMonitor.offer = offer
		if capacity.MemoryFree > 0 && n.boot.Memory == 0 {
			offer.Memory = min(offer.Memory, capacity.MemoryFree)
		}
	}

	cfg := executor.Config{
		Agent:       n.agent,
		Replicas:    n.replicas,
		Hub:         n.replicas.Hub,
		Networks:    n.networks,
		Dir:         n.dir,
		Program:     n.program,
		Name:        n.self,
		Offer:       offer,
		GPUs:        gpus,
		Environment: n.env,
		Shielded:    n.allocation.notify,
		Patience:    executor.Patience(n.boot),
		Packages:    n.packageStore(),
		Cache:       n.fileCache(),
		Loans:       store.Loans(n.boot.Loans),
		Log:         n.log,
		Site:        n.boot.Site,
		Queue:       n.allocation.queue,
		Account:     n.allocation.account,

		Holds:       n.holds(),
		Rented:      n.boot.Rented,
		SharedDir:   n.boot.Shared,
		SharedLimit: n.boot.SharedLimit,

		Sandbox:      n.boot.Sandbox,
		Overlayfs:    n.boot.Overlayfs,
		WritableData: n.boot.WritableData,

		NoProjectMount: n.boot.NoProjectMount,
	}

	n.replicas.Disk = n.checkpointDisk()
	n.replicas.IsPilot = true
	n.replicas.LeftOversChanged = func() {
		n.agent.Do(func(_ mono.Instant, c *core.Node) { c.SetHasCheckpoints(n.replicas.HasLeftOvers()) })
	}
	if cfg.SharedDir != "" {
		n.agent.Go(func() { hub.KeepSharedDir(n.agent, cfg.SharedDir, n.log) })
		n.agent.Go(n.checkShared)
	}

	if g := n.boot.Guest; g != nil {
		limits := quota.LimitsOf(offer)
		cfg.Policy = isolation.GuestPolicy(g.Trust, isolation.Limits{Memory: limits[quota.Memory], Threads: limits[quota.Threads], Idle: g.WhenIdle})
	}
	if n.permit.Sandbox {
		cfg.Policy = cfg.Policy.With(isolation.AdministratorPolicy())
	}
	if n.owner != nil {
		cfg.Observer = n.owner
	}
	if n.allocation.inJob() {
		cfg.Preemption = n.preemption
	}
	if limit, _ := n.limit(); limit > 0 {
		cfg.MaxRunTime, _ = stopTime(limit, time.Duration(n.boot.StopBefore))
	}

	x, err := executor.New(cfg)
	if err != nil {
		return nil, err
	}
	return &workers{executor: x, offer: offer, gpus: gpus}, nil
}

// holds returns the value of [core.Config.Holds] for a pilot. No later launcher can reach the disk of a guest or of a
// compute node.
func (d *daemon) holds() bool { return d.boot.Guest == nil && !d.allocation.inJob() }

// checkpointDisk returns the place in which the pilot holds the checkpoints that no other node has, or nil if no hub
// would read them.
func (d *daemon) checkpointDisk() *replica.PilotDisk {
	rec := d.boot
	isSearched := !rec.HangUp // the launcher looks for no checkpoints on its own machine
	switch {
	case d.holds() && isSearched:
		return held.OwnDisk(rec.Site, d.dir.Path)
	case rec.Shared != "":
		return held.SharedDisk(rec.Site, rec.Shared, rec.SharedLimit)
	}
	return nil
}

// startPilot adds the pilot's offer to cfg. It starts to watch the host's load and the files that
// ask the pilot to leave.
func (n *node) startPilot(ctx context.Context, cfg *core.Config) {
	w := n.workers
	cfg.Offer = w.offer
	cfg.Runtimes = runtimes.Names()
	cfg.Job = n.allocation.job
	cfg.Part = n.allocation.part
	cfg.Start = n.boot.Start
	cfg.Holds = n.holds()

	if limit, _ := n.limit(); limit > 0 {
		left := limit - time.Since(n.started)
		runTime, _ := stopTime(left, time.Duration(n.boot.StopBefore))
		cfg.Until = n.system.Now().Add(left)
		cfg.StopAt = n.system.Now().Add(runTime)
	}

	if c := n.loadMonitor; c != nil {
		cfg.Borrow = true
		cfg.Offer.Busy = c.busyAtStart(ctx)
		cfg.GPUsInUse = n.watchGPUs(ctx)
		n.background.Go(func() { c.follow(ctx, n.agent) })
	}

	if g := n.boot.Guest; g != nil {
		n.background.Go(func() { w.executor.EnforceLimits(ctx, n.owner.Refused, n.abandon) })
		if g.WhenIdle {
			n.background.Go(func() { n.giveWay(ctx, load.NewDemand()) })
		}
	}

	n.background.Go(func() { w.executor.ReportSlowLogin(ctx) })
	n.background.Go(func() { n.watchNotices(ctx) })
}

// guestCacheShare is the fraction of a guest's disk space that each of its caches may take from later jobs.
const guestCacheShare = 8

// packageStore returns where the pilot installs the packages of jobs.
func (d *daemon) packageStore() install.Store {
	switch {
	case d.boot.Guest != nil:
		return install.Store{Dir: filepath.Join(d.dir.Path, "packages"), MaxBytes: d.boot.Disk / guestCacheShare}
	case d.boot.Packages != "" && sessiondir.CheckPlain(filepath.Dir(d.boot.Packages)) == nil:
		return install.Store{Dir: d.boot.Packages, MaxBytes: install.MaxCacheBytes}
	case d.cache != nil:
		return d.cache.packages()
	}
	return install.Store{Dir: filepath.Join(d.dir.Path, "packages")}
}

// fileCache returns the cache for the files of jobs, or nil if they are not cached.
func (d *daemon) fileCache() *store.Cache {
	switch {
	case d.boot.Guest != nil:
		return sessiondir.Files(d.dir.Path, min(d.boot.Disk/guestCacheShare, sessiondir.MaxFiles))
	case d.cache != nil:
		return d.cache.files()
	case d.boot.Idle != 0: // a pilot that waits for more jobs caches files, because later jobs may need the same ones
		return sessiondir.Files(d.dir.Path, sessiondir.MaxFiles)
	}
	return nil
}
