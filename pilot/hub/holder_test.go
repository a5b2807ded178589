package hub

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// TestHolderLimitsDiskUse checks that all arriving results together use at most half of the hub's free space.
func TestHolderLimitsDiskUse(t *testing.T) {
	k := &holder{ctx: t.Context(), dir: t.TempDir(), agent: agent.New(nil, nil), jobs: make(map[wire.JobID]*heldJob)}
	free, err := disk.Free(k.dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := k.reserve(wire.JobID{1}, free/3); err != nil {
		t.Errorf("reserve a third of the free space: %v", err)
	}
	if _, _, err := k.reserve(wire.JobID{2}, free/3); !errors.Is(err, errNoSpace) {
		t.Errorf("reserve another third: got %v, want errNoSpace", err)
	}
}
