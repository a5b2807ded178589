package provision

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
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
			d.allow(Requests([]*sites.Site{d.config}, needs)[0])
			d.call((*queueLoop).hurryOrder)
		}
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
		if !ok {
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
