package world_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// isAtRisk reports whether the run's latest statement about the night says that a site's results may be lost.
func isAtRisk(run *world.Launch, s *world.Site) (atRisk bool) {
	for _, n := range world.Events[record.Noted](run) {
		if n.Code == record.NoteSiteContinues {
			atRisk = slices.Contains(n.AtRisk, s.Name)
		}
	}
	return atRisk
}

// The work finishes at night. The login node then restarts with an empty scratch directory.
func TestResultsSurviveRebootOfLoginNode(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 4}, "workers": {Workers: 2}} {
		for how, stayAway := range absences {
			t.Run(name+" "+how, func(t *testing.T) {
				runCostly(t, func(w *world.World) {
					das := w.Cluster("das", 2)
					job.Takes = 2 * minute
					run := w.Start(job)
					run.AwaitReady(das)
					run.AwaitStarts(2)
					w.Sleep(15 * second)
					w.Require(!isAtRisk(run, das), "the run reports a risk")

					time.AfterFunc(20*minute, das.Head.Wipe)
					stayAway(w, run, 25*minute)
					run.Succeeds()
					w.Require(run.Starts() == job.Tasks+job.Workers, "%d starts for %+v", run.Starts(), job)
					requireClean(w, run, das)
				})
			})
		}
	}
}

// The hub holds the results on the login node if the cluster has no usable shared directory. The run reports that risk,
// and all results arrive after the laptop has slept.
func TestClusterWithoutSharedDirectory(t *testing.T) {
	for name, story := range map[string]struct {
		key  string
		home world.Home
	}{
		"forbidden": {key: "shared = 'none'"},
		"read-only": {home: world.HomeReadOnly},
		"hidden":    {home: world.HomeHidden},
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2, story.key)
				das.SetHome(story.home)
				run := w.Start(world.Job{Tasks: 4, Takes: 2 * minute})
				run.AwaitReady(das)
				run.AwaitStarts(2)
				w.Sleep(15 * second)
				w.Require(isAtRisk(run, das), "the run reports no risk")

				w.CloseLaptop(10 * minute)
				run.Succeeds()
				w.Require(run.Starts() == 4, "%d starts for 4 tasks", run.Starts())
				requireClean(w, run, das)
			})
		})
	}
}

// A task is stopped at night, and its hub has the only checkpoint. The login node then restarts.
func TestCheckpointSurvivesRebootOfLoginNode(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 20 * minute, Checkpoint: true})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(1)

		var step int
		time.AfterFunc(10*minute, func() {
			go das.Occupy(10 * minute)
			sweep.Pilot(1).Machine().Wipe()
			das.Head.Wipe()
			step = das.Head.NewestStep()
		})
		w.CloseLaptop(15 * minute)
		w.Require(step > w.Laptop.NewestStep(), "the login node has no newer checkpoint than the laptop")

		w.Sleep(2 * minute)
		w.Require(w.Laptop.NewestStep() >= step, "the laptop has not got the checkpoint of step %d", step)
		sweep.Succeeds()
		requireClean(w, sweep, das)
	})
}

// After a restart of the login node, gc finds the results in the home directory. It removes them only if they are discarded.
func TestGCFindsResultsAfterReboot(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 2 * minute})
		sweep.AwaitReady(das)
		sweep.Launcher().Kill()
		w.Sleep(10 * minute)
		das.Head.Wipe()

		w.GC()
		w.Require(len(das.HeldRecords()) > 0, "gc has removed the results")
		sweep.Discard()
		requireClean(w, sweep, das)
	})
}

