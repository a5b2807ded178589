package liveness

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A hubSet is the set of all hubs. Each hub monitors some others for failure, and is monitored by some:
// its neighbours on [observerCount] hash rings, each of which orders the hubs by a different hash.
type hubSet struct {
	ids   []wire.NodeID // sorted; includes this node if it is a hub
	rings [][]wire.NodeID

	accusers   map[wire.NodeID][]wire.NodeID // for each accused hub, the hubs that consider it dead
	suspecters map[wire.NodeID][]wire.NodeID // for each hub that may be dead, the hubs that have announced that they suspect it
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

// majority returns how many hubs must consider a hub dead before it is declared dead: more than half of
// all hubs.
func (c *hubSet) majority() int { return len(c.ids)/2 + 1 }

// observers returns the hubs that monitor the given hub for failure, at most [observerCount]. If there are
// no more other hubs than that, all of them monitor it. The order of the list has no meaning.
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

// observes reports whether the first hub is one of those that monitor the second for failure.
func (c *hubSet) observes(observer, subject wire.NodeID) bool {
	i, found := slices.BinarySearchFunc(c.ids, observer, wire.NodeID.Compare)
	return found && observer != subject && c.ids[i] == observer && slices.Contains(c.observers(subject), observer)
}

// addSuspicion records that the first hub suspects the second of being dead, and returns the number of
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

// addAccusation records that the first hub considers the second dead.
func (c *hubSet) addAccusation(by, subject wire.NodeID) {
	if c.accusers == nil {
		c.accusers = make(map[wire.NodeID][]wire.NodeID)
	}
	if !slices.Contains(c.accusers[subject], by) {
		c.accusers[subject] = append(c.accusers[subject], by)
	}
}

// isCorroborated reports whether at least two of the hubs in the list have themselves announced to this
// node that they consider the given hub dead. Two are required so that no hub can declare another dead
// alone.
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

// withdrawAccusation announces that this hub no longer considers the given hub dead, because it was heard
// again. If that hub has already been declared dead, it stays dead.
func (d *Detector) withdrawAccusation(subject wire.NodeID) {
	d.hubs.removeAccusation(d.cfg.ID, subject)
	d.announce(func(n *wire.Notice) { n.Recants = append(n.Recants, subject) })
}

func (c *hubSet) removeAccusation(by, subject wire.NodeID) {
	if list, found := c.accusers[subject]; found {
		c.accusers[subject] = slices.DeleteFunc(list, func(x wire.NodeID) bool { return x == by })
	}
}

// countAccusations counts, for each of the given hubs, the votes (accusations) of other hubs that it is
// dead. A hub is declared dead if a majority votes so. Otherwise this hub adds its own vote, if enough of
// the hubs that monitor that hub have voted and this hub has not heard it recently.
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
			// A hub that monitors another without a link probes it rarely. It therefore votes that the
			// other hub is dead as soon as two hubs have done so, provided that it has itself heard
			// nothing from that hub for Config.Pause.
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
