package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A member is the state that a job's primary keeps about one of the job's pilots.
type member struct {
	id        wire.NodeID
	site      string
	hub       wire.NodeID  // the hub that relays to the pilot; zero if unknown
	noNetwork string       // why the pilot cannot provide a private network; empty if it can
	sandbox   wire.Sandbox // the sandbox that the pilot has last reported for a worker

	claim   uint64         // the highest number of the pilot's claims seen so far
	claims  []heldClaim    // claims that have no workers assigned yet
	live    []uint32       // the pilot's ranks, ascending
	stops   []stop         // unacknowledged Stop messages, sorted by attempt
	adopted []wire.Attempt // the ranks given to the pilot's running workers when this node took over their sweep

	early      *wire.Claim // a claim that arrived before the slots were reported free; see [Primary.Postpone]
	earlyUntil time.Duration

	ranWorker    bool // a worker has started on the pilot
	involved     bool // the pilot must be notified of the job's end
	failedStarts int  // number of consecutive failed starts
	maxWorkers   int  // the most workers for which the pilot has room; 0 means no limit
	shunned      bool // the pilot gets no more workers
	gone         bool // the pilot is dead or has dropped its workers, so it gets no Stop messages

	lastContact time.Duration
	answeredAt  time.Duration // time of the latest report or acknowledged renewal, which show that the pilot follows this primary
	grantedAt   time.Duration // when the pilot's oldest unconfirmed worker was assigned, or when it last reported
	repeatAt    time.Duration // when unanswered messages are repeated
	backoff     time.Duration
	renewAt     time.Duration
	renewals    uint64
	unanswered  int // lease renewals sent since the pilot's last message
}

// A heldClaim is a pilot's pending claim. The pilot reserves the slots until the job's primary accepts or refuses
// them.
type heldClaim struct {
	seq      uint64
	workers  int
	cores    int  // total cores of the claim's workers
	holdSent bool // the pilot was asked, with a Hold message, to keep the slots reserved
}

// A stop is a [wire.Stop] that is repeated until the pilot has obeyed it.
type stop struct {
	wire.Attempt
	keep, now bool
	reason    wire.Reason
}

// claimed returns the number of workers for which the pilot has pending claims.
func (m *member) claimed() int {
	n := 0
	for _, h := range m.claims {
		n += h.workers
	}
	return n
}

// remove takes a rank from the pilot.
func (m *member) remove(rank uint32) {
	m.live = slices.DeleteFunc(m.live, func(i uint32) bool { return i == rank })
}

// expectAnswer restarts the timer after which messages to the pilot are repeated.
func (m *member) expectAnswer(now time.Duration) {
	m.backoff = repeatBackoff.First
	m.repeatAt = now + m.backoff
}

// A pilotSet holds the pilots of a job.
type pilotSet struct {
	byID       map[wire.NodeID]*member
	sorted     []*member              // the pilots sorted by ID, so that effects have a deterministic order
	unfitSites map[string]wire.Reason // sites that get no workers, with the reason
	guests     map[string]*guest      // by site
}

// markUnfit excludes the future pilots of a site from the job.
func (s *pilotSet) markUnfit(site string, why wire.Reason) {
	if s.unfitSites == nil {
		s.unfitSites = make(map[string]wire.Reason)
	}
	s.unfitSites[site] = why
}

// add returns the pilot with an ID, and adds it if it is new. It returns nil if the set is full.
func (s *pilotSet) add(now time.Duration, id wire.NodeID) *member {
	if m := s.byID[id]; m != nil {
		return m
	}
	if len(s.byID) >= maxPilots {
		return nil
	}
	m := &member{id: id, lastContact: now, backoff: repeatBackoff.First}
	s.byID[id] = m
	i, _ := slices.BinarySearchFunc(s.sorted, id, func(m *member, id wire.NodeID) int { return m.id.Compare(id) })
	s.sorted = slices.Insert(s.sorted, i, m)
	return m
}

func (s *pilotSet) remove(m *member) {
	delete(s.byID, m.id)
	s.sorted = slices.DeleteFunc(s.sorted, func(x *member) bool { return x == m })
}

// allShunned reports whether pilots of the user's own sites are excluded from the job, and so are all other pilots
// that have ever offered slots. Excluded guests say nothing about the sites that are yet to come.
func (s *pilotSet) allShunned() bool {
	usable := func(m *member) bool { return !m.shunned && m.claim > 0 }
	own := func(m *member) bool { return m.shunned && !m.isGuest() }
	return slices.ContainsFunc(s.sorted, own) && !slices.ContainsFunc(s.sorted, usable)
}

