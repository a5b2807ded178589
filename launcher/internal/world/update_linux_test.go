package world_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// update changes a run, and requires that all sites confirm that.
func update(w *world.World, run *world.Launch, u control.Update) {
	reply, err := run.Update(u)
	w.Require(err == nil && len(reply.Unaware) == 0, "update: got %+v, %v", reply, err)
}

// atAnyTime plays a story three times. Its argument then lets the given time pass: by day, with a closed laptop, or
// with a launcher that is killed and replaced.
func atAnyTime(t *testing.T, story func(w *world.World, then func(*world.Launch, time.Duration))) {
	for _, when := range []string{"day", "sleep", "attach"} {
		t.Run(when, func(t *testing.T) {
			play := runLong
			if when == "day" {
				play = world.Run
			}
			play(t, func(w *world.World) {
				story(w, func(run *world.Launch, d time.Duration) {
					switch when {
					case "day":
						w.Sleep(d)
					case "sleep":
						w.CloseLaptop(d)
					case "attach":
						run.Launcher().Kill()
						w.Sleep(10 * time.Second)
						w.Require(run.Attach(), "the run cannot be taken over")
						w.Sleep(d)
					}
				})
			})
		})
	}
}

// The surplus workers finish their tasks, and start no others.
func TestLowerLimit(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		solo := w.Host("solo", 2)
		das := w.Cluster("das", 2)
		run := w.Start(world.Job{Tasks: 14, Takes: time.Minute})
		run.AwaitReady(solo, das)
		run.AwaitStarts(8)
		w.Sleep(5 * time.Second)

		update(w, run, control.Update{Jobs: new(2)})
		changed := w.Elapsed()
		then(run, 150*time.Second)
		w.Require(run.MostAtOnce(changed) == 2, "%d tasks have run at once, want 2", run.MostAtOnce(changed))
		run.Succeeds()
		w.Require(run.MostAtOnce(changed) == 2 && run.Starts() == 14, "%d starts, up to %d at once", run.Starts(), run.MostAtOnce(changed))
	})
}

// The cluster gets further pilots.
func TestHigherLimit(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		das := w.Cluster("das", 4)
		das.Delay(20 * time.Second)
		run := w.Start(world.Job{Tasks: 10, AtOnce: 1, Takes: 2 * time.Minute})
		run.AwaitReady(das)
		run.AwaitStarts(1)
		w.Sleep(10 * time.Second)

		update(w, run, control.Update{Jobs: new(3)})
		then(run, 4*time.Minute)
		w.Require(run.MostAtOnce(0) == 3, "%d tasks have run at once, want 3", run.MostAtOnce(0))
		run.Succeeds()
		w.Require(run.MostAtOnce(0) == 3, "%d tasks have run at once, want 3", run.MostAtOnce(0))
	})
}

// A task that a surplus worker is finishing needs no other worker or pilot.
func TestLastTasksOfSurplusWorkers(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		das := w.Cluster("das", 3)
		run := w.Start(world.Job{Tasks: 2, Takes: 10 * time.Minute})
		run.AwaitReady(das)
		run.AwaitStarts(2)
		w.Sleep(10 * time.Second)
		update(w, run, control.Update{Jobs: new(1)})
		w.Sleep(5 * time.Second)
		update(w, run, control.Update{Jobs: new(2)})
		submitted, _ := das.Jobs()

		then(run, 5*time.Minute)
		now, _ := das.Jobs()
		w.Require(now == submitted, "%d further pilots were submitted", now-submitted)
		run.Succeeds()
		w.Require(run.Starts() == 2, "%d starts, want 2", run.Starts())
	})
}

