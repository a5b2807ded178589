package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// forHostsAndClusters plays a story for a gang and a sweep of two programs, at each kind of site that has a disk. The
// story begins when the site can work alone. Keys are those of the site.
func forHostsAndClusters(t *testing.T, takes, lease time.Duration, keys []string, story func(*world.World, *world.Launch)) {
	jobs := map[string]world.Job{
		"gang":  {Workers: 2, Takes: takes, Lease: lease},
		"sweep": {Tasks: 2, Takes: takes, Lease: lease},
	}
	sites := map[string]func(*world.World) *world.Site{
		"host":    func(w *world.World) *world.Site { return w.Host("lab", 2, keys...) },
		"cluster": func(w *world.World) *world.Site { return w.Cluster("das", 2, keys...) },
	}
	for name, job := range jobs {
		for kind, add := range sites {
			t.Run(name+" at "+kind, func(t *testing.T) {
				runLong(t, func(w *world.World) {
					site := add(w)
					run := w.Start(job)
					run.AwaitReady(site)
					run.AwaitStarts(2)
					w.Sleep(15 * second)

					story(w, run)
					run.Succeeds()
					w.Require(run.Starts() == 2, "2 programs have started %d times", run.Starts())
				})
			})
		}
	}
}

// The launcher gives up before the site's lease ends. The job continues there, and attach takes it over.
func TestJobOutlivesLauncherThatGivesUp(t *testing.T) {
	forHostsAndClusters(t, 8*minute, 2*minute, []string{"lease = '3h'"}, func(w *world.World, run *world.Launch) {
		w.Laptop.Disconnect(6 * minute)
		w.Require(run.Ended() && run.Wait().Exit == record.ExitSites, "the launcher has not given up")
		w.Require(run.Attach(), "the run cannot be taken over")
	})
}

// Hubs and pilots leave with their lease. A launcher that wakes later gets the results from a new hub.
func TestResultsOutliveLeaseOfSleepingLauncher(t *testing.T) {
	forHostsAndClusters(t, minute, 2*minute, nil, func(w *world.World, _ *world.Launch) { w.CloseLaptop(20 * minute) })
}

// After the lease, gc asks the site, and keeps the results for attach.
func TestResultsOutliveLeaseOfKilledLauncher(t *testing.T) {
	forHostsAndClusters(t, minute, 2*minute, nil, func(w *world.World, run *world.Launch) {
		run.Abandon(20 * minute)
		w.GC()
		w.Require(run.Attach(), "the run cannot be taken over")
	})
}

// The results outlive the certificates of the session, and the time after which gc forgets a run.
func TestAttachAfterWeeks(t *testing.T) {
	runCostly(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		sweep := w.Start(world.Job{Tasks: 2, Takes: minute, Lease: 2 * minute})
		sweep.AwaitReady(das)

		sweep.Abandon(35 * 24 * time.Hour)
		w.Require(len(das.Hubs())+len(das.Pilots()) == 0, "a hub or pilot has outlived its lease")
		w.GC()
		w.Require(sweep.Attach(), "the run cannot be taken over")
		sweep.Succeeds()
		w.Require(sweep.Starts() == 2, "2 tasks have started %d times", sweep.Starts())
	})
}

// A session's launcher is killed before it has saved the inputs of a job. Attach still gets the result.
func TestSessionIsKilledAtFirstStart(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Host("solo", 1)
		session := w.Up(1)
		w.Sleep(5 * second)
		job := session.Start(world.Job{Takes: minute})
		job.AwaitStarts(1)
		w.Sleep(second / 10)
		job.Launcher().Kill()
		w.Sleep(2 * minute)

		w.Require(job.Attach(), "the run cannot be taken over")
		job.Succeeds()
	})
}
