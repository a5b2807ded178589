package world_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// keepData has the two settings that decide whether a checkpoint may go to another site.
var keepData = map[string]string{"anywhere": "keep_data = 'anywhere'", "here": world.KeepData}

// A cluster ends a worker's job, and starts no other. Within 20 s the worker continues at another site. It gets its
// checkpoint, unless that must not leave the cluster.
func TestJobOutlivesItsCluster(t *testing.T) {
	for name, key := range keepData {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				east := w.Cluster("east", 1, key)
				west := w.Cluster("west", 1)
				go west.Occupy(10 * second)
				job := w.Start(world.Job{Takes: 200 * second, Checkpoint: true})
				w.Require(job.Pilot(1).Site() == east, "the worker has started at the busy cluster")
				w.Sleep(70 * second)

				go east.Occupy(time.Hour)
				job.Pilot(1).Preempt()
				w.Sleep(20 * second)
				w.Require(job.StartsAt(west) == 1, "the worker has not moved within 20 s")
				moved := west.Nodes[0].StoresCheckpoint()
				w.Require(moved == (key != world.KeepData), "the other site has the checkpoint: %v", moved)
				job.Succeeds()
			})
		})
	}
}

// A site loses its pilot and its hub. The worker continues from the laptop's copy of its checkpoint, which no other
// site had.
func TestCheckpointFromLaptop(t *testing.T) {
	runCostly(t, func(w *world.World) {
		east := w.Cluster("east", 1)
		west := w.Cluster("west", 1)
		w.JoinNetworks()
		go west.Occupy(10 * second)
		job := w.Start(world.Job{Takes: 200 * second, Checkpoint: true})
		job.AwaitStarts(1)
		w.Sleep(70 * second)
		w.Require(w.Laptop.StoresCheckpoint(), "the laptop has no checkpoint")
		w.Require(!slices.ContainsFunc(west.Machines(), (*world.Machine).StoresCheckpoint), "the other site has a checkpoint")

		job.Pilot(1).Kill()
		east.Head.Wipe()
		job.Succeeds()
	})
}

// A worker saves its first checkpoint while the laptop sleeps, and its pilot is then killed. When the laptop wakes, the
// worker continues at another site from the copy of its hub, unless that must not leave the site.
func TestCheckpointWhileLaptopSleeps(t *testing.T) {
	for name, c := range map[string]struct {
		key       string
		connected bool
	}{"sites apart": {}, "sites connected": {connected: true}, "keep_data": {key: world.KeepData}} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				east := w.Cluster("east", 1, c.key)
				west := w.Cluster("west", 1)
				if c.connected {
					w.JoinNetworks()
				}
				go west.Occupy(10 * second)
				job := w.Start(world.Job{Takes: 200 * second, Checkpoint: true})
				job.AwaitReady(east)
				w.Sleep(15 * second)

				go east.Occupy(time.Hour)
				go w.CloseLaptop(70 * second)
				w.Sleep(69 * second)
				w.Require(east.Head.StoresCheckpoint() && !west.Head.StoresCheckpoint(), "want the checkpoint only at its own hub")
				job.Pilot(1).Kill()

				moved := job.Pilot(2).Machine().StoresCheckpoint()
				w.Require(moved == (c.key != world.KeepData), "the other site has the checkpoint: %v", moved)
				job.Succeeds()
			})
		})
	}
}

// A program outlasts several pilots while the laptop sleeps. Each time it continues from the copy at its hub.
func TestCheckpointsOutlastWalltimeAtNight(t *testing.T) {
	for name, tasks := range map[string]int{"task": 1, "worker": 0} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				das := w.Cluster("das", 1, "walltime = '8m'")
				job := w.Start(world.Job{Tasks: tasks, Takes: 15 * minute, Checkpoint: true})
				job.AwaitReady(das)
				w.Sleep(2 * minute)

				w.CloseLaptop(25 * minute)
				w.Require(job.Finishes() == 1 && job.Starts() > 2, "%d starts and %d results at night", job.Starts(), job.Finishes())
				job.Succeeds()
			})
		})
	}
}

// A worker outlasts its first pilot at night, and its second pilot is killed. It does not start again from the older
// checkpoint among the files that it saved at the first.
func TestLostWorkerKeepsNewestCheckpoint(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1, "walltime = '8m'")
		job := w.Start(world.Job{Takes: 12 * minute, Checkpoint: true})
		job.AwaitReady(das)
		go w.CloseLaptop(12 * minute)
		job.AwaitStarts(2)
		w.Sleep(3 * minute)

		job.Pilot(2).Kill()
		job.Succeeds()
	})
}

