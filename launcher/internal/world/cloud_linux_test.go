package world_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Four instances start while a cluster is full. When its two nodes become free, two instances end, and no task is lost.
func TestBurst(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sky := w.Cloud("sky", 200*iaas.Dollar, "after = '20s'")
		go das.Occupy(90 * second)
		sweep := w.Start(world.Job{Tasks: 24, AtOnce: 4, Takes: 30 * second})
		w.Sleep(19 * second)
		w.Require(sky.Rented() == 0, "an instance has started before the site's delay had passed")

		w.Sleep(minute)
		w.Require(len(sky.Pilots()) == 4, "%d pilots run on instances while the cluster is full", len(sky.Pilots()))
		sweep.AwaitFinishes(18)
		w.Require(len(sky.Machines()) == 2, "%d instances run beside the cluster's two nodes", len(sky.Machines()))

		sweep.Succeeds()
		w.Require(sky.Rented() == 4 && sweep.StartsAt(das) > 0, "%d instances, and %d tasks at the cluster", sky.Rented(), sweep.StartsAt(das))
		w.Require(len(sweep.Warnings())+len(world.Events[record.TasksRequeued](sweep)) == 0, "the run has reported trouble")
		requireClean(w, sweep, das, sky)
	})
}

// The cluster's tasks end first, so the instances are told to finish. Then the cluster's idle pilots leave.
func TestNothingIsRentedForRunningTasks(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Cluster("das", 2)
		sky := w.Cloud("sky", 200*iaas.Dollar, "after = '10s'")
		w.Start(world.Job{Tasks: 4, Takes: minute}).Succeeds()
		w.Require(sky.Rented() == 2, "%d instances were rented for 2 tasks", sky.Rented())
	})
}

// The first worker starts within five seconds of the boot of its instance, which takes 30 s.
func TestFirstWorkerOnInstance(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Cloud("sky", 20*iaas.Dollar, "after = '5s'")
		job := w.Start(world.Job{Takes: second})
		job.AwaitStarts(1)
		w.Require(w.Elapsed() >= 35*second && w.Elapsed() <= 40*second, "the worker has started after %v", w.Elapsed())
		job.Succeeds()
	})
}

// A worker is stopped before the lifetime of its instance ends, and continues on a second instance.
func TestLifetimeDrains(t *testing.T) {
	runCostly(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar, "lifetime = '10m'")
		job := w.Start(world.Job{Takes: 12 * minute, Checkpoint: true})
		job.Succeeds()

		drained := slices.ContainsFunc(world.Events[record.WorkerChanged](job), func(c record.WorkerChanged) bool { return c.Code == wire.ReasonWalltime })
		w.Require(drained, "the worker was not stopped in time")
		w.Require(sky.Rented() == 2, "%d instances have started", sky.Rented())
		requireClean(w, job, sky)
	})
}

// The instance with the hub is lost. The hub moves, and the worker on the other instance continues.
func TestHubMovesWhenHeadIsLost(t *testing.T) {
	for name, lose := range map[string]func(*world.Machine){"terminated": (*world.Machine).Terminate, "silent": (*world.Machine).Crash} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				sky := w.Cloud("sky", 200*iaas.Dollar)
				job := w.Start(world.Job{Workers: 2, Takes: 15 * minute})
				job.AwaitStarts(2)
				w.Sleep(10 * second)

				lose(sky.AwaitHub().Machine())
				job.Succeeds()
				w.Require(job.Starts() == 3 && sky.Rented() == 3, "%d starts on %d instances, want 3 of each", job.Starts(), sky.Rented())
				requireClean(w, job, sky)
			})
		})
	}
}

// absences are the ways in which a launcher leaves for some time, and returns.
var absences = map[string]func(*world.World, *world.Launch, time.Duration){
	"asleep":  func(w *world.World, _ *world.Launch, d time.Duration) { w.CloseLaptop(d) },
	"offline": func(w *world.World, _ *world.Launch, d time.Duration) { w.Laptop.Disconnect(d) },
	"killed": func(w *world.World, l *world.Launch, d time.Duration) {
		l.Launcher().Kill()
		w.Sleep(d)
		w.Require(l.Attach(), "the run cannot be taken over")
	},
}

