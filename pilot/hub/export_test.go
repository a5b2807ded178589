package hub_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

func TestEndsWithItsJob(t *testing.T) {
	node := swarm.New()
	x := hub.NewExports(t.Context(), node, "das")
	defer x.Close()
	m := &wire.Export{Key: wire.JobID{1}, Src: t.TempDir(), Dst: "data"}
	for a := new(wire.Exported); a.Size == 0; {
		if a = x.Answer(t.Context(), m); a.Error != "" {
			t.Fatal(a.Error)
		}
	}
	m.End = true
	if x.Answer(t.Context(), m); node.Progress(m.Key).Size != 0 {
		t.Error("the input is still served")
	}
}
