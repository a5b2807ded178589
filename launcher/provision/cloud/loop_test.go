package cloud

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func answering(text string) gat.Asker {
	return func(context.Context, string, string, bool) (string, error) { return text, nil }
}

func TestNothingIsRentedUnlessStartSucceeds(t *testing.T) {
	for name, change := range map[string]func(*world){
		"user refuses":          func(w *world) { w.config.Ask = answering("no") },
		"no terminal":           func(w *world) { w.config.Ask = nil },
		"no cap":                func(w *world) { w.site.Cloud.MaxCost = 0 },
		"cap too low":           func(w *world) { w.site.Cloud.MaxCost = iaas.Dollar },
		"no permission to list": func(w *world) { w.provider.Set(cloudtest.Behavior{ListErr: errDenied}) },
		"no pilot binary":       func(w *world) { w.buildErr = errOffline },
		"type too small":        func(w *world) { w.account.Job.Cores = 2 },
		"type without GPU":      func(w *world) { w.account.Job.GPUs = 1 },
		"unknown type":          func(w *world) { w.site.Cloud.Types = []string{"other"} },
		"wrong platform":        func(w *world) { w.account.Job.Platforms = []string{"darwin/amd64"} },
		"lifetime too short": func(w *world) {
			w.account.Job.Walltime = time.Hour
			w.site.Cloud.Lifetime = time.Hour
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.account.Cap = 0
				w.site.Cloud.MaxCost = 50 * iaas.Dollar
				w.config.Ask = answering("yes")
				change(w)

				if w.start(1) == nil {
					t.Error("Start succeeded")
				}
				w.wantExisting()
			})
		})
	}
}

// The question about a site that sweeps may enlarge is that about a site which has the larger size from the start.
func TestQuestionCoversAddedInstances(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.account.Cap = 0
		w.site.Cloud.MaxCost = 500 * iaas.Dollar
		questionAbout := func(instances int, largest budget.Size) (asked string) {
			w.site.Pilots = instances
			w.account.Job.Workers = instances
			w.largest = largest
			w.config.Ask = func(_ context.Context, _, question string, _ bool) (string, error) {
				asked = question
				return "no", nil
			}
			if w.start(1) == nil {
				t.Error("Start succeeded")
			}
			must(t, w.finish())
			return asked
		}

		small := questionAbout(1, budget.Size{})
		large := questionAbout(3, budget.Size{})
		if got := questionAbout(1, budget.Size{Instances: 3, Workers: 3}); got != large || got == small {
			t.Errorf("got the question %q, want %q", got, large)
		}
	})
}

// The instances stay within the lowest cap even if they run until they expire.
func TestOrdersFitTheCap(t *testing.T) {
	const low, high = 10 * iaas.Dollar, 100 * iaas.Dollar
	for _, c := range []struct{ run, site iaas.Money }{{low, 0}, {0, low}, {low, high}, {high, low}} {
		t.Run(fmt.Sprintf("run %v site %v", c.run, c.site), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.account.Cap = c.run
				w.site.Cloud.MaxCost = c.site
				w.config.Ask = answering("yes")
				began := time.Now()
				must(t, w.start(3))

				if worst := w.maxRent(began); worst == 0 || worst > low {
					t.Errorf("the orders may cost %v, want up to %v", worst, low)
				}
				if _, limit := w.renter.Cost(); limit != low {
					t.Errorf("reported cap: got %v, want %v", limit, low)
				}
			})
		})
	}
}

// The user approves one amount for the run, however many cloud sites it has.
func TestFurtherSitesDoNotRaiseTheCap(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const limit = 10 * iaas.Dollar
		w.account.Cap = limit
		other := w.account.NewRenter(Options{Request: new(w.site.Request()), Uptime: func() mono.Instant { return 0 }})
		other.Start(t.Context()) // fails, because it has no backend

		began := time.Now()
		must(t, w.start(3))

		if worst := w.maxRent(began); worst == 0 || worst > limit {
			t.Errorf("the orders may cost %v, want up to %v", worst, limit)
		}
	})
}

