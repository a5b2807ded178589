package world_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// startLoan starts a sweep of three tasks on a host and a full cluster, and closes the laptop. It returns when the host
// has run the last task for 20 s. That task is borrowed from the cluster, whose node becomes free three minutes later.
func startLoan(w *world.World, takes time.Duration, labKeys ...string) (lab, das *world.Site, sweep *world.Launch) {
	lab = w.Host("lab", 1, labKeys...)
	das = w.Cluster("das", 1)
	w.JoinNetworks()
	busy := 2*takes + 20*second + 3*minute
	go das.Occupy(busy)
	sweep = w.Start(world.Job{Tasks: 3, Takes: takes})
	sweep.AwaitReady(lab, das)
	w.Sleep(20 * second)

	go w.CloseLaptop(busy + minute)
	sweep.AwaitStarts(3)
	w.Sleep(20 * second)
	return lab, das, sweep
}

// A lender is offline for 45 s at night, and the borrower finishes the task meanwhile. The hubs connect again without
// the launcher, so the lender learns of that before the loan expires.
func TestFinishedLoanSurvivesOutage(t *testing.T) {
	runLong(t, func(w *world.World) {
		_, das, sweep := startLoan(w, minute, "node_timeout = '30s'")
		das.Head.Disconnect(45 * second)
		sweep.Succeeds()
	})
}

// The same for a task that still runs at the borrower.
func TestRunningLoanSurvivesOutage(t *testing.T) {
	runLong(t, func(w *world.World) {
		_, das, sweep := startLoan(w, 4*minute, "node_timeout = '30s'")
		das.Head.Disconnect(45 * second)
		sweep.Succeeds()
	})
}

// After the same outage, an idle host still borrows the tasks that wait for a full cluster.
func TestLoansContinueAfterOutage(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		das := w.Cluster("das", 1)
		w.JoinNetworks()
		go das.Occupy(10 * minute)
		sweep := w.Start(world.Job{Tasks: 6, Takes: minute})
		sweep.AwaitReady(lab, das)
		w.Sleep(20 * second)

		time.AfterFunc(minute, func() { das.Head.Disconnect(45 * second) })
		w.CloseLaptop(10 * minute)
		sweep.Succeeds()
	})
}

// The borrower's hub is killed. The lender does not take the running task back while the borrower's pilot waits for
// node_timeout.
func TestBorrowerLosesHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab, _, sweep := startLoan(w, 4*minute)
		lab.AwaitHub().Kill()
		sweep.Succeeds()
	})
}

// The borrower's pilot succeeds its killed hub in time to renew the loan of a task that is longer than node_timeout.
func TestSuccessorRenewsLoan(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab, _, sweep := startLoan(w, 6*minute, "node_timeout = '1m'")
		lab.AwaitHub().Kill()
		sweep.Succeeds()
		w.Require(sweep.Starts() == 3, "%d starts for 3 tasks", sweep.Starts())
	})
}

// A lender stays offline for longer than the borrower's node_timeout, and takes its task back.
func TestLongOutageEndsLoan(t *testing.T) {
	runCostly(t, func(w *world.World) {
		_, das, sweep := startLoan(w, 6*minute, "node_timeout = '1m'")
		das.Head.Disconnect(200 * second)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 4, "%d starts for 3 tasks, want one more", sweep.Starts())
	})
}

// The connection between the hubs survives a brief outage, and so does the loan.
func TestLoanSurvivesBriefOutage(t *testing.T) {
	runLong(t, func(w *world.World) {
		_, das, sweep := startLoan(w, minute)
		das.Head.Disconnect(10 * second)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 3, "%d starts for 3 tasks", sweep.Starts())
	})
}

// loseHubAtNight runs two tasks on a host with one slot. The hub is killed just before the first ends, while the
// laptop sleeps.
func loseHubAtNight(w *world.World, checkpoint bool) {
	solo := w.Host("solo", 1, "node_timeout = '1m'")
	sweep := w.Start(world.Job{Tasks: 2, Takes: 55 * second, Checkpoint: checkpoint})
	sweep.AwaitReady(solo)
	w.Sleep(10 * second)

	time.AfterFunc(40*second, solo.AwaitHub().Kill)
	w.CloseLaptop(9 * minute)
	sweep.Succeeds()
}

// The pilot takes over from the hub, and starts the second task.
func TestSweepLosesHub(t *testing.T) {
	runLong(t, func(w *world.World) { loseHubAtNight(w, false) })
}

// The hub has told the pilot that the second task has no checkpoint, so the pilot starts that task too.
func TestCheckpointSweepLosesHub(t *testing.T) {
	runLong(t, func(w *world.World) { loseHubAtNight(w, true) })
}

// A pilot has finished a task and died. Then the hub is killed too. The pilot that takes over must not repeat that task,
// whose result is on the hub's disk.
func TestSuccessorSkipsFinishedTasks(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Hosts("lab", 2, "node_timeout = '1m'")
		sweep := w.Start(world.Job{Tasks: 5, Takes: minute})
		sweep.AwaitReady(lab)
		w.Sleep(10 * second)

		time.AfterFunc(70*second, sweep.Pilot(1).Kill)
		time.AfterFunc(100*second, lab.AwaitHub().Kill)
		w.CloseLaptop(9 * minute)
		sweep.Succeeds()
	})
}

