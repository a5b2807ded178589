package provision_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/hosttest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// withHubAndWithout runs a test on a site of one host, once with a hub and once without.
func withHubAndWithout(t *testing.T, test func(t *testing.T, w *world, site *sites.Site, h *hosttest.Host)) {
	t.Parallel()
	for _, noHub := range []bool{false, true} {
		t.Run(fmt.Sprintf("noHub=%t", noHub), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, h := w.hostSite("lab")
				site.NoHub = noHub
				test(t, w, site, h)
			})
		})
	}
}

// behind adds hosts behind a site's login host.
func (w *world) behind(site *sites.Site, head *hosttest.Host, names ...string) (list []*hosttest.Host) {
	site.Hosts = names
	head.Behind = make(map[string]*gatmem.Machine)
	for _, name := range names {
		h := w.newHost(name)
		head.Behind[name] = h.Machine
		list = append(list, h)
	}
	return list
}

func TestHostStartsAndIsCleaned(t *testing.T) {
	withHubAndWithout(t, func(t *testing.T, w *world, site *sites.Site, h *hosttest.Host) {
		site.Pilots = 2
		w.start(site)
		pass(time.Second)
		w.want("lab", record.SiteUp, 2)
		if hubs := len(w.started(wire.RoleHub)); site.NoHub != (hubs == 0) {
			t.Errorf("%d hubs were started", hubs)
		}
		if w.p.Site("lab").MayGrow() {
			t.Error("MayGrow() = true with all pilots up")
		}
		w.endClean()
		var states []record.SiteState
		for _, e := range eventsOf[record.SiteChanged](w) {
			states = append(states, e.State)
		}
		want := []record.SiteState{record.SiteConnecting, record.SiteProbing, record.SiteUploading, record.SiteStarting, record.SiteUp, record.SiteCleaning, record.SiteClean}
		if diff := cmp.Diff(want, slices.Compact(states)); diff != "" {
			t.Errorf("states (-want +got):\n%s", diff)
		}
		if n := h.Calls(gat.OpLogIn); n != 1 {
			t.Errorf("%d logins, want 1", n)
		}
	})
}

func TestResourcesAreRecordedBeforeCreation(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, h := w.hostSite("lab")
		site.Pilots = 2
		entries := func(kinds ...record.Kind) int {
			return len(slices.DeleteFunc(w.run.Ledger.All(), func(m record.Resource) bool { return !slices.Contains(kinds, m.Kind) }))
		}
		h.Fault(gat.OpLogIn, -1, func(context.Context) error {
			if entries(record.KindLogin) == 0 {
				t.Error("the login is not in the ledger")
			}
			return nil
		})
		h.BeforeScript = func(string) {
			if entries(record.KindDir) == 0 {
				t.Error("a script runs before the directory is in the ledger")
			}
		}
		h.Fault(gat.OpSubmit, -1, func(context.Context) error {
			started := h.Calls(gat.OpSubmit)
			listed := entries(record.KindHub, record.KindPilot)
			if started > listed {
				t.Errorf("agent %d starts while the ledger lists %d", started, listed)
			}
			return nil
		})
		w.start(site)
		pass(time.Second)
		w.want("lab", record.SiteUp, 2)
	})
}

func TestNothingIsCreatedWithoutLedger(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, h := w.hostSite("lab")
		h.Fault(gat.OpLogIn, 1, func(context.Context) error { return w.run.Ledger.Close() })
		w.start(site)
		w.wantFailed("lab")
		if n := h.Calls(gat.OpRun) + h.Calls(gat.OpSubmit); n > 0 {
			t.Errorf("%d commands ran although the ledger cannot be written", n)
		}
	})
}

func TestFailedLoginAffectsOneSite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		bad, h := w.hostSite("bad")
		good, _ := w.hostSite("good")
		h.Fault(gat.OpLogIn, -1, gatmem.Fail(gat.Denied, "no"))
		w.start(bad, good)
		pass(time.Second)
		if err := w.wantFailed("bad"); gat.ClassOf(err) != gat.Denied {
			t.Errorf("got %v, want the class Denied", err)
		}
		w.want("good", record.SiteUp, 1)
		w.endClean()
	})
}

