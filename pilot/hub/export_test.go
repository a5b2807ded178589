package hub

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

func TestExportEndsWithJob(t *testing.T) {
	node := swarm.New()
	x := newExports(t.Context(), node, "das")
	defer x.close()
	m := &wire.Export{Key: wire.JobID{1}, Src: t.TempDir(), Dst: "data"}
	for a := new(wire.Exported); a.Size == 0; {
		if a = x.serveExport(t.Context(), transport.Peer{}, m); a.Error != "" {
			t.Fatal(a.Error)
		}
	}
	m.End = true
	if x.serveExport(t.Context(), transport.Peer{}, m); node.Progress(m.Key).Size != 0 {
		t.Error("the input is still served after its job has ended")
	}
}
