package world_test

import (
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Four instances start while a cluster is full. When its two nodes become free, two instances end, and no task is lost.
func TestBurst(t *testing.T) {
	run(t, func(w *world.World) {
		das, sky := w.Cluster("das", 2), w.Cloud("sky", 200*iaas.Dollar, "after = '20s'")
		go das.Occupy(90 * second)
		sweep := w.Start(world.Job{Tasks: 24, AtOnce: 4, Takes: 30 * second})
		w.Sleep(19 * second)
		w.Require(sky.Rented() == 0, "an instance has started before the site's delay had passed")

		w.Sleep(minute)
		w.Require(len(sky.Pilots()) == 4, "%d pilots run on instances while the cluster is full", len(sky.Pilots()))
		sweep.AwaitFinishes(18)
		w.Require(len(sky.Machines()) == 2, "%d instances run beside the cluster's two nodes", len(sky.Machines()))

		sweep.Succeeds()
		w.Require(sky.Rented() == 4 && sweep.StartsAt(das) > 0, "%d instances, and %d tasks at the cluster", sky.Rented(), sweep.StartsAt(das))
		w.Require(len(sweep.Warnings())+len(world.Events[record.TasksRequeued](sweep)) == 0, "the run has reported trouble")
		requireClean(w, sweep, das, sky)
	})
}

// The first worker starts within five seconds of the boot of its instance, which takes 30 s.
func TestFirstWorkerOnInstance(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Cloud("sky", 20*iaas.Dollar, "after = '5s'")
		job := w.Start(world.Job{Takes: second})
		job.AwaitStarts(1)
		w.Require(w.Elapsed() >= 35*second && w.Elapsed() <= 40*second, "the worker has started after %v", w.Elapsed())
		job.Succeeds()
	})
}

// A worker is stopped before the lifetime of its instance ends, and continues on a second instance.
func TestLifetimeDrains(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar, "lifetime = '10m'")
		job := w.Start(world.Job{Takes: 12 * minute, Checkpoint: true})
		job.Succeeds()

		drained := slices.ContainsFunc(world.Events[record.WorkerChanged](job), func(c record.WorkerChanged) bool { return c.Code == wire.ReasonWalltime })
		w.Require(drained, "the worker was not stopped in time")
		w.Require(sky.Rented() == 2, "%d instances have started", sky.Rented())
		requireClean(w, job, sky)
	})
}

// The instance with the hub is lost. The hub moves, and the worker on the other instance continues.
func TestHubMovesWhenHeadIsLost(t *testing.T) {
	for name, lose := range map[string]func(*world.Machine){"terminated": (*world.Machine).Terminate, "silent": (*world.Machine).Crash} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				sky := w.Cloud("sky", 200*iaas.Dollar)
				job := w.Start(world.Job{Workers: 2, Takes: 15 * minute})
				job.AwaitStarts(2)
				w.Sleep(10 * second)

				lose(sky.AwaitHub().Machine())
				job.Succeeds()
				w.Require(job.Starts() == 3 && sky.Rented() == 3, "%d starts on %d instances, want 3 of each", job.Starts(), sky.Rented())
				requireClean(w, job, sky)
			})
		})
	}
}
