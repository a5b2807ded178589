package world_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Each task needs nearly all the time of a pilot. It finishes at its first attempt, as it would in a job array.
func TestTaskNeedsWholeWalltime(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Cluster("das", 1, "walltime = '2m'")
		sweep := w.Start(world.Job{Tasks: 2, Takes: 112 * second})
		sweep.Succeeds()
		w.Require(sweep.Starts() == 2, "%d starts, want 2", sweep.Starts())
	})
}

// At night, each task ends two seconds before the scheduler's SIGTERM. The hub gets its result.
func TestTaskEndsJustBeforeSIGTERM(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, "walltime = '2m'")
		das.PromiseSIGTERM()
		sweep := w.Start(world.Job{Tasks: 2, Takes: 118 * second})
		sweep.AwaitReady(das)

		w.CloseLaptop(6 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 2, "%d starts, want 2", sweep.Starts())
	})
}

// The scheduler's SIGTERM stops a task that is too long for any pilot. The task fails after two attempts.
func TestTaskOutlastsOvertime(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Cluster("das", 1, "walltime = '2m'").PromiseSIGTERM()
		sweep := w.Start(world.Job{Tasks: 1, Takes: 5 * minute})
		result := sweep.Wait()
		w.Require(result.Report.Outcome == record.OutcomeLimit, "the outcome is %s", result.Report.Outcome)
		w.Require(sweep.Starts() == 2, "%d starts, want 2", sweep.Starts())
		sweep.LeavesNothing()
	})
}

// The user's stop_before is obeyed, although the task would have finished.
func TestStopBeforeAllowsNoOvertime(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Cluster("das", 1, "walltime = '2m'", "stop_before = '30s'").PromiseSIGTERM()
		sweep := w.Start(world.Job{Tasks: 1, Takes: 112 * second})
		sweep.Wait()
		w.Require(sweep.Finishes() == 0, "%d attempts have finished, want 0", sweep.Finishes())
	})
}
