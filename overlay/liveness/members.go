package liveness

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Join starts tracking the node x, or updates which hub serves it. If the node was declared dead, it is
// considered alive again.
//
// On a hub or launcher, the caller must add all hubs and launchers, and the pilots that the node serves.
// On a launcher it may also add other pilots. On a pilot it must add the nodes that serve the pilot.
func (d *Detector) Join(now time.Duration, x Member) {
	d.advanceClock(now)
	d.join(x)
	d.finishCall()
}

func (d *Detector) findMember(id wire.NodeID) (int, bool) {
	return slices.BinarySearchFunc(d.members, id, func(m *member, id wire.NodeID) int { return m.ID.Compare(id) })
}

// member returns the state of a node, or nil if it is not a member.
func (d *Detector) member(id wire.NodeID) *member {
	if d.index != nil {
		return d.index[id]
	}
	if i, found := d.findMember(id); found {
		return d.members[i]
	}
	return nil
}

// fewMembers is the number of members up to which lookups use binary search instead of a map.
const fewMembers = 16

// indexMember adds m to the index, so that a hub need not search its members for every message. It builds
// the index once there are more than fewMembers.
func (d *Detector) indexMember(m *member) {
	switch {
	case d.index != nil:
		d.index[m.ID] = m
	case len(d.members) > fewMembers:
		d.index = make(map[wire.NodeID]*member, len(d.members))
		for _, x := range d.members {
			d.index[x.ID] = x
		}
	}
}

func (d *Detector) join(x Member) {
	if x.ID == d.cfg.ID || x.ID.IsZero() {
		return
	}
	d.departed.remove(x.ID)
	m := d.member(x.ID)
	if m == nil {
		if len(d.members) >= maxMembers {
			return
		}
		m = &member{Member: x, linked: d.links.role(x.ID) != 0, lastSeen: d.time, lastSeenDirect: d.time}
		m.beatAt = d.time + time.Duration(mix(x.ID, d.cfg.Seed)%uint64(d.cfg.Period))
		i, _ := d.findMember(x.ID)
		d.members = slices.Insert(d.members, i, m)
		d.indexMember(m)
	} else if m.Member == x && m.orphanDeadline == 0 {
		return
	}
	if m.Hub != x.Hub {
		m.lastSeen, m.lastSeenDirect, m.downAt = d.time, d.time, 0
		d.clearSuspicion(m)
	}
	m.Member, m.orphanDeadline = x, 0
	if x.Role == wire.RolePilot && x.Hub != d.cfg.ID && !x.Hub.IsZero() {
		if servingHub := d.member(x.Hub); servingHub == nil && d.departed.has(x.Hub) || servingHub != nil && servingHub.unreachable {
			d.startLease(m)
		}
	}
	if d.hubs.join(x.ID, x.Role) {
		d.rewatchHubs()
	}
	d.rewatch(m)
}

// Leave removes nodes that are known to have exited, or have announced their departure.
func (d *Detector) Leave(now time.Duration, ids ...wire.NodeID) {
	d.advanceClock(now)
	for _, id := range ids {
		d.remove(id)
	}
	d.finishCall()
}

// remove deletes a node that has left permanently. If it was a hub, its pilots must find another hub
// within Config.Lease, or they are declared dead.
func (d *Detector) remove(id wire.NodeID) {
	d.departed.add(id)
	d.batch.removeUndecided(id)
	m := d.member(id)
	if m == nil {
		return
	}
	i, _ := d.findMember(id)
	d.members = slices.Delete(d.members, i, i+1)
	delete(d.index, id)
	d.unwatch(m)
	if d.hubs.leave(id) {
		d.rewatchHubs()
	}
	if m.Role != wire.RolePilot {
		d.setHubLost(id, true)
	}
}

// Reachable records whether there is a route to a hub. A hub is initially reachable. While it is
// unreachable, its pilots must reconnect within Config.Lease, or they are declared dead.
func (d *Detector) Reachable(now time.Duration, hub wire.NodeID, reachable bool) {
	d.advanceClock(now)
	if m := d.member(hub); m != nil && m.unreachable == reachable {
		m.unreachable = !reachable
		d.setHubLost(hub, !reachable)
	}
	d.finishCall()
}

// setHubLost starts the timeout within which a hub's pilots must reconnect if lost is set, and cancels it
// otherwise.
func (d *Detector) setHubLost(hub wire.NodeID, lost bool) {
	for _, m := range d.members {
		switch {
		case m.Hub != hub || m.Role != wire.RolePilot:
		case !lost:
			m.orphanDeadline = 0
		case m.orphanDeadline == 0:
			d.startLease(m)
		}
	}
}

// startLease starts the timeout (Config.Lease) within which a pilot that has lost its hub must reconnect.
func (d *Detector) startLease(m *member) {
	m.orphanTimeout = 0
	d.setOrphanDeadline(m, d.time+d.cfg.Lease)
}

// setOrphanDeadline sets the deadline by which a pilot must have a hub again.
func (d *Detector) setOrphanDeadline(m *member, deadline time.Duration) {
	m.orphanDeadline = max(deadline, 1)
	if d.orphanAt == 0 || m.orphanDeadline < d.orphanAt {
		d.orphanAt = m.orphanDeadline
	}
}

// RestartLeases restarts the timeout within which each pilot that has lost its hub must reconnect. Call it
// when this node itself is cut off from the network. The timeout is Config.Lease, or the time given to
// [Detector.Expect].
func (d *Detector) RestartLeases(now time.Duration) {
	d.advanceClock(now)
	for _, m := range d.members {
		if m.orphanDeadline != 0 {
			timeout := cmp.Or(time.Duration(m.orphanTimeout)*time.Second, d.cfg.Lease)
			d.setOrphanDeadline(m, max(m.orphanDeadline, d.time+min(timeout, d.cfg.Lease)))
		}
	}
	d.finishCall()
}

// Expect shortens the time after which a site's pilots that have lost their hub are declared dead. The
// caller knows that they will reconnect within the given time if they are alive.
func (d *Detector) Expect(now time.Duration, site string, within time.Duration) {
	d.advanceClock(now)
	for _, m := range d.members {
		if m.Site == site && m.orphanDeadline != 0 {
			m.orphanTimeout = uint16(min(max(within/time.Second, 1), math.MaxUint16))
			d.setOrphanDeadline(m, min(m.orphanDeadline, d.time+max(within, 0)))
		}
	}
	d.finishCall()
}