// The pilots of a cluster without a hub end while the launcher is away, after their programs have finished.
func TestResultsOutlivePilotsOfClusterWithoutHub(t *testing.T) {
	for signal, end := range signals {
		for name, job := range map[string]world.Job{"sweep": {Tasks: 2}, "workers": {Workers: 2}} {
			for how, stayAway := range absences {
				t.Run(signal+" "+name+" "+how, func(t *testing.T) {
					runLong(t, func(w *world.World) {
						das := w.Cluster("das", 2, noHub, "pilots = 2")
						job.Takes = minute
						run := w.Start(job)
						run.AwaitStarts(2)
						w.Sleep(15 * second)
						w.Require(len(das.Hubs()) == 0, "a hub runs although no results wait")

						for _, pilot := range das.Pilots() {
							time.AfterFunc(minute, func() { end(pilot) })
						}
						stayAway(w, run, 5*minute)
						run.Succeeds()
						w.Require(run.Starts() == 2, "two programs have started %d times", run.Starts())
						requireClean(w, run, das)
					})
				})
			}
		}
	}
}

// The user stops a sweep at a cluster without a hub, while the network is down. A rerun first attaches to it, and then
// repeats only the other task.
func TestRerunAtClusterWithoutHub(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 1, noHub)
		sweep := w.Start(world.Job{Tasks: 2, AtOnce: 1, Takes: minute})
		sweep.AwaitStarts(1)
		w.Sleep(15 * second)

		go w.Laptop.Disconnect(5 * minute)
		w.Sleep(minute)
		sweep.Pilot(1).Kill()
		sweep.Abort()
		sweep.Wait()

		sweep.Fetch()
		before := sweep.Starts()
		sweep.Rerun()
		sweep.Succeeds()
		w.Require(sweep.Starts() == before+1, "the rerun has started %d tasks", sweep.Starts()-before)
		requireClean(w, sweep, das)
	})
}

// The home directory is full for a part of the night. The hub holds the results on the login node meanwhile.
func TestHomeFillsAtNight(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 40, Takes: 2 * minute})
		sweep.AwaitReady(das)

		time.AfterFunc(3*minute, func() { das.SetHome(world.HomeFull) })
		time.AfterFunc(18*minute, func() { das.SetHome(world.HomeShared) })
		w.CloseLaptop(30 * minute)
		w.Require(das.RefusedWrites() > 0 && das.RefusedWrites() <= 4, "%d writes were refused", das.RefusedWrites())

		w.Sleep(minute)
		w.Require(isAtRisk(sweep, das), "the run reports no risk")
		sweep.Succeeds()
		w.Require(sweep.Starts() == 40, "%d starts for 40 tasks", sweep.Starts())
		requireClean(w, sweep, das)
	})
}

// A pilot without a hub seldom tries to write to a full home directory. It ends after there is room again.
func TestPilotWaitsForRoomInHome(t *testing.T) {
	// A pilot that is asked to end tries again at once.
	delays := map[string]time.Duration{"SIGTERM": second, "SIGKILL": 6 * minute}
	for signal, end := range signals {
		t.Run(signal, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				sweep := w.Start(world.Job{Tasks: 1, Takes: 2 * minute})
				sweep.AwaitReady(das)
				sweep.AwaitStarts(1)

				pilot := sweep.Pilot(1)
				das.SetHome(world.HomeFull)
				time.AfterFunc(10*second, das.AwaitHub().Kill)
				time.AfterFunc(30*minute, func() { das.SetHome(world.HomeShared) })
				time.AfterFunc(30*minute+delays[signal], func() { end(pilot) })
				w.CloseLaptop(40 * minute)
				w.Require(das.RefusedWrites() > 0 && das.RefusedWrites() <= 12, "%d writes were refused", das.RefusedWrites())

				sweep.Succeeds()
				w.Require(sweep.Starts() == 1, "the task has started %d times", sweep.Starts())
				requireClean(w, sweep, das)
			})
		})
	}
}

