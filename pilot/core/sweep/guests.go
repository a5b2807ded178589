package sweep

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A guest may be hostile, and its sandbox may lack something that a task needs. As long as the user's own
// sites can run the sweep, a guest can therefore neither fail a task nor keep it forever:
//
//   - A task that fails at a guest, or that has been started many times, is reserved for the user's sites.
//   - A task that a guest has had for too long is overdue. A pilot of the user starts a backup of it, and
//     the guest's attempt continues. The first result counts.
//   - If a backup wins, the guest gets no more tasks.
//
// See TestHostileGuestCannotSpoilSweep and TestGuestRacesBackup.
const (
	maxGuestAttempts = 5 // a task that has had this many attempts is reserved

	// A task is overdue after overdueTime plus overdueFactor times the average duration at the user's sites.
	overdueTime   = time.Minute
	overdueFactor = 10
	overdueCheck  = time.Second // minimum interval between searches for overdue tasks
)

// Guests is the part of a [Dispatcher] that protects the sweep from guests.
type Guests struct {
	*state
	ownSites bool          // see [Guests.SetOwnSites]
	ownTook  time.Duration // average duration of a successful task at the user's sites; 0 until there is one

	overdue   []uint32     // the overdue tasks that the latest search has found
	overdueAt mono.Instant // when the next search is due
}

// A race is the state of a guest's attempt when the backup of its task was started.
type race uint8

const (
	noRace         race = iota
	raceRunning         // the guest had not reported a result
	raceCollecting      // the guest's result was being downloaded
)

// SetOwnSites records whether the user's own sites can run tasks, now or later. If they cannot, a guest is
// treated like any other pilot.
func (g *Guests) SetOwnSites(available bool) {
	if available == g.ownSites {
		return
	}
	g.ownSites = available
	for _, h := range g.hosts {
		h.SetUntrusted(h.guest && available)
	}
}

// HasOwnSites returns the value that [Guests.SetOwnSites] has recorded.
func (g *Guests) HasOwnSites() bool { return g.ownSites }

// distrusts reports whether p is a guest whose tasks the user's own sites can take over.
func (g *Guests) distrusts(p *pilot) bool { return p.guest && g.ownSites }

// WaitsForOwnSite reports whether some task needs a worker at the user's own sites.
func (g *Guests) WaitsForOwnSite() bool {
	return g.ownSites && g.reserved.n+len(g.overdue) > 0
}

// OnlyOwnTasksWait reports whether tasks need a worker, and guests may run none of them.
func (g *Guests) OnlyOwnTasksWait() bool {
	unreservedTasksWait := g.wait.n+g.again.n != 0
	return !unreservedTasksWait && g.WaitsForOwnSite()
}

// reserve requeues task i, whose attempt at a guest has no usable result, for the user's own sites.
func (g *Guests) reserve(i uint32) {
	t := &g.tasks[i]
	g.queueOf(i).remove(i)
	t.reserved = true
	t.attempt = 0 // ignore further reports about the guest's attempt
	g.queue(i)
}

// seconds converts a time to the unit of task.since.
func seconds(t time.Duration) uint32 { return uint32(t / time.Second) }

// isOverdue reports whether a guest has taken too long to run task i, or to deliver its result.
func (g *Guests) isOverdue(now mono.Instant, i uint32) bool {
	t := &g.tasks[i]
	awaitsDownload := t.state == taskCollecting && !t.failed()
	awaitsPilot := t.state == taskAssigned || awaitsDownload
	if !awaitsPilot || !g.pilots[t.pilot].guest {
		return false
	}

	waited := seconds(now.Elapsed()) - t.since
	return waited > seconds(overdueTime+overdueFactor*g.ownTook)
}

// findOverdue lists the overdue tasks. Until the duration of a task is known, waiting tasks have priority.
func (g *Guests) findOverdue(now mono.Instant) {
	if now < g.overdueAt {
		return
	}

	g.overdueAt = now.Add(overdueCheck)
	g.overdue = g.overdue[:0]
	waitingGoFirst := g.ownTook == 0 && g.wait.n > 0
	if !g.ownSites || waitingGoFirst {
		return
	}

	check := func(i uint32) {
		if g.isOverdue(now, i) {
			g.overdue = append(g.overdue, i)
		}
	}
	for _, p := range g.active {
		if !p.guest {
			continue
		}
		for _, i := range p.order {
			check(i)
		}
		for _, results := range p.gathers {
			for _, e := range results.bundle.Ended {
				check(e.Index)
			}
		}
	}

	slices.Sort(g.overdue)
	g.overdue = slices.Compact(g.overdue)
}

