package transport_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A loopbackOnly is a network that reaches only its own host.
type loopbackOnly struct {
	*spy
	key []byte
}

func (n loopbackOnly) LoopbackKey() []byte { return n.key }

func (loopbackOnly) Addresses() ([]netip.Prefix, error) {
	return []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8")}, nil
}

func (n loopbackOnly) Dial(ctx context.Context, port uint16, to netip.AddrPort) (net.Conn, error) {
	if !to.Addr().IsLoopback() {
		return nil, net.ErrClosed
	}
	return n.spy.Dial(ctx, port, netip.AddrPortFrom(n.Addr(), to.Port()))
}

func (w *testInternet) newHost() *memnet.Host {
	w.nodes++
	return w.inet.Host(netip.AddrFrom4([4]byte{203, 0, 113, byte(w.nodes)}), memnet.Rules{})
}

// addLoopbackNode starts a node that can dial only the loopback interface of h, and connects it to a hub.
func (w *testInternet) addLoopbackNode(h *memnet.Host, key []byte, noListen bool) (*testNode, *spy) {
	s := &spy{Host: h}
	n := w.start(wire.RolePilot, "site", transport.Config{Network: loopbackOnly{s, key}, NoListen: noListen})
	w.connect(n, h, w.hosts[0])
	n.SetDefaultRoute(w.hubs[0].ID())
	return n, s
}

func TestLoopback(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		for _, c := range []struct {
			name       string
			keyA, keyB []byte
			noListenB  bool
			want       wire.Path
		}{
			{"same key", []byte("k"), []byte("k"), false, wire.PathDirect},
			{"only the asker listens", []byte("k"), []byte("k"), true, wire.PathReverse},
			{"different keys", []byte("k"), []byte("l"), false, wire.PathRouted},
			{"no keys", nil, nil, false, wire.PathRouted},
		} {
			h := w.newHost()
			a, spyA := w.addLoopbackNode(h, c.keyA, false)
			b, spyB := w.addLoopbackNode(h, c.keyB, c.noListenB)

			a.Improve(b.ID())
			if got, _ := waitPath(a, b); got != c.want {
				t.Errorf("%s: the path is %v, want %v", c.name, got, c.want)
			}
			if dials := len(spyA.dials()) + len(spyB.dials()); c.want == wire.PathRouted && dials != 0 {
				t.Errorf("%s: the nodes dialled loopback %d times", c.name, dials)
			}
		}
	})
}

// A peer on another host cannot make a node dial its loopback interface by sending the node's own tag back. A
// peer on the same host cannot make it send more than the preamble to a server with a known greeting.
func TestLoopbackIsNotForged(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		const port, greeting = 5000, "SSH-2.0-OpenSSH_9"
		key := []byte("k")
		h := w.newHost()
		victim, spied := w.addLoopbackNode(h, key, false)

		mirror := w.hostile(func(s *transport.Stream) {
			m := readReach(t, s)
			m.Port = port
			writeMessage(t, s, m)
			answerPunches(s)
			sleep(time.Second)
		})
		victim.Improve(mirror.ID())
		sleep(10 * time.Second)
		if dials := spied.dials(); len(dials) != 0 {
			t.Fatalf("the victim dialled %v for its own tag", dials)
		}

		server, err := h.Listen(port)
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		var neighbour *testNode
		neighbour = w.hostile(func(s *transport.Stream) {
			secret := []byte(greeting[:wire.ReachSecret])
			tag := transport.LoopbackTag(loopbackOnly{key: key}, neighbour.ID(), secret)
			writeMessage(t, s, &wire.Reach{Secret: secret, Port: port, Listens: true, Loopback: tag})
			readReach(t, s)
			answerPunches(s)
			sleep(time.Second)
		})
		victim.Improve(neighbour.ID())

		conn, err := server.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, greeting)
		if got, _ := io.ReadAll(conn); len(got) != wire.ReachSecret+1 {
			t.Errorf("the server received %d bytes, want only the preamble", len(got))
		}
		sleep(10 * time.Second)
	})
}
