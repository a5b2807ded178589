package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// A task finishes 0.8 s before its pilot's wall time stops the workers. Its result counts.
func TestTaskFinishesJustBeforeWalltime(t *testing.T) {
	runCostly(t, func(w *world.World) {
		w.Cluster("das", 1, "walltime = '8m'")
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute, FirstTakes: 7*minute + 11200*time.Millisecond, Checkpoint: true})
		sweep.Succeeds()
		w.Require(sweep.Finishes() == 2, "%d attempts have finished, want 2", sweep.Finishes())
	})
}

// A task with checkpoints finishes at night, while its hub hangs. Its pilot is preempted three seconds later. The result counts.
func TestTaskFinishesWhileHubHangs(t *testing.T) {
	for name, checkpoint := range map[string]bool{"checkpoint": true, "plain": false} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				sweep := w.Start(world.Job{Tasks: 2, Takes: 5 * minute, Checkpoint: checkpoint})
				sweep.AwaitStarts(1)
				hub := das.AwaitHub()
				time.AfterFunc(5*minute-2*second, func() { hub.Pause(8 * second) })
				time.AfterFunc(5*minute+3*second, sweep.Pilot(1).Preempt)
				sweep.AwaitReady(das)

				w.CloseLaptop(8 * minute)
				sweep.Succeeds()
				w.Require(sweep.Finishes() == 2, "%d attempts have finished, want 2", sweep.Finishes())
			})
		})
	}
}

// A task continues from its last checkpoint at night, and finishes 0.45 s before a second preemption. The signal may have
// caused that exit, so the task runs again, from the same checkpoint.
func TestShortLastAttemptKeepsCheckpoint(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 200 * second, Checkpoint: true})
		sweep.AwaitStarts(1)
		time.AfterFunc(190*second, func() {
			sweep.Pilot(1).Preempt()
			next := sweep.Pilot(2)
			w.Sleep(20*second + 450*time.Millisecond)
			next.Preempt()
		})
		sweep.AwaitReady(das)

		w.CloseLaptop(8 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 3, "%d starts, want 3", sweep.Starts())
	})
}

// A task without checkpoints exits with 0 just before its pilot gets the scheduler's signal. It runs again.
func TestExitAtSignalIsNoResult(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: minute})
		sweep.AwaitFinishes(1)
		w.Sleep(second / 4)
		sweep.Pilot(1).Preempt()

		sweep.Succeeds()
		w.Require(sweep.Starts() == 2, "%d starts, want 2", sweep.Starts())
	})
}
