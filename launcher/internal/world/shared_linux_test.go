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
				runLong(t, func(w *world.World) {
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

// A cluster without a usable shared directory works through the night, and the run says what is at risk.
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
	runLong(t, func(w *world.World) {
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
