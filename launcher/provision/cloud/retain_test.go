package cloud

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// An instance with undelivered results outlives its pilot and its run. The other instances do not.
func TestOnlyInstanceWithResultsRemains(t *testing.T) {
	for name, idlesFirst := range map[string]bool{"the pilots leave first": true, "the run ends at once": false} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				must(t, w.start(2))
				ids := w.want(2, 2)
				holder := ids[1]
				_, err := w.run.Ledger.Declare(record.Resource{Site: w.site.Name, Host: holder, Kind: record.KindResults, Details: record.Details{Path: "/results"}})
				must(t, err)

				if idlesFirst {
					w.need(0)
					pass(2 * defaultIdle)
					if running := w.provider.Existing(); !slices.Contains(running, holder) {
						t.Errorf("the provider has %q, want the instance %s", running, holder)
					}
				}

				if err := w.finish(); !errors.Is(err, errRetained) {
					t.Errorf("Finish: got %v, want %v", err, errRetained)
				}
				defer w.renter.Close()
				synctest.Wait()
				if _, ok := w.forgotten.Load(holder); ok {
					t.Error("the retained instance was reported as gone, so its hub cannot be asked to leave")
				}
				if running := w.want(2, 1); running[0] != holder {
					t.Errorf("%q runs, want only %s", running, holder)
				}
			})
		})
	}
}
