package world_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// The user opens the laptop, sees no progress, and presses Ctrl-C. No cleanup removes the results of the night, whenever
// the network returns. Attach downloads them, and starts nothing.
func TestInterruptBeforeNetworkIsBack(t *testing.T) {
	cluster := func(w *world.World) *world.Site { return w.Cluster("das", 2) }
	host := func(w *world.World) *world.Site { return w.Host("lab", 2) }
	cloud := func(w *world.World) *world.Site { return w.Cloud("sky", 20*iaas.Dollar) }
	sweep := world.Job{Tasks: 12, AtOnce: 2, Takes: minute}
	gang := world.Job{Workers: 2, Takes: minute}

	const duringCleanup, afterCleanup = 11 * second, 5 * minute
	for name, tt := range map[string]struct {
		site    func(*world.World) *world.Site
		job     world.Job
		offline time.Duration
		run     func(*testing.T, func(*world.World))
	}{
		"sweep, back during the cleanup":          {cluster, sweep, duringCleanup, runLong},
		"sweep, back after the cleanup":           {cluster, sweep, afterCleanup, runLong},
		"gang on a host, back during the cleanup": {host, gang, duringCleanup, runLong},
		"gang on a host, back after the cleanup":  {host, gang, afterCleanup, runCostly},
		"cloud, back during the cleanup":          {cloud, sweep, duringCleanup, runCostly},
		"cloud, back after the cleanup":           {cloud, gang, afterCleanup, runCostly},
	} {
		t.Run(name, func(t *testing.T) {
			tt.run(t, func(w *world.World) {
				site := tt.site(w)
				l := w.Start(tt.job)
				l.AwaitReady(site)
				l.AwaitStarts(2)

				go w.Laptop.Disconnect(150*second + tt.offline)
				w.CloseLaptop(150 * second)
				w.Sleep(3 * second)
				l.Interrupt()
				l.Wait()

				w.Sleep(tt.offline)
				w.GC()
				w.Sleep(minute)
				starts := l.Starts()
				l.Fetch()
				w.Require(l.Starts() == starts, "attach has started %d programs", l.Starts()-starts)
				w.Require(!l.Attach(), "the run is still attachable")
				requireClean(w, l, site)
			})
		})
	}
}

// The user presses Ctrl-C before the network is back, and only the hub has the newest checkpoint. No cleanup removes it,
// whenever the network returns. Attach downloads it, and a rerun continues from it.
func TestInterruptKeepsCheckpoint(t *testing.T) {
	cluster := func(w *world.World) *world.Site { return w.Cluster("das", 1) }
	host := func(w *world.World) *world.Site { return w.Host("lab", 1) }
	sweep := world.Job{Tasks: 1, Takes: 10 * minute, Checkpoint: true}
	cloud := func(w *world.World) *world.Site { return w.Cloud("sky", 20*iaas.Dollar, "pilots = 1") }
	single := world.Job{Takes: 10 * minute, Checkpoint: true}

	const duringCleanup, afterCleanup = 72 * second, 5 * minute
	for name, tt := range map[string]struct {
		site    func(*world.World) *world.Site
		job     world.Job
		offline time.Duration
		run     func(*testing.T, func(*world.World))
	}{
		"sweep, back during the cleanup":         {cluster, sweep, duringCleanup, runLong},
		"sweep, back after the cleanup":          {cluster, sweep, afterCleanup, runLong},
		"job on a host, back during the cleanup": {host, single, duringCleanup, runCostly},
		"job on a host, back after the cleanup":  {host, single, afterCleanup, runCostly},
		"job at a cloud":                         {cloud, single, afterCleanup, runCostly},
	} {
		t.Run(name, func(t *testing.T) {
			tt.run(t, func(w *world.World) {
				site := tt.site(w)
				l := w.Start(tt.job)
				l.AwaitReady(site)
				l.AwaitStarts(1)

				head := site.AwaitHub().Machine()
				go w.Laptop.Disconnect(150*second + tt.offline)
				w.CloseLaptop(150 * second)
				atSite := head.NewestStep()
				w.Sleep(3 * second)
				l.Interrupt()
				l.Wait()
				w.Require(l.DeliveredStep() < atSite, "the laptop already has step %d", atSite)
				w.Require(l.Warned(record.WarnCheckpointLost), "the run has not mentioned the checkpoint")

				w.Sleep(tt.offline)
				w.GC()
				l.Fetch()
				w.Require(l.DeliveredStep() >= atSite, "attach has delivered step %d, want at least %d", l.DeliveredStep(), atSite)
				w.Require(!l.Attach(), "the run is still attachable")
				requireClean(w, l, site)

				if tt.job.Tasks > 0 {
					l.Rerun()
					l.AwaitStarts(2) // the world checks its step
					l.Abort()
					l.Wait()
				}
			})
		})
	}
}

