package liveness

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of indirect probing, in which one node probes a suspected node for another (SWIM, section 3.1).
const (
	maxInquiries         = 256             // maximum number of this node's unanswered requests to other nodes to probe a node that may be dead
	maxChecks            = 256             // maximum number of liveness probes in progress on behalf of other nodes
	checkTimeout         = time.Second     // how long this node waits for the answer to a liveness probe that it sent on behalf of another node
	inquiryTimeout       = 3 * time.Second // timeout for another node to report on a probe that this node requested; missing reports suggest that this node is overloaded
	missingFindingsLimit = 3               // if this many requests to probe a node time out at once, this node's overload score (Detector.health) rises by one point
)

// An inquiry is a request that this node has sent to another node (the observer) to probe a suspected
// node.
type inquiry struct {
	seq      uint64
	observer wire.NodeID
	at       time.Duration
}

// A check is a probe that this node sends, at another node's request, to find out whether a third node is
// alive.
type check struct {
	client   wire.NodeID
	seq      uint64
	subject  wire.Subject
	probeSeq uint64
	deadline time.Duration
	linked   bool // the suspected node was probed over a direct link
	result   result
}

type result uint8

const (
	waiting result = iota
	alive
	silent
	noRoute
)

// sendInquiries asks up to observerCount other pilots of this hub to probe the pilot m, which may be dead.
// For the same set of pilots it always picks the same ones.
func (d *Detector) sendInquiries(m *member) {
	var candidates []*member
	for _, o := range d.watched {
		if o != m && o.Role == wire.RolePilot && o.suspect == nil && o.linked && !wire.IsGuest(o.Site) {
			candidates = append(candidates, o)
		}
	}
	var asked []wire.NodeID
	for ring := uint64(0); len(asked) < min(observerCount, len(candidates)); ring++ {
		i := int(mix(m.ID, ring) % uint64(len(candidates)))
		for slices.Contains(asked, candidates[i].ID) {
			i = (i + 1) % len(candidates)
		}
		asked = append(asked, candidates[i].ID)
	}
	for _, id := range asked {
		if len(d.inquiries) >= maxInquiries {
			return
		}
		d.stats.Inquiries++
		q := inquiry{d.nextProbeSeq(), id, d.time}
		d.inquiries = append(d.inquiries, q)
		d.send(id, &wire.Inquiry{Seq: q.seq, Subjects: []wire.Subject{{ID: m.ID, Incarnation: m.inc}}})
	}
}

// handleInquiry handles another node's request to probe nodes that it suspects of being dead.
func (d *Detector) handleInquiry(from wire.NodeID, m *wire.Inquiry) {
	if l := d.links.role(from); l == 0 || l == wire.RolePilot {
		return
	}
	for _, s := range m.Subjects {
		if len(d.checks) >= maxChecks {
			break
		}
		p := check{client: from, seq: m.Seq, subject: s, probeSeq: d.nextProbeSeq(), deadline: d.time + checkTimeout}
		b := &wire.Beat{Incarnation: d.inc, Health: uint8(d.health), Ask: p.probeSeq}
		switch relay := d.otherRelay(from); {
		case s.ID == d.cfg.ID:
			p.result = alive
			p.subject.Incarnation = max(d.inc, s.Incarnation+1)
			d.inc = p.subject.Incarnation
		case d.links.role(s.ID) != 0:
			p.linked = true
			d.send(s.ID, b)
		case slices.ContainsFunc(d.closedLinks, func(e closedLink) bool { return e.id == s.ID && d.time-e.at < closedLinkTTL }):
			p.result = silent
		case !relay.IsZero():
			d.fx.Sends = append(d.fx.Sends, Send{To: s.ID, Relay: relay, Msg: b})
		default:
			p.result = noRoute
		}
		d.checks = append(d.checks, p)
	}
	d.answerInquiries()
	d.scanAt = min(d.scanAt, d.time+fastScanInterval)
}

