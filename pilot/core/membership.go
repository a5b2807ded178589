package core

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// AskMembership passes a local worker's request (such as join or elect) to its job's membership service.
// The answer arrives in [Effects].Membership, unless the job ends first.
func (n *Node) AskMembership(now mono.Instant, id wire.JobID, q membership.Request) {
	if c := n.jobs.hosting.job(id); c != nil && !c.Workers.Closing() {
		if c.membership == nil {
			c.membership = membership.NewReplica(id, c.First(), c.Leadership.Primary())
		}
		c.membership.Follow(c.Leadership.Primary())
		if m := c.membership.Ask(now, q); m != nil {
			n.overlay.Send(c.Leadership.Primary(), m)
		}
	}
	n.settle(now)
}

func (js *jobs) receiveMembershipRequests(now mono.Instant, from wire.NodeID, site string, m *wire.MembershipRequests) {
	p := js.primary(m.Job)
	if p == nil {
		return
	}

	if p.membership == nil {
		if !p.Pilots.Granted(from) {
			return
		}
		p.membership = membership.NewSequencer(now, p.id, p.Counts().Want, membershipJob{p.Primary})
		if p.interrupted {
			p.membership.Interrupt()
		}
	}

	if reply := p.membership.Receive(now, from, site, m); reply != nil {
		js.overlay.Send(from, reply)
	}
	js.dropDiverged(now, p)
}

// A membershipJob shows a job to its membership service. It implements [membership.Job].
type membershipJob struct{ *job.Primary }

func (j membershipJob) Granted(pilot wire.NodeID) bool { return j.Primary.Pilots.Granted(pilot) }
func (j membershipJob) Pilots() int                    { return j.Primary.Pilots.Working() }

// dropDiverged counts the workers of the pilots that the job's membership service has fenced as lost.
func (js *jobs) dropDiverged(now mono.Instant, p *primary) {
	if pilots := p.membership.Diverged(); len(pilots) > 0 {
		p.PilotsDown(now, pilots, wire.Reason{Code: wire.ReasonHistoryDiverged}, js.out.jobEffects())
		js.absorbJob(now, p)
	}
}

func (h *hosting) receiveMembershipEvents(now mono.Instant, from wire.NodeID, m *wire.MembershipEvents) {
	c := h.job(m.Job)
	if c == nil || c.membership == nil || c.Leadership.Primary() != from {
		return
	}

	c.membership.Follow(from)
	news, reply := c.membership.Receive(now, m)
	if news.Diverged {
		c.Fence(now, h.out.jobEffects())
		h.absorb(now)
		return
	}
	if reply != nil {
		h.overlay.Send(from, reply)
	}
	fx := h.out.effects()
	fx.Membership = append(fx.Membership, news)
}

// updateMembership reports the workers that have ended to the job's membership service.
func (p *primary) updateMembership(now mono.Instant, updates []job.Update) {
	if p.membership == nil {
		p.interrupted = p.interrupted || !p.Acting()
		return
	}
	var exits []wire.MembershipEvent
	for _, u := range updates {
		if u.Change >= job.Exited {
			exits = append(exits, membership.Exit(u.Key, u.Result.Exit))
		}
	}
	p.membership.End(now, exits)
}

// hasMembership reports whether workers on this pilot may be using the job's membership service.
func (j *hostedJob) hasMembership() bool {
	return j.membership != nil && !j.Workers.Closing() && !j.Empty()
}

func (js *jobs) tickMembership(now mono.Instant) {
	for _, p := range js.primaries {
		if p.membership != nil {
			for _, s := range p.membership.Tick(now) {
				js.overlay.Send(s.To, s.Msg)
			}
			js.dropDiverged(now, p)
		}
	}

	for _, c := range js.hosting.jobs {
		if c.hasMembership() {
			c.membership.Follow(c.Leadership.Primary())
			if m := c.membership.Tick(now); m != nil {
				js.overlay.Send(c.Leadership.Primary(), m)
			}
		}
	}
}

// nextMembership returns when tickMembership must be called next.
func (js *jobs) nextMembership(now mono.Instant) mono.Instant {
	next := now.Add(wire.MaxTime)
	for _, p := range js.primaries {
		if p.membership != nil {
			next = min(next, p.membership.Next())
		}
	}

	for _, c := range js.hosting.jobs {
		if c.hasMembership() {
			c.membership.Follow(c.Leadership.Primary()) // a new primary makes the heartbeat due
			next = min(next, c.membership.Next())
		}
	}
	return next
}
