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

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// A hub holds each checkpoint that a pilot sends it in a directory of its own, as package pilot/held describes. The
// directory has one file for each blob, named by its digest, and a record. The next hub adds such checkpoints to the job's
// depot. They are deleted when the launcher has no more use for them. See TestCheckpointsOutliveHub.

// RecordPrefix begins the names of the records of checkpoints. The cleanup of a host takes them for records of
// undelivered results.
const RecordPrefix = "bundle-checkpoint-"

// IsRecord reports whether a path names the record of a checkpoint.
func IsRecord(path string) bool { return strings.HasPrefix(filepath.Base(path), RecordPrefix) }

// A keptRecord describes a checkpoint that a hub has left on its disk.
type keptRecord struct {
	Job     wire.JobID
	Site    string // the hubs of two sites may share a directory
	Deposit wire.Deposited
}

// keep holds the checkpoint v on the disk, and returns the path of its record.
func (n *Node) keep(r keptRecord, v *snapshot.Version) (string, error) {
	dir := n.besideStore(v, n.KeptDir())
	path := filepath.Join(dir, fmt.Sprint(RecordPrefix, r.Deposit.Checkpoint.Number))
	if err := r.write(path, v); err != nil {
		return "", fmt.Errorf("%w: %w", snapshot.ErrStore, errors.Join(err, disk.Remove(dir)))
	}
	return path, nil
}

// addKept notes the record of a checkpoint, for [Node.dropKept]. The caller holds n.mu.
func (n *Node) addKept(t wire.Ticket, path string) {
	n.kept[t] = append(n.kept[t], path)
	n.keptIn[filepath.Dir(path)]++
}

// write adds the checkpoint's blobs to the directory of path, and then writes the record. The chunks are
// hard links to those of the store.
func (r keptRecord) write(path string, v *snapshot.Version) error {
	dir := filepath.Dir(path)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := v.LinkBlobs(dir); err != nil {
		return err
	}

	data, err := wire.EncodeLocal(r)
	if err != nil {
		return err
	}
	return disk.Replace(path, stored.Mark(data, stored.Results))
}

// inherit adds the checkpoints that earlier hubs have left to a job's new depot, the oldest first. It reports whether
// there are any. The caller holds n.mu.
func (n *Node) inherit(job wire.JobID, d *depot) bool {
	var found []wire.Deposited
	for _, path := range n.KeptRecords() {
		var r keptRecord
		data, err := disk.ReadMarked(path, stored.Results)
		if err != nil || wire.DecodeLocal(data, &r) != nil {
			continue // the cleanup reports the record until the user discards it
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
			os.Remove(path) // the record goes first
			delete(n.keptIn, dir)
			path = dir
		}
		_ = disk.Remove(path) // otherwise the cleanup reports it
	}
	delete(n.kept, t)
}
