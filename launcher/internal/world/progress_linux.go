package world

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file judges the promise [Continues], by comparing each site's idle slots with the waiting work.

// stallLimit is how long a slot may idle while work waits. A hub takes over after 30 s, and polls its queue once a minute.
const stallLimit = 5 * time.Minute

// A stall is the time for which a site has left a slot idle while work of a job waited, and the launcher was away.
// A brief return of the launcher does not reset it.
type stall struct {
	duration time.Duration
	reported bool
}

// checkProgress adds the last poll interval to the stalls, and reports those that exceed the limit.
func (w *World) checkProgress() {
	var breaches []Breach
	w.locked(func() {
		for _, s := range w.sites {
			for _, l := range w.runs {
				if l.extendStall(s) {
					text := "%s has left a slot idle for %v while work of job%d waited, although it was said to be able to continue"
					breaches = append(breaches, newBreach(Continues, text, s.Name, stallLimit, l.index))
				}
			}
		}
	})

	for _, b := range breaches {
		w.record(b)
	}
}

// extendStall updates the job's stall at a site. It reports true once, when the limit is reached. The caller holds w.mu.
func (l *Launch) extendStall(s *Site) bool {
	st := l.stalls[s]
	switch {
	case !l.isPromisedBy(s) || !l.isStalledAt(s):
		st.duration = 0
	case l.w.history.away.holds():
		st.duration += checkInterval
	}

	isNew := st.duration >= stallLimit && !st.reported
	st.reported = st.reported || isNew
	l.stalls[s] = st
	return isNew
}

// isPromisedBy reports whether the user expects a site to work on the job without the launcher. The caller holds w.mu.
func (l *Launch) isPromisedBy(s *Site) bool {
	if slices.Contains(l.dropped, s.Name) {
		return false
	}
	if len(l.ready) == 0 || l.result != nil || l.stoppedAt.After(l.launcher.started) {
		return false
	}
	leaseHasEnded := l.job.Lease > 0 && l.w.history.away.current() >= l.job.Lease
	return slices.Contains(l.ready, s.Name) && !leaseHasEnded && !l.leftNewHubAt(s)
}

// retractionTime is how long a launcher needs to tell the user that a site can no longer continue.
const retractionTime = 3 * time.Second

// leftNewHubAt reports whether the launcher went away just after it had replaced the site's hub. It could then neither
// instruct that hub nor retract its statement. The caller holds w.mu.
func (l *Launch) leftNewHubAt(s *Site) bool {
	return s.noLauncher.holds() && slices.ContainsFunc(s.alive(wire.RoleHub), func(hub *Process) bool {
		withLauncher := time.Since(hub.started) - s.noLauncher.current()
		return hub.started.After(l.statedAt) && withLauncher < retractionTime
	})
}

// isStalledAt reports whether a site has an idle slot for waiting work. The caller holds w.mu.
func (l *Launch) isStalledAt(s *Site) bool {
	waiting, running := l.waitingWork()
	if l.atOnce > 0 && running >= l.atOnce {
		return false
	}

	// The limit of %N is divided among the sites, so a site that runs one program may have reached its part.
	isDivided := l.atOnce > 0 && len(l.w.sites) > 1
	isAtLimit := func(s *Site) bool {
		return isDivided && slices.ContainsFunc(s.alive(wire.RolePilot), func(p *Process) bool { return p.programs() > 0 })
	}

	// The workers of a parallel job start together.
	needed := 1
	if l.job.Tasks == 0 && len(l.attempts()) == 0 {
		needed = len(waiting)
	}
	hasRoom := func(s *Site) bool { return s.idleSlots() >= needed && !isAtLimit(s) }
	wasRetracted := func(s *Site) bool {
		return !slices.Contains(l.ready, s.Name) && l.w.lostHubSince(s, l.launcher.started)
	}
	lacksRoom := func(s *Site) bool { return s.hasShare() && (!hasRoom(s) || wasRetracted(s)) }

	// The world cannot see how the work was divided. A program that has run belongs to its last site. Any other
	// belongs to some site, which may be one without room, unless the sites can lend each other tasks.
	anySiteCould := l.canLend() || !slices.ContainsFunc(l.w.sites, lacksRoom)
	isDue := func(owner *Site) bool { return owner == s || (owner == nil && anySiteCould) }
	return hasRoom(s) && slices.ContainsFunc(waiting, isDue)
}

