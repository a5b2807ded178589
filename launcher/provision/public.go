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

// CheckPublicHub returns an error if a site needs the public hub of another site and none of
// the given sites has one.
func CheckPublicHub(all []*sites.Site, site *sites.Site) error {
	return checkPublicHub(Requests(all, sites.Needs{}), site)
}

func checkPublicHub(all []sites.PilotRequest, site *sites.Site) error {
	if TraitsOf(site).NeedsPublicHub && !hasPublicHub(all, site) {
		return errNoPublicHub
	}
	return nil
}

var errNoPublicHub = errors.New(`it has no head node, so its pilots need a public hub: use it together with a site that they can reach, and write public = "HOST:PORT" there, or public_hub = true at a cloud`)

// hasPublicHub reports whether a site other than the given one has a public hub.
func hasPublicHub(all []sites.PilotRequest, site *sites.Site) bool {
	return slices.ContainsFunc(all, func(r sites.PilotRequest) bool { return r.Site.Name != site.Name && r.PublicPort != 0 })
}

// fixedPublicHubs returns the addresses, HOST:PORT, that the sites file gives for the public hubs
// of the other sites. A hub on a rented host has no address before it runs.
func fixedPublicHubs(all []sites.PilotRequest, site *sites.Site) []string {
	var list []string
	for _, r := range all {
		if other := r.Site; other.Name != site.Name && other.Public != "" {
			list = append(list, other.Public)
		}
	}
	return list
}

// mayUseRentedHub reports whether the site's pilots may need the public hub of a cloud. Rented
// hosts always reach their own hub.
func (r *Site) mayUseRentedHub() bool { return !r.traits.Paid && !r.site.NoHub }

// publicHubs returns the addresses of the other sites' public hubs. If platform is not empty, it
// returns only hubs that can serve the pilot binary for it: each hub has only its own.
func (r *Site) publicHubs(platform string) []string {
	list := fixedPublicHubs(r.p.Requests(), r.site)
	for _, other := range r.p.Sites() {
		other.mu.Lock()
		has := other.status.Platform
		other.mu.Unlock()
		if platform != "" && has != "" && has != platform {
			list = slices.DeleteFunc(list, func(address string) bool { return address == other.site.Public })
		}
	}
	if r.mayUseRentedHub() {
		list = append(list, r.deps.Cloud.PublicHubs(platform)...)
	}
	return list
}

// awaitRentedHub waits while a cloud is about to start a public hub. A pilot learns the address
// only when it is started.
func (r *Site) awaitRentedHub(ctx context.Context) {
	if r.mayUseRentedHub() {
		onlyHub := r.traits.NeedsPublicHub && len(fixedPublicHubs(r.p.Requests(), r.site)) == 0
		r.deps.Cloud.AwaitPublicHub(ctx, onlyHub)
	}
}

// withPublicHubs returns the hubs for a pilot's boot record: its site's own, then the public ones.
func (r *Site) withPublicHubs(own []string) []string {
	list := slices.Clone(own)
	for _, address := range r.publicHubs("") {
		list = append(list, "public:"+address)
	}
	return list
}

// admitAnywhere has this node admit the site's pilots that come by the public hub of
// another site.
func (r *Site) admitAnywhere(t wire.Token) error {
	if !hasPublicHub(r.p.Requests(), r.site) {
		return nil
	}
	return r.admit(t)
}

// openToAll has the site's hub listen for pilots of all sites, and finds out whether it
// can be called from here.
func (h *siteHost) openToAll(ctx context.Context) {
	r, port := h.r, h.r.request.PublicPort
	_, err := h.listenOn(ctx, wire.Listen{Public: port})
	if err != nil {
		err = fmt.Errorf("the hub on %s cannot listen on port %d for other sites: %w; write another port under public", h.Hostname, port, err)
	} else if r.site.Public == "" {
		return // a cloud: the run has opened the port itself
	} else if err = host.CallPublic(ctx, r.deps.Login.Dial, r.site.Public); errors.Is(err, syscall.ECONNREFUSED) {
		err = fmt.Errorf("%s refuses connections, though the hub on %s listens on port %d: a firewall rejects them, or the name leads to another host", r.site.Public, h.Hostname, port)
	}
	if err != nil && ctx.Err() == nil && !r.ending() {
		r.warn(format.OneLine(r.request.Located(err)))
	}
}
