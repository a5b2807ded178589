package hub

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// TestKeepsWithinRoom: results on their way to a hub take half of its free space at most, all together.
func TestKeepsWithinRoom(t *testing.T) {
	k := &holder{ctx: t.Context(), dir: t.TempDir(), agent: agent.New(nil, nil), jobs: make(map[wire.JobID]*heldJob)}
	free, err := disk.Free(k.dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := k.reserve(wire.JobID{1}, free/3); err != nil {
		t.Errorf("a third of the free space: %v", err)
	}
	if _, _, err := k.reserve(wire.JobID{2}, free/3); !strings.Contains(fmt.Sprint(err), "are free") {
		t.Errorf("another third: %v, want a refusal", err)
	}
}
