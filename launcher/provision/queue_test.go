package provision_test

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/hosttest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// wantSubmissions checks the number of jobs in each submission so far.
func (q *scheduler) wantSubmissions(want ...int) {
	q.w.t.Helper()
	var got []int
	for _, spec := range q.submitted() {
		got = append(got, spec.Count)
	}
	if !slices.Equal(got, want) {
		q.w.t.Fatalf("got submissions of %v jobs, want %v", got, want)
	}
}

func TestQueueSubmitsAndCancelsSurplus(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 3)
		q.fail(gat.OpSubmit, func(context.Context) error {
			if !slices.Contains(w.leftovers(), record.KindJob) {
				t.Error("jobs are submitted before they are in the ledger")
			}
			return nil
		})
		w.start(site)
		pass(time.Second)
		q.set(1, gat.Queued, "Priority", -1)
		pass(5 * time.Minute)
		if s := w.status("das"); s.State != record.SiteQueued || s.Submitted != 3 || s.Queued != 3 || s.Reason != "Priority" {
			t.Fatalf("got %+v, want 3 queued pilots with the scheduler's reason", s)
		}
		q.start(2)
		q.start(0)
		w.want("das", record.SiteUp, 2)
		w.setWanted(false)
		pass(5 * time.Second)
		cancelled := q.count(gat.Cancelled)
		running := q.count(gat.Running)
		if cancelled != 1 || running != 2 {
			t.Errorf("%d jobs are cancelled and %d run, want 1 and 2", cancelled, running)
		}
		q.wantSubmissions(3)
		w.endClean()
	})
}

func TestPermanentRefusalFailsTheSite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 1)
		site.File = "/home/me/sites.toml"
		site.Keys = map[string]int{"queue": 9}
		refusal := errors.New("invalid partition")
		q.fail(gat.OpSubmit, func(context.Context) error { return &gat.Error{Class: gat.Invalid, Err: refusal, Key: "queue"} })
		w.start(site)
		pass(5 * time.Minute)
		err := w.wantFailed("das")
		if !errors.Is(err, refusal) || !strings.Contains(w.status("das").Error, "sites.toml:9") {
			t.Errorf("got %v, want the scheduler's error with the line of the key", err)
		}
		q.wantSubmissions(1)
		if slices.Contains(w.leftovers(), record.KindJob) {
			t.Error("the ledger lists a job that was refused")
		}
		w.endClean()
	})
}

func TestTemporaryRefusalIsRetried(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 1)
		q.fail(gat.OpSubmit, gatmem.Fail(gat.Transient, "limit reached"))
		w.start(site)
		pass(5 * time.Second)
		if s := w.status("das"); s.State != record.SiteQueued || s.Reason == "" {
			t.Errorf("got %+v, want a waiting site with the reason", s)
		}
		q.fail(gat.OpSubmit, nil)
		pass(time.Minute)
		q.wantSubmissions(1, 1, 1, 1, 1) // the login has retried three times
		q.start(0)
		w.want("das", record.SiteUp, 1)
		w.endClean()
	})
}

func TestHeldJobsFailTheSite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 2)
		w.start(site)
		pass(time.Second)
		q.set(0, gat.Held, "PartitionNodeLimit", -1)
		q.set(1, gat.Held, "PartitionNodeLimit", -1)
		pass(sites.DefaultQueueTimeout - time.Minute)
		if s := w.status("das"); s.Held != 2 || s.Reason != "PartitionNodeLimit" {
			t.Errorf("got %+v, want 2 held pilots with the reason", s)
		}
		pass(2 * time.Minute)
		w.wantFailed("das")
		if n := q.count(gat.Cancelled); n != 2 {
			t.Errorf("%d jobs are cancelled, want 2", n)
		}
		w.endClean()
	})
}

