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

// A keptRecord describes a checkpoint that a hub or pilot holds on a disk.
type keptRecord struct {
	Job     wire.JobID
	Site    string // the hubs of two sites may share a directory
	Deposit wire.Deposited
}

// keep holds the checkpoint v on the disk, and returns the path of its record.
func (n *Node) keep(r keptRecord, v *snapshot.Version) (string, error) {
	dir := n.besideStore(v, n.KeptDir())
	err := os.Mkdir(dir, 0o700)
	if err == nil {
		err = v.LinkBlobs(dir)
	}
	if err == nil {
		err = r.write(dir)
	}
	if err != nil {
		return "", fmt.Errorf("%w: %w", snapshot.ErrStore, errors.Join(err, disk.Remove(dir)))
	}
	return r.pathIn(dir), nil
}

// addKept notes the record of a checkpoint, for [Node.dropKept]. The caller holds n.mu.
func (n *Node) addKept(t wire.Ticket, path string) {
	n.kept[t] = append(n.kept[t], path)
	n.keptIn[filepath.Dir(path)]++
}

func (r keptRecord) pathIn(dir string) string {
	return filepath.Join(dir, fmt.Sprint(RecordPrefix, r.Deposit.Checkpoint.Number))
}

// write writes the record to dir, which must have the checkpoint's blobs.
func (r keptRecord) write(dir string) error {
	data, err := wire.EncodeLocal(r)
	if err != nil {
		return err
	}
	return disk.Replace(r.pathIn(dir), stored.Mark(data, stored.Results))
}

// inherit adds a job's checkpoints that other processes hold under the given paths to its depot, the oldest first. It
// reports whether there are any. The caller holds n.mu.
func (n *Node) inherit(job wire.JobID, d *depot, paths []string) bool {
	var found []wire.Deposited
	for _, path := range paths {
		var r keptRecord
		data, err := disk.ReadMarked(path, stored.Results)
		if err != nil || wire.DecodeLocal(data, &r) != nil {
			continue // the cleanup reports the record until the user discards it
		}
		if r.Job != job || r.Site != d.site {
			continue
		}

		// The last deposit of a task counts as its newest. See TestOlderRecordOfPilotIsRemoved.
		if compareCheckpoints(r.Deposit, d.newest(r.Deposit.Checkpoint.Of.Rank).Deposited) < 0 {
			removeKept(path)
			continue
		}
		n.addKept(r.Deposit.Checkpoint.Version.Ticket, path)
		found = append(found, r.Deposit)
	}

	slices.SortFunc(found, compareCheckpoints)
	for _, x := range found {
		d.add(deposit{Deposited: x, unconfirmed: true})
	}
	return len(found) > 0
}

// recordsFor returns the paths of the records that a job's depot may lack: all for a new depot, and later those of pilots.
// The caller must not hold n.mu, because a shared file system may hang.
func (n *Node) recordsFor(job wire.JobID) []string {
	n.mu.Lock()
	isNew := n.depots[job] == nil
	n.mu.Unlock()

	if isNew {
		return n.KeptRecords()
	}
	return n.PilotRecords()
}

// compareCheckpoints orders the checkpoints of one worker or task by their age, the oldest first.
func compareCheckpoints(a, b wire.Deposited) int {
	x := a.Checkpoint
	y := b.Checkpoint
	return cmp.Or(cmp.Compare(x.Of.Attempt, y.Of.Attempt), cmp.Compare(x.Number, y.Number))
}

// removeKept removes the only record of a directory, and then the directory. The cleanup reports a record that remains.
func removeKept(path string) {
	os.Remove(path)
	_ = disk.Remove(filepath.Dir(path))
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
