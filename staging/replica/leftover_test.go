package replica

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// leaveCheckpoint ends a failed program of a job while the launcher is away. It returns the ticket of its checkpoint.
func leaveCheckpoint(n *Node, job wire.JobID) wire.Ticket {
	f := &Follower{node: n, ending: endFailed}
	f.Job = job
	f.Launcher = func() (wire.NodeID, bool) { return wire.NodeID{}, true }
	f.newest = &wire.NewVersion{Version: n.Hold(snapshot.New(n.Store)), Checkpoint: 1}
	return f.leaveCheckpoints()
}

// A pilot of a session has checkpoints of two jobs. A task must not continue from the checkpoint of another job.
func TestPilotListsCheckpointsOfOneJob(t *testing.T) {
	h := newKeepingHub(t, t.TempDir())
	n := h.Node
	n.Endpoint = newPilotEndpoint(h)
	leaveCheckpoint(n, wire.JobID{1})
	want := leaveCheckpoint(n, wire.JobID{2})

	got := n.manageLeftOvers(&wire.DepotOrder{Job: wire.JobID{2}, Lease: time.Hour}).Deposits
	if len(got) != 1 || got[0].Checkpoint.Version.Ticket != want {
		t.Errorf("the pilot lists %+v, want only the ticket %v", got, want)
	}
}

// The end of one job deletes no checkpoint of another.
func TestPilotDeletesCheckpointsOfOneJob(t *testing.T) {
	n := New(t.TempDir())
	ended := leaveCheckpoint(n, wire.JobID{1})
	other := leaveCheckpoint(n, wire.JobID{2})

	n.manageLeftOvers(&wire.DepotOrder{Job: wire.JobID{1}})
	if n.Held(ended) != nil {
		t.Error("the checkpoint of the ended job remains")
	}
	if n.Held(other) == nil || !n.HasLeftOvers() {
		t.Error("the checkpoint of the other job was deleted")
	}
}
