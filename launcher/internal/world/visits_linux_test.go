package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// In the stories of this file, the launcher leaves again before it has finished a repair.

// pollUntil returns when condition is true. After a minute it fails the scenario and returns.
func pollUntil(w *world.World, event string, condition func() bool) {
	deadline := w.Elapsed() + minute
	for !condition() && w.Elapsed() < deadline {
		w.Sleep(second / 10)
	}
	w.Require(condition(), "waited a minute for %s", event)
}

// The laptop wakes just long enough to replace the only pilot. The new pilot then uses both its slots.
func TestNewPilotContinuesSweep(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 2)
		sweep := w.Start(world.Job{Tasks: 6, Takes: minute})
		sweep.AwaitReady(lab)
		time.AfterFunc(110*second, sweep.Pilot(1).Kill)
		w.CloseLaptop(3 * minute)

		w.Sleep(5 * second)
		w.CloseLaptop(3*minute + 20*second)
		w.Require(sweep.Finishes() == 6, "%d of 6 tasks have finished at night", sweep.Finishes())
		sweep.Succeeds()
	})
}

// The laptop sleeps for longer than the site's timeout while it starts a new hub.
func TestSleepDuringStartOfHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1, "node_timeout = '1m'")
		job := w.Start(world.Job{Takes: minute})
		job.AwaitReady(lab)

		lab.SlowDown(world.Slowness{Login: 2 * second})
		lab.AwaitHub().Kill()
		pollUntil(w, "the warning about the hub", func() bool { return len(job.Warnings()) > 0 })
		w.Sleep(3 * second) // the first command checks the run's files
		w.CloseLaptop(2 * minute)

		job.Succeeds()
		w.Require(job.Starts() == 1, "the worker has started %d times", job.Starts())
		requireClean(w, job, lab)
	})
}

// The laptop first wakes without a network, and then with one. The cleanup begins as soon as the run has the results.
func TestSecondWakeEndsBackoff(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 30 * second})
		sweep.AwaitReady(das)

		go w.Laptop.Disconnect(7 * minute)
		w.CloseLaptop(2 * minute)
		w.Sleep(4 * minute)
		w.CloseLaptop(2 * minute)

		pollUntil(w, "the download", func() bool { return len(das.HeldRecords()) == 0 })
		w.Sleep(second / 2)
		w.Require(len(das.Hubs()) == 0, "the cleanup has not ended the hub")
		sweep.Succeeds()
	})
}

// The launcher is killed while its pilots are queued at a cluster without a hub. The next launcher uses them.
func TestAttachAdmitsWaitingPilots(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2, "hub = 'none'", "walltime = '8m'")
		go das.Occupy(30 * second)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 30 * second})
		w.Sleep(10 * second)

		absences["killed"](w, sweep, minute)
		sweep.Succeeds()
		w.Require(das.Submitted() == 2, "%d pilots were submitted, want 2", das.Submitted())
	})
}
