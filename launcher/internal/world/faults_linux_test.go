package world_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// noHub is the line of the sites file with which the launcher reaches each pilot through a login.
const noHub = "hub = 'none'"

// runLong is like [world.Run], for a story that go test -short skips.
func runLong(t *testing.T, story func(*world.World)) {
	t.Helper()
	if testing.Short() {
		t.Skip("a few stories suffice in short mode")
	}
	world.Run(t, story)
}

// runCostly is like [world.Run], for a story that needs several seconds of processor time. Only .ci/run plays it.
func runCostly(t *testing.T, story func(*world.World)) {
	t.Helper()
	skipUnlessLong(t)
	world.Run(t, story)
}

func skipUnlessLong(t *testing.T) {
	if os.Getenv("ZORILLA_LONG") == "" {
		t.Skip("set ZORILLA_LONG=1 to run this long test")
	}
}

// requireUnclean waits for the end of a run. It must report leftovers only at the given site, and name the command
// that removes them once.
func requireUnclean(w *world.World, job *world.Launch, site *world.Site) {
	r := job.Wait()
	elsewhere := slices.ContainsFunc(r.Report.Leftovers, func(l record.Leftover) bool { return l.Site != site.Name })
	w.Require(len(r.Report.Leftovers) > 0 && !elsewhere, "want leftovers only at %s, got %+v", site.Name, r.Report.Leftovers)

	hints := 0
	for _, warning := range job.Warnings() {
		if warning.Site == site.Name && strings.Contains(format.WithHints(warning.Text, warning.Hints), "zorilla gc "+r.Run) {
			hints++
		}
	}
	w.Require(hints == 1, "%d warnings mention zorilla gc, want 1", hints)
}

// requireClean requires that a job's session has nothing at the sites.
func requireClean(w *world.World, job *world.Launch, sites ...*world.Site) {
	for _, s := range sites {
		left := job.LeftAt(s)
		w.Require(len(left) == 0, "%s still has %q", s.Name, left)
	}
}

// The connections to a host and to a gateway survive an outage of three seconds.
func TestShortOutage(t *testing.T) {
	runLong(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		lab := w.Hosts("lab", 1)
		job := w.Start(world.Job{Workers: 2, Takes: minute})
		job.AwaitStarts(2)
		w.Sleep(10 * second)

		logins := solo.Head.Logins() + lab.Head.Logins()
		solo.Head.Disconnect(3 * second)
		lab.Head.Disconnect(3 * second)
		job.Succeeds()
		w.Require(solo.Head.Logins()+lab.Head.Logins() == logins, "the launcher has logged in again")
	})
}

// A host is offline for longer than the lease. Its worker starts again at another site, and the host cleans itself.
func TestOutageBeyondLease(t *testing.T) {
	runCostly(t, func(w *world.World) {
		w.Host("east", 1)
		w.Host("west", 1)
		job := w.Start(world.Job{Takes: 20 * minute, Lease: 12 * minute})
		lost := job.Pilot(1).Site()
		w.Sleep(10 * second)

		go lost.Head.Disconnect(time.Hour)
		w.Require(job.Pilot(2).Site() != lost, "the worker has started again on the host that is offline")
		job.Succeeds()
		requireUnclean(w, job, lost)
		requireClean(w, job, lost)

		w.Require(len(w.GC()) > 0, "gc reports no leftovers, although it cannot reach %s", lost.Name)
		w.Sleep(time.Hour)
		w.Require(len(w.GC()) == 0, "gc still reports leftovers")
	})
}

// The run fails when its only site has been offline for the lease.
func TestOutageOfOnlySite(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 2)
		job := w.Start(world.Job{Workers: 2, Takes: time.Hour, Lease: 12 * minute})
		job.AwaitStarts(2)
		w.Sleep(10 * second)

		lab.Head.Disconnect(30 * minute)
		w.Require(job.Ended(), "the run still waits for the site")
		r := job.Wait()
		w.Require(r.Exit == record.ExitSites && r.Err != nil, "the run has ended with status %d: %v", r.Exit, r.Err)
		requireUnclean(w, job, lab)
		requireClean(w, job, lab)
		w.Require(len(w.GC()) == 0, "gc reports leftovers")
	})
}

