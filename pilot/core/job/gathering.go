package job

import (
	"slices"
	"sort"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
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

// A Gathering holds the pilots' claims until there are enough for the job to start. Once the job has started, each
// claim gets its workers at once. It also refuses claims, and excludes the pilots whose workers cannot start.
type Gathering struct {
	spec   *Spec
	ranks  *rankTable
	pilots *PilotSet

	started bool

	workers   int           // number of workers for which slots are reserved
	cores     int           // total cores of the reserved slots
	changedAt mono.Instant  // when the field workers last changed
	idle      time.Duration // core time for which slots have been held

	since       mono.Instant // when the first slots were reserved; 0 if none are
	holdAt      mono.Instant // when to send Hold messages for the unanswered claims; 0 if all are answered
	settleAt    mono.Instant // when the job stops waiting for spare claims; 0 if it does not wait
	pausedUntil mono.Instant // the job accepts no claims before this time

	invited bool // only selected pilots were asked for slots; see [Gathering.Invite]
	spare   int  // number of workers requested beyond those that the job needs

	wounds       int          // number of times that reserved slots were given up to older jobs
	woundedUntil mono.Instant // no advert is sent before this time
}

// hold records a pilot's claim as reserved.
func (g *Gathering) hold(now mono.Instant, m *member, h heldClaim) {
	m.claims = append(m.claims, h)
	g.count(now, h.workers, h.cores)
	if g.since == 0 {
		g.since = max(now, 1)
	}
}

// drop removes a pilot's claims with numbers from first to last, and reports whether there was one.
func (g *Gathering) drop(now mono.Instant, m *member, first, last uint64) bool {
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
func (g *Gathering) dropAll(now mono.Instant, m *member) { g.drop(now, m, 0, m.claim) }

// count changes the held workers and cores by the given amounts.
func (g *Gathering) count(now mono.Instant, workers, cores int) {
	g.idle += time.Duration(g.cores) * now.Sub(g.changedAt)
	g.workers += workers
	g.cores += cores
	g.changedAt = now
}

// reset stops the timers, after all pending claims were accepted or refused.
func (g *Gathering) reset() {
	g.since = 0
	g.holdAt = 0
	g.settleAt = 0
	g.wounds = 0
}

// complete reports whether enough slots are reserved to assign workers to them. A job that needs all its
// workers waits briefly for the spare slots that it has requested.
func (g *Gathering) complete(now mono.Instant) bool {
	spec := g.spec
	open := len(g.ranks.open)
	switch {
	case g.started:
		return true
	case g.workers < min(spec.Min, open):
		g.settleAt = 0
		return false
	case spec.Min < spec.Want || g.workers >= open+g.spare:
		return true
	case g.settleAt == 0:
		g.settleAt = now.Add(settleTime)
	}

	return now >= g.settleAt
}

// wound delays the job's next advert after an older job has taken some of its reserved slots. Without the delay
// the job would reserve other slots at once, and lose those too.
func (g *Gathering) wound(now mono.Instant) {
	if !g.started {
		g.woundedUntil = now.Add(woundBackoff.Delay(g.wounds))
		g.wounds++
	}
}

// Invite records that only enough pilots were asked for slots to cover the job's workers plus spare more.
// Their claims should arrive in a moment, so the job delays its Hold messages and chooses among the claims.
func (g *Gathering) Invite(spare int) {
	g.invited = true
	g.spare = max(0, spare)
}

// Open records that any pilot may offer slots at any time. It undoes [Gathering.Invite].
func (g *Gathering) Open() {
	g.invited = false
	g.spare = 0
}

// disperse releases the job's reserved slots and pauses its search, so that other jobs can use the slots.
func (g *Gathering) disperse(now mono.Instant, fx *Effects) {
	fx.Dispersed = &Dispersed{
		Held:    g.workers,
		Missing: g.spec.Min - g.workers,
		Waited:  now.Sub(g.since),
		Pause:   min(max(g.spec.GangWait/4, 2*time.Second), time.Minute),
	}
	for _, m := range g.pilots.sorted {
		g.refuseHeld(now, m, 0, fx)
	}
	g.reset()
	g.pausedUntil = now.Add(fx.Dispersed.Pause)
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
func (g *Gathering) allot() []allotment {
	var list []allotment
	for _, m := range g.pilots.sorted {
		for _, h := range m.claims {
			list = append(list, allotment{m, h.seq, h.workers})
		}
	}

	sort.SliceStable(list, func(i, j int) bool { return list[i].pilot.site < list[j].pilot.site })

	open := len(g.ranks.open)
	surplus := make(map[wire.NodeID]int) // workers to leave out, by hub
	if g.workers > open {
		places := g.pilots.places((*member).claimed)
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

// sendHolds asks the pilots to keep their offered slots reserved. It sends a Hold message for each pending
// claim that has had no answer.
func (g *Gathering) sendHolds(fx *Effects) {
	g.holdAt = 0
	for _, m := range g.pilots.sorted {
		for i := range m.claims {
			if !m.claims[i].holdSent {
				g.sendHold(m, &m.claims[i], fx)
			}
		}
	}
}

func (g *Gathering) sendHold(m *member, h *heldClaim, fx *Effects) {
	h.holdSent = true
	fx.send(m.id, &wire.Hold{Job: g.spec.ID, Epoch: g.spec.Epoch, Seq: h.seq, Workers: uint32(h.workers), TTL: g.spec.Lease})
}

// refuse refuses a pilot's claim with number seq. The pilot must not offer slots again during pause.
func (g *Gathering) refuse(m *member, seq uint64, pause time.Duration, fx *Effects) {
	fx.send(m.id, &wire.Refuse{Job: g.spec.ID, Epoch: g.spec.Epoch, Seq: seq, Backoff: pause})
}

// refuseHeld refuses and drops all pending claims of a pilot.
func (g *Gathering) refuseHeld(now mono.Instant, m *member, pause time.Duration, fx *Effects) {
	for _, h := range m.claims {
		g.refuse(m, h.seq, pause, fx)
	}
	g.dropAll(now, m)
}

// exclude excludes a pilot from the job. It refuses the pilot's pending and future claims.
func (g *Gathering) exclude(now mono.Instant, m *member, why wire.Reason, fx *Effects) {
	if m.excluded {
		return
	}
	m.excluded = true
	if m.isGuest() { // the guest could return as a new node
		g.pilots.markUnfit(m.site, why)
	}
	fx.Excluded = append(fx.Excluded, Excluded{m.id, why})
	g.refuseHeld(now, m, g.spec.Lease, fx)
}

// checkStart excludes a pilot from the job if its workers repeatedly fail to start. A failure that would
// certainly recur excludes the pilot, or its whole site, at once.
func (g *Gathering) checkStart(now mono.Instant, m *member, res *wire.Result, fx *Effects) {
	why := res.Exit.Why
	switch {
	case res.Unfit == wire.UnfitSite:
		g.exclude(now, m, why, fx)
		g.pilots.markUnfit(m.site, why)
		for _, other := range g.pilots.sorted {
			if other.site == m.site {
				g.exclude(now, other, why, fx)
			}
		}
	case res.Unfit != 0:
		g.exclude(now, m, why, fx)
	case res.Exit.Reason == wire.ExitStartFailed || res.Exit.Reason == wire.ExitStagingFailed:
		m.failedStarts++
		if m.failedStarts >= excludeAfter {
			g.exclude(now, m, why, fx)
		}
	}
}