func TestPreparationIsRetried(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		op    gat.Op
		times int
		class gat.Class
		up    bool
	}{
		{"transient script failures", gat.OpRun, 3, gat.Transient, true},
		{"transient start failures", gat.OpSubmit, 3, gat.Transient, true},
		{"too many failures", gat.OpRun, 100, gat.Transient, false},
		{"a permanent failure", gat.OpRun, 1, gat.Permanent, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, h := w.hostSite("lab")
				h.Fault(c.op, c.times, gatmem.Fail(c.class, "fault"))
				w.start(site)
				pass(5 * time.Minute)
				if c.up {
					w.want("lab", record.SiteUp, 1)
				} else {
					w.wantFailed("lab")
				}
				h.Fault(c.op, 0, nil)
				w.endClean()
			})
		})
	}
}

func TestStopDuringStart(t *testing.T) {
	t.Parallel()
	for _, op := range []gat.Op{gat.OpLogIn, gat.OpRun, gat.OpSubmit} {
		for skip := range 2 {
			t.Run(fmt.Sprint(op, " ", skip), func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world) {
					site, h := w.hostSite("lab")
					h.Fault(op, skip+1, func(ctx context.Context) error {
						if h.Calls(op) <= skip {
							return nil
						}
						return gatmem.Hang(ctx)
					})
					w.start(site)
					began := time.Now()
					w.endClean()
					if took := time.Since(began); took > time.Second {
						t.Errorf("stopping took %v, want at most 1s", took)
					}
					if err := w.p.Site("lab").Failure(); err != nil {
						t.Errorf("a site that was stopped reports the failure %v", err)
					}
				})
			})
		}
	}
}

func TestSilentHostIsReportedUnclean(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, h := w.hostSite("lab")
		h.Fault(gat.OpRun, -1, gatmem.Hang)
		w.start(site)
		began := time.Now()
		w.end()
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("stopping took %v, want at most 10s", took)
		}
		w.want("lab", record.SiteUnclean, 0)
		if left := w.leftovers(); !slices.Equal(left, []record.Kind{record.KindDir}) || w.p.Site("lab").UncleanReason() == nil {
			t.Errorf("the ledger lists %v; want the directory, and a reason", left)
		}
		if n := len(eventsOf[record.Warned](w)); n != 1 {
			t.Errorf("%d warnings, want 1", n)
		}
	})
}

// The cleanup gives a host that accepts its command the site's timeout, unless the user stops waiting.
func TestCleanupWaitsForSlowHost(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		delay  time.Duration // of the cleanup script
		hurry  bool
		cut    bool // the host does not even accept the command
		want   record.SiteState
		within time.Duration
	}{
		{"slow", 9 * time.Minute, false, false, record.SiteClean, 10 * time.Minute},
		{"hung", time.Hour, false, false, record.SiteUnclean, 11 * time.Minute},
		{"interrupted", time.Hour, true, false, record.SiteUnclean, time.Minute},
		{"unreachable", time.Hour, false, true, record.SiteUnclean, 10 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, h := w.hostSite("lab")
				w.start(site)
				pass(time.Second)
				h.Fault(gat.OpRun, 1, func(ctx context.Context) error {
					if !c.cut {
						gat.NoteProgress(ctx)
					}
					backoff.Sleep(ctx, c.delay)
					return ctx.Err()
				})
				if c.hurry {
					time.AfterFunc(30*time.Second, w.p.Hurry)
				}

				began := time.Now()
				w.end()
				got := w.status("lab").State
				took := time.Since(began)
				if got != c.want || took > c.within {
					t.Errorf("the site is %s after %v, want %s within %v", got, took, c.want, c.within)
				}
				if n := len(eventsOf[record.Noted](w)); n != 1 && !c.cut {
					t.Errorf("%d notes about the wait, want 1", n)
				}
			})
		})
	}
}

