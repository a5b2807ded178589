package world_test

import (
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

const noShared = "shared = 'none'"

// The hub cannot store results for an hour. It replaces no pilot meanwhile, and continues when it has room again.
func TestFullHubSubmitsNoPilots(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, noShared, "walltime = '10m'")
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
		sweep.AwaitReady(das)
		w.Sleep(15 * second)

		das.Head.SetDiskFull(true)
		time.AfterFunc(30*minute, func() {
			requireJobs(w, das, 1)
			das.Head.SetDiskFull(false)
		})
		w.CloseLaptop(45 * minute)
		w.Require(sweep.Finishes() == 4, "%d runs of 2 tasks have finished, want 4", sweep.Finishes())
		sweep.Succeeds()
		w.Require(sweep.Warned(record.WarnHubFull) && sweep.Warned(record.WarnResultsLost), "the warnings are %v", sweep.Warnings())
	})
}

// Nobody takes a pilot's results. It starts no further tasks after the site's timeout, and continues in the morning.
func TestPilotStopsWhenNobodyTakesResults(t *testing.T) {
	faults := map[string]func(*world.Site){
		"full hub": func(das *world.Site) { das.Head.SetDiskFull(true) },
		"dead hub": func(das *world.Site) { das.AwaitHub().Kill() },
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				das := w.Cluster("das", 1, noShared, "node_timeout = '2m'")
				sweep := w.Start(world.Job{Tasks: 12, Takes: minute})
				sweep.AwaitReady(das)
				w.Sleep(15 * second)

				time.AfterFunc(2*minute, func() { fault(das) })
				w.CloseLaptop(15 * minute)
				das.Head.SetDiskFull(false)
				w.Require(sweep.Starts() <= 6, "%d tasks have started", sweep.Starts())
				sweep.Succeeds()
				w.Require(sweep.Starts() == 12, "%d starts for 12 tasks", sweep.Starts())
			})
		})
	}
}

// The hub dies at night. A pilot whose results it has stored leaves long before its wall time, and nothing runs again.
func TestPilotsLeaveWithoutHub(t *testing.T) {
	for name, keys := range map[string]string{"shared": "shared = '/shared'", "not shared": noShared} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2, keys, "node_timeout = '2m'")
				sweep := w.Start(world.Job{Tasks: 2, Takes: 30 * second})
				sweep.AwaitStarts(2)
				sweep.AwaitReady(das)
				w.Sleep(15 * second)

				time.AfterFunc(25*second, das.AwaitHub().Kill)
				w.CloseLaptop(6 * minute)
				requireJobs(w, das, 2)
				sweep.Succeeds()
				w.Require(sweep.Starts() == 2 && !sweep.Warned(record.WarnResultsLost), "%d starts, and the warnings %v", sweep.Starts(), sweep.Warnings())
			})
		})
	}
}

// A pilot leaves the queue after its hub has died.
func TestLatePilotLeavesWithoutHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, "shared = '/shared'")
		go das.Occupy(2 * minute)
		sweep := w.Start(world.Job{Tasks: 1, Takes: minute})
		sweep.AwaitReady(das)

		time.AfterFunc(15*second, das.AwaitHub().Kill)
		w.CloseLaptop(5 * minute)
		requireJobs(w, das, 1)
		sweep.Succeeds()
	})
}

// The hub dies while tasks wait, and its pilots cannot reach each other. Only one of them runs those tasks.
func TestSweepHasOneStandbyPilot(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 3, "node_timeout = '1m'")
		sweep := w.Start(world.Job{Tasks: 5, Takes: 3 * minute})
		sweep.AwaitStarts(3)
		sweep.AwaitReady(lab)
		w.Sleep(15 * second)

		time.AfterFunc(90*second, lab.AwaitHub().Kill)
		w.CloseLaptop(12 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 5, "%d starts for 5 tasks", sweep.Starts())
	})
}

