//go:build linux

package daemon

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// failover is the time within which new streams must work after a hub on their route has died, if another
// route exists.
const failover = 2 * time.Second

// The hub on the shorter of two routes is killed during a file transfer. The transfer must complete, and
// new streams must soon use the other route.
func TestWANHubKilled(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, nil, testbed.Place{Name: "east", Inner: 1}, testbed.Place{Name: "west", Inner: 1}, testbed.Place{Name: "middle"})
	home := w.net.Local
	east := w.net.Sites[0]
	west := w.net.Sites[1]
	middle := w.net.Sites[2]
	for _, s := range w.net.Sites {
		w.net.SetRTT(home, s, 80*time.Millisecond)
	}
	w.net.SetRTT(east, middle, 10*time.Millisecond)
	w.net.SetRTT(west, middle, 10*time.Millisecond)
	// The two clusters cannot reach each other directly.
	w.net.SetPath(east, west, testbed.Line{Loss: 1})
	w.net.SetPath(west, east, testbed.Line{Loss: 1})
	sites, agents := w.startSites(1) // no pilot in the east
	m := w.member(sites[0], east.Inner[0])
	pilot := w.nodeAt("west1")

	// Wait until the hubs have found the shorter route.
	const probe = 256 << 10
	for deadline := time.Now().Add(2 * testTimeout); ; {
		before := w.net.Traffic(east, middle).Bytes
		if _, err := m.exchange(probe); err != nil {
			t.Fatal(err)
		}
		if w.net.Traffic(east, middle).Bytes > before+probe {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("streams from east to west do not use the middle hub")
		}
	}

	exchanged := make(chan error, 1)
	go func() {
		took, err := m.exchange(8 << 20)
		t.Logf("the exchange took %v", took)
		exchanged <- err
	}()
	started := w.net.Traffic(east, middle).Bytes
	for deadline := time.Now().Add(testTimeout); w.net.Traffic(east, middle).Bytes < started+2<<20; <-time.After(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the transfer does not use the middle hub")
		}
	}
	killed := time.Now()
	sites[2].hub.cmd.Process.Kill()
	for {
		_, err := m.reach(t.Context(), pilot)
		if err == nil {
			break
		}
		if time.Since(killed) > testTimeout {
			t.Fatalf("no stream to west %v after the hub was killed: %v", testTimeout, err)
		}
	}
	took := time.Since(killed)
	t.Logf("a new stream opened %v after the hub was killed", took)
	if took > load.Stretch(failover) {
		t.Errorf("a new stream opened %v after the hub was killed, want at most %v", took, failover)
	}
	select {
	case err := <-exchanged:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(2 * testTimeout):
		t.Error("the interrupted transfer did not complete")
	}
	m.disconnect()
	w.retire(slices.DeleteFunc(agents, func(p *pilotProcess) bool { return p == sites[2].hub })...)
	// Remove the killed hub's files, as a real launcher would.
	if _, err := middle.Head.Exec(t.Context(), "rm", "-r", w.base); err != nil {
		t.Error(err)
	}
	w.net.NoLeftovers(t)
}

// reach opens an authenticated stream to a node, with a timeout of one second, and returns how long that
// took.
func (m *world) reach(ctx context.Context, id wire.NodeID) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	began := time.Now()
	s, err := m.ep.OpenStream(ctx, id, wire.StreamFetch)
	if err != nil {
		return 0, err
	}
	defer s.Reset()
	return time.Since(began), nil
}

// nodeAt returns the ID of the running pilot with the given name.
func (w *wanWorld) nodeAt(name string) (id wire.NodeID) {
	w.t.Helper()
	w.call(func(_ mono.Instant, n *core.Node) error {
		for _, p := range n.Peers() {
			if p.Name == name && p.Role == wire.RolePilot {
				id = p.ID
			}
		}
		return nil
	})
	if id.IsZero() {
		w.t.Fatalf("no pilot is called %s", name)
	}
	return id
}
