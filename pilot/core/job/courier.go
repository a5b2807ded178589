package job

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A courier sends a primary's orders to its pilots, and repeats them until they are answered. It also renews the
// job's lease at the pilots.
type courier struct {
	spec    *Spec
	self    wire.NodeID
	state   *runState
	ranks   *rankTable
	origins origins
	uses    func(wire.NodeID) bool // see [Primary.Uses]
}

// origins supplies the fields of a grant that a later primary needs to take over its workers.
type origins interface {
	from(rank uint32, from wire.From) wire.From
	current() wire.Generation
}

// A stop is a [wire.Stop] that is repeated until the pilot has obeyed it.
type stop struct {
	wire.Attempt
	keep, now bool
	afterTask bool
	reason    wire.Reason
}

// grant returns the Grant message for the workers that were assigned to claim number seq and that the
// pilot has not confirmed yet. It returns nil if there are none.
func (c *courier) grant(m *member, seq uint64) *wire.Grant {
	if c.state.stopping != nil {
		return nil
	}

	var workers []wire.Attempt
	var from []wire.From
	for _, i := range m.live {
		if r := &c.ranks.all[i]; r.claim == seq && !r.confirmed {
			workers = append(workers, c.ranks.newest(i))
			from = append(from, c.origins.from(i, r.saved.from))
		}
	}

	if workers == nil {
		return nil
	}
	if !slices.ContainsFunc(from, func(f wire.From) bool { return f != wire.From{} }) {
		from = nil
	}

	return &wire.Grant{
		Job:     c.spec.ID,
		Epoch:   c.spec.Epoch,
		Seq:     seq,
		Lease:   c.spec.Alone,
		Size:    uint32(len(c.ranks.all)),
		Workers: workers,
		Program: c.spec.Program,
		From:    from,

		Generation: c.origins.current(),
	}
}

// stop sends a pilot a Stop message for a worker, and stores the message for retransmission.
func (c *courier) stop(now mono.Instant, m *member, s stop, fx *Effects) {
	if m.gone {
		return
	}
	if r := c.ranks.get(s.Rank); r != nil && r.unstored != 0 && r.unstored == s.Attempt.Attempt {
		s.reason = wire.Reason{Code: wire.ReasonResultsNotStored}
	}

	i, found := slices.BinarySearchFunc(m.stops, s, func(a, b stop) int { return a.Compare(b.Attempt) })
	if found {
		m.stops[i] = s
	} else if !m.isGuest() || len(m.stops) < maxGuestStops {
		m.stops = slices.Insert(m.stops, i, s)
	}
	c.sendStop(m, s, fx)
	m.expectAnswer(now)
}

func (c *courier) sendStop(m *member, s stop, fx *Effects) {
	fx.send(m.id, &wire.Stop{
		Job:     c.spec.ID,
		Epoch:   c.spec.Epoch,
		Workers: []wire.Attempt{s.Attempt},
		Keep:    s.keep,
		Now:     s.now,
		Reason:  s.reason,

		AfterTask: s.afterTask,
	})
}

// busy reports whether a pilot has reserved slots, work or results of the job.
func (c *courier) busy(m *member) bool {
	return len(m.live) > 0 || len(m.claims) > 0 || len(m.stops) > 0 || c.uses(m.id)
}

// awaitsAnswer reports whether a pilot has yet to answer a Closed, Stop or Grant message.
func (c *courier) awaitsAnswer(m *member) bool {
	if c.state.end != nil {
		return m.involved
	}
	return len(m.stops) > 0 || (c.state.stopping == nil && c.ranks.unconfirmed(m))
}

// sendDue repeats a pilot's unanswered messages and renews the job's lease there, if either is due.
func (c *courier) sendDue(now mono.Instant, m *member, fx *Effects) {
	if c.awaitsAnswer(m) && now >= m.repeatAt {
		m.repeatAt = now.Add(m.backoff)
		m.backoff = repeatWithin(c.spec.Lease).Next(m.backoff)
		c.resend(m, fx)
	}
	if c.state.end == nil && c.busy(m) && now >= m.renewAt {
		m.renewals++
		m.unanswered++
		m.renewAt = now.Add(renewEvery(c.spec.Shortest))
		fx.send(m.id, &wire.Renew{Job: c.spec.ID, Epoch: c.spec.Epoch, Seq: m.renewals, Lease: c.spec.Alone})
	}
}

// resend sends the messages that a pilot has not answered.
func (c *courier) resend(m *member, fx *Effects) {
	if c.state.end != nil {
		fx.send(m.id, &wire.Closed{Job: c.spec.ID, Epoch: c.spec.Epoch, Primary: c.self, Ack: true})
		return
	}

	for _, s := range m.stops {
		c.sendStop(m, s, fx)
	}

	var last uint64
	for _, i := range m.live {
		r := &c.ranks.all[i]
		if r.confirmed || r.claim == last {
			continue
		}
		last = r.claim
		if g := c.grant(m, r.claim); g != nil {
			fx.send(m.id, g)
		}
	}
}
