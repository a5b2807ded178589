package world_test

import (
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A suspended batch job continues, as a plain one does. Neither the site's timeout nor the wall time advances meanwhile.
func TestSuspendedJob(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 2, "walltime = '10m'")
		job := w.Start(world.Job{Takes: 3 * minute})
		job.AwaitStarts(1)
		w.Sleep(12 * second)

		das.Suspend(15 * minute)
		job.Succeeds()
		w.Require(job.Starts() == 1, "the program has started %d times", job.Starts())
		w.Require(job.Warned(record.WarnSuspended), "the run has not mentioned the suspension")
	})
}

// The same while the laptop sleeps, so that the hub must ask the scheduler.
func TestSuspendedWhileAway(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 3 * minute})
		sweep.AwaitReady(das)
		w.Sleep(30 * second)

		go w.CloseLaptop(time.Hour)
		w.Sleep(minute)
		das.Suspend(40 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 2, "%d starts for two tasks", sweep.Starts())
	})
}

// The tasks start at night. The laptop then wakes just long enough for the hub to resign, but not to appoint it again.
func TestSuspendedDuringBriefWake(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 3)
		go das.Occupy(minute)
		sweep := w.Start(world.Job{Tasks: 4, Takes: minute})
		sweep.AwaitReady(das)

		time.AfterFunc(150*second, func() { das.Suspend(8 * minute) })
		w.CloseLaptop(5 * minute)
		for len(world.Events[record.PilotChanged](sweep)) < 2 { // the hub, and then the pilot
			w.Sleep(10 * time.Millisecond)
		}
		w.CloseLaptop(7 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 4, "%d starts for four tasks", sweep.Starts())
	})
}

// The login node kills the hub again and again, and the batch job continues.
func TestReapedHub(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		job := w.Start(world.Job{Takes: 4 * minute})
		job.AwaitStarts(1)

		for range 3 {
			w.Sleep(25 * second)
			das.AwaitHub().Kill()
			w.Sleep(25 * second)
			das.AwaitHub().Terminate()
		}
		job.Succeeds()
		w.Require(job.Starts() == 1, "the program has started %d times", job.Starts())
	})
}

// The delay between hubs grows to ten minutes, which does not count against the pilots.
func TestHubIsReapedForHours(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		job := w.Start(world.Job{Takes: 90 * minute})
		job.AwaitStarts(1)

		for range 14 {
			w.Sleep(minute)
			das.AwaitHub().Kill()
		}
		job.Succeeds()
		w.Require(job.Starts() == 1, "the program has started %d times", job.Starts())
	})
}

// The first hub, and later its replacement, are stalled before they have answered.
func TestStalledHubs(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		job := w.Start(world.Job{Takes: 5 * minute})
		das.AwaitHub().Pause(2 * minute)
		job.AwaitStarts(1)

		das.AwaitHub().Kill()
		das.AwaitHub().Pause(2 * minute)
		job.Succeeds()
		w.Require(job.Starts() == 1, "the program has started %d times", job.Starts())
	})
}

// A silent pilot is named within 30 seconds. After the site's timeout it is killed, and then replaced.
func TestSilenceEnds(t *testing.T) {
	world.Run(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		job := w.Start(world.Job{Takes: 12 * minute})
		job.AwaitStarts(1)
		w.Sleep(10 * second)

		go lab.Pilots()[0].Pause(time.Hour)
		w.Sleep(30 * second)
		w.Require(job.Warned(record.WarnSilent), "the silence was not reported within 30 seconds")

		w.Sleep(11 * minute)
		w.Require(job.Starts() == 2 && len(lab.Pilots()) == 1, "got %d starts and the pilots %v", job.Starts(), lab.Pilots())
		job.Interrupt()
		job.Wait()
	})
}

// The scheduler's report of a failed node is evidence, so the worker need not wait for the site's timeout.
func TestFailedNodeIsReplaced(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		job := w.Start(world.Job{Takes: 2 * minute})
		job.AwaitStarts(1)
		w.Sleep(10 * second)

		das.Pilots()[0].Machine().Crash()
		w.Sleep(7 * minute)
		w.Require(job.Starts() == 2, "the worker was not replaced after the scheduler had given up its node")
		job.Succeeds()
	})
}

// A site that the launcher cannot reach runs its part of a sweep, so the other site must not.
func TestSilentSiteKeepsItsTasks(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 2)
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 12, Takes: minute})
		sweep.AwaitReady(lab, das)
		w.Sleep(30 * second)

		das.Head.Disconnect(8*minute, w.Laptop)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 12, "%d starts for twelve tasks", sweep.Starts())
	})
}

// The hub takes over while a pilot is paused, and does not give that pilot's task to the other one.
func TestHubWaitsForSilentPilot(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 4, Takes: minute})
		sweep.AwaitStarts(2)
		w.Sleep(20 * second)

		go das.Pilots()[0].Pause(8 * minute)
		w.CloseLaptop(12 * minute)
		w.Require(sweep.Finishes() == 4, "%d tasks have finished while the laptop slept", sweep.Finishes())
		sweep.Succeeds()
	})
}

