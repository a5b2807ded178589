package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// AskPool passes the request of a worker here to the pool of its job. The answer comes in
// [Effects].Pool, unless the job ends first.
func (n *Node) AskPool(now time.Duration, id wire.JobID, q membership.Request) {
	if c := n.jobs.hostedJob(id); c != nil && !c.Closing() {
		if c.pool == nil {
			c.pool = membership.NewReplica(id, c.First())
		}
		if m := c.pool.Ask(now, q); m != nil {
			n.overlay.Send(c.Primary(), m)
		}
	}
	n.settle(now)
}

func (js *jobs) receivePoolRequests(now time.Duration, from wire.NodeID, site string, m *wire.PoolRequests) {
	p := js.primary(m.Job)
	if p == nil || !p.Granted(from) {
		return
	}
	if p.pool == nil {
		p.pool = membership.NewSequencer(now, p.id, p.Counts().Want, p)
	}
	if reply := p.pool.Receive(from, site, m); reply != nil {
		js.overlay.Send(from, reply)
	}
}

func (js *jobs) receivePoolEvents(now time.Duration, from wire.NodeID, m *wire.PoolEvents) {
	c := js.hostedJob(m.Job)
	if c == nil || c.pool == nil || c.Primary() != from {
		return
	}
	news, reply := c.pool.Receive(now, m)
	if reply != nil {
		js.overlay.Send(from, reply)
	}
	fx := js.effects()
	fx.Pool = append(fx.Pool, news)
}

// tellPool tells the job's pool which workers have ended.
func (p *primary) tellPool(updates []job.Update) {
	if p.pool == nil {
		return
	}
	var exits []wire.PoolEvent
	for _, u := range updates {
		if u.Change >= job.Exited {
			exits = append(exits, membership.Exit(u.Key, u.Result.Exit))
		}
	}
	p.pool.End(exits)
}

// inPool reports whether workers here may be members of the job's pool.
func (c *hostedJob) inPool() bool { return c.pool != nil && !c.Closing() && !c.Empty() }

func (js *jobs) tickPools(now time.Duration) {
	for _, p := range js.primaries {
		if p.pool != nil {
			for _, s := range p.pool.Tick(now) {
				js.overlay.Send(s.To, s.Msg)
			}
		}
	}
	for _, c := range js.hosted {
		if c.inPool() {
			if m := c.pool.Tick(now); m != nil {
				js.overlay.Send(c.Primary(), m)
			}
		}
	}
}

// nextPools returns when tickPools is wanted.
func (js *jobs) nextPools(now time.Duration) time.Duration {
	next := now + wire.MaxTime
	for _, p := range js.primaries {
		if p.pool != nil {
			next = min(next, p.pool.Next())
		}
	}
	for _, c := range js.hosted {
		if c.inPool() {
			next = min(next, c.pool.Next())
		}
	}
	return next
}