func TestJobsWithoutPilotsFailTheSite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const output = "exec format error"
		site, q := w.queueSite("das", 5)
		site.Shared = hosttest.Base
		w.start(site)
		pass(time.Second)
		must(t, q.head.WriteFile(path.Join(q.head.Sessions()[0], q.submitted()[0].Argv[6]), []byte(output), 0o600))
		for n := range 5 {
			q.set(n, gat.Failed, "", 126)
		}
		pass(5 * time.Minute)
		w.wantFailed("das")
		if got := w.status("das").Error; !strings.Contains(got, output) || !strings.Contains(got, "126") {
			t.Errorf("got %q, want the output and the exit status of the jobs", got)
		}
		q.wantSubmissions(5)
		w.endClean()
	})
}

// Jobs that find their shared directory gone do not fail the site. Their successors start from a new directory.
func TestTakenSharedDirectoryIsReplaced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 5)
		site.Shared = hosttest.Base
		w.start(site)
		pass(time.Second)
		q.head.TakeBase()
		q.head.Wipe(q.head.Sessions()[0])
		for n := range 5 {
			q.set(n, gat.Failed, "", host.ExitGone)
		}

		pass(5 * time.Minute)
		q.wantSubmissions(5, 5)
		q.start(5)
		w.want("das", record.SiteUp, 1)
		if got, want := q.boot(5).HubsFile, w.last(wire.RoleHub).boot.Publish[0]; got != want || path.Dir(got) != q.head.Sessions()[0] {
			t.Errorf("pilots read the hub's addresses from %s, and the hub writes them to %s; want both in %s", got, want, q.head.Sessions()[0])
		}
		w.endClean()
	})
}

func TestLostQueuePilotIsReplaced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 2)
		w.start(site)
		pass(time.Second)
		q.start(1)
		q.start(0)
		w.last(wire.RolePilot).leave(wire.ReasonKilled)
		pass(time.Minute)
		q.wantSubmissions(2, 1)
		q.start(2)
		q.start(0) // the scheduler runs the job again, as after the failure of its node
		w.want("das", record.SiteUp, 3)
		w.endClean()
	})
}

// A pilot confirms its cleanup with a goodbye. The exit status of its job may be that of a later run on another node.
func TestUnconfirmedCleanup(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		why   wire.ReasonCode
		state gat.State
		exit  int
		want  int // the number of warnings and of nodes
	}{
		{"goodbye", wire.ReasonSignal, gat.Failed, 143, 0},
		{"killed", wire.ReasonDisconnected, gat.Failed, 137, 1},
		{"requeued", wire.ReasonReportedGone, gat.Done, 0, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, q := w.queueSite("das", 1)
				w.start(site)
				pass(time.Second)
				q.start(0)
				w.last(wire.RolePilot).leave(c.why)
				q.set(0, c.state, "", c.exit)
				pass(time.Minute)

				w.endClean()
				w.want("das", record.SiteClean, 0)
				warnings := slices.DeleteFunc(eventsOf[record.Warned](w), func(e record.Warned) bool { return e.Code != record.WarnCleanupUnconfirmed })
				nodes := record.UnconfirmedNodes(w.run.Ledger.All(), "das")
				if len(warnings) != c.want || len(nodes) != c.want {
					t.Errorf("got the warnings %v and the nodes %q, want %d of each", warnings, nodes, c.want)
				}
			})
		})
	}
}

func TestPilotsJoinWhileASubmissionHangs(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 2)
		w.start(site)
		pass(time.Second)
		q.start(0)
		q.fail(gat.OpSubmit, gatmem.Hang)
		w.last(wire.RolePilot).leave(wire.ReasonKilled)
		pass(30 * time.Second)
		q.wantSubmissions(2, 1)
		q.start(1)
		w.want("das", record.SiteUp, 1)
		began := time.Now()
		w.endClean()
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("stopping took %v, want at most 15s", took)
		}
	})
}

