package provision

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// After a hub's death, a job's exit status replaces its pilot's goodbye. That of a requeued job is a later pilot's.
func TestRequeuedJobConfirmsNoCleanup(t *testing.T) {
	for eviction, wantOpen := range map[gat.Eviction]int{0: 0, gat.Requeued: 1} {
		ledger, err := record.OpenLedger(filepath.Join(t.TempDir(), "ledger"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ledger.Close() })

		f := newNodeFiles(siteLedger{Ledger: ledger, site: "das"})
		err = errors.Join(
			f.add(wire.Peer{ID: wire.NodeID{1}, Name: "node1", Job: "7"}),
			f.hubDied(),
			f.update(gat.JobStatus{ID: "7", State: gat.Running, Eviction: eviction}),
			f.update(gat.JobStatus{ID: "7", State: gat.Done}),
		)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(ledger.Open()); got != wantOpen {
			t.Errorf("with the eviction %v, %d nodes are unconfirmed, want %d", eviction, got, wantOpen)
		}
	}
}
