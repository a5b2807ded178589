package provision

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A queue and its hub submit pilots for one size of worker at a time. In a session that grows, that is the session's own
// size, or that of a [sweepGroup]. The pilots of the other sizes keep running, and are replaced when it is their turn.

// sessionState is the part of a [queueLoop] that follows the sweeps of a session.
type sessionState struct {
	groups     []sweepGroup
	current    *sweepGroup // the sweeps for which the next pilots are sized; nil means the session's own size
	dueAt      time.Time   // when it was last the turn of that size
	othersWait bool        // a job that adds no pilots waits for slots
	announced  []wire.JobID

	pilots []wire.Peer // the connected pilots, oldest first
	jobs   map[gat.JobID]*sessionJob
}

// A sessionJob says for whom a batch job was submitted.
type sessionJob struct {
	worker     sites.Resources // see [workerSize]
	isAdded    bool            // the job's pilots leave when no task waits for them
	hasOwnSize bool            // they have asked for the same as the session's own pilot
}

// isEnlarged reports whether the next pilots of a session are sized for sweeps.
func (l *queueLoop) isEnlarged() bool { return l.session.current != nil }

// workload returns the demand for the next pilots. Sweeps that enlarge a session appear as one that has a run of its own.
func (l *queueLoop) workload() Workload {
	load := l.d.deps.Demand.Workload()
	if g := l.session.current; g != nil {
		load.OnlySweep = true
		load.Unplaced = g.unplaced
		load.Waiting = g.waiting
	}
	return load
}

// followSweeps sizes the next pilots of a session for the job whose turn it is, as soon as no submission is in progress.
func (l *queueLoop) followSweeps(now time.Time) {
	s := &l.session
	if !l.d.cfg.Grows || l.submitting {
		return
	}

	groups, others := l.d.groupLoads()
	if (len(groups) == 0) != (len(s.groups) == 0) {
		// A cancellation limits a run, and so it does not limit the session's later sweeps.
		l.queue.Ends.ForgetRevoked()
		s.announced = nil
	}
	s.groups = groups
	s.othersWait = len(others) > 0

	next := l.nextGroup(others)
	needs := l.d.cfg.Needs
	if next != nil {
		needs = next.needs
	}

	isSameTurn := (next != nil) == l.isEnlarged() && workerSize(needs) == workerSize(l.needs)
	counts := l.queue.Counts()
	mayBeJoining := counts.Queued+counts.Starting > 0 && now.Sub(s.dueAt) < turnGrace
	switch {
	case isSameTurn:
		s.current = next
		s.dueAt = now
		if needs.Workers != l.needs.Workers {
			l.chooseSize(needs)
		}
	case !mayBeJoining:
		s.current = next
		s.dueAt = now
		l.changeJob(needs)
	case l.isEnlarged():
		s.current.unplaced = 0 // submit no more pilots of this size
	}

	l.announceGroup()
	l.assignRoles()
}

// turnGrace delays the end of a size's turn, which cancels its waiting pilots. A new pilot may get its work before the queue
// learns that it has connected. It would otherwise be cancelled for that very reason, and so would each successor.
// See TestJobGetsOwnPilotBesideSweep in package world.
const turnGrace = 2 * time.Second

// nextGroup returns the sweeps for which the next pilots are sized, or nil. Others are the waiting jobs that add no pilots.
func (l *queueLoop) nextGroup(others []sites.Needs) *sweepGroup {
	groups := l.session.groups
	hasNoPilot := func(job sites.Needs) bool {
		return !slices.ContainsFunc(l.session.pilots, func(p wire.Peer) bool { return workersOn(p, job) > 0 })
	}
	needsOwnPilot := !l.hasOwnPilot() && slices.ContainsFunc(others, hasNoPilot)
	switch {
	case len(groups) == 0 || needsOwnPilot:
		return nil
	case len(groups) == 1:
		return &groups[0]
	}

	isStuck := func(g sweepGroup) bool { return g.unplaced > 0 && l.roomFor(g.needs) == 0 }
	isShort := func(g sweepGroup) bool {
		alone, _ := l.d.choice.fit(g.needs, false, pilotShape{})
		most := min(alone.Count()*max(1, alone.WorkersEach), sizing{Needs: g.needs}.concurrent())
		return g.unplaced > 0 && l.roomFor(g.needs) < most
	}
	for _, isDue := range []func(sweepGroup) bool{isStuck, isShort} {
		if i := slices.IndexFunc(groups, isDue); i >= 0 {
			return &groups[i]
		}
	}

	// The hub keeps this size while the launcher is away, and the largest pilots can run the other sweeps too.
	return new(slices.MaxFunc(groups, func(a, b sweepGroup) int {
		return cmp.Or(cmp.Compare(workerSize(a.needs).Cores, workerSize(b.needs).Cores), cmp.Compare(a.needs.Memory, b.needs.Memory))
	}))
}

// changeJob sizes the next pilots for other workers. The waiting ones keep their places only if a sweep can use them.
func (l *queueLoop) changeJob(needs sites.Needs) {
	d := l.d
	before := d.sized()
	d.sizes.Store(new(pilotSizes)) // the scheduler may accept this request without a reduction
	l.queue.Sizes.SetEnding(nil)
	l.chooseSize(needs)

	if !l.isEnlarged() || !asksForSame(before, d.sized()) {
		l.queue.Replace()
	}
}

