package provision

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"syscall"

	"github.com/zorilla-grid/zorilla/launcher/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// PublicHubs returns the addresses, HOST:PORT, of the public hubs of the other sites of a
// session, which a site's pilots call when they do not reach their own.
func PublicHubs(all []*sites.Site, site *sites.Site) []string {
	var list []string
	for _, other := range all {
		if other != site && other.Public != "" {
			list = append(list, other.Public)
		}
	}
	return list
}

// CheckPublicHub returns an error if a site needs the public hub of another, and none has one.
func CheckPublicHub(all []*sites.Site, site *sites.Site) error {
	if site.Kind.NoShell && len(PublicHubs(all, site)) == 0 {
		return errors.New(`it has no head node, so its pilots need a public hub: use it together with a site that they can reach, and write public = "HOST:PORT" there`)
	}
	return nil
}

// programHubs returns those of [PublicHubs] that can give the pilot's program for a
// platform: each has that of its own host.
func (r *Site) programHubs(platform string) []string {
	return slices.DeleteFunc(PublicHubs(r.s.Sites, r.site), func(address string) bool {
		return slices.ContainsFunc(r.s.made, func(other *Site) bool {
			other.mu.Lock()
			defer other.mu.Unlock()
			return other.site.Public == address && other.status.Platform != "" && other.status.Platform != platform
		})
	})
}

// withPublicHubs returns the addresses of a pilot's boot record: those of its site's hub, and of
// the public hubs of others.
func (r *Site) withPublicHubs(own []string) []string {
	list := append([]string(nil), own...)
	for _, address := range PublicHubs(r.s.Sites, r.site) {
		list = append(list, "public:"+address)
	}
	return list
}

// admitAnywhere has this node admit the site's pilots that come by the public hub of
// another site.
func (r *Site) admitAnywhere(t wire.Token) error {
	if len(PublicHubs(r.s.Sites, r.site)) == 0 {
		return nil
	}
	return r.admit(t)
}

// openToAll has the site's hub listen for pilots of all sites, and finds out whether it
// can be called from here.
func (h *siteHost) openToAll(ctx context.Context) {
	r := h.r
	_, port, _ := net.SplitHostPort(r.site.Public) // as the sites file was read
	n, _ := strconv.ParseUint(port, 10, 16)
	_, err := h.listenOn(ctx, wire.Listen{Public: uint16(n)})
	if err != nil {
		err = fmt.Errorf("the hub on %s cannot listen on port %s for other sites: %w; write another port under public", h.Hostname, port, err)
	} else if err = host.CallPublic(ctx, r.s.Gat.Dial, r.site.Public); errors.Is(err, syscall.ECONNREFUSED) {
		err = fmt.Errorf("%s refuses connections, though the hub on %s listens on port %s: a firewall rejects them, or the name leads to another host", r.site.Public, h.Hostname, port)
	}
	if err != nil && ctx.Err() == nil && !r.ending() {
		r.warn(words.OneLine(r.site.Located(err)))
	}
}
