package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// startNight starts a sweep on one node, and closes the laptop for the given time before the first task starts. It
// returns when three tasks have finished, and the fourth has run for 30 s.
func startNight(w *world.World, length time.Duration) (*world.Site, *world.Launch) {
	das := w.Cluster("das", 1)
	go das.Occupy(minute)
	sweep := w.Start(world.Job{Tasks: 8, Takes: minute})
	sweep.AwaitReady(das)

	go w.CloseLaptop(length)
	sweep.AwaitFinishes(3)
	w.Sleep(30 * second)
	return das, sweep
}

// The hub must replace a pilot while the scheduler restarts, which takes four minutes.
func TestSchedulerRefusesAtNight(t *testing.T) {
	runLong(t, func(w *world.World) {
		das, sweep := startNight(w, 15*minute)
		das.Pilots()[0].Preempt()
		das.Refuse(4 * minute)
		sweep.Succeeds()
	})
}

// A job with a checkpoint is preempted five times. A plain batch job would be requeued each time.
func TestJobIsPreemptedOften(t *testing.T) {
	runCostly(t, func(w *world.World) {
		w.Cluster("das", 1)
		job := w.Start(world.Job{Takes: 100 * second, Checkpoint: true})
		for n := 1; n <= 5 && job.AwaitStartsOrEnd(n); n++ {
			w.Sleep(15 * second)
			job.Pilot(n).Preempt()
		}
		job.Succeeds()
	})
}

// A pilot starts at night. Its hub is killed, and then its node fails. The next hub names the node that has files.
func TestNodeFailsWithoutHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		go das.Occupy(minute)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 2 * minute})
		sweep.AwaitReady(das)
		go w.CloseLaptop(8 * minute)

		node := sweep.Pilot(1).Machine()
		das.AwaitHub().Kill()
		node.Crash()
		sweep.Succeeds()
	})
}

// The only pilot of a host is killed at night. The launcher wakes and replaces it, but leaves before it has given the new pilot
// any work. The hub must have the job's files for it.
func TestTaskStartsOnNewPilot(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 2)
		lab.SlowDown(world.Slowness{Login: 2 * second})
		sweep := w.Start(world.Job{Tasks: 4, AtOnce: 1, Takes: minute, OutAt: "lab"})
		sweep.AwaitReady(lab)

		time.AfterFunc(150*second, sweep.Pilot(1).Kill)
		w.CloseLaptop(5 * minute)
		w.Sleep(28 * second)
		w.CloseLaptop(7 * minute)
		sweep.Succeeds()
	})
}

// A pilot is killed, and its replacement starts on the same node. The lost task does not wait for the other node, which is busy.
func TestTaskTakesIdleNode(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 8 * minute})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(2)

		time.AfterFunc(minute, sweep.Pilot(1).Kill)
		w.CloseLaptop(9 * minute)
		sweep.Succeeds()
	})
}

// A pilot is killed at night while its hub is paused. The hub cannot tell that from a silence, so it starts the task on the
// other pilot after node_timeout.
func TestPilotDiesWhileHubIsPaused(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 2)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 2 * minute})
		sweep.AwaitStarts(2)
		sweep.AwaitReady(lab)

		time.AfterFunc(minute, func() { lab.AwaitHub().Pause(2 * minute) })
		time.AfterFunc(80*second, sweep.Pilot(1).Kill)
		w.CloseLaptop(14 * minute)
		w.Require(sweep.Starts() == 3, "the hub has not started the task again")
		sweep.Succeeds()
	})
}
