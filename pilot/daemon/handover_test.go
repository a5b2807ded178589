//go:build linux

package daemon

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// A hub stores no results for pilots of other sites, or for a launcher.
func TestKeepsForItsSite(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, hub := w.hub()
	r := w.rogue(hub)
	h := &wire.Handover{Job: wire.JobID{1}, Epoch: 1, Primary: w.ep.ID(), Lease: time.Minute,
		Bundle: wire.WorkerBundle(wire.Attempt{Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}})}
	for _, ep := range []*transport.Endpoint{r.ep, w.ep} {
		s, m, err := ask(t.Context(), ep, hub, wire.StreamHandover, h)
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		if a, ok := m.(*wire.Accepted); !ok || !strings.Contains(a.Error, core.ErrNotSitePilot.Error()) {
			t.Errorf("the hub answers %+v", m)
		}
	}
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	w.checkCleanExit(p)
}

// offlineSite is a site with a hub and a pilot, from which the test can disconnect the launcher.
type offlineSite struct {
	*world
	head   *pilotProcess
	socket string // path of the hub's socket
	link   net.Conn
}

func newOfflineSite(t *testing.T) *offlineSite {
	t.Helper()
	w := &offlineSite{world: newWorld(t)}
	b := w.boot(wire.RoleHub)
	b.Socket = "hub.sock"
	w.socket = filepath.Join(w.base, sessiondir.Name(session), b.Socket)
	w.head = w.start(b)
	at := w.listen(w.connect(), "127.0.0.1")
	token := wire.Token{Name: "pilots", Secret: []byte("0123456789abcdef"), Role: wire.RolePilot, Joins: 1, TTL: time.Hour}
	w.call(func(now mono.Instant, n *core.Node) error { n.Admit(now, "site", []wire.Token{token}); return nil })
	b = w.boot(wire.RolePilot)
	b.Hubs = []string{"tcp:" + at.Address}
	b.Token = token.Name
	b.Secret = fmt.Sprintf("%x", token.Secret)
	w.start(b)
	return w
}

// connect connects the launcher to the hub.
func (w *offlineSite) connect() wire.NodeID {
	w.t.Helper()
	conn := w.head.dial(w.socket)
	peer, err := w.ep.Connect(w.t.Context(), conn, transport.Local, transport.Options{Admit: true})
	if err != nil {
		w.t.Fatal(err)
	}
	w.link = conn
	return peer.ID
}
