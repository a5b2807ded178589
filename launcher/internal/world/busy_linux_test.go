package world_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// One pilot has no task left while the other still works. It must not stay and be charged, nor be replaced.
func TestIdlePilotLeaves(t *testing.T) {
	for name, night := range map[string]time.Duration{"day": 0, "night": 3 * minute} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				sweep := w.Start(world.Job{Tasks: 3, Takes: 2 * minute})
				sweep.AwaitStarts(2)
				sweep.AwaitReady(das)
				if night > 0 {
					go w.CloseLaptop(night)
				}

				sweep.AwaitFinishes(2)
				w.Sleep(20 * second)
				w.Require(len(das.Pilots()) == 1, "%d pilots run for the last task", len(das.Pilots()))

				w.Sleep(80 * second)
				w.Require(len(das.Pilots()) == 1, "the idle pilot was replaced")
				sweep.Succeeds()
			})
		})
	}
}

// The last task loses its pilot at night, after the idle one has left.
func TestRetryGetsNewPilotAtNight(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 3, Takes: 2 * minute})
		sweep.AwaitReady(das)
		go w.CloseLaptop(9 * minute)

		sweep.AwaitFinishes(2)
		w.Sleep(minute)
		sweep.Pilot(3).Preempt()
		w.Sleep(5 * minute)
		w.Require(sweep.Finishes() == 3, "%d tasks have finished at night", sweep.Finishes())
		sweep.Succeeds()
	})
}

// Other jobs leave one core of each node. The sweep runs on those, and rents nothing for what they supply.
func TestSweepRunsOnFragments(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.WideCluster("das", 4)
		sky := w.Cloud("sky", 200*iaas.Dollar)
		go das.Fragment(4, time.Hour)
		sweep := w.Start(world.Job{Tasks: 4, Takes: 3 * minute})

		sweep.AwaitStarts(4)
		w.Require(w.Elapsed() < 40*second, "the tasks have started after %v", w.Elapsed())
		sweep.Succeeds()
		w.Require(sky.Rented() == 0, "%d instances were rented", sky.Rented())
	})
}

// The user leaves before any pilot has started. The hub adds small pilots, and releases the surplus when the large ones start.
func TestHubAddsSmallPilots(t *testing.T) {
	if runtime.NumCPU() < 2 {
		t.Skip("a pilot offers no more cores than this machine has")
	}
	runCostly(t, func(w *world.World) {
		das := w.WideCluster("das", 10)
		go das.Fragment(2, 3*minute)
		sweep := w.Start(world.Job{Tasks: 40, AtOnce: 8, Takes: minute})
		sweep.AwaitReady(das)
		w.Require(sweep.Starts() == 0, "a task has started before the night")
		go w.CloseLaptop(6 * minute)

		w.Sleep(150 * second)
		w.Require(sweep.Finishes() >= 2, "%d tasks have finished on small pilots", sweep.Finishes())

		w.Sleep(170 * second)
		slots := 0
		for _, p := range das.Pilots() {
			slots += p.Slots()
		}
		w.Require(slots == 8, "the pilots have %d cores, want the 8 that the sweep may use", slots)
		sweep.Succeeds()
	})
}
