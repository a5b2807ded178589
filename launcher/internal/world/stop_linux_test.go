package world_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A pilot reports short tasks in groups, so it always holds some finished results. A second Ctrl-C does not lose them.
func TestSecondInterruptKeepsFinishedTasks(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Host("solo", 1)
		job := w.Start(world.Job{Tasks: 100, Takes: 900 * time.Millisecond})
		job.AwaitFinishes(25)
		w.Sleep(100 * time.Millisecond)

		job.Abort()
		sweep := job.Wait().Report.Sweep
		w.Require(sweep.Done == job.Finishes(), "%d tasks have finished, but %d are done", job.Finishes(), sweep.Done)
		w.Require(sweep.Stopped == 0, "the files of %d stopped tasks were collected", sweep.Stopped)
	})
}

// A program that exits on SIGTERM does not make a stop wait for the grace period.
func TestStopIsPrompt(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Host("solo", 2)
		job := w.Start(world.Job{Tasks: 3, Takes: time.Hour})
		job.AwaitStarts(2)
		w.Sleep(10 * second)

		job.Interrupt()
		w.Sleep(5 * second)
		w.Require(job.Ended(), "the run has not ended")
		r := job.Wait()
		w.Require(r.Exit == record.ExitInterrupted && r.Report.Sweep.Stopped == 2, "got status %d and %+v, want 2 stopped tasks", r.Exit, r.Report.Sweep)

		job.Rerun()
		job.Succeeds()
	})
}

// An orderly shutdown of the laptop leaves the run to its site, and no task runs twice.
func TestShutdownLeavesRun(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Hosts("lab", 1)
		job := w.Start(world.Job{Tasks: 3, Takes: minute})
		job.AwaitReady(lab)
		job.AwaitStarts(1)
		w.Sleep(10 * second)

		job.Terminate(20 * second)
		job.AwaitFinishes(3)
		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
		w.Require(job.Starts() == 3, "%d starts for three tasks", job.Starts())
	})
}

// A paused pilot makes a stop last longer. The workers that have stopped meanwhile get no new pilots.
func TestStopSubmitsNothing(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 3)
		job := w.Start(world.Job{Tasks: 4, Takes: minute, FirstTakes: time.Hour})
		job.AwaitStarts(3)
		w.Sleep(100 * second)
		go das.Pilots()[0].Pause(50 * second)
		w.Sleep(second)
		before := das.Submitted()

		job.Interrupt()
		job.Wait()
		w.Require(das.Submitted() == before, "%d jobs were submitted after Ctrl-C", das.Submitted()-before)
	})
}

// Ctrl-C does not wait for sites that an offline laptop cannot reach. Their results wait for zorilla attach.
func TestInterruptWhileOffline(t *testing.T) {
	for name, addSite := range map[string]func(*world.World) *world.Site{
		"cluster": func(w *world.World) *world.Site { return w.Cluster("das", 2) },
		"host":    func(w *world.World) *world.Site { return w.Host("solo", 2) },
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				site := addSite(w)
				sweep := w.Start(world.Job{Tasks: 4, Takes: 40 * second})
				sweep.AwaitStarts(2)
				sweep.AwaitReady(site)
				go w.Laptop.Disconnect(2 * minute)
				w.Sleep(minute)

				sweep.Interrupt()
				w.Sleep(15 * second)
				w.Require(sweep.Ended(), "the run has not ended")
				w.Require(sweep.Wait().Resumable, "the run has not left its results for a later launcher")
				w.Require(!sweep.Warned(record.WarnCleanupUnconfirmed), "the run has warned of the files of running pilots")
				for _, c := range world.Events[record.SiteChanged](sweep) {
					w.Require(!strings.Contains(c.Error, context.Canceled.Error()), "the site's error has no cause: %s", c.Error)
				}

				w.Sleep(minute)
				w.Require(sweep.Attach(), "the run cannot be taken over")
				done := sweep.Wait().Report.Sweep.Done
				w.Require(done == 4, "%d results were downloaded", done)
			})
		})
	}
}

// Suspended pilots cannot report what they have run, and the user is told so.
func TestInterruptWithSuspendedPilots(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 4, Takes: time.Hour})
		sweep.AwaitStarts(2)
		go das.Suspend(3 * minute)
		w.Sleep(20 * second)

		sweep.Interrupt()
		sweep.Wait()
		w.Require(sweep.Warned(record.WarnStopTimedOut), "the user was not told that results may be lost")
		w.Require(world.Events[record.RunEnded](sweep)[0].CutShort, "the run claims to know which tasks have run")
	})
}
