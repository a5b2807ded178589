package world

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file judges the promise [Kept]. A result has disappeared if no disk has it, or if its program starts again.
// The promise has only these exceptions:
//
//   - Every disk that held the result was destroyed. The end of an instance's lifetime destroys its disk.
//   - The world ended its pilot within the last handOverTime; see [Process.canSave] for the time that counts.
//   - The run has said that the site's results are at risk, and no hub could take the result from its batch job. If it
//     has only said that they need room in the shared directory, that applies only while the directory is full.
//   - The user has discarded it, or has cancelled its task before it was delivered.
//
// A compute node's disk ends with its batch job. That is no exception: the result must be elsewhere by then.
//
// The work of a pilot or site that stays unreachable may be repeated; see [attempt.stayedUnreachable]. Its first result
// remains protected, so some disk must still have a result of that program.

// The documented limits for results that wait at a site.
const (
	handOverTime = 10 * time.Second
	signalTime   = time.Second / 2 // a program that exits this shortly before its scheduler's signal counts as stopped by it
)

// isProtected reports whether the attempt has a result that must not disappear. The caller holds w.mu.
func (a *attempt) isProtected() bool {
	isGivenUp := a.isCancelled() && a.stayedUnreachable() // no repetition replaces such a result
	return a.finished && !a.released && !isGivenUp
}

// protected returns the attempts whose results must not disappear.
func (w *World) protected() (list []*attempt) {
	w.locked(func() {
		list = slices.DeleteFunc(slices.Clone(w.history.attempts), func(a *attempt) bool { return !a.isProtected() })
	})
	return list
}

// holders returns the machines that have a result of each task or worker.
func (w *World) holders() map[unit][]*Machine {
	w.settle() // a file that is being moved could be missed

	found := make(map[unit][]*Machine)
	for _, m := range slices.DeleteFunc(w.poweredMachines(), (*Machine).isVacated) {
		for _, a := range w.resultsIn(contents(m.dir)) {
			found[a.unit] = append(found[a.unit], m)
		}
	}
	return found
}

// isVacated reports whether the machine is a compute node without a batch job, whose disk nobody can read.
func (m *Machine) isVacated() (vacated bool) {
	m.w.locked(func() {
		isComputeNode := m.site != nil && m.site.queue != nil && m != m.site.Head
		vacated = isComputeNode && !slices.ContainsFunc(m.w.processes, func(p *Process) bool { return p.machine == m && !p.exited })
	})
	return vacated
}

// checkKept checks that each protected result is on some disk. The argument describes the moment of the check.
func (w *World) checkKept(when string) {
	list := w.protected()
	if len(list) == 0 {
		return
	}

	holders := w.holders()
	for _, a := range list {
		if len(holders[a.unit]) == 0 {
			w.reportLoss(a, "no disk has it "+when)
		}
	}
}

// checkDispensable checks that an instance which Zorilla ends does not have the only copy of a result. A later attempt
// would hide that loss. An instance that stays unreachable may be given up, like any other machine.
func (w *World) checkDispensable(m *Machine) {
	var isUnplugged bool
	w.locked(func() { isUnplugged = m.unplugged > 0 })
	list := w.protected()
	if isUnplugged || len(list) == 0 {
		return
	}

	holders := w.holders()
	isOther := func(holder *Machine) bool { return holder != m }
	for _, a := range list {
		if slices.Contains(holders[a.unit], m) && !slices.ContainsFunc(holders[a.unit], isOther) {
			w.reportLoss(a, "Zorilla has ended the instance "+m.Name+", which had the only copy")
		}
	}
}

// CheckDelivered checks that each protected result of the job is on the laptop or in the output directory. Call it
// after the user has done everything to get the results.
func (l *Launch) CheckDelivered() {
	w := l.w
	w.settle()
	delivered := l.delivered()
	for _, a := range w.protected() {
		if a.run == l && !delivered[a.unit] {
			w.reportLoss(a, "no command has delivered it")
		}
	}
}

// delivered returns the tasks and workers that have a result on the laptop or in the job's output directory.
func (l *Launch) delivered() map[unit]bool {
	found := make(map[unit]bool)
	for _, a := range l.w.resultsIn(contents(l.w.Laptop.dir, l.w.projectDir(), l.outDir())) {
		found[a.unit] = true
	}
	return found
}

// reportLoss records that a result has disappeared, unless an exception applies or the loss is known already.
func (w *World) reportLoss(a *attempt, evidence string) {
	var isProtected bool
	w.locked(func() {
		isProtected = a.isProtected()
		a.released = true
	})
	if isProtected {
		w.breach(Kept, "the result of %s has disappeared: %s", a, evidence)
	}
}