// Both the provider and the instance must know the limits, because the launcher may die.
func TestOrderCarriesItsLimits(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const ahead = -24 * time.Hour
		w.provider.Set(cloudtest.Behavior{ClockAhead: ahead})
		w.site.Cloud.Lifetime = time.Hour
		w.site.Cloud.Traffic = 1e9
		w.site.Cloud.Spot = true
		w.site.Cloud.Allow = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
		expires := time.Now().Add(ahead + time.Hour)
		must(t, w.start(10))
		w.want(w.site.Pilots, w.site.Pilots)

		for i, o := range w.provider.Orders() {
			if !o.Fleet || o.Expires.Sub(expires).Abs() > time.Second {
				t.Errorf("order %d: fleet %t until %v, want a fleet until %v", i, o.Fleet, o.Expires, expires)
			}
			if o.Spot != (o.Count > 1) {
				t.Errorf("order %d: %d instances, spot %t; want only the head on demand", i, o.Count, o.Spot)
			}
			for _, want := range []string{fmt.Sprint("expires=", o.Expires.Unix()), "lifetime=3600", "out=1000000000", "198.51.100.0/24"} {
				if !slices.Contains(strings.Fields(string(o.UserData)), want) {
					t.Errorf("order %d: the boot script lacks %s", i, want)
				}
			}
		}
	})
}

func TestOrderIsRecordedBeforeItIsSent(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.provider.Set(cloudtest.Behavior{BeforeLaunch: func(_ context.Context, o iaas.Order) {
			rent := iaas.Money(o.Count) * cloudtest.Price.For(time.Until(o.Expires))
			isOrder := func(m record.Resource) bool { return m.Details.Name == o.Name() && m.Details.Cost >= rent.Dollars() }
			if open := w.run.Ledger.Open(); !slices.ContainsFunc(open, isOrder) {
				t.Errorf("ledger = %+v, want %s with at least %v", open, o.Name(), rent)
			}
		}})
		must(t, w.start(2))
		w.want(2, 2)

		must(t, w.run.Ledger.Close()) // further writes fail
		w.need(3)
		w.want(2, 2)

		w.finish()
		w.wantExisting()
	})
}

func TestInstancesFollowTheDemand(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.start(0))
		w.wantExisting()

		w.need(1)
		first := w.provider.Existing()
		w.need(3)
		w.want(3, 3)

		w.need(1)
		w.want(3, 1)
		w.wantExisting(first...) // the fleet and the template of the second order are gone too
		if !w.account.Renting() {
			t.Error("Renting = false with one instance")
		}

		w.need(0)
		w.want(3, 0)
	})
}

func TestUnpaidSitesAreTriedFirst(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.site.After = 45 * time.Second
		must(t, w.start(1))
		w.wantExisting()

		pass(30 * time.Second)
		w.want(1, 1)
	})
}

func TestNoOrderWhileACheaperSiteMayStart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		other := w.account.NewRenter(Options{Request: new(w.site.Request()), Uptime: func() mono.Instant { return 0 }})
		must(t, w.start(1))
		w.wantExisting()

		other.Start(t.Context()) // fails, because it has no backend
		pass(time.Minute)
		w.want(1, 1)
	})
}

func TestUnusedInstanceIsTerminated(t *testing.T) {
	for name, end := range map[string]func(w *world, id string){
		"idle":         func(w *world, id string) { w.setBusy(id, false) },
		"pilot left":   func(w *world, id string) { w.endPilot(id, wire.ReasonNoWork) },
		"pilot killed": func(w *world, id string) { w.endPilot(id, wire.ReasonKilled) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				must(t, w.start(1))
				w.renter.Stop(errDenied)
				pass(2 * defaultIdle)

				end(w, w.want(1, 1)[0])
				if name == "idle" {
					pass(defaultIdle)
				}
				pass(30 * time.Second)
				w.want(1, 0)
			})
		})
	}
}

