package provision

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// queueKind is a queueing system with a head node that the launcher logs in to.
type queueKind struct{}

func (queueKind) traits(site *sites.Site) Traits {
	return Traits{
		Remote:       true,
		Shell:        true,
		Scheduler:    site.Kind.Queue,
		MayQueue:     true,
		Hub:          !site.NoHub,
		HubFromStart: !site.NoHub && site.After == 0,
		Managed:      true,
		Deferred:     site.After > 0,
	}
}

// configure lets the hub serve the pilot binary and outlive the wall time of pilots.
func (queueKind) configure(rec *boot.Record, cfg *Config, _ *sites.Site) {
	if rec.Role == wire.RoleHub {
		rec.Program, rec.StopBefore, rec.Walltime = cfg.BinaryName, 0, 0
	}
}

func (queueKind) newDriver(s *Site) driver { return newQueueSite(s) }

// sharedNone is the value of the key shared for compute nodes that share no directory with the head node.
const sharedNone = "none"

// sharedDir returns the shared directory that the sites file names, or "".
func sharedDir(site *sites.Site) string {
	if site.Shared == sharedNone {
		return ""
	}
	return site.Shared
}

// holdTimeout returns how long the scheduler may hold or refuse pilots before the site is given up.
func holdTimeout(site *sites.Site) time.Duration { return cmp.Or(site.Patience, sites.DefaultPatience) }

// describeTimeout is how long a queueing system may take to describe itself; one that does not is
// used all the same.
const describeTimeout = 20 * time.Second

// A queueSite gets its pilots from a queueing system. What changes during a run belongs to
// its [queueLoop]. The methods of queueSite run on other goroutines and may wait.
type queueSite struct {
	r *Site

	calls chan loopCall
	wake  chan struct{} // takes one value

	// Deploy sets these before the first submission. They do not change afterwards.
	head      *siteHost  // nil where the site has no shell
	platform  string     // of the compute nodes
	shared    *host.Host // where nodes find the pilot; nil when it is brought to them
	addresses []string   // on which the hub listens for pilots, HOST:PORT

	resources   gat.Resources // of each pilot
	gpusChosen  bool          // the scheduler grants GPUs of the requested model, so pilots need not check
	maxWalltime time.Duration // of its queue; 0: none, or not known

	// These are for callers that must not wait for the loop.
	growing   atomic.Bool  // more pilots may still come up
	asked     atomic.Int64 // the wall time of the latest submission
	nodeCores atomic.Int64 // of the largest node; 0 when it is not known
}

// newQueueSite starts the site's loop, which ends with the session's network.
func newQueueSite(r *Site) *queueSite {
	b := &queueSite{r: r, platform: host.UsualPlatform, calls: make(chan loopCall), wake: make(chan struct{}, 1)}
	r.wg.Go(newQueueLoop(b).run)
	return b
}

// deploy logs in, prepares the head node if there is one, and lets the loop submit pilots
// until ctx ends.
func (b *queueSite) deploy(ctx context.Context) error {
	r := b.r
	r.deps.Binaries.Prefetch(host.UsualPlatform)
	if err := checkPublicHub(r.p.Requests(), r.site); err != nil {
		return gat.AtSite(r.site.Name, err)
	}
	if r.site.NoHub {
		r.warn(noHubWarning + noHubHint)
	}
	r.state(record.SiteConnecting)
	if err := r.gat.Login(ctx); err != nil {
		return err
	}
	info := sync.OnceValue(func() gat.QueueInfo { return b.describe(ctx) })
	r.wg.Go(func() { info() }) // while the head node is prepared
	if !r.traits.Shell {
		r.warn(noHubWarning)
		r.state(record.SiteStarting)
	} else if err := b.deployHead(ctx, info); err != nil {
		return err
	}
	if err := b.addNames(ctx); err != nil {
		return err
	}
	b.maxWalltime = b.chosenQueue(info()).MaxWalltime
	b.fitNodes(info())
	r.TellBound()
	if r.earlier != nil && !b.findJobs(ctx) {
		return ctx.Err()
	}
	b.call(func(l *queueLoop) { l.phase = active })
	// The session waits for Deploys before it cleans up. No submission may begin after that.
	r.p.deploys.Go(func() {
		<-ctx.Done()
		b.call(func(l *queueLoop) { l.phase = stopped })
	})
	return ctx.Err()
}

// hubText names the hubs that pilots try first, for messages.
func (b *queueSite) hubText() string {
	if b.head == nil {
		return strings.Join(b.r.publicHubs(b.platform), ", ")
	}
	return strings.Join(b.addresses, ", ")
}

// describe asks the queueing system about its queues and nodes.
func (b *queueSite) describe(ctx context.Context) gat.QueueInfo {
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	defer b.expectAnswer()()
	info, err := b.r.gat.Describe(ctx)
	if err != nil {
		b.r.deps.Log.Info("the queueing system does not describe itself", "site", b.r.site.Name, "error", err)
	}
	return info
}

// fitNodes makes pilots smaller if we chose their size and it exceeds a node.
func (b *queueSite) fitNodes(info gat.QueueInfo) {
	request, most, largest := &b.r.request, b.chosenQueue(info).NodeCores, 0
	for _, q := range info.Queues {
		largest = max(largest, q.NodeCores)
	}
	b.nodeCores.Store(int64(largest))
	if most == 0 {
		most = largest // the scheduler chooses
	}
	if request.AllCores {
		b.resources.Cores = max(b.resources.Cores, most)
	}
	pilots, cores, ok := fitToNodes(request, most, max(1, b.r.deps.Demand.Workload().Cores))
	if !ok {
		return
	}
	b.resources.Cores = cores
	b.call(func(l *queueLoop) { l.queue.Resize(pilots, cores) })
	b.r.change(func(c *record.SiteChanged) { c.Wanted = pilots })
}

// hostOf returns a compute node. The launcher has no login there.
func (b *queueSite) hostOf(p wire.Peer) (name string, cleaned bool) { return p.Name, false }

func (b *queueSite) mayGrow() bool { return b.growing.Load() }

// room counts every pilot as the largest node that the scheduler describes.
func (b *queueSite) room(fit func(cores int) int) (workers int, known bool) {
	cores := int(b.nodeCores.Load())
	if cores == 0 {
		return 0, false
	}
	return b.r.request.Count() * fit(cores), true
}

func (b *queueSite) pilotUp(p wire.Peer) {
	b.call(func(l *queueLoop) { l.pilotUp(p) })
}

func (b *queueSite) pilotDown(p wire.Peer, reason wire.Reason) {
	if b.r.needed() && !b.r.unneeded(reason) {
		b.r.warn(goneText(p, reason))
	}
	b.call(func(l *queueLoop) { l.pilotDown(p, reason) })
}

func (b *queueSite) pilotDenied(_ wire.Peer, err error) { b.denied(err) }

// denied gives the site up unless other nodes run pilots: the next job would be denied too.
func (b *queueSite) denied(err error) {
	alone := false
	b.call(func(l *queueLoop) { alone = l.queue.Counts().Up == 0 })
	if alone {
		b.r.giveUp(err)
	}
}

func (b *queueSite) giveUp(err error) {
	b.call(func(l *queueLoop) { l.queue.GiveUp(err) })
}
