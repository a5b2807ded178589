package job

import (
	"slices"
	"sort"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Intervals and limits for collecting slots before a job starts.
const (
	holdDelay  = 400 * time.Millisecond // delay before pilots that were asked for slots get a Hold message, which is unnecessary if the job starts first
	settleTime = 100 * time.Millisecond // how long to wait for spare claims, so that the job can choose
	maxPlaces  = 1024                   // maximum number of hubs for which the job chooses among offered slots by network distance
)

// woundBackoff is how long a job that has lost slots to an older job waits before it advertises again. The
// name comes from wound-wait deadlock prevention, in which an older transaction "wounds" a younger one.
var woundBackoff = backoff.Policy{First: time.Second, Max: 16 * time.Second}

// A gathering counts the pilots' claims, which stay reserved until there are enough for the job to start. Once the
// job has started, each claim gets its workers at once.
type gathering struct {
	started bool

	workers   int           // number of workers for which slots are reserved
	cores     int           // total cores of the reserved slots
	changedAt time.Duration // when the field workers last changed
	idle      time.Duration // core time for which slots have been held

	since       time.Duration // when the first slots were reserved; 0 if none are
	holdAt      time.Duration // when to send Hold messages for the unanswered claims; 0 if all are answered
	settleAt    time.Duration // when the job stops waiting for spare claims; 0 if it does not wait
	pausedUntil time.Duration // the job accepts no claims before this time

	invited bool // only selected pilots were asked for slots; see [Primary.Invite]
	spare   int  // number of workers requested beyond those that the job needs

	wounds       int           // number of times that reserved slots were given up to older jobs
	woundedUntil time.Duration // no advert is sent before this time
}

// hold records a pilot's claim as reserved.
func (g *gathering) hold(now time.Duration, m *member, h heldClaim) {
	m.claims = append(m.claims, h)
	g.count(now, h.workers, h.cores)
	if g.since == 0 {
		g.since = max(now, 1)
	}
}

// drop removes a pilot's claims with numbers from first to last, and reports whether there was one.
func (g *gathering) drop(now time.Duration, m *member, first, last uint64) bool {
	before := len(m.claims)
	m.claims = slices.DeleteFunc(m.claims, func(h heldClaim) bool {
		if h.seq < first || h.seq > last {
			return false
		}
		g.count(now, -h.workers, -h.cores)
		return true
	})
	return len(m.claims) < before
}

// dropAll removes all pending claims of a pilot.
func (g *gathering) dropAll(now time.Duration, m *member) { g.drop(now, m, 0, m.claim) }

// count changes the held workers and cores by the given amounts.
func (g *gathering) count(now time.Duration, workers, cores int) {
	g.idle += time.Duration(g.cores) * (now - g.changedAt)
	g.workers += workers
	g.cores += cores
	g.changedAt = now
}

// reset stops the timers, after all pending claims were accepted or refused.
func (g *gathering) reset() {
	g.since = 0
	g.holdAt = 0
	g.settleAt = 0
	g.wounds = 0
}

// complete reports whether enough slots are reserved to assign workers to them. A job that needs all its
// workers waits briefly for the spare slots that it has requested.
func (g *gathering) complete(now time.Duration, spec *Spec, open int) bool {
	switch {
	case g.started:
		return true
	case g.workers < min(spec.Min, open):
		g.settleAt = 0
		return false
	case spec.Min < spec.Want || g.workers >= open+g.spare:
		return true
	case g.settleAt == 0:
		g.settleAt = now + settleTime
	}
	return now >= g.settleAt
}

// wound delays the job's next advert after an older job has taken some of its reserved slots. Without the delay
// the job would reserve other slots at once, and lose those too.
func (g *gathering) wound(now time.Duration) {
	if !g.started {
		g.woundedUntil = now + woundBackoff.Delay(g.wounds)
		g.wounds++
	}
}

// Invite records that only enough pilots were asked for slots to cover the job's workers plus spare more.
// Their claims should arrive in a moment, so the job delays its Hold messages and chooses among the claims.
func (p *Primary) Invite(spare int) {
	p.gathering.invited = true
	p.gathering.spare = max(0, spare)
}

// Open records that any pilot may offer slots at any time. It undoes [Primary.Invite].
func (p *Primary) Open() {
	p.gathering.invited = false
	p.gathering.spare = 0
}

// disperse releases the job's reserved slots and pauses its search, so that other jobs can use the slots.
func (p *Primary) disperse(now time.Duration, fx *Effects) {
	g := &p.gathering
	fx.Dispersed = &Dispersed{
		Held:    g.workers,
		Missing: p.spec.Min - g.workers,
		Waited:  now - g.since,
		Pause:   min(max(p.spec.GangWait/4, 2*time.Second), time.Minute),
	}
	for _, m := range p.pilots.sorted {
		p.refuseHeld(now, m, 0, fx)
	}
	g.reset()
	g.pausedUntil = now + fx.Dispersed.Pause
	p.replan(now)
}

// An allotment is the number of workers that a pilot's claim will get.
type allotment struct {
	pilot   *member
	seq     uint64
	workers int
}

// allot divides the ranks that need a worker among the pending claims. It goes in the order of sites and pilots,
// so that neighbouring ranks are at the same site. If more slots are offered than needed, it takes those that are
// near each other in the network.
func (p *Primary) allot() []allotment {
	var list []allotment
	for _, m := range p.pilots.sorted {
		for _, h := range m.claims {
			list = append(list, allotment{m, h.seq, h.workers})
		}
	}
	sort.SliceStable(list, func(i, j int) bool { return list[i].pilot.site < list[j].pilot.site })

	open := len(p.ranks.open)
	surplus := make(map[wire.NodeID]int) // workers to leave out, by hub
	if p.gathering.workers > open {
		places := p.pilots.places(p.view, (*member).claimed)
		if len(places) > 0 && len(places) <= maxPlaces {
			for i, n := range flood.Trim(places, open) {
				surplus[places[i].Hub] = n
			}
		}
	}
	for i := range list {
		a := &list[i]
		left := min(surplus[a.pilot.hub], a.workers)
		surplus[a.pilot.hub] -= left
		a.workers = min(a.workers-left, open)
		open -= a.workers
	}
	return list
}

// Places returns, for each hub, its network position and the number of the job's workers that have slots
// on its pilots.
func (p *Primary) Places() []flood.Place {
	return p.pilots.places(p.view, func(m *member) int { return m.claimed() + len(m.live) })
}

// places adds up the workers of the pilots by hub. It returns nil if view provides no network positions.
func (s *pilotSet) places(view View, workers func(*member) int) []flood.Place {
	if view.Place == nil {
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
			list = append(list, view.Place(m.hub, m.site))
		}
		list[i].Workers += n
	}
	return list
}