// queueBackups requeues up to n overdue tasks, which p is about to get. A host that may be broken gets none,
// because its failures would replace the results of honest guests.
func (g *Guests) queueBackups(now mono.Instant, p *pilot, n int) {
	if p.guest || p.host.Streak() > 0 {
		return
	}
	for n > g.reserved.n && len(g.overdue) > 0 {
		i := g.overdue[0]
		g.overdue = g.overdue[1:]
		if !g.isOverdue(now, i) {
			continue
		}

		t := &g.tasks[i]
		t.race = raceRunning
		if t.state == taskCollecting {
			t.race = raceCollecting
		}

		guest := g.pilots[t.pilot]
		guest.races = append(guest.races, i)
		g.release(i, nil)
		t.reserved = true
		g.queue(i)
		t.lost = true // the guest's attempt still counts if its result arrives first
	}
}

// rival returns the guest whose attempt competes with the running backup of t, or nil.
func (g *Guests) rival(t *task) *pilot {
	earlierMayWin := t.race != noRace && t.earlier != 0
	if !earlierMayWin || !g.pilots[t.owner].guest {
		return nil
	}
	return g.pilots[t.owner]
}

// isRacing reports whether p may be running a task that has a backup.
func (g *Guests) isRacing(p *pilot) bool {
	p.races = slices.DeleteFunc(p.races, func(i uint32) bool {
		t := &g.tasks[i]
		return t.state != taskAssigned || g.rival(t) != p
	})
	return len(p.races) > 0
}

// ignores reports whether the end e of an attempt at p must not change its task t. Only a guest's success can
// displace another attempt, and only once.
func (g *Guests) ignores(p *pilot, t *task, e *wire.TaskEnd) bool {
	if !p.guest {
		return false
	}

	// The guest has already reported a result, and has not delivered it in time. Without this, it could cancel each backup
	// with another report.
	if t.race == raceCollecting {
		return true
	}
	if !g.ownSites {
		return false
	}

	isCurrent := t.pilot == p.index && t.attempt == e.Attempt
	return !isCurrent && !e.Exit.OK()
}

// cancelBackup makes the attempt e of the guest p count again, if its result has arrived before that of the
// backup.
func (g *Guests) cancelBackup(p *pilot, e *wire.TaskEnd) {
	t := &g.tasks[e.Index]
	if t.state != taskAssigned {
		return
	}
	racesBackup := g.rival(t) == p && t.earlier == e.Attempt
	if !racesBackup {
		return
	}

	g.release(e.Index, nil)
	t.state = taskCollecting
	t.pilot = p.index
	t.attempt = e.Attempt
}

// succeeded records that an attempt of t has succeeded on p.
func (g *Guests) succeeded(p *pilot, t *task, took time.Duration, fx *Effects) {
	if p.guest {
		return
	}
	g.ownTook = max(mean(g.ownTook, took), 1)
	if guest := g.rival(t); guest != nil {
		g.dismiss(guest, fx)
	}
}

// dismiss requeues the tasks of a guest that was slower than a backup, and gives it no more.
func (g *Guests) dismiss(p *pilot, fx *Effects) {
	if p.excluded {
		return
	}
	p.excluded = true
	p.retire()
	g.lose(p)
	fx.Broken = append(fx.Broken, Broken{p.id, wire.Reason{Code: wire.ReasonGuestOverdue}})
}

// takeFreeLoss reports whether the loss of task i on p does not count against the task, and records the loss.
//
// Guests come and go, so any number of them may lose a task. A second loss at the same guest counts, because the task
// may be its cause, and would otherwise start for ever. See TestLossesAtGuests.
func (p *pilot) takeFreeLoss(i uint32, why wire.ExitReason) bool {
	isLoss := why == wire.ExitLost || why == wire.ExitLease
	if !p.guest || !isLoss {
		return false
	}
	if p.lostOnce[i] {
		return false
	}

	if p.lostOnce == nil {
		p.lostOnce = make(map[uint32]bool)
	}
	p.lostOnce[i] = true
	return true
}
