package hub

import (
	"errors"
	"os"
	"testing"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A job's store exists until its last bundle is discarded, or until the job is dropped.
func TestHolderRemovesStoreWithLastBundle(t *testing.T) {
	job := wire.JobID{1}
	worker := wire.Key{Job: job, Attempt: 1}.Bundle()
	first := wire.BundleID{Job: job, Seq: 1}
	second := wire.BundleID{Job: job, Seq: 2}
	for name, last := range map[string]core.Effects{
		"discarded": {Transfers: sweep.Transfers{Discards: []wire.BundleID{second}}},
		"dropped":   {DroppedJobs: []wire.JobID{job}},
	} {
		st := newTestStorage(t, 100)
		k := &holder{ctx: t.Context(), storage: st.storage, jobs: make(map[wire.JobID][]*heldJob)}
		j, release, err := k.reserve(job, 1)
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []wire.BundleID{worker, first, second} {
			j.bundles[id] = &heldBundle{stop: func(error) {}}
		}
		release()

		k.apply(core.Effects{Transfers: sweep.Transfers{Discards: []wire.BundleID{worker, first, first}}})
		k.busy.Wait()
		st.removing.Wait()
		if _, err := os.Stat(j.lease.dir); err != nil {
			t.Errorf("%s: the store is gone although a bundle is undelivered: %v", name, err)
		}

		k.apply(last)
		k.busy.Wait()
		st.removing.Wait()
		if _, err := os.Stat(j.lease.dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: stat of the store returned %v, want os.ErrNotExist", name, err)
		}
	}
}

// holdBlob stores a bundle with one new blob of a megabyte, as [holder.receive] does.
func holdBlob(t *testing.T, ho *holder, seq uint64) (wire.Digest, error) {
	data := make([]byte, 1<<20)
	data[0] = byte(seq)
	digest := wire.Digest(blake3.Sum256(data))

	j, release, err := ho.reserve(heldJobID, int64(len(data)))
	if err != nil {
		return digest, err
	}
	defer release()
	if err := ho.checkTraffic(); err != nil {
		return digest, err
	}

	must(t, j.store.Put(heldJobID, digest, data))
	j.bundles[wire.BundleID{Job: heldJobID, Seq: seq}] = &heldBundle{stop: func(error) {}}
	return digest, nil
}

func discard(ho *holder, seq uint64) {
	ho.apply(core.Effects{Transfers: sweep.Transfers{Discards: []wire.BundleID{{Job: heldJobID, Seq: seq}}}})
	ho.busy.Wait()
}

// The launcher is always one bundle behind. Its results exceed the hub's quota many times.
func TestHolderFreesDeliveredResults(t *testing.T) {
	ho := &holder{ctx: t.Context(), storage: newTestStorage(t, 4<<20).storage, jobs: make(map[wire.JobID][]*heldJob)}
	for seq := uint64(1); seq <= 12; seq++ {
		_, err := holdBlob(t, ho, seq)
		must(t, err)
		discard(ho, seq-1)
	}
}

// A result arrives while the last user of its lease lists the directory. The files of that result must stay.
func TestLateUserKeepsLease(t *testing.T) {
	ho := &holder{ctx: t.Context(), storage: newTestStorage(t, 4<<20).storage, jobs: make(map[wire.JobID][]*heldJob)}
	j, err := ho.enter(ho.storage, heldJobID, false)
	must(t, err)
	entries, _ := ho.removeUser(j)

	_, err = holdBlob(t, ho, 1)
	must(t, err)
	ho.endUnlessEntered(j, entries)
	if j.lease.ended() {
		t.Fatal("the lease has ended with an undelivered result")
	}

	discard(ho, 1)
	if !j.lease.ended() {
		t.Error("the lease has outlived its last result")
	}
}

// Only the results that a hub holds or has sent count against the traffic quota of its host.
func TestHolderCountsTraffic(t *testing.T) {
	for _, sent := range []bool{false, true} {
		ho := &holder{ctx: t.Context(), maxHeld: 3 << 19, storage: newTestStorage(t, 100<<20).storage, jobs: make(map[wire.JobID][]*heldJob)}
		digest, err := holdBlob(t, ho, 1)
		must(t, err)
		if _, err := holdBlob(t, ho, 2); !errors.Is(err, errTrafficQuota) {
			t.Errorf("got %v while the first bundle is held, want a refusal", err)
		}

		if sent {
			source, err := ho.storage.library.Lookup(heldJobID)
			must(t, err)
			_, err = source.Blob(t.Context(), digest, nil)
			must(t, err)
		}
		discard(ho, 1)
		if _, err := holdBlob(t, ho, 2); (err != nil) != sent {
			t.Errorf("first bundle sent: %v; the second gets the error %v", sent, err)
		}
	}
}