// The user reruns a stopped sweep before downloading its checkpoint from the hub, and the rerun gets further.
func TestAttachKeepsCheckpointOfRerun(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		l := w.Start(world.Job{Tasks: 1, Takes: 20 * minute, Checkpoint: true})
		l.AwaitReady(das)
		l.AwaitStarts(1)

		go w.Laptop.Disconnect(5 * minute)
		w.Sleep(3 * second)
		l.Interrupt()
		l.Wait()
		w.Sleep(5 * minute)
		w.GC() // it stops the task, which the Ctrl-C has not reached
		first := l.ID()

		l.Rerun()
		l.AwaitStarts(2)
		w.Sleep(15 * minute)
		l.Interrupt()
		l.Wait()
		ofRerun := l.DeliveredStep()

		w.Require(l.AttachTo(first), "the first run cannot be taken over")
		l.Wait()
		w.Require(l.DeliveredStep() == ofRerun, "attach has replaced step %d by step %d", ofRerun, l.DeliveredStep())
		requireClean(w, l, das)
	})
}

// The hub also holds a result when gc ends it. It still has the time to keep the checkpoint of the next task.
func TestGCKeepsResultAndCheckpoint(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 4 * minute, Checkpoint: true})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(1)

		go w.Laptop.Disconnect(5 * minute)
		w.Sleep(3 * second)
		sweep.Interrupt()
		sweep.Wait()
		sweep.AwaitFinishes(1)
		w.Sleep(150 * second)

		w.GC()
		sweep.Fetch()
		w.Require(sweep.DeliveredStep() > 0, "the output directory has no checkpoint")
		requireClean(w, sweep, das)
	})
}

// The network returns a few seconds after Ctrl-C, while the newest checkpoint of a task is at the hub.
func TestNetworkReturnsAfterInterrupt(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		go das.Occupy(minute)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 4 * minute, Checkpoint: true})
		sweep.AwaitReady(das)
		w.CloseLaptop(4 * minute)
		go w.Laptop.Disconnect(11 * second)
		w.Sleep(3 * second)

		sweep.Interrupt()
		sweep.Wait()
		sweep.Fetch()
		w.Require(sweep.DeliveredStep() > 0, "the output directory has no checkpoint")
		sweep.Rerun()
		sweep.Succeeds()
	})
}

// A job with checkpoints that is stopped in contact with its site leaves none there.
func TestInterruptLeavesNoCheckpoint(t *testing.T) {
	for name, stop := range map[string]func(*world.Launch){"once": (*world.Launch).Interrupt, "twice": (*world.Launch).Abort} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				sweep := w.Start(world.Job{Tasks: 1, Takes: 10 * minute, Checkpoint: true})
				sweep.AwaitStarts(1)
				w.Sleep(65 * second)
				w.Require(das.Head.StoresCheckpoint(), "the hub has no checkpoint")
				stop(sweep)

				r := sweep.Wait()
				w.Require(!r.Resumable && !sweep.Warned(record.WarnCheckpointLost), "the run is attachable, or has warned")
				requireClean(w, sweep, das)
			})
		})
	}
}

// A run that is stopped in contact with its site leaves nothing to attach.
func TestInterruptLeavesNoResults(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 4, Takes: 20 * second})
		sweep.AwaitFinishes(2)
		sweep.Interrupt()

		r := sweep.Wait()
		w.Require(r.Exit == record.ExitInterrupted && !r.Resumable, "got status %d; attachable: %v", r.Exit, r.Resumable)
		requireClean(w, sweep, das)
	})
}