// The hub of pilots that have missed the change lets their tasks finish.
func TestSilentPilotsLearnOfLimit(t *testing.T) {
	world.Run(t, func(w *world.World) {
		lab := w.Hosts("lab", 3)
		run := w.Start(world.Job{Tasks: 5, Takes: 5 * time.Minute})
		run.AwaitReady(lab)
		run.AwaitStarts(3)
		w.Sleep(10 * time.Second)
		for _, m := range lab.Nodes {
			go m.Disconnect(2 * time.Minute)
		}
		w.Sleep(time.Second)

		reply, err := run.Update(control.Update{Jobs: new(1)})
		w.Require(err == nil && slices.Equal(reply.Unaware, []string{"lab"}), "got %+v, %v; want a warning about lab", reply, err)
		changed := w.Elapsed()
		run.Launcher().Kill()
		w.Sleep(12 * time.Minute)
		w.Require(run.Attach(), "the run cannot be taken over")
		run.Succeeds()
		w.Require(run.MostAtOnce(changed) == 1 && run.Starts() == 5, "%d starts, up to %d at once", run.Starts(), run.MostAtOnce(changed))
	})
}

// Ctrl-C also stops the workers that are finishing their last tasks.
func TestInterruptAfterLowerLimit(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Hosts("lab", 2)
		run := w.Start(world.Job{Tasks: 4, Takes: time.Hour})
		run.AwaitStarts(2)
		w.Sleep(10 * time.Second)
		update(w, run, control.Update{Jobs: new(1)})

		began := w.Elapsed()
		run.Interrupt()
		r := run.Wait()
		w.Require(r.Exit == record.ExitInterrupted && r.Status.Sweep.Stopped == 2, "status %d with %d stopped tasks", r.Exit, r.Status.Sweep.Stopped)
		w.Require(w.Elapsed()-began < 20*time.Second, "the stop has taken %v", w.Elapsed()-began)
	})
}

// The worker of a cancelled task gets a task from the other site's share, and the laptop closes at once. That site has
// learned of it, and does not run the task too.
func TestShareShrinksAfterCancel(t *testing.T) {
	for _, task := range []string{"1", "2"} {
		t.Run(task, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				one := w.Host("one", 1)
				two := w.Host("two", 1)
				run := w.Start(world.Job{Tasks: 3, Takes: 2 * time.Minute})
				run.AwaitReady(one, two)
				w.Sleep(21 * time.Second)

				_, err := run.Cancel(control.CancelRequest{Selector: []string{task}})
				w.CloseLaptop(6 * time.Minute)
				run.Wait()
				w.Require(err == nil && run.Starts() == 3, "%d starts for 3 tasks (%v)", run.Starts(), err)
			})
		})
	}
}

func TestAddSite(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		solo := w.Host("solo", 1)
		das := w.Cluster("das", 2).Spare()
		run := w.Start(world.Job{Tasks: 9, Takes: 2 * time.Minute})
		run.AwaitReady(solo)

		update(w, run, control.Update{Add: das.Entry()})
		then(run, 3*time.Minute)
		run.Succeeds()
		w.Require(run.StartsSince(das, 0) >= 3, "%d tasks have run at the added site", run.StartsSince(das, 0))
	})
}

func TestAddSiteAfterHigherLimit(t *testing.T) {
	world.Run(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		das := w.Cluster("das", 3).Spare()
		run := w.Start(world.Job{Tasks: 5, AtOnce: 1, Takes: time.Minute})
		run.AwaitReady(solo)

		update(w, run, control.Update{Jobs: new(4)})
		update(w, run, control.Update{Add: das.Entry()})
		run.Succeeds()
		w.Require(run.MostAtOnce(0) == 4, "%d tasks have run at once, want 4", run.MostAtOnce(0))
	})
}

// A host that is given by its name is probed for a scheduler, also by the next launcher.
func TestAddHostByName(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		solo := w.Host("solo", 1)
		other := w.Host("other", 1).Spare()
		run := w.Start(world.Job{Tasks: 6, Takes: time.Minute})
		run.AwaitReady(solo)

		entry := other.Entry()
		entry[0].MayHaveScheduler = true
		update(w, run, control.Update{Add: entry})
		then(run, time.Minute)
		run.Succeeds()
		w.Require(run.StartsSince(other, 0) > 0, "no task has run at the added site")
	})
}