// Three instances finish a job without the launcher. Only that of the hub remains, with all results.
func TestInstancesFinishAlone(t *testing.T) {
	jobs := map[string]world.Job{
		"sweep": {Tasks: 12, Takes: minute},
		"gang":  {Workers: 3, Takes: 4 * minute, Checkpoint: true},
	}
	for kind, job := range jobs {
		for name, leave := range absences {
			t.Run(kind+"-"+name, func(t *testing.T) {
				runCostly(t, func(w *world.World) {
					sky := w.Cloud("sky", 200*iaas.Dollar, "pilots = 3")
					l := w.Start(job)
					want := job.Tasks + job.Workers
					l.AwaitReady(sky)
					w.Sleep(20 * second)

					leave(w, l, 15*minute)
					w.Require(l.Finishes() == want && len(sky.Machines()) == 1, "%d results, and %d instances remain", l.Finishes(), len(sky.Machines()))
					l.Succeeds()
					w.Require(l.Starts() == want && sky.Rented() == 3, "%d starts on %d instances", l.Starts(), sky.Rented())
					requireClean(w, l, sky)
				})
			})
		}
	}
}

// Instances have all the workers that a sweep may use when the launcher leaves. The cluster works once it is free,
// and later repeats the tasks whose results have ended with the instances' lifetime.
func TestInstancesLeaveWorkToCluster(t *testing.T) {
	for _, lifetime := range []string{"10m", "4h"} {
		for name, leave := range absences {
			t.Run(lifetime+"-"+name, func(t *testing.T) {
				runCostly(t, func(w *world.World) {
					das := w.Cluster("das", 2)
					sky := w.Cloud("sky", 200*iaas.Dollar, "after = '5s'", "lifetime = '"+lifetime+"'")
					go das.Occupy(5 * minute)
					sweep := w.Start(world.Job{Tasks: 10, AtOnce: 2, Takes: 2 * minute})
					sweep.AwaitReady(das, sky)
					w.Sleep(20 * second)

					leave(w, sweep, 20*minute)
					w.Require(sweep.StartsAt(das) > 2 && sweep.StartsAt(sky) > 2, "%d tasks at the cluster, and %d on instances", sweep.StartsAt(das), sweep.StartsAt(sky))
					sweep.Succeeds()
					requireClean(w, sweep, das, sky)
				})
			})
		}
	}
}

// Running workers continue on their instances under a second and a third launcher.
func TestInstancesAreTakenOverTwice(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 200*iaas.Dollar)
		job := w.Start(world.Job{Workers: 2, Takes: 5 * minute})
		job.AwaitReady(sky)
		job.AwaitStarts(2)

		for range 2 {
			w.Sleep(minute)
			absences["killed"](w, job, minute)
		}
		job.Succeeds()
		w.Require(job.Starts() == 2, "%d starts of two workers", job.Starts())
		requireClean(w, job, sky)
	})
}

// An instance ends just before attach, so the hub still reports its pilot. The provider's listing shows that the pilot is
// gone. Its work must move to the hub's instance before that is released as idle.
func TestAttachAfterInstanceEnded(t *testing.T) {
	jobs := map[string]world.Job{
		"sweep": {Tasks: 2, Takes: 3 * minute},
		"gang":  {Workers: 2, Takes: 3 * minute},
	}
	for name, job := range jobs {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				sky := w.Cloud("sky", 200*iaas.Dollar, "pilots = 2")
				l := w.Start(job)
				l.AwaitReady(sky)
				l.AwaitStarts(2)
				w.Sleep(20 * second)

				l.Launcher().Kill()
				w.Sleep(2 * minute)
				for _, m := range sky.Machines() {
					if m != sky.AwaitHub().Machine() {
						m.Crash()
					}
				}
				w.Sleep(minute)
				w.Require(l.Attach(), "the run cannot be taken over")

				l.Succeeds()
				w.Require(l.Starts() == 3 && w.Elapsed() < 10*minute, "%d starts, want 3 within ten minutes", l.Starts())
				requireClean(w, l, sky)
			})
		})
	}
}