// A sweep's pilots that die at once are replaced ever more slowly. Only a site that has never worked is given up.
func TestPilotsOfWorkingSiteAreAlwaysReplaced(t *testing.T) {
	withHubAndWithout(t, func(t *testing.T, w *world, site *sites.Site, _ *hosttest.Host) {
		w.cfg.Needs.Elastic = true
		w.start(site)
		pass(2 * time.Minute)
		for _, delay := range []time.Duration{0, 2, 4, 8, 16, 32, 64} {
			w.last(wire.RolePilot).leave(wire.ReasonKilled)
			if delay > 2 {
				started := len(w.started(wire.RolePilot))
				pass((delay - 1) * time.Second)
				if len(w.started(wire.RolePilot)) > started {
					t.Errorf("a pilot was replaced sooner than after %d s", delay)
				}
			}
			pass(5 * time.Second)
			w.want("lab", record.SiteUp, 1)
		}
		w.endClean()
	})
}

func TestSiteThatNeverWorkedGetsFourPilots(t *testing.T) {
	withHubAndWithout(t, func(t *testing.T, w *world, site *sites.Site, _ *hosttest.Host) {
		w.start(site)
		for range 4 {
			pass(10 * time.Second)
			w.want("lab", record.SiteUp, 1)
			w.last(wire.RolePilot).leave(wire.ReasonKilled)
		}
		pass(time.Minute)
		if n := len(w.started(wire.RolePilot)); n != 4 || w.p.Site("lab").MayGrow() {
			t.Errorf("%d pilots were started, want 4 and MayGrow() = false", n)
		}
		w.endClean()
	})
}

func TestLostHubIsAlwaysReplaced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, _ := w.hostSite("lab")
		w.start(site)
		for range 6 {
			pass(time.Minute)
			w.want("lab", record.SiteUp, 1)
			w.last(wire.RoleHub).leave(wire.ReasonKilled)
		}
		pass(time.Minute)
		n := len(w.started(wire.RoleHub))
		err := w.p.Site("lab").Failure()
		if n != 7 || err != nil {
			t.Errorf("%d hubs were started, and the site's failure is %v; want 7 and none", n, err)
		}
		w.endClean()
	})
}

func TestPlannedEndOfPilotIsNoLoss(t *testing.T) {
	withHubAndWithout(t, func(t *testing.T, w *world, site *sites.Site, _ *hosttest.Host) {
		site.Walltime = time.Hour
		w.start(site)
		for range 6 {
			pass(time.Second)
			w.want("lab", record.SiteUp, 1)
			w.last(wire.RolePilot).leave(wire.ReasonWalltime)
		}
		pass(time.Second)
		w.endClean()
	})
}

func TestWipedHostIsPreparedAgainOnce(t *testing.T) {
	withHubAndWithout(t, func(t *testing.T, w *world, site *sites.Site, h *hosttest.Host) {
		w.start(site)
		pass(time.Minute)
		h.Wipe(h.Sessions()[0])
		pass(time.Minute)
		w.want("lab", record.SiteUp, 1)
		h.Wipe(h.Sessions()[0])
		pass(time.Minute)
		if s := w.p.Site("lab"); s.Failure() == nil || s.MayGrow() || len(h.Sessions()) > 0 {
			t.Errorf("after the second wipe: Failure() = %v, MayGrow() = %t, directories %q; want the site given up", s.Failure(), s.MayGrow(), h.Sessions())
		}
		w.endClean()
	})
}