// A site that has failed can be added again. It replaces the failed entry, also for the next launcher.
func TestAddSiteAgain(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		solo := w.Host("solo", 1)
		mistyped := w.Host("other", 1).Spare().Entry()
		mistyped[0].URLs[0].Host = "typo"
		other := w.Host("other-2", 1).Spare() // the world knows a site by the name that it gets
		corrected := other.Entry()
		corrected[0].Name = "other"
		run := w.Start(world.Job{Tasks: 6, Takes: 2 * time.Minute})
		run.AwaitReady(solo)

		_, err := run.Update(control.Update{Add: mistyped, Drop: []string{"solo"}})
		w.Require(control.HasCode(err, control.CodeFailed), "with a wrong address: %v", err)

		reply, err := run.Update(control.Update{Add: corrected})
		want := []record.RunUpdated{{Change: record.ChangeAddSite, Site: "other-2"}, {Change: record.ChangeDropSite, Site: "other"}}
		w.Require(err == nil && slices.Equal(reply.Changes, want), "got %+v, %v", reply, err)
		_, err = run.Update(control.Update{Add: corrected})
		w.Require(control.HasCode(err, control.CodeBadRequest), "a working site was added twice: %v", err)

		then(run, time.Minute)
		run.Succeeds()
		w.Require(run.StartsSince(other, 0) > 0, "no task has run at the added site")
	})
}

// The default lease of a host is longer than that of a run in a cloud.
func TestAddHostToCloud(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Cloud("sky", 50*iaas.Dollar, "pilots = 1")
		solo := w.Host("solo", 1).Spare()
		run := w.Start(world.Job{Tasks: 4, Takes: time.Minute})
		run.AwaitStarts(1)

		update(w, run, control.Update{Add: solo.Entry()})
		run.Succeeds()
		w.Require(run.StartsSince(solo, 0) > 0, "no task has run at the added site")
	})
}

// An added cloud needs a cap and the user's consent, as at the start.
func TestAddCloud(t *testing.T) {
	addCloud := func(w *world.World) *world.Site {
		return w.Cloud("sky", 50*iaas.Dollar, "pilots = 1", "after = '1s'").Spare()
	}
	job := world.Job{Tasks: 4, Takes: 3 * time.Minute}

	t.Run("max-cost", func(t *testing.T) {
		runLong(t, func(w *world.World) {
			solo := w.Host("solo", 1)
			sky := addCloud(w) // so the run gets --max-cost
			run := w.Start(job)
			run.AwaitReady(solo)

			update(w, run, control.Update{Add: sky.Entry()})
			run.Succeeds()
			w.Require(run.StartsSince(sky, 0) > 0, "no task has run at the cloud")
		})
	})

	for _, answer := range []string{"yes", "no"} {
		t.Run(answer, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				solo := w.Host("solo", 1)
				run := w.Start(job)
				run.AwaitReady(solo)

				sky := addCloud(w)
				entry := sky.Entry()
				_, err := run.Update(control.Update{Add: entry})
				w.Require(control.HasCode(err, control.CodeBadRequest), "without a cap: %v", err)

				entry[0].Cloud.MaxCost = 50 * iaas.Dollar
				var last record.SiteChanged
				_, err = run.UpdateFollowed(control.Update{Add: entry, Jobs: new(3)}, control.Follower{
					Ask: func(context.Context, string, string, bool) (string, error) { return answer, nil },
					Event: func(e record.Event) {
						if changed, ok := e.Data.(record.SiteChanged); ok {
							last = changed
						}
					},
				})
				run.Succeeds()
				changes := len(world.Events[record.RunUpdated](run))
				if answer == "yes" {
					w.Require(err == nil && changes == 2 && run.StartsSince(sky, 0) > 0, "got %v and %d changes, or no task has run at the cloud", err, changes)
					return
				}
				w.Require(control.HasCode(err, control.CodeFailed) && last.State == record.SiteFailed, "got %v after %+v", err, last)
				w.Require(sky.Rented() == 0 && changes == 1, "%d instances were rented, or -j has changed", sky.Rented())
			})
		})
	}
}

