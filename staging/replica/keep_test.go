package replica

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// A keepingHub is a node with the directory that the hubs of a session share.
type keepingHub struct {
	*Node
	t   *testing.T
	dir string
}

var keptOrder = wire.DepotOrder{Job: wire.JobID{1}, Site: "das", Lease: time.Hour}

func newKeepingHub(t *testing.T, dir string) keepingHub {
	n := New(filepath.Join(dir, "chunks"))
	n.KeptDir = func() string { return filepath.Join(dir, "kept-"+rand.Text()) }
	n.KeptRecords = func() (paths []string) {
		names, _ := fs.Glob(os.DirFS(dir), "kept-*/"+RecordPrefix+"*")
		for _, name := range names {
			paths = append(paths, filepath.Join(dir, name))
		}
		return paths
	}
	return keepingHub{n, t, dir}
}

// store deposits a checkpoint of a task. Its ticket and its only chunk consist of the task's index.
func (h keepingHub) store(role wire.Role, task byte) {
	chunk := wire.Chunk{Digest: blake3.Sum256([]byte{task}), Size: 1}
	v := snapshot.New(h.Store)
	v.Files = []snapshot.File{{File: wire.File{Path: "state", Mode: 0o600, Size: 1, Chunks: []wire.Chunk{chunk}}}}
	h.check(v.Put(chunk.Digest, []byte{task}))
	h.check(v.Seal())

	var from transport.Peer
	from.Role = role
	name := wire.FileVersion{Root: v.Name.Root, Times: v.Name.Times, Ticket: wire.Ticket{task}}
	c := wire.Checkpoint{Of: wire.Attempt{Rank: uint32(task), Attempt: 1}, Version: name}
	h.check(h.addDeposit(from, &wire.Deposit{Job: keptOrder.Job, Checkpoint: c}, v))
}

// restart ends the hub, and returns its successor.
func (h keepingHub) restart() keepingHub {
	h.check(h.Store.Close())
	return newKeepingHub(h.t, h.dir)
}

// expect checks that an order lists the checkpoints of the given tasks, and that the hub serves their blobs.
func (h keepingHub) expect(order wire.DepotOrder, tasks ...byte) {
	h.t.Helper()
	var got []byte
	for _, x := range h.manageDepot(&order).Deposits {
		name := x.Checkpoint.Version
		got = append(got, name.Ticket[0])
		source, err := h.lookup(wire.JobID(name.Ticket))
		h.check(err)
		for _, d := range []wire.Digest{name.Root, name.Times, blake3.Sum256(name.Ticket[:1])} {
			if data, err := source.Blob(h.t.Context(), d, nil); err != nil || blake3.Sum256(data) != d {
				h.t.Errorf("blob %s of task %d: got %q, %v", d, name.Ticket[0], data, err)
			}
		}
	}

	slices.Sort(got)
	if !slices.Equal(got, tasks) {
		h.t.Errorf("the depot lists the tasks %v, want %v", got, tasks)
	}
}

func (h keepingHub) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func TestCheckpointsOutliveHub(t *testing.T) {
	h := newKeepingHub(t, t.TempDir())
	h.expect(keptOrder)
	h.store(wire.RolePilot, 1)
	h.store(wire.RolePilot, 2)
	h.store(wire.RoleLauncher, 3) // the launcher has a copy

	h = h.restart()
	h.expect(wire.DepotOrder{Job: wire.JobID{2}, Site: "das", Lease: time.Hour})
	h.restart().expect(wire.DepotOrder{Job: keptOrder.Job, Site: "lab", Lease: time.Hour})
	h.expect(keptOrder, 1, 2)

	// Only the launcher knows whether a newer checkpoint exists.
	wanted := &wire.CheckpointWanted{Of: wire.Attempt{Rank: 1, Attempt: 2}}
	if !h.depots[keptOrder.Job].resume(wire.NodeID{}, wanted).Wait {
		t.Error("a task starts from a checkpoint that the launcher has not confirmed")
	}
	confirming := keptOrder
	confirming.After = 2
	h.expect(confirming)
	if h.depots[keptOrder.Job].resume(wire.NodeID{}, wanted).Wait {
		t.Error("a task waits for a checkpoint that the launcher has confirmed")
	}

	h.Drop(wire.Ticket{1})
	h.forgetDropped()
	h.expect(keptOrder, 2)
	h = h.restart()
	h.expect(keptOrder, 2)

	h = h.restart()
	h.manageDepot(&wire.DepotOrder{Job: keptOrder.Job, Site: "das"})
	if left, _ := os.ReadDir(h.restart().dir); len(left) > 0 {
		t.Errorf("a closed depot has left %v", left)
	}
}

// A hub finds the record of a pilot after it has received a later checkpoint of the task.
func TestOlderRecordOfPilotIsRemoved(t *testing.T) {
	h := newKeepingHub(t, t.TempDir())
	h.expect(keptOrder)
	h.store(wire.RolePilot, 1)

	dir := t.TempDir()
	older := keptRecord{Job: keptOrder.Job, Site: keptOrder.Site}
	older.Deposit.Checkpoint = wire.Checkpoint{Of: wire.Attempt{Rank: 1}, Version: wire.FileVersion{Ticket: wire.Ticket{9}}, Number: 5}
	h.check(older.write(dir))
	h.PilotRecords = func() []string { return []string{older.pathIn(dir)} }

	h.expect(keptOrder, 1)
	if _, err := os.Stat(dir); err == nil {
		t.Error("the older checkpoint is still on the disk")
	}
}

// A hub may be killed at any moment.
func TestKeptDepotStaysCurrent(t *testing.T) {
	h := newKeepingHub(t, t.TempDir())
	h.expect(keptOrder)
	h.store(wire.RolePilot, 1)
	h.store(wire.RolePilot, 2)
	h.Drop(wire.Ticket{1})
	newKeepingHub(t, h.dir).expect(keptOrder, 2)

	h.manageDepot(&wire.DepotOrder{Job: keptOrder.Job})
	h.restart().expect(keptOrder)
}

func TestCheckpointsOutliveLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newKeepingHub(t, t.TempDir())
		h.expect(keptOrder)
		h.store(wire.RolePilot, 1)
		<-time.After(keptOrder.Lease)
		h.updateLeases()
		h.restart().expect(keptOrder, 1)
	})
}
