package transport_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A spyConn records all bytes that it reads and writes.
type spyConn struct {
	net.Conn
	mu  sync.Mutex
	all bytes.Buffer
}

func (c *spyConn) record(p []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all.Write(p)
}

func (c *spyConn) has(p []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return bytes.Contains(c.all.Bytes(), p)
}

func (c *spyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.record(p[:n])
	return n, err
}

func (c *spyConn) Write(p []byte) (int, error) {
	c.record(p)
	return c.Conn.Write(p)
}

// The bytes that a hub relays are encrypted, even on a local carrier, which has no TLS of its own.
func TestHubCannotReadRelayedData(t *testing.T) {
	t.Parallel()
	mark := []byte("the quick brown fox jumps over the lazy dog, many times over")
	var spy *spyConn
	w := newNetwork(t, transport.Config{}, transport.Config{}, func(c net.Conn) net.Conn {
		spy = &spyConn{Conn: c}
		return spy
	})
	p := w.pilot(t, transport.Config{Handlers: handle(wire.StreamFetch, echo)})
	s := open(t, w.launcher, p.ID(), wire.StreamFetch)
	defer s.Close()
	if _, err := s.Write(mark); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(mark))
	if _, err := io.ReadFull(s, got); err != nil || !bytes.Equal(got, mark) {
		t.Fatalf("got %q, %v", got, err)
	}
	id := p.ID()
	if !spy.has(id[:]) {
		t.Error("the recorded bytes lack the stream's destination, so the test watches the wrong connection")
	}
	if spy.has(mark) || spy.has(mark[10:30]) {
		t.Error("the hub can read a relayed stream")
	}
	if err := w.launcher.Send(p.ID(), &wire.Accepted{Error: string(mark)}); err != nil {
		t.Fatal(err)
	}
	wait(p, 0, func(transport.Received) bool { return true })
	if spy.has(mark) {
		t.Error("the hub can read a relayed link")
	}
}

// A hub without a signer forwards joins to the launcher, from both kinds of carrier.
func TestJoinThroughHub(t *testing.T) {
	t.Parallel()
	a := authority(t)
	id := identity(t, a, wire.RoleLauncher, "home")
	signer := a.Signer(id)
	addToken(t, signer, ca.Token{Name: "p", Role: wire.RolePilot, Site: "das5", Joins: 2})
	launcher := start(t, transport.Config{Identity: id, Signer: signer})
	hub := start(t, transport.Config{Identity: identity(t, a, wire.RoleHub, "das5")})
	local := listen(t, hub, transport.Local)
	tcp := listen(t, hub, transport.TCP)
	req := ca.JoinRequest{Pin: a.Pin(), Token: "p", Secret: secret}

	_, _, err := transport.Join(t.Context(), local(), transport.Local, req)
	wantError(t, err, transport.ErrRefused, transport.ErrNoSigner.Error())

	connect(t, launcher, local(), transport.Local, transport.Options{})
	for _, dial := range []struct {
		conn func() net.Conn
		kind transport.CarrierKind
	}{{local, transport.Local}, {tcp, transport.TCP}} {
		got, _, err := transport.Join(t.Context(), dial.conn(), dial.kind, req)
		if err != nil {
			t.Fatal(err)
		}
		p := start(t, transport.Config{Identity: got})
		connect(t, p, dial.conn(), dial.kind, transport.Options{})
	}
	for _, dial := range []struct {
		conn func() net.Conn
		kind transport.CarrierKind
	}{{local, transport.Local}, {tcp, transport.TCP}} {
		_, _, err = transport.Join(t.Context(), dial.conn(), dial.kind, req)
		wantError(t, err, transport.ErrRefused, ca.ErrUsedUpToken.Error())
	}
}

