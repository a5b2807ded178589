package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// An administrator cancels the site's only job. No job and no instance takes its place, by day or by night.
func TestCancelledJobIsNotReplaced(t *testing.T) {
	for name, night := range map[string]time.Duration{"day": 0, "night": 6 * minute} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				sky := w.Cloud("sky", 200*iaas.Dollar)
				sweep := w.Start(world.Job{Tasks: 1, Takes: 10 * minute})
				sweep.AwaitStarts(1)
				sweep.AwaitReady(das)

				time.AfterFunc(minute, sweep.Pilot(1).Cancel)
				if night > 0 {
					w.CloseLaptop(night)
				}
				r := sweep.Wait()
				w.Require(r.Exit == record.ExitSites, "the run has ended with status %d", r.Exit)
				w.Require(das.Submitted() == 1 && sky.Rented() == 0, "%d jobs were submitted, and %d instances rented", das.Submitted(), sky.Rented())
			})
		})
	}
}

// One of two jobs is cancelled while the laptop is away. The other finishes the sweep and leaves, so the launcher finds a
// cancellation and no remaining job.
func TestCancellationAtNightIsNoFailure(t *testing.T) {
	for name, leave := range map[string]func(*world.World){
		"asleep":  func(w *world.World) { w.CloseLaptop(5 * minute) },
		"offline": func(w *world.World) { w.Laptop.Disconnect(5 * minute) },
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
				sweep.AwaitStarts(2)
				sweep.AwaitReady(das)

				time.AfterFunc(50*second, sweep.Pilot(1).Cancel)
				leave(w)
				w.Require(sweep.Wait().Exit == 0, "the sweep has failed")
				for _, c := range world.Events[record.SiteChanged](sweep) {
					w.Require(c.State != record.SiteFailed, "the site has failed: %s", c.Error)
				}
			})
		})
	}
}

// One of two jobs is cancelled. The other finishes the sweep alone.
func TestRunContinuesAfterCancellation(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 5, Takes: minute})
		sweep.AwaitStarts(2)
		sweep.Pilot(1).Cancel()

		w.Require(sweep.Wait().Exit == 0, "the sweep has failed")
		w.Require(das.Submitted() == 2, "%d jobs were submitted", das.Submitted())
		w.Require(warnsOf(sweep, "cancelled"), "the user was not told")
	})
}

// One of two jobs is cancelled after the launcher was killed. The next launcher does not replace it.
func TestAttachLearnsOfCancellation(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 8, Takes: minute})
		sweep.AwaitStarts(2)
		sweep.AwaitReady(das)
		cancelled := sweep.Pilot(1)
		sweep.Launcher().Kill()

		w.Sleep(45 * second)
		cancelled.Cancel()
		w.Sleep(2 * minute)
		w.Require(sweep.Attach(), "the run cannot be taken over")

		w.Require(sweep.Wait().Exit == 0, "the sweep has failed")
		w.Require(das.Submitted() == 2, "%d jobs were submitted", das.Submitted())
	})
}

// A job with a checkpoint is preempted ten times, five of them at night.
func TestPreemptionsByDayAndNight(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 5 * minute, Checkpoint: true})
		sweep.AwaitReady(das)
		for n := 1; n <= 10 && sweep.AwaitStartsOrEnd(n); n++ {
			if n == 6 {
				go w.CloseLaptop(12 * minute)
			}
			w.Sleep(15 * second)
			sweep.Pilot(n).Preempt()
		}

		sweep.Succeeds()
		w.Require(warnsOf(sweep, "preempted"), "the user was not told the reason")
	})
}

// The only busy host loses power. The reserve answers, so the run waits for node_timeout and not for the lease.
func TestReserveShowsThatLauncherIsOnline(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1, "node_timeout = '20s'")
		w.Host("spare", 1, "after = '30s'")
		job := w.Start(world.Job{Takes: minute})
		job.AwaitStarts(1)
		w.Sleep(5 * second)
		lab.Head.Crash()

		w.Sleep(90 * second)
		w.Require(job.Starts() == 2, "the job has started %d times", job.Starts())
		job.Wait()
	})
}