// noteDestruction applies the exception for a machine whose disk the world is about to destroy, except for the
// spared directories.
func (w *World) noteDestruction(m *Machine, spared ...string) {
	w.checkKept("before the disk of " + m.Name + " is destroyed")

	holders := w.holders()
	for _, a := range w.resultsIn(contents(spared...)) {
		delete(holders, a.unit)
	}
	for _, a := range w.protected() {
		// A file whose sync has failed is no copy, even while it can still be read.
		var syncHasFailed bool
		w.locked(func() { syncHasFailed = !a.synced && w.history.diskFailed.After(a.ended) })
		survives := func(holder *Machine) bool { return holder != m && (holder != w.Laptop || !syncHasFailed) }

		if slices.Contains(holders[a.unit], m) && !slices.ContainsFunc(holders[a.unit], survives) {
			w.locked(func() { a.released = true })
		}
	}
}

// notePilotEnd applies the exception for the results that a pilot has had no time to save.
func (w *World) notePilotEnd(p *Process) {
	var recent []*attempt
	var lastingDirs []string
	w.locked(func() {
		if p.role != wire.RolePilot || !p.wasMadeToLeave() {
			return
		}
		for _, a := range w.history.attempts {
			if a.pilot == p && a.isProtected() && a.isRecent() {
				recent = append(recent, a)
			}
		}

		// A pilot that exits in good order has had its time, so the results that it has saved remain protected.
		switch {
		case p.killed: // it may have been interrupted between the files and their record
		case p.job != nil:
			lastingDirs = []string{p.machine.site.Head.dir}
		default:
			lastingDirs = []string{p.machine.dir}
		}
	})
	if len(recent) == 0 {
		return
	}

	saved := w.resultsIn(contents(lastingDirs...))
	w.locked(func() {
		for _, a := range recent {
			isSaved := slices.Contains(saved, a) && !a.endedAtSignal()
			a.released = a.released || (!a.synced && !isSaved)
		}
	})
}

// noteEndOfLifetime applies the exception for the end of an instance when its pilot leaves because of it. Other pilots may
// repeat the lost tasks in the seconds until the disk is destroyed.
func (w *World) noteEndOfLifetime(p *Process) {
	c := w.cloud()
	if c == nil || p.role != wire.RolePilot || p.machine.site != c.site {
		return
	}

	in := c.instanceOf(p.machine)
	var isAboutToExpire bool
	w.locked(func() { isAboutToExpire = in.ended.IsZero() && time.Until(in.expires) <= handOverTime })
	if isAboutToExpire {
		w.noteDestruction(p.machine)
	}
}

// isRecent reports whether the attempt's pilot has had at most handOverTime to save its result. The caller holds w.mu.
func (a *attempt) isRecent() bool { return a.pilot.saving.longestSince(a.ended) <= handOverTime }

// endedAtSignal reports whether the attempt ended just before the scheduler signalled its pilot. The pilot cannot tell that
// from a program that saves its state on the signal, so the files at the hub are no result. The caller holds w.mu.
func (a *attempt) endedAtSignal() bool {
	p := a.pilot
	return p.job != nil && !p.doomed.IsZero() && p.doomed.Sub(a.ended) <= signalTime
}

// wasStranded applies the exception of [World.notePilotEnd] to a pilot that still runs, although its wall time has ended.
// Such a pilot has been paused, and cannot tell whether the scheduler's signal ended its task. The caller holds w.mu.
func (a *attempt) wasStranded() bool {
	p := a.pilot
	isOverdue := p.alive() && !p.deadline.IsZero() && time.Now().After(p.deadline)
	return a.finished && isOverdue && a.isRecent()
}

// canSave reports whether a pilot could put a result on a disk that outlives it. It must not be paused, and from a batch
// job it must reach the head node, which has the shared file systems. The caller holds w.mu.
func (p *Process) canSave() bool {
	s := p.machine.site
	switch {
	case !p.alive() || p.paused > 0:
		return false
	case p.job == nil:
		return true
	case s.atRisk, s.needsRoom && s.home == HomeFull:
		return p.reachesHub()
	}
	return p.machine.reaches(s.Head)
}

// reachesHub reports whether a pilot could hand results to a hub now. The caller holds w.mu.
func (p *Process) reachesHub() bool {
	canTake := func(hub *Process) bool {
		return hub.paused == 0 && p.machine.reaches(hub.machine) && !hub.machine.diskFull.Load()
	}
	return slices.ContainsFunc(p.machine.site.alive(wire.RoleHub), canTake)
}

// noteDiscard applies the exception for the results of a job that the user discards at the sites.
func (l *Launch) noteDiscard() {
	l.w.locked(func() {
		for _, a := range l.attempts() {
			a.released = a.released || !a.synced
		}
	})
}
