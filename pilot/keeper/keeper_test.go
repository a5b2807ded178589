package keeper

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/worker"
)

// TestKeepsWithinRoom: results on their way to a hub take half of its free space at most, all together.
func TestKeepsWithinRoom(t *testing.T) {
	k := &Keeper{ctx: t.Context(), dir: t.TempDir(), kept: make(map[wire.Key]*keptWorker)}
	free, err := worker.DiskFree(k.dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := k.enter(wire.Key{Rank: 0}, wire.NodeID{}, free/3); err != nil {
		t.Errorf("a third of the free space: %v", err)
	}
	if _, _, err := k.enter(wire.Key{Rank: 1}, wire.NodeID{}, free/3); !strings.Contains(fmt.Sprint(err), "are free") {
		t.Errorf("another third: %v, want a refusal", err)
	}
}
