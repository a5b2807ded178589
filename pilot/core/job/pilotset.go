package job

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A PilotSet holds the pilots of a job, and counts their slots and workers.
type PilotSet struct {
	spec  *Spec
	view  *View
	ranks *rankTable

	byID       map[wire.NodeID]*member
	sorted     []*member              // the pilots sorted by ID, so that effects have a deterministic order
	unfitSites map[string]wire.Reason // sites that get no workers, with the reason
	guests     map[string]*guest      // by site
}

// markUnfit excludes the future pilots of a site from the job.
func (s *PilotSet) markUnfit(site string, why wire.Reason) {
	if s.unfitSites == nil {
		s.unfitSites = make(map[string]wire.Reason)
	}
	s.unfitSites[site] = why
}

// add returns the pilot with an ID, and adds it if it is new. It returns nil if the set is full.
func (s *PilotSet) add(now mono.Instant, id wire.NodeID) *member {
	if m := s.byID[id]; m != nil {
		return m
	}
	if len(s.byID) >= maxPilots {
		return nil
	}
	m := &member{id: id, lastContact: now, backoff: repeatBackoff.First}
	if s.view.Describe != nil {
		m.timeout = s.view.Describe(id).Timeout
	}
	s.byID[id] = m
	i, _ := slices.BinarySearchFunc(s.sorted, id, func(m *member, id wire.NodeID) int { return m.id.Compare(id) })
	s.sorted = slices.Insert(s.sorted, i, m)
	return m
}

func (s *PilotSet) remove(m *member) {
	delete(s.byID, m.id)
	s.sorted = slices.DeleteFunc(s.sorted, func(x *member) bool { return x == m })
}

// allExcluded reports whether pilots of the user's own sites are excluded from the job, and so are all other pilots
// that have ever offered slots. Excluded guests say nothing about the sites that are yet to come.
func (s *PilotSet) allExcluded() bool {
	usable := func(m *member) bool { return !m.excluded && m.claim > 0 }
	own := func(m *member) bool { return m.excluded && !m.isGuest() }
	return slices.ContainsFunc(s.sorted, own) && !slices.ContainsFunc(s.sorted, usable)
}

// Introduce records the site of a node. It must precede the node's first report.
func (s *PilotSet) Introduce(now mono.Instant, id wire.NodeID, site string) {
	if m := s.add(now, id); m != nil {
		m.site = site
	}
}

// Fits returns how many workers of the job fit into a pilot's resources o, and for how many more workers
// the pilot may offer slots now. The pilot's workers and held claims may add up to twice its capacity, because the
// reports that end earlier ones can still be in transit. If o has no slots, the capacity is unknown and there is
// no limit.
func (s *PilotSet) Fits(pilot wire.NodeID, o *wire.Offer) (all, more int) {
	if o.Slots == 0 {
		return wire.MaxRanks, wire.MaxRanks
	}
	if per, ok := flood.PerWorker(o, &s.spec.Needs); ok {
		all = int(o.Slots) / per
	}
	left := 2 * all
	if m := s.byID[pilot]; m != nil {
		left -= len(m.live) + m.claimed()
	}
	return all, max(0, min(all, left))
}

// WorkersAt returns the number of the job's workers for which the pilots of a site reserve slots.
func (s *PilotSet) WorkersAt(site string) int {
	n := 0
	for _, m := range s.sorted {
		if m.site == site {
			n += m.claimed() + s.ranks.occupying(m)
		}
	}
	return n
}

// Postponed returns the pilot's claim that [Primary.Postpone] has stored, or nil.
func (s *PilotSet) Postponed(now mono.Instant, pilot wire.NodeID) *wire.Claim {
	if m := s.byID[pilot]; m != nil && now < m.earlyUntil && m.early.Seq > m.claim {
		return m.early
	}
	return nil
}

// Places returns, for each hub, its network position and the number of the job's workers that have slots
// on its pilots.
func (s *PilotSet) Places() []flood.Place {
	return s.places(func(m *member) int { return m.claimed() + len(m.live) })
}

// places adds up the workers of the pilots by hub. It returns nil if the view provides no network positions.
func (s *PilotSet) places(workers func(*member) int) []flood.Place {
	if s.view.Place == nil {
		return nil
	}

	index := make(map[wire.NodeID]int)
	var list []flood.Place
	for _, m := range s.sorted {
		n := workers(m)
		if n == 0 {
			continue
		}
		i, ok := index[m.hub]
		if !ok {
			i = len(list)
			index[m.hub] = i
			list = append(list, s.view.Place(m.hub, m.site))
		}
		list[i].Workers += n
	}

	return list
}

// RunsOn reports whether a worker runs on a pilot, which therefore has the job's files and packages.
func (s *PilotSet) RunsOn(pilot wire.NodeID) bool {
	m := s.byID[pilot]
	return m != nil && slices.ContainsFunc(m.live, func(i uint32) bool { return s.ranks.all[i].state == rankRunning })
}

// Granted reports whether a pilot has workers of the job.
func (s *PilotSet) Granted(pilot wire.NodeID) bool {
	m := s.byID[pilot]
	return m != nil && len(m.live) > 0
}

// Working returns the number of pilots that have workers of the job.
func (s *PilotSet) Working() int {
	n := 0
	for _, m := range s.sorted {
		if len(m.live) > 0 {
			n++
		}
	}
	return n
}

// SiteOf returns the site of a pilot, or the empty string if the job does not know the pilot.
func (s *PilotSet) SiteOf(pilot wire.NodeID) string {
	if m := s.byID[pilot]; m != nil {
		return m.site
	}
	return ""
}
