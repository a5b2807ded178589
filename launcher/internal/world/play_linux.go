package world

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A user plays a generated scenario. After a run has stopped for an acceptable reason, the user follows Zorilla's
// advice: attach, and then rerun a sweep.
type user struct {
	Scenario
	w     *World
	sites map[SiteKind]*Site
	run   *Launch

	session *Session // nil unless the job's launcher is that of a session
	isDone  bool     // the results of an ended run have been collected, and nothing can be run again
}

// Play plays the scenario in a world.
func (s Scenario) Play(w *World) {
	w.Logf("%s", s)
	u := &user{Scenario: s, w: w, sites: s.build(w)}
	if s.Session {
		u.session = w.Up(2)
		u.run = u.session.Start(s.Job)
	} else {
		u.run = w.Start(s.Job)
	}
	w.expect(string(s.Start), FullNight, func() bool { return u.run.hasReached(s.Start) })

	go u.causeFaults()
	for _, e := range s.Actions {
		w.Sleep(e.After)
		if u.run.Ended() || u.isDone {
			break
		}
		u.act(e)
	}
	u.finish()
}

// hasReached reports whether the job has come to a moment, or has ended. The caller holds w.mu.
func (l *Launch) hasReached(m Moment) bool {
	switch {
	case m == AtCommand || l.result != nil:
		return true
	case m == AtProgram:
		return len(l.attempts()) > 0
	case m == AtRented && l.renting:
		return false
	}
	return len(l.ready) > 0
}

// build adds the scenario's sites to a world.
func (s Scenario) build(w *World) map[SiteKind]*Site {
	if s.Joined {
		w.JoinNetworks()
	}

	sites := make(map[SiteKind]*Site)
	for _, kind := range s.Sites {
		site := kind.add(w, s.Cap)
		sites[kind] = site
		if kind != Cloud && s.Slow != (Slowness{}) {
			site.SlowDown(s.Slow)
		}
		if kind.hasQueue() && s.Busy > 0 {
			go site.Occupy(s.Busy)
		}
	}
	if s.Spare != "" {
		sites[s.Spare] = s.Spare.add(w, s.Cap).Spare()
	}
	return sites
}

func (k SiteKind) add(w *World, maxCost iaas.Money) *Site {
	name := string(k)
	switch k {
	case OneHost:
		return w.Host(name, 2)
	case NoHub:
		return w.Host(name, 2, "hub = 'none'")
	case ManyHosts:
		return w.Hosts(name, 3)
	case Cluster:
		return w.Cluster(name, 3)
	case ShortQueue:
		return w.Cluster(name, 3, fmt.Sprintf("walltime = '%v'", shortWalltime))
	case BareQueue:
		return w.Cluster(name, 3, fmt.Sprintf("walltime = '%v'", shortWalltime), "hub = 'none'")
	}
	return w.Cloud(name, maxCost, "pilots = 2", "after = '30s'")
}

// causeFaults starts each fault at its time.
func (u *user) causeFaults() {
	for _, e := range u.Faults {
		u.w.Sleep(e.After)
		go e.apply(u.run, u.sites[e.Site])
	}
}

// apply causes a fault at a site, and returns when the fault is over.
func (e Event) apply(run *Launch, s *Site) {
	w := run.w
	pause := func(p *Process) { p.Pause(e.For) }

	switch e.Kind {
	case LaptopOffline:
		w.Laptop.Disconnect(e.For)
	case LauncherPaused:
		pause(run.Launcher())
	case HubPaused:
		choose(s.Hubs(), e.Which, pause)
	case PilotPaused:
		choose(s.Pilots(), e.Which, pause)
	case HostFrozen:
		choose(s.Machines(), e.Which, func(m *Machine) { m.Freeze(e.For) })
	case HostOffline:
		choose(s.Machines(), e.Which, func(m *Machine) { m.Disconnect(e.For) })
	case HeadCutOff:
		s.Head.Disconnect(e.For, s.Nodes...)
	case JobsSuspended:
		s.Suspend(e.For)
	case QueueBusy:
		s.Occupy(e.For)
	case QueueRefuses:
		// A scheduler that restarts has often ended a job too.
		if e.Which%2 == 0 {
			go choose(s.Pilots(), e.Which, (*Process).Preempt)
		}
		s.Refuse(e.For)
	case SyncFails:
		w.Laptop.FailSync(1 + e.Which)
	case SiteSyncFails:
		choose(s.Machines(), 0, func(m *Machine) { m.FailSync(1 + e.Which) })
	case HomeIsFull:
		s.SetHome(HomeFull)
		w.Sleep(e.For)
		s.SetHome(HomeShared)
	case WritesFail:
		run.HideOutput(e.For)

	case PilotKilled:
		e.onPilot(run, s, (*Process).Kill)
	case HubKilled:
		choose(s.Hubs(), e.Which, (*Process).Kill)
	case PilotTerminated:
		e.onPilot(run, s, (*Process).Terminate)
	case HubTerminated:
		choose(s.Hubs(), e.Which, (*Process).Terminate)
	case NodeFails:
		e.onPilot(run, s, e.failNode)
	case JobCancelled:
		e.onPilot(run, s, (*Process).Cancel)
	case JobPreempted:
		for range 1 + e.Which {
			e.onPilot(run, s, (*Process).Preempt)
			w.Sleep(e.For / 4)
		}
	}
}

