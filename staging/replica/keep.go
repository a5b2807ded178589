package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// A launcher closes a depot when it has the checkpoints that it needs. A hub that exits with an open depot leaves the
// checkpoints on its disk, and the next hub adds them to the job's depot. Without this, the cleanup of a run that is
// stopped before the network is back would delete the checkpoints of a night. See TestCheckpointsOutliveHub.
//
// Each job has a directory with one file for each blob, named by its digest, and one record for each checkpoint.

// RecordPrefix begins the names of the records that [Node.KeepDepots] writes. The cleanup of a host takes them for
// records of undelivered results.
const RecordPrefix = "bundle-checkpoint-"

// IsRecord reports whether a path names a record that [Node.KeepDepots] has written.
func IsRecord(path string) bool { return strings.HasPrefix(filepath.Base(path), RecordPrefix) }

// A keptRecord describes a checkpoint that a hub has left on its disk.
type keptRecord struct {
	Job     wire.JobID
	Site    string // the hubs of two sites may share a directory
	Deposit wire.Deposited
}

// KeepDepots writes the checkpoints that pilots have sent to the open depots, because the hub is about to exit. From now
// on each new checkpoint is written too. The function dirOf returns the path of a new directory for a job, on the file
// system of the node's store.
func (n *Node) KeepDepots(dirOf func(wire.JobID) string) (err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.keptDirOf = dirOf
	for job, d := range n.depots {
		if time.Since(d.renewed) >= d.lease {
			continue
		}
		for _, x := range d.deposits {
			err = cmp.Or(n.keep(keptRecord{job, d.site, x.Deposited}), err)
		}
	}
	return err
}

// keep writes a checkpoint if [Node.KeepDepots] has been called, unless the launcher or the disk already has it. The
// caller holds n.mu.
func (n *Node) keep(r keptRecord) error {
	ticket := r.Deposit.Checkpoint.Version.Ticket
	isOnlyInStore := n.held[ticket] != nil && n.kept[ticket] == nil && !r.Deposit.Supplied
	if n.keptDirOf == nil || !isOnlyInStore {
		return nil
	}

	path := filepath.Join(n.keptDirOf(r.Job), fmt.Sprint(RecordPrefix, r.Deposit.Seq))
	if err := r.write(path, n.held[ticket]); err != nil {
		return err
	}
	n.addKept(ticket, path)
	return nil
}

// addKept notes the record of a checkpoint, for [Node.dropKept]. The caller holds n.mu.
func (n *Node) addKept(t wire.Ticket, path string) {
	n.kept[t] = append(n.kept[t], path)
	n.keptIn[filepath.Dir(path)]++
}

// write adds the checkpoint's blobs to the directory of path, and then writes the record. It neither copies nor syncs
// the chunks, because a cleanup kills a hub two seconds after its SIGTERM.
func (r keptRecord) write(path string, v *snapshot.Version) error {
	dir := filepath.Dir(path)
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := v.LinkBlobs(dir); err != nil {
		return err
	}

	data, err := wire.EncodeLocal(r)
	if err != nil {
		return err
	}
	return os.WriteFile(path, stored.Mark(data, stored.Results), 0o600)
}

// inherit adds the checkpoints that earlier hubs have left to a job's new depot, the oldest first. It reports whether
// there are any. The caller holds n.mu.
func (n *Node) inherit(job wire.JobID, d *depot) bool {
	var found []wire.Deposited
	for _, path := range n.KeptRecords() {
		var r keptRecord
		data, err := disk.ReadMarked(path, stored.Results)
		if err != nil || wire.DecodeLocal(data, &r) != nil {
			continue // the cleanup reports the record until it expires or the user discards it
		}
		if r.Job == job && r.Site == d.site {
			n.addKept(r.Deposit.Checkpoint.Version.Ticket, path)
			found = append(found, r.Deposit)
		}
	}

	slices.SortFunc(found, func(a, b wire.Deposited) int {
		x := a.Checkpoint
		y := b.Checkpoint
		return cmp.Or(cmp.Compare(x.Of.Attempt, y.Of.Attempt), cmp.Compare(x.Number, y.Number))
	})
	for _, x := range found {
		d.add(deposit{Deposited: x, unconfirmed: true})
	}
	return len(found) > 0
}

// A keptCheckpoint has the paths of the records of one checkpoint. Several hubs may have written one.
type keptCheckpoint []string

// Blob implements [staging.Source]. The receiver verifies the blob.
func (k keptCheckpoint) Blob(_ context.Context, d wire.Digest, _ []byte) ([]byte, error) {
	data, err := os.ReadFile(filepath.Join(filepath.Dir(k[0]), d.String()))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, staging.ErrNotHeld
	}
	return data, err
}

// dropKept removes the records of a checkpoint, and their directories if those have no other.
func (n *Node) dropKept(t wire.Ticket) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, path := range n.kept[t] {
		dir := filepath.Dir(path)
		n.keptIn[dir]--
		if n.keptIn[dir] == 0 {
			path = dir
		}
		_ = disk.Remove(path) // otherwise the cleanup reports it
	}
	delete(n.kept, t)
}
