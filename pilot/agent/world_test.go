//go:build unix

package agent

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/netip"
	"runtime"
	"runtime/pprof"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A world is a session of real agents and endpoints on the in-memory network, in virtual time. Its pilots make no
// direct connections, so the hubs relay everything.
type world struct {
	t          *testing.T
	began      time.Time
	network    *memnet.Network
	address    netip.Addr // of the newest host
	authority  *ca.Authority
	signer     *ca.Signer
	maxStreams int // for the hubs
	launcher   *testNode
	running    sync.WaitGroup // the hubs and pilots

	// onEvent is called on the launcher's loop. It may be changed only there.
	onEvent func(core.Event)
}

type testNode struct {
	*Agent
	host     *memnet.Host
	endpoint *transport.Endpoint
}

type testHub struct {
	*testNode
	site    string
	request ca.JoinRequest // for its pilots
}

const hubPort = 4000

// inWorld runs f in a synctest bubble. Yamux caches timers in a global pool, which two garbage collections
// empty, so that no timer is used outside its bubble.
func inWorld(t *testing.T, f func(*testing.T, *world)) {
	defer runtime.GC()
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t:         t,
			began:     time.Now(),
			network:   memnet.New(0), // yamux holds a mutex until the rest of a frame arrives, which would stop the virtual clock
			address:   netip.MustParseAddr("10.0.0.0"),
			authority: must(ca.NewAuthority(wire.SessionIDOf([5]byte{1}), 0)),
			onEvent:   func(core.Event) {},
		}
		t.Cleanup(w.running.Wait)
		w.startLauncher()
		f(t, w)
	})
}

// as labels the goroutines that f starts, for profiles.
func as(role wire.Role, f func()) {
	pprof.Do(context.Background(), pprof.Labels("role", role.String()), func(context.Context) { f() })
}

func (w *world) newNode(receiver Receiver) *testNode {
	w.address = w.address.Next()
	sys := bubbleSystem{began: w.began}
	n := &testNode{Agent: New(sys, receiver, nil), host: w.network.Host(w.address, memnet.Rules{})}
	n.rosters.Private = true
	return n
}

// run runs a node until it leaves or the test ends.
func (n *testNode) run(ctx context.Context, id *ca.Identity, offer wire.Offer) {
	cfg := Member(n.System(), id)
	cfg.Name = n.host.Addr().String()
	cfg.Platform = "linux/amd64"
	cfg.Offer = offer
	cfg.Idle = core.Forever
	_ = n.Run(ctx, n.endpoint, cfg)
	_ = n.endpoint.Close()
}

func (w *world) startLauncher() {
	id := must(w.authority.Identity(wire.RoleLauncher, "launcher"))
	n := w.newNode(w)
	w.signer = w.authority.Signer(id)
	w.launcher = n
	handlers := n.Handlers()
	maps.Copy(handlers, map[wire.StreamKind]transport.Handler{
		wire.StreamOutput: func(_ context.Context, s *transport.Stream) { _, _ = io.Copy(io.Discard, s) },
	})
	n.endpoint = must(transport.New(transport.Config{Identity: id, Signer: w.signer, Handlers: handlers, CountTraffic: true}))

	stopped := make(chan struct{})
	w.t.Cleanup(func() { <-stopped })
	as(wire.RoleLauncher, func() {
		go func() {
			defer close(stopped)
			n.run(w.t.Context(), id, wire.Offer{})
		}()
	})
}

// Collect implements [Receiver]. The workers have no result files.
func (w *world) Collect(context.Context, core.Collect) error { return nil }

// Event implements [Receiver].
func (w *world) Event(e core.Event) { w.onEvent(e) }

// onLauncher runs f on the launcher's loop.
func (w *world) onLauncher(f func(mono.Instant, *core.Node)) {
	if err := w.launcher.Call(w.t.Context(), f); err != nil {
		w.t.Fatal(err)
	}
}

// token lets a signer admit nodes, and returns their request.
func (w *world) token(signer *ca.Signer, role wire.Role, site string, joins int) ca.JoinRequest {
	token := ca.Token{Name: site, Secret: []byte("a secret of the test"), Role: role, Site: site, Joins: joins}
	if err := signer.AddToken(token); err != nil {
		w.t.Fatal(err)
	}
	return ca.JoinRequest{Pin: w.authority.Pin(), Token: token.Name, Secret: token.Secret, WantSigner: role == wire.RoleHub}
}