// A dropped site finishes its running tasks, starts no other, and is cleaned up while the run continues.
func TestDropSite(t *testing.T) {
	for name, add := range map[string]func(*world.World) *world.Site{
		"hosts":   func(w *world.World) *world.Site { return w.Hosts("lab", 2) },
		"cluster": func(w *world.World) *world.Site { return w.Cluster("das", 2) },
	} {
		t.Run(name, func(t *testing.T) {
			atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
				solo := w.Host("solo", 1)
				site := add(w)
				run := w.Start(world.Job{Tasks: 14, Takes: time.Minute})
				run.AwaitReady(solo, site)
				run.AwaitStarts(6) // the pilots have now prefetched tasks
				w.Sleep(20 * time.Second)

				update(w, run, control.Update{Drop: []string{site.Name}})
				changed := w.Elapsed()
				then(run, 4*time.Minute)
				w.Require(run.StartsSince(solo, changed) >= 4, "the other site has started %d tasks", run.StartsSince(solo, changed))

				w.Sleep(time.Minute)
				w.Require(!run.Ended() && len(run.Leftovers(site)) == 0, "the site still has %v", run.Leftovers(site))
				run.Succeeds()
				w.Require(run.StartsSince(site, changed) == 0 && run.Starts() == 14, "%d starts, %d at the dropped site", run.Starts(), run.StartsSince(site, changed))
			})
		})
	}
}

// A run keeps its site if the one that should replace it fails after the login.
func TestMoveToSiteThatFails(t *testing.T) {
	world.Run(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		entry := w.Cluster("das", 1).Spare().Entry()
		entry[0].Cores = 64
		run := w.Start(world.Job{Tasks: 3, Takes: time.Minute})
		run.AwaitReady(solo)

		_, err := run.Update(control.Update{Add: entry, Drop: []string{"solo"}})
		w.Require(control.HasCode(err, control.CodeFailed), "got %v, want the failure of the new site", err)
		_, err = run.Update(control.Update{Drop: []string{"solo"}})
		w.Require(control.HasCode(err, control.CodeBadRequest), "the last working site was dropped: %v", err)
		run.Succeeds()
	})
}

// A site that was dropped and cleaned up is not used by the next launcher.
func TestAttachAfterDroppedSiteIsClean(t *testing.T) {
	runLong(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		das := w.Cluster("das", 2)
		go das.Occupy(3 * time.Minute)
		run := w.Start(world.Job{Tasks: 3, Takes: 3 * time.Minute})
		run.AwaitReady(solo, das)
		update(w, run, control.Update{Drop: []string{"das"}})
		w.Sleep(time.Minute)
		w.Require(len(run.Leftovers(das)) == 0, "the site still has %v", run.Leftovers(das))

		run.Launcher().Kill()
		w.Require(run.Attach(), "the run cannot be taken over")
		w.Sleep(time.Minute)
		w.Require(len(run.Leftovers(das)) == 0, "the site has %v again", run.Leftovers(das))
		run.Succeeds()
	})
}

// The instances of a dropped cloud end after their tasks.
func TestDropCloud(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Host("solo", 1)
		sky := w.Cloud("sky", 50*iaas.Dollar, "pilots = 1", "after = '1s'")
		run := w.Start(world.Job{Tasks: 5, Takes: 4 * time.Minute})
		run.AwaitStarts(2)
		w.Sleep(10 * time.Second)

		update(w, run, control.Update{Drop: []string{"sky"}})
		run.Succeeds()
		w.Require(run.StartsSince(sky, 0) == 1 && run.Starts() == 5, "%d starts, %d at the cloud", run.Starts(), run.StartsSince(sky, 0))
	})
}

