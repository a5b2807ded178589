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
