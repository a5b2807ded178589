package world_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// A batch job is listed as running during its prolog, and is not cancelled for that.
func TestSlowProlog(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		das.SlowDown(world.Slowness{Prolog: 5 * minute})

		w.Start(world.Job{Takes: 10 * second}).Succeeds()
		w.Require(das.Submitted() == 1, "%d batch jobs for one worker", das.Submitted())
	})
}

// A cluster that is slow at every step runs the program in its first batch job, and is left clean.
func TestSlowCluster(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		das.SlowDown(world.Slowness{Login: minute, Scheduler: 3 * minute, Prolog: 5 * minute})
		job := w.Start(world.Job{Takes: minute})

		job.Succeeds()
		w.Require(das.Submitted() == 1, "%d batch jobs for one worker", das.Submitted())
		job.LeavesNothing()
	})
}

// The same for SSH hosts whose startup files take a minute.
func TestSlowLogins(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Hosts("lab", 2).SlowDown(world.Slowness{Login: minute})
		job := w.Start(world.Job{Workers: 2, Takes: minute})

		job.Succeeds()
		job.LeavesNothing()
	})
}

// The receipt names the node that has lost its power, and no other.
func TestReceiptNamesCrashedNode(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2, "node_timeout = '10s'")
		sweep := w.Start(world.Job{Tasks: 4, Takes: 20 * second})
		sweep.AwaitStarts(2)

		das.Nodes[1].Crash()
		sweep.Succeeds()
		got := sweep.Receipt().Sites[0].Unconfirmed
		w.Require(slices.Equal(got, []string{"das2"}), "the receipt names the nodes %q", got)
	})
}

// The hub dies at night, before or after its pilots have left. The scheduler then shows that their nodes are clean.
func TestPilotsLeaveAroundDeathOfHub(t *testing.T) {
	for name, hubLife := range map[string]time.Duration{"hub first": 40 * second, "pilots first": 90 * second} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2, "node_timeout = '1m'")
				sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
				sweep.AwaitStarts(2)
				sweep.AwaitReady(das)

				time.AfterFunc(hubLife, das.AwaitHub().Kill)
				w.CloseLaptop(12 * minute)
				sweep.Succeeds()
				got := sweep.Receipt().Sites[0].Unconfirmed
				w.Require(len(got) == 0, "the receipt names the nodes %q", got)
			})
		})
	}
}

// Pilots that leave while the launcher is away confirm their cleanup through the hub, also to the next launcher.
func TestPilotsLeaveUnobserved(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2, "walltime = '5m'")
		sweep := w.Start(world.Job{Tasks: 12, Takes: minute})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(2)
		w.Sleep(10 * second)

		sweep.Launcher().Kill()
		sweep.AwaitFinishes(12)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
		sweep.LeavesNothing()
	})
}
