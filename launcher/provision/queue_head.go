package provision

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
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

// The values of SiteChanged.Files for a site without a shared directory.
const (
	filesFromHub      = "fetched from the hub"
	filesViaScheduler = "handed over by the scheduler"
)

// maxListen limits the addresses on which a hub listens for the pilots of a queue.
const maxListen = 3

// deployHead prepares the head node and starts a hub there that compute nodes can reach.
func (d *queueDriver) deployHead(ctx context.Context, info func() gat.QueueInfo) (err error) {
	d.head = &siteHost{Host: &host.Host{Name: d.Name(), Gat: d.login.Head()}, site: d.Site, maintainer: headNode{}}
	if err := d.prepare(ctx); err != nil {
		return err
	}
	d.platform = d.head.Platform
	d.status.set(record.SiteStarting)
	if d.config.NoHub {
		return nil
	}
	if err := d.head.startHub(ctx, true); err != nil {
		return err
	}
	d.addresses, err = d.listen(ctx, info().Nodes)
	d.head.addHubAddresses(d.addresses...)
	return err
}

// prepare uploads the pilot binary to the head node, and decides how the compute nodes get it.
func (d *queueDriver) prepare(ctx context.Context) error {
	head := d.head
	d.addHost(head)
	d.status.set(record.SiteProbing)
	if err := d.installer.Probe(ctx, head.Host, d.config.Scratch); err != nil {
		// Retry with the default scratch directories: the configured one is for the compute nodes, and
		// need not exist on the head node.
		if d.config.Scratch == "" || ctx.Err() != nil || gat.ClassOf(err) != gat.Permanent {
			return err
		}
		if err := d.installer.Probe(ctx, head.Host, ""); err != nil {
			return err
		}
	}
	if err := d.installer.HasPaths(ctx, head.Host); err != nil {
		return err
	}
	store := head.Host
	shared := d.config.Shared
	if StartsFromHome(d.config) && !head.Networked() {
		shared = head.Home
	}
	switch {
	case shared == sharedNone:
	case shared != "":
		store = &host.Host{Name: head.Name, Gat: head.Gat, Beside: head.dir()}
		if err := d.installer.Probe(ctx, store, shared); err != nil {
			return err
		}
		d.shared = store
		if store.Base != head.Base {
			head.store = store
		}
	case head.Networked():
		d.shared = head.Host
	}
	if d.shared == nil && d.config.Kind.ReadableSpool {
		d.status.warn(readableSpoolWarning(d.Name()))
	}
	if d.shared != nil && !d.config.NoHub {
		head.publish = []string{d.hubsFile()}
	}
	if err := d.installer.Upload(ctx, store, d.config.Keep); err != nil {
		return err
	}
	head.Binary = store.Binary
	d.status.change(func(c *record.SiteChanged) {
		switch {
		case d.shared != nil:
			c.Files = path.Dir(d.shared.Base)
		case d.config.NoHub:
			c.Files = filesViaScheduler
		default:
			c.Files = filesFromHub
		}
	})
	return head.recordCaches(d.cfg.bootRecord(&d.request, wire.RolePilot))
}

// hubsFile returns the path of the file in which the hub publishes its addresses.
func (d *queueDriver) hubsFile() string {
	return path.Join(d.shared.SessionDir(d.cfg.Session), d.fileName(hubsName))
}

// listen makes the hub listen on the addresses that lead to the given compute nodes. If that fails,
// it uses the private addresses of the head node.
func (d *queueDriver) listen(ctx context.Context, nodes []string) (list []string, err error) {
	var errs []error
	add := func(want wire.Listen) {
		address, err := d.head.listen(ctx, want)
		if err != nil {
			errs = append(errs, err)
		} else if !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	for _, node := range nodes[:min(len(nodes), maxListen)] {
		add(wire.Listen{Toward: node})
	}
	if len(list) > 0 {
		return list, nil
	}
	out, err := d.head.Script(ctx, privateScript, nil)
	if err != nil {
		return nil, gat.SiteErrorf(d.Name(), "list the network addresses of the head node: %w", errors.Join(append(errs, err)...))
	}
	for _, address := range strings.Fields(string(out)) {
		if len(list) < maxListen && private(address) {
			add(wire.Listen{Host: address})
		}
	}
	if len(list) == 0 {
		return nil, &gat.Error{Class: gat.Permanent, Op: "find an address of the head node that compute nodes can reach", Site: d.Name(),
			Err: cmp.Or(errors.Join(errs...), errors.New("the head node has no private IP address"))}
	}
	return list, nil
}

// privateScript prints the addresses of a host.
const privateScript = `hostname -I 2>/dev/null || ip -o -4 addr 2>/dev/null | while read -r _ _ _ a _; do echo "${a%%/*}"; done`

// private reports whether an address is in a private network or in the range for carrier-grade NAT.
func private(address string) bool {
	ip, err := netip.ParseAddr(address)
	return err == nil && (ip.IsPrivate() || ip.Is4() && ip.As4()[0] == 100 && ip.As4()[1]&0xc0 == 64)
}

// headNode is the maintainer of a host that runs no pilots.
type headNode struct{ remoteMaintainer }

// halt does nothing on a head node: [queueDriver.drain] ends the batch jobs, and the hub exits by itself.
func (headNode) halt(context.Context, *siteHost) (clean bool, err error) { return false, nil }

// lastOutput returns the last line of the pilots' standard error. It is available only with a
// shared directory.
func (d *queueDriver) lastOutput(ctx context.Context) host.AgentOutput {
	if d.shared == nil {
		return host.AgentOutput{}
	}
	ctx, cancel := context.WithTimeout(ctx, outputTimeout)
	defer cancel()
	var text bytes.Buffer
	if err := d.head.Gat.Get(ctx, d.stderrFile(), &text, maxOutput); err != nil {
		return host.AgentOutput{}
	}
	lines := strings.Split(strings.TrimSpace(text.String()), "\n")
	return host.ParseAgentOutput(lines[len(lines)-1])
}

// stderrFile returns the path of the pilots' standard error in the shared directory.
func (d *queueDriver) stderrFile() string {
	return path.Join(d.shared.SessionDir(d.cfg.Session), d.fileName(stderrName))
}