func TestLostAnswerOfSubmission(t *testing.T) {
	t.Parallel()
	t.Run("jobs are adopted", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			site, q := w.queueSite("das", 2)
			q.lose = 1
			w.start(site)
			pass(time.Minute)
			if s := w.status("das"); s.Submitted != 2 || q.count(gat.Queued) != 2 {
				t.Errorf("got %+v, want the 2 jobs that are in the queue", s)
			}
			q.wantSubmissions(2)
			w.endClean()
		})
	})
	t.Run("no second submission without a search", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			site, q := w.queueSite("das", 2)
			q.lose = 1
			q.before = func(_ context.Context, op gat.Op) error {
				if op == gat.OpFindJobs {
					return &gat.Error{Class: gat.Permanent, Err: gat.ErrCannot}
				}
				return nil
			}
			w.start(site)
			pass(10 * time.Minute)
			if s := w.status("das"); s.State != record.SiteFailed {
				t.Errorf("got %+v, want a failed site", s)
			}
			q.wantSubmissions(2)
		})
	})
	t.Run("jobs are cancelled by name", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			site, q := w.queueSite("das", 2)
			q.lose = 1
			w.start(site)
			pass(time.Second)
			q.wantSubmissions(2)
			w.endClean()
		})
	})
}

func TestReadableSpoolWarns(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, _ := w.queueSite("das", 1)
		site.Kind.ReadableSpool = true
		w.start(site)
		pass(time.Second)
		if list := eventsOf[record.Warned](w); len(list) != 1 || !strings.Contains(strings.Join(list[0].Hints, "\n"), "--set das.shared=") {
			t.Errorf("got the warnings %v, want one that names the key shared", list)
		}
		w.endClean()
	})
}

func TestSilentSchedulerLeavesTimeForFiles(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 1)
		q.before = func(ctx context.Context, _ gat.Op) error { return gatmem.Hang(ctx) }
		w.start(site)
		pass(site.Patience() + time.Minute)
		if n := len(eventsOf[record.Warned](w)); n != 1 {
			t.Errorf("%d warnings about the scheduler, want 1", n)
		}
		w.end()
		w.want("das", record.SiteUnclean, 0)
		if left := w.leftovers(); !slices.Equal(left, []record.Kind{record.KindJob}) || len(q.head.Sessions()) > 0 {
			t.Errorf("the ledger lists %v and the head node has %q; want only the job", left, q.head.Sessions())
		}
	})
}

// The cleanup lasts as long as the scheduler needs, within a limit. A long wait is announced.
func TestCleanupWaitsForTheScheduler(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for _, c := range []struct {
		name      string
		answer    time.Duration // the duration of each request
		kill      time.Duration
		refuse    bool          // cancellations fail
		hurry     time.Duration // when the user stops waiting
		want      record.SiteState
		within    time.Duration
		wantNotes int
	}{
		{name: "fast", want: record.SiteClean, within: s},
		{name: "slow to answer", answer: 12 * s, want: record.SiteClean, within: 40 * s, wantNotes: 1},
		{name: "very slow to answer", answer: 180 * s, kill: s, want: record.SiteClean, within: 5*180*s + s, wantNotes: 1},
		{name: "slow to kill", kill: 80 * s, want: record.SiteClean, within: 90 * s, wantNotes: 1},
		{name: "never kills", kill: time.Hour, want: record.SiteUnclean, within: 301 * s, wantNotes: 1},
		{name: "refuses to kill", refuse: true, want: record.SiteUnclean, within: 35 * s, wantNotes: 1},
		{name: "interrupted", kill: 80 * s, hurry: 20 * s, want: record.SiteUnclean, within: 21 * s, wantNotes: 1},
		{name: "interrupted early", kill: 5 * s, hurry: s, want: record.SiteClean, within: 10 * s},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, q := w.queueSite("das", 1)
				if c.refuse {
					q.lose = 1 // the job is found by its name, and only then cancelled
				}
				w.start(site)
				pass(time.Second)
				q.locked(func() {
					q.killDelay = c.kill
					q.before = func(ctx context.Context, op gat.Op) error {
						if c.refuse && op == gat.OpCancel {
							return &gat.Error{Class: gat.Denied, Err: errors.New("not allowed")}
						}
						backoff.Sleep(ctx, c.answer)
						return ctx.Err()
					}
				})
				if c.hurry > 0 {
					time.AfterFunc(c.hurry, w.p.Hurry)
				}
				began := time.Now()
				notes := len(eventsOf[record.Noted](w))
				w.end()
				w.want("das", c.want, 0)
				if took := time.Since(began); took > c.within {
					t.Errorf("the cleanup took %v, want at most %v", took, c.within)
				}
				if got := eventsOf[record.Noted](w)[notes:]; len(got) != c.wantNotes {
					t.Errorf("got the notes %q, want %d", got, c.wantNotes)
				}
				if dirs := q.head.Sessions(); len(dirs) > 0 {
					t.Errorf("the head node still has %q", dirs)
				}
			})
		})
	}
}