// waitingWork returns the number of running programs, and the last site of each program that waits to start. That is
// nil if the program has never started. The caller holds w.mu.
func (l *Launch) waitingWork() (waiting []*Site, running int) {
	last := make(map[unit]*attempt)
	for _, a := range l.attempts() {
		if earlier := last[a.unit]; earlier == nil || !earlier.finished {
			last[a.unit] = a
		}
	}

	for _, u := range l.units() {
		switch a := last[u]; {
		case u.isCancelled(): // the program must not start
		case a == nil:
			waiting = append(waiting, nil)
		case a.ended.IsZero():
			running++
		case a.finished: // the program need not start again
		case l.job.Tasks == 0 && l.job.Checkpoint: // the user was told that a lost worker waits for its checkpoint
		case l.job.Checkpoint && len(a.site().alive(wire.RoleHub)) == 0: // the task must not start without its checkpoint
		case a.started.Before(l.stoppedAt): // a rerun divides the work again
			waiting = append(waiting, nil)
		default:
			waiting = append(waiting, a.site())
		}
	}
	return waiting, running
}

// canLend reports whether a site without tasks can borrow those of any other site. The caller holds w.mu.
func (l *Launch) canLend() bool {
	cannotLend := func(s *Site) bool { return s.isInDoubt() || len(s.alive(wire.RoleHub)) == 0 || l.leftNewHubAt(s) }
	isMovable := l.job.Tasks > 0 && !l.job.Checkpoint

	// With more than two sites, the run does not say which ones reach each other.
	areConnected := l.lends && len(l.w.sites) == 2
	return areConnected && isMovable && !slices.ContainsFunc(l.w.sites, cannotLend)
}

// hasShare reports whether the site may have been given work. The caller holds w.mu.
func (s *Site) hasShare() bool { return len(s.machines) > 0 }

// isInDoubt reports whether a node of the site is silent, or has been so recently that its work may still be waiting
// for node_timeout. The caller holds w.mu.
func (s *Site) isInDoubt() bool {
	return slices.ContainsFunc(s.w.processes, func(p *Process) bool {
		if p.machine.site != s {
			return false
		}
		if p.alive() {
			return p.paused > 0 || p.machine.unplugged > 0
		}
		lostPower := p.machine.down && !p.doomed.IsZero()
		isLostHub := p.role == wire.RoleHub && (p.killed || !p.doomed.IsZero())
		if lostPower || isLostHub {
			return time.Since(p.ended) < s.silenceLimit()
		}

		// A link that closes during a pause is no evidence of a death, and without a scheduler the hub has nobody to ask.
		return s.queue == nil && time.Since(p.seemsSilent) < s.silenceLimit()
	})
}

// cannotStoreResults reports whether the results of a cluster would end with their pilots. Such a site must not continue.
// The caller holds w.mu.
func (s *Site) cannotStoreResults() bool {
	if s.queue == nil {
		return false
	}
	needsHub := slices.Contains(s.keys, "shared = 'none'")
	return s.Head.diskFull.Load() || (needsHub && len(s.alive(wire.RoleHub)) == 0)
}

// noteSize records how many pilots the launcher keeps at a cluster. A hub need not submit more. The caller holds w.mu.
func (s *Site) noteSize() {
	if s.queue != nil && !s.noLauncher.holds() {
		s.queue.size = max(1, min(s.queue.active(), cmp.Or(s.queue.pilots, math.MaxInt)))
	}
}

// idleSlots returns the number of programs that the site could start without the launcher. The caller holds w.mu.
func (s *Site) idleSlots() (n int) {
	if s.isInDoubt() || s.cannotStoreResults() {
		return 0
	}

	// Only the launcher starts hubs. Without one, several pilots have no common manager; see laptop.md.
	pilots := s.alive(wire.RolePilot)
	if len(pilots) > 1 && len(s.alive(wire.RoleHub)) == 0 {
		return 0
	}

	for _, p := range pilots {
		if !p.wasMadeToLeave() {
			n += p.slots - p.programs()
		}
	}

	for _, p := range s.w.processes {
		if p.deserted && p.machine.site == s && time.Since(p.ended) < s.noLauncher.current() {
			n += p.slots
		}
	}

	// Only a hub replaces pilots, and only at a cluster. It must not replace those that an administrator has cancelled.
	if s.queue != nil && len(s.alive(wire.RoleHub)) > 0 && s.queue.revoked == 0 {
		n += max(0, min(s.queue.freeNodes(), s.queue.size-len(pilots)))
	}
	return n
}

// noteDesertion records whether a pilot that nobody can replace leaves while work waits for its slots. Those then
// count as idle until the launcher is back. The caller holds w.mu.
func (p *Process) noteDesertion() {
	s := p.machine.site
	if p.role == wire.RolePilot && s.queue == nil && !p.wasMadeToLeave() {
		p.deserted = slices.ContainsFunc(p.w.runs, func(l *Launch) bool { return l.isPromisedBy(s) && l.isStalledAt(s) })
	}
}

// programs returns the number of programs that run under a pilot. The caller holds w.mu.
func (p *Process) programs() (n int) {
	for _, a := range p.w.history.attempts {
		if a.pilot == p && a.ended.IsZero() {
			n++
		}
	}
	return n
}
