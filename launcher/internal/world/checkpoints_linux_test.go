package world_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// keepData has the two settings that decide whether a checkpoint may go to another site.
var keepData = map[string]string{"anywhere": "keep_data = 'anywhere'", "here": world.KeepData}

// A cluster ends a worker's job, and starts no other. Within 20 s the worker continues at another site. It gets its
// checkpoint, unless that must not leave the cluster.
func TestJobOutlivesItsCluster(t *testing.T) {
	for name, key := range keepData {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				east, west := w.Cluster("east", 1, key), w.Cluster("west", 1)
				go west.Occupy(10 * second)
				job := w.Start(world.Job{Takes: 200 * second, Checkpoint: true})
				w.Require(job.Pilot(1).Site() == east, "the worker has started at the busy cluster")
				w.Sleep(70 * second)

				go east.Occupy(time.Hour)
				job.Pilot(1).Preempt()
				w.Sleep(20 * second)
				w.Require(job.StartsAt(west) == 1, "the worker has not moved within 20 s")
				moved := west.Nodes[0].StoresCheckpoint()
				w.Require(moved == (key != world.KeepData), "the other site has the checkpoint: %v", moved)
				job.Succeeds()
			})
		})
	}
}

// A site loses its pilot and its hub. The worker continues from the laptop's copy of its checkpoint, which no other
// site had.
func TestCheckpointFromLaptop(t *testing.T) {
	runLong(t, func(w *world.World) {
		east, west := w.Cluster("east", 1), w.Cluster("west", 1)
		w.JoinNetworks()
		go west.Occupy(10 * second)
		job := w.Start(world.Job{Takes: 200 * second, Checkpoint: true})
		job.AwaitStarts(1)
		w.Sleep(70 * second)
		w.Require(w.Laptop.StoresCheckpoint(), "the laptop has no checkpoint")
		w.Require(!slices.ContainsFunc(west.Machines(), (*world.Machine).StoresCheckpoint), "the other site has a checkpoint")

		job.Pilot(1).Kill()
		east.Head.Wipe()
		job.Succeeds()
	})
}

// A worker saves its first checkpoint while the laptop sleeps, and its pilot is then killed. When the laptop wakes, the
// worker continues at another site from the copy of its hub, unless that must not leave the site.
func TestCheckpointWhileLaptopSleeps(t *testing.T) {
	for name, c := range map[string]struct {
		key       string
		connected bool
	}{"sites apart": {}, "sites connected": {connected: true}, "keep_data": {key: world.KeepData}} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				east, west := w.Cluster("east", 1, c.key), w.Cluster("west", 1)
				if c.connected {
					w.JoinNetworks()
				}
				go west.Occupy(10 * second)
				job := w.Start(world.Job{Takes: 200 * second, Checkpoint: true})
				job.AwaitReady(east)
				w.Sleep(15 * second)

				go east.Occupy(time.Hour)
				go w.CloseLaptop(70 * second)
				w.Sleep(69 * second)
				w.Require(east.Head.StoresCheckpoint() && !west.Head.StoresCheckpoint(), "want the checkpoint only at its own hub")
				job.Pilot(1).Kill()

				moved := job.Pilot(2).Machine().StoresCheckpoint()
				w.Require(moved == (c.key != world.KeepData), "the other site has the checkpoint: %v", moved)
				job.Succeeds()
			})
		})
	}
}
