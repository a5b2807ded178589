package world_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// cancelTasks cancels tasks, and requires that all sites confirm that.
func cancelTasks(w *world.World, run *world.Launch, want int, selector ...string) {
	reply, err := run.Cancel(control.CancelRequest{Selector: selector})
	isConfirmed := err == nil && len(reply.Unaware) == 0
	w.Require(isConfirmed && reply.Changed == want, "cancel %v: got %+v, %v; want %d tasks", selector, reply, err, want)
}

// Cancelled tasks stop or never start. The others continue in the same batch jobs.
func TestCancelTasks(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		run := w.Start(world.Job{Tasks: 10, Takes: time.Minute})
		run.AwaitStarts(2)
		w.Sleep(10 * time.Second)
		submitted, active := das.Jobs()

		cancelTasks(w, run, 5, "1,7-10")
		w.Sleep(10 * time.Second)
		nowSubmitted, _ := das.Jobs()
		w.Require(nowSubmitted == submitted && len(das.Pilots()) == 2, "%d of %d batch jobs were active; now %d were submitted, and %d pilots run",
			active, submitted, nowSubmitted, len(das.Pilots()))

		run.Succeeds()
		w.Require(run.Wait().Exit == record.ExitCancelled, "the status is %d", run.Wait().Exit)
		w.Require(run.Starts() == 6 && run.Finishes() == 5, "%d starts and %d finishes, want 6 and 5", run.Starts(), run.Finishes())
	})
}

// The pilots have prefetched some of the tasks, and the hub has the others in its partition.
func TestCancelJustBeforeSleep(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		run := w.Start(world.Job{Tasks: 16, Takes: time.Minute})
		run.AwaitReady(das)
		run.AwaitStarts(4)

		cancelTasks(w, run, 8, "3,6-8,13-16")
		w.CloseLaptop(20 * time.Minute)
		w.Require(run.Finishes() == 8, "%d tasks have finished at night, want 8", run.Finishes())
		run.Succeeds()
	})
}

func TestCancelBeforeAttach(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		run := w.Start(world.Job{Tasks: 12, Takes: time.Minute})
		run.AwaitReady(das)
		run.AwaitStarts(2)

		cancelTasks(w, run, 4, "2,5,11-12")
		run.Launcher().Kill()
		w.Sleep(90 * time.Second)
		w.Require(run.Attach(), "the run cannot be taken over")
		run.Succeeds()
		w.Require(run.Finishes() == 8, "%d tasks have finished, want 8", run.Finishes())
	})
}

// Tasks that have finished at night count as done, although the user cancels them before their results arrive.
func TestCancelAfterNight(t *testing.T) {
	for _, how := range []string{"at once", "site unreachable", "launcher killed", "dropped"} {
		t.Run(how, func(t *testing.T) {
			world.Run(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				run := w.Start(world.Job{Tasks: 12, Takes: time.Minute})
				run.AwaitReady(das)
				run.AwaitStarts(2)

				const night = 20 * time.Minute
				if how != "at once" {
					go func() {
						w.Sleep(night - time.Second)
						das.Head.Disconnect(2 * time.Minute)
					}()
				}
				w.CloseLaptop(night)
				w.Require(run.Finishes() == 12, "%d tasks have finished at night, want 12", run.Finishes())

				reply, err := run.Cancel(control.CancelRequest{Selector: []string{"1-12"}, Drop: how == "dropped"})
				w.Require(err == nil && reply.Changed > 0, "got %+v, %v; want some cancelled tasks", reply, err)
				if how == "launcher killed" || how == "dropped" {
					run.Launcher().Kill()
					w.Sleep(3 * time.Minute)
					w.Require(run.Attach(), "the run cannot be taken over")
				}

				w.Require(run.Wait().Exit == 0 && run.Starts() == 12, "status %d after %d starts, want 0 after 12", run.Wait().Exit, run.Starts())
				run.CheckDelivered()
			})
		})
	}
}

// A run that is stopped before any task has started keeps its cancellations for the rerun.
func TestCancelBeforeFirstStart(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		go das.Occupy(5 * time.Minute)
		w.Sleep(time.Second)
		run := w.Start(world.Job{Tasks: 4, Takes: time.Minute})
		run.AwaitReady(das)

		cancelTasks(w, run, 3, "2-4")
		run.Interrupt()
		run.Wait()
		w.Require(run.Starts() == 0, "%d tasks have started at a busy cluster", run.Starts())

		run.Rerun()
		run.Succeeds()
		w.Require(run.Starts() == 1, "%d tasks have started, want 1", run.Starts())
	})
}

// A pilot that has missed the cancellation hears of it from its hub at night, or from the next launcher.
func TestSilentPilotLearnsOfCancellation(t *testing.T) {
	for _, from := range []string{"hub", "attach"} {
		t.Run(from, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				lab := w.Hosts("lab", 2)
				run := w.Start(world.Job{Tasks: 4, Takes: 10 * time.Minute})
				run.AwaitReady(lab)
				run.AwaitStarts(2)
				for _, m := range lab.Nodes {
					go m.Disconnect(2 * time.Minute)
				}
				w.Sleep(time.Second)

				reply, err := run.Cancel(control.CancelRequest{Selector: []string{"1-2"}})
				w.Require(err == nil && slices.Equal(reply.Unaware, []string{"lab"}), "got %+v, %v; want a warning about lab", reply, err)
				if from == "hub" {
					w.CloseLaptop(15 * time.Minute)
				} else {
					lab.Hubs()[0].Kill()
					run.Launcher().Kill()
					w.Sleep(3 * time.Minute)
					w.Require(run.Attach(), "the run cannot be taken over")
				}
				run.Succeeds()
				w.Require(run.Finishes() == 2, "%d tasks have finished, want 2", run.Finishes())
			})
		})
	}
}

// A rerun with a selector runs no other task after a take-over either, even if it had not saved its inputs.
func TestSelectorOutlivesLauncher(t *testing.T) {
	for _, inputs := range []string{"saved", "unsaved"} {
		t.Run(inputs, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				run := w.Start(world.Job{Tasks: 8, Takes: 5 * time.Minute})
				run.AwaitStarts(2)
				run.Interrupt()
				run.Wait()

				run.RerunWith(func(e *workload.Earlier) {
					e.Repeat = workload.RepeatSelected
					e.Selector = []string{"5-7"}
				})
				run.AwaitReady(das)
				run.AwaitStarts(4)
				run.Launcher().Kill()
				if inputs == "unsaved" {
					run.LoseInputs()
				}
				w.Require(run.Attach(), "the run cannot be taken over")
				w.Require(run.Wait().Exit == 0 && run.Finishes() == 3, "status %d after %d tasks, want 0 after 3", run.Wait().Exit, run.Finishes())
			})
		})
	}
}
