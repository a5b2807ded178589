package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud/guest"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// cloudKind is a provider from which hosts are rented.
type cloudKind struct{}

func (cloudKind) traits(*sites.Site) Traits {
	return Traits{Remote: true, Paid: true, Shell: true, Hub: true, LoginRunsPilots: true}
}

// Defaults at a cloud, where the sites file gives no value.
const (
	defaultBurstAfter   = 2 * time.Minute // how long unpaid sites are tried first
	defaultMaxInstances = 64
)

func (cloudKind) size(r *sites.PilotRequest, job sizing) {
	if !job.hasUnpaid {
		r.PublicPort = 0 // no pilot of another site would call
	} else if _, set := r.Site.Keys["after"]; !set {
		r.After = defaultBurstAfter
	}
	if r.Pilots == 0 {
		r.Pilots = min(max(1, job.Workers), defaultMaxInstances)
		if job.Elastic {
			r.MaxWorkers = max(1, MaxElasticCores/max(1, job.Cores))
		}
	}
}

func (cloudKind) configure(rec *boot.Record, _ *Config, site *sites.Site) { cloud.Configure(rec, site) }

func (cloudKind) describe(p *sitePlanner) error {
	p.Cloud = p.opts.Cloud.Plan(p.request, p.opts.Backends)
	p.Steps = append(p.Steps, p.Cloud.Steps...)
	p.Pilots = cmp.Or(p.Cloud.Count, p.Pilots)
	p.hub(1)
	if port := p.request.PublicPort; port != 0 {
		p.Hub.Public = fmt.Sprint("INSTANCE:", port)
	}
	p.port("SSH on each instance, for this machine's address or those under allow; all ports among the instances")
	p.runs(bootScriptName)
	p.runs(loginScripts...)
	return nil
}

func (cloudKind) newDriver(s *Site) driver { return newCloudSite(s) }

// A cloudSite is hosts that package cloud rents. It is that package's [cloud.Hosts].
type cloudSite struct {
	hostsSite
	rented *cloud.Site
	token  wire.Token
}

func newCloudSite(r *Site) *cloudSite {
	s := &cloudSite{hostsSite: hostsSite{r}, token: newToken(wire.RolePilot, budget.MaxOrders*r.request.Count())}
	s.rented = r.deps.Cloud.Site(cloud.Options{Request: &r.request, Gat: r.deps.Login, Run: r.deps.Run, Events: r.deps.Events, Hosts: s})
	return s
}

func (s *cloudSite) deploy(ctx context.Context) error {
	r := s.r
	if err := cmp.Or(s.rented.Start(ctx), r.admitAnywhere(s.token)); err != nil {
		return gat.AtSite(r.site.Name, err)
	}
	r.deps.Node.Do(func(now time.Duration, n *core.Node) { n.Admit(now, r.site.Name, []wire.Token{s.token}) })
	r.wg.Go(func() { s.rented.Loop(ctx) })
	return nil
}

// finish takes the place of cleaning hosts: they go as a whole.
func (s *cloudSite) finish(ctx context.Context) {
	r := s.r
	if made, err := s.rented.Finish(ctx, func() { r.state(record.SiteCleaning) }); err != nil {
		r.update(func() { r.unclean = err })
		r.change(func(c *record.SiteChanged) {
			c.State, c.Leftovers, c.Error = record.SiteUnclean, 1, format.OneLine(err)
		})
	} else if made {
		r.deps.Events.Emit(r.Transferred())
		r.state(record.SiteClean)
	}
}

func (s *cloudSite) mayGrow() bool                          { return s.rented.MayGrow() }
func (s *cloudSite) giveUp(err error)                       { s.rented.Stop(err) }
func (s *cloudSite) pilotDenied(_ wire.Peer, err error)     { s.rented.Abandon(err) }
func (s *cloudSite) pilotDown(p wire.Peer, why wire.Reason) { s.rented.PilotDown(p.Name, why) }

func (s *cloudSite) pilotUp(p wire.Peer) {
	s.rented.PilotUp(p.Name)
	s.hostsSite.pilotUp(p)
}

func (s *cloudSite) room(fit func(cores int) int) (workers int, known bool) {
	workers, known = s.hostsSite.room(fit)
	return workers / s.r.request.Count(), known // each host has one pilot
}

func (s *cloudSite) Demand(ctx context.Context) (budget.Demand, error) {
	d := s.r.deps.Demand.Unpaid()
	if err := s.r.deps.Node.Call(ctx, func(_ time.Duration, n *core.Node) { d.Want, d.Busy = core.HostsOf(n, s.r.site.Name).Load() }); err != nil {
		return budget.Demand{}, err
	}
	return d, nil
}

func (s *cloudSite) Report(instances int, err error) {
	r := s.r
	r.changeIfNew(func(c *record.SiteChanged) { cloud.Show(c, instances, err) })
	r.update(func() { r.err = err })
}

func (s *cloudSite) Build(ctx context.Context, platform string) error {
	b, err := s.r.deps.Binaries.Find(ctx, platform)
	if err == nil {
		_, err = b.Gzip()
	}
	return err
}

func (s *cloudSite) Equip(ctx context.Context, id string, login *gat.Site) (cloud.Host, error) {
	r := s.r
	h := &siteHost{Host: &host.Host{Name: login.Name(), Behind: id, Gat: login}, r: r, upkeep: s, token: &s.token, bulk: true, rental: ctx}
	err := r.installer.LookAt(ctx, h.Host, guest.Scratch)
	if err == nil {
		err = r.installer.Bring(ctx, h.Host, false)
	}
	if err != nil {
		return nil, err
	}
	h.Hostname = id
	r.add(h)
	return rentedHost{h}, r.installer.HasPaths(ctx, h.Host)
}

// A rentedHost is a [cloud.Host].
type rentedHost struct{ *siteHost }

func (h rentedHost) StartHub(address string) (listening string, err error) {
	if err = h.startHub(h.rental, true); err != nil {
		return "", err
	}
	if listening, err = h.listenAt(h.rental, address); err == nil {
		h.noteListening(listening)
	}
	return "tcp:" + listening, err
}

func (h rentedHost) StartPilot(hub string, life time.Duration) error {
	h.hubs, h.walltime = []string{hub}, life
	return h.startPilot(h.rental)
}

func (h rentedHost) Spare() {
	h.r.deps.Node.Do(func(now time.Duration, n *core.Node) { core.HostsOf(n, h.r.site.Name).Spare(now, h.Hostname) })
}

func (h rentedHost) Forget() {
	r := h.r
	r.deps.Node.Do(func(now time.Duration, n *core.Node) {
		core.HostsOf(n, r.site.Name).Gone(now, h.Hostname, wire.Reason{Code: wire.ReasonInstanceEnded}, returnPatience)
	})
	r.update(func() {
		r.hosts = slices.DeleteFunc(slices.Clone(r.hosts), func(o *siteHost) bool { return o == h.siteHost })
	})
	for _, other := range r.p.Sites() {
		other.Nudge() // it may have had their public hub
	}
}
