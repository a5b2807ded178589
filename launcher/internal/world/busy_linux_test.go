package world_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// One pilot has no task left while the other still works. It must not stay and be charged, nor be replaced.
func TestIdlePilotLeaves(t *testing.T) {
	for name, night := range map[string]time.Duration{"day": 0, "night": 3 * minute} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				sweep := w.Start(world.Job{Tasks: 3, Takes: 2 * minute})
				sweep.AwaitStarts(2)
				sweep.AwaitReady(das)
				if night > 0 {
					go w.CloseLaptop(night)
				}

				sweep.AwaitFinishes(2)
				w.Sleep(8 * second)
				w.Require(len(das.Pilots()) == 1, "%d pilots run for the last task", len(das.Pilots()))

				w.Sleep(80 * second)
				w.Require(len(das.Pilots()) == 1, "the idle pilot was replaced")
				sweep.Succeeds()
			})
		})
	}
}

// The last task loses its pilot at night, after the idle one has left.
func TestRetryGetsNewPilotAtNight(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 3, Takes: 2 * minute})
		sweep.AwaitReady(das)
		go w.CloseLaptop(9 * minute)

		sweep.AwaitFinishes(2)
		w.Sleep(minute)
		sweep.Pilot(3).Preempt()
		w.Sleep(5 * minute)
		w.Require(sweep.Finishes() == 3, "%d tasks have finished at night", sweep.Finishes())
		sweep.Succeeds()
	})
}

// Other jobs leave one core of each node. The sweep runs on those, and rents nothing for what they supply.
func TestSweepRunsOnFragments(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.WideCluster("das", 4)
		sky := w.Cloud("sky", 200*iaas.Dollar)
		go das.Fragment(4, time.Hour)
		sweep := w.Start(world.Job{Tasks: 4, Takes: 3 * minute})

		sweep.AwaitStarts(4)
		w.Require(w.Elapsed() < 40*second, "the tasks have started after %v", w.Elapsed())
		sweep.Succeeds()
		w.Require(sky.Rented() == 0, "%d instances were rented", sky.Rented())
	})
}

// walltime sets the time limit of a task.
func walltime(d time.Duration) func(*workload.Spec) {
	return func(s *workload.Spec) { s.Walltime = d }
}

// Only jobs with the time of one task fit before a maintenance. Each such pilot runs one task, so it needs successors.
func TestSweepRunsInGap(t *testing.T) {
	for name, night := range map[string]time.Duration{"day": 0, "night": 10 * minute} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.WideCluster("das", 4)
				das.Gap(3 * minute)
				sweep := w.Start(world.Job{Tasks: 12, AtOnce: 4, Takes: 100 * second, Edit: walltime(2 * minute)})
				sweep.AwaitStarts(4)
				w.Require(w.Elapsed() < 20*second, "the tasks have started after %v", w.Elapsed())
				sweep.AwaitReady(das)
				if night > 0 {
					go w.CloseLaptop(night)
				}

				sweep.AwaitFinishes(12)
				w.Require(w.Elapsed() < 6*minute, "three rounds of 100 s have taken %v", w.Elapsed())
				sweep.Succeeds()
			})
		})
	}
}

// The tasks of a job array wait in the queue only once. A sweep that outlasts its first pilots must not wait twice.
func TestSuccessorsWaitWhilePilotsWork(t *testing.T) {
	for name, night := range map[string]time.Duration{"day": 0, "night": 10 * minute} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				das.Delay(2 * minute)
				sweep := w.Start(world.Job{Tasks: 16, Takes: minute, Edit: walltime(65 * second)})
				sweep.AwaitStarts(2)
				began := w.Elapsed()
				sweep.AwaitReady(das)
				if night > 0 {
					w.Sleep(20 * second)
					go w.CloseLaptop(night)
				}

				sweep.AwaitFinishes(16)
				took := w.Elapsed() - began
				w.Require(took < 9*minute+20*second, "eight rounds of a minute have taken %v", took)
				sweep.Succeeds()
			})
		})
	}
}

// A launcher that returns does not know how long pilots have had to wait. The successors must keep their places in the queue.
func TestSuccessorsOutlastAnAbsence(t *testing.T) {
	absences := map[string]func(*world.World, *world.Launch){
		"sleep": func(w *world.World, _ *world.Launch) { w.CloseLaptop(5 * minute) },
		"attach": func(w *world.World, sweep *world.Launch) {
			w.Sleep(5 * minute)
			sweep.Launcher().Kill()
			w.Sleep(5 * second)
			w.Require(sweep.Attach(), "the run cannot be taken over")
		},
	}
	for name, absence := range absences {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				das.Delay(2 * minute)
				sweep := w.Start(world.Job{Tasks: 12, Takes: minute, Edit: walltime(65 * second)})
				sweep.AwaitReady(das)
				w.Sleep(10 * second)
				absence(w, sweep)

				sweep.AwaitFinishes(12)
				submitted, _ := das.Jobs()
				w.Require(submitted == 8, "%d jobs were submitted, want two generations with two of each size", submitted)
				w.Require(w.Elapsed() < 9*minute+20*second, "one wait and six rounds have taken %v", w.Elapsed())
				sweep.Succeeds()
			})
		})
	}
}

// A successor may start while its predecessor runs, and would then exceed the user's number.
func TestFixedPilotsGetNoEarlySuccessors(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 4, "pilots = 2")
		das.Delay(2 * minute)
		sweep := w.Start(world.Job{Tasks: 10, Takes: minute, Edit: walltime(65 * second)})
		sweep.AwaitStarts(8)
		w.Sleep(50 * second)
		submitted, _ := das.Jobs()
		w.Require(submitted == 2, "%d jobs were submitted while the first two run", submitted)
		sweep.Succeeds()
	})
}

// Only the hub can tell a new launcher which of the waiting jobs are small. Those must keep their places in the queue.
func TestAttachKeepsBothSizesWaiting(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		das.Delay(4 * minute)
		sweep := w.Start(world.Job{Tasks: 4, Takes: 10 * second, Edit: walltime(minute)})
		sweep.AwaitReady(das)
		w.Sleep(70 * second)
		sweep.Launcher().Kill()
		w.Sleep(5 * second)

		w.Require(sweep.Attach(), "the run cannot be taken over")
		w.Sleep(90 * second)
		submitted, active := das.Jobs()
		w.Require(submitted == 4 && active == 4, "%d jobs were submitted and %d wait, want two of each size", submitted, active)
		sweep.Succeeds()
	})
}

// The limit shows only when two pilots for one worker have the user's places.
func TestSmallPilotsYieldAtJobLimit(t *testing.T) {
	if runtime.NumCPU() < 2 {
		t.Skip("a pilot offers no more cores than this machine has")
	}
	for name, night := range map[string]time.Duration{"day": 0, "night": 3 * minute} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.WideCluster("das", 4)
				das.LimitJobs(2)
				sweep := w.Start(world.Job{Tasks: 10, Takes: 2 * minute})
				sweep.AwaitReady(das)
				w.Sleep(10 * second)
				if night > 0 {
					go w.CloseLaptop(night)
				}

				w.Sleep(130 * second)
				slots := 0
				for _, p := range das.Pilots() {
					slots += p.Slots()
				}
				w.Require(slots == 4, "the pilots have %d cores, want those of two nodes", slots)
				sweep.Succeeds()
				w.Require(sweep.Starts() == 10, "10 tasks have started %d times", sweep.Starts())
			})
		})
	}
}