// Introduce records the site of a node. It must precede the node's first report.
func (p *Primary) Introduce(now time.Duration, id wire.NodeID, site string) {
	if m := p.pilots.add(now, id); m != nil {
		m.site = site
	}
}

// NoteContact records that a message has arrived from a node.
func (p *Primary) NoteContact(now time.Duration, from wire.NodeID) {
	p.noteTime(now)
	m := p.pilots.byID[from]
	if m == nil {
		return
	}

	if now-m.lastContact >= grantTimeout/2 && !m.isGuest() { // the pilot could not confirm its workers during the outage
		m.grantedAt = now
	}
	m.lastContact = now
	m.unanswered = 0
}

// PilotUp records that a pilot can be reached again, and repeats its unanswered messages at once.
func (p *Primary) PilotUp(now time.Duration, id wire.NodeID, fx *Effects) {
	m := p.pilots.byID[id]
	if m == nil {
		return
	}
	m.backoff = repeatBackoff.First
	m.renewAt = now
	m.repeatAt = now
	p.sendDue(now, m, fx)
	if p.end == nil {
		p.policy.pilotUp(now, m)
	}
}

// PilotsDown records that pilots have died, and marks their workers as lost. A single advert then requests
// slots for all replacements.
func (p *Primary) PilotsDown(now time.Duration, ids []wire.NodeID, reason wire.Reason, fx *Effects) {
	p.noteTime(now)
	known := false
	for _, id := range ids {
		m := p.pilots.byID[id]
		if m == nil {
			continue
		}
		known = true
		p.gathering.dropAll(now, m)
		m.stops = nil
		m.gone = true
		p.loseWhere(now, m, reason, fx, func(*rank) bool { return true })
		if p.end == nil {
			p.policy.pilotLost(now, m, reason, fx)
		}
		m.gone = false
		m.involved = false
		if !m.shunned {
			p.pilots.remove(m)
		}
	}
	if known {
		p.advance(now, fx)
	}
}

// Ack handles a pilot's acknowledgement of a Renew or Closed message.
func (p *Primary) Ack(now time.Duration, from wire.NodeID, a *wire.Ack, fx *Effects) {
	m := p.pilots.byID[from]
	switch {
	case m == nil:
	case a.Of == wire.KindClosed && p.end != nil:
		m.involved = false
	case a.Of == wire.KindRenew && p.end == nil:
		m.answeredAt = now
		why := wire.Reason{Code: wire.ReasonClaimForgotten}
		if a.Before > 1 {
			p.dropClaimsUpTo(now, m, a.Before-1, why, fx)
		}
		if !a.Pending { // the pilot has reported all its workers to this primary
			p.loseWhere(now, m, why, fx, func(r *rank) bool { return r.inherited })
		}
		p.advance(now, fx)
	}
}

// shun excludes a pilot from the job. It refuses the pilot's pending and future claims.
func (p *Primary) shun(now time.Duration, m *member, why wire.Reason, fx *Effects) {
	if m.shunned {
		return
	}
	m.shunned = true
	if m.isGuest() { // the guest could return as a new node
		p.pilots.markUnfit(m.site, why)
	}
	fx.Shunned = append(fx.Shunned, Shunned{m.id, why})
	p.refuseHeld(now, m, p.spec.Lease, fx)
}

// checkStart excludes a pilot from the job if its workers repeatedly fail to start. A failure that would
// certainly recur excludes the pilot, or its whole site, at once.
func (p *Primary) checkStart(now time.Duration, m *member, res *wire.Result, fx *Effects) {
	why := res.Exit.Why
	switch {
	case res.Unfit == wire.UnfitSite:
		p.shun(now, m, why, fx)
		p.pilots.markUnfit(m.site, why)
		for _, other := range p.pilots.sorted {
			if other.site == m.site {
				p.shun(now, other, why, fx)
			}
		}
	case res.Unfit != 0:
		p.shun(now, m, why, fx)
	case res.Exit.Reason == wire.ExitStartFailed || res.Exit.Reason == wire.ExitStagingFailed:
		m.failedStarts++
		if m.failedStarts >= shunAfter {
			p.shun(now, m, why, fx)
		}
	}
}