// A run that is aborted while a site is offline ends soon. It cleans the other site, and the first cleans itself.
func TestAbortedWhileUnreachable(t *testing.T) {
	world.Run(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		lab := w.Hosts("lab", 1)
		job := w.Start(world.Job{Workers: 2, Takes: time.Hour, Lease: 2 * minute})
		job.AwaitStarts(2)
		w.Sleep(10 * second)

		go solo.Head.Disconnect(5 * minute)
		w.Sleep(second)
		job.Abort()
		w.Sleep(13 * second)
		w.Require(job.Ended() && job.Wait().Exit == record.ExitInterrupted, "the run has not ended as interrupted")
		requireUnclean(w, job, solo)
		requireClean(w, job, lab)

		w.Sleep(5 * minute)
		requireClean(w, job, solo)
		w.Require(len(w.GC()) == 0, "gc reports leftovers")
	})
}

// A host behind a gateway loses power. Its worker starts again on another, and the run reports what it cannot remove.
func TestInnerHostDies(t *testing.T) {
	runCostly(t, func(w *world.World) {
		lab := w.Hosts("lab", 2)
		job := w.Start(world.Job{Workers: 2, Takes: minute})
		job.AwaitStarts(2)
		w.Sleep(10 * second)

		lab.Nodes[0].Crash()
		job.Succeeds()
		w.Require(job.Starts() == 3, "%d starts for two workers and one loss", job.Starts())
		requireUnclean(w, job, lab)
	})
}

// A pilot is paused until its worker has started elsewhere. When it continues, it stops the old worker.
func TestPausedPilotIsFenced(t *testing.T) {
	runCostly(t, func(w *world.World) {
		w.Host("east", 1, noHub)
		w.Host("west", 1, noHub)
		job := w.Start(world.Job{Takes: 20 * minute, Lease: 12 * minute})
		paused := job.Pilot(1)
		w.Sleep(10 * second)

		paused.Pause(16 * minute)
		w.Require(job.Starts() == 2 && job.Pilot(2) != paused, "the worker has not started again elsewhere")
		job.Succeeds()
		w.Require(job.Finishes() == 1, "the old worker has run to its end")
	})
}

// The worker of a killed pilot starts again within ten seconds.
func TestPilotKilled(t *testing.T) {
	for name, build := range map[string]func(*world.World){
		"spare slot": func(w *world.World) { w.Hosts("lab", 2) },
		"only pilot": func(w *world.World) { w.Host("lab", 1) },
		"no hub":     func(w *world.World) { w.Host("lab", 1, noHub) },
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				build(w)
				job := w.Start(world.Job{Takes: minute})
				job.AwaitStarts(1)
				w.Sleep(10 * second)

				job.Pilot(1).Kill()
				w.Sleep(10 * second)
				w.Require(job.Starts() == 2, "the worker was not replaced within ten seconds")
				job.Succeeds()
			})
		})
	}
}

// Killed hubs are replaced within ten seconds, and the workers continue.
func TestHubsKilled(t *testing.T) {
	runLong(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		lab := w.Hosts("lab", 2)
		job := w.Start(world.Job{Workers: 3, Takes: minute})
		job.AwaitStarts(3)
		w.Sleep(10 * second)

		solo.AwaitHub().Kill()
		lab.AwaitHub().Kill()
		w.Sleep(10 * second)
		w.Require(len(solo.Hubs()) == 1 && len(lab.Hubs()) == 1, "the hubs were not replaced within ten seconds")
		job.Succeeds()
	})
}

// A host loses all processes and files of the session. The launcher prepares it again.
func TestScratchWiped(t *testing.T) {
	for name, keys := range map[string][]string{"hub": nil, "no hub": {noHub}} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				lab := w.Host("lab", 2, keys...)
				job := w.Start(world.Job{Workers: 2, Takes: minute})
				job.AwaitStarts(2)
				w.Sleep(10 * second)

				lab.Head.Wipe()
				job.Succeeds()
				w.Require(job.Warned(record.WarnHostReinstalled), "no warning says that the host was prepared again")
			})
		})
	}
}

// The run retries after faults during the start of a site, as it does after later ones.
func TestRetriesWhileSiteStarts(t *testing.T) {
	world.Run(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		lab.Head.BreakNextUpload()
		lab.Head.KillNextAgent()

		job := w.Start(world.Job{Takes: second})
		job.Succeeds()
		w.Require(lab.Head.Logins() > 1, "the launcher has not logged in again")
		requireClean(w, job, lab)
	})
}

// While the launcher is connected, a worker may run for longer than the lease of its site.
func TestShortLeaseOfSite(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Host("lab", 1, "lease = '15s'")
		w.Start(world.Job{Takes: 2 * minute}).Succeeds()
	})
}