// After the lifetime of its only instance, attach ends with an error and rents nothing.
func TestAttachAfterLifetime(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 2, AtOnce: 1, Takes: minute}, "gang": {Takes: minute}} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				sky := w.Cloud("sky", 20*iaas.Dollar, "lifetime = '10m'")
				l := w.Start(job)
				l.AwaitReady(sky)

				absences["killed"](w, l, 15*minute)
				exit := l.Wait().Exit
				w.Require(exit == record.ExitSites && w.Elapsed() < 20*minute && sky.Rented() == 1, "status %d, with %d instances", exit, sky.Rented())
				l.Discard()
			})
		})
	}
}

// Results that exceed the traffic quota of the hub's instance stay on their own instance during the night.
func TestInstanceKeepsResultsAboveHubQuota(t *testing.T) {
	runCostly(t, func(w *world.World) {
		sky := w.Cloud("sky", 200*iaas.Dollar, "traffic = '10MB'")
		job := w.Start(world.Job{Workers: 2, Takes: minute, Bulk: 6e6})
		job.AwaitReady(sky)

		w.CloseLaptop(15 * minute)
		w.Require(len(sky.Machines()) == 2, "%d instances run in the morning", len(sky.Machines()))
		job.Succeeds()
	})
}

// A run ends on a full disk. Its results remain on their instances until the user collects or discards them, or the
// lifetime ends.
func TestInstancesRetainUndeliveredResults(t *testing.T) {
	collect := func(w *world.World, l *world.Launch) {
		w.Require(l.Attach(), "the run cannot be taken over")
		l.Succeeds()
		w.Require(l.Starts() == 2, "the program has started %d times", l.Starts())
	}
	tooLate := func(w *world.World, l *world.Launch) {
		w.Sleep(30 * minute)
		w.Require(l.Attach() && l.Wait().Err != nil, "attach has not reported the loss")
	}

	gang := world.Job{Workers: 2, Takes: minute}
	for name, c := range map[string]struct {
		job  world.Job
		then func(*world.World, *world.Launch)
	}{
		"gang":    {gang, collect},
		"sweep":   {world.Job{Tasks: 2, Takes: minute}, collect},
		"discard": {gang, func(_ *world.World, l *world.Launch) { l.Discard() }},
		"late":    {gang, tooLate},
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				sky := w.Cloud("sky", 20*iaas.Dollar, "lifetime = '30m'")
				l := w.Start(c.job)
				l.AwaitStarts(2)
				w.Laptop.SetDiskFull(true)
				w.Sleep(2 * minute)
				l.Interrupt()
				w.Require(l.Wait().Exit != 0, "the run has succeeded")

				w.Sleep(10 * minute)
				w.Laptop.SetDiskFull(false)
				w.GC()
				w.Require(len(sky.Machines()) == 1, "%d instances remain", len(sky.Machines()))

				c.then(w, l)
				requireClean(w, l, sky)
			})
		})
	}
}

// The laptop cannot write a result, and a sync fails while the instance retains it. Attach must still find the result,
// because it terminates an instance that offers none.
func TestSyncFailsWhileResultIsRetained(t *testing.T) {
	for name, job := range map[string]world.Job{
		"worker": {Workers: 1, Takes: minute},
		"sweep":  {Tasks: 1, Takes: minute},
	} {
		for n := 1; n <= 4; n++ {
			t.Run(fmt.Sprint(name, "/sync-", n), func(t *testing.T) {
				runLong(t, func(w *world.World) {
					sky := w.Cloud("sky", 20*iaas.Dollar)
					l := w.Start(job)
					l.AwaitStarts(1)
					w.Sleep(20 * second)

					sky.AwaitHub().Machine().FailSync(n)
					l.HideOutput(2 * minute)
					l.Wait()
					w.Sleep(2 * minute)

					l.Fetch()
					l.Succeeds()
					w.Require(l.Starts() == 1, "the program has started %d times", l.Starts())
				})
			})
		}
	}
}