// At night the results go to the output directory at a cluster, and the pilot leaves. In the morning the laptop cannot
// sync its record of them. The user follows the advice.
func TestSyncFailsAfterNightWithOutputAtSite(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: minute, OutAt: "das"})
		sweep.AwaitReady(das)

		w.Laptop.FailSync(1)
		w.CloseLaptop(3 * minute)
		sweep.Wait()
		sweep.Fetch()
		sweep.Succeeds()
	})
}

// The user stops a sweep while the laptop is offline, so the hub starts another task. A later cleanup stops that task,
// and the rerun repeats it.
func TestTaskStartsAfterInterrupt(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 4 * minute})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(1)
		w.Sleep(minute)

		go w.Laptop.Disconnect(4 * minute)
		w.Sleep(second)
		sweep.Interrupt()
		sweep.Wait()
		sweep.AwaitStarts(2)
		w.Sleep(70 * second)
		w.GC()
		sweep.Fetch()
		r := sweep.Wait()
		w.Require(r.Exit == record.ExitInterrupted, "attach has ended with status %d", r.Exit)
		sweep.Rerun()
		sweep.Succeeds()
	})
}

// The hub on an instance delivers its results before attach asks for them. Attach does not report them as expired.
func TestResultsArriveBeforeSearch(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar)
		sweep := w.Start(world.Job{Tasks: 8, AtOnce: 1, Takes: minute})
		sweep.AwaitReady(sky)
		sweep.AwaitStarts(1)

		go w.Laptop.Disconnect(4 * minute)
		w.CloseLaptop(90 * second)
		sweep.Interrupt()
		sweep.Wait()
		w.Sleep(90 * second)

		w.GC()
		sweep.Fetch()
		r := sweep.Wait()
		w.Require(r.Exit != record.ExitSites, "attach has failed: %v", r.Err)
	})
}

// The user presses Ctrl-C before the network is back, and then kills the command during its cleanup. A later gc leaves
// the instance that has the results of the night.
func TestGCAfterKilledCleanup(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar)
		sweep := w.Start(world.Job{Tasks: 8, AtOnce: 1, Takes: minute})
		sweep.AwaitReady(sky)
		sweep.AwaitStarts(1)

		go w.Laptop.Disconnect(3 * minute)
		w.CloseLaptop(90 * second)
		sweep.Abort()
		w.Sleep(5 * second)
		sweep.Launcher().Kill()
		w.Sleep(2 * minute)

		w.GC()
		sweep.Fetch()
		requireClean(w, sweep, sky)
	})
}

// A job of a session is stopped before the network is back. The session does not release the idle instance that has
// its results.
func TestSessionKeepsInstanceWithResults(t *testing.T) {
	runCostly(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar)
		session := w.Up(1)
		sweep := session.Start(world.Job{Tasks: 8, AtOnce: 1, Takes: minute})
		sweep.AwaitReady(sky)
		sweep.AwaitStarts(1)

		go w.Laptop.Disconnect(3 * minute)
		w.CloseLaptop(90 * second)
		sweep.Interrupt()
		w.Require(sweep.Wait().Resumable, "the job does not say that its site may have results")
		w.Sleep(20 * minute)

		session.Down()
		sweep.Fetch()
		requireClean(w, sweep, sky)
	})
}

// In the morning the laptop cannot store a result from the hub's instance. The sweep continues at another site, and
// no longer needs the instance.
func TestRunKeepsInstanceWithRetainedResult(t *testing.T) {
	for _, hubSyncFails := range []bool{false, true} {
		t.Run(fmt.Sprint("hubSyncFails=", hubSyncFails), func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				lab := w.Host("lab", 1)
				sky := w.Cloud("sky", 20*iaas.Dollar, "after = '15s'")
				sweep := w.Start(world.Job{Tasks: 2, Takes: minute, FirstTakes: 15 * minute})
				sweep.AwaitRented()
				sweep.AwaitReady(lab, sky)
				sweep.AwaitStarts(2)

				if hubSyncFails {
					head := sky.AwaitHub().Machine()
					time.AfterFunc(115*second, func() { head.FailSync(1) }) // the hub has stored the result by then
				}
				w.Laptop.FailSync(1)
				w.CloseLaptop(2 * minute)
				sweep.Wait()
				sweep.Fetch()
				sweep.Succeeds()
				w.Require(sweep.Starts() == 2, "%d tasks have started", sweep.Starts())
			})
		})
	}
}

