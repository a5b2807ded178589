package provision

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// CheckPublicHub returns an error if a site needs a public hub, and neither the launcher nor one of the
// given sites is one. For listen, see [Config].Listen.
func CheckPublicHub(listen string, all []*sites.Site, site *sites.Site) error {
	return checkPublicHub(listen, Requests(all, sites.Needs{}), site)
}

func checkPublicHub(listen string, all []sites.PilotRequest, site *sites.Site) error {
	if TraitsOf(site).NeedsPublicHub && !hasPublicHub(listen, all, site) {
		return errNoPublicHub
	}
	return nil
}

var errNoPublicHub = hint.Errorf(
	errors.New("the site has no hub of its own, so its pilots need a public hub"),
	"if the pilots can reach this machine, add --listen HOST:PORT; otherwise add a site that they can reach, with --set SITE.public=HOST:PORT, or --set SITE.public=true for a cloud",
)

// hasPublicHub reports whether the launcher or a site other than the given one is a public hub.
func hasPublicHub(listen string, all []sites.PilotRequest, site *sites.Site) bool {
	return listen != "" || slices.ContainsFunc(all, func(r sites.PilotRequest) bool { return r.Site.Name != site.Name && r.PublicPort != 0 })
}

// HasPublicHub reports whether the launcher or one of the requested sites is a public hub. For listen, see
// [Config].Listen.
func HasPublicHub(listen string, all []sites.PilotRequest) bool {
	return hasPublicHub(listen, all, new(sites.Site))
}

// AwaitPublicHubs returns the addresses, HOST:PORT, of the session's public hubs. While none of them accepts
// connections and one may still start, it waits until ctx ends.
func (p *Provisioner) AwaitPublicHubs(ctx context.Context) ([]string, error) {
	if !HasPublicHub(p.cfg.Listen, p.Requests()) {
		return nil, hint.Errorf(errors.New("no other machine can connect to the session, because it has no public hub"),
			"if they can reach this machine, start again with --listen HOST:PORT; otherwise add a site that they can reach, with --set SITE.public=HOST:PORT, or --set SITE.public=true for a cloud beside other sites")
	}
	for {
		open, starting, pending := p.publicPorts()
		switch {
		case len(open) > 0:
			return append(open, starting...), nil
		case !pending:
			return nil, hint.Errorf(errors.New("the session's public hubs have failed"), "see why with zorilla receipt %s, and start again with another hub or with --listen HOST:PORT", p.cfg.Session)
		case !backoff.Sleep(ctx, 100*time.Millisecond):
			return nil, hint.Errorf(errors.New("no public hub of the session is up yet"), "try again when zorilla ps shows that its site is up; a cloud starts its hub only for a job")
		}
	}
}

// publicPorts returns the addresses of the public hubs that accept connections, and of those that have not
// started yet. A cloud's hub has no address before it starts, so pending reports whether any hub may start.
func (p *Provisioner) publicPorts() (open, starting []string, pending bool) {
	if p.cfg.Listen != "" {
		open = append(open, p.cfg.Listen)
	}
	for _, r := range p.Requests() {
		s := p.Site(r.Site.Name)
		address := r.Site.Public
		switch {
		case r.PublicPort == 0: // the site has no public hub
		case s != nil && (s.Failure() != nil || s.publicPort.Load() == portFailed): // the hub will never listen
		case address == "":
			pending = true
		case s != nil && s.publicPort.Load() == portOpen:
			open = append(open, address)
		default:
			starting = append(starting, address)
			pending = true
		}
	}
	return append(open, p.deps.Cloud.PublicHubs("")...), starting, pending
}

// The results of opening a site's public port. Zero means that no hub has tried yet.
const (
	portOpen = iota + 1
	portFailed
)

// fixedPublicHubs returns the addresses, HOST:PORT, that the sites file gives for the public hubs
// of the other sites, and then the launcher's. A hub on a rented host has no address before it runs.
func fixedPublicHubs(listen string, all []sites.PilotRequest, site *sites.Site) []string {
	var list []string
	for _, r := range all {
		if other := r.Site; other.Name != site.Name && other.Public != "" {
			list = append(list, other.Public)
		}
	}
	if listen != "" {
		list = append(list, listen)
	}
	return list
}

// mayUseRentedHub reports whether the site's pilots may need the public hub of a cloud. Rented
// hosts always reach their own hub.
func (s *Site) mayUseRentedHub() bool {
	return s.traits.NeedsPublicHub || (!s.traits.Paid && !s.config.NoHub)
}

// publicHubs returns the addresses of the public hubs outside the site. If platform is not empty, it returns
// only hubs that can serve the pilot binary for it. Only the launcher has binaries for other platforms than
// its own.
func (s *Site) publicHubs(platform string) []string {
	list := fixedPublicHubs(s.cfg.Listen, s.owner.Requests(), s.config)
	for _, other := range s.owner.Sites() {
		has := other.status.get().Platform
		if platform != "" && has != "" && has != platform {
			list = slices.DeleteFunc(list, func(address string) bool { return address == other.config.Public })
		}
	}
	if s.mayUseRentedHub() {
		list = append(list, s.deps.Cloud.PublicHubs(platform)...)
	}
	return list
}

// awaitRentedHub waits while a cloud site is about to start a public hub. The wait is needed because a
// pilot receives the addresses of hubs only when it is started.
func (s *Site) awaitRentedHub(ctx context.Context) {
	if s.mayUseRentedHub() {
		onlyHub := s.traits.NeedsPublicHub && len(fixedPublicHubs(s.cfg.Listen, s.owner.Requests(), s.config)) == 0
		s.deps.Cloud.AwaitPublicHub(ctx, onlyHub)
	}
}

// withPublicHubs returns the hub addresses for a pilot's startup settings: those of its own site, then
// those of the public hubs.
func (s *Site) withPublicHubs(own []string) []string {
	list := slices.Clone(own)
	for _, address := range s.publicHubs("") {
		list = append(list, "public:"+address)
	}
	return list
}

// admitViaPublicHubs lets pilots with a token join through a public hub, if there is one.
// The launcher admits these pilots itself.
func (s *Site) admitViaPublicHubs(t wire.Token) error {
	if !hasPublicHub(s.cfg.Listen, s.owner.Requests(), s.config) {
		return nil
	}
	return s.tokens.atLauncherOnce(t)
}
