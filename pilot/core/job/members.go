package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A member is the state that a job's primary keeps about one of the job's pilots.
type member struct {
	id        wire.NodeID
	site      string
	hub       wire.NodeID  // the hub that relays to the pilot; zero if unknown
	isHub     bool         // the node runs no workers, and only holds copies of results
	noNetwork string       // why the pilot cannot provide a private network; empty if it can
	sandbox   wire.Sandbox // the sandbox that the pilot has last reported for a worker

	claim   uint64         // the highest number of the pilot's claims seen so far
	claims  []heldClaim    // claims that have no workers assigned yet
	live    []uint32       // the pilot's ranks, ascending
	stops   []stop         // unacknowledged Stop messages, sorted by attempt
	adopted []wire.Attempt // the ranks given to the pilot's running workers when this node took over their sweep

	early      *wire.Claim // a claim that arrived before the slots were reported free; see [Primary.Postpone]
	earlyUntil mono.Instant

	ranWorker    bool // a worker has started on the pilot
	involved     bool // the pilot must be notified of the job's end
	failedStarts int  // number of consecutive failed starts
	maxWorkers   int  // the most workers for which the pilot has room; 0 means no limit
	excluded     bool // the pilot gets no more workers
	gone         bool // the pilot is dead or has dropped its workers, so it gets no Stop messages

	timeout     time.Duration // see [wire.Peer]
	lastContact mono.Instant
	excusedAt   mono.Instant // see [Primary.Excuse]
	answeredAt  mono.Instant // time of the latest report or acknowledged renewal, which show that the pilot follows this primary
	grantedAt   mono.Instant // when the pilot's oldest unconfirmed worker was assigned, or when it last reported
	repeatAt    mono.Instant // when unanswered messages are repeated
	backoff     time.Duration
	renewAt     mono.Instant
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
func (m *member) expectAnswer(now mono.Instant) {
	m.backoff = repeatBackoff.First
	m.repeatAt = now.Add(m.backoff)
}

// NoteContact records that a message has arrived from a node.
func (p *Primary) NoteContact(now mono.Instant, from wire.NodeID) {
	p.noteTime(now)
	m := p.Pilots.byID[from]
	if m == nil {
		return
	}

	if now.Sub(m.lastContact) >= grantTimeout/2 && !m.isGuest() { // the pilot could not confirm its workers during the outage
		m.grantedAt = now
	}
	m.lastContact = now
	m.unanswered = 0
}

// PilotUp records that a pilot can be reached again, and repeats its unanswered messages at once.
func (p *Primary) PilotUp(now mono.Instant, id wire.NodeID, fx *Effects) {
	m := p.Pilots.byID[id]
	if m == nil {
		return
	}
	m.backoff = repeatBackoff.First
	m.renewAt = now
	m.repeatAt = now
	p.courier.sendDue(now, m, fx)
	if p.state.end == nil {
		p.policy.pilotUp(now, m)
	}
}

// PilotsDown records that pilots have died, and marks their workers as lost. A single advert then requests
// slots for all replacements.
func (p *Primary) PilotsDown(now mono.Instant, ids []wire.NodeID, reason wire.Reason, fx *Effects) {
	p.noteTime(now)
	known := false
	for _, id := range ids {
		m := p.Pilots.byID[id]
		if m == nil {
			continue
		}
		known = true
		p.Gathering.dropAll(now, m)
		m.stops = nil
		m.gone = true
		p.loseWhere(now, m, reason, fx, func(*rank) bool { return true })
		if p.state.end == nil {
			p.policy.pilotLost(now, m, reason, fx)
		}
		m.gone = false
		m.involved = false
		if !m.excluded {
			p.Pilots.remove(m)
		}
	}

	if known {
		p.advance(now, fx)
	}
}

// Ack handles a pilot's acknowledgement of a Renew or Closed message.
func (p *Primary) Ack(now mono.Instant, from wire.NodeID, a *wire.Ack, fx *Effects) {
	m := p.Pilots.byID[from]
	switch {
	case m == nil: // the pilot is not a member of the job
	case a.Of == wire.KindClosed && p.state.end != nil:
		m.involved = false
	case a.Of == wire.KindRenew && p.state.end == nil:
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