// Running pilots do not depend on the scheduler, and the cleanup waits until the scheduler recovers.
func TestSchedulerOutage(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 2)
		w.start(site)
		pass(time.Second)
		back := time.Now().Add(5*time.Minute + 5*time.Second)
		q.locked(func() {
			q.before = func(context.Context, gat.Op) error {
				if time.Now().Before(back) {
					return &gat.Error{Class: gat.Transient, Err: errors.New("no controller")}
				}
				return nil
			}
		})
		q.start(0)
		q.start(1)
		pass(5 * time.Minute)
		w.want("das", record.SiteUp, 2)
		q.wantSubmissions(2)
		w.endClean()
	})
}

func TestCoreHoursEndThePilots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 2)
		site.MaxCoreHours = 0.1
		w.start(site)
		pass(time.Second)
		q.start(0)
		q.start(1)
		pass(2 * time.Minute)
		w.want("das", record.SiteUp, 2)
		if got := w.status("das"); got.CoreHours < 0.05 || got.CoreHours > 0.068 || got.MaxCoreHours != 0.1 {
			t.Errorf("after 2 minutes on 2 cores: %v of %v core hours, want nearly 0.067 of 0.1", got.CoreHours, got.MaxCoreHours)
		}
		pass(2 * time.Minute)
		if s := w.p.Site("das"); q.count(gat.Cancelled) != 2 || s.Failure() == nil || s.MayGrow() {
			t.Errorf("%d jobs are cancelled, Failure() = %v; want 2 and an error", q.count(gat.Cancelled), s.Failure())
		}
		q.wantSubmissions(2)
		w.endClean()
	})
}

func TestRequestFitsTheQueue(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.cfg.Needs = sites.Needs{Workers: 16, Resources: sites.Resources{Memory: 1 << 30, Disk: 1 << 30}}
		w.workload = provision.Workload{Jobs: 1, Walltime: 4 * time.Hour, SoftWalltime: true}
		site, q := w.queueSite("das", 0)
		site.Cores = 0
		q.info.Queues = []gat.QueueState{{Default: true, NodeCores: 4, MaxWalltime: time.Hour}}
		w.start(site)
		pass(time.Second)
		q.wantSubmissions(4, 16) // the small pilots follow
		if r := q.submitted()[0].Resources; r.Cores != 4 || r.Walltime != time.Hour {
			t.Errorf("a pilot asks for %d cores for %v, want 4 for 1h", r.Cores, r.Walltime)
		}
		if r := q.submitted()[0].Resources; r.Memory != 4<<30 || r.Disk != 4<<30 {
			t.Errorf("a pilot asks for %d bytes of memory and %d of disk, want 4 GiB of each", r.Memory, r.Disk)
		}
		if site.Pilots != 0 || site.Cores != 0 {
			t.Errorf("sizing has changed the site: %+v", site)
		}
	})
}

func TestQueueWorkerLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		slots, cores int
		nodeCores    []int
		want         int
	}{
		{name: "declared slots", slots: 4, want: 12},
		{name: "declared cores", cores: 8, want: 12},
		{name: "largest node", nodeCores: []int{4, 16}, want: 24},
		{name: "unknown", nodeCores: []int{0}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, q := w.queueSite("das", 3)
				site.Slots = c.slots
				site.Cores = c.cores
				if c.slots == 0 {
					w.workload.MinCores = 2
				}
				for _, cores := range c.nodeCores {
					q.info.Queues = append(q.info.Queues, gat.QueueState{NodeCores: cores})
				}
				w.start(site)
				pass(time.Second)
				if got := w.p.Site("das").MaxWorkers(); got != c.want {
					t.Errorf("MaxWorkers() = %d, want %d", got, c.want)
				}
			})
		})
	}
}

func TestNoShellNeedsAPublicHub(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.noShellSite("gram", 1)
		w.start(site)
		w.wantFailed("gram")
		q.wantSubmissions()
	})
}

func TestRefusedShellFallsBackToPublicHub(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("unicore", 1)
		site.Kind.ShellByJob = true
		q.refusesCommands = true
		public, _ := w.hostSite("public")
		public.Public = "192.0.2.1:7420"
		public.After = 24 * time.Hour
		w.start(site, public)
		pass(time.Second)
		q.wantSubmissions(1)
		if hubs := q.boot(0).Hubs; !slices.Equal(hubs, []string{"public:" + public.Public}) {
			t.Errorf("the pilot joins at %q, want only the public hub", hubs)
		}
		w.endClean()
	})
}

// The cleanup finds the login node's job of a broken login by its name in the ledger.
func TestAbandonedShellJobIsCancelled(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("unicore", 1)
		w.start(site)
		pass(time.Second)
		must(t, w.run.Ledger.Shells(site.Name).Declare("shell"))
		q.locked(func() {
			q.jobs = append(q.jobs, &queuedJob{JobStatus: gat.JobStatus{ID: "99", State: gat.Running}, spec: gat.JobSpec{Name: "shell"}})
		})
		w.endClean()
	})
}

func TestNoShellJobsHaveOwnTokens(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.noShellSite("gram", 2)
		public, _ := w.hostSite("public")
		public.Public = "192.0.2.1:7420"
		public.After = 24 * time.Hour
		w.start(site, public)
		pass(time.Second)
		q.wantSubmissions(1, 1)
		first := q.boot(0)
		second := q.boot(1)
		if first.Token == second.Token || !w.admits(first) || !w.admits(second) || !slices.Equal(first.Hubs, []string{"public:" + public.Public}) {
			t.Fatalf("got the boot records %+v and %+v, want two valid tokens for the public hub", first, second)
		}
		q.start(0)
		w.setWanted(false)
		pass(5 * time.Second)
		if w.admits(second) {
			t.Error("the token of a cancelled job is still valid")
		}
		w.endClean()
		if n := q.head.Calls(gat.OpRun); n > 0 {
			t.Errorf("%d commands ran at a site without a shell", n)
		}
	})
}

// With hub = "public", nothing runs on the head node, and the launcher admits the pilots at its own port.
func TestQueueUsesPublicHub(t *testing.T) {
	t.Parallel()
	for name, shared := range map[string]string{"download": "", "shared directory": hosttest.Base} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.cfg.Listen = "192.0.2.1:7420"
				site, q := w.queueSite("osg", 2)
				site.NoHub = true
				site.UsesPublicHub = true
				site.Shared = shared
				w.start(site)
				pass(time.Second)
				q.wantSubmissions(2)
				rec := q.boot(0)
				if !w.admits(rec) || !slices.Equal(rec.Hubs, []string{"public:" + w.cfg.Listen}) || rec.HubsFile != "" || q.submitted()[0].Resources.Inside {
					t.Errorf("got the boot record %+v, want a valid token and only the launcher as hub", rec)
				}
				dirs := q.head.Sessions()
				hubs := w.started(wire.RoleHub)
				if len(hubs) > 0 || (len(dirs) > 0) != (shared != "") {
					t.Errorf("the head node has %d hubs and the directories %q", len(hubs), dirs)
				}
				q.start(0)
				w.want("osg", record.SiteUp, 1)
				w.endClean()
			})
		})
	}
}

