package world_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// A knownFailure is a fault of Zorilla that a story reproduces. The guide's known-issues.md describes each.
type knownFailure struct {
	test   string // the story
	breaks world.Promise
	after  world.Circumstance
}

// knownFailures is the only list of broken promises that the tests accept. Remove an entry when its fault is fixed.
var knownFailures = []knownFailure{
	{"TestTaskWaitsBesideNewPilot", world.Continues, world.PilotWasReplaced},
	{"TestPilotDiesWhileHubIsPaused", world.Continues, world.PilotDiedInPause},
	{"TestNodeFailsWithoutHub", world.Clean, world.PilotCouldNotClean},
}

func (k knownFailure) explains(b world.Breach) bool {
	return b.Promise == k.breaks && b.After == k.after
}

// knownFailureOf returns the known failure that a breach in a generated scenario is an example of.
func knownFailureOf(b world.Breach) (knownFailure, bool) {
	for _, k := range knownFailures {
		if k.explains(b) {
			return k, true
		}
	}
	return knownFailure{}, false
}

// run runs a story. It must keep all promises, except that the story of a known failure must break that one.
func run(t *testing.T, story func(*world.World)) {
	t.Helper()
	i := slices.IndexFunc(knownFailures, func(k knownFailure) bool { return k.test == t.Name() })
	if i < 0 {
		world.Run(t, story)
		return
	}

	known, broken := knownFailures[i], world.Try(t, story).Broken
	if !slices.ContainsFunc(broken, known.explains) {
		t.Errorf("the story no longer breaks the promise %q; remove it from knownFailures", known.breaks)
	}
	for _, b := range slices.DeleteFunc(broken, known.explains) {
		t.Error(b)
	}
}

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
	runLong(t, func(w *world.World) {
		w.Cluster("das", 1)
		job := w.Start(world.Job{Takes: 100 * second, Checkpoint: true})
		for n := 1; n <= 5 && job.AwaitStartsOrEnd(n); n++ {
			w.Sleep(15 * second)
			job.Pilot(n).Preempt()
		}
		job.Succeeds()
	})
}

// A pilot starts at night. Its hub is killed, and then its node fails. The run does not know that files remain there.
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

// The only pilot of a host is killed at night. The launcher wakes and replaces it, but the lost task still waits.
func TestTaskWaitsBesideNewPilot(t *testing.T) {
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

// A pilot is killed, and its replacement starts on the same node. The lost task waits for the other node, which is busy.
func TestTaskAvoidsIdleNode(t *testing.T) {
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

// A pilot is killed at night while its hub is paused. Its task waits for node_timeout beside the other pilot.
func TestPilotDiesWhileHubIsPaused(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 2)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 2 * minute})
		sweep.AwaitStarts(2)
		sweep.AwaitReady(lab)

		time.AfterFunc(minute, func() { lab.AwaitHub().Pause(2 * minute) })
		time.AfterFunc(80*second, sweep.Pilot(1).Kill)
		w.CloseLaptop(9 * minute)
		sweep.Succeeds()
	})
}
