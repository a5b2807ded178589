package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// A hub is killed after the pilots have handed their results to it and have left the cluster. The next hub
// delivers them.
func TestHubWithResultsIsKilled(t *testing.T) {
	jobs := map[string]world.Job{
		"sweep":       {Tasks: 4, Takes: minute},
		"workers":     {Workers: 2, Takes: minute},
		"at the site": {Tasks: 2, Takes: minute, OutAt: "das"},
	}
	requireNoRepeat := func(w *world.World, run *world.Launch) {
		before := run.Starts()
		run.Succeeds()
		w.Require(run.Starts() == before, "%d programs have run again", run.Starts()-before)
	}

	for name, job := range jobs {
		t.Run(name+" asleep", func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				run := w.Start(job)
				run.AwaitReady(das)

				time.AfterFunc(10*minute, das.AwaitHub().Kill)
				w.CloseLaptop(30 * minute)
				requireNoRepeat(w, run)
			})
		})

		t.Run(name+" attached", func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 2)
				run := w.Start(job)
				run.AwaitReady(das)

				run.Launcher().Kill()
				w.Sleep(10 * minute)
				das.AwaitHub().AskToExit()
				w.Sleep(10 * minute)
				w.Require(len(das.Hubs()) == 0, "the hub has ignored the signal")
				w.GC()

				w.Require(run.Attach(), "the run cannot be taken over")
				requireNoRepeat(w, run)
			})
		})
	}
}

// The launcher and the hub are killed while a program runs. Its pilot finds the new hub only when it next redials.
func TestAttachWaitsForPilotsOfKilledHub(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 6, Takes: 5 * minute}, "workers": {Workers: 6, Takes: 5 * minute}} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				das := w.Cluster("das", 8)
				run := w.Start(job)
				run.AwaitStarts(6)
				w.Sleep(10 * second)

				run.Launcher().Kill()
				das.AwaitHub().Kill()
				w.Sleep(2 * minute)
				w.Require(run.Attach(), "the run cannot be taken over")
				run.Succeeds()
			})
		})
	}
}

// While the launcher is dead, one worker's pilot is killed, and the other's host loses power. No pilot can tell the next
// launcher which network the workers use. It replaces both when it gives up the silent one.
func TestAttachWithoutRunningWorker(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 3)
		run := w.Start(world.Job{Workers: 2, Takes: 4 * minute})
		run.AwaitStarts(2)
		run.AwaitReady(lab)
		w.Sleep(10 * second)

		run.Launcher().Kill()
		w.Sleep(minute)
		run.Pilot(2).Machine().Crash()
		w.Sleep(minute)
		run.Pilot(1).Kill()
		w.Sleep(3 * minute)

		w.Require(run.Attach(), "the run cannot be taken over")
		run.Succeeds()
		w.Require(run.Starts() == 4, "%d starts, want 4", run.Starts())
	})
}

// A pilot is killed at night, after it has written results to the output directory at its site. They count.
func TestPilotIsLostAfterWritingToSite(t *testing.T) {
	jobs := map[string]world.Job{
		"sweep":   {Tasks: 8, Takes: 2 * minute, OutAt: "lab"},
		"workers": {Workers: 2, Takes: 2 * minute, OutAt: "lab"},
	}
	for name, job := range jobs {
		for how, stayAway := range absences {
			t.Run(name+" "+how, func(t *testing.T) {
				runCostly(t, func(w *world.World) {
					lab := w.Hosts("lab", 2)
					run := w.Start(job)
					run.AwaitReady(lab)
					w.Sleep(15 * second)

					time.AfterFunc(5*minute, run.Pilot(1).Kill)
					stayAway(w, run, 10*minute)
					run.Succeeds()
					w.Require(run.Finishes() == job.Tasks+job.Workers, "%d programs have finished", run.Finishes())
				})
			})
		}
	}
}

// A pilot is killed at night, long after its first tasks have finished. The hub has their results.
func TestPilotDiesWithResults(t *testing.T) {
	runLong(t, func(w *world.World) {
		das, sweep := startNight(w, 5*minute)
		das.Pilots()[0].Kill()
		sweep.Succeeds()
	})
}