// The plan describes the submission and the hub that a run with the same configuration makes.
func TestPlanAgreesWithRun(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*sites.Site){
		"sized by the job": func(s *sites.Site) {
			s.Pilots = 0
			s.Cores = 0
		},
		"one job": func(s *sites.Site) {
			s.Shape = gat.Multi
			s.Queue = "gpu"
			s.GPUs = 2
		},
		"fixed wall time": func(s *sites.Site) {
			s.Walltime = 2 * time.Hour
			s.StopBefore = time.Minute
			s.HubCPU = 100
		},
		"shared directory": func(s *sites.Site) { s.Shared = hosttest.Base },
		"no hub":           func(s *sites.Site) { s.NoHub = true },
		"public hub": func(s *sites.Site) {
			s.NoHub = true
			s.UsesPublicHub = true
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.cfg.Needs = sites.Needs{Workers: 20}
				w.workload.Walltime = time.Hour
				site, q := w.queueSite("das", 3)
				change(site)
				if site.UsesPublicHub {
					w.cfg.Listen = "192.0.2.1:7420"
				}
				plans, _, err := provision.Describe(w.cfg, []*sites.Site{site}, provision.PlanOptions{Backends: w.backends(), Walltime: time.Hour})
				must(t, err)
				if n := q.head.Calls(gat.OpLogIn); n > 0 {
					t.Errorf("the plan has logged in %d times", n)
				}
				w.start(site)
				pass(time.Second)
				plan := plans[0]
				got := q.submitted()[0]
				if diff := cmp.Diff(outline(got), outline(q.rendered)); diff != "" || plan.Queue.Jobs != got.Count {
					t.Errorf("the plan has %d jobs; submission (-run +plan):\n%s", plan.Queue.Jobs, diff)
				}
				hubs := w.started(wire.RoleHub)
				if (plan.Hub != nil) != (len(hubs) > 0) || (plan.Hub != nil && plan.Hub.CPU*10 != float64(hubs[0].boot.HubCPU)) {
					t.Errorf("the plan has the hub %v, the run %d hubs", plan.Hub, len(hubs))
				}
			})
		})
	}
}

// outline returns the parts of a submission that contain no secrets and no paths.
func outline(spec gat.JobSpec) []any {
	parts := []any{spec.Count, spec.Resources, len(spec.Argv), spec.Stderr != ""}
	for _, f := range spec.Files {
		parts = append(parts, fmt.Sprint(f.Name, f.Mode))
	}
	return parts
}

func TestResizeReplacesSmallPilots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.cfg.Needs = sites.Needs{Workers: 2, Resources: sites.Resources{Memory: 1 << 30}, Elastic: true}
		site, q := w.queueSite("das", 0)
		site.Cores = 0
		w.start(site)
		pass(time.Second)
		q.start(0)

		w.p.Resize(sites.Needs{Workers: 2, Resources: sites.Resources{Memory: 1 << 29}, Elastic: true})
		pass(time.Second)
		q.wantSubmissions(2) // a worker still fits

		w.p.Resize(sites.Needs{Workers: 1, Resources: sites.Resources{Memory: 4 << 30}, Elastic: true})
		if !w.p.Site("das").MayGrow() {
			t.Error("MayGrow() = false, so the job would end before its pilot arrives")
		}
		pass(time.Second)
		q.wantSubmissions(2, 1)
		if got := q.submitted()[1].Resources.Memory; got != 4<<30 {
			t.Errorf("the new pilot asks for %d bytes, want 4 GiB", got)
		}
		w.endClean()
	})
}
