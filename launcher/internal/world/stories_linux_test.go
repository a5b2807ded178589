package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

const (
	second = time.Second
	minute = time.Minute
)

// Two sites work through a sweep while the laptop sleeps for five minutes.
func TestLaptopSleeps(t *testing.T) {
	world.Run(t, func(w *world.World) {
		lab := w.Host("lab", 2)
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 40, Takes: 20 * second})
		sweep.AwaitReady(lab, das)
		w.Sleep(30 * second)

		w.CloseLaptop(5 * minute)
		w.Require(sweep.Finishes() == 40, "only %d tasks have finished while the laptop slept", sweep.Finishes())
		sweep.Succeeds()
	})
}

// The same for a whole night, during which the cluster's pilots reach their wall time.
func TestNight(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Host("lab", 2)
		das := w.Cluster("das", 2, "walltime = '3h'")
		sweep := w.Start(world.Job{Tasks: 80, Takes: 20 * minute})
		sweep.AwaitReady(lab, das)
		w.Sleep(30 * second)

		w.CloseLaptop(8 * time.Hour)
		w.Require(sweep.Finishes() == 80, "only %d tasks have finished while the laptop slept", sweep.Finishes())
		sweep.Succeeds()
	})
}

// With a lease of several days, a hub still submits and admits pilots on the second day.
func TestLongLease(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1, "walltime = '1h'")
		sweep := w.Start(world.Job{Tasks: 62, Takes: 25 * minute, Lease: 72 * time.Hour})
		sweep.AwaitReady(das)

		w.CloseLaptop(27 * time.Hour)
		w.Require(sweep.Finishes() == 62, "only %d tasks have finished while the laptop slept", sweep.Finishes())
		sweep.Succeeds()
	})
}

// A launcher that is offline for longer than the lease gives up. The results still wait for attach.
func TestOfflineBeyondLease(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 3, Takes: 2 * minute, Lease: 20 * minute})
		sweep.AwaitReady(das)

		w.Laptop.Disconnect(2 * time.Hour)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
		w.Require(sweep.Finishes() == 3, "3 tasks have finished %d times", sweep.Finishes())
	})
}

// The lease counts from the loss of the connection, and not from the start of the session.
func TestShortOutageOfOldSession(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Host("lab", 2)
		sweep := w.Start(world.Job{Tasks: 20, Takes: minute, Lease: 5 * minute})
		w.Sleep(370 * second)

		w.Laptop.Disconnect(2 * minute)
		sweep.Succeeds()
	})
}

// While the launcher is dead, the hub waits for a busy queue for longer than its own lease, and replaces the pilots at
// their wall time. A plain gc leaves all that alone.
func TestHubRunsSweepAlone(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2, "walltime = '5m'")
		go das.Occupy(12 * minute)
		sweep := w.Start(world.Job{Tasks: 12, Takes: minute})
		sweep.AwaitReady(das)

		sweep.Launcher().Kill()
		sweep.AwaitFinishes(12)
		w.GC()

		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
	})
}

// A worker continues from its checkpoint after its pilot was killed, and another launcher collects the results.
func TestCheckpointAndAttach(t *testing.T) {
	world.Run(t, func(w *world.World) {
		lab := w.Hosts("lab", 2)
		job := w.Start(world.Job{Workers: 2, Takes: 200 * second, Checkpoint: true})
		job.AwaitReady(lab)
		w.Sleep(50 * second)

		lab.Pilots()[0].Kill()
		w.Sleep(10 * second)
		w.Require(job.Starts() == 3, "the worker was not replaced within ten seconds")

		job.Launcher().Kill()
		w.Sleep(minute)
		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
	})
}

// An interrupted sweep continues from its checkpoints, and its results go to a directory at the site.
func TestRerunWithOutputAtSite(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 4, Takes: minute, Checkpoint: true, OutAt: "das"})
		sweep.AwaitStarts(4)
		w.Sleep(33 * second)

		sweep.Interrupt()
		w.Require(sweep.Wait().Exit == record.ExitInterrupted, "the run was not interrupted")
		sweep.Rerun()
		sweep.Succeeds()
		w.Require(sweep.Starts() == 6, "%d starts for two finished and two interrupted tasks", sweep.Starts())
	})
}

// A cloud helps while the cluster is busy.
func TestCloudHelps(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		w.Cloud("sky", 20*iaas.Dollar)
		go das.Occupy(time.Hour)

		sweep := w.Start(world.Job{Tasks: 4, Takes: minute})
		sweep.Succeeds()
	})
}

// A session runs a second job after a job of its pilots was preempted.
func TestSessionSurvivesPreemption(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		session := w.Up(2)
		first := session.Start(world.Job{Tasks: 4, Takes: 30 * second})
		first.AwaitStarts(2)
		w.Sleep(10 * second)

		das.Pilots()[0].Preempt()
		first.Succeeds()
		session.Start(world.Job{Workers: 2, Takes: 30 * second}).Succeeds()
		session.Down()
	})
}

// The task of a rerun starts while the laptop sleeps, and continues from the earlier run's checkpoint.
func TestCheckpointWhileAway(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 200 * second, Checkpoint: true})
		sweep.AwaitStarts(1)
		w.Sleep(150 * second)
		sweep.Interrupt()
		sweep.Wait()

		go das.Occupy(minute)
		sweep.Rerun()
		sweep.AwaitReady(das)
		w.CloseLaptop(3 * minute)
		w.Require(sweep.Finishes() == 1, "the task has not finished at night")
		sweep.Succeeds()
	})
}

// A plain gc keeps a result that exists only on an instance, and attach collects it.
func TestGCKeepsCloudResults(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Cloud("sky", 20*iaas.Dollar)
		job := w.Start(world.Job{Takes: minute})
		job.AwaitStarts(1)
		w.Sleep(10 * second)

		job.Launcher().Kill()
		job.AwaitFinishes(1)
		w.Sleep(5 * second)
		w.GC()

		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
		w.Require(job.Starts() == 1, "the worker has started %d times", job.Starts())
	})
}

// A new job fails if the only host of an idle session is unreachable. The session uses the host again when it returns.
func TestIdleSessionWithUnreachableHost(t *testing.T) {
	world.Run(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		session := w.Up(1)
		w.Sleep(15 * minute)
		w.Require(len(lab.Pilots()) == 0, "the idle pilot has not exited")

		go w.Laptop.Disconnect(10 * minute)
		w.Sleep(second)
		result := session.Start(world.Job{Workers: 1, Takes: second}).Wait()
		w.Require(result.Exit == record.ExitSites, "the job has ended with status %d", result.Exit)

		w.Sleep(11 * minute)
		session.Start(world.Job{Workers: 1, Takes: second}).Succeeds()
		session.Down()
	})
}