func TestDropFailedCloud(t *testing.T) {
	world.Run(t, func(w *world.World) {
		w.Host("solo", 1)
		w.Cloud("sky", iaas.Cent)
		run := w.Start(world.Job{Tasks: 2, Takes: time.Minute})
		run.AwaitStarts(1)
		w.Sleep(10 * time.Second)

		update(w, run, control.Update{Drop: []string{"sky"}})
		run.Succeeds()
	})
}

func TestMorePilots(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		das := w.Cluster("das", 4, "pilots = 1")
		das.Delay(20 * time.Second)
		run := w.Start(world.Job{Tasks: 10, Takes: 2 * time.Minute})
		run.AwaitReady(das)
		run.AwaitStarts(1)
		w.Sleep(10 * time.Second)

		update(w, run, control.Update{Pilots: map[string]int{"das": 3}})
		then(run, 4*time.Minute)
		w.Require(run.MostAtOnce(0) == 3, "%d tasks have run at once, want 3", run.MostAtOnce(0))
		run.Succeeds()
		w.Require(run.MostAtOnce(0) == 3 && run.Starts() == 10, "%d starts, up to %d at once", run.Starts(), run.MostAtOnce(0))
	})
}

// Surplus pilots finish their tasks, and are not replaced.
func TestFewerPilots(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		das := w.Cluster("das", 3)
		run := w.Start(world.Job{Tasks: 12, Takes: 2 * time.Minute})
		run.AwaitReady(das)
		run.AwaitStarts(6)
		w.Sleep(20 * time.Second)

		update(w, run, control.Update{Pilots: map[string]int{"das": 1}})
		changed := w.Elapsed()
		then(run, 5*time.Minute)
		_, active := das.Jobs()
		w.Require(active == 1, "%d batch jobs are active, want 1", active)
		run.Succeeds()
		w.Require(run.MostAtOnce(changed) == 1 && run.Starts() == 12, "%d starts, up to %d at once", run.Starts(), run.MostAtOnce(changed))
	})
}

// A sweep enlarges its session up to its new -j, until the user sets the number of pilots.
func TestUpdateInGrowingSession(t *testing.T) {
	world.Run(t, func(w *world.World) {
		das := w.Cluster("das", 4)
		session, _ := upWithPilot(w, das)
		sweep := session.Start(world.Job{Tasks: 12, AtOnce: 1, Takes: time.Minute})
		sweep.AwaitReady(das)

		update(w, sweep, control.Update{Jobs: new(3)})
		w.CloseLaptop(90 * time.Second)
		w.Require(sweep.MostAtOnce(0) == 3, "%d tasks have run at once, want 3", sweep.MostAtOnce(0))

		// The launcher has not heard of the new pilots yet, and cannot give the hub another order at once.
		reply, err := sweep.Update(control.Update{Pilots: map[string]int{"das": 2}})
		w.Require(err == nil && slices.Equal(reply.Unaware, []string{"das"}), "got %+v, %v; want a warning about das", reply, err)
		w.Sleep(30 * time.Second)
		changed := w.Elapsed()
		sweep.Succeeds()
		w.Require(sweep.Starts() == 12, "%d starts, want 12", sweep.Starts())
		w.Require(sweep.MostAtOnce(changed) == 2, "%d tasks have run at once, want 2", sweep.MostAtOnce(changed))
		session.Down()
	})
}

