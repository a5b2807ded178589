package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
)

// Stats summarizes the state of a node.
type Stats struct {
	Free, Offered, Held, Committed, Withheld int // number of slots in each state

	Overdue time.Duration // longest time for which a claim has outlived its expiry
	Stray   int           // claims for jobs that are known to have ended
	Workers int           // workers of hosted jobs, including ended ones
	Jobs    int           // known open jobs, except those whose manager needs no more workers
	Leads   int           // jobs of which this node is the primary
	Leaving bool

	Manages int // sweeps that this node manages in place of their launcher
	Pilots  int // pilots that the mandates of those sweeps allow this node to submit

	member.Stats
}

// Stats returns a summary of the node's state.
func (n *Node) Stats(now time.Duration) Stats {
	s := Stats{Leads: len(n.jobs.primaries), Leaving: !n.exit.reason.IsZero(), Stats: n.overlay.Stats()}
	s.Jobs, _ = n.jobs.countOpenJobs()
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
