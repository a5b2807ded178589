package provision_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// sleep blocks all readers of the clock for d, as if the launcher were stopped. It calls meanwhile first. The
// scheduler q does not answer until the test removes that fault.
func (w *world) sleep(q *scheduler, d time.Duration, meanwhile func()) {
	q.fail(gat.OpStatus, func(context.Context) error { return errors.New("no network") })
	wake := make(chan struct{})
	w.locked(func() { w.asleep = wake })
	w.setWanted(true)

	meanwhile()
	pass(d)
	w.locked(func() { w.asleep = nil })
	close(wake)
}

func (w *world) awaitWake() {
	var wake chan struct{}
	w.locked(func() { wake = w.asleep })
	if wake != nil {
		<-wake
	}
}

// A held job is released, runs and ends during a sleep, and so does a job that the hub submits. The hub's
// third job still waits.
func TestWakeWaitsForListingAndHub(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 1)
		w.start(site)
		pass(time.Second)
		q.set(0, gat.Held, "dependency", -1)
		pass(5 * time.Second)

		w.sleep(q, time.Hour, func() {
			q.set(0, gat.Done, "", 0)
			q.locked(func() { q.jobs = append(q.jobs, &queuedJob{JobStatus: gat.JobStatus{ID: "202", State: gat.Queued}}) })
			w.locked(func() {
				w.grown.Jobs = []wire.GrowJob{{ID: "201", State: wire.GrowDone, Ours: true}, {ID: "202", State: wire.GrowQueued, Ours: true}}
				w.grown.Usage = wire.PilotUsage{PilotSeconds: 1800, Complete: true}
			})
		})
		pass(20 * time.Minute)
		w.want("das", record.SiteQueued, 0)

		q.fail(gat.OpStatus, nil)
		pass(5 * time.Minute)
		q.wantSubmissions(1)
		if s := w.status("das"); s.Error != "" || s.Submitted != 3 || s.Queued != 1 || s.CoreHours != 0.5 || s.Estimated {
			t.Errorf("got %+v, want 3 submitted pilots, one of them queued, and 0.5 measured core hours", s)
		}
		w.endClean()
	})
}

// A job waits for the hub's report on the last sleep, however far the launcher has caught up with the one before.
func TestSecondSleepAwaitsHubAgain(t *testing.T) {
	for name, listed := range map[string]bool{"before the listing": false, "after the hub's report": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, q := w.queueSite("das", 1)
				w.start(site)
				pass(time.Second)
				wantWait := func(want bool) {
					t.Helper()
					began := time.Now()
					w.p.AwaitHubReports(t.Context())
					if waited := time.Since(began); (waited > 0) != want {
						t.Errorf("AwaitHubReports took %v; want a wait: %v", waited, want)
					}
				}

				w.sleep(q, time.Minute, func() {})
				if listed {
					q.fail(gat.OpStatus, nil)
				}
				pass(5 * time.Second)
				wantWait(!listed)

				w.sleep(q, time.Minute, func() {})
				pass(time.Second)
				wantWait(true)

				q.fail(gat.OpStatus, nil)
				pass(5 * time.Minute)
				wantWait(false)
			})
		})
	}
}

// The run may end before the launcher has caught up.
func TestCleanupCountsSleep(t *testing.T) {
	for name, tt := range map[string]struct {
		usage wire.PilotUsage
		hours float64
	}{
		"measured":  {wire.PilotUsage{PilotSeconds: 900, Complete: true}, 0.25},
		"estimated": {wire.PilotUsage{PilotSeconds: 900}, 0.5},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, q := w.queueSite("das", 1)
				site.Walltime = 30 * time.Minute
				w.start(site)
				pass(time.Second)
				q.start(0)

				w.sleep(q, time.Hour, func() { w.locked(func() { w.grown.Usage = tt.usage }) })
				pass(time.Second)
				q.fail(gat.OpStatus, nil)
				w.endClean()

				s := w.status("das")
				if s.CoreHours < tt.hours || s.CoreHours > tt.hours+0.01 || s.Estimated == tt.usage.Complete {
					t.Errorf("got %v core hours, estimated %v; want %v", s.CoreHours, s.Estimated, tt.hours)
				}
			})
		})
	}
}

func TestWakeGivesUpSilentScheduler(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 1)
		w.start(site)
		pass(time.Second)

		w.sleep(q, time.Minute, func() {})
		pass(w.cfg.Lease + 5*time.Minute)
		w.wantFailed("das")
	})
}

// The hub gets its order only after the first submission, which may take longer than a minute.
func TestHubOrderOutlastsSlowScheduler(t *testing.T) {
	for _, slow := range []gat.Op{gat.OpDescribe, gat.OpSubmit} {
		t.Run(string(slow), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, q := w.queueSite("das", 1)
				q.fail(slow, func(context.Context) error {
					<-time.After(90 * time.Second)
					return nil
				})
				w.start(site)
				pass(time.Second)

				w.p.Site("das").AwaitHubOrder(t.Context())
				if q.count(gat.Queued) == 0 {
					t.Error("the wait for the hub's order has ended before a pilot was submitted")
				}
			})
		})
	}
}

// A site that needs no pilots sends its hub no order.
func TestHubOrderOfUnneededSite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.queueSite("das", 1)
		w.setWanted(false)
		w.start(site)

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		w.p.Site("das").AwaitHubOrder(ctx)
		if ctx.Err() != nil {
			t.Error("the wait for the hub's order has not ended")
		}
		q.wantSubmissions()
	})
}

// The fake scheduler is no [gat.Grower].
func TestHubWithoutJobScriptSubmitsNoPilots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, _ := w.queueSite("das", 1)
		w.start(site)
		pass(time.Second)
		w.p.Site("das").AwaitHubOrder(t.Context())
		if submits, ok := w.p.Site("das").HubSubmits(); submits || !ok {
			t.Errorf("HubSubmits() = %v, %v; want false, true", submits, ok)
		}
	})
}
