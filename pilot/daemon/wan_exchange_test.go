//go:build linux

package daemon

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// onHost lets a node in this process use the network namespace of a testbed host.
type onHost struct {
	host *testbed.Host
	transport.Network
}

func (n onHost) Dial(ctx context.Context, port uint16, to netip.AddrPort) (conn net.Conn, err error) {
	err = n.host.InNetwork(func() error {
		conn, err = n.Network.Dial(ctx, port, to)
		return err
	})
	return conn, err
}

func (n onHost) Listen(port uint16) (l net.Listener, err error) {
	err = n.host.InNetwork(func() error {
		l, err = n.Network.Listen(port)
		return err
	})
	return l, err
}

func (n onHost) Addresses() (list []netip.Prefix, err error) {
	err = n.host.InNetwork(func() error {
		list, err = n.Network.Addresses()
		return err
	})
	return list, err
}

// member starts a node without slots in this process. The node uses the network of host h, which must
// reach the site's hub. It is a second launcher, far from the first.
func (w *wanWorld) member(s *site, h *testbed.Host) *world {
	w.t.Helper()
	m := &world{t: w.t, launcher: w.world, authority: w.authority, events: make(chan core.Event, 1000), sink: make(map[wire.JobID]*spool.Sink), files: make(map[wire.JobID]*staging.Results)}
	identity, err := w.authority.Identity(wire.RoleLauncher, s.Name)
	if err != nil {
		w.t.Fatal(err)
	}
	if m.out, err = os.OpenRoot(w.t.TempDir()); err != nil {
		w.t.Fatal(err)
	}
	logs := new(syncBuffer)
	w.t.Cleanup(func() {
		if w.t.Failed() {
			w.t.Logf("the node on %s:\n%s", h.Name, logs)
		}
	})
	log := slog.New(slog.NewTextHandler(logs, &slog.HandlerOptions{Level: slog.LevelDebug}))
	m.agent = agent.New(system.Real{}, m, log)
	network := onHost{h, transport.NewHostNetwork()}
	cfg := transport.Config{Identity: identity, Handlers: m.agent.Handlers(), Network: network, Logger: log}
	cfg.Handlers[wire.StreamOutput] = m.output
	if m.ep, err = transport.New(cfg); err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(w.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		node := agent.Member(system.Real{}, identity)
		node.Name = h.Name
		node.Idle = core.Forever
		m.agent.Run(ctx, m.ep, node)
	})
	m.disconnect = sync.OnceFunc(func() {
		cancel()
		m.ep.Close()
		wg.Wait()
	})
	w.t.Cleanup(func() {
		m.disconnect()
		for _, s := range m.sink {
			s.Close()
		}
		m.out.Close()
	})
	dialling, stop := context.WithTimeout(ctx, testTimeout)
	defer stop()
	dial := func(ctx context.Context) (io.ReadWriteCloser, error) {
		return network.Dial(ctx, 0, netip.MustParseAddrPort(s.address))
	}
	conn, err := dial(dialling)
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := m.ep.Connect(dialling, conn, transport.TCP, transport.Options{More: dial}); err != nil {
		w.t.Fatal(err)
	}
	return m
}

// exchange runs a remote worker that downloads size bytes from this node and returns them twice: as
// standard output and as a file. It returns the elapsed time.
func (m *world) exchange(size int) (time.Duration, error) {
	data := make([]byte, size)
	rand.Read(data)
	file := filepath.Join(m.t.TempDir(), "data")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		return 0, err
	}
	set, err := staging.Build(m.t.Context(), []staging.Input{{Src: file}}, staging.BuildOptions{})
	if err != nil {
		return 0, err
	}
	if err := m.out.RemoveAll("worker-0"); err != nil { // results of the previous exchange
		return 0, err
	}
	var id wire.JobID
	rand.Read(id[:])
	m.agent.Library().Add(id, set)
	defer m.agent.Library().Drop(id)
	began := time.Now()
	spec := job.Spec{ID: id, Want: 1, Program: wire.Program{
		Argv: []string{"/bin/sh", "-c", "cat data; mv data back"}, Root: set.Root(), Holders: []wire.NodeID{m.ep.ID()},
		WorkerOptions: wire.WorkerOptions{Outputs: []string{"back"}}}}
	if e := m.agent.Call(m.t.Context(), func(now mono.Instant, n *core.Node) { err = n.Submit(now, spec) }); e != nil || err != nil {
		return 0, errors.Join(e, err)
	}
	late := time.NewTimer(2 * testTimeout)
	defer late.Stop()
	for over := false; !over; {
		select {
		case e := <-m.events:
			if e, ok := e.(core.JobEnded); ok {
				if over = true; e.Outcome != job.OK {
					return 0, fmt.Errorf("the job ended with %+v", e)
				}
			}
		case <-late.C:
			return 0, errors.New("timed out waiting for the job to end")
		}
	}
	took := time.Since(began)
	for _, name := range []string{"worker-0/stdout", "worker-0/back"} {
		got, err := m.out.ReadFile(name)
		if err != nil {
			return 0, err
		}
		if !bytes.Equal(got, data) {
			return 0, fmt.Errorf("%s has %d bytes that differ from the %d that were sent", name, len(got), len(data))
		}
	}
	return took, m.awaitForgotten(id)
}

