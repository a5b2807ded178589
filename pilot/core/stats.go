package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
)

// Stats summarizes the state of a node.
type Stats struct {
	Free, Offered, Held, Committed, Withheld int // number of slots in each state

	Overdue time.Duration // longest time for which a claim has outlived its expiry
	Stray   int           // claims to jobs that are known to have ended
	Workers int           // workers on this node, including ended ones
	Jobs    int           // known unfinished jobs, except those for which a manager needs no more workers
	Leads   int           // jobs that this node manages
	Leaving bool

	Acts    int  // jobs that this node manages and for which it may grant workers now; see [job.Primary.Acting]
	Manages int  // jobs that this node manages in place of their launcher
	Managed int  // jobs for which this node has a mandate, and whose primary is a manager of any site
	Open    int  // workers that those jobs want
	Submits bool // the mandate of a job that wants workers allows this node to submit pilots

	member.Stats
}

// Stats returns a summary of the node's state.
func (n *Node) Stats(now mono.Instant) Stats {
	s := Stats{Leads: len(n.jobs.primaries), Leaving: !n.exit.reason.IsZero(), Stats: n.overlay.Stats()}
	s.Jobs = n.jobs.countOpenJobs().all

	for _, p := range n.jobs.primaries {
		if p.IsManager() {
			s.Manages++
		}
		if p.Acting() && p.Ended() == nil {
			s.Acts++
		}
	}

	for _, o := range n.jobs.managerRoles {
		ad := n.overlay.Board.Advert(o.Mandate.Job)
		if ad == nil || ad.Mandate == nil {
			continue
		}
		s.Managed++
		s.Open += int(ad.Open)
		s.Submits = s.Submits || (ad.Open > 0 && o.Mandate.Submits)
	}

	if n.slots.own != nil {
		s.Free = n.slots.own.Count(flood.Free)
		s.Offered = n.slots.own.Count(flood.Offered)
		s.Held = n.slots.own.Count(flood.Held)
		s.Committed = n.slots.own.Count(flood.Committed)
		s.Withheld = n.slots.own.Count(flood.Withheld)
		for _, c := range n.slots.own.Claims() {
			s.Overdue = max(s.Overdue, now.Sub(c.Expires))
			if n.overlay.Board.Closed(c.Job, c.Primary) {
				s.Stray++
			}
		}
	}
	for _, c := range n.jobs.hosting.jobs {
		s.Workers += c.Workers.Len()
	}
	return s
}

// OnlyCollects reports whether this node is the primary of some jobs, and none of them has work left for a pilot.
func (n *Node) OnlyCollects() bool {
	for _, p := range n.jobs.primaries {
		needsAnotherHost := p.Sweep() != nil && p.Sweep().Dispatcher().Hosts.Awaiting()
		if p.Remaining() > 0 || needsAnotherHost {
			return false
		}
	}
	return len(n.jobs.primaries) > 0
}
