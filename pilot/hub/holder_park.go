package hub

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// park makes a set of results outlive this hub. The launcher requests this for results that a pilot has already
// transferred to the hub. A pilot of the site requests it for its own results.
func (ho *holder) park(ctx context.Context, from wire.NodeID, m *wire.Retain) (wire.Retained, error) {
	var none wire.Retained
	var refused error
	if err := ho.agent.Call(ctx, func(_ mono.Instant, n *core.Node) { _, refused = n.MayRetain(from, m) }); err != nil {
		return none, err
	}
	if refused != nil {
		return none, refused
	}
	if from == m.Primary {
		return wire.Retained{Dir: ho.dir.Path, AtHub: true, Held: true}, ho.retain(from, m.Bundle)
	}

	ctx, done, err := ho.admit(ctx)
	if err != nil {
		return none, err
	}
	defer done()

	j, release, err := ho.reserve(m.Bundle.Job, m.Size)
	if err != nil {
		return none, err
	}
	defer release()

	dir, err := os.MkdirTemp(ho.dir.Path, "stay-") // the store may be on another file system
	if err != nil {
		return none, err
	}
	defer disk.Remove(dir) //nolint:errcheck // the parent directory is removed with the session
	if err := ho.download(ctx, j, from, m, dir); err != nil {
		return none, err
	}

	answer, err := ho.parker.park(ctx, from, dir, m, nil)
	answer.AtHub = true
	return answer, err
}

// download writes the files of a pilot's bundle to dir, and adds its manifests to the job's store.
func (ho *holder) download(ctx context.Context, j *heldJob, pilot wire.NodeID, m *wire.Retain, dir string) error {
	if m.Root.IsZero() {
		return nil
	}
	request := ho.request(j.id, staging.Name{Root: m.Root, Times: m.Times}, pilot)
	request.Only = func(string) bool { return false }
	if err := j.store.Fetch(ctx, request); err != nil {
		return err
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	request.Only = nil
	if m.Offer != nil {
		request.Only = ho.outDirs.wantedOf(j.id, &m.Offer.Bundle)
	}
	_, err = new(staging.Gathered).Fetch(ctx, staging.ResultRequest{Request: request, Room: max(m.Size, 1)}, root)
	return errors.Join(err, root.Close())
}

// retain gives a held bundle a record that remains when the launcher releases the bundle.
func (ho *holder) retain(launcher wire.NodeID, id wire.BundleID) error {
	ho.mu.Lock()
	defer ho.mu.Unlock()

	j := ho.find(id)
	if j == nil {
		return errors.New("the hub does not have these results")
	}
	b := j.bundles[id]

	r, err := readRecord(b.record)
	if err != nil {
		return err
	}
	r.Handover.Primary = launcher
	r.path = filepath.Join(filepath.Dir(b.record), retainedPrefix+rand.Text())
	if err := r.encode(); err != nil {
		return err
	}

	// After an error, the launcher would terminate the instance that has the only copy.
	// See TestRunKeepsInstanceWithRetainedResult.
	if err := r.sync(j.index); err != nil {
		warnUnsynced(ho.log, err)
	}
	b.retained = true
	return os.Remove(b.record)
}

// serveStored starts to deliver all results of a job that are on this host, and counts them.
//
// It omits those that the caller itself has asked to retain. That launcher has finished with their tasks, so it would
// release them without a download. See TestRetainedResultsWaitForNextLauncher.
func (ho *holder) serveStored(_ context.Context, from transport.Peer, m *wire.OfferStored) *wire.Stored {
	records := slices.DeleteFunc(ho.recordsOf(m.Job), func(r *bundleRecord) bool {
		return isRetainedRecord(r.path) && r.Handover.Primary == from.ID
	})
	ho.inheritRecords(records)
	return &wire.Stored{Bundles: uint32(len(records))}
}

// releaseStored removes the results that m names from this host, except those that a launcher has asked to retain.
func (ho *holder) releaseStored(m *wire.ReleaseStored) {
	byDir := make(map[string][]*bundleRecord)
	for _, r := range ho.readRecords(ho.heldRecords()) {
		if m.Covers(r.Handover.Job, &r.Handover.Bundle) && !isRetainedRecord(r.path) {
			os.Remove(r.path)
			ho.offered.Delete(r.path)
			dir := filepath.Dir(r.path)
			byDir[dir] = append(byDir[dir], r)
		}
	}

	for dir, records := range byDir {
		if !ho.releaseOwnDir(records[0].Handover.Job, dir) {
			removeDelivered(dir, records) // an earlier hub or a [Stasher] has written the directory
		}
	}
}

// releaseOwnDir reports whether dir belongs to a [heldJob]. If so, the directory is removed as soon as it is unused.
func (ho *holder) releaseOwnDir(job wire.JobID, dir string) bool {
	ho.mu.Lock()
	defer ho.mu.Unlock()
	for _, j := range ho.jobs[job] {
		if j.lease.dir == dir {
			ho.removeIfUnused(j)
			return true
		}
	}
	return false
}

// recordsOf returns the records of a job's undelivered results in all directories that this hub can read.
func (ho *holder) recordsOf(job wire.JobID) []*bundleRecord {
	records := ho.readRecords(append(ho.heldRecords(), ho.parker.results.ParkedRecords(job)...))
	return slices.DeleteFunc(records, func(r *bundleRecord) bool { return r.Handover.Job != job })
}

// heldRecords returns the paths of the records in the session's directories.
func (ho *holder) heldRecords() (paths []string) {
	for _, dir := range ho.sessionDirs() {
		if disk.CheckDir(dir) == nil {
			paths = append(paths, sessiondir.HeldRecords(dir)...)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
