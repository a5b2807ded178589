package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// While the launcher is away or cannot store them, a pilot holds the checkpoints that its hub lacks, in the format of
// keep.go. If the pilot ends, a hub that reads the same disk adds them to the job's depot.
// See TestCheckpointOutlivesPilotWithoutHub.

// A PilotDisk is the place in which a pilot holds checkpoints.
type PilotDisk struct {
	Site string
	// NewDir creates the directory for a checkpoint of the given size in bytes.
	NewDir func(size int64) (string, error)
	// IsShared is set for a cluster's shared file system, which the site's hub reads. Otherwise the directories are on the
	// file system of the node's store.
	IsShared bool
}

// copyPause is the pause after a copy to a shared file system, in multiples of its duration.
const copyPause = 10

// A pilotRecord is the record of a checkpoint that a pilot holds.
type pilotRecord struct {
	checkpoint wire.Checkpoint
	path       string // empty for a [leftOver] that is only in the store
}

func (r pilotRecord) ticket() wire.Ticket { return r.checkpoint.Version.Ticket }

// pilotRecords has the state of the checkpoints that a pilot holds for one program.
type pilotRecords struct {
	list      []pilotRecord // the oldest first
	newest    uint32        // the number of the newest checkpoint that has had a record
	failures  int           // consecutive failures
	notBefore time.Time
}

// updateRecords gives the newest checkpoint m a record if only this pilot may have it, and removes the records that
// are no longer needed.
func (f *Follower) updateRecords(ctx context.Context, m *wire.NewVersion) {
	switch {
	case f.node.Disk == nil: // no later process could read a record
	case f.deposited.has == m.Checkpoint:
		f.removeRecords(func(pilotRecord) bool { return true })
	case !f.cannotRelyOnLauncher(): // the launcher has a checkpoint dropped when it has copied a newer one
		f.removeRecords(func(r pilotRecord) bool { return f.node.Held(r.ticket()) == nil })
	case f.records.newest != m.Checkpoint && !time.Now().Before(f.records.notBefore):
		f.addRecord(ctx, m)
	}
}

// addRecord holds the checkpoint m, in place of the oldest one.
func (f *Follower) addRecord(ctx context.Context, m *wire.NewVersion) {
	records := &f.records
	began := time.Now()
	path, err := f.awaitRecord(ctx, m)
	if err != nil {
		records.notBefore = time.Now().Add(depositBackoff.Delay(records.failures))
		records.failures++
		return
	}

	records.list = append(records.list, pilotRecord{checkpointOf(m), path})
	records.newest = m.Checkpoint
	records.failures = 0
	if f.node.Disk.IsShared {
		records.notBefore = time.Now().Add(copyPause * time.Since(began))
	}

	most := maxDepositsPerRank
	if f.Task || f.Workers == 1 {
		most = 1
	}
	if oldest := records.list[0]; len(records.list) > most {
		f.removeRecords(func(r pilotRecord) bool { return r == oldest })
	}
}

// awaitRecord is like [Follower.writeRecord], but returns as soon as ctx ends. A shared file system may hang for hours, and
// must not keep the program's result from being collected.
func (f *Follower) awaitRecord(ctx context.Context, m *wire.NewVersion) (string, error) {
	type outcome struct {
		path string
		err  error
	}
	written := make(chan outcome)
	go func() { // nothing waits for this goroutine, which may never end
		path, err := f.writeRecord(ctx, m)
		select {
		case written <- outcome{path, err}:
		case <-ctx.Done():
			if err == nil {
				removeKept(path)
			}
		}
	}()

	select {
	case o := <-written:
		return o.path, o.err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// writeRecord writes the checkpoint m to a new directory, and returns the path of its record.
func (f *Follower) writeRecord(ctx context.Context, m *wire.NewVersion) (string, error) {
	n := f.node
	unpin := n.pin(m.Version.Ticket)
	if unpin == nil {
		return "", errSuperseded
	}
	defer unpin()

	v := n.Held(m.Version.Ticket)
	dir, err := n.Disk.NewDir(v.StoredSize())
	if err != nil {
		return "", err
	}
	if n.Disk.IsShared {
		err = v.CopyBlobs(ctx, dir)
	} else {
		err = v.LinkBlobs(dir)
	}

	r := keptRecord{f.Job, n.Disk.Site, wire.Deposited{From: n.Endpoint.ID(), Checkpoint: checkpointOf(m)}}
	if err == nil {
		err = r.write(dir)
	}
	if err != nil {
		return "", errors.Join(err, disk.Remove(dir))
	}
	return r.pathIn(dir), nil
}

// removeTimeout is how long a program's result may wait for the removal of a checkpoint.
const removeTimeout = 2 * time.Second

// remove removes the record, if there is one, and then its files. It does not wait for a file system that hangs.
func (r pilotRecord) remove() {
	if r.path == "" {
		return
	}

	removed := make(chan struct{})
	go func() {
		defer close(removed)
		removeKept(r.path)
	}()
	select {
	case <-removed:
	case <-time.After(removeTimeout):
	}
}

// removeRecords removes the records that match.
func (f *Follower) removeRecords(match func(pilotRecord) bool) {
	f.records.list = slices.DeleteFunc(f.records.list, func(r pilotRecord) bool {
		if !match(r) {
			return false
		}
		r.remove()
		return true
	})
}