// announceGroup reports the size of the request to the scheduler, once for each sweep.
func (l *queueLoop) announceGroup() {
	s := &l.session
	if s.current == nil {
		return
	}

	newest := s.current.jobs[len(s.current.jobs)-1]
	if text := l.d.sized().Note; text != "" && !slices.Contains(s.announced, newest) {
		s.announced = append(s.announced, s.current.jobs...)
		l.d.status.noteWithCode(record.NoteRequest, text)
	}
}

// asksForSame reports whether the pilots of two requests have the same size.
func asksForSame(a, b *sites.PilotRequest) bool {
	sameBytes := a.Memory == b.Memory && a.Disk == b.Disk
	return sameBytes && max(1, a.RequestedCores()) == max(1, b.RequestedCores())
}

// noteSessionJobs records for whom new batch jobs were submitted.
func (l *queueLoop) noteSessionJobs(ids []gat.JobID, small bool) {
	if !l.d.cfg.Grows {
		return
	}
	for _, id := range ids {
		l.session.jobs[id] = l.newSessionJob(small)
	}
}

func (l *queueLoop) newSessionJob(small bool) *sessionJob {
	d := l.d
	size, _ := d.nextPilots(small)
	own, _ := d.choice.fit(d.cfg.Needs, true, pilotShape{})
	return &sessionJob{worker: workerSize(l.needs), isAdded: l.isEnlarged(), hasOwnSize: asksForSame(size, &own)}
}

// jobOf describes the batch job of a pilot. A job that is not known yet probably belongs to the latest submission.
func (l *queueLoop) jobOf(p wire.Peer) *sessionJob {
	if j := l.session.jobs[gat.JobID(p.Job)]; j != nil {
		return j
	}
	return l.newSessionJob(false)
}

// hasOwnPilot reports whether a pilot of the session's own size is up.
func (l *queueLoop) hasOwnPilot() bool {
	return slices.ContainsFunc(l.session.pilots, func(p wire.Peer) bool { return l.jobOf(p).hasOwnSize })
}

// roomOn returns how many workers of a job a pilot counts for. One that was submitted for such workers counts even if none
// fits. Otherwise a site whose nodes are too small would get pilots without end.
func (l *queueLoop) roomOn(p wire.Peer, job sites.Needs) int {
	if l.jobOf(p).worker == workerSize(job) {
		return max(1, workersOn(p, job))
	}
	return workersOn(p, job)
}

// roomFor returns the sum of [queueLoop.roomOn] for the connected pilots.
func (l *queueLoop) roomFor(job sites.Needs) (workers int) {
	for _, p := range l.session.pilots {
		workers += l.roomOn(p, job)
	}
	return workers
}

// assignRoles tells the queue which pilots count for the present size, and which it must not spare.
func (l *queueLoop) assignRoles() {
	roles := make(map[wire.NodeID]queue.Role)
	for _, p := range l.session.pilots {
		j := l.jobOf(p)
		counts := j.hasOwnSize
		if l.isEnlarged() {
			counts = l.roomOn(p, l.needs) > 0
		}

		switch {
		case !counts:
			roles[p.ID] = queue.Unfit
		case !j.isAdded || len(l.session.groups) > 1:
			roles[p.ID] = queue.Shared
		}
	}
	l.queue.Sizes.SetRoles(roles)
}

// unneededAdditions returns the pilots that were added for sweeps, and for which no task waits. If the session's own pilot
// has ended meanwhile, one of the same size takes its place.
func (l *queueLoop) unneededAdditions() (pilots []wire.NodeID) {
	if !l.d.cfg.Grows {
		return nil
	}

	s := &l.session
	groups := l.d.sweepGroups()
	hasOwn := slices.ContainsFunc(s.pilots, func(p wire.Peer) bool { return !l.jobOf(p).isAdded })
	for _, p := range s.pilots {
		j := l.jobOf(p)
		isAwaited := slices.ContainsFunc(groups, func(g sweepGroup) bool { return g.waiting > 0 && l.roomOn(p, g.needs) > 0 })
		switch {
		case !j.isAdded || isAwaited: // the pilot stays
		case j.hasOwnSize && !hasOwn:
			j.isAdded = false
			hasOwn = true
		default:
			pilots = append(pilots, p.ID)
		}
	}
	return pilots
}

// withdrawEnlargement ends the enlargement for the current sweeps if the queue has given up on their pilots, and reports
// whether it has. Without this, one sweep with a mistyped --memory would cost the session its site.
func (l *queueLoop) withdrawEnlargement() bool {
	d := l.d
	err := l.queue.Err()
	if err == nil || !l.isEnlarged() {
		return false
	}
	concernsAllJobs := errors.Is(err, queue.ErrCoreTime) || errors.Is(err, queue.ErrRevoked)
	if concernsAllJobs || d.Failure() != nil {
		return false
	}

	err = fmt.Errorf("cannot add pilots for a sweep: %w", gat.WithoutSite(d.Name(), err))
	for _, id := range l.session.current.jobs {
		d.deps.Demand.StopEnlarging(d.Name(), id, err)
	}
	d.status.warn(d.status.line(err).Text())
	l.queue.Reopen()
	l.session.dueAt = time.Time{} // the turn ends at once
	return true
}
