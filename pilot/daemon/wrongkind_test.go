//go:build linux

package daemon

import (
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// TestWrongKinds sends every kind of message on every kind of stream to a hub and to a pilot. The
// sender is the launcher, which passes all checks of roles. Afterwards both still work.
func TestWrongKinds(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	head, hub := w.hub()
	obeyed := map[wire.StreamKind]wire.Kind{
		wire.StreamDial:     wire.KindDial,
		wire.StreamListen:   wire.KindListen,
		wire.StreamGrow:     wire.KindGrowOrder,
		wire.StreamExport:   wire.KindExport,
		wire.StreamSiteFile: wire.KindSiteFileWanted,
	}
	if served := hostile.Requests(t, w.ep, wire.RoleLauncher, hub, obeyed); !slices.Contains(served, wire.StreamHandover) {
		t.Errorf("the hub serves only the streams %v", served)
	}
	b := w.boot(wire.RolePilot)
	b.Idle = boot.Duration(core.Forever)
	p := w.start(b)
	pilot := wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot }).Peer.ID
	if served := hostile.Requests(t, w.ep, wire.RoleLauncher, pilot, nil); !slices.Contains(served, wire.StreamAccess) {
		t.Errorf("the pilot serves only the streams %v", served)
	}

	// Send the same messages on a link, from a pilot of another site.
	r := w.rogue(pilot)
	for _, to := range []wire.NodeID{pilot, w.ep.ID()} {
		r.send(to, hostile.Messages(t, wire.KindLeave, wire.KindPing)...)
	}

	w.submit(1, "true")
	if end := wait(w, func(core.JobEnded) bool { return true }); end.Exit != 0 {
		t.Errorf("afterwards a job ends with %+v", end)
	}
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	p.waitExit(testTimeout)
	if p.err != nil {
		t.Errorf("the pilot ended with %v: %s", p.err, &p.stderr)
	}
	w.checkCleanExit(head)
}
