package world_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A worker is replaced and finishes without a launcher. Attach is then killed twice, before it has collected
// the results from the hub.
func TestAttachIsKilledAtOnce(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		go das.Occupy(minute)
		job := w.Start(world.Job{Workers: 2, Takes: minute})
		job.AwaitReady(das)
		job.Launcher().Kill()

		first := job.Pilot(1)
		w.Sleep(30 * second)
		first.Kill()
		job.AwaitFinishes(2)
		w.Sleep(minute)

		for range 2 {
			w.Require(job.Attach(), "the run cannot be taken over")
			w.Sleep(second / 2)
			job.Launcher().Kill()
			w.Sleep(2 * minute)
		}
		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
	})
}

// Attach collects the result of one worker, and is killed before it has renewed the hub's appointment. The hub does not
// start that worker again.
func TestAttachIsKilledAfterDownload(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		job := w.Start(world.Job{Workers: 2, Takes: 5 * minute})
		job.AwaitReady(das)
		first := job.Pilot(1)
		w.Sleep(10 * second)
		job.Launcher().Kill()

		w.Sleep(4 * minute)
		first.Kill()
		job.AwaitFinishes(1)
		w.Sleep(86 * second)

		w.Require(job.Attach(), "the run cannot be taken over")
		w.Sleep(3 * second / 2)
		job.Launcher().Kill()
		w.Sleep(minute)
		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
	})
}

// The laptop sleeps just after attach has begun, and again just after it has reached one site. That site does not get
// the tasks that the other site has finished.
func TestAttachSleepsInRollCall(t *testing.T) {
	runLong(t, func(w *world.World) {
		near := w.Host("near", 1)
		far := w.Host("far", 1)
		sweep := w.Start(world.Job{Tasks: 8, Takes: minute})
		sweep.AwaitReady(near)
		sweep.AwaitReady(far)
		w.Sleep(10 * second)
		sweep.Launcher().Kill()
		w.Sleep(2 * minute)

		near.SlowDown(world.Slowness{Login: second})
		far.SlowDown(world.Slowness{Login: 10 * second})
		w.Require(sweep.Attach(), "the run cannot be taken over")
		w.Sleep(second)
		w.CloseLaptop(70 * second)
		w.Sleep(15 * second)
		w.CloseLaptop(3 * minute)
		sweep.Succeeds()
	})
}

// The launcher cannot store a result, asks the site to retain it, and is killed. Attach downloads that result.
func TestAttachFindsUnstoredResult(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 2)
		sweep := w.Start(world.Job{Tasks: 3, Takes: 30 * second})
		sweep.AwaitReady(lab)
		sweep.AwaitStarts(2)
		w.Laptop.FailSync(1)
		sweep.AwaitFinishes(2)
		w.Sleep(second)
		sweep.Launcher().Kill()

		w.Sleep(minute)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
	})
}

// Attach gives up, because the laptop is offline. It does not stop the sweep when the network returns a moment later.
func TestAttachWhileOffline(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 2 * minute})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(1)
		w.Sleep(10 * second)
		sweep.Launcher().Kill()

		go w.Laptop.Disconnect(40 * second)
		w.Sleep(second)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		r := sweep.Wait()
		w.Require(r.Exit == record.ExitSites && r.Continues, "got status %d; the run continues: %v", r.Exit, r.Continues)

		w.Sleep(20 * second)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
	})
}

// The laptop sleeps while attach waits for the hub that stores the results. The sleep does not count as a timeout.
func TestAttachSleepsBeforeHubAnswers(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		lab.SlowDown(world.Slowness{Login: 2 * second})
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute, OutAt: "lab"})
		sweep.AwaitReady(lab)
		sweep.Launcher().Kill()
		w.Sleep(minute)

		w.Require(sweep.Attach(), "the run cannot be taken over")
		w.Sleep(second)
		w.CloseLaptop(12 * minute)
		sweep.Succeeds()
	})
}

// The user stops attach before it has logged in to the instance, so nobody has asked that for results.
func TestAttachIsStoppedBeforeInstanceAnswers(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar)
		job := w.Start(world.Job{Takes: minute})
		job.AwaitRented()
		job.AwaitReady(sky)
		job.Launcher().Kill()
		w.Sleep(2 * minute)

		go sky.Machines()[0].Disconnect(20 * second)
		w.Sleep(second)
		w.Require(job.Attach(), "the run cannot be taken over")
		w.Sleep(second)
		job.Abort()
		job.Wait()
		w.Require(len(sky.Machines()) == 1, "the instance with the result was terminated")

		w.Sleep(20 * second)
		job.Fetch()
		requireClean(w, job, sky)
	})
}