// A node_timeout of more than ten minutes applies to every pilot, also to one whose claim was its first sign of life.
func TestLongNodeTimeout(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Hosts("lab", 2, "node_timeout = '30m'")
		job := w.Start(world.Job{Workers: 2, Takes: 12 * minute})
		job.AwaitStarts(2)
		w.Sleep(20 * second)

		go lab.Nodes[0].Disconnect(11 * minute)
		lab.Nodes[1].Disconnect(11 * minute)
		job.Succeeds()
		w.Require(job.Starts() == 2, "%d starts for two workers", job.Starts())
	})
}

// The delay between hubs stays well below a short lease.
func TestReapedHubWithShortLease(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		job := w.Start(world.Job{Takes: 10 * minute, Lease: 2 * minute})
		job.AwaitStarts(1)

		for range 10 {
			hub := das.AwaitHub()
			w.Sleep(20 * second)
			hub.Kill()
		}
		job.Succeeds()
		w.Require(job.Starts() == 1, "the program has started %d times", job.Starts())
	})
}

// Without a hub, a host that never answers again does not make the site fail, because the other host still works.
func TestOneSilentHostWithoutHub(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 2, "hub = 'none'")
		sweep := w.Start(world.Job{Tasks: 12, Takes: 2 * minute, Lease: 11 * minute})
		sweep.AwaitStarts(2)
		w.Sleep(10 * second)

		go lab.Nodes[0].Freeze(time.Hour)
		sweep.Succeeds()
		for _, c := range world.Events[record.SiteChanged](sweep) {
			w.Require(c.State != record.SiteFailed, "the site has failed")
		}
	})
}

// A pilot returns just after node_timeout, while the launcher is about to end it. Its exit is no second loss.
func TestReturningPilotIsReplacedOnce(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 2, "node_timeout = '1m'")
		sweep := w.Start(world.Job{Tasks: 1, Takes: 4 * minute})
		sweep.AwaitStarts(1)
		sweep.AwaitReady(lab)

		lab.SlowDown(world.Slowness{Login: 20 * second})
		sweep.Pilot(1).Pause(70 * second)
		w.Sleep(2 * minute)
		w.Require(len(lab.Pilots()) <= 2, "two hosts have %d pilots", len(lab.Pilots()))
		sweep.Succeeds()
	})
}

// A launcher that has taken over asks the scheduler about a silent pilot, although it has submitted nothing itself.
func TestSuspendedAfterAttach(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		job := w.Start(world.Job{Takes: 3 * minute})
		job.AwaitReady(das)
		job.AwaitStarts(1)
		w.Sleep(20 * second)

		job.Launcher().Kill()
		w.Require(job.Attach(), "the run cannot be taken over")
		w.Sleep(30 * second)

		das.Suspend(12 * minute)
		job.Succeeds()
		w.Require(job.Starts() == 1, "the program has started %d times", job.Starts())
	})
}

// A launcher that takes over learns from the hub about a pilot that is silent, and waits for it.
func TestAttachWhileSuspended(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		job := w.Start(world.Job{Takes: 3 * minute})
		job.AwaitReady(das)
		job.AwaitStarts(1)
		w.Sleep(20 * second)

		go das.Suspend(15 * minute)
		w.Sleep(minute)
		job.Launcher().Kill()
		w.Sleep(minute)

		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
		w.Require(job.Starts() == 1, "the program has started %d times", job.Starts())
	})
}

// Without a hub, the launcher applies the site's timeout itself.
func TestShortTimeoutWithoutHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Hosts("lab", 2, "hub = 'none'", "node_timeout = '1m'")
		job := w.Start(world.Job{Workers: 2, Takes: 5 * minute})
		job.AwaitStarts(2)

		go job.Pilot(1).Pause(time.Hour)
		w.Sleep(2 * minute)
		w.Require(job.Starts() == 3, "the worker was not replaced within two minutes")
		job.Succeeds()
	})
}

// The launcher returns while the pilots are suspended, with tasks that the hub has given them. The hub may not have
// noticed their silence yet.
func TestLauncherReturnsToSuspendedPilots(t *testing.T) {
	for _, silent := range []time.Duration{second, 7 * second, 30 * second} {
		t.Run(silent.String(), func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				das := w.Cluster("das", 3)
				sweep := w.Start(world.Job{Tasks: 5, Takes: minute})
				sweep.AwaitStarts(3)
				w.Sleep(20 * second)

				time.AfterFunc(minute, func() { das.Suspend(20 * minute) })
				w.CloseLaptop(minute + silent)
				sweep.Succeeds()
				w.Require(sweep.Starts() == 5, "%d starts for five tasks", sweep.Starts())
			})
		})
	}
}

