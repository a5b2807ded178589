package world_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func withCores(n int) func(*workload.Spec) { return func(s *workload.Spec) { s.Cores = n } }

// upWithPilot starts a session without -n, and returns its own pilot at a cluster.
func upWithPilot(w *world.World, das *world.Site) (*world.Session, *world.Process) {
	session := w.Up(0)
	w.Sleep(20 * second)
	requirePilots(w, das, 1)
	return session, das.Pilots()[0]
}

func requirePilots(w *world.World, das *world.Site, want int) {
	_, active := das.Jobs()
	w.Require(len(das.Pilots()) == want && active == want, "%d pilots in %d batch jobs, want %d", len(das.Pilots()), active, want)
}

func requireOnly(w *world.World, das *world.Site, own *world.Process) {
	w.Sleep(10 * second)
	requirePilots(w, das, 1)
	w.Require(slices.Contains(das.Pilots(), own), "the session has lost its own pilot")
}

func TestSweepEnlargesSession(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 4)
		session, own := upWithPilot(w, das)

		for range 2 {
			sweep := session.Start(world.Job{Tasks: 5, Takes: minute})
			w.Sleep(30 * second)
			w.Require(sweep.Starts() == 4, "%d tasks run on 4 nodes", sweep.Starts())

			w.Sleep(minute)
			w.Require(!sweep.Ended() && len(das.Pilots()) <= 2, "%d pilots wait for the last task", len(das.Pilots()))
			sweep.Succeeds()
			w.Require(len(sweep.Warnings()) == 0, "warnings: %v", sweep.Warnings())
			requireOnly(w, das, own)
		}
		session.Down()
	})
}

func TestAddedPilotsLeaveTheQueue(t *testing.T) {
	for _, isInterrupted := range []bool{false, true} {
		t.Run(fmt.Sprint(isInterrupted), func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 4)
				session, own := upWithPilot(w, das)
				das.Delay(30 * minute)

				sweep := session.Start(world.Job{Tasks: 3, Takes: 30 * second})
				w.Sleep(10 * second)
				_, active := das.Jobs()
				w.Require(active == 3, "%d batch jobs for 3 tasks", active)
				if isInterrupted {
					sweep.Abort()
				} else {
					sweep.AwaitStarts(3)
					requireOnly(w, das, own)
				}
				sweep.Wait()
				requireOnly(w, das, own)
				session.Down()
			})
		})
	}
}

func TestChosenSizeLimitsSweep(t *testing.T) {
	for name, c := range map[string]struct {
		workers int
		keys    []string
	}{
		"-n 2":     {workers: 2},
		"pilots=2": {keys: []string{"pilots = 2"}},
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 4, c.keys...)
				session := w.Up(c.workers)
				w.Sleep(20 * second)

				for tasks, want := range map[int]int{2: 0, 4: 1} {
					sweep := session.Start(world.Job{Tasks: tasks, Takes: 20 * second})
					sweep.Succeeds()
					notes := slices.DeleteFunc(sweep.Notes(), func(text string) bool { return !strings.Contains(text, name) })
					w.Require(len(notes) == want, "a sweep of %d tasks has the notes %q", tasks, notes)
				}
				submitted, _ := das.Jobs()
				w.Require(submitted == 2, "%d pilots were submitted", submitted)
				session.Down()
			})
		})
	}
}

// The arrays of zorilla slurm are unlisted sweeps.
func TestUnlistedSweepAddsNoPilots(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 4)
		session, _ := upWithPilot(w, das)
		session.Start(world.Job{Tasks: 3, Takes: 20 * second, Edit: func(s *workload.Spec) { s.Unlisted = true }})
		w.Sleep(15 * second)
		requirePilots(w, das, 1)
		w.Sleep(minute)
		session.Down()
	})
}