// A program starts and loses its pilot while the laptop sleeps. The launcher has never heard of that attempt, but finds
// its checkpoint.
func TestCheckpointOfUnknownAttempt(t *testing.T) {
	for name, tasks := range map[string]int{"task": 1, "worker": 0} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				go das.Occupy(minute)
				job := w.Start(world.Job{Tasks: tasks, Takes: 200 * second, Checkpoint: true})
				job.AwaitReady(das)
				go w.CloseLaptop(5 * minute)
				job.AwaitStarts(1)
				w.Sleep(70 * second)

				w.Require(das.Head.StoresCheckpoint(), "the hub has no checkpoint")
				go das.Occupy(4 * minute)
				job.Pilot(1).Kill()
				job.Succeeds()
			})
		})
	}
}

// stopInTheEvening starts a task, and preempts its pilot while the laptop is awake. The cluster is then busy for a time.
func stopInTheEvening(w *world.World, das *world.Site, busy time.Duration) *world.Launch {
	sweep := w.Start(world.Job{Tasks: 1, Takes: 2 * minute, Checkpoint: true})
	sweep.AwaitReady(das)
	w.Sleep(minute)

	go das.Occupy(busy)
	sweep.Pilot(1).Preempt()
	w.Sleep(40 * second)
	return sweep
}

// finishesAtNight closes the laptop, and requires that the only task of a sweep finishes meanwhile.
func finishesAtNight(w *world.World, sweep *world.Launch) {
	w.CloseLaptop(8 * minute)
	w.Require(sweep.Finishes() == 1, "the task has not finished at night")
	sweep.Succeeds()
}

// The pilot of a sweep with checkpoints ends in the evening. Its successor starts after the laptop was closed.
func TestCheckpointOfTheEvening(t *testing.T) {
	runLong(t, func(w *world.World) {
		finishesAtNight(w, stopInTheEvening(w, w.Cluster("das", 1), 2*minute))
	})
}

// The hub ends too. The one that replaces it gets the checkpoint from the laptop.
func TestCheckpointReachesNewHub(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := stopInTheEvening(w, das, 4*minute)
		das.AwaitHub().Kill()
		w.Sleep(2 * minute)
		finishesAtNight(w, sweep)
	})
}

// A waiting task may start at any site, so the other site's hub gets its checkpoint, unless that must not leave its site.
func TestWaitingCheckpointReachesOtherHub(t *testing.T) {
	for name, key := range keepData {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				east := w.Cluster("east", 1, key)
				west := w.Cluster("west", 1)
				go west.Occupy(5 * minute)
				sweep := stopInTheEvening(w, east, 2*minute)
				moved := west.Head.StoresCheckpoint()
				w.Require(moved == (key != world.KeepData), "the other site has the checkpoint: %v", moved)
				sweep.Succeeds()
			})
		})
	}
}

// A task loses a pilot during each of several brief wakes, and continues in the absence that follows.
func TestCheckpointSurvivesBriefWakes(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 10 * minute, Checkpoint: true})
		sweep.AwaitReady(das)
		for n := 1; n <= 2; n++ {
			w.CloseLaptop(4 * minute)
			w.Require(sweep.Starts() == n, "%d starts before wake %d", sweep.Starts(), n)
			w.Sleep(10 * second)
			go das.Occupy(minute)
			sweep.Pilot(n).Preempt()
			w.Sleep(20 * second)
		}
		finishesAtNight(w, sweep)
	})
}

// A task whose pilot is killed in the evening holds up neither the other tasks nor the cluster's node.
func TestWaitingTaskFreesItsSlot(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 3, AtOnce: 1, Takes: 100 * second, Checkpoint: true})
		sweep.AwaitReady(das)
		w.Sleep(45 * second)
		go das.Occupy(2 * minute)
		sweep.Pilot(1).Kill()
		w.Sleep(30 * second)

		w.CloseLaptop(12 * minute)
		w.Require(sweep.Finishes() == 3 && len(das.Pilots()) == 0, "%d results and %d pilots in the morning", sweep.Finishes(), len(das.Pilots()))
		sweep.Succeeds()
	})
}

// A site loses its hub and one of two pilots at night. The other pilot runs the tasks that have never started. The task
// of the lost pilot waits for the laptop, which has its checkpoint.
func TestOnlyCheckpointedTaskWaitsWithoutHub(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 2, "node_timeout = '1m'")
		sweep := w.Start(world.Job{Tasks: 4, Takes: 2 * minute, Checkpoint: true})
		sweep.AwaitReady(lab)
		w.Sleep(30 * second)

		time.AfterFunc(40*second, lab.Pilots()[0].Kill)
		time.AfterFunc(45*second, lab.AwaitHub().Kill)
		w.CloseLaptop(12 * minute)
		w.Require(sweep.Finishes() == 3 && sweep.Starts() == 4, "%d starts and %d results at night", sweep.Starts(), sweep.Finishes())
		sweep.Succeeds()
	})
}

