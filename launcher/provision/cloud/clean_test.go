package cloud

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestOtherRunsAndSitesAreNotTouched(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var others []string
		for _, kind := range []iaas.Kind{iaas.KindInstance, iaas.KindFleet, iaas.KindDisk} {
			others = append(others,
				w.provider.Add(kind, iaas.Tags{Run: "bbbbbbbb", Site: w.site.Name, Order: 1}),
				w.provider.Add(kind, iaas.Tags{Run: w.run.Name, Site: "other", Order: 1}))
		}
		details := record.Details{Name: string(iaas.KindInstance), ID: others[1]}
		_, err := w.run.Ledger.Declare(record.Resource{Site: "other", Kind: record.KindRented, Details: details})
		must(t, err)
		w.provider.Add(iaas.KindDisk, iaas.Tags{Run: w.run.Name, Site: w.site.Name, Order: 1})

		must(t, w.start(1))
		w.need(0)
		w.need(1)
		must(t, w.finish())

		w.wantExisting(others...)
		if open := w.run.Ledger.Open(); len(open) != 1 || open[0].Site != "other" {
			t.Errorf("open ledger entries: got %+v, want that of the other site", open)
		}
	})
}

// Until the provider confirms the removal, the ledger lists the instance and its whole lifetime counts.
func TestUnconfirmedRemoval(t *testing.T) {
	for name, c := range map[string]struct {
		behavior cloudtest.Behavior
		running  int
	}{
		"listing fails":        {cloudtest.Behavior{ListErr: errOffline}, 0},
		"removal fails":        {cloudtest.Behavior{RemoveErr: errOffline}, 1},
		"removal denied":       {cloudtest.Behavior{RemoveErr: errDenied}, 1},
		"credentials replaced": {cloudtest.Behavior{ListErr: errDenied, OtherAccount: true}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				must(t, w.start(1))
				id := w.want(1, 1)[0]
				pass(iaas.Lag)

				w.provider.Set(c.behavior)
				if w.finish() == nil {
					t.Error("Finish succeeded")
				}
				w.want(1, c.running)
				if !slices.ContainsFunc(w.run.Ledger.Open(), func(m record.Resource) bool { return m.Details.ID == id }) {
					t.Error("the ledger has no open entry for the instance")
				}
				if spent, _ := w.renter.Cost(); spent < cloudtest.Price.For(defaultLifetime) {
					t.Errorf("cost = %v, want that of the whole lifetime", spent)
				}

				w.provider.Set(cloudtest.Behavior{OtherAccount: true})
				if err := w.client().Clean(t.Context(), w.run); gat.ClassOf(err) != gat.Denied {
					t.Errorf("Clean with another account: got %v, want a denial", err)
				}

				w.provider.Set(cloudtest.Behavior{})
				must(t, w.client().Clean(t.Context(), w.run))
				w.wantExisting()
			})
		})
	}
}

func TestFailedListingIsNotAnEmptyListing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.provider.Add(iaas.KindInstance, iaas.Tags{Run: w.run.Name, Site: w.site.Name, Order: 1})
		w.provider.Set(cloudtest.Behavior{ListErr: errOffline})
		if w.client().Clean(t.Context(), w.run) == nil {
			t.Error("Clean succeeded without a listing")
		}

		time.AfterFunc(time.Second, func() { w.provider.Set(cloudtest.Behavior{}) })
		must(t, w.client().Clean(t.Context(), w.run))
		w.wantExisting()
	})
}

func TestInstanceThatIsNotListedYet(t *testing.T) {
	t.Run("named in the reply", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			w.provider.Set(cloudtest.Behavior{NoFleets: true, Unlisted: true})
			must(t, w.start(1))
			w.finishClean()
		})
	})

	lostReply := cloudtest.Behavior{NoFleets: true, Unlisted: true, ReplyErr: errOffline}
	t.Run("behind the run's firewall", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			w.provider.Set(lostReply)
			must(t, w.start(1))
			time.AfterFunc(iaas.Lag-time.Minute, func() { w.provider.Set(cloudtest.Behavior{}) })
			w.finishClean()
		})
	})
	t.Run("behind an existing firewall", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			w.site.Cloud.Rules.Firewalls = []string{"existing"}
			w.provider.Set(lostReply)
			must(t, w.start(1))
			if w.finish() == nil {
				t.Error("Finish succeeded, although the instance still runs")
			}
		})
	})
}

// Colleagues may share the account, and this machine's clock may be wrong.
func TestReapRemovesOnlyExpiredResources(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const ahead = -24 * time.Hour
		w.provider.Set(cloudtest.Behavior{ClockAhead: ahead})
		past := time.Now().Add(ahead - time.Minute)
		future := time.Now().Add(ahead + time.Minute)

		w.provider.Add(iaas.KindInstance, iaas.Tags{Run: "ended", Expires: past})
		w.provider.Add(iaas.KindFirewall, iaas.Tags{Run: "ended", Expires: past})
		w.provider.Add(iaas.KindInstance, iaas.Tags{Run: "active", Expires: past})
		kept := []string{
			w.provider.Add(iaas.KindInstance, iaas.Tags{Run: "active", Expires: future}),
			w.provider.Add(iaas.KindFirewall, iaas.Tags{Run: "active", Expires: past}),
			w.provider.Add(iaas.KindInstance, iaas.Tags{Run: "without expiry"}),
		}

		removed, others, err := w.client().Reap(t.Context())
		must(t, err)
		w.wantExisting(kept...)
		if len(removed) != 3 || len(others) != len(kept) {
			t.Errorf("Reap = %+v and %+v, want three of each", removed, others)
		}
	})
}
