package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// A hub is killed after the pilots have handed their results to it and have left the cluster. The next hub
// delivers them.
func TestHubWithResultsIsKilled(t *testing.T) {
	jobs := map[string]world.Job{
		"sweep":       {Tasks: 4, Takes: minute},
		"workers":     {Workers: 2, Takes: minute},
		"at the site": {Tasks: 2, Takes: minute, OutAt: "das"},
	}
	requireNoRepeat := func(w *world.World, run *world.Launch) {
		before := run.Starts()
		run.Succeeds()
		w.Require(run.Starts() == before, "%d programs have run again", run.Starts()-before)
	}

	for name, job := range jobs {
		t.Run(name+" asleep", func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				run := w.Start(job)
				run.AwaitReady(das)

				time.AfterFunc(10*minute, das.AwaitHub().Kill)
				w.CloseLaptop(12 * minute)
				requireNoRepeat(w, run)
			})
		})

		t.Run(name+" attached", func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				run := w.Start(job)
				run.AwaitReady(das)

				run.Launcher().Kill()
				w.Sleep(10 * minute)
				das.AwaitHub().AskToExit()
				w.Sleep(10 * minute)
				w.Require(len(das.Hubs()) == 0, "the hub has ignored the signal")
				w.GC()

				w.Require(run.Attach(), "the run cannot be taken over")
				requireNoRepeat(w, run)
			})
		})
	}
}

// The launcher and the hub are killed while a program runs. Its pilot finds the new hub only when it next redials.
func TestAttachWaitsForPilotsOfKilledHub(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 6, Takes: 5 * minute}, "workers": {Workers: 6, Takes: 5 * minute}} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 8)
				run := w.Start(job)
				run.AwaitStarts(6)
				w.Sleep(10 * second)

				run.Launcher().Kill()
				das.AwaitHub().Kill()
				w.Sleep(2 * minute)
				w.Require(run.Attach(), "the run cannot be taken over")
				run.Succeeds()
			})
		})
	}
}
