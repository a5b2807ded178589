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
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Files of pilots in the directory that head node and compute nodes share.
const (
	bootName   = "boot-%d"       // of one submission
	stderrName = "stderr-pilots" // the standard error of all pilots
	hubsName   = "hubs"          // the hub's addresses, which the hub keeps
)

// Where compute nodes get the pilot from, as SiteChanged.Files tells it, when it is no
// directory.
const (
	fetched = "fetched from the hub"
	handed  = "handed over by the scheduler"
)

// maxListen is on how many addresses a hub listens for the pilots in a queue.
const maxListen = 3

// deployHead prepares the head node and starts a hub there that compute nodes can reach.
func (b *queueSite) deployHead(ctx context.Context, info func() gat.QueueInfo) (err error) {
	r := b.r
	b.head = &siteHost{r: r, Host: &host.Host{Name: r.site.Name, Gat: r.gat.Head()}, upkeep: headNode{hostsSite{r}}}
	if err := b.prepare(ctx); err != nil {
		return err
	}
	b.platform = b.head.Platform
	r.state(record.SiteStarting)
	if r.site.NoHub {
		return nil
	}
	if err := b.head.startHub(ctx, true); err != nil {
		return err
	}
	b.addresses, err = b.listen(ctx, info().Nodes)
	b.head.noteListening(b.addresses...)
	return err
}

// prepare brings the pilot binary to the head node, and decides where the
// nodes get it from.
func (b *queueSite) prepare(ctx context.Context) error {
	r, head := b.r, b.head
	r.add(head)
	r.state(record.SiteProbing)
	if err := r.installer.LookAt(ctx, head.Host, r.site.Scratch); err != nil {
		// Scratch of the compute nodes need not be there on the head node.
		if r.site.Scratch == "" || ctx.Err() != nil || gat.ClassOf(err) != gat.Permanent {
			return err
		}
		if err := r.installer.LookAt(ctx, head.Host, ""); err != nil {
			return err
		}
	}
	if err := r.installer.HasPaths(ctx, head.Host); err != nil {
		return err
	}
	store := head.Host
	switch shared := r.site.Shared; {
	case shared == sharedNone:
	case shared != "":
		store = &host.Host{Name: head.Name, Gat: head.Gat, Beside: head.SessionDir(r.cfg.Session)}
		if err := r.installer.LookAt(ctx, store, shared); err != nil {
			return err
		}
		b.shared = store
		if store.Base != head.Base {
			head.store = store
		}
	case head.Networked():
		b.shared = head.Host
	}
	if b.shared != nil && !r.site.NoHub {
		head.publish = []string{b.hubsFile()}
	}
	if err := r.installer.Bring(ctx, store, r.site.Keep); err != nil {
		return err
	}
	head.Binary = store.Binary
	r.change(func(c *record.SiteChanged) {
		switch {
		case b.shared != nil:
			c.Files = path.Dir(b.shared.Base)
		case r.site.NoHub:
			c.Files = handed
		default:
			c.Files = fetched
		}
	})
	return head.recordKept(r.bootRecord(wire.RolePilot))
}

// hubsFile is the file in which the hub says where it listens.
func (b *queueSite) hubsFile() string {
	return path.Join(b.shared.SessionDir(b.r.cfg.Session), b.r.fileName(hubsName))
}

// listen has the hub listen toward the compute nodes, or, where nobody can name one, on
// the private addresses of the head node.
func (b *queueSite) listen(ctx context.Context, nodes []string) (list []string, err error) {
	var errs []error
	add := func(want wire.Listen) {
		address, err := b.head.listenOn(ctx, want)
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
	out, err := b.head.Script(ctx, privateScript, nil)
	if err != nil {
		return nil, gat.SiteErrorf(b.r.site.Name, "look for an address that compute nodes reach: %w", errors.Join(append(errs, err)...))
	}
	for _, address := range strings.Fields(string(out)) {
		if len(list) < maxListen && private(address) {
			add(wire.Listen{Host: address})
		}
	}
	if len(list) == 0 {
		return nil, &gat.Error{Class: gat.Permanent, Op: "find an address of the head node that compute nodes reach", Site: b.r.site.Name,
			Err: cmp.Or(errors.Join(errs...), errors.New("it has no private one"))}
	}
	return list, nil
}

// privateScript prints the addresses of a host.
const privateScript = `hostname -I 2>/dev/null || ip -o -4 addr 2>/dev/null | while read -r _ _ _ a _; do echo "${a%%/*}"; done`

// private reports whether an address is one of a network of the site's own.
func private(address string) bool {
	ip, err := netip.ParseAddr(address)
	return err == nil && (ip.IsPrivate() || ip.Is4() && ip.As4()[0] == 100 && ip.As4()[1]&0xc0 == 64)
}

// headNode is the upkeep of a host that runs no pilots.
type headNode struct{ hostsSite }

// halt has nothing to do: jobs are ended with the queue, and the hub leaves by itself.
func (headNode) halt(context.Context, *siteHost) (clean bool, err error) { return false, nil }

// lastOutput returns the last line that pilots wrote to their standard error where we can
// read it.
func (b *queueSite) lastOutput(ctx context.Context) host.AgentOutput {
	if b.shared == nil {
		return host.AgentOutput{}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var text bytes.Buffer
	if err := b.head.Gat.Get(ctx, b.stderrFile(), &text, 4096); err != nil {
		return host.AgentOutput{}
	}
	lines := strings.Split(strings.TrimSpace(text.String()), "\n")
	return host.ParseAgentOutput(lines[len(lines)-1])
}

// stderrFile is the file that takes what pilots write to their standard error, in the
// directory that they share with the head node.
func (b *queueSite) stderrFile() string {
	return path.Join(b.shared.SessionDir(b.r.cfg.Session), b.r.fileName(stderrName))
}
