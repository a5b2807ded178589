package hub

import (
	"errors"
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A job's store exists until its last bundle is discarded, or until the job is dropped.
func TestHolderRemovesStoreWithLastBundle(t *testing.T) {
	job := wire.JobID{1}
	worker := wire.Key{Job: job, Attempt: 1}.Bundle()
	first, second := wire.BundleID{Job: job, Seq: 1}, wire.BundleID{Job: job, Seq: 2}
	for name, last := range map[string]core.Effects{
		"discarded": {Transfers: sweep.Transfers{Discards: []wire.BundleID{second}}},
		"dropped":   {DroppedJobs: []wire.JobID{job}},
	} {
		st := newTestStorage(t, 100)
		k := &holder{ctx: t.Context(), storage: st.storage, jobs: make(map[wire.JobID]*heldJob)}
		j, release, err := k.reserve(job, 1)
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []wire.BundleID{worker, first, second} {
			j.bundles[id] = &heldBundle{stop: func(error) {}}
		}
		release()

		k.apply(core.Effects{Transfers: sweep.Transfers{Discards: []wire.BundleID{worker, first, first}}})
		st.removing.Wait()
		if _, err := os.Stat(j.lease.dir); err != nil {
			t.Errorf("%s: the store is gone although a bundle is undelivered: %v", name, err)
		}

		k.apply(last)
		st.removing.Wait()
		if _, err := os.Stat(j.lease.dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: stat of the store returned %v, want os.ErrNotExist", name, err)
		}
	}
}
