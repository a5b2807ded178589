package roster

import (
	"bytes"
	"context"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Two pilots on one host must have the same host name in the table. Otherwise MPI starts two daemons
// there, which take each other's memory.
func TestPilotWithoutNameAtItsGrant(t *testing.T) {
	j := newSource(t.Context(), nil, testJob, wire.NodeID{})
	for rank, name := range []string{"node1", ""} {
		pilot := wire.Peer{ID: wire.NodeID{byte(rank + 1)}, Site: "das", Name: name}
		j.granted(core.WorkerChanged{Key: wire.Key{Rank: uint32(rank), Attempt: 1}, Peer: pilot, Placement: job.Placement{Network: wire.NetworkHost, Size: 2}})
		j.recordHello(pilot.ID, hello{Address: "10.0.0.1", Host: "node1"})
	}
	table, _ := j.Table()
	for rank, m := range table.All() {
		if m.Host != "node1" {
			t.Errorf("worker %d is on host %q, want node1", rank, m.Host)
		}
	}
}

func TestGuestGetsNoAddresses(t *testing.T) {
	const address = "10.1.2.3"
	j := newSource(t.Context(), nil, testJob, wire.NodeID{})
	pilot := wire.Peer{ID: wire.NodeID{1}, Site: "das"}
	j.granted(core.WorkerChanged{Key: wire.Key{Attempt: 1}, Peer: pilot, Placement: job.Placement{Network: wire.NetworkJob, Size: 1}})
	j.recordHello(pilot.ID, hello{Address: address})
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // send returns after its first update
	for _, toGuest := range []bool{true, false} {
		var sent bytes.Buffer
		j.send(ctx, recipient{Writer: &sent, isGuest: toGuest})
		if revealed := bytes.Contains(sent.Bytes(), []byte(address)); revealed == toGuest {
			t.Errorf("to a guest: %v, the address is revealed: %v", toGuest, revealed)
		}
	}
}
