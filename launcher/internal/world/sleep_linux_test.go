package world_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// sleeps has the two ways in which a launcher sleeps.
var sleeps = map[string]func(*world.World, *world.Launch, time.Duration){
	"suspended": func(w *world.World, _ *world.Launch, d time.Duration) { w.CloseLaptop(d) },
	"stopped":   func(_ *world.World, run *world.Launch, d time.Duration) { run.Launcher().Pause(d) },
}

// The pilot ends early in the sleep. Only a queue that catches up asks the hub how long it has run. Any other queue
// counts the whole sleep.
func TestQueueCatchesUpAfterSleep(t *testing.T) {
	for name, sleep := range sleeps {
		t.Run(name, func(t *testing.T) {
			world.Run(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				run := w.Start(world.Job{Tasks: 2, Takes: minute})
				run.AwaitReady(das)
				run.AwaitStarts(1)
				sleep(w, run, 30*minute)
				run.Succeeds()

				site := run.Wait().Status.Sites[0]
				isMeasured := site.CoreHours > 0 && site.CoreHours < 0.25 && !site.Estimated
				w.Require(isMeasured, "got %v core hours, estimated %v; want the few minutes that the hub has measured", site.CoreHours, site.Estimated)
			})
		})
	}
}

func TestTimeoutOfSleepingLauncher(t *testing.T) {
	for name, want := range map[string]time.Duration{"suspended": 3 * minute, "stopped": 2 * minute} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, func(w *world.World) {
				w.Host("lab", 1)
				run := w.Start(world.Job{Takes: 4 * minute})
				run.AwaitStarts(1)

				began := time.Now()
				ctx, cancel := timing.WithTimeout(timing.Background(run.Launcher().Timers()), minute)
				defer cancel()
				child, cancelChild := context.WithCancel(ctx)
				defer cancelChild()
				go sleeps[name](w, run, 2*minute)

				<-child.Done()
				took := time.Since(began)
				w.Require(took == want, "a timeout of a minute has taken %v, want %v", took, want)
				w.Require(errors.Is(child.Err(), context.DeadlineExceeded), "the timeout has ended a context with %v", child.Err())
				run.Succeeds()
			})
		})
	}
}

func TestDurationsIncludeSuspension(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Host("lab", 1)
		run := w.Start(world.Job{Takes: minute})
		run.AwaitStarts(1)
		run.Launcher().SkipTime(2 * minute)
		run.Succeeds()

		wall := run.Wait().Report.Wall
		w.Require(wall >= 180, "the report says that the run took %v s, want at least 180", wall)
	})
}

// Instances end themselves after five minutes without a login. Each sleep is shorter than that.
func TestInstanceWaitsInVainForSleepingLauncher(t *testing.T) {
	world.Run(t, func(w *world.World) {
		sky := w.Cloud("sky", 200*iaas.Dollar)
		run := w.Start(world.Job{Tasks: 4, Takes: second})
		w.Sleep(20 * second)
		for _, m := range sky.Machines() {
			go m.Disconnect(4 * minute)
		}
		w.CloseLaptop(3 * minute)
		w.Sleep(second) // the launcher lists the instances, but cannot log in
		w.CloseLaptop(3 * minute)
		run.Succeeds()
	})
}

// The network fails during the first connection to the hub, which then times out during a sleep.
func TestSleepDuringFirstConnection(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Cluster("das", 1)
		run := w.Start(world.Job{Takes: second})
		w.Sleep(time.Microsecond)
		go w.Laptop.Disconnect(134 * second)
		w.Sleep(second)
		w.CloseLaptop(100 * second)
		run.Succeeds()
	})
}

// The hub has replaced a pilot at night, and is paused when the launcher wakes. The launcher reaches the new pilot
// through another site, and must not stop its task because of the old pilot's worker.
func TestWakeKeepsTaskOfNewPilot(t *testing.T) {
	runCostly(t, func(w *world.World) {
		w.JoinNetworks()
		lab := w.Host("lab", 1)
		das := w.Cluster("das", 1, "walltime = '5m'")
		sweep := w.Start(world.Job{Tasks: 2, Takes: 8 * minute, Checkpoint: true})
		sweep.AwaitStarts(2)
		sweep.AwaitReady(lab, das)
		w.Sleep(10 * second)

		time.AfterFunc(270*second, func() { das.AwaitHub().Pause(3 * minute) })
		w.CloseLaptop(7 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 3, "%d starts for 2 tasks and one wall time", sweep.Starts())
	})
}

// The only pilot is killed after the hub's own lease has expired. The hub must stay, and replace it.
func TestHubOutlivesItsOnlyPilot(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		go das.Occupy(11 * minute)
		sweep := w.Start(world.Job{Tasks: 2, AtOnce: 1, Takes: 2 * minute, OutAt: "das"})
		sweep.AwaitReady(das)
		go w.CloseLaptop(20 * minute)

		pilot := sweep.Pilot(1)
		w.Sleep(minute)
		go das.Occupy(minute)
		pilot.Kill()
		w.Sleep(7 * minute)
		w.Require(sweep.Finishes() == 2, "%d tasks have finished at night, want 2", sweep.Finishes())
		sweep.Succeeds()
	})
}

// The same holds for the only worker of a parallel job, whose node loses power.
func TestHubOutlivesNodeOfOnlyWorker(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2, "walltime = '8m'")
		go das.Occupy(11 * minute)
		job := w.Start(world.Job{Takes: 2 * minute, OutAt: "das"})
		job.AwaitReady(das)
		go w.CloseLaptop(25 * minute)

		pilot := job.Pilot(1)
		w.Sleep(30 * second)
		pilot.Machine().Crash()
		w.Sleep(12 * minute)
		w.Require(job.Finishes() == 1, "the worker has not finished at night")
		job.Succeeds()
	})
}

// The hub and the only pilot end at night. The run must not say that the site can continue before the new hub can submit
// a pilot.
func TestNewHubGetsOrderBeforeStatement(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: minute})
		pilot := sweep.Pilot(1)
		sweep.AwaitReady(das)

		time.AfterFunc(5*second, pilot.Kill)
		time.AfterFunc(10*second, das.AwaitHub().Terminate)
		w.CloseLaptop(2 * minute)
		w.Sleep(5 * second)
		sweep.AwaitReady(das)

		w.CloseLaptop(3 * minute)
		w.Require(sweep.Finishes() == 1, "the task has not finished during the second sleep")
		sweep.Succeeds()
	})
}
