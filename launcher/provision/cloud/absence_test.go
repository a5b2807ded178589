package cloud

import (
	"context"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
)

// The estimate does not change when the instance is ordered, because the run would then repeat its statement.
func TestRentingHasStableEstimate(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.site.After = time.Minute
		w.provider.Set(cloudtest.Behavior{Unlisted: true})
		must(t, w.start(1))
		first := w.renter.Renting()
		if left := time.Until(first.Until); !first.Pending || left < time.Minute || left > 3*time.Minute {
			t.Fatalf("before the order: got %+v, want an end in one to three minutes", first)
		}

		pass(time.Minute)
		if got := w.renter.Renting(); got != first {
			t.Errorf("after the order: got %+v, want %+v", got, first)
		}

		w.provider.Set(cloudtest.Behavior{})
		pass(time.Minute)
		if got := w.renter.Renting(); got != (Renting{}) {
			t.Errorf("after the start: got %+v, want no renting", got)
		}
	})
}

func TestRentingIsPendingBeforeStart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		renter := w.account.NewRenter(Options{Request: new(w.site.Request()), Uptime: func() mono.Instant { return 0 }})
		before := renter.Renting()
		renter.Start(t.Context()) // fails, because it has no backend
		if after := renter.Renting(); !before.Pending || after.Pending {
			t.Errorf("got %+v and then %+v, want only the first to be pending", before, after)
		}
	})
}

func TestHeadThatEndsDuringSleepIsReported(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.start(1))
		id := w.want(1, 1)[0]

		must(t, w.provider.Terminate(id))
		w.provider.Set(cloudtest.Behavior{ClockAhead: time.Hour})
		w.sleep.Store(int64(time.Hour))
		pass(time.Minute)
		if !w.warned(id) {
			t.Errorf("no warning names the instance %s", id)
		}
	})
}

func TestCloseReportsRunningInstances(t *testing.T) {
	for name, finishes := range map[string]bool{"the launcher leaves": false, "the run ends": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				must(t, w.start(2))
				if finishes {
					w.finishClean()
				}
				w.cancel()
				w.loop.Wait()
				w.renter.Close()
				w.renter.finished = true

				for _, data := range []string{(2 * cloudtest.Price).String(), "zorilla gc " + w.run.Name} {
					if w.warned(data) == finishes {
						t.Errorf("a warning has %q: %t, want %t", data, finishes, !finishes)
					}
				}
			})
		})
	}
}

// The head ends early in the night. In the morning the provider no longer lists it.
func TestUnlistedAndUnreachableInstanceIsLost(t *testing.T) {
	for name, c := range map[string]struct{ unlisted, unreachable, lost bool }{
		"both":             {true, true, true},
		"only unlisted":    {unlisted: true},
		"only unreachable": {unreachable: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				must(t, w.start(1))
				id := w.want(1, 1)[0]
				w.renter.Stop(errDenied)

				w.provider.Set(cloudtest.Behavior{ClockAhead: time.Hour, Unlisted: c.unlisted})
				w.sleep.Store(int64(time.Hour))
				if c.unreachable {
					w.machine.Fault(gat.OpLogIn, -1, func(context.Context) error { return errOffline })
					w.machine.Break(errOffline)
				}
				pass(time.Minute)
				if w.warned(id) != c.lost {
					t.Errorf("a warning names the instance: %t, want %t", !c.lost, c.lost)
				}
			})
		})
	}
}