// The hub is killed at night, and the pilot's job then ends in order. The next hub delivers the earlier results.
func TestHubDiesBeforePilotEnds(t *testing.T) {
	runLong(t, func(w *world.World) {
		das, sweep := startNight(w, 6*minute)
		das.AwaitHub().Kill()
		w.Sleep(3 * second)
		das.Pilots()[0].Preempt()
		sweep.Succeeds()
	})
}

// The hub dies at night, and then the pilots end. They save their results in the shared directory for the next hub.
func TestPilotsEndWithoutHub(t *testing.T) {
	stories := map[string]struct {
		job       world.Job
		shared    string
		endHub    func(*world.Process)
		preempted bool
	}{
		"sweep":          {world.Job{Tasks: 2}, "/shared", (*world.Process).Kill, false},
		"workers":        {world.Job{Workers: 2}, "/shared", (*world.Process).Kill, false},
		"at the site":    {world.Job{Tasks: 2, OutAt: "das"}, "/shared", (*world.Process).Kill, false},
		"preempted":      {world.Job{Tasks: 2}, "/shared", (*world.Process).Kill, true},
		"home":           {world.Job{Tasks: 2}, "", (*world.Process).Kill, false},
		"shared scratch": {world.Job{Workers: 2}, "/scratch", (*world.Process).AskToExit, false},
	}
	for name, story := range stories {
		for how, stayAway := range absences {
			t.Run(name+" "+how, func(t *testing.T) {
				runCostly(t, func(w *world.World) {
					keys := []string{"walltime = '15m'"}
					if story.shared != "" {
						keys = append(keys, "shared = '"+story.shared+"'")
					}
					das := w.Cluster("das", 2, keys...)
					job := story.job
					job.Takes = 3 * minute
					run := w.Start(job)
					run.AwaitReady(das)
					run.AwaitStarts(2)
					w.Sleep(15 * second)

					time.AfterFunc(minute, func() { story.endHub(das.AwaitHub()) })
					if story.preempted {
						time.AfterFunc(4*minute, run.Pilot(1).Preempt)
						time.AfterFunc(4*minute, run.Pilot(2).Preempt)
					}
					stayAway(w, run, 45*minute)
					run.Succeeds()
					w.Require(run.Starts() == 2, "%d starts for 2 programs", run.Starts())
					requireClean(w, run, das)
				})
			})
		}
	}
}

// The laptop cannot sync a result, so the run ends and leaves it at its host. Attach collects it. With an output
// directory at the site, the pilot has only the files that it has not delivered, and those must not replace the rest.
func TestAttachAfterFailedSync(t *testing.T) {
	jobs := map[string]world.Job{
		"task":               {Tasks: 1},
		"worker":             {},
		"task at the site":   {Tasks: 1, OutAt: "lab"},
		"worker at the site": {OutAt: "lab"},
	}
	for name, job := range jobs {
		t.Run(name, func(t *testing.T) {
			world.Run(t, func(w *world.World) {
				w.Hosts("lab", 1)
				job.Takes = 20 * second
				l := w.Start(job)
				l.AwaitStarts(1)
				w.Sleep(10 * second)

				w.Laptop.SetDiskFull(true)
				w.Sleep(30 * second)
				l.Interrupt()
				w.Require(l.Wait().Exit != 0, "the run has succeeded")
				w.Laptop.SetDiskFull(false)
				l.Fetch()
			})
		})
	}
}

// The launcher gives up writing a result while its hub is paused, so it cannot ask the site to retain that result. It waits for
// the site, and does not run the task again elsewhere.
func TestUnwritableResultWaitsForSilentSite(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		w.Host("lab", 1)
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute})
		sweep.AwaitStarts(2)

		w.Sleep(50 * second)
		go sweep.HideOutput(2 * minute)
		w.Sleep(15 * second)
		das.AwaitHub().Pause(2 * minute)

		sweep.Wait()
		sweep.Fetch()
		w.Require(sweep.Starts() == 2, "%d starts for 2 tasks", sweep.Starts())
	})
}