// onPilot waits until a program has run at the site for a part of its time, and then calls f with a pilot that runs one.
func (e Event) onPilot(run *Launch, s *Site, f func(*Process)) {
	w := s.w
	var working []*Process
	hasProgram := func() bool {
		working = slices.DeleteFunc(s.alive(wire.RolePilot), func(p *Process) bool { return p.programs() == 0 })
		return len(working) > 0
	}

	if w.awaitFor(context.Background(), time.Hour, hasProgram) {
		w.Sleep(run.job.Takes / 10 * time.Duration(2+e.Which))
		w.locked(func() { hasProgram() })
		choose(working, e.Which, f)
	}
}

func (e Event) failNode(p *Process) {
	if p.Site().cloud != nil && e.Which%2 == 0 {
		p.machine.Reclaim()
	} else {
		p.machine.Crash()
	}
}

// choose calls f with one element of list, unless that is empty.
func choose[T any](list []T, which int, f func(T)) {
	if len(list) > 0 {
		f(list[which%len(list)])
	}
}

// act performs an action, and returns when the user is back at a run that has a launcher, or is done.
func (u *user) act(e Event) {
	w := u.w
	run := u.run
	switch e.Kind {
	case PlainGC:
		w.GC()
	case TasksCancelled:
		run.Cancel(e.cancelRequest(u.Job)) //nolint:errcheck // a fault may keep the launcher from answering
	case LimitChanged, SiteAdded, SiteDropped, PilotsChanged:
		run.Update(u.updateOf(e)) //nolint:errcheck // the run may refuse, or a fault may keep its launcher from answering
	case LaptopSleeps:
		if e.Late > 0 {
			go w.Laptop.Disconnect(e.For + e.Late)
		}
		w.CloseLaptop(e.For)

	case Interrupted:
		run.Interrupt()
		if e.Which%3 == 0 {
			w.Sleep(time.Duration(e.Which) * time.Second)
			run.InterruptAgain()
		}
		if run.Wait().Exit != run.successStatus() {
			u.resume(e.Which%2 == 0)
		}
	case LauncherKilled, ShutDown:
		if e.Kind == ShutDown {
			run.Terminate(time.Duration(e.Which*e.Which) * time.Second)
		} else {
			run.Launcher().Kill()
		}
		u.session = nil
		if e.Late > 0 {
			go w.Laptop.Disconnect(e.For + e.Late)
		}
		w.Sleep(e.For)
		if !run.hasSucceeded() {
			u.resume(e.Which%2 == 0)
		}
	}
}

// resume continues a job whose launcher is gone, or whose run has ended without success.
func (u *user) resume(afterGC bool) {
	w := u.w
	run := u.run
	u.endSession()
	w.expect("the output directory", maxDuration, func() bool { return !run.isHidden }) // attach would refuse to start
	if afterGC {
		w.GC()
	}
	if run.ID() == "" { // the session's launcher was killed before it had accepted the job
		u.isDone = true
		return
	}

	if !record.AwaitsDownload(run.record()) && run.Attach() {
		return
	}

	// The run has ended. If a site does not answer, attach tells the user to try again. The last try stands for the
	// download with which the command rerun begins.
	for tries := 0; tries < 3 && run.Attach(); tries++ {
		if run.Wait().Exit == run.successStatus() {
			return
		}
		w.awaitRepairs()
	}
	run.CheckDelivered()

	if u.Job.Tasks > 0 && run.hasTasksLeft() {
		run.Rerun()
	} else {
		u.isDone = true
	}
}

// hasTasksLeft reports whether the sweep has an unfinished task, or no readable state.
func (l *Launch) hasTasksLeft() bool {
	request, err := workload.ReadSweep(l.record())
	if err != nil {
		return true
	}
	table, err := results.ReadTable(l.record().Header.Out, request.Spec.Earlier.Sweep)
	if err != nil {
		return true
	}
	defer table.Close()
	return table.Unfinished() > 0
}

func (u *user) endSession() {
	if u.session != nil {
		u.session.Down()
		u.session = nil
	}
}

// finish waits until the job has succeeded, and resumes it after each acceptable failure.
func (u *user) finish() {
	const maxResumptions = 4
	for range maxResumptions {
		if u.isDone {
			return
		}
		if r := u.run.Wait(); r.Exit == 0 || !u.accepts(r.Exit) {
			break
		}

		u.w.awaitRepairs()
		if c := u.w.cloud(); c != nil {
			u.w.locked(func() { c.maxCost *= 2 })
		}
		u.resume(false)
	}

	if !u.isDone {
		u.run.Succeeds()
		u.endSession()
	}
}

// accepts reports whether the guide allows the job's last command to end with a status other than 0.
func (u *user) accepts(status int) (ok bool) {
	if status != record.ExitSites {
		return false
	}

	u.w.locked(func() {
		sky := u.sites[Cloud]
		mayHaveOnlyCloud := len(u.Sites) == 1 || len(u.run.dropped) > 0
		needsInstances := mayHaveOnlyCloud && sky != nil && sky.cloud.mayLackInstances()

		// Results that cannot be written remain at their site.
		diskHasFailed := !u.w.history.diskFailed.Before(u.run.launcher.started)

		ok = needsInstances || diskHasFailed || u.run.startedDuringFault
	})
	return ok
}

// mayLackInstances reports whether a run may have ended for lack of instances. The cap may be too small or used up, and
// attach replaces none. The caller holds w.mu.
func (c *cloud) mayLackInstances() bool {
	hasEnded := func(in *instance) bool { return !in.ended.IsZero() }
	return len(c.instances) == 0 || slices.ContainsFunc(c.instances, hasEnded)
}