// A mistake in the settings is paid for once. A temporary failure is paid for three times.
func TestUnusableInstanceIsTerminated(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*world)
		started int
	}{
		"no address":         {func(w *world) { w.provider.Set(cloudtest.Behavior{NoAddresses: true}) }, 1},
		"no login":           {func(w *world) { w.machine.Fault(gat.OpLogIn, -1, gatmem.Hang) }, 1},
		"upload denied":      {func(w *world) { w.equipErr = errDenied }, 1},
		"upload interrupted": {func(w *world) { w.equipErr = errOffline }, 3},
		"pilot cannot start": {func(w *world) { w.pilotErr = errDenied }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				c.change(w)
				must(t, w.start(1))
				pass(budget.LoginTimeout)

				w.want(c.started, 0)
				if w.renter.MayGrow() {
					t.Error("MayGrow = true")
				}
			})
		})
	}
}

func TestFailedTerminationIsRepeated(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.provider.Set(cloudtest.Behavior{NoFleets: true})
		must(t, w.start(1))

		w.provider.Set(cloudtest.Behavior{RemoveErr: errOffline, Unlisted: true})
		w.need(0)
		if w.sealed.Load() != 1 {
			t.Error("the instance was not asked to power off")
		}
		pass(2 * iaas.Lag)

		w.provider.Set(cloudtest.Behavior{})
		pass(time.Minute)
		w.want(1, 0)
	})
}

func TestLostReplyDoesNotRentTwice(t *testing.T) {
	for name, noFleets := range map[string]bool{"fleets": false, "no fleets": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.provider.Set(cloudtest.Behavior{NoFleets: noFleets, ReplyErr: errOffline, Unlisted: true})
				must(t, w.start(1))

				w.provider.Set(cloudtest.Behavior{})
				pass(time.Minute)
				w.want(1, 1)
			})
		})
	}
}

func TestRefusedOrderCostsNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.provider.Set(cloudtest.Behavior{Refusal: iaas.Policy})
		must(t, w.start(1))
		if w.renter.MayGrow() {
			t.Error("MayGrow = true")
		}

		w.finishClean()
		if spent, _ := w.renter.Cost(); spent != 0 {
			t.Errorf("cost = %v, want 0", spent)
		}
	})
}

// The provider may execute a cancelled request after the cleanup has found nothing.
func TestInterruptWaitsForPendingOrder(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.provider.Set(cloudtest.Behavior{BeforeLaunch: func(ctx context.Context, _ iaas.Order) {
			w.cancel()
			if ctx.Err() != nil {
				t.Error("the interrupt has cancelled the pending request")
			}
		}})
		w.site.Cloud.Spot = true // the spot instances are in a second order, which must not be sent
		must(t, w.start(3))

		w.finishClean()
		w.want(1, 0)
	})
}

// The run may end before the provider lists its firewall. No instance starts behind a firewall without rules.
func TestPendingFirewallIsRemoved(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.provider.Set(cloudtest.Behavior{NewFirewalls: true})
		must(t, w.start(1))
		if ids := w.provider.Existing(iaas.KindFirewall); len(ids) != 1 {
			t.Fatalf("got the firewalls %q, want one", ids)
		}

		w.finishClean()
		w.want(0, 0)
	})
}

func TestFinalCost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		began := time.Now()
		must(t, w.start(2))
		pass(10 * time.Minute)
		want := 2 * (cloudtest.Price.For(time.Since(began)) + iaas.Cent) // rent and traffic
		w.finishClean()

		spent, _ := w.renter.Cost()
		if spent < want || spent > want+iaas.Cent {
			t.Errorf("cost = %v, want %v", spent, want)
		}

		recorded := make(map[record.Kind]float64)
		for _, m := range w.run.Ledger.All() {
			recorded[m.Kind] += m.Details.Cost
		}
		for _, kind := range []record.Kind{record.KindOrder, record.KindRented} {
			if math.Abs(recorded[kind]-spent.Dollars()) > 1e-6 {
				t.Errorf("ledger entries of kind %s cost %v, want %v", kind, recorded[kind], spent)
			}
		}
	})
}

