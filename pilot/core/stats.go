package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
)

// Stats summarizes the state of a node.
type Stats struct {
	Free, Offered, Held, Committed, Withheld int // number of slots in each state

	Overdue time.Duration // longest time for which an offer of slots has outlived its expiry
	Stray   int           // offers of slots to jobs that are known to have ended
	Workers int           // workers on this node, including ended ones
	Jobs    int           // known unfinished jobs, except sweeps that have enough workers under a stand-in for the launcher
	Leads   int           // jobs that this node manages
	Leaving bool

	Manages int // sweeps that this node manages in place of their launcher
	Pilots  int // pilots that this node may submit while it stands in for the launcher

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
