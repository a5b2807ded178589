package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// CheckPublicHub returns an error if a site needs the public hub of another, and none has one.
func CheckPublicHub(all []*sites.Site, site *sites.Site) error {
	if site.Kind.NoShell && !site.HasPublicHub(all) {
		return errors.New(`it has no head node, so its pilots need a public hub: use it together with a site that they can reach, and write public = "HOST:PORT" there, or public_hub = true at a cloud`)
	}
	return nil
}

// programHubs returns the public hubs that can give the pilot's program for a
// platform: each has that of its own host.
func (r *Site) programHubs(platform string) []string {
	named := slices.DeleteFunc(r.site.PublicHubs(r.p.Configs()), func(address string) bool {
		return slices.ContainsFunc(r.p.Sites(), func(other *Site) bool {
			other.mu.Lock()
			defer other.mu.Unlock()
			return other.site.Public == address && other.status.Platform != "" && other.status.Platform != platform
		})
	})
	return append(named, r.deps.Cloud.PublicHubs(r.site, platform)...)
}

// withPublicHubs returns the addresses of a pilot's boot record: those of its site's hub, and of
// the public hubs of others.
func (r *Site) withPublicHubs(own []string) []string {
	list := append([]string(nil), own...)
	for _, address := range append(r.site.PublicHubs(r.p.Configs()), r.deps.Cloud.PublicHubs(r.site, "")...) {
		list = append(list, "public:"+address)
	}
	return list
}

// admitAnywhere has this node admit the site's pilots that come by the public hub of
// another site.
func (r *Site) admitAnywhere(t wire.Token) error {
	if !r.site.HasPublicHub(r.p.Configs()) {
		return nil
	}
	return r.admit(t)
}

// openToAll has the site's hub listen for pilots of all sites, and finds out whether it
// can be called from here.
func (h *siteHost) openToAll(ctx context.Context) {
	r, port := h.r, h.r.site.PublicPort()
	_, err := h.listenOn(ctx, wire.Listen{Public: port})
	if err != nil {
		err = fmt.Errorf("the hub on %s cannot listen on port %d for other sites: %w; write another port under public", h.Hostname, port, err)
	} else if r.site.Public == "" {
		return // a cloud: the run has opened the port itself
	} else if err = host.CallPublic(ctx, r.deps.Login.Dial, r.site.Public); errors.Is(err, syscall.ECONNREFUSED) {
		err = fmt.Errorf("%s refuses connections, though the hub on %s listens on port %d: a firewall rejects them, or the name leads to another host", r.site.Public, h.Hostname, port)
	}
	if err != nil && ctx.Err() == nil && !r.ending() {
		r.warn(format.OneLine(r.site.Located(err)))
	}
}
