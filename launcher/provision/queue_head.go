package provision

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The names of files in the directory that the head node shares with the compute nodes.
const (
	bootName   = "boot-%d"       // the startup settings of the pilots of one submission
	stderrName = "stderr-pilots" // the standard error of all pilots
	hubsName   = "hubs"          // the hub's addresses, which the hub updates
)

// The values of SiteChanged.Files for a site whose pilots do not start from a shared directory.
const (
	filesFromHub      = "fetched from the hub"
	filesViaScheduler = "handed over by the scheduler"
)

// maxListen limits the addresses on which a hub listens for the pilots of a queue.
const maxListen = 3

// A headNode is the place from which a queue's compute nodes get the pilot binary, their startup settings and their
// hub. At a site where the launcher only submits jobs, it has no host, and public hubs take its place. It does not
// change after [deployHead] or [inspectHead] has returned it.
//
// The methods that give a submission its command and files, and explain a failed start, are in queue_head_start.go.
type headNode struct {
	site *Site

	host      *siteHost // nil if the launcher only submits jobs
	platform  string    // the platform of the compute nodes
	addresses []string  // where the hub listens for pilots, as HOST:PORT
}

// noHead returns the head node of a site that has none, or that the launcher has not reached yet.
func noHead(s *Site) *headNode { return &headNode{site: s, platform: host.UsualPlatform} }

// limitsPilots reports whether the administrator's policy limits a user's pilots on each host. Compute nodes usually have
// the same policy as their head node.
func (h *headNode) limitsPilots() bool { return h.host != nil && h.host.Policy.Pilots > 0 }

// deployHead prepares the head node and starts a hub there that compute nodes can reach. It calls info to get the names
// of some compute nodes, which may block until the scheduler has answered. The callback sharedReplaced runs when a lost
// shared directory has been created again and queued jobs may be unable to use it. After an error, the returned head
// node must still be cleaned up.
func deployHead(ctx context.Context, s *Site, info func() gat.QueueInfo, sharedReplaced func()) (h *headNode, err error) {
	h = noHead(s)
	h.host = newSiteHost(s, &host.Host{Name: s.Name(), Gat: s.login.Head()}, headMaintainer{})
	h.host.sharedReplaced = sharedReplaced
	if err := h.prepare(ctx); err != nil {
		return h, err
	}
	h.platform = h.host.Platform
	s.status.set(record.SiteStarting)
	if s.config.NoHub {
		return h, nil
	}

	if err := h.host.startHub(ctx, true); err != nil {
		return h, err
	}
	h.addresses, err = h.listen(ctx, info().Nodes)
	h.host.addHubAddresses(h.addresses...)
	return h, err
}

// prepare creates the session's directories on the head node, uploads the pilot binary, and decides how the compute
// nodes get it.
func (h *headNode) prepare(ctx context.Context) error {
	s := h.site
	head := h.host
	s.addHost(head)
	s.status.set(record.SiteProbing)
	head.Cache = s.config.Cache.Dir
	head.SeeksShared = s.config.Shared == ""
	if err := s.installer.Probe(ctx, head.Host, s.config.Scratch); err != nil {
		// Retry with the default scratch directories: the configured one is for the compute nodes, and
		// need not exist on the head node.
		if s.config.Scratch == "" || ctx.Err() != nil || gat.ClassOf(err) != gat.Permanent {
			return err
		}
		if err := s.installer.Probe(ctx, head.Host, ""); err != nil {
			return err
		}
	}
	s.noteHost(head.Hostname)
	if err := s.installer.CanPlace(ctx, head.Host); err != nil {
		return err
	}
	if err := s.installer.HasPaths(ctx, head.Host); err != nil {
		return err
	}

	if err := s.installer.PrepareCache(head.Host, s.status.warn); err != nil {
		return err
	}

	if err := h.install(ctx, head.planShared()); err != nil {
		return err
	}

	s.status.change(func(c *record.SiteChanged) {
		switch {
		case h.startsFromShared():
			c.Files = path.Dir(head.shared.Dir().Base)
		case s.config.NoHub:
			c.Files = filesViaScheduler
		default:
			c.Files = filesFromHub
		}
	})
	return nil
}

// install creates the shared directory and uploads the pilot binary. Unless the binary goes there, it does both at once.
func (h *headNode) install(ctx context.Context, plan SharedPlan) error {
	s := h.site
	head := h.host
	keep := s.config.Cache.On()
	if !plan.StartsPilots {
		var both errgroup.Group
		both.Go(func() error { return head.createShared(ctx, plan) })
		both.Go(func() error { return s.installer.Upload(ctx, head.Host, keep) })
		return both.Wait()
	}

	if err := head.createShared(ctx, plan); err != nil {
		return err
	}
	isUsersChoice := plan.IsScratch || s.config.Shared != ""
	if err := s.installer.Upload(ctx, head.shared.Host, keep && isUsersChoice); err != nil {
		return err
	}
	head.SetPilot(head.shared.Pilot())
	return nil
}

