package world_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// warnsOf reports whether a warning of the job's commands contains all the given data.
func warnsOf(l *world.Launch, data ...string) bool {
	return slices.ContainsFunc(l.Warnings(), func(w record.Warned) bool {
		text := fmt.Sprint(w.Text, w.Hints)
		return !slices.ContainsFunc(data, func(s string) bool { return !strings.Contains(text, s) })
	})
}

// The user leaves as soon as the statement allows it. A full cluster does not keep the sweep from finishing.
func TestStatementAwaitsRenting(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sky := w.Cloud("sky", 200*iaas.Dollar)
		go das.Occupy(time.Hour)
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
		sweep.AwaitReady(das)
		w.Require(sky.Rented() == 0, "the first statement has waited for the instances")

		sweep.AwaitRented()
		w.CloseLaptop(3 * minute)
		w.Require(sweep.Finishes() == 2, "%d tasks have finished at night", sweep.Finishes())
		sweep.Succeeds()
	})
}

// With the default lifetime, the results of two instances wait for longer than four hours.
func TestBurstSurvivesNight(t *testing.T) {
	runCostly(t, func(w *world.World) {
		sky := w.Cloud("sky", 80*iaas.Dollar) // the cap limits the hub's instance to about nine hours
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
		sweep.AwaitRented()

		w.CloseLaptop(4*time.Hour + 2*minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 2 && sky.Rented() == 2, "%d starts on %d instances", sweep.Starts(), sky.Rented())
		requireClean(w, sweep, sky)
	})
}

var twoTasks = world.Job{Tasks: 2, Takes: minute}

// startWithLoneHub starts a job on two instances, and returns when the launcher may leave. The pilot beside the hub
// is killed 45 s later. The other instance repeats its work and ends, so that only the hub remains, with both results.
func startWithLoneHub(w *world.World, job world.Job) (*world.Site, *world.Launch) {
	sky := w.Cloud("sky", 200*iaas.Dollar)
	l := w.Start(job)
	l.AwaitRented()
	l.AwaitStarts(2)

	for _, p := range sky.Pilots() {
		if p.Machine() == sky.AwaitHub().Machine() {
			time.AfterFunc(45*second, p.Kill)
		}
	}
	return sky, l
}

// The hub is killed at night. No process remains on its instance, but the idle timer sees the results.
func TestInstanceOutlivesKilledHub(t *testing.T) {
	for name, leave := range absences {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				sky, sweep := startWithLoneHub(w, twoTasks)
				time.AfterFunc(5*minute, sky.AwaitHub().Kill)
				leave(w, sweep, 7*minute)

				sweep.Succeeds()
				w.Require(sweep.Starts() == 3 && sky.Rented() == 2, "%d starts on %d instances", sweep.Starts(), sky.Rented())
				requireClean(w, sweep, sky)
			})
		})
	}
}

// The hub is killed at night, with the results of both workers. The launcher hears that their instance has ended before
// it has started the next hub.
func TestGangAwaitsNextHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky, gang := startWithLoneHub(w, world.Job{Workers: 2, Takes: minute})
		sky.SlowDown(world.Slowness{Login: 5 * second})
		time.AfterFunc(5*minute, sky.AwaitHub().Kill)
		w.CloseLaptop(6 * minute)
		gang.Succeeds()
	})
}

// The hub and the pilot of a host are killed at night, and its login is slow. The other host does not repeat the tasks
// whose results the next hub delivers.
func TestSweepAwaitsNextHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		slow := w.Host("slow", 1)
		fast := w.Host("fast", 1)
		sweep := w.Start(world.Job{Tasks: 6, Takes: 25 * second})
		sweep.AwaitReady(slow)
		sweep.AwaitReady(fast)
		sweep.AwaitStarts(2)
		w.Sleep(10 * second)

		time.AfterFunc(90*second, slow.Pilots()[0].Kill)
		time.AfterFunc(100*second, slow.AwaitHub().Kill)
		slow.SlowDown(world.Slowness{Login: 15 * second})
		w.CloseLaptop(2 * minute)
		sweep.Succeeds()
	})
}

