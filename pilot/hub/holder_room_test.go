package hub

import (
	"context"
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// newSharingHolder returns a holder whose shared storage has the given limit.
func newSharingHolder(t *testing.T, limit int64) (ho *holder, shared *testStorage) {
	shared = newTestStorage(t, 1<<30)
	shared.limit = limit
	own := newTestStorage(t, 1<<30)
	return &holder{ctx: t.Context(), storage: own.storage, shared: shared.storage, jobs: make(map[wire.JobID][]*heldJob)}, shared
}

// reserveAt reserves room for a bundle, and checks which storage has provided it.
func reserveAt(t *testing.T, ho *holder, want *storage, bytes int64) (*heldJob, func()) {
	t.Helper()
	j, release, err := ho.reserve(heldJobID, bytes)
	must(t, err)
	if j.lease.storage != want {
		t.Fatalf("%d bytes are in the shared directory: %v", bytes, j.lease.storage == ho.shared)
	}
	return j, release
}

func TestResultsOverflowAtSharedLimit(t *testing.T) {
	ho, shared := newSharingHolder(t, 10<<20)
	_, releaseFirst := reserveAt(t, ho, ho.shared, 6<<20)
	shared.checkWarnings()
	reserveAt(t, ho, ho.storage, 6<<20)
	shared.checkWarnings(wire.LimitSharedDir)

	releaseFirst()
	shared.removing.Wait()
	reserveAt(t, ho, ho.shared, 6<<20)
}

// After a quota error the partial copy is removed, although other results remain. The hub then avoids the directory for a while.
func TestResultsOverflowAfterQuotaError(t *testing.T) {
	for _, errno := range []error{syscall.EDQUOT, syscall.ENOSPC, syscall.EROFS} {
		synctest.Test(t, func(t *testing.T) {
			ho, shared := newSharingHolder(t, 0)
			other, _ := reserveAt(t, ho, ho.shared, 100)
			partial, release := reserveAt(t, ho, ho.shared, 6<<20)
			if ho.overflows(partial, context.Canceled) {
				t.Error("a lost pilot counts as a failure of the disk")
			}
			if !ho.overflows(partial, &fs.PathError{Op: "write", Err: errno}) {
				t.Errorf("%v does not count as a failure of the disk", errno)
			}
			release()
			shared.removing.Wait()

			for _, j := range []*heldJob{other, partial} {
				if _, err := os.Stat(j.lease.dir); (err == nil) != (j == other) {
					t.Errorf("stat of %s: %v", j.lease.dir, err)
				}
			}
			if !slices.Contains(shared.warnings, wire.LimitSharedDir) {
				t.Errorf("got the warnings %v", shared.warnings)
			}

			reserveAt(t, ho, ho.storage, 100)
			time.Sleep(sharedPause) //nolint:forbidigo // the time is virtual
			reserveAt(t, ho, ho.shared, 100)
		})
	}
}

// The agent's loop does not wait for a reservation in a shared directory that hangs.
func TestLoopIgnoresHangingSharedDir(t *testing.T) {
	ho, shared := newSharingHolder(t, 0)
	hangs := make(chan struct{})
	resume := make(chan struct{})
	shared.storage.free = func() (int64, error) {
		close(hangs)
		<-resume
		return 0, syscall.EIO
	}
	var reserving sync.WaitGroup
	reserving.Go(func() { reserveAt(t, ho, ho.storage, 100) })

	<-hangs
	if ho.mu.TryLock() {
		ho.mu.Unlock()
	} else {
		t.Error("the reservation holds the mutex that the loop needs")
	}
	close(resume)
	reserving.Wait()
}