// awaitForgotten waits until the pilots of an ended job know of its end. Until then, they would keep its results if they
// had to leave.
func (m *world) awaitForgotten(id wire.JobID) error {
	ctx, cancel := context.WithTimeout(m.t.Context(), testTimeout)
	defer cancel()

	for tick := time.Tick(10 * time.Millisecond); ; <-tick {
		var isKnown bool
		if err := m.agent.Call(ctx, func(_ mono.Instant, n *core.Node) { _, isKnown = n.Job(id) }); err != nil {
			return fmt.Errorf("wait for the pilots to learn that the job has ended: %w", err)
		}
		if !isKnown {
			return nil
		}
	}
}

// A node inside one cluster runs a job on a pilot inside another. Each can reach only the head node of its
// own cluster.
func TestWANTwoHubs(t *testing.T) {
	w := newWANWorld(t, nil, testbed.Place{Name: "east", Inner: 1}, testbed.Place{Name: "west", Inner: 1})
	w.net.SetRTT(w.net.Local, w.net.Sites[0], 20*time.Millisecond)
	w.net.SetRTT(w.net.Local, w.net.Sites[1], 30*time.Millisecond)
	w.net.SetRTT(w.net.Sites[0], w.net.Sites[1], 20*time.Millisecond)
	sites, agents := w.startSites(1)
	m := w.member(sites[0], w.net.Sites[0].Inner[0])
	const size = 4 << 20
	took, err := m.exchange(size)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d MiB sent and returned twice in %v", size>>20, took)
	m.disconnect()
	w.retire(agents...)
	w.net.NoLeftovers(t)
}

// startSites starts a hub at each site. At the sites with an index of at least from, it also starts a
// pilot with one slot on each inner host.
func (w *wanWorld) startSites(from int) (sites []*site, agents []*pilotProcess) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), testTimeout)
	defer cancel()
	pilots := 0
	for i, at := range w.net.Sites {
		s, err := w.startHub(ctx, at)
		if err != nil {
			w.t.Fatal(err)
		}
		sites = append(sites, s)
		agents = append(agents, s.hub)
		if i < from {
			continue
		}
		for _, h := range at.Inner {
			p, err := w.startPilot(s, h, h.Name, 1)
			if err != nil {
				w.t.Fatal(err)
			}
			agents = append(agents, p)
			pilots++
		}
	}
	w.await(fmt.Sprintf("%d pilots are up", pilots), testTimeout, func(e core.Event) bool {
		if p, ok := e.(core.PeerUp); ok && p.Peer.Role == wire.RolePilot {
			pilots--
		}
		return pilots == 0
	})
	return sites, agents
}

// Nodes behind the NATs of two sites exchange files. They use a direct path if the NATs allow it, and hubs
// otherwise.
func TestWANSimultaneousOpen(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		far    testbed.Outbound
		direct bool
	}{{testbed.Masquerade, true}, {testbed.RandomPorts, false}} {
		t.Run(test.far.String(), func(t *testing.T) {
			w := newWANWorld(t, nil, testbed.Place{Name: "east", Inner: 1, Outbound: testbed.Masquerade, HeadOutside: true},
				testbed.Place{Name: "west", Inner: 1, Outbound: test.far, HeadOutside: true})
			east := w.net.Sites[0]
			west := w.net.Sites[1]
			w.net.SetRTT(w.net.Local, east, 30*time.Millisecond)
			w.net.SetRTT(w.net.Local, west, 30*time.Millisecond)
			w.net.SetRTT(east, west, 10*time.Millisecond)
			sites, agents := w.startSites(1)
			m := w.member(sites[0], east.Inner[0])
			const size, rounds = 2 << 20, 5
			var path string
			var crossed int64
			for round := range rounds {
				before := w.net.Traffic(east, west).Bytes
				took, err := m.exchange(size)
				if err != nil {
					t.Fatal(err)
				}
				crossed = w.net.Traffic(east, west).Bytes - before
				for _, p := range m.ep.Peers() {
					if p.Site == west.Name && p.Role == wire.RolePilot { // the hub is outside the NAT
						how, _ := m.ep.Path(p.ID)
						path = how.String()
					}
				}
				t.Logf("round %d: %v, %d KiB straight from east to west; %s", round+1, took, crossed>>10, path)
				if crossed >= size && (path == "simultaneous" || !test.direct) {
					break // the bytes alone prove nothing, because the hubs have a direct path too
				}
			}
			switch {
			case test.direct && (path != "simultaneous" || crossed < size):
				t.Errorf("the path is %s and %d of %d bytes took it, want a simultaneous open", path, crossed, size)
			case !test.direct && path != "routed": // the two hubs may still have a direct path between them
				t.Errorf("the path is %s, want routed", path)
			}
			m.disconnect()
			w.retire(agents...)
			w.net.NoLeftovers(t)
		})
	}
}