// The home directory hangs for a part of the night. The hub holds the results on the login node meanwhile, so that they
// outlive their pilot.
func TestHomeHangsAtNight(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 2 * minute})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(1)

		das.SetHome(world.HomeHangs)
		var held int
		time.AfterFunc(3*minute, func() { held = das.Head.OwnRecords() })
		time.AfterFunc(8*minute, func() { das.SetHome(world.HomeShared) })
		w.CloseLaptop(10 * minute)
		w.Require(held == 1, "the login node has %d results on its own disk", held)

		sweep.Succeeds()
		w.Require(sweep.Starts() == 1, "the task has started %d times", sweep.Starts())
		requireClean(w, sweep, das)
	})
}

// The only pilot of a cluster without a hub manages the job at night. Its worker finishes, and it drops the job long before
// its wall time ends.
func TestFinishedWorkerOfIdlePilot(t *testing.T) {
	for how, stayAway := range absences {
		t.Run(how, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1, noHub)
				run := w.Start(world.Job{Workers: 1, Takes: minute})
				run.AwaitStarts(1)
				w.Sleep(15 * second)

				stayAway(w, run, 150*second)
				run.Succeeds()
				w.Require(run.Starts() == 1, "the worker has started %d times", run.Starts())
				requireClean(w, run, das)
			})
		})
	}
}

// The home directory of a cluster without a hub is full from the start. The run warns at once, and still succeeds.
func TestFullHomeAtClusterWithoutHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, noHub)
		das.SetHome(world.HomeFull)
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
		sweep.AwaitStarts(1)
		w.Sleep(5 * second)
		w.Require(sweep.Warned(record.WarnResultsAtRisk), "the warnings are %v", sweep.Warnings())
		sweep.Succeeds()
		requireClean(w, sweep, das)
	})
}

// That directory fills up at night. The run has said what that would mean, and the pilot starts no task after the first
// refusal. Only the results that had no room run again.
func TestHomeFillsAtClusterWithoutHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, noHub, "walltime = '8m'", "pilots = 1")
		sweep := w.Start(world.Job{Tasks: 6, Takes: minute})
		sweep.AwaitStarts(1)
		w.Sleep(15 * second)
		needsRoom := func(n record.Noted) bool { return n.Code == record.NoteNeedsRoom }
		w.Require(slices.ContainsFunc(world.Events[record.Noted](sweep), needsRoom), "the run has not said that results need room")

		var starts int
		time.AfterFunc(75*second, func() { das.SetHome(world.HomeFull) })
		time.AfterFunc(9*minute, func() { starts = sweep.Starts() })
		w.CloseLaptop(10 * minute)
		w.Require(starts == 3, "%d tasks have started at night", starts)

		sweep.Succeeds()
		w.Require(sweep.Starts() == 8, "%d starts for 6 tasks, want two more", sweep.Starts())
	})
}

// The pilots of a cluster without a hub finish their work and end at night. In the morning the launcher learns of their end
// before it has started the hub that delivers the results.
func TestWorkersAwaitCollector(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 2}, "workers": {Workers: 2}} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2, noHub, "pilots = 2", "walltime = '8m'")
				das.SlowDown(world.Slowness{Login: 700 * time.Millisecond})
				job.Takes = minute
				run := w.Start(job)
				run.AwaitStarts(2)
				w.Sleep(second)

				go w.Laptop.Disconnect(10*minute + 40*second)
				w.CloseLaptop(10 * minute)
				run.Succeeds()
				w.Require(run.Starts() == 2, "two programs have started %d times", run.Starts())
			})
		})
	}
}

// Two workers reach their wall time a moment apart. The launcher downloads the second one's files from its pilot, and the
// search for the first one's then finds them again. They count once, and not as an attempt that has saved nothing new.
func TestStoppedAttemptCountsOnce(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2, noHub, "walltime = '8m'")
		das.SlowDown(world.Slowness{Login: second / 4, Scheduler: 1350 * time.Millisecond})
		run := w.Start(world.Job{Workers: 2, Takes: 15 * minute, Checkpoint: true})
		run.AwaitStarts(2)
		w.Sleep(second)

		w.CloseLaptop(9 * minute) // the next pilots are submitted one after the other
		run.Succeeds()
	})
}
