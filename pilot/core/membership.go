package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// AskMembership passes a local worker's request (such as join or elect) to its job's membership service.
// The answer arrives in [Effects].Membership, unless the job ends first.
func (n *Node) AskMembership(now time.Duration, id wire.JobID, q membership.Request) {
	if c := n.jobs.hostedJob(id); c != nil && !c.Closing() {
		if c.membership == nil {
			c.membership = membership.NewReplica(id, c.First())
		}
		if m := c.membership.Ask(now, q); m != nil {
			n.overlay.Send(c.Primary(), m)
		}
	}
	n.settle(now)
}

func (js *jobs) receiveMembershipRequests(now time.Duration, from wire.NodeID, site string, m *wire.MembershipRequests) {
	p := js.primary(m.Job)
	if p == nil || !p.Granted(from) {
		return
	}
	if p.membership == nil {
		p.membership = membership.NewSequencer(now, p.id, p.Counts().Want, p)
	}
	if reply := p.membership.Receive(from, site, m); reply != nil {
		js.overlay.Send(from, reply)
	}
}

func (js *jobs) receiveMembershipEvents(now time.Duration, from wire.NodeID, m *wire.MembershipEvents) {
	c := js.hostedJob(m.Job)
	if c == nil || c.membership == nil || c.Primary() != from {
		return
	}
	news, reply := c.membership.Receive(now, m)
	if reply != nil {
		js.overlay.Send(from, reply)
	}
	fx := js.effects()
	fx.Membership = append(fx.Membership, news)
}

// updateMembership reports the workers that have ended to the job's membership service.
func (p *primary) updateMembership(updates []job.Update) {
	if p.membership == nil {
		return
	}
	var exits []wire.MembershipEvent
	for _, u := range updates {
		if u.Change >= job.Exited {
			exits = append(exits, membership.Exit(u.Key, u.Result.Exit))
		}
	}
	p.membership.End(exits)
}

// hasMembership reports whether workers on this pilot may be using the job's membership service.
func (c *hostedJob) hasMembership() bool { return c.membership != nil && !c.Closing() && !c.Empty() }

func (js *jobs) tickMembership(now time.Duration) {
	for _, p := range js.primaries {
		if p.membership != nil {
			for _, s := range p.membership.Tick(now) {
				js.overlay.Send(s.To, s.Msg)
			}
		}
	}
	for _, c := range js.hosted {
		if c.hasMembership() {
			if m := c.membership.Tick(now); m != nil {
				js.overlay.Send(c.Primary(), m)
			}
		}
	}
}

// nextMembership returns when tickMembership must be called next.
func (js *jobs) nextMembership(now time.Duration) time.Duration {
	next := now + wire.MaxTime
	for _, p := range js.primaries {
		if p.membership != nil {
			next = min(next, p.membership.Next())
		}
	}
	for _, c := range js.hosted {
		if c.hasMembership() {
			next = min(next, c.membership.Next())
		}
	}
	return next
}