// A hub that has not been admitted yet refuses joins and links.
func TestNotAdmittedYet(t *testing.T) {
	t.Parallel()
	a := authority(t)
	hub := start(t, transport.Config{})
	for _, kind := range []transport.CarrierKind{transport.Local, transport.TCP} {
		dial := listen(t, hub, kind)
		if _, _, err := transport.Join(t.Context(), dial(), kind, ca.JoinRequest{Pin: a.Pin(), Token: "p", Secret: secret}); err == nil {
			t.Error("joined at a hub that is not admitted")
		}
		n := start(t, transport.Config{Identity: identity(t, a, wire.RolePilot, "das5")})
		if _, err := n.Connect(t.Context(), dial(), kind, transport.Options{}); err == nil {
			t.Error("connected to a hub that is not admitted")
		}
	}
	wantError(t, hub.Send(wire.NodeID{1}, message(1)), transport.ErrNotAdmitted, "")
	hub.log.wait(t, transport.ErrNotAdmitted.Error())
}

// Each end of a stream can close its sending direction independently.
func TestHalfClose(t *testing.T) {
	t.Parallel()
	w := newNetwork(t, transport.Config{}, transport.Config{}, nil)
	p := w.pilot(t, transport.Config{Handlers: handle(wire.StreamFetch, func(_ context.Context, s *transport.Stream) {
		request, err := io.ReadAll(s)
		report(t, err)
		for range 100 { // the reply is larger than any buffer
			_, err := s.Write(bytes.Repeat(request, 100))
			report(t, err)
		}
		// The handler returns at once. The data that it wrote must still arrive.
	})})
	for _, from := range []*testNode{w.launcher, w.hub} {
		s := open(t, from, p.ID(), wire.StreamFetch)
		request := bytes.Repeat([]byte("x"), 1000)
		_, err := s.Write(request)
		report(t, err)
		report(t, s.CloseWrite())
		if _, err := s.Write(request); err == nil {
			t.Error("Write succeeded after CloseWrite")
		}
		answer, err := io.ReadAll(s)
		if err != nil || len(answer) != 100*100*1000 {
			t.Errorf("got %d bytes, %v; want %d", len(answer), err, 100*100*1000)
		}
		report(t, s.Close())
		report(t, s.Close())
	}
}

// A hub whose signer expires soon is admitted again when the launcher reconnects. Its ID and
// its tokens remain the same.
func TestHubRenewed(t *testing.T) {
	t.Parallel()
	a, err := ca.NewAuthority(session, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	id := identity(t, a, wire.RoleLauncher, "home")
	signer := a.Signer(id)
	addToken(t, signer, ca.Token{Name: "hub", Role: wire.RoleHub, Site: "das5", Joins: 1})
	launcher := start(t, transport.Config{Identity: id, Signer: signer})
	hub := start(t, transport.Config{Join: &ca.JoinRequest{Pin: a.Pin(), Token: "hub", Secret: secret, WantSigner: true}})
	dial := listen(t, hub, transport.Local)
	admit := transport.Options{Admit: true}
	first := connect(t, launcher, dial(), transport.Local, admit)
	joined, _ := wait(hub, 0, func(transport.Joined) bool { return true })
	addToken(t, joined.Signer, ca.Token{Name: "p", Role: wire.RolePilot, Site: "das5", Joins: 9})
	for range 2 { // renewing a known node does not use up a join of the token
		if again := connect(t, launcher, dial(), transport.Local, admit); again.ID != first.ID {
			t.Errorf("the hub's ID changed from %v to %v", first.ID, again.ID)
		}
		req := ca.JoinRequest{Pin: a.Pin(), Token: "p", Secret: secret}
		if _, _, err := transport.Join(t.Context(), dial(), transport.Local, req); err != nil {
			t.Error(err)
		}
	}
	// The token does not admit a second hub.
	other := start(t, transport.Config{Join: &ca.JoinRequest{Pin: a.Pin(), Token: "hub", Secret: secret, WantSigner: true}})
	_, err = launcher.Connect(t.Context(), listen(t, other, transport.Local)(), transport.Local, admit)
	wantError(t, err, transport.ErrRefused, ca.ErrUsedUpToken.Error())
}
