package world_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// A worker is replaced and finishes without a launcher. Attach is then killed twice, before it has collected
// the results from the hub.
func TestAttachIsKilledAtOnce(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		go das.Occupy(minute)
		job := w.Start(world.Job{Workers: 2, Takes: minute})
		job.AwaitReady(das)
		job.Launcher().Kill()

		first := job.Pilot(1)
		w.Sleep(30 * second)
		first.Kill()
		job.AwaitFinishes(2)
		w.Sleep(minute)

		for range 2 {
			w.Require(job.Attach(), "the run cannot be taken over")
			w.Sleep(second / 2)
			job.Launcher().Kill()
			w.Sleep(2 * minute)
		}
		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
	})
}

// Attach collects the result of one worker, and is killed before it has renewed the hub's appointment. The hub does not
// start that worker again.
func TestAttachIsKilledAfterDownload(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		job := w.Start(world.Job{Workers: 2, Takes: 5 * minute})
		job.AwaitReady(das)
		first := job.Pilot(1)
		w.Sleep(10 * second)
		job.Launcher().Kill()

		w.Sleep(4 * minute)
		first.Kill()
		job.AwaitFinishes(1)
		w.Sleep(86 * second)

		w.Require(job.Attach(), "the run cannot be taken over")
		w.Sleep(3 * second / 2)
		job.Launcher().Kill()
		w.Sleep(minute)
		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
	})
}
