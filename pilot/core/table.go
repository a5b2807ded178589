package core

import (
	"slices"
	"sort"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Intervals and limits of the tables of free slots.
const (
	freePause         = 250 * time.Millisecond // delay to batch changes of a pilot's free slots
	freeEvery         = time.Minute            // interval at which a pilot repeats its count, in case a message was lost
	tablePause        = 500 * time.Millisecond // delay to batch changes of a hub's table of free slots
	tablePollInterval = 2 * time.Second        // interval at which a hub checks for changes that no message reports

	maxKinds   = 64   // maximum number of classes of pilots (equal resources, platform and time left) in one hub's table
	tableRate  = 2000 // tables of free slots accepted per link and second
	tableBurst = 8192

	// A hub's coordinate moves quickly in the first seconds, and slightly ever after.
	moveBurst = 10       // tables that a hub sends only because its coordinate has moved
	moveRate  = 1.0 / 60 // such tables per second, after the burst
)

// tables holds a node's information about free slots. A pilot reports its free slots to its hub. A hub
// summarizes those of its pilots in a table, and sends the table to all hubs and launchers.
type tables struct {
	known      flood.Tables
	seen       flood.Seen
	managed    flood.Seen                     // the flooded adverts of managers
	authors    map[wire.NodeID]*member.Bucket // rate limit for the adverts of each primary
	*slotTable                                // nil for a pilot that has never relayed

	// The following fields are used by pilots.
	freeHub  *member.Link
	freeSeq  uint64
	freeSent int
	freeAt   mono.Instant // when to report the free slots to the hub; 0 if no report is pending
	findSeq  uint64
}

// slotTable is the information about free slots that only nodes that relay for others have.
type slotTable struct {
	pilots     []*pilotSlots // pilots whose slots this node counts, sorted by identity
	own        *wire.Table
	sentAt     mono.Instant
	moves      member.Bucket // limits the tables in which only the hub's coordinate has changed
	finds      member.Bucket // limits the answers to Find messages
	checkAt    mono.Instant
	checkedAt  mono.Instant
	updates    []update
	neighbours map[wire.NodeID]*neighbour
}

func newSlotTable(now mono.Instant) *slotTable {
	return &slotTable{moves: member.NewBucket(moveBurst, now), finds: member.NewBucket(findBurst, now)}
}

// pilotSlots is a hub's count of the slots of one pilot.
type pilotSlots struct {
	id         wire.NodeID
	seq        uint64
	free       int
	until      mono.Instant // when the pilot leaves; 0 means unknown
	asked      int          // free slots that jobs have recently requested
	askedUntil mono.Instant // when the count in the field asked expires
}

// update identifies a hub's changed table of free slots, which is to be sent to all neighbours except the
// one it came from.
type update struct{ hub, from wire.NodeID }

// neighbour is an adjacent hub or launcher that receives all tables of free slots.
type neighbour struct {
	link  *member.Link
	spent member.Bucket
}

// noteFree schedules a Free message if the number of free slots or the hub has changed.
func (ss *slots) noteFree(now mono.Instant) {
	t := &ss.tables
	alreadyDue := t.freeAt != 0 && t.freeAt <= now.Add(freePause)
	if ss.own == nil || ss.overlay.Relaying() || alreadyDue {
		return
	}
	l := ss.freeHub()
	if l == nil {
		t.freeAt = 0
	} else if l != t.freeHub || ss.freeSlots() != t.freeSent {
		t.freeAt = now.Add(freePause)
	}
}

// freeHub returns the link to the hub that counts this pilot's slots; nil when there is
// none.
func (ss *slots) freeHub() *member.Link {
	if len(ss.overlay.Hubs()) == 0 {
		return nil
	}
	if l := ss.overlay.Link(ss.overlay.Hubs()[0]); l != nil && l.Welcomed {
		return l
	}
	return nil
}

func (ss *slots) freeSlots() int {
	if ss.closed() {
		return 0
	}
	return ss.own.Count(flood.Free)
}

// sendFree reports the number of free slots to the hub.
func (ss *slots) sendFree(now mono.Instant) {
	t := &ss.tables
	t.freeAt = 0
	if l := ss.freeHub(); l != nil {
		t.freeSent = ss.freeSlots()
		t.freeHub = l
		t.freeSeq++
		ss.overlay.Send(l.Peer.ID, &wire.Free{Seq: t.freeSeq, Slots: uint32(t.freeSent), Left: ss.timeLeft(now, ss.until)})
		t.freeAt = now.Add(freeEvery)
	}
}

// receiveFree handles a pilot's number of free slots.
func (ss *slots) receiveFree(now mono.Instant, from wire.NodeID, m *wire.Free) {
	l := ss.overlay.Link(from)
	if l == nil || l.Peer.Role != wire.RolePilot || !ss.overlay.Relaying() {
		return
	}

	t := &ss.tables
	i, found := slices.BinarySearchFunc(t.pilots, from, func(s *pilotSlots, id wire.NodeID) int { return s.id.Compare(id) })
	if !found {
		if len(t.pilots) >= wire.MaxCounted {
			return
		}
		t.pilots = slices.Insert(t.pilots, i, &pilotSlots{id: from})
	}

	s := t.pilots[i]
	if m.Seq <= s.seq {
		return
	}

	s.seq = m.Seq
	s.asked = 0
	s.until = 0
	if m.Left > 0 {
		s.until = now.Add(m.Left)
	}
	if free := int(m.Slots); free != s.free || !found {
		s.free = free
		ss.checkSoon(now)
	}
}

// fit returns how many more workers a pilot has slots for, and how many slots each
// takes.
func (ss *slots) fit(now mono.Instant, s *pilotSlots, needs *wire.Requirements) (workers, per int) {
	l := ss.overlay.Link(s.id)
	if l == nil || !flood.AcceptsPlatform(needs, l.Peer.Platform) || !flood.HasTimeFor(needs, ss.timeLeft(now, s.until)) {
		return 0, 1
	}
	per, ok := flood.PerWorker(&l.Peer.Offer, needs)
	if !ok {
		return 0, 1
	}
	return ss.available(now, s, l) / per, per
}

// timeLeft returns the time from now to until. It returns 0 if until is 0, which means no limit, and
// otherwise at least one nanosecond.
func (ss *slots) timeLeft(now, until mono.Instant) time.Duration {
	if until == 0 {
		return 0
	}
	return min(max(until.Sub(now), 1), wire.MaxTime)
}

// available returns the number of a pilot's free slots that no recent advert has requested. It never
// exceeds the pilot's offer.
func (ss *slots) available(now mono.Instant, s *pilotSlots, l *member.Link) int {
	free := min(s.free, int(l.Peer.Offer.Slots))
	if now < s.askedUntil {
		free -= s.asked
	}
	return max(0, free)
}

// checkSoon schedules a recomputation of this hub's table of free slots.
func (ss *slots) checkSoon(now mono.Instant) {
	t := &ss.tables
	t.checkAt = min(t.checkAt, max(now.Add(freePause/2), t.checkedAt.Add(tablePause)))
}

// summarize computes this hub's table of free slots.
func (ss *slots) summarize(now mono.Instant) *wire.Table {
	t := &ss.tables
	t.pilots = slices.DeleteFunc(t.pilots, func(s *pilotSlots) bool { return ss.overlay.Link(s.id) == nil })
	sum := &wire.Table{Hub: ss.overlay.Config.ID, Site: ss.overlay.Config.Site, Pilots: uint32(len(t.pilots))}

	add := func(o wire.Offer, platform string, free int, until mono.Instant) {
		o = flood.RoundOffer(o)
		left := flood.RoundTimeLeft(ss.timeLeft(now, until))
		i := slices.IndexFunc(sum.Classes, func(c wire.Class) bool { return c.Offer == o && c.Platform == platform && c.Left == left })
		if i < 0 && len(sum.Classes) < maxKinds {
			i = len(sum.Classes)
			sum.Classes = append(sum.Classes, wire.Class{Offer: o, Platform: platform, Left: left})
		}
		if i >= 0 {
			sum.Classes[i].Pilots++
			sum.Classes[i].Slots += uint32(free)
		}
	}

	for _, s := range t.pilots {
		l := ss.overlay.Link(s.id)
		if free := ss.available(now, s, l); free > 0 {
			add(l.Peer.Offer, l.Peer.Platform, free, s.until)
		}
	}
	if ss.own != nil {
		sum.Pilots++
		if free := ss.freeSlots(); free > 0 {
			add(ss.overlay.Config.Offer, ss.overlay.Config.Platform, free, ss.until)
		}
	}

	sort.SliceStable(sum.Classes, func(i, j int) bool { return sum.Classes[i].Slots > sum.Classes[j].Slots })
	sum.Classes = sum.Classes[:min(len(sum.Classes), wire.MaxClasses)]
	if c, ok := ss.overlay.Place(); ok {
		sum.Coordinate = &c
	}
	return sum
}

func sameSlots(a, b *wire.Table) bool {
	return a != nil && a.Pilots == b.Pilots && slices.Equal(a.Classes, b.Classes)
}

// hasMoved reports whether this hub should send its table of free slots again because its coordinate has
// changed.
func (ss *slots) hasMoved(now mono.Instant) bool {
	if !ss.overlay.Relaying() {
		return false
	}

	t := &ss.tables
	at, ok := ss.overlay.Place()
	if !ok || t.own == nil || t.moves.Tokens(now, moveRate, moveBurst) < 1 {
		return false
	}
	return t.own.Coordinate == nil || *t.own.Coordinate != at
}

// tickTables sends a pilot's count of free slots, or a hub's tables of free slots, if that is due.
func (ss *slots) tickTables(now mono.Instant) {
	t := &ss.tables
	if !ss.overlay.Relaying() {
		if t.freeAt != 0 && now >= t.freeAt {
			ss.sendFree(now)
		}
		return
	}

	if now < t.checkAt {
		return
	}

	t.checkedAt = now
	t.checkAt = now.Add(tablePollInterval)

	hasSlots := len(t.pilots) > 0 || ss.own != nil
	if ss.overlay.Config.Role == wire.RoleHub || hasSlots || t.own != nil {
		sum := ss.summarize(now)
		due := !sameSlots(t.own, sum) || now >= t.sentAt.Add(flood.TableInterval)
		if due || (ss.hasMoved(now) && t.moves.Take(now, moveRate, moveBurst)) {
			sum.Seq = 1
			if old := t.known.Get(ss.overlay.Config.ID); old != nil {
				sum.Seq = old.Seq + 1
			}
			ss.overlay.Sign(sum, &sum.Author)
			t.own = sum
			t.sentAt = now
			t.known.Update(now, sum, 0)
			t.updates = append(t.updates, update{hub: ss.overlay.Config.ID})
		}
	}

	t.known.Expire(now)
	ss.sendTables(now)
	ss.overlay.Explore(now, &t.known)
}

// sendTables sends updated tables of free slots to the hubs and launchers next to this node. A new
// neighbour gets all tables.
func (ss *slots) sendTables(now mono.Instant) {
	t := &ss.tables
	if t.neighbours == nil {
		t.neighbours = make(map[wire.NodeID]*neighbour)
	}
	for _, l := range ss.overlay.Links() {
		if !ss.overlay.IsRelay(l) || l.Routed || !l.Welcomed {
			continue
		}

		var hubs []wire.NodeID
		s := t.neighbour(now, l)
		if s.link != l {
			s.link = l
		} else {
			hubs = make([]wire.NodeID, 0, len(t.updates))
			for _, r := range t.updates {
				if r.from != l.Peer.ID && !ss.linked(r.from, l.Peer.ID) {
					hubs = append(hubs, r.hub)
				}
			}
			if len(hubs) == 0 {
				continue
			}
		}

		for rows := range slices.Chunk(t.known.Rows(now, hubs), wire.MaxRows) {
			ss.overlay.Send(l.Peer.ID, &wire.Tables{Rows: rows})
		}
	}

	t.updates = t.updates[:0]
	for id := range t.neighbours {
		if ss.overlay.Link(id) == nil {
			delete(t.neighbours, id)
		}
	}
}

// linked reports whether two hubs have a link to each other, so that this node need not forward tables of
// free slots between them.
func (ss *slots) linked(a, b wire.NodeID) bool {
	return slices.ContainsFunc(ss.overlay.HubLinks(a), func(h wire.HubLink) bool { return h.ID == b })
}

func (t *tables) neighbour(now mono.Instant, l *member.Link) *neighbour {
	s := t.neighbours[l.Peer.ID]
	if s == nil {
		s = &neighbour{spent: member.NewBucket(tableBurst, now)}
		if t.neighbours == nil {
			t.neighbours = make(map[wire.NodeID]*neighbour)
		}
		t.neighbours[l.Peer.ID] = s
	}
	return s
}

// receiveTables handles other hubs' tables of free slots.
func (ss *slots) receiveTables(now mono.Instant, from wire.NodeID, m *wire.Tables) {
	l := ss.overlay.Link(from)
	if l == nil || !ss.overlay.IsRelay(l) || !ss.overlay.Relaying() {
		return
	}

	t := &ss.tables
	s := t.neighbour(now, l)
	for _, r := range m.Rows {
		if !s.spent.Take(now, tableRate, tableBurst) {
			ss.overlay.ReportViolation(l, member.ReasonTables, "the peer sent too many tables of free slots")
			return
		}

		switch {
		case !ss.isNewTable(now, l, r.Table): // drop a table that is old or invalid
		case r.Table.Hub == ss.overlay.Config.ID:
			if t.own == nil || r.Table.Seq > t.own.Seq { // the table dates from before a restart, or is forged
				t.known.Update(now, r.Table, r.Age)
				t.own = nil
				ss.checkSoon(now)
			}
		case t.known.Update(now, r.Table, r.Age):
			t.updates = append(t.updates, update{r.Table.Hub, from})
			ss.checkSoon(now)
		}
	}

	ss.overlay.Explore(now, &t.known)
}

// isNewTable reports whether a table of free slots is newer than the known one, and signed by its hub.
func (ss *slots) isNewTable(now mono.Instant, l *member.Link, t *wire.Table) bool {
	if old := ss.tables.known.Get(t.Hub); old != nil && t.Seq <= old.Seq {
		return false
	}
	return ss.overlay.SignedBy(now, l, t.Hub, t.Author, t) && (t.Author == nil || t.Author.Site == t.Site)
}

// nextTables returns when tickTables must be called next.
func (ss *slots) nextTables(now mono.Instant) mono.Instant {
	switch {
	case ss.overlay.Relaying():
		return ss.tables.checkAt
	case ss.tables.freeAt == 0:
		return now.Add(time.Hour)
	}
	return ss.tables.freeAt
}