// The hub with the newest checkpoint is paused when the laptop wakes. The worker waits for it, although another site is free.
func TestCheckpointAtPausedHub(t *testing.T) {
	runCostly(t, func(w *world.World) {
		east := w.Cluster("east", 1)
		west := w.Cluster("west", 1)
		go west.Occupy(10 * second)
		job := w.Start(world.Job{Takes: 200 * second, Checkpoint: true})
		job.AwaitReady(east)
		w.Sleep(30 * second)

		go east.Occupy(time.Hour)
		go w.CloseLaptop(70 * second)
		w.Sleep(69 * second)
		job.Pilot(1).Kill()
		east.AwaitHub().Pause(4 * minute)
		job.Succeeds()
	})
}

// The same holds for a task, and for a launcher that takes over and has never reached that hub.
func TestAttachWaitsForCheckpoint(t *testing.T) {
	runCostly(t, func(w *world.World) {
		east := w.Cluster("east", 1)
		west := w.Cluster("west", 1)
		go west.Occupy(10 * second)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 200 * second, Checkpoint: true})
		sweep.AwaitReady(east)
		w.Sleep(15 * second)

		go east.Occupy(time.Hour)
		sweep.Launcher().Kill()
		w.Sleep(70 * second)
		sweep.Pilot(1).Kill()
		go east.AwaitHub().Pause(4 * minute)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
	})
}

// A launcher reports at once that a hub's disk was emptied, with the checkpoints of the night. Its successor could not tell.
func TestLostHubIsReportedAtOnce(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, "shared = 'none'")
		job := w.Start(world.Job{Takes: 4 * minute, Checkpoint: true})
		job.AwaitReady(das)

		hub := das.AwaitHub()
		time.AfterFunc(2*minute, func() {
			hub.Kill()
			das.Head.Wipe()
		})
		w.CloseLaptop(150 * second)
		w.Sleep(10 * second)
		w.Require(job.Warned(record.WarnCheckpointLost), "the run has not mentioned the checkpoints")
		job.Succeeds()
	})
}

// A launcher that is stopped before it has reached the site of the output directory has asked no hub for checkpoints.
func TestAttachIsStoppedBeforeListing(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: 4 * minute, Checkpoint: true, OutAt: "das"})
		sweep.AwaitReady(das)
		sweep.AwaitStarts(1)
		sweep.Launcher().Kill()
		w.Sleep(2 * minute)

		go w.Laptop.Disconnect(3 * minute)
		w.Sleep(second)
		w.Require(sweep.Attach(), "the run cannot be taken over")
		w.Sleep(second)
		sweep.Interrupt()
		sweep.Wait()
		w.Require(sweep.Warned(record.WarnCheckpointLost), "the run has not mentioned the checkpoints")
	})
}

// A run says that its program took no checkpoint only if that is what happened.
func TestNoteOfNoCheckpoint(t *testing.T) {
	noted := func(job *world.Launch) bool {
		job.Wait()
		return slices.ContainsFunc(world.Events[record.Noted](job), func(n record.Noted) bool {
			return n.Code == "" && strings.Contains(n.Text, "--checkpoint")
		})
	}

	t.Run("program too short", func(t *testing.T) {
		runLong(t, func(w *world.World) {
			go w.Cluster("das", 1).Occupy(minute)
			w.Require(noted(w.Start(world.Job{Tasks: 1, Takes: second / 10, Checkpoint: true})), "the note is missing")
		})
	})
	t.Run("program never started", func(t *testing.T) {
		runLong(t, func(w *world.World) {
			go w.Host("solo", 1).Head.Disconnect(5 * minute)
			w.Sleep(second)
			w.Require(!noted(w.Start(world.Job{Takes: minute, Checkpoint: true})), "the note blames the program")
		})
	})
	for name, tasks := range map[string]int{"task at night": 1, "worker at night": 0} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				job := w.Start(world.Job{Tasks: tasks, Takes: 200 * second, Checkpoint: true})
				job.AwaitStarts(1)
				job.AwaitReady(das)
				w.CloseLaptop(10 * minute)
				w.Require(!noted(job), "the note denies the checkpoints that the hub had")
			})
		})
	}
}