func TestSweepsShareAddedPilots(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 6)
		session, own := upWithPilot(w, das)

		long := session.Start(world.Job{Tasks: 2, Takes: 2 * minute})
		w.Sleep(20 * second)
		short := session.Start(world.Job{Tasks: 3, Takes: minute})
		w.Sleep(30 * second)
		requirePilots(w, das, 5)

		short.Succeeds()
		w.Sleep(10 * second)
		requirePilots(w, das, 2)
		long.Succeeds()
		w.Require(long.Starts() == 2 && short.Starts() == 3, "%d and %d starts", long.Starts(), short.Starts())
		requireOnly(w, das, own)
		session.Down()
	})
}

func TestSweepGetsLargerPilots(t *testing.T) {
	for name, c := range map[string]struct {
		tasks  int
		isIdle bool // the session's own pilot has left
	}{
		"one task":    {tasks: 1},
		"three tasks": {tasks: 3},
		"idle":        {tasks: 3, isIdle: true},
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.WideCluster("das", 4)
				session, own := upWithPilot(w, das)
				if c.isIdle {
					w.Sleep(11 * minute)
				}

				sweep := session.Start(world.Job{Tasks: c.tasks, Takes: minute, Edit: withCores(2)})
				w.Sleep(30 * second)
				w.Require(sweep.Starts() == c.tasks, "%d tasks run", sweep.Starts())
				sweep.Succeeds()
				if c.isIdle {
					w.Sleep(10 * second)
					requirePilots(w, das, 0)
				} else {
					requireOnly(w, das, own)
				}
				session.Down()
			})
		})
	}
}

func TestSweepsOfTwoSizes(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.WideCluster("das", 6)
		session, own := upWithPilot(w, das)

		narrow := session.Start(world.Job{Tasks: 3, Takes: 2 * minute})
		w.Sleep(20 * second)
		wide := session.Start(world.Job{Tasks: 4, AtOnce: 2, Takes: minute, Edit: withCores(2)})
		w.Sleep(30 * second)
		w.Require(narrow.Starts() == 3 && wide.Starts() == 2, "%d and %d tasks run", narrow.Starts(), wide.Starts())

		narrow.Succeeds()
		wide.Succeeds()
		submitted, _ := das.Jobs()
		w.Require(submitted == 5, "%d pilots were submitted", submitted)
		requireOnly(w, das, own)
		session.Down()
	})
}

func TestRefusedSweepLeavesSessionIntact(t *testing.T) {
	for _, pause := range []time.Duration{0, 11 * minute} { // the session's own pilot leaves after ten minutes
		t.Run(fmt.Sprint(pause), func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.WideCluster("das", 4)
				session, _ := upWithPilot(w, das)
				w.Sleep(pause)

				result := session.Start(world.Job{Tasks: 3, Takes: minute, Edit: withCores(3)}).Wait()
				hasCause := strings.Contains(fmt.Sprint(result.Err), world.ErrNodesTooSmall.Error())
				w.Require(result.Exit == record.ExitSites && hasCause, "status %d: %v", result.Exit, result.Err)

				next := session.Start(world.Job{Tasks: 3, Takes: minute})
				w.Sleep(30 * second)
				w.Require(next.Starts() == 3, "%d tasks of the next sweep run", next.Starts())
				next.Succeeds()
				session.Down()
			})
		})
	}
}

// The sweep's pilots wait in the queue, so the site can grow all the time.
func TestOversizedJobFailsBesideSweep(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.WideCluster("das", 4)
		session, _ := upWithPilot(w, das)
		das.Delay(30 * minute)

		sweep := session.Start(world.Job{Tasks: 3, Takes: minute})
		w.Sleep(10 * second)
		job := session.Start(world.Job{Takes: second, Edit: withCores(2)})
		w.Sleep(10 * second)
		w.Require(job.Ended() && job.Wait().Exit == record.ExitSites, "the job waits for pilots that cannot run it")
		sweep.Succeeds()
		session.Down()
	})
}