// The user's consent to spend has ended with the first launcher.
func TestAddCloudAfterAttach(t *testing.T) {
	world.Run(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		sky := w.Cloud("sky", 50*iaas.Dollar, "pilots = 1", "after = '1s'").Spare()
		run := w.Start(world.Job{Tasks: 3, Takes: time.Minute})
		run.AwaitReady(solo)
		run.Launcher().Kill()
		w.Require(run.Attach(), "the run cannot be taken over")
		run.AwaitReady(solo)

		entry := sky.Entry()
		entry[0].Cloud.MaxCost = 50 * iaas.Dollar
		_, err := run.Update(control.Update{Add: entry})
		w.Require(control.HasCode(err, control.CodeBadRequest), "got %v, want a refusal", err)
		run.Succeeds()
	})
}

func TestKeepsSiteWithResults(t *testing.T) {
	world.Run(t, func(w *world.World) {
		lab := w.Hosts("lab", 1)
		solo := w.Host("solo", 1).Spare()
		run := w.Start(world.Job{Tasks: 3, Takes: time.Minute, OutAt: lab.Name})
		run.AwaitStarts(1)
		_, err := run.Update(control.Update{Add: solo.Entry()})
		w.Require(err == nil, "cannot add the site: %v", err)

		_, err = run.Update(control.Update{Drop: []string{lab.Name}})
		w.Require(control.HasCode(err, control.CodeBadRequest), "got %v, want a refusal", err)
		run.Succeeds()
	})
}

// The cleanup of a dropped site would find the pilot and the files of another site on the same host.
func TestDropSiteOnSharedHost(t *testing.T) {
	world.Run(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		twin := w.Host("twin", 1).Spare().Entry()
		twin[0].URLs[0].Host = solo.Name
		run := w.Start(world.Job{Tasks: 4, Takes: 2 * time.Minute})
		run.AwaitReady(solo)

		_, err := run.Update(control.Update{Add: twin})
		w.Require(err == nil, "cannot add the site: %v", err)
		run.AwaitStarts(2)
		_, err = run.Update(control.Update{Drop: []string{"twin"}})
		w.Require(err == nil, "cannot drop the site: %v", err)
		run.Succeeds()
		w.Require(run.Starts() == 4, "%d starts, want 4", run.Starts())
	})
}

// A task saves a checkpoint at night, and loses its pilot at a dropped site. It continues from there at another site.
func TestCheckpointAtDroppedSite(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, "walltime = '4m'")
		west := w.Cluster("west", 1)
		go west.Occupy(8 * time.Minute)
		run := w.Start(world.Job{Tasks: 1, Takes: 6 * time.Minute, Checkpoint: true})
		run.AwaitReady(das)
		run.AwaitStarts(1)

		update(w, run, control.Update{Drop: []string{"das"}})
		w.CloseLaptop(5 * time.Minute)
		run.AwaitStarts(2)
		w.Sleep(5 * time.Second)
		w.Require(west.Nodes[0].NewestStep() >= 4, "the task continues from step %d", west.Nodes[0].NewestStep())
		run.Succeeds()
	})
}

// A site that was dropped has nothing to confirm once it is clean. That also holds if the next launcher has cleaned it up,
// and has never heard from a pilot there.
func TestCleanSiteIsNotAwaited(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		solo := w.Host("solo", 1)
		das := w.Cluster("das", 2)
		go das.Occupy(time.Hour)
		run := w.Start(world.Job{Tasks: 6, Takes: 2 * time.Minute})
		run.AwaitReady(solo, das)
		update(w, run, control.Update{Drop: []string{"das"}})
		then(run, 3*time.Minute)
		w.Sleep(2 * time.Minute)
		w.Require(len(run.Leftovers(das)) == 0, "the site still has %v", run.Leftovers(das))

		update(w, run, control.Update{Jobs: new(1)})
		reply, err := run.Cancel(control.CancelRequest{Selector: []string{"state=waiting"}})
		w.Require(err == nil && reply.Changed > 0 && len(reply.Unaware) == 0, "cancel: got %+v, %v", reply, err)
		cancelled := w.Elapsed()
		run.Wait()
		w.Require(w.Elapsed()-cancelled < 130*time.Second, "the run has ended after %v", w.Elapsed()-cancelled)
	})
}

