package liveness

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A council is the set of all hubs. Each hub watches some others and is watched by some. These are its
// neighbours on K rings, each of which orders the hubs by a different hash.
type council struct {
	ids   []wire.NodeID // sorted; includes this node if it is a hub
	rings [][]wire.NodeID

	accusers map[wire.NodeID][]wire.NodeID // hubs that consider a hub dead, by subject
	doubters map[wire.NodeID][]wire.NodeID // hubs that have announced a suspicion, by subject
}

func (c *council) join(id wire.NodeID, role wire.Role) bool {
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

func (c *council) leave(id wire.NodeID) bool {
	i, found := slices.BinarySearchFunc(c.ids, id, wire.NodeID.Compare)
	if found {
		c.ids = slices.Delete(c.ids, i, i+1)
		c.rings = nil
		delete(c.accusers, id)
		delete(c.doubters, id)
		for subject, list := range c.accusers {
			c.accusers[subject] = slices.DeleteFunc(list, func(x wire.NodeID) bool { return x == id })
		}
	}
	return found
}

// majority returns the number of hubs needed for a decision: more than half of them.
func (c *council) majority() int { return len(c.ids)/2 + 1 }

// observers returns the hubs that watch subject, at most [observerCount]. If there are no more hubs than
// that, all of them watch it. The order of the list has no meaning.
func (c *council) observers(subject wire.NodeID) []wire.NodeID {
	if len(c.ids) <= observerCount+1 {
		return slices.DeleteFunc(slices.Clone(c.ids), func(id wire.NodeID) bool { return id == subject })
	}
	if c.rings == nil {
		c.rings = make([][]wire.NodeID, observerCount)
		for r := range c.rings {
			ring := slices.Clone(c.ids)
			slices.SortFunc(ring, func(a, b wire.NodeID) int { return along(uint64(r), a, b) })
			c.rings[r] = ring
		}
	}
	var list []wire.NodeID
	for r, ring := range c.rings {
		i, found := slices.BinarySearchFunc(ring, subject, func(a, b wire.NodeID) int { return along(uint64(r), a, b) })
		if found {
			i++
		}
		if id := ring[i%len(ring)]; id != subject && !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list
}

// along orders two hubs on a ring.
func along(ring uint64, a, b wire.NodeID) int {
	return cmp.Or(cmp.Compare(mix(a, ring), mix(b, ring)), a.Compare(b))
}

// observes reports whether a hub is one of those that watch another.
func (c *council) observes(observer, subject wire.NodeID) bool {
	i, found := slices.BinarySearchFunc(c.ids, observer, wire.NodeID.Compare)
	return found && observer != subject && c.ids[i] == observer && slices.Contains(c.observers(subject), observer)
}

// doubted records that hub by suspects subject, and returns the number of hubs that suspect it.
func (c *council) doubted(by, subject wire.NodeID) int {
	if c.doubters == nil {
		c.doubters = make(map[wire.NodeID][]wire.NodeID)
	}
	if !slices.Contains(c.doubters[subject], by) {
		c.doubters[subject] = append(c.doubters[subject], by)
	}
	return len(c.doubters[subject])
}

// accused records that hub by considers subject dead.
func (c *council) accused(by, subject wire.NodeID) {
	if c.accusers == nil {
		c.accusers = make(map[wire.NodeID][]wire.NodeID)
	}
	if !slices.Contains(c.accusers[subject], by) {
		c.accusers[subject] = append(c.accusers[subject], by)
	}
}

// backed reports whether this node has itself received accusations of subject from at least two of the
// hubs in by. Two are required so that no hub can declare another dead alone.
func (c *council) backed(subject wire.NodeID, by []wire.NodeID) bool {
	heard := 0
	for _, id := range c.accusers[subject] {
		if slices.Contains(by, id) {
			heard++
		}
	}
	return heard >= 2
}

// accuse announces that this hub considers the subjects dead.
func (d *Detector) accuse(subjects []wire.NodeID) {
	if len(subjects) == 0 {
		return
	}
	for _, id := range subjects {
		d.hubs.accused(d.cfg.ID, id)
	}
	d.announce(func(n *wire.Notice) { n.Accuses = append(n.Accuses, subjects...) })
	d.count(subjects)
}

// recant withdraws an accusation, because the subject was heard again. It does not undo a decision that
// has already counted the accusation.
func (d *Detector) recant(subject wire.NodeID) {
	d.hubs.recanted(d.cfg.ID, subject)
	d.announce(func(n *wire.Notice) { n.Recants = append(n.Recants, subject) })
}

func (c *council) recanted(by, subject wire.NodeID) {
	if list, found := c.accusers[subject]; found {
		c.accusers[subject] = slices.DeleteFunc(list, func(x wire.NodeID) bool { return x == by })
	}
}

// count evaluates the accusations against the subjects. A subject that a majority accuses is declared
// dead. Otherwise this hub adds its own accusation if enough of the subject's observers have accused it
// and this hub has not heard it recently.
func (d *Detector) count(subjects []wire.NodeID) {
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
		case d.cfg.Role != wire.RoleHub || slices.Contains(list, d.cfg.ID) || d.hears(m):
		default:
			watching := d.hubs.observers(id)
			accusing := 0
			for _, x := range watching {
				if slices.Contains(list, x) {
					accusing++
				}
			}
			// An observer without a link probes rarely. It therefore follows two accusers, which have
			// waited longer than any node may pause, once it has waited that long too.
			believes := len(list) >= 2 && slices.Contains(watching, d.cfg.ID) && d.time-m.heard >= d.cfg.Pause
			if accusing*observerCount >= enough*len(watching) || believes {
				join = append(join, id)
				if m.suspect != nil {
					m.suspect.accused = true
				}
			}
		}
	}
	if len(dead) > 0 {
		slices.SortFunc(by, wire.NodeID.Compare)
		d.decide(dead, by, wire.Reason{Code: wire.ReasonAccused})
	}
	d.accuse(join)
}

// hears reports whether this node watches a hub and has heard from it recently.
func (d *Detector) hears(m *member) bool {
	return d.watches(m) && d.time-m.heard < d.begin()+2*routedEvery
}