// startHub starts a hub. The launcher connects to it as it does over SSH, and admits it.
func (w *world) startHub(site string) *testHub {
	ctx := w.t.Context()
	h := &testHub{testNode: w.newNode(nil), site: site}
	request := w.token(w.signer, wire.RoleHub, site, 1)
	h.endpoint = must(transport.New(transport.Config{
		Join:         &request,
		Handlers:     h.Handlers(),
		Network:      h.host,
		NoListen:     true,
		MaxStreams:   w.maxStreams,
		CountTraffic: true,
	}))
	h.Handle(func(_ context.Context, fx core.Effects) { h.confirmClean(fx) })

	forLauncher := must(h.host.Listen(hubPort + 1))
	forPilots := must(h.host.Listen(hubPort))
	as(wire.RoleHub, func() {
		w.running.Go(func() { _ = h.endpoint.Serve(ctx, forLauncher, transport.Local) })
		w.running.Go(func() { _ = h.endpoint.Serve(ctx, forPilots, transport.TCP) })
	})
	w.connectLauncher(h)

	id, signer, err := h.Await(ctx, h.endpoint)
	if err != nil {
		w.t.Fatal(err)
	}
	h.request = w.token(signer, wire.RolePilot, site, 1<<20)
	as(wire.RoleHub, func() { w.running.Go(func() { h.run(ctx, id, wire.Offer{}) }) })
	return h
}

func (w *world) connectLauncher(h *testHub) {
	as(wire.RoleLauncher, func() {
		conn := must(w.launcher.host.Dial(w.t.Context(), 0, netip.AddrPortFrom(h.host.Addr(), hubPort+1)))
		must(w.launcher.endpoint.Connect(w.t.Context(), conn, transport.Local, transport.Options{Admit: true}))
	})
}

func (n *testNode) confirmClean(fx core.Effects) {
	if fx.Clean {
		n.Go(func() { n.Do(func(now mono.Instant, c *core.Node) { c.Cleaned(now, "", "") }) })
	}
}

// startPilot starts a pilot with one slot, which joins at a hub in the background. Before that it calls prepare.
func (w *world) startPilot(h *testHub, prepare func(*testNode)) *testNode {
	ctx := w.t.Context()
	p := w.newNode(nil)
	p.endpoint = must(transport.New(transport.Config{Handlers: p.Handlers()}))
	p.Handle(func(_ context.Context, fx core.Effects) { p.confirmClean(fx) })
	prepare(p)

	as(wire.RolePilot, func() {
		w.running.Go(func() {
			id, err := p.join(ctx, h)
			if err != nil {
				w.t.Errorf("pilot %s cannot join: %v", p.host.Addr(), err)
				_ = p.endpoint.Close()
				return
			}
			p.run(ctx, id, wire.Offer{Slots: 1, Cores: 1})
		})
	})
	return p
}

// join gets a certificate from a hub and connects to it. A hub serves few requests at a time, so join retries.
func (n *testNode) join(ctx context.Context, h *testHub) (id *ca.Identity, err error) {
	try := func() error {
		conn, err := n.host.Dial(ctx, 0, netip.AddrPortFrom(h.host.Addr(), hubPort))
		if err != nil {
			return err
		}
		if id, _, err = transport.Join(ctx, conn, transport.TCP, h.request); err != nil {
			return err
		}
		if conn, err = n.host.Dial(ctx, 0, netip.AddrPortFrom(h.host.Addr(), hubPort)); err != nil {
			return err
		}
		admitted := n.endpoint.Admit(id, nil)
		_, err = n.endpoint.Connect(ctx, conn, transport.TCP, transport.Options{})
		return errors.Join(admitted, err)
	}
	for range 10 {
		if err = try(); err == nil || id != nil || !backoff.Sleep(ctx, time.Second) {
			break
		}
	}
	return id, err
}

// A bubbleSystem has the clock of a synctest bubble.
type bubbleSystem struct {
	system.Real
	began time.Time
}

func (s bubbleSystem) Now() mono.Instant { return mono.At(time.Since(s.began) + time.Hour) }
