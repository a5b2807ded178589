package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// signals are the two ways in which a process is ended from outside. Both must keep the same results.
var signals = map[string]func(*world.Process){"SIGTERM": (*world.Process).Terminate, "SIGKILL": (*world.Process).Kill}

// The only pilot of a host without a hub ends at night, after its programs have finished. They do not run again.
func TestResultsOutliveOnlyPilot(t *testing.T) {
	jobs := map[string]world.Job{"sweep": {Tasks: 2, Takes: 20 * second}, "gang": {Workers: 2, Takes: 20 * second}}
	for signal, end := range signals {
		for name, job := range jobs {
			t.Run(signal+" "+name, func(t *testing.T) {
				world.Run(t, func(w *world.World) {
					lab := w.Host("lab", 2, "hub = 'none'")
					l := w.Start(job)
					l.AwaitStarts(2)
					w.Sleep(5 * second)

					pilot := l.Pilot(1)
					time.AfterFunc(30*second, func() { end(pilot) })
					w.CloseLaptop(2 * minute)
					l.Succeeds()
					w.Require(l.Starts() == 2, "two programs have started %d times", l.Starts())
					requireClean(w, l, lab)
				})
			})
		}
	}
}

// The hub and the pilot of a host both end at night. The hub has no copy of the later results.
func TestResultsOutliveHubAndPilot(t *testing.T) {
	for signal, end := range signals {
		t.Run(signal, func(t *testing.T) {
			world.Run(t, func(w *world.World) {
				lab := w.Host("lab", 2)
				l := w.Start(world.Job{Tasks: 2, Takes: minute})
				l.AwaitStarts(2)
				l.AwaitReady(lab)

				pilot := l.Pilot(1)
				time.AfterFunc(5*second, lab.AwaitHub().Kill)
				time.AfterFunc(90*second, func() { end(pilot) })
				w.CloseLaptop(3 * minute)
				l.Succeeds()
				w.Require(l.Starts() == 2, "two tasks have started %d times", l.Starts())
			})
		})
	}
}

// The hub ends after the pilot of a task, so it has the only copy of the task's checkpoint.
func TestCheckpointOutlivesHub(t *testing.T) {
	for signal, end := range signals {
		t.Run(signal, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				l := w.Start(world.Job{Tasks: 1, Takes: 10 * minute, Checkpoint: true})
				l.AwaitStarts(1)
				l.AwaitReady(das)

				pilot := l.Pilot(1)
				hub := das.AwaitHub()
				time.AfterFunc(3*minute, pilot.Cancel)
				time.AfterFunc(4*minute, func() { end(hub) })
				w.CloseLaptop(5 * minute)
				l.Wait() // a cancelled job is not replaced
				w.Require(l.DeliveredStep() > 0, "the checkpoint of the night has not arrived")
				w.Require(!l.Warned(record.WarnCheckpointLost), "the run has lost a checkpoint")
			})
		})
	}
}

// The hub of a cloud dies at night, so each instance has the only copy of its results. The user stops the run before the
// network is back.
func TestEachInstanceKeepsItsResults(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar, "pilots = 2")
		gang := w.Start(world.Job{Workers: 2, Takes: minute})
		gang.AwaitRented()
		gang.AwaitStarts(2)
		gang.AwaitReady(sky)

		time.AfterFunc(10*second, sky.AwaitHub().Kill)
		go w.Laptop.Disconnect(6 * minute)
		w.CloseLaptop(3 * minute)
		gang.Interrupt()
		gang.Wait()
		w.Sleep(5 * minute)

		w.GC()
		gang.Fetch()
		w.Require(gang.Starts() == 2, "two workers have started %d times", gang.Starts())
		requireClean(w, gang, sky)
	})
}

// The hub hangs at night, so its pilots still count on it. One of them ends a while after its program has finished.
func TestResultsOutlivePilotOfHungHub(t *testing.T) {
	jobs := map[string]world.Job{"sweep": {Tasks: 1, Takes: minute}, "gang": {Workers: 1, Takes: minute}}
	for signal, end := range signals {
		for name, job := range jobs {
			t.Run(signal+" "+name, func(t *testing.T) {
				runLong(t, func(w *world.World) {
					das := w.Cluster("das", 1)
					l := w.Start(job)
					l.AwaitStarts(1)
					time.AfterFunc(55*second, func() { das.AwaitHub().Pause(minute) })
					time.AfterFunc(72*second, func() { end(l.Pilot(1)) })

					l.AwaitReady(das)
					w.Sleep(15 * second)
					w.CloseLaptop(3 * minute)
					l.Succeeds()
					w.Require(l.Starts() == 1, "the program has started %d times", l.Starts())
					requireClean(w, l, das)
				})
			})
		}
	}
}

// The new hub cannot read the disks of the hosts behind the gateway, whose pilots have ended at night with results.
func TestTasksOutlivePilotsBehindGateway(t *testing.T) {
	for signal, end := range signals {
		t.Run(signal, func(t *testing.T) {
			world.Run(t, func(w *world.World) {
				lab := w.Hosts("lab", 2)
				l := w.Start(world.Job{Tasks: 2, Takes: minute})
				l.AwaitStarts(2)
				l.AwaitReady(lab)

				time.AfterFunc(15*second, lab.AwaitHub().Kill)
				for _, pilot := range []*world.Process{l.Pilot(1), l.Pilot(2)} {
					time.AfterFunc(3*minute, func() { end(pilot) })
				}
				w.CloseLaptop(5 * minute)
				l.Succeeds()
				w.Require(l.Starts() == 2, "two tasks have started %d times", l.Starts())
				requireClean(w, l, lab)
			})
		})
	}
}
