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