// The session's own pilot has left, and the sweep's are too large to start.
func TestJobGetsOwnPilotBesideSweep(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.WideCluster("das", 4)
		session, _ := upWithPilot(w, das)
		w.Sleep(11 * minute)
		go das.Fragment(2, 3*minute)
		w.Sleep(second)

		sweep := session.Start(world.Job{Tasks: 2, Takes: minute, Edit: withCores(2)})
		w.Sleep(10 * second)
		job := session.Start(world.Job{Takes: 10 * second})
		w.Sleep(30 * second)
		w.Require(job.Finishes() == 1 && job.Starts() == 1, "the job has started %d times, and finished %d times", job.Starts(), job.Finishes())
		if job.Ended() {
			sweep.Succeeds()
		}
		session.Down()
	})
}

func TestAddedPilotReplacesOwn(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 3)
		session, own := upWithPilot(w, das)

		sweep := session.Start(world.Job{Tasks: 6, Takes: minute})
		sweep.AwaitStarts(3)
		own.Preempt()
		sweep.Succeeds()
		w.Sleep(10 * second)
		requirePilots(w, das, 1)
		session.Down()
	})
}

func TestCancellationLimitsOnlyItsSweep(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 4)
		session, own := upWithPilot(w, das)

		sweep := session.Start(world.Job{Tasks: 16, Takes: minute})
		sweep.AwaitStarts(4)
		added := slices.DeleteFunc(das.Pilots(), func(p *world.Process) bool { return p == own })
		added[0].Cancel()
		sweep.Succeeds()
		submitted, _ := das.Jobs()
		w.Require(submitted == 4, "%d pilots were submitted", submitted)
		requireOnly(w, das, own)

		next := session.Start(world.Job{Tasks: 4, Takes: minute})
		w.Sleep(30 * second)
		w.Require(next.Starts() == 4, "%d tasks of the next sweep run", next.Starts())
		next.Succeeds()
		session.Down()
	})
}

func TestEnlargedSessionAtNight(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 4)
		session, _ := upWithPilot(w, das)
		sweep := session.Start(world.Job{Tasks: 16, Takes: 2 * minute})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(4)
		w.Sleep(10 * second)

		go w.CloseLaptop(30 * minute)
		w.Sleep(minute)
		das.Pilots()[1].Preempt()
		w.Sleep(4 * minute)
		requirePilots(w, das, 4)

		sweep.AwaitFinishes(16)
		w.Sleep(minute)
		w.Require(len(das.Pilots()) <= 1, "%d pilots are idle", len(das.Pilots()))
		w.AwaitLaptop()
		sweep.Succeeds()
		session.Start(world.Job{Takes: second}).Succeeds()
		session.Down()
	})
}

func TestAttachKeepsEnlargement(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 4)
		session, _ := upWithPilot(w, das)
		sweep := session.Start(world.Job{Tasks: 24, Takes: minute})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(4)

		sweep.Launcher().Kill()
		w.Sleep(minute)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		w.Sleep(30 * second)
		das.Pilots()[1].Preempt()
		w.Sleep(3 * minute)
		requirePilots(w, das, 4)
		sweep.Succeeds()
	})
}

func TestSweepRentsInstancesInSession(t *testing.T) {
	for name, c := range map[string]struct {
		workers, rented int
		maxCost         iaas.Money
	}{
		"default": {rented: 3, maxCost: 200 * iaas.Dollar},
		"low cap": {rented: 2, maxCost: 20 * iaas.Dollar},
		"-n 1":    {workers: 1, rented: 1, maxCost: 200 * iaas.Dollar},
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				sky := w.Cloud("sky", c.maxCost)
				session := w.Up(c.workers)
				session.Start(world.Job{Tasks: 3, Takes: 3 * minute}).Succeeds()
				w.Sleep(4 * minute)
				w.Require(sky.Rented() == c.rented && len(sky.Machines()) == 1, "%d of %d instances remain", len(sky.Machines()), sky.Rented())
				session.Down()
			})
		})
	}
}