// If another user takes the path of the run's directory, the run says so and continues in a new one.
func TestTakenDirectoryIsReplaced(t *testing.T) {
	withHubAndWithout(t, func(t *testing.T, w *world, site *sites.Site, h *hosttest.Host) {
		w.start(site)
		pass(time.Minute)
		old := h.Sessions()[0]
		h.TakeBase()
		h.Wipe(old)

		pass(time.Minute)
		w.want("lab", record.SiteUp, 1)
		dir := h.Sessions()[0]
		pilot := w.last(wire.RolePilot).boot
		if pilot.Base != path.Dir(dir) || strings.Contains(strings.Join(pilot.Hubs, " "), old) {
			t.Errorf("the pilot has the base %s and the hubs %q; want them in %s", pilot.Base, pilot.Hubs, dir)
		}
		namesBoth := func(e record.Warned) bool { return strings.Contains(e.Text, old) && strings.Contains(e.Text, dir) }
		if warnings := eventsOf[record.Warned](w); !slices.ContainsFunc(warnings, namesBoth) {
			t.Errorf("got the warnings %+v, want one with both directories", warnings)
		}
		w.endClean()
	})
}

func TestHangingPilotIsReplaced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, h := w.hostSite("lab")
		site.Pilots = 2
		w.startPilot = func(ctx context.Context, a *agent, _ io.Writer) bool {
			if a == w.started(wire.RolePilot)[1] {
				<-ctx.Done()
			}
			return ctx.Err() == nil
		}
		w.start(site)
		pass(site.Patience() - time.Second)
		w.want("lab", record.SiteUp, 1)
		if n := len(eventsOf[record.Noted](w)); n != 1 {
			t.Errorf("%d notes about the wait, want 1", n)
		}

		pass(5 * time.Second)
		w.want("lab", record.SiteUp, 2)
		pilots := w.started(wire.RolePilot)
		if len(pilots) != 3 || pilots[0].ctx.Err() != nil || pilots[1].ctx.Err() == nil {
			t.Errorf("%d pilots were started, and these run: %q; want only the late one replaced", len(pilots), h.Find("agent"))
		}
		w.endClean()
	})
}

func TestSetupExtendsTheJoinTimeout(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, _ := w.hostSite("lab")
		site.Setup = []string{"module load slow"}
		w.startPilot = func(ctx context.Context, _ *agent, _ io.Writer) bool {
			<-time.After(loginenv.SetupTimeout + 5*time.Minute)
			return ctx.Err() == nil
		}
		w.start(site)
		pass(loginenv.SetupTimeout + 5*time.Minute + time.Second)
		w.want("lab", record.SiteUp, 1)
		pilots := len(w.started(wire.RolePilot))
		notes := len(eventsOf[record.Noted](w))
		if pilots != 1 || notes != 1 {
			t.Errorf("%d pilots and %d notes, want one of each", pilots, notes)
		}
	})
}

func TestPilotThatPrintsAnErrorIsNotReplaced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, _ := w.hostSite("lab")
		w.startPilot = func(_ context.Context, _ *agent, stderr io.Writer) bool {
			fmt.Fprintln(stderr, "exec format error")
			return false
		}
		w.start(site)
		pass(time.Minute)
		w.wantFailed("lab")
		if n := len(w.started(wire.RolePilot)); n != 1 {
			t.Errorf("%d pilots were started, want 1", n)
		}
		w.endClean()
	})
}

func TestDeniedPilotFailsTheSite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, _ := w.hostSite("lab")
		w.startPilot = func(_ context.Context, a *agent, _ io.Writer) bool {
			w.p.Site("lab").PilotDown(wire.Peer{Start: a.boot.Start}, wire.Reason{Code: wire.ReasonDenied})
			return false
		}
		w.start(site)
		pass(5 * time.Minute)
		if _, ok := errors.AsType[*host.DeniedError](w.wantFailed("lab")); !ok || len(w.started(wire.RolePilot)) != 1 {
			t.Errorf("got %v, want a DeniedError and no second pilot", w.p.Site("lab").Failure())
		}
	})
}

