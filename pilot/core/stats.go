package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
)

// Stats says what a node is busy with.
type Stats struct {
	Free, Offered, Held, Committed, Withheld int // slots

	Overdue time.Duration // of the claim that should have ended the longest ago
	Stray   int           // claims for jobs that are known to have ended
	Workers int           // of jobs of others here, ended ones included
	Jobs    int           // known to be open, but for those whose manager wants no more workers
	Leads   int           // of which this node is the primary
	Leaving bool

	Manages int // sweeps, in the place of their launcher
	Pilots  int // that their mandates let this node submit

	member.Stats
}

// Stats returns what the node is busy with.
func (n *Node) Stats(now time.Duration) Stats {
	s := Stats{Leads: len(n.jobs.primaries), Leaving: !n.exit.reason.IsZero(), Stats: n.overlay.Stats()}
	s.Jobs, _ = n.jobs.work()
	for _, p := range n.jobs.primaries {
		if p.isManager() {
			s.Manages++
			s.Pilots = max(s.Pilots, int(p.mandate.Pilots))
		}
	}
	if n.slots.own != nil {
		s.Free, s.Offered = n.slots.own.Count(flood.Free), n.slots.own.Count(flood.Offered)
		s.Held, s.Committed, s.Withheld = n.slots.own.Count(flood.Held), n.slots.own.Count(flood.Committed), n.slots.own.Count(flood.Withheld)
		for _, c := range n.slots.own.Claims() {
			s.Overdue = max(s.Overdue, now-c.Expires)
			if n.overlay.Board.Closed(c.Job, c.Primary) {
				s.Stray++
			}
		}
	}
	for _, c := range n.jobs.hosted {
		s.Workers += c.Len()
	}
	return s
}