// A pilot has succeeded its dead hub. The laptop wakes just long enough to start another, which takes the pilot's results and
// dies too. The results are on that hub's disk, so the pilot does not repeat their tasks.
func TestHubDiesBeforeItsAppointment(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Hosts("lab", 1, "node_timeout = '1m'")
		sweep := w.Start(world.Job{Tasks: 6, Takes: 2 * minute})
		sweep.AwaitReady(lab)

		time.AfterFunc(minute, lab.AwaitHub().Kill)
		w.CloseLaptop(5 * minute)
		time.AfterFunc(4*minute, lab.AwaitHub().Kill)
		w.Sleep(second / 5)
		w.CloseLaptop(20 * minute)

		w.Require(sweep.Finishes() == 6, "%d attempts have finished at night, want 6", sweep.Finishes())
		sweep.Succeeds()
	})
}

// The hub's disk is destroyed after it has taken copies, and the pilots are then terminated. They leave their own records.
func TestPilotOutlivesDiskOfHub(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 2, Takes: minute}, "workers": {Workers: 2, Takes: minute}} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				lab := w.Hosts("lab", 2)
				run := w.Start(job)
				run.AwaitStarts(2)
				run.AwaitReady(lab)

				time.AfterFunc(2*minute, lab.Head.Wipe)
				time.AfterFunc(3*minute, run.Pilot(1).Terminate)
				time.AfterFunc(3*minute, run.Pilot(2).Terminate)
				w.CloseLaptop(5 * minute)

				run.Succeeds()
				w.Require(run.Starts() == 2, "%d starts for 2 programs", run.Starts())
			})
		})
	}
}

// The hub's host falls silent and loses its disk. The pilots are terminated before their links to it time out. They leave
// their own records.
func TestPilotOutlivesDiskOfSilentHub(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 2, Takes: minute}, "workers": {Workers: 2, Takes: minute}} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				lab := w.Hosts("lab", 2)
				run := w.Start(job)
				run.AwaitStarts(2)
				run.AwaitReady(lab)

				time.AfterFunc(2*minute, func() { lab.Head.Disconnect(minute) })
				time.AfterFunc(2*minute+second, lab.Head.Wipe)
				time.AfterFunc(2*minute+10*second, run.Pilot(1).Terminate)
				time.AfterFunc(2*minute+10*second, run.Pilot(2).Terminate)
				w.CloseLaptop(5 * minute)

				run.Succeeds()
				w.Require(run.Starts() == 2, "%d starts for 2 programs", run.Starts())
			})
		})
	}
}

// The hub's instance ends just after it has taken the results of another instance, whose pilot is about to leave.
func TestIdleInstanceOutlivesSilentHub(t *testing.T) {
	for _, delay := range []time.Duration{3 * second, 8 * second} {
		t.Run(delay.String(), func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				sky := w.Cloud("sky", 200*iaas.Dollar, "pilots = 2")
				run := w.Start(world.Job{Tasks: 2, Takes: 5 * minute})
				run.AwaitStarts(2)
				time.AfterFunc(5*minute+delay, sky.AwaitHub().Machine().Terminate)
				run.AwaitReady(sky)
				w.Sleep(20 * second)

				w.CloseLaptop(15 * minute)
				run.Succeeds()
			})
		})
	}
}

// The hub dies at night, and a pilot succeeds it. One of the two pilots then ends, perhaps that one. Its results are on its
// host's disk, so their tasks do not run again.
func TestPilotWithRecordsEndsWithoutHub(t *testing.T) {
	for name, n := range map[string]int{"first": 1, "second": 2} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				lab := w.Hosts("lab", 2, "node_timeout = '1m'")
				sweep := w.Start(world.Job{Tasks: 12, Takes: 2 * minute})
				sweep.AwaitStarts(2)
				sweep.AwaitReady(lab)

				time.AfterFunc(minute, lab.AwaitHub().Kill)
				time.AfterFunc(7*minute, sweep.Pilot(n).Terminate)
				w.CloseLaptop(11 * minute)

				sweep.Succeeds()
				w.Require(sweep.Finishes() == 12, "%d attempts have finished, want 12", sweep.Finishes())
			})
		})
	}
}

// A pilot without work joins the next hub, but opens no link to the launcher. The waiting tasks do not wait for one.
func TestIdlePilotOfDeadHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Hosts("lab", 2)
		sweep := w.Start(world.Job{Tasks: 2, AtOnce: 1, Takes: minute})
		sweep.AwaitStarts(1)
		w.Sleep(30 * second)

		lab.AwaitHub().Kill()
		sweep.Succeeds()
		w.Require(w.Elapsed() < 3*minute, "the sweep has taken %v", w.Elapsed())
	})
}