// The launcher needs a minute to replace a killed hub. It neither releases the hub's instance nor rents another.
func TestHeadAwaitsItsNextHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky, sweep := startWithLoneHub(w, twoTasks)
		hub := sky.AwaitHub()
		time.AfterFunc(5*minute, func() {
			hub.Kill()
			hub.Machine().KillNextAgent()
			sky.SlowDown(world.Slowness{Login: 9 * second})
		})
		w.CloseLaptop(6 * minute)

		sweep.Succeeds()
		w.Require(sweep.Starts() == 3 && sky.Rented() == 2, "%d starts on %d instances", sweep.Starts(), sky.Rented())
	})
}

// The hub is killed at night, while the pilot on its instance still waits for work.
func TestHubIsKilledBesideItsPilot(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 200*iaas.Dollar)
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
		sweep.AwaitRented()
		sweep.AwaitStarts(2)

		time.AfterFunc(5*minute, sky.AwaitHub().Kill)
		w.CloseLaptop(12 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 2 && sky.Rented() == 2, "%d starts on %d instances", sweep.Starts(), sky.Rented())
	})
}

// The lifetime ends an instance that has results. The launcher reports that, with the key to change.
func TestEndOfLifetimeIsReported(t *testing.T) {
	for name, leave := range absences {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				sky := w.Cloud("sky", 20*iaas.Dollar, "lifetime = '10m'")
				sweep := w.Start(world.Job{Tasks: 1, Takes: minute})
				sweep.AwaitRented()
				head := sky.AwaitHub().Machine()

				leave(w, sweep, 12*minute)
				if sweep.Wait().Exit != 0 { // attach rents nothing
					sweep.Discard()
				}
				w.Require(warnsOf(sweep, strings.TrimPrefix(head.Name, "sky-"), "sky.lifetime="), "warnings: %v", sweep.Warnings())
			})
		})
	}
}

// The user stops the run before it has noticed that the lifetime has ended the instance with the results.
// The cleanup learns that from the provider, so it has nothing to retain.
func TestStopAfterLifetime(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Cloud("sky", 20*iaas.Dollar, "lifetime = '10m'")
		sweep := w.Start(world.Job{Tasks: 1, Takes: minute})
		sweep.AwaitRented()

		go w.Laptop.Disconnect(12*minute + 20*second)
		w.CloseLaptop(12 * minute)
		w.Sleep(15 * second)
		sweep.Interrupt()
		w.AwaitLaptop()
		sweep.InterruptAgain()
		sweep.Wait()
		sweep.LeavesNothing()
	})
}

// An attach without a network leaves the instance running, and names its price and the command that ends it.
func TestLeftInstanceIsReported(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar)
		job := w.Start(world.Job{Takes: minute})
		job.AwaitRented()

		go w.Laptop.Disconnect(5 * minute)
		absences["killed"](w, job, second)
		run := job.Wait().Run
		w.Require(len(sky.Machines()) == 1, "%d instances run", len(sky.Machines()))
		w.Require(warnsOf(job, cloudtest.Price.String(), "zorilla gc "+run), "warnings: %v", job.Warnings())

		w.AwaitLaptop()
		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
	})
}

// At night the pilot beside the hub runs out of tasks. The spot instance with the last task is then reclaimed.
func TestHeadReplacesReclaimedInstance(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 200*iaas.Dollar, "spot = true")
		sweep := w.Start(world.Job{Tasks: 2, FirstTakes: minute, Takes: 15 * minute})
		w.Sleep(10 * second)
		spot := sky.Machines()[1]
		spot.Disconnect(30 * second) // the hub's instance gets the first task
		sweep.AwaitStarts(2)
		sweep.AwaitRented()
		w.Sleep(5 * second)

		time.AfterFunc(13*minute, spot.Reclaim)
		w.CloseLaptop(30 * minute)
		w.Require(sweep.Starts() == 3 && sweep.Finishes() == 2, "%d starts and %d results at night", sweep.Starts(), sweep.Finishes())
		sweep.Succeeds()
	})
}
