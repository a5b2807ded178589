package sweep

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A guest may be hostile, and its sandbox may lack something that a task needs. As long as the user's own
// sites can run the sweep, a guest can therefore neither fail a task nor keep it forever:
//
//   - A task that fails at a guest, or that has been started many times, is reserved for the user's sites.
//   - A task that a guest has had for too long is overdue. A pilot of the user starts a backup of it, and
//     the guest's attempt continues. The first result counts.
//   - If a backup wins, the guest gets no more tasks.
const (
	maxGuestAttempts = 5 // a task that has had this many attempts is reserved

	// A task is overdue after overdueTime plus overdueFactor times the average duration at the user's sites.
	overdueTime   = time.Minute
	overdueFactor = 10
	overdueCheck  = time.Second // minimum interval between searches for overdue tasks
)

// guestState is the part of a [Dispatcher] that protects the sweep from guests.
type guestState struct {
	ownSites   bool          // see [Dispatcher.SetOwnSites]
	ownTook    time.Duration // average duration of a successful task at the user's sites; 0 until there is one
	guestSlots int           // total slots of all guests

	reserved  pending  // waiting tasks that are reserved for the user's sites; they are not in wait
	overdue   []uint32 // the overdue tasks that the latest search has found
	overdueAt time.Duration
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
func (d *Dispatcher) SetOwnSites(available bool) { d.ownSites = available }

// HasOwnSites returns the value that [Dispatcher.SetOwnSites] has recorded.
func (d *Dispatcher) HasOwnSites() bool { return d.ownSites }

// distrusts reports whether p is a guest whose tasks the user's own sites can take over.
func (d *Dispatcher) distrusts(p *pilot) bool { return p.guest && d.ownSites }

// WaitsForOwnSite reports whether some task needs a worker at the user's own sites.
func (d *Dispatcher) WaitsForOwnSite() bool {
	return d.checks.n > 0 || d.ownSites && d.reserved.n+len(d.overdue) > 0
}

// OnlyOwnTasksWait reports whether tasks need a worker, and guests may run none of them.
func (d *Dispatcher) OnlyOwnTasksWait() bool {
	return d.wait.n == 0 && (d.ownSites || d.reserved.n == 0) && d.WaitsForOwnSite()
}

// reserve requeues task i, whose attempt at a guest has no usable result, for the user's own sites.
func (d *Dispatcher) reserve(i uint32) {
	t := &d.tasks[i]
	d.queueOf(i).remove(i)
	t.reserved = true
	t.attempt = 0 // ignore further reports about the guest's attempt
	d.queue(i)
}

// seconds converts a time to the unit of task.since.
func seconds(t time.Duration) uint32 { return uint32(t / time.Second) }

// isOverdue reports whether a guest has taken too long to run task i, or to deliver its result.
func (d *Dispatcher) isOverdue(now time.Duration, i uint32) bool {
	t := &d.tasks[i]
	open := t.state == taskAssigned || t.state == taskCollecting && !t.failed()
	return open && d.pilots[t.pilot].guest && seconds(now)-t.since > seconds(overdueTime+overdueFactor*d.ownTook)
}

// findOverdue lists the overdue tasks. Until the duration of a task is known, waiting tasks have priority.
func (d *Dispatcher) findOverdue(now time.Duration) {
	if now < d.overdueAt {
		return
	}
	d.overdueAt = now + overdueCheck
	d.overdue = d.overdue[:0]
	if !d.ownSites || d.ownTook == 0 && d.wait.n > 0 {
		return
	}
	check := func(i uint32) {
		if d.isOverdue(now, i) {
			d.overdue = append(d.overdue, i)
		}
	}
	for _, p := range d.active {
		if !p.guest {
			continue
		}
		for _, i := range p.order {
			check(i)
		}
		for _, g := range p.gathers {
			for _, e := range g.bundle.Ended {
				check(e.Index)
			}
		}
	}
	slices.Sort(d.overdue)
	d.overdue = slices.Compact(d.overdue)
}

// queueBackups requeues up to n overdue tasks, which p is about to get. A host that may be broken gets none,
// because its failures would replace the results of honest guests.
func (d *Dispatcher) queueBackups(now time.Duration, p *pilot, n int) {
	if p.guest || len(p.host.failed) > 0 {
		return
	}
	for n > d.reserved.n+d.checks.n && len(d.overdue) > 0 {
		i := d.overdue[0]
		d.overdue = d.overdue[1:]
		if !d.isOverdue(now, i) {
			continue
		}
		t := &d.tasks[i]
		t.race = raceRunning
		if t.state == taskCollecting {
			t.race = raceCollecting
		}
		guest := d.pilots[t.pilot]
		guest.races = append(guest.races, i)
		d.release(i, nil)
		t.reserved = true
		d.queue(i)
		t.lost = true // the guest's attempt still counts if its result arrives first
	}
}

// rival returns the guest whose attempt competes with the running backup of t, or nil.
func (d *Dispatcher) rival(t *task) *pilot {
	if t.race == noRace || t.earlier == 0 || !d.pilots[t.owner].guest {
		return nil
	}
	return d.pilots[t.owner]
}

// isRacing reports whether p may be running a task that has a backup.
func (d *Dispatcher) isRacing(p *pilot) bool {
	p.races = slices.DeleteFunc(p.races, func(i uint32) bool {
		t := &d.tasks[i]
		return t.state != taskAssigned || d.rival(t) != p
	})
	return len(p.races) > 0
}

// ignores reports whether the end e of an attempt at p must not change its task t. Only a guest's success can
// displace another attempt, and only once.
func (d *Dispatcher) ignores(p *pilot, t *task, e *wire.TaskEnd) bool {
	if !p.guest {
		return false
	}
	current := t.pilot == p.index && t.attempt == e.Attempt
	return t.check || t.race == raceCollecting || d.ownSites && !current && !e.Exit.OK()
}

// cancelBackup makes the attempt e of the guest p count again, if its result has arrived before that of the
// backup.
func (d *Dispatcher) cancelBackup(p *pilot, e *wire.TaskEnd) {
	t := &d.tasks[e.Index]
	if t.state == taskAssigned && d.rival(t) == p && t.earlier == e.Attempt {
		d.release(e.Index, nil)
		t.state = taskCollecting
		t.pilot = p.index
		t.attempt = e.Attempt
	}
}

// dismissGuest requeues the tasks of a guest that was slower than a backup, and gives it no more.
func (d *Dispatcher) dismissGuest(p *pilot, fx *Effects) {
	if p.host.broken {
		return
	}
	p.host.broken = true
	d.lose(p)
	fx.Broken = append(fx.Broken, Broken{p.id, wire.Reason{Code: wire.ReasonGuestOverdue}})
}