// The hub is killed at night, and a pilot takes over. The launcher reaches the other pilot first, and takes its results.
func TestLauncherReturnsToSuccessor(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 200*iaas.Dollar, "node_timeout = '1m'")
		sweep := w.Start(world.Job{Tasks: 6, AtOnce: 2, Takes: minute})
		sweep.AwaitRented()
		sweep.AwaitReady(sky)
		sweep.AwaitStarts(2)

		time.AfterFunc(150*second, sky.AwaitHub().Kill)
		w.CloseLaptop(7 * minute)
		sweep.Succeeds()
	})
}

// A hub is paused at night, and its pilot turns to the hub of another site. The pilot must return afterwards, because a
// hub that serves no pilot leaves after ten minutes without the launcher.
func TestHubStaysAfterPause(t *testing.T) {
	runLong(t, func(w *world.World) {
		east := w.Host("east", 1)
		west := w.Host("west", 1)
		w.JoinNetworks()
		sweep := w.Start(world.Job{Tasks: 2, Takes: 13 * minute})
		sweep.AwaitReady(east, west)
		w.Sleep(20 * second)

		go w.CloseLaptop(13 * minute)
		w.Sleep(minute)
		east.AwaitHub().Pause(45 * second)
		w.Sleep(10*minute + 30*second)
		w.Require(len(east.Hubs()) == 1, "the hub has left while its pilot runs a task")
		sweep.Succeeds()
	})
}

// A hub is paused as its pilot finishes a task. The pilot leaves the result in the shared directory and ends. The hub
// must find that result before it gives the task to the idle host.
func TestPausedHubFindsResults(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		das := w.Cluster("das", 2)
		w.JoinNetworks()
		sweep := w.Start(world.Job{Tasks: 5, Takes: minute})
		sweep.AwaitReady(lab, das)
		w.Sleep(20 * second)

		go w.CloseLaptop(6 * minute)
		sweep.AwaitStarts(5)
		w.Sleep(50 * second)
		for _, pilot := range das.Pilots() {
			time.AfterFunc(80*second, pilot.Terminate)
		}
		das.AwaitHub().Pause(106 * second) // it ends just before the host's next request for tasks
		sweep.Succeeds()
		w.Require(sweep.Starts() == 5, "%d starts for 5 tasks", sweep.Starts())
	})
}

// The lender's hub is killed while the borrower runs the task, or after it has finished it. The pilot that succeeds that
// hub does not start the task.
func TestSuccessorSkipsLentTask(t *testing.T) {
	for name, killAfter := range map[string]time.Duration{"running": 30 * second, "finished": 100 * second} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				east := w.Host("east", 1, "node_timeout = '1m'")
				das := w.Cluster("das", 2)
				w.JoinNetworks()
				go das.Occupy(50 * second)
				sweep := w.Start(world.Job{Tasks: 4, Takes: 80 * second})
				sweep.AwaitReady(east, das)
				w.Sleep(20 * second)

				go w.CloseLaptop(9 * minute)
				sweep.AwaitStarts(4)
				w.Sleep(killAfter)
				east.AwaitHub().Kill()
				sweep.Succeeds()
				w.Require(sweep.Starts() == 4, "%d starts for 4 tasks", sweep.Starts())
			})
		})
	}
}

// A host joins just after the shares were sent, and gets a task from the share of a queued cluster. The laptop closes a
// moment later. The cluster has learned of that, and does not run the task too.
func TestShareShrinksAtOnce(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		go das.Occupy(2 * minute)
		lab := w.Host("lab", 1)
		lab.SlowDown(world.Slowness{Login: 2 * second})
		sweep := w.Start(world.Job{Tasks: 2, Takes: 5 * minute})
		sweep.AwaitStarts(1)

		w.Sleep(second / 10)
		w.CloseLaptop(10 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 2, "%d starts for 2 tasks", sweep.Starts())
	})
}

// The first statement about two sites has a hint if they cannot exchange tasks. It is not repeated in either case.
func TestStatementNamesSeparateShares(t *testing.T) {
	for name, joined := range map[string]bool{"joined": true, "apart": false} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				w.Host("lab", 1)
				w.Cluster("das", 1)
				if joined {
					w.JoinNetworks()
				}
				sweep := w.Start(world.Job{Tasks: 4, Takes: 30 * second})
				sweep.Succeeds()

				statements := slices.DeleteFunc(world.Events[record.Noted](sweep), func(n record.Noted) bool { return !n.Code.IsReadiness() })
				w.Require(len(statements) == 1, "got the statements %+v, want one", statements)
				hasHint := len(statements[0].Hints) > 0
				w.Require(hasHint != joined, "got the statement %+v", statements[0])
			})
		})
	}
}
