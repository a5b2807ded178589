package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits on the part of a job that one guest can occupy, whatever it offers.
const (
	MaxGuestWorkers = 256 // workers of one job at one time

	// A guest that ends its workers at once would flood the launcher with events. After guestStartBurst
	// workers, it gets one for each guestStartInterval.
	guestStartBurst    = 4 * MaxGuestWorkers
	guestStartInterval = time.Second

	maxGuestStops = 4 * MaxGuestWorkers // Stop messages that are stored for retransmission
	guestPause    = 10 * time.Second    // how long a guest offers no slots after it has reached a limit
)

// A guest is the state of a guest that outlives its nodes. A guest can join again as a new node.
type guest struct {
	startsFull mono.Instant // when the guest may again start guestStartBurst workers
	losses     int          // attempts of a gang that were lost at the guest
}

func (m *member) isGuest() bool { return wire.IsGuest(m.site) }

// guestOf returns the state of the guest whose node is m.
func (s *PilotSet) guestOf(m *member) *guest {
	if s.guests == nil {
		s.guests = make(map[string]*guest)
	}
	if s.guests[m.site] == nil {
		s.guests[m.site] = new(guest)
	}
	return s.guests[m.site]
}

// guestRoom returns the number of additional workers that the guest m may have.
func (p *Primary) guestRoom(now mono.Instant, m *member) int {
	recent := max(0, p.Pilots.guestOf(m).startsFull.Sub(now)) / guestStartInterval
	room := min(MaxGuestWorkers-p.Pilots.WorkersAt(m.site), guestStartBurst-int(recent))
	if s := p.Sweep(); s != nil && s.tasks.Guests.HasOwnSites() { // leave one rank, in which the user's sites can run backups
		room = min(room, p.spec.Want-1-p.Pilots.guestWorkers())
	}
	return max(0, room)
}

// guestWorkers returns the number of the job's workers for which guests reserve slots.
func (s *PilotSet) guestWorkers() (n int) {
	for _, m := range s.sorted {
		if m.isGuest() {
			n += m.claimed() + len(m.live)
		}
	}
	return n
}

// countStarts counts n new workers of the guest.
func (g *guest) countStarts(now mono.Instant, n int) {
	g.startsFull = max(g.startsFull, now).Add(time.Duration(n) * guestStartInterval)
}

// countLoss counts a lost attempt of a gang's rank i on the node m. The loss counts against a guest instead
// of the rank, so that a guest cannot end the job with [MaxFails] losses.
func (g *Gang) countLoss(now mono.Instant, m *member, i uint32, why wire.Reason, fx *Effects) {
	if m == nil || !m.isGuest() {
		g.history[i].losses++
		return
	}
	guest := g.p.Pilots.guestOf(m)
	guest.losses++
	if guest.losses >= excludeAfter {
		g.p.Gathering.exclude(now, m, why, fx)
	}
}
