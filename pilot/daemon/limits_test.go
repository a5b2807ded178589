//go:build linux

package daemon

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// member creates a node in this process and joins it to a hub. It adds the bytes that the node receives on
// fetch streams to got.
func (w *world) member(address string, hub wire.NodeID, token wire.Token, got *atomic.Int64) *transport.Endpoint {
	w.t.Helper()
	ctx := w.t.Context()
	id := w.join(address, token)
	sink := func(_ context.Context, s *transport.Stream) {
		buf := make([]byte, 256<<10)
		for {
			n, err := s.Read(buf)
			got.Add(int64(n))
			if err != nil {
				return
			}
		}
	}
	ep, err := transport.New(transport.Config{Identity: id, Handlers: map[wire.StreamKind]transport.Handler{wire.StreamFetch: sink}})
	if err != nil {
		w.t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() { answerPings(ep) })
	w.t.Cleanup(func() { ep.Close(); wg.Wait() })
	conn, kind, err := dialAddress(ctx, system.Real{}, address)
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := ep.Connect(ctx, conn, kind, transport.Options{}); err != nil {
		w.t.Fatal(err)
	}
	ep.SetDefaultRoute(hub)
	return ep
}

// join gets an identity from the hub at address. It retries, as a pilot does, because the token may still
// be on its way to the hub.
func (w *world) join(address string, token wire.Token) *ca.Identity {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), testTimeout)
	defer cancel()
	for {
		conn, kind, err := dialAddress(ctx, system.Real{}, address)
		if err != nil {
			w.t.Fatal(err)
		}
		id, _, err := transport.Join(ctx, conn, kind, ca.JoinRequest{Pin: w.authority.Pin(), Token: token.Name, Secret: token.Secret})
		if err == nil {
			return id
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			w.t.Fatal(err)
		}
	}
}

// members joins one node for each counter to a hub. The last node uses the hub's Unix socket, and the
// others use TCP.
func (w *world) members(hub wire.NodeID, got []*atomic.Int64) (all []*transport.Endpoint) {
	w.t.Helper()
	token := wire.Token{Name: "pilots", Secret: []byte("0123456789abcdef"), Role: wire.RolePilot, Joins: uint32(len(got)), TTL: time.Hour}
	w.call(func(now mono.Instant, n *core.Node) error { n.Admit(now, "site", []wire.Token{token}); return nil })
	address := "tcp:" + w.listen(hub, "127.0.0.1").Address
	for i, n := range got {
		if i == len(got)-1 {
			address = "unix:" + w.base + "/" + sessiondir.Name(session) + "/hub.sock"
		}
		all = append(all, w.member(address, hub, token, n))
	}
	return all
}

// flood sends data to a node as fast as possible until ctx ends.
func flood(ctx context.Context, from *transport.Endpoint, to wire.NodeID) error {
	s, err := from.OpenStream(ctx, to, wire.StreamFetch)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, s.Reset)
	defer stop()
	block := make([]byte, 1<<20)
	for ctx.Err() == nil {
		if _, err := s.Write(block); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// A hub process relays data as fast as its limits allow, over spliced TCP connections and over its Unix
// socket. The test measures the throughput and the hub's CPU time. With ZORILLA_LONG, it sends 1 GB or
// stops after 40 seconds. Otherwise it sends a few dozen MB.
func TestHubObeysLimits(t *testing.T) {
	t.Parallel()
	const tolerance = 0.1 // tolerance, as a fraction of the limit
	for _, c := range []struct {
		name      string
		cpu       uint32 // thousandths of a core
		bandwidth uint64
		spliced   bool
	}{
		{"bandwidth, spliced", 0, 25e6, true},
		{"bandwidth, by socket", 0, 25e6, false},
		{"processor, spliced", 20, 0, true},
		{"processor, by socket", 50, 0, false},
		{"both", 500, 10e6, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if !long.Enabled() {
				t.Parallel()
				c.bandwidth /= 5 // low enough for a busy machine
			}
			w := newWorld(t)
			w.configureHub = func(b *boot.Record) {
				b.HubCPU = c.cpu
				b.HubBandwidth = c.bandwidth
			}
			p, hub := w.hub()
			got := []*atomic.Int64{new(atomic.Int64), new(atomic.Int64), new(atomic.Int64)}
			all := w.members(hub, got)
			to := 2
			if c.spliced {
				to = 1
			}
			ctx, cancel := context.WithCancel(t.Context())
			var senders sync.WaitGroup
			var failed error
			senders.Go(func() { failed = flood(ctx, all[0], all[to].ID()) })
			defer func() {
				cancel()
				senders.Wait()
				if failed != nil {
					t.Error(failed)
				}
			}()
			// Wait until the buffers are full. The hub also needs a second to measure its CPU time per
			// byte.
			for began := time.Now(); got[to].Load() < 1<<20 || time.Since(began) < 1500*time.Millisecond; {
				<-time.After(10 * time.Millisecond)
			}
			bytes := int64(1e9)
			period := 40 * time.Second
			tries := 1
			if !long.Enabled() {
				// This machine may be busy.
				bytes = 30e6
				period = 1500 * time.Millisecond
				tries = 8
			}
			var seen string
			for try := range tries {
				before := got[to].Load()
				cpu := cpuOf(t, p.cmd.Process.Pid)
				began := time.Now()
				for got[to].Load()-before < bytes && time.Since(began) < period {
					<-time.After(5 * time.Millisecond)
				}
				took := time.Since(began).Seconds()
				rate := float64(got[to].Load()-before) / took
				share := (cpuOf(t, p.cmd.Process.Pid) - cpu).Seconds() / took
				summary := fmt.Sprintf("%.1f MB/s with %.2f %% of a core over %.1f s", rate/1e6, 100*share, took)
				t.Log(summary)
				least := 1 - tolerance
				if try > 1 {
					least /= load.Factor() // the hub has a low priority, so on a busy machine it stays below its limit
				}
				near := func(got, limit float64) bool { return got >= limit*least && got <= limit*(1+tolerance) }
				good := (c.bandwidth > 0 && near(rate, float64(c.bandwidth)) && (c.cpu == 0 || share <= float64(c.cpu)/1000*(1+tolerance))) ||
					(c.bandwidth == 0 && near(share, float64(c.cpu)/1000))
				if good {
					return
				}
				seen += "\n" + summary
			}
			t.Errorf("the limits are %d bytes per second and %d thousandths of a core; measured:%s", c.bandwidth, c.cpu, seen)
		})
	}
}

// Control messages are not delayed when transfers use up a hub's limits, even very low ones.
func TestLimitsDoNotDelayControlMessages(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.configureHub = func(b *boot.Record) {
		b.HubCPU = 10
		b.HubBandwidth = 64 << 10
	}
	_, hub := w.hub()
	got := []*atomic.Int64{new(atomic.Int64), new(atomic.Int64), new(atomic.Int64)}
	all := w.members(hub, got)
	ctx, cancel := context.WithCancel(t.Context())
	var senders sync.WaitGroup
	for range 4 {
		senders.Go(func() { flood(ctx, all[0], all[1].ID()) })
	}
	defer senders.Wait()
	defer cancel()
	for got[1].Load() < 128<<10 {
		<-time.After(10 * time.Millisecond)
	}
	for _, ep := range []*transport.Endpoint{all[0], all[2]} {
		began := time.Now()
		if err := ep.Link(ctx, w.ep.ID()); err != nil { // the TLS handshake crosses the hub four times
			t.Fatal(err)
		}
		if took := time.Since(began); took > load.Stretch(5*time.Second) {
			t.Errorf("a link through the hub took %v", took)
		}
	}
}
