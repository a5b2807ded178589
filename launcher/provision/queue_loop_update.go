package provision

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// This file applies the changes that the user makes to a running job. The user may close the laptop right afterwards, so
// the hub gets its new order without the usual pauses.

// SetWorkers sizes the pilots of all queues for another number of workers of the session's only job.
func (p *Provisioner) SetWorkers(n int) {
	needs := *cmp.Or(p.resized.Load(), &p.cfg.Needs)
	needs.Workers = n
	p.Resize(needs)
	for _, s := range p.Sites() {
		if d, ok := s.driver.(*queueDriver); ok {
			d.allow(Requests([]*sites.Site{p.withCount(d.config)}, needs)[0])
			d.call((*queueLoop).hurryOrder)
		}
	}
}

// needsOfNewSite returns the job for which an added site is sized. The user may have raised its number of workers.
func (p *Provisioner) needsOfNewSite() sites.Needs {
	needs := p.cfg.Needs
	if resized := p.resized.Load(); resized != nil {
		needs.Workers = max(needs.Workers, resized.Workers)
	}
	needs.Workers = max(needs.Workers, int(p.nextWorkers.Load()))

	if out := p.deps.OutSite; p.deps.OnlyCollects && p.deps.Earlier[out] == nil {
		needs.HubOnly = append(slices.Clip(needs.HubOnly), out)
	}
	return needs
}

// ExpectWorkers sizes the sites that are added from now on for at least n workers. It is for a call of
// [Provisioner.SetWorkers] that must wait for their logins, because the size of a cloud cannot change later.
func (p *Provisioner) ExpectWorkers(n int) { p.nextWorkers.Store(int64(n)) }

// FollowSweeps is like [Provisioner.SetWorkers] for a session that grows. Call it when the demand of a sweep has changed.
func (p *Provisioner) FollowSweeps() {
	if !p.cfg.Grows {
		return
	}
	p.Enlarge()
	for _, s := range p.Sites() {
		if d, ok := s.driver.(*queueDriver); ok {
			d.call((*queueLoop).hurryOrder)
		}
	}
	p.deps.Node.Do(func(now mono.Instant, n *core.Node) { core.Reappoint(n, now) })
}

// A PilotCount replaces the keys "pilots" and "cores" of a site. Zero cores leave that key as it is.
type PilotCount struct{ Pilots, Cores int }

// of returns a copy of a site with this number of pilots.
func (c PilotCount) of(site *sites.Site) *sites.Site {
	changed := *site
	changed.Pilots = c.Pilots
	changed.Cores = cmp.Or(c.Cores, site.Cores)
	return &changed
}

// Count returns the argument of [Provisioner.SetPilots] for a new number of pilots, which keep their present size. It fails
// if the number cannot change at this site.
func (s *Site) Count(pilots int) (PilotCount, error) {
	_, hasQueue := s.driver.(*queueDriver)
	switch {
	case !hasQueue || s.request.HubOnly:
		return PilotCount{}, hint.Errorf(errors.New("only the number of pilots in a batch queue can change"), "limit the tasks with -j, or add or drop a site")
	case s.config.Shape == gat.Multi:
		return PilotCount{}, errors.New(`with shape = "multi", all pilots are one batch job, whose size cannot change`)
	case s.Failure() != nil:
		return PilotCount{}, fmt.Errorf("it gets no more pilots: %w", gat.WithoutSite(s.Name(), s.Failure()))
	}

	c := PilotCount{Pilots: pilots}
	if size := s.sized(); s.config.Cores+s.config.Slots == 0 && size.WorkersEach > 1 {
		c.Cores = size.Cores
	}
	return c, nil
}

// SetPilots changes the number of pilots in the queue of the named site. Surplus pilots leave after their present work. For
// the site of a previous launcher, it must be called before [Provisioner.Add].
func (p *Provisioner) SetPilots(name string, c PilotCount) {
	p.counts.Store(name, c)
	s := p.Site(name)
	if s == nil {
		return
	}

	if d, ok := s.driver.(*queueDriver); ok {
		d.allow(Requests([]*sites.Site{c.of(d.config)}, *cmp.Or(p.resized.Load(), &p.cfg.Needs))[0])
		d.call(func(*queueLoop) {}) // wait for a step, which finds the surplus pilots
		d.call((*queueLoop).hurryOrder)
		p.deps.Node.Do(func(now mono.Instant, n *core.Node) { core.Reappoint(n, now) })
	}
}

// withCount returns a site with the last argument of [Provisioner.SetPilots] for it. If there is none, that is site itself.
func (p *Provisioner) withCount(site *sites.Site) *sites.Site {
	if c, ok := p.counts.Load(site.Name); ok {
		return c.(PilotCount).of(site)
	}
	return site
}

// recount carries out [Provisioner.SetPilots], as soon as no submission is in progress.
func (l *queueLoop) recount() {
	d := l.d
	stored, _ := d.owner.counts.Load(d.Name())
	count, isSet := stored.(PilotCount)
	if !isSet || l.submitting {
		return
	}

	isNew := count != l.count
	if isNew {
		l.count = count
		d.choice.updated.Store(count.of(d.config))
		l.queue.Sizes.Set(queue.Terms{})
		l.chooseSize(l.needs)
	}

	// The surplus pilots of a previous launcher connect later. In a session, a further pilot may be a successor.
	if isNew || !d.waitsForWork() {
		l.queue.Sizes.Shrink()
	}
}

// allow raises the site's limit on workers, if the request r has room for more.
func (d *queueDriver) allow(r sites.PilotRequest) {
	cores := func(r *sites.PilotRequest) int { return r.Count() * max(1, r.RequestedCores()) }
	if cores(&r) > cores(d.allowed()) {
		d.enlarged.Store(&r)
		d.UpdateLimit()
	}
}

// hurryOrder keeps work away from the surplus pilots, and lets the next step send an order to the hub.
func (l *queueLoop) hurryOrder() {
	l.growth.hurries = true
	l.releaseIdle()
}

// UnawareHubs returns the sites whose hubs would submit pilots by the limits from before the user's last change.
func (p *Provisioner) UnawareHubs() (names []string) {
	for _, s := range p.Sites() {
		d, ok := s.driver.(*queueDriver)
		if !ok || s.ending() { // the cleanup of a dropped site ends its hub
			continue
		}
		d.call(func(l *queueLoop) {
			hasOrder := l.growth.order.Seq > 0 || (d.earlier != nil && d.traits.Hub)
			if l.growth.hurries && hasOrder {
				names = append(names, s.Name())
			}
		})
	}
	return names
}

// orderPause returns the minimum time between two orders.
func (g *growth) orderPause() time.Duration {
	if g.hurries {
		return growPause / 20
	}
	return growPause
}