func TestTrialRentsOneInstanceBriefly(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.account.Trial = &Trial{Concluded: func() {}}
		w.site.Cloud.Rules.Firewalls = []string{"existing"} // the trial would probe its own firewall over the network
		must(t, w.start(3))
		w.want(1, 1)

		pass(TrialTime + time.Minute)
		w.want(1, 0)
		if proved, err := w.account.Trial.Result(); err == nil {
			t.Errorf("the trial proved %q at a provider that ignores expiry times", proved)
		}
	})
}

// Without the reply, the cleanup would take a removed resource for one that is not listed yet, and wait for minutes.
func TestInterruptWaitsForPendingRemoval(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		interrupted := false
		w.provider.Set(cloudtest.Behavior{BeforeRemove: func(ctx context.Context, list []iaas.Resource) {
			if list[0].Kind == iaas.KindFleet {
				w.cancel()
				interrupted = true
				if ctx.Err() != nil {
					t.Error("the interrupt has cancelled the pending request")
				}
			}
		}})
		must(t, w.start(1))
		must(t, w.provider.Terminate(w.want(1, 1)[0]))
		pass(2 * time.Minute)

		if !interrupted {
			t.Error("the fleet was not removed")
		}
		w.finishClean()
	})
}

// The job of a trial still wants a worker when the instance ends, and the cap may pay for another.
func TestTrialDoesNotReplaceItsInstance(t *testing.T) {
	for name, end := range map[string]func(w *world, id string){
		"listed as ended": func(w *world, id string) { must(w.t, w.provider.Terminate(id)) },
		"pilot gone":      func(w *world, id string) { w.endPilot(id, wire.ReasonReportedGone) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.account.Trial = &Trial{Concluded: func() {}}
				w.site.Cloud.Rules.Firewalls = []string{"existing"}
				w.provider.Set(cloudtest.Behavior{Price: iaas.Cent}) // the cap is rounded up to whole cents
				must(t, w.start(1))
				id := w.want(1, 1)[0]

				end(w, id)
				pass(time.Minute)
				w.want(1, 0)
			})
		})
	}
}

// A fleet that is not removed may still start instances, for which no money would be reserved.
func TestFailedRemovalOfFleetIsRepeated(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.provider.Set(cloudtest.Behavior{Unlisted: true, RemoveErr: errOffline})
		must(t, w.start(1))
		w.need(0)
		pass(2 * time.Minute)
		w.want(1, 1)

		w.provider.Set(cloudtest.Behavior{Unlisted: true})
		pass(time.Minute)
		w.want(1, 0)
	})
}

// After a sleep, the demand may be stale too.
func TestNothingIsRentedAfterSleepWithoutListing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.start(0))
		w.provider.Set(cloudtest.Behavior{ListErr: errOffline})
		w.sleep.Store(int64(20 * time.Second))
		w.need(1)
		pass(time.Minute)
		if n := len(w.provider.Orders()); n > 0 {
			t.Fatalf("%d orders were sent without a listing", n)
		}

		w.provider.Set(cloudtest.Behavior{})
		pass(time.Minute)
		w.want(1, 1)
	})
}

// An instance ends itself if nobody logs in. After a sleep, that does not show that logins fail.
func TestInstanceThatEndsDuringSleepIsReplaced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.provider.Set(cloudtest.Behavior{NoAddresses: true})
		must(t, w.start(1))
		id := w.want(1, 1)[0]

		w.provider.Set(cloudtest.Behavior{ListErr: errOffline})
		w.sleep.Store(int64(time.Minute))
		pass(2 * time.Second)
		must(t, w.provider.Terminate(id))
		w.provider.Set(cloudtest.Behavior{})

		pass(wakeSettle + 10*time.Second)
		w.want(2, 1)
	})
}