// A launcher that attaches does not give the tasks of a paused pilot to another one, whether or not the hub has taken
// over the sweep.
func TestAttachToPausedPilot(t *testing.T) {
	for _, away := range []time.Duration{5 * second, minute} {
		t.Run(away.String(), func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				sweep := w.Start(world.Job{Tasks: 2, Takes: 2 * minute})
				sweep.AwaitReady(das)
				sweep.AwaitStarts(2)
				w.Sleep(20 * second)

				go sweep.Pilot(1).Pause(5 * minute)
				sweep.Launcher().Kill()
				w.Sleep(away)

				w.Require(sweep.Attach(), "the run cannot be taken over")
				sweep.Succeeds()
				w.Require(sweep.Starts() == 2, "%d starts for two tasks", sweep.Starts())
			})
		})
	}
}

// A launcher attaches, but reaches the site only minutes later. No pilot gets a task that another one already has.
func TestAttachReachesSiteLate(t *testing.T) {
	for name, pause := range map[string]time.Duration{"pilots answer": second, "one pilot stays paused": 7 * minute} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				sky := w.Cloud("sky", 500*iaas.Dollar, "pilots = 3")
				sweep := w.Start(world.Job{Tasks: 20, Takes: 70 * second})
				sweep.AwaitReady(sky)
				sweep.AwaitStarts(3)
				w.Sleep(minute)

				go sweep.Pilot(1).Pause(pause)
				go sky.AwaitHub().Machine().Freeze(5 * minute)
				w.Sleep(minute)
				sweep.Launcher().Kill()
				w.Sleep(minute)

				w.Require(sweep.Attach(), "the run cannot be taken over")
				sweep.Succeeds()
				w.Require(sweep.Starts() == 20, "%d starts for 20 tasks", sweep.Starts())
			})
		})
	}
}

// A download of results that a silence interrupts is repeated, and the program is not.
func TestSilenceDuringDownload(t *testing.T) {
	for name, outAt := range map[string]string{"laptop": "", "site": "das"} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				job := w.Start(world.Job{Takes: minute, OutAt: outAt})
				job.AwaitStarts(1)
				w.Sleep(minute - second)

				go job.Launcher().Pause(3 * second)
				w.Sleep(2 * second)
				das.Suspend(20 * minute)
				job.Succeeds()
				w.Require(job.Starts() == 1, "the program has started %d times", job.Starts())
			})
		})
	}
}

// The hub has submitted a pilot at night, whose job is then suspended. The launcher notices the silence before a slow
// scheduler lets it adopt that job. It must still ask for the job's state.
func TestHubsPilotIsSuspended(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		das.SlowDown(world.Slowness{Scheduler: 3 * second})
		sweep := w.Start(world.Job{Tasks: 1, Takes: 3 * minute})
		first := sweep.Pilot(1)
		sweep.AwaitReady(das)

		time.AfterFunc(minute, first.Preempt)
		go w.CloseLaptop(5 * minute)
		sweep.AwaitStarts(2)
		das.Suspend(17 * minute)
		sweep.Succeeds()
		w.Require(sweep.Starts() == 2, "%d starts for one task and one preemption", sweep.Starts())
	})
}

// hasNoted reports whether the user was given a note that matches a pattern.
func hasNoted(l *world.Launch, pattern string) bool {
	matches := func(n record.Noted) bool { return regexp.MustCompile(pattern).MatchString(n.Text) }
	return slices.ContainsFunc(world.Events[record.Noted](l), matches)
}

// A host loses power. The run names the task that waits for node_timeout, and Ctrl-C names the host at once.
func TestDeadHostIsNamed(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Hosts("lab", 2)
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
		sweep.AwaitStarts(2)

		host := sweep.Pilot(1).Machine()
		host.Crash()
		w.Sleep(90 * second)
		w.Require(hasNoted(sweep, `^waiting until \w+ \d\d:\d\d for task [12],`), "the stalled task was not named")

		sweep.Interrupt()
		w.Sleep(second)
		w.Require(hasNoted(sweep, "for an answer from "+host.Name), "Ctrl-C did not name the dead host")
		sweep.Wait()
	})
}

// The hub gives a task to a pilot whose host then goes offline. The launcher wakes, and does not repeat that task.
func TestSilentPilotKeepsTaskAfterWake(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 3)
		sweep := w.Start(world.Job{Tasks: 13, Takes: 46 * second})
		sweep.AwaitStarts(3)

		time.AfterFunc(74*second, func() { lab.Nodes[0].Disconnect(5 * minute) })
		w.Sleep(32 * second)
		w.CloseLaptop(106 * second)
		sweep.Succeeds()
	})
}

// A pilot has succeeded its dead hub, and a pause then breaks its link to another pilot. Only a hub could restore that link,
// so the silence does not make the manager repeat the other pilot's task.
func TestPausedPilotWithoutHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Hosts("lab", 2, "node_timeout = '1m'")
		sweep := w.Start(world.Job{Tasks: 3, Takes: 10 * minute})
		sweep.AwaitStarts(2)
		sweep.AwaitReady(lab)

		time.AfterFunc(10*second, lab.AwaitHub().Kill)
		time.AfterFunc(3*minute, func() { sweep.Pilot(1).Pause(50 * second) })
		w.CloseLaptop(35 * minute)

		sweep.Succeeds()
		w.Require(sweep.Starts() == 3, "%d starts for 3 tasks", sweep.Starts())
	})
}