// A hub confirms a change also if all its pilots are still queued.
func TestQueuedSiteConfirms(t *testing.T) {
	atAnyTime(t, func(w *world.World, then func(*world.Launch, time.Duration)) {
		solo := w.Host("solo", 1)
		das := w.Cluster("das", 2)
		go das.Occupy(time.Hour)
		run := w.Start(world.Job{Tasks: 5, Takes: 2 * time.Minute})
		run.AwaitReady(solo, das)
		then(run, 90*time.Second)
		w.Sleep(15 * time.Second)

		update(w, run, control.Update{Jobs: new(1)})
		reply, err := run.Cancel(control.CancelRequest{Selector: []string{"state=waiting"}})
		w.Require(err == nil && reply.Changed > 0 && len(reply.Unaware) == 0, "cancel: got %+v, %v", reply, err)
		run.Wait()
	})
}

// The hub that attach has started knows of no tasks, while a silent pilot of the dead hub runs one.
func TestNewHubDoesNotConfirm(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		run := w.Start(world.Job{Tasks: 2, Takes: 6 * time.Minute})
		run.AwaitStarts(1)
		run.AwaitReady(das)
		w.Sleep(10 * time.Second)

		run.Launcher().Kill()
		go das.Nodes[0].Disconnect(3 * time.Minute)
		w.Sleep(time.Second)
		das.AwaitHub().Kill()
		w.Sleep(10 * time.Second)
		w.Require(run.Attach(), "the run cannot be taken over")
		w.Sleep(2 * time.Minute)

		reply, err := run.Cancel(control.CancelRequest{Selector: []string{"1"}})
		w.Require(err == nil && slices.Equal(reply.Unaware, []string{"das"}), "got %+v, %v; want a warning about das", reply, err)
		run.Wait()
	})
}

// The next launcher finishes a move that its predecessor has begun.
func TestAttachAfterMove(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		solo := w.Host("solo", 2).Spare()
		go das.Occupy(time.Hour)
		run := w.Start(world.Job{Tasks: 4, Takes: 15 * time.Second})
		run.AwaitReady(das)
		update(w, run, control.Update{Add: solo.Entry(), Drop: []string{"das"}})
		run.Launcher().Kill()
		w.Sleep(10 * time.Second)

		attached := w.Elapsed()
		w.Require(run.Attach(), "the run cannot be taken over")
		run.AwaitStarts(4)
		w.Require(w.Elapsed()-attached < 30*time.Second, "the tasks have started after %v", w.Elapsed()-attached)
		run.Succeeds()
	})
}

func TestAddCloudWithHigherLimit(t *testing.T) {
	runLong(t, func(w *world.World) {
		solo := w.Host("solo", 1)
		sky := w.Cloud("sky", 50*iaas.Dollar, "after = '1s'").Spare()
		run := w.Start(world.Job{Tasks: 4, AtOnce: 1, Takes: 3 * time.Minute})
		run.AwaitReady(solo)

		update(w, run, control.Update{Add: sky.Entry(), Jobs: new(4)})
		run.Succeeds()
		w.Require(run.MostAtOnce(0) == 4, "%d tasks have run at once, want 4", run.MostAtOnce(0))
	})
}

// The scheduler starts a surplus job before it gets the cancellation. Its pilot must not begin a task.
func TestJobStartsWhileItIsCancelled(t *testing.T) {
	world.Run(t, func(w *world.World) {
		delays := world.Slowness{Login: 660 * time.Millisecond, Scheduler: 2200 * time.Millisecond}
		w.Hosts("lab", 3).SlowDown(delays)
		w.Cluster("das", 3).SlowDown(delays)
		run := w.Start(world.Job{Tasks: 5, Takes: time.Minute})
		run.Succeeds()
		w.Require(run.Starts() == 5, "%d starts, want 5", run.Starts())
	})
}