// shared returns the site's shared directory, or nil.
func (h *headNode) shared() *sharedDir {
	if h.host == nil {
		return nil
	}
	return h.host.shared
}

// holdsResults reports whether the site's pilots put their undelivered results in the shared directory. Those that join
// at a public hub do not, because no process may run on the head node to deliver them.
func (h *headNode) holdsResults() bool { return h.shared() != nil && !h.site.traits.NeedsPublicHub }

// startsFromShared reports whether batch jobs run the pilot binary in the shared directory.
func (h *headNode) startsFromShared() bool { return h.shared() != nil && h.shared().startsPilots }

// restore prepares the head node again if the session's files there are gone.
func (h *headNode) restore(ctx context.Context) error { return h.host.maintainer.restore(ctx, h.host) }

// listen makes the hub listen on the addresses that lead to the given compute nodes. If that fails,
// it uses the private addresses of the head node.
func (h *headNode) listen(ctx context.Context, nodes []string) (list []string, err error) {
	var errs []error
	add := func(address string, err error) {
		if err != nil {
			errs = append(errs, err)
		} else if !slices.Contains(list, address) {
			list = append(list, address)
		}
	}

	nodes = nodes[:min(len(nodes), maxListen)]
	addresses := make([]string, len(nodes))
	failures := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { addresses[i], failures[i] = h.host.listen(ctx, wire.Listen{Toward: node}) })
	}
	wg.Wait()
	for i := range nodes {
		add(addresses[i], failures[i])
	}
	if len(list) > 0 {
		return list, nil
	}

	out, err := h.host.Script(ctx, privateScript, nil)
	if err != nil {
		return nil, gat.SiteErrorf(h.site.Name(), "list the network addresses of the head node: %w", errors.Join(append(errs, err)...))
	}
	for _, address := range strings.Fields(string(out)) {
		if len(list) < maxListen && private(address) {
			add(h.host.listen(ctx, wire.Listen{Host: address}))
		}
	}

	if len(list) == 0 {
		return nil, &gat.Error{Class: gat.Permanent, Op: "find an address of the head node that compute nodes can reach", Site: h.site.Name(),
			Err: cmp.Or(errors.Join(errs...), errors.New("the head node has no private IP address"))}
	}
	return list, nil
}

// privateScript prints the addresses of a host.
const privateScript = `hostname -I 2>/dev/null || ip -o -4 addr 2>/dev/null | while read -r _ _ _ a _; do echo "${a%%/*}"; done`

// private reports whether an address is in a private network or in the range for carrier-grade NAT.
func private(address string) bool {
	ip, err := netip.ParseAddr(address)
	isShared := ip.Is4() && ip.As4()[0] == 100 && ip.As4()[1]&0xc0 == 64 // 100.64.0.0/10
	return err == nil && (ip.IsPrivate() || isShared)
}

// hubText names the hubs that pilots try first, for messages.
func (h *headNode) hubText() string {
	if h.site.traits.NeedsPublicHub {
		return strings.Join(h.site.publicHubs(h.platform), ", ")
	}
	return strings.Join(h.addresses, ", ")
}

// linkedHub returns the hub on the head node, or zero while there is no connection to one.
func (h *headNode) linkedHub() wire.NodeID {
	if h.host == nil || h.site.status.is(record.SiteDetached) {
		return wire.NodeID{}
	}
	return h.host.hubID()
}

// askHub sends the hub its instructions for submitting and cancelling pilots, and returns its report. An
// empty [wire.GrowOrder] only requests the report on the previous instructions.
func (h *headNode) askHub(ctx context.Context, hub wire.NodeID, o *wire.GrowOrder) (*wire.Grown, error) {
	ctx, cancel := timing.WithTimeout(ctx, growTimeout)
	defer cancel()
	report, err := h.site.deps.Hubs.Grow(ctx, hub, o)
	if err != nil {
		return nil, err
	}

	if report.Error != "" {
		h.site.log.Info("a scheduler command failed at the hub", "error", report.Error)
	}
	if err := h.site.nodeFiles.addUnseen(report.Died); err != nil {
		h.site.log.Warn("cannot record the files of a node", "error", err)
	}
	return report, nil
}

// askUsage asks the hub for its report, with the pilots' usage during the period that ends now.
func (h *headNode) askUsage(ctx context.Context, period time.Duration) (*wire.Grown, error) {
	hub := h.linkedHub()
	if hub.IsZero() {
		return nil, errors.New("there is no connection to the hub")
	}
	return h.askHub(ctx, hub, &wire.GrowOrder{Period: period})
}

// headMaintainer is the maintainer of a host that runs no pilots.
type headMaintainer struct{ remoteMaintainer }

// remove cancels nothing on a head node: [queueDriver.drain] ends the batch jobs, and the hub exits by itself.
func (headMaintainer) remove(ctx context.Context, h *siteHost) (host.Cleaned, error) {
	return h.Clean(ctx, h.site.cfg.Session, h.Bases(), host.CleanOptions{Grace: leaveTimeout, Discard: h.site.owner.discards.Load()})
}
