package liveness

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A hubSet is the set of all hubs. Each hub watches some others and is watched by some. These are its
// neighbours on K rings, each of which orders the hubs by a different hash.
type hubSet struct {
	ids   []wire.NodeID // sorted; includes this node if it is a hub
	rings [][]wire.NodeID

	accusers   map[wire.NodeID][]wire.NodeID // for each accused hub, the hubs that consider it dead
	suspecters map[wire.NodeID][]wire.NodeID // for each suspected hub, the hubs that have announced their suspicion
}

func (c *hubSet) join(id wire.NodeID, role wire.Role) bool {
	if role != wire.RoleHub {
		return false
	}
	i, found := slices.BinarySearchFunc(c.ids, id, wire.NodeID.Compare)
	if !found {
		c.ids = slices.Insert(c.ids, i, id)
		c.rings = nil
	}
	return !found
}

func (c *hubSet) leave(id wire.NodeID) bool {
	i, found := slices.BinarySearchFunc(c.ids, id, wire.NodeID.Compare)
	if found {
		c.ids = slices.Delete(c.ids, i, i+1)
		c.rings = nil
		delete(c.accusers, id)
		delete(c.suspecters, id)
		for subject, list := range c.accusers {
			c.accusers[subject] = slices.DeleteFunc(list, func(x wire.NodeID) bool { return x == id })
		}
	}
	return found
}

// majority returns the number of hubs needed for a decision: more than half of them.
func (c *hubSet) majority() int { return len(c.ids)/2 + 1 }

// observers returns the hubs that monitor the hub subject, at most [observerCount]. If there are no more
// other hubs than that, all of them monitor it. The order of the list has no meaning.
func (c *hubSet) observers(subject wire.NodeID) []wire.NodeID {
	if len(c.ids) <= observerCount+1 {
		return slices.DeleteFunc(slices.Clone(c.ids), func(id wire.NodeID) bool { return id == subject })
	}
	if c.rings == nil {
		c.rings = make([][]wire.NodeID, observerCount)
		for r := range c.rings {
			ring := slices.Clone(c.ids)
			slices.SortFunc(ring, func(a, b wire.NodeID) int { return compareOnRing(uint64(r), a, b) })
			c.rings[r] = ring
		}
	}
	var list []wire.NodeID
	for r, ring := range c.rings {
		i, found := slices.BinarySearchFunc(ring, subject, func(a, b wire.NodeID) int { return compareOnRing(uint64(r), a, b) })
		if found {
			i++
		}
		if id := ring[i%len(ring)]; id != subject && !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list
}

// compareOnRing orders two hubs by their hashes for the given ring of a [hubSet].
func compareOnRing(ring uint64, a, b wire.NodeID) int {
	return cmp.Or(cmp.Compare(mix(a, ring), mix(b, ring)), a.Compare(b))
}

// observes reports whether a hub is one of those that watch another.
func (c *hubSet) observes(observer, subject wire.NodeID) bool {
	i, found := slices.BinarySearchFunc(c.ids, observer, wire.NodeID.Compare)
	return found && observer != subject && c.ids[i] == observer && slices.Contains(c.observers(subject), observer)
}

// addSuspicion records that the hub by suspects that the hub subject is dead, and returns the number of
// hubs that suspect this.
func (c *hubSet) addSuspicion(by, subject wire.NodeID) int {
	if c.suspecters == nil {
		c.suspecters = make(map[wire.NodeID][]wire.NodeID)
	}
	if !slices.Contains(c.suspecters[subject], by) {
		c.suspecters[subject] = append(c.suspecters[subject], by)
	}
	return len(c.suspecters[subject])
}

// addAccusation records that the hub by considers the hub subject dead.
func (c *hubSet) addAccusation(by, subject wire.NodeID) {
	if c.accusers == nil {
		c.accusers = make(map[wire.NodeID][]wire.NodeID)
	}
	if !slices.Contains(c.accusers[subject], by) {
		c.accusers[subject] = append(c.accusers[subject], by)
	}
}

// isCorroborated reports whether this node has itself received, from at least two of the hubs in by, the
// accusation that the hub subject is dead. Two are required so that no hub can declare another dead alone.
func (c *hubSet) isCorroborated(subject wire.NodeID, by []wire.NodeID) bool {
	count := 0
	for _, id := range c.accusers[subject] {
		if slices.Contains(by, id) {
			count++
		}
	}
	return count >= 2
}

// accuse announces that this hub considers the given hubs dead.
func (d *Detector) accuse(subjects []wire.NodeID) {
	if len(subjects) == 0 {
		return
	}
	for _, id := range subjects {
		d.hubs.addAccusation(d.cfg.ID, id)
	}
	d.announce(func(n *wire.Notice) { n.Accuses = append(n.Accuses, subjects...) })
	d.countAccusations(subjects)
}

// withdrawAccusation announces that this hub no longer considers the hub subject dead, because it was
// heard again. It does not undo a decision that has already counted the accusation.
func (d *Detector) withdrawAccusation(subject wire.NodeID) {
	d.hubs.removeAccusation(d.cfg.ID, subject)
	d.announce(func(n *wire.Notice) { n.Recants = append(n.Recants, subject) })
}

func (c *hubSet) removeAccusation(by, subject wire.NodeID) {
	if list, found := c.accusers[subject]; found {
		c.accusers[subject] = slices.DeleteFunc(list, func(x wire.NodeID) bool { return x == by })
	}
}

// countAccusations evaluates the accusations that the given hubs are dead. A hub that a majority accuses
// is declared dead. Otherwise this hub adds its own accusation, if enough of the accused hub's monitors
// have accused it and this hub has not heard it recently.
func (d *Detector) countAccusations(subjects []wire.NodeID) {
	var join, dead, by []wire.NodeID
	for _, id := range subjects {
		m := d.member(id)
		list := d.hubs.accusers[id]
		switch {
		case m == nil || m.Role != wire.RoleHub:
		case len(list) >= d.hubs.majority():
			dead = append(dead, id)
			for _, x := range list {
				if !slices.Contains(by, x) {
					by = append(by, x)
				}
			}
		case d.cfg.Role != wire.RoleHub || slices.Contains(list, d.cfg.ID) || d.heardRecently(m):
		default:
			watching := d.hubs.observers(id)
			accusing := 0
			for _, x := range watching {
				if slices.Contains(list, x) {
					accusing++
				}
			}
			// A hub that monitors another without a link probes it rarely. It therefore joins the
			// accusation as soon as two other hubs have made it, provided that it has itself heard nothing
			// for Config.Pause.
			follows := len(list) >= 2 && slices.Contains(watching, d.cfg.ID) && d.time-m.lastSeen >= d.cfg.Pause
			if accusing*observerCount >= highWatermark*len(watching) || follows {
				join = append(join, id)
				if m.suspect != nil {
					m.suspect.accused = true
				}
			}
		}
	}
	if len(dead) > 0 {
		slices.SortFunc(by, wire.NodeID.Compare)
		d.declareDead(dead, by, wire.Reason{Code: wire.ReasonAccused})
	}
	d.accuse(join)
}

// heardRecently reports whether this node watches a hub and has heard from it recently.
func (d *Detector) heardRecently(m *member) bool {
	return d.watches(m) && d.time-m.lastSeen < d.suspectTimeout()+2*routedProbeInterval
}