// The laptop wakes just when a pilot copies a result to its hub, and the job ends before the hub reports that copy. It must
// not count as an undelivered result of the session's stopped job.
func TestSessionReleasesLateCopy(t *testing.T) {
	const takes = 2 * second
	for _, stays := range []time.Duration{5 * second, 2 * minute} {
		t.Run(fmt.Sprint("down after ", stays), func(t *testing.T) {
			world.Run(t, func(w *world.World) {
				lab := w.Host("lab", 1)
				session := w.Up(1)
				stopped := session.Start(world.Job{Workers: 1, Takes: time.Hour})
				stopped.AwaitStarts(1)
				w.Sleep(5 * second)
				stopped.Interrupt()
				stopped.Wait()

				l := session.Start(world.Job{Workers: 1, Takes: takes})
				l.AwaitStarts(1)
				w.CloseLaptop(takes + job.HandoverDelay)
				l.Succeeds()

				w.Sleep(stays)
				session.Down()
				requireClean(w, l, lab)
			})
		})
	}
}

// The user presses Ctrl-C and closes the laptop, so the pilot copies the stopped worker's result to its hub. The launcher
// later downloads that result from the pilot. The copy must not count as an undelivered result.
func TestStoppedJobReleasesCopy(t *testing.T) {
	stopAndSleep := func(w *world.World, l *world.Launch) {
		pilot := l.Pilot(1)
		w.Sleep(5 * second)
		go pilot.Pause(2 * second) // the worker ends after the laptop is closed
		w.Sleep(second)
		l.Interrupt()
		w.Sleep(second / 2)
		w.CloseLaptop(2 * job.HandoverDelay)
		l.Wait()
	}

	t.Run("run", func(t *testing.T) {
		world.Run(t, func(w *world.World) {
			w.Host("lab", 1)
			l := w.Start(world.Job{Workers: 1, Takes: time.Hour})
			stopAndSleep(w, l)
			l.LeavesNothing()
		})
	})
	t.Run("session", func(t *testing.T) {
		world.Run(t, func(w *world.World) {
			lab := w.Host("lab", 1)
			session := w.Up(1)
			l := session.Start(world.Job{Workers: 1, Takes: time.Hour})
			stopAndSleep(w, l)
			session.Down()
			requireClean(w, l, lab)
		})
	})
}

// A hub restarts a worker at night. The user presses Ctrl-C when the launcher has heard only of the first attempt. The
// release of that attempt must spare the result of the second.
func TestReleaseSparesUnknownAttempt(t *testing.T) {
	const night = 10*minute + 50*second
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 2, "walltime = '8m'")
		session := w.Up(1)
		l := session.Start(world.Job{Workers: 1, Takes: 10 * minute, Checkpoint: true})
		l.AwaitStarts(1)
		l.AwaitReady(das)
		w.Sleep(10 * second)

		morning := w.Elapsed() + night
		go func() {
			l.AwaitFinishes(1)
			l.Pilot(2).Pause(morning - w.Elapsed() + 4*second)
		}()
		w.CloseLaptop(night)
		w.Sleep(second)
		l.Interrupt()
		l.Wait()

		w.Sleep(3 * minute)
		w.Require(len(das.HeldRecords()) > 0, "the hub has removed the result")
		session.Down()
		l.Fetch()
	})
}

// The user presses Ctrl-C before the network is back. The launcher then hears that a worker's pilot has left, before the
// hub reports its copy of the result.
func TestWorkerIsLostDuringStop(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar, "pilots = 2")
		gang := w.Start(world.Job{Workers: 2, Takes: minute})
		gang.AwaitRented()
		gang.AwaitReady(sky)
		w.Sleep(10 * second)

		go w.Laptop.Disconnect(6 * minute)
		w.CloseLaptop(5 * minute)
		w.Sleep(30 * second)
		gang.Interrupt()
		gang.Wait()

		w.GC()
		gang.Fetch()
		requireClean(w, gang, sky)
	})
}