// The same at a cluster without a hub, whose pilots have left their results in the shared directory and exited.
func TestInterruptedAttachLeavesSharedResults(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Cluster("lab", 1, "hub = 'none'", "walltime = '8m'")
		job := w.Start(world.Job{Takes: minute})
		job.AwaitStarts(1)
		w.Sleep(20 * second)
		job.Launcher().Kill()
		w.Sleep(10 * minute)

		go w.Laptop.Disconnect(minute)
		w.Sleep(second)
		w.Require(job.Attach(), "the run cannot be taken over")
		w.Sleep(second)
		job.Abort()
		job.Wait()

		w.Sleep(minute)
		job.Fetch()
		w.Require(job.Starts() == 1, "%d starts", job.Starts())
		requireClean(w, job, lab)
	})
}

// The network returns three minutes after attach has begun. The cluster must not rerun the cloud's finished task.
func TestAttachMissesCloud(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sky := w.Cloud("sky", 20*iaas.Dollar)
		go das.Occupy(5 * minute)
		sweep := w.Start(world.Job{Tasks: 2, AtOnce: 1, Takes: minute})
		sweep.AwaitRented()
		sweep.AwaitReady(sky)
		w.Sleep(10 * second)
		sweep.Launcher().Kill()
		w.Sleep(2 * minute)

		go w.Laptop.Disconnect(3 * minute)
		w.Sleep(second)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
		w.Require(len(sky.Machines()) == 0, "the instance still runs")
	})
}

// Attach reaches the provider two minutes before the instance. The host must not rerun the instance's finished task.
func TestAttachMissesInstance(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		sky := w.Cloud("sky", 20*iaas.Dollar, "pilots = 1", "after = '1s'")
		sweep := w.Start(world.Job{Tasks: 2, Takes: 2 * minute})
		sweep.AwaitStarts(2)
		sweep.AwaitReady(lab, sky)
		w.Sleep(10 * second)
		sweep.Launcher().Kill()
		w.Sleep(2 * minute)

		go sky.Machines()[0].Disconnect(2 * minute)
		w.Sleep(second)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
		w.Require(sweep.Starts() == 2, "%d starts for 2 tasks", sweep.Starts())
	})
}

// One site is offline for three minutes when attach begins. The other site continues with its own tasks, and repeats none.
func TestAttachMissesOneSite(t *testing.T) {
	runCostly(t, func(w *world.World) {
		near := w.Host("near", 1)
		far := w.Host("far", 1)
		sweep := w.Start(world.Job{Tasks: 12, Takes: 35 * second})
		sweep.AwaitReady(near)
		sweep.AwaitReady(far)
		w.Sleep(10 * second)
		sweep.Launcher().Kill()
		w.Sleep(minute)

		go far.Head.Disconnect(3 * minute)
		w.Sleep(second)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		w.Sleep(170 * second)
		w.Require(sweep.Starts() == 12, "%d tasks have started during the outage, want all", sweep.Starts())
		sweep.Succeeds()
	})
}

// The pilots join a new hub while the launcher already asks that hub to fetch their results. A pilot may refuse the hub
// at first.
func TestAttachStoresResultsOfJoiningPilots(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 4)
		sweep := w.Start(world.Job{Tasks: 20, Takes: minute, OutAt: "das"})
		sweep.AwaitReady(das)
		sweep.Launcher().Kill()

		sweep.AwaitStarts(8)
		w.Sleep(10 * second)
		das.AwaitHub().Kill()
		sweep.AwaitStarts(12)
		w.Sleep(10 * second)

		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
		w.Require(sweep.Starts() == 20, "%d starts for 20 tasks", sweep.Starts())
	})
}

// The pilots of a dead hub join the new one up to ten seconds apart. The first must not get the others' finished tasks.
func TestAttachAwaitsAllPilots(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 4)
		sweep := w.Start(world.Job{Tasks: 8, Takes: minute})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(4)
		w.Sleep(10 * second)
		sweep.Launcher().Kill()

		w.Sleep(53 * second)
		das.AwaitHub().Kill()
		w.Sleep(3 * minute)

		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
	})
}

// The launcher and the hub are dead. Attach withholds the tasks until old pilots have had time to join the new hub.
// It must not say that the site can continue before the site has got them.
func TestAttachReplacesHubBeforeSleep(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 3, Takes: minute})
		sweep.AwaitStarts(1)
		sweep.AwaitReady(das)
		sweep.Launcher().Kill()
		das.AwaitHub().Kill()

		w.Sleep(10 * second)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.AwaitReady(das)
		w.CloseLaptop(6 * minute)
		w.Require(sweep.Finishes() >= 3, "%d tasks have finished at night", sweep.Finishes())
		sweep.Succeeds()
	})
}

