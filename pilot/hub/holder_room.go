package hub

import (
	"context"
	"path/filepath"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
)

// A result set in the shared directory gets a lease of its own if it has at least minLargeLease bytes, and
// 1/ownLeaseShare of the bytes of all results there. If it exceeds the user's quota, its partial copy is then removed at once.
const ownLeaseShare = 64

// recordBytes is the disk space that a bundle needs besides its files.
const recordBytes = 4 << 10

// reserve reserves room for a result set of a job, in the shared directory if it fits there. The job's store exists until
// release is called.
func (ho *holder) reserve(id wire.JobID, bytes int64) (j *heldJob, release func(), err error) {
	if ho.shared.isUsable() {
		if j, release, err = ho.reserveShared(id, bytes); err == nil {
			return j, release, nil
		}
		ho.shared.warn(wire.LimitReached{Limit: wire.LimitSharedDir})
	}
	return ho.reserveIn(ho.storage, id, bytes, false)
}

func (ho *holder) reserveShared(id wire.JobID, bytes int64) (j *heldJob, release func(), err error) {
	isLarge := bytes >= max(minLargeLease, ho.shared.bytesOf(contentResults)/ownLeaseShare)
	if j, release, err = ho.reserveIn(ho.shared, id, bytes, isLarge); err != nil {
		return nil, nil, err
	}
	if err := j.lease.grow(recordBytes); err != nil {
		release()
		return nil, nil, err
	}
	return j, release, nil
}

func (ho *holder) reserveIn(st *storage, id wire.JobID, bytes int64, alone bool) (j *heldJob, release func(), err error) {
	if j, err = ho.enter(st, id, alone); err != nil {
		return nil, nil, err
	}
	settle, err := j.lease.promise(bytes)
	if err != nil {
		ho.leave(j)
		return nil, nil, err
	}
	return j, func() {
		settle()
		ho.leave(j)
	}, nil
}

// overflows reports whether err, from writing a result set to j, is a failure of the shared directory. In that case the
// next reservations are in the hub's own directory.
func (ho *holder) overflows(j *heldJob, err error) bool {
	if j.lease.storage != ho.shared || !isDiskError(err) {
		return false
	}
	ho.shared.fail(err)
	return true
}

// enter returns the state that takes a job's next bundle in a storage, which it creates if necessary. If alone is set, it
// creates one that takes no other bundle. The caller must call [holder.leave].
func (ho *holder) enter(st *storage, id wire.JobID, alone bool) (*heldJob, error) {
	if !alone {
		if j := ho.enterLatest(st, id); j != nil {
			return j, nil
		}
	}

	l := st.newLease(contentResults)
	l.single = alone
	files, err := l.openStore(ho.ctx, id)
	if err != nil {
		l.end()
		return nil, err
	}
	j := &heldJob{
		id:         id,
		lease:      l,
		store:      files,
		index:      held.NewIndex(l.dir, files, id, ho.disk),
		delivering: semaphore.NewWeighted(maxDelivering),
		bundles:    make(map[wire.BundleID]*heldBundle),
	}

	ho.mu.Lock()
	defer ho.mu.Unlock()
	ho.jobs[id] = append(ho.jobs[id], j)
	j.enter()
	return j, nil
}

// enterLatest is like [holder.enter], but returns nil instead of creating a state.
func (ho *holder) enterLatest(st *storage, id wire.JobID) *heldJob {
	ho.mu.Lock()
	defer ho.mu.Unlock()

	var j *heldJob
	for _, other := range ho.jobs[id] {
		if other.lease.storage == st && !other.lease.single {
			j = other
		}
	}
	if j == nil || j.lease.isLarge() {
		return nil
	}
	j.enter()
	return j
}

// While a result set arrives, the hub tests the shared directory every hangCheck. A test that takes longer than
// hangTimeout shows that the file system hangs.
const (
	hangCheck   = 5 * time.Second
	hangTimeout = 10 * time.Second
)

// abortIfSharedHangs calls abort if the shared directory hangs before ctx ends. The pilot then sends its results again,
// and they go to the hub's own directory. See TestHomeHangsAtNight.
func (ho *holder) abortIfSharedHangs(ctx context.Context, abort func()) {
	for backoff.Sleep(ctx, hangCheck) {
		if ho.sharedHangs() {
			abort()
			return
		}
	}
}

// sharedHangs tests the shared directory. If that hangs, it is not used until the test has ended.
func (ho *holder) sharedHangs() bool {
	st := ho.shared
	ended := make(chan struct{})
	go func() { // nothing waits for this goroutine, which may never end
		defer close(ended)
		if _, err := st.free(); err == nil {
			_ = ho.writeProbe(filepath.Dir(st.path("probe")), 1) // an error is an answer too
		}
	}()

	select {
	case <-ended:
		return false
	case <-time.After(hangTimeout):
		st.hang(ended)
		return true
	}
}