// requireLoss requires one warning of lost results, with the given number.
func requireLoss(w *world.World, run *world.Launch, number string) {
	var texts []string
	for _, warning := range run.Warnings() {
		if warning.Code == record.WarnResultsLost {
			texts = append(texts, warning.Text)
		}
	}
	w.Require(len(texts) == 1 && strings.Contains(texts[0], number+" "), "the warnings of lost results are %q, want one with %s", texts, number)
}

// The work finishes at night, and the login node then restarts without its files.
func TestEmptiedLoginNodeIsReported(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 2, Takes: minute}, "workers": {Workers: 2, Takes: minute}} {
		for how, stayAway := range absences {
			t.Run(name+" "+how, func(t *testing.T) {
				runCostly(t, func(w *world.World) {
					das := w.Cluster("das", 2, noShared)
					run := w.Start(job)
					run.AwaitStarts(2)
					run.AwaitReady(das)
					w.Sleep(15 * second)

					time.AfterFunc(4*minute, das.Head.Wipe)
					stayAway(w, run, 5*minute)
					run.Succeeds()
					requireLoss(w, run, "2")
				})
			})
		}
	}
}

// The hub knows of a result that only its pilot has. That pilot's node fails just before the launcher returns.
func TestResultKnownToManagerIsReported(t *testing.T) {
	for name, job := range map[string]world.Job{"task": {Tasks: 1, Takes: minute}, "worker": {Takes: minute}} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2, noShared, "node_timeout = '2m'")
				run := w.Start(job)
				run.AwaitReady(das)
				node := run.Pilot(1).Machine()
				w.Sleep(15 * second)

				das.Head.SetDiskFull(true)
				time.AfterFunc(3*minute, node.Crash)
				w.CloseLaptop(3*minute + 10*second)
				das.Head.SetDiskFull(false)
				run.Succeeds()
				requireLoss(w, run, "1")
			})
		})
	}
}

// The hub's instance ends at night with the results.
func TestEndedInstanceIsReported(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*cloudtest.Price, "pilots = 1", "after = '1s'")
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
		sweep.AwaitStarts(1)
		sweep.AwaitReady(sky)
		w.Sleep(15 * second)

		time.AfterFunc(4*minute, sky.AwaitHub().Machine().Terminate)
		w.CloseLaptop(5 * minute)
		sweep.Succeeds()
		requireLoss(w, sweep, "2")
	})
}

// Three pilots in a row are killed while they run the same task. Nothing tells that from a task that kills them.
func TestTaskDiesWithThreePilots(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
		for n := 2; n <= 4; n++ {
			pilot := sweep.Pilot(n)
			w.Sleep(10 * second)
			pilot.Kill()
		}
		w.Require(sweep.Wait().Exit != 0, "the task was not blamed")
		sweep.Succeeds()
	})
}

// A pilot dismisses its worker while its hub is paused, because nobody takes its results. No manager takes over, so the
// launcher must learn from the pilot that the worker is gone.
func TestSweepContinuesAfterUnheardStall(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 4, AtOnce: 1, Takes: 37 * second})
		sweep.AwaitStarts(1)
		w.Sleep(70 * second)

		das.SetHome(world.HomeFull)
		das.AwaitHub().Pause(3 * minute)
		w.Require(sweep.Starts() == 3, "%d tasks have started before the hub has returned, want 3", sweep.Starts())
		sweep.Succeeds()
	})
}

// A transfer to a paused hub fails. That is no refusal of the shared directory, so the pilot continues with its tasks.
func TestPilotContinuesWhileHubIsPaused(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 4, AtOnce: 1, Takes: 37 * second})
		sweep.AwaitStarts(1)
		w.Sleep(70 * second)

		das.AwaitHub().Pause(3 * minute)
		w.Require(sweep.Finishes() == 4, "%d of 4 tasks have finished before the hub has returned", sweep.Finishes())
		sweep.Succeeds()
	})
}
