package world_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// A slow host loses its hub and its directory, and the run ends at each step of their replacement.
func TestRunEndsWhileHubIsReplaced(t *testing.T) {
	for lead := 2500 * time.Millisecond; lead < 6*second; lead += second {
		t.Run(fmt.Sprint(lead), func(t *testing.T) {
			runLong(t, func(w *world.World) {
				lab := w.Host("lab", 1)
				far := w.Host("far", 1)
				far.SlowDown(world.Slowness{Login: second})
				job := w.Start(world.Job{Takes: minute})
				job.AwaitStarts(1)
				w.Sleep(minute - lead)

				lab.SlowDown(world.Slowness{Login: 5 * second}) // the launcher stays after its cleanup of the other host
				far.Machines()[0].Wipe()
				job.Succeeds()
				requireClean(w, job, lab, far)
			})
		})
	}
}

// A new hub delivers the result of a pilot that has not found it yet. The job is then stopped, and its launcher is killed
// before it can tell that pilot.
func TestInstanceEndsAfterHubHasDeliveredForPilot(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		sky := w.Cloud("sky", 20*iaas.Dollar, "after = '5s'")
		l := w.Start(world.Job{Tasks: 2, Takes: 3 * minute})
		l.AwaitStarts(2)
		w.Sleep(20 * second)

		l.Launcher().Kill()
		w.Sleep(minute)
		sky.AwaitHub().Kill()
		w.Sleep(5 * minute)

		go w.Laptop.Disconnect(minute, lab.Machines()...) // the job must not succeed yet
		go sky.Pilots()[0].Pause(30 * second)
		w.Require(l.Attach(), "the run cannot be taken over")
		w.Sleep(5 * second)
		w.Require(len(sky.HeldRecords()) == 0, "the new hub has not delivered the result")
		l.Interrupt()
		w.Sleep(5 * second)
		l.Launcher().Kill()

		w.Sleep(12 * minute)
		w.Require(len(sky.Machines()) == 0, "the instance still runs")
		l.Fetch()
		l.CheckDelivered()
	})
}

// The laptop wakes on a network that lets it reach the provider, but not the instance, which has all results. The launcher
// cannot tell that from an instance that hangs, and must not give it up after node_timeout.
func TestProviderAnswersButInstanceDoesNot(t *testing.T) {
	runCostly(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar)
		sweep := w.Start(world.Job{Tasks: 3, AtOnce: 1, Takes: minute})
		sweep.AwaitReady(sky)

		go w.Laptop.Disconnect(40*minute, sky.Machines()...)
		w.CloseLaptop(10 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 3 && sky.Rented() == 1, "%d starts on %d instances", sweep.Starts(), sky.Rented())
	})
}
