package hub

import (
	"errors"
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// TestHolderLimitsDiskUse checks that all arriving results together use at most half of the hub's free space.
func TestHolderLimitsDiskUse(t *testing.T) {
	k := &holder{ctx: t.Context(), dir: t.TempDir(), agent: agent.New(nil, nil), jobs: make(map[wire.JobID]*heldJob)}
	free, err := disk.Free(k.dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := k.reserve(wire.JobID{1}, free/3); err != nil {
		t.Errorf("reserve a third of the free space: %v", err)
	}
	if _, _, err := k.reserve(wire.JobID{2}, free/3); !errors.Is(err, errNoSpace) {
		t.Errorf("reserve another third: got %v, want errNoSpace", err)
	}
}

// A job's store exists until its last bundle is discarded, or until the job is dropped.
func TestHolderRemovesStoreWithLastBundle(t *testing.T) {
	job := wire.JobID{1}
	worker := wire.Key{Job: job, Attempt: 1}.Bundle()
	first, second := wire.BundleID{Job: job, Seq: 1}, wire.BundleID{Job: job, Seq: 2}
	for name, last := range map[string]core.Effects{
		"discarded": {Transfers: sweep.Transfers{Discards: []wire.BundleID{second}}},
		"dropped":   {DroppedJobs: []wire.JobID{job}},
	} {
		k := &holder{ctx: t.Context(), dir: t.TempDir(), agent: agent.New(nil, nil), jobs: make(map[wire.JobID]*heldJob)}
		j, release, err := k.reserve(job, 1)
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []wire.BundleID{worker, first, second} {
			j.bundles[id] = &heldBundle{cancel: func() {}}
		}
		release()

		k.apply(core.Effects{Transfers: sweep.Transfers{Discards: []wire.BundleID{worker, first, first}}})
		k.busy.Wait()
		if _, err := os.Stat(j.dir); err != nil {
			t.Errorf("%s: the store is gone although a bundle is undelivered: %v", name, err)
		}

		k.apply(last)
		k.busy.Wait()
		if _, err := os.Stat(j.dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: stat of the store returned %v, want os.ErrNotExist", name, err)
		}
	}
}