// The hub dies at night, so only the pilot has the later results. The user presses Ctrl-C twice before the pilot has
// reported them.
func TestStopBeforePilotJoinsNewHub(t *testing.T) {
	cloud := func(w *world.World) *world.Site { return w.Cloud("sky", 20*iaas.Dollar, "pilots = 1") }
	cluster := func(w *world.World) *world.Site { return w.Cluster("das", 1) }

	for name, tt := range map[string]struct {
		site  func(*world.World) *world.Site
		awake time.Duration
		run   func(*testing.T, func(*world.World))
	}{
		"cloud, dead hub":  {cloud, 100 * time.Millisecond, runCostly},
		"cloud, new hub":   {cloud, 1500 * time.Millisecond, runLong},
		"cluster, new hub": {cluster, 2 * second, runCostly},
	} {
		t.Run(name, func(t *testing.T) {
			tt.run(t, func(w *world.World) {
				s := tt.site(w)
				sweep := w.Start(world.Job{Tasks: 2, AtOnce: 1, Takes: minute})
				sweep.AwaitStarts(1)
				sweep.AwaitReady(s)
				w.Sleep(10 * second)

				time.AfterFunc(20*second, s.AwaitHub().Kill)
				w.CloseLaptop(2 * minute)
				w.Sleep(tt.awake)
				sweep.Abort()
				sweep.Wait()

				w.GC()
				sweep.Fetch()
				requireClean(w, sweep, s)
			})
		})
	}
}

// The run was stopped while the network was down, and its hub had died. Attach starts a new hub, and the pilot needs
// several seconds to find it.
func TestAttachAwaitsPilotOfDeadHub(t *testing.T) {
	for _, delay := range []time.Duration{0, 5 * second} { // one of them is long before the pilot's next try
		t.Run(delay.String(), func(t *testing.T) {
			runLong(t, func(w *world.World) {
				lab := w.Host("lab", 2)
				sweep := w.Start(world.Job{Tasks: 2, Takes: minute, OutAt: "lab"})
				sweep.AwaitReady(lab)
				w.Sleep(10 * second)

				time.AfterFunc(20*second, lab.AwaitHub().Kill)
				go w.Laptop.Disconnect(4 * minute)
				w.CloseLaptop(2 * minute)
				sweep.Abort()
				sweep.Wait()

				w.Sleep(2*minute + delay)
				sweep.Fetch()
				requireClean(w, sweep, lab)
			})
		})
	}
}

// The run was stopped while one site was unreachable, and has cleaned up the site with its output directory.
func TestAttachDeliversToCleanSite(t *testing.T) {
	world.Run(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		solo := w.Host("solo", 1)
		w.Host("other", 1).Spare() // the command then names both sites, and does not run only at lab
		sweep := w.Start(world.Job{Tasks: 2, Takes: 20 * second, OutAt: "lab"})
		sweep.AwaitReady(lab, solo)

		go solo.Nodes[0].Disconnect(3 * minute)
		w.Sleep(40 * second)
		sweep.Abort()
		sweep.Wait()
		w.Require(len(sweep.Leftovers(lab)) == 0, "lab still has %v", sweep.Leftovers(lab))

		w.Sleep(3 * minute)
		earlier := len(world.Events[record.SiteChanged](sweep))
		sweep.Fetch()
		for _, e := range world.Events[record.SiteChanged](sweep)[earlier:] {
			w.Require(e.Site != lab.Name || e.Wanted == 0, "lab gets pilots, although it needs only a hub: %+v", e)
		}
		w.Require(sweep.Starts() == 2, "%d starts, want 2", sweep.Starts())
		requireClean(w, sweep, solo)
		requireClean(w, sweep, lab)
	})
}

// The hub has died, so a result ends with the lifetime of its instance. The pilot on the other instance repeats the task.
func TestTaskIsRepeatedAfterEndOfInstance(t *testing.T) {
	runCostly(t, func(w *world.World) {
		sky := w.Cloud("sky", 200*iaas.Dollar, "pilots = 2", "node_timeout = '2m'")
		shortenLifetime := func(s *workload.Spec) { s.Walltime = 5 * minute } // except that of the hub's instance
		sweep := w.Start(world.Job{Tasks: 2, Takes: 2 * minute, Edit: shortenLifetime})
		sweep.AwaitRented()
		sweep.AwaitStarts(2)
		sweep.AwaitReady(sky)
		w.Sleep(15 * second)

		time.AfterFunc(minute, sky.AwaitHub().Kill)
		w.CloseLaptop(30 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 3, "%d starts, want 3", sweep.Starts())
	})
}
