package hub

import (
	"crypto/rand"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// probeBackoff paces the tests of a full disk. Each may write as much as a result, because a quota is not reported.
var probeBackoff = backoff.Policy{First: 30 * time.Second, Max: 30 * time.Minute}

// probeMargin is the space that a result needs besides its files, in bytes.
const probeMargin = 256 << 10

// fullness tells whether a hub can store the results of its pilots. A failed transfer only raises the suspicion, since the
// pilot or the network may be at fault. A test of the disk decides. It is safe for concurrent use.
type fullness struct {
	probe func(job wire.JobID, bytes int64) error // returns an error if results of that size cannot be stored

	mu      sync.Mutex
	job     wire.JobID   // the job of the largest result that was not stored
	bytes   int64        // the space that the result needs; 0 if there is no suspicion
	probes  int          // consecutive tests that have failed
	probeAt mono.Instant // the time of the next test
}

// failed records that the hub has not stored the results of h.
func (f *fullness) failed(h *wire.Handover, err error) {
	bytes := int64(probeMargin)
	if errors.Is(disk.Error(err), disk.ErrFull) {
		bytes += min(h.Size, 1<<60)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if bytes > f.bytes {
		f.job = h.Job
		f.bytes = bytes
	}
}

// forget drops the suspicion.
func (f *fullness) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.bytes = 0
	f.probes = 0
	f.probeAt = 0
}

// isFull reports whether the hub would fail to store a result again. It tests the disk if that is due.
func (f *fullness) isFull(now mono.Instant) bool {
	f.mu.Lock()
	job := f.job
	bytes := f.bytes
	isDue := now >= f.probeAt
	f.mu.Unlock()
	if bytes == 0 || !isDue {
		return bytes > 0
	}

	if f.probe(job, bytes) == nil {
		f.forget()
		return false
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.probeAt = now.Add(probeBackoff.Delay(f.probes))
	f.probes++
	return true
}

// probe writes a file of the given size where the job's next result would go, syncs it and removes it.
func (ho *holder) probe(job wire.JobID, bytes int64) error {
	if ho.shared.isUsable() {
		ho.sharedHangs() // if so, the reservation is in the hub's own directory
	}
	j, release, err := ho.reserve(job, bytes)
	if err != nil {
		return err
	}
	err = ho.writeProbe(j.lease.dir, bytes)
	overflows := ho.overflows(j, err)
	release()

	if overflows {
		return ho.probe(job, bytes) // the next reservation is in the hub's own directory
	}
	return err
}

func (ho *holder) writeProbe(dir string, bytes int64) error {
	f, err := os.CreateTemp(dir, "probe-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())

	_, err = io.CopyN(f, rand.Reader, bytes) // a file system may compress zeros
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return ho.disk.SyncTrees(f.Name())
}