// The launcher is killed just after it has started the worker. The run is already saved, so attach gets the result.
func TestLauncherIsKilledAtFirstStart(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Host("solo", 1)
		job := w.Start(world.Job{Takes: minute})
		job.AwaitStarts(1)
		w.Sleep(second / 10)
		job.Launcher().Kill()
		w.Sleep(2 * minute)

		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
	})
}

// A job runs at two clusters whose hubs do not reach each other, although each hears of the other's pilots. The workers
// finish without a launcher, and their pilots leave. Neither hub repeats the worker whose result is at the other hub.
func TestHubLeavesOtherSitesWorkerAlone(t *testing.T) {
	runCostly(t, func(w *world.World) {
		east := w.Cluster("east", 2)
		west := w.Cluster("west", 2)
		w.JoinNetworks()
		job := w.Start(world.Job{Workers: 3, Takes: 3 * minute})
		job.AwaitStarts(3)
		w.Require(job.StartsAt(east) > 0 && job.StartsAt(west) > 0, "the job runs at one site")
		w.Sleep(45 * second)
		job.Launcher().Kill()
		w.Sleep(5 * minute)

		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
		w.Require(job.Starts() == 3, "%d workers have started, want 3", job.Starts())
	})
}

// The user interrupts an attach that cannot log in. It has stopped nothing, so the next attach gets the finished result.
func TestAttachIsInterruptedWhileOffline(t *testing.T) {
	runLong(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		job := w.Start(world.Job{Takes: minute})
		job.AwaitReady(solo)
		job.AwaitStarts(1)
		w.Sleep(10 * second)
		job.Launcher().Kill()
		w.Sleep(2 * minute)

		go w.Laptop.Disconnect(minute)
		w.Sleep(second)
		w.Require(job.Attach(), "the run cannot be taken over")
		w.Sleep(15 * second)
		job.Interrupt()
		job.Wait()

		w.AwaitLaptop()
		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
		w.Require(job.Starts() == 1, "the worker has started %d times", job.Starts())
	})
}

// Attach cannot store a worker's result, so the instance keeps running. The next attach downloads the result.
func TestAttachRetainsResultOnInstance(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar)
		job := w.Start(world.Job{Takes: minute})
		job.AwaitReady(sky)
		job.AwaitStarts(1)
		w.Sleep(10 * second)
		job.Launcher().Kill()
		w.Sleep(2 * minute)

		w.Laptop.FailSync(1)
		w.Require(job.Attach(), "the run cannot be taken over")
		r := job.Wait()
		w.Require(r.Exit == record.ExitSites && !r.Continues, "got status %d; the run continues: %v", r.Exit, r.Continues)

		job.Fetch()
		job.Succeeds()
	})
}

// The laptop sleeps while attach is connecting to a dead hub. The attempts that fail as it wakes do not fail the site.
func TestAttachSleepsWhileConnecting(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, "walltime = '8m'")
		job := w.Start(world.Job{Takes: minute})
		job.AwaitStarts(1)
		job.AwaitReady(das)
		job.Launcher().Kill()
		das.AwaitHub().Kill()

		w.Sleep(10 * minute) // the last agent to leave removes the hub's socket, for which attach then waits
		w.Require(job.Attach(), "the run cannot be taken over")
		w.Sleep(4 * second)
		w.CloseLaptop(5 * minute)
		job.Succeeds()
	})
}

// Attach downloads a result during its roll call, which waits for another site. The launcher is killed before it has
// appointed the hub, and the task's pilot ends. The hub knows of the delivery, and does not repeat the task.
func TestDeliveryDuringRollCall(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 2)
		far := w.Host("far", 1)
		sweep := w.Start(world.Job{Tasks: 3, Takes: 5 * minute})
		sweep.AwaitStarts(3)
		sweep.AwaitReady(lab, far)
		w.Sleep(10 * second)
		sweep.Launcher().Kill()

		w.Sleep(4*minute + 30*second)
		go far.Head.Disconnect(2 * minute)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.AwaitFinishes(3)
		w.Sleep(3 * second)
		sweep.Launcher().Kill()
		for _, p := range lab.Pilots()[1:] {
			p.Terminate()
		}

		w.Sleep(15 * minute)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
		w.Require(sweep.Starts() == 3, "%d starts for 3 tasks", sweep.Starts())
	})
}