// otherRelay returns a linked hub or launcher other than exclude, or zero if there is none.
func (d *Detector) otherRelay(exclude wire.NodeID) wire.NodeID {
	for _, l := range d.links {
		if l.id != exclude && l.role != wire.RolePilot {
			return l.id
		}
	}
	return wire.NodeID{}
}

// handleCheckReply handles the reply of a suspected node that this node probed on behalf of another node.
func (d *Detector) handleCheckReply(from wire.NodeID, b *wire.Beat) {
	for i := range d.checks {
		p := &d.checks[i]
		if p.probeSeq == b.Answer && p.subject.ID == from && p.result == waiting {
			p.result = alive
			p.subject.Incarnation = b.Incarnation
			d.answerInquiries()
			return
		}
	}
}

// answerInquiries answers each request to probe suspected nodes whose probes have all finished. It also
// expires this node's own unanswered requests of that kind.
func (d *Detector) answerInquiries() {
	if len(d.checks) > 0 {
		for i := range d.checks {
			p := &d.checks[i]
			if p.result == waiting && d.time >= p.deadline {
				// An unanswered probe through hubs is no evidence that the suspected node is dead.
				p.result = noRoute
				if p.linked {
					p.result = silent
				}
			}
		}
		for i := 0; i < len(d.checks); {
			first := d.checks[i]
			same := func(p check) bool { return p.client == first.client && p.seq == first.seq }
			if slices.ContainsFunc(d.checks, func(p check) bool { return same(p) && p.result == waiting }) {
				i++
				continue
			}
			d.sendFinding(first.client, first.seq)
			d.checks = slices.DeleteFunc(d.checks, same)
		}
	}
	missing := 0
	d.inquiries = slices.DeleteFunc(d.inquiries, func(q inquiry) bool {
		if d.time-q.at < inquiryTimeout {
			return false
		}
		if m := d.member(q.observer); m != nil && m.suspect == nil && m.linked {
			missing++
		}
		return true
	})
	if missing >= missingFindingsLimit {
		d.worsenHealth(1) // several nodes that seem alive did not answer, so this node itself may be overloaded
	}
}

func (d *Detector) sendFinding(to wire.NodeID, seq uint64) {
	f := &wire.Finding{Seq: seq, Health: uint8(d.health)}
	for i := range d.checks {
		p := &d.checks[i]
		if p.client != to || p.seq != seq {
			continue
		}
		switch p.result {
		case alive:
			f.Alive = append(f.Alive, p.subject)
		case silent:
			f.Silent = append(f.Silent, p.subject.ID)
		case noRoute:
			f.NoRoute = append(f.NoRoute, p.subject.ID)
		}
	}
	d.send(to, f)
}

// handleFinding handles the answer of a node that this node has asked to probe a suspected node.
func (d *Detector) handleFinding(from wire.NodeID, f *wire.Finding) {
	i := slices.IndexFunc(d.inquiries, func(q inquiry) bool { return q.seq == f.Seq && q.observer == from })
	if i < 0 {
		return
	}
	d.inquiries = slices.Delete(d.inquiries, i, i+1)
	for _, s := range f.Alive {
		m := d.member(s.ID)
		if m == nil || m.suspect == nil || !d.decides(m) || d.time-m.lastSeenDirect > maxIndirectTime {
			// Ignore the report that the pilot is alive: it is not needed, or the pilot should have
			// reconnected within maxIndirectTime.
			continue
		}
		if !m.linked {
			d.markSeenIndirectly(m, s.Incarnation)
		} else {
			// The pilot's link is open but silent, and another node reports that the pilot is alive.
			m.inc, m.lastSeen = max(m.inc, s.Incarnation), d.time
		}
	}
	for _, id := range f.Silent {
		m := d.member(id)
		if m != nil && m.suspect != nil && f.Health == 0 && !slices.Contains(m.suspect.confirmed, from) {
			m.suspect.confirmed = append(m.suspect.confirmed, from)
		}
	}
}