func TestIdlePilotReturnsForWork(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.cfg.Idle = time.Minute
		site, _ := w.hostSite("lab")
		w.start(site)
		for range 10 { // more often than a lost pilot is replaced
			pass(time.Second)
			w.want("lab", record.SiteUp, 1)
			w.setWanted(false)
			w.last(wire.RolePilot).leave(wire.ReasonNoWork)
			pass(time.Minute)
			w.want("lab", record.SiteUp, 0)
			if !w.p.Site("lab").MayGrow() {
				t.Fatal("MayGrow() = false while the pilot can return")
			}
			w.setWanted(true)
		}
		if warnings := eventsOf[record.Warned](w); len(warnings) > 0 {
			t.Errorf("got the warnings %v, want none", warnings)
		}
	})
}

func TestLostLogin(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, h := w.hostSite("lab")
		cut := func() {
			h.Fault(gat.OpLogIn, -1, gatmem.Fail(gat.Transient, "no route"))
			h.Break(io.ErrUnexpectedEOF)
		}
		w.start(site)
		pass(time.Second)
		cut()
		pass(w.cfg.Lease / 2)
		w.want("lab", record.SiteDetached, 1)
		h.Fault(gat.OpLogIn, 0, nil)
		pass(2 * time.Minute)
		w.want("lab", record.SiteUp, 1)

		cut()
		pass(w.cfg.Lease + 5*time.Minute)
		w.want("lab", record.SiteFailed, 1)
		if n := len(w.started(wire.RoleHub)); n != 1 {
			t.Errorf("%d hubs were started, want 1", n)
		}
	})
}

func TestHostsBehindTheLogin(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, head := w.hostSite("lab")
		nodes := w.behind(site, head, "a", "b", "down")
		nodes[1].Cores = 8
		nodes[2].Fault(gat.OpLogIn, -1, gatmem.Fail(gat.Denied, "no"))
		w.workload.MinCores = 2
		w.start(site)
		pass(time.Second)
		w.want("lab", record.SiteUp, 2)
		for _, a := range w.started(wire.RolePilot) {
			if a.host == head || !slices.Equal(a.boot.Hubs, []string{"tcp:" + hubAddress}) {
				t.Errorf("a pilot on %s connects to %q; want pilots only behind the login host, which connect to its hub", a.host.Name, a.boot.Hubs)
			}
		}
		if s := w.p.Site("lab"); s.Failure() != nil || s.MaxWorkers() != 6 {
			t.Errorf("Failure() = %v, MaxWorkers() = %d; want nil and 6", s.Failure(), s.MaxWorkers())
		}
		w.endClean()
	})
}

func TestHubThatCannotListenIsReportedOnce(t *testing.T) {
	withHubAndWithout(t, func(t *testing.T, w *world, site *sites.Site, head *hosttest.Host) {
		w.behind(site, head, "a", "b")
		w.listenErr = errors.New("no such address")
		w.start(site)
		pass(time.Second)
		w.want("lab", record.SiteUp, 2)

		want := 1
		if site.NoHub {
			want = 0
		}
		if got := eventsOf[record.Warned](w); len(got) != want {
			t.Errorf("got the warnings %v, want %d", got, want)
		}
	})
}

func TestHostWithUnknownCoresHasNoWorkerLimit(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, h := w.hostSite("lab")
		h.Cores = 0
		w.start(site)
		if n := w.p.Site("lab").MaxWorkers(); n != 0 {
			t.Errorf("MaxWorkers() = %d, want 0", n)
		}
	})
}

func TestVerboseSessionFetchesTheLog(t *testing.T) {
	t.Parallel()
	for _, joins := range []bool{true, false} {
		t.Run(fmt.Sprintf("joins=%t", joins), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.cfg.Verbose = true
				w.startPilot = func(context.Context, *agent, io.Writer) bool { return joins }
				site, _ := w.hostSite("lab")
				w.start(site)
				pass(time.Minute)
				if joins {
					w.last(wire.RolePilot).leave(wire.ReasonKilled)
				} else {
					w.end()
				}
				if _, err := os.Stat(filepath.Join(w.run.Path, "log-lab")); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
