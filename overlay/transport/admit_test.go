package transport_test

import (
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A pipeListener accepts in-memory connections.
type pipeListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func (p *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

func (p *pipeListener) Close() error {
	p.once.Do(func() { close(p.done) })
	return nil
}

func (p *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "unix"} }

func (p *pipeListener) dial() net.Conn {
	ours, theirs := net.Pipe()
	p.conns <- theirs
	return ours
}

// A launcher that remains connected renews its hub's signer for three days, and the hub renews its pilot's
// certificate. Each token admits only one node.
func TestHubSignerIsRenewedForDays(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		a := authority(t)
		id := identity(t, a, wire.RoleLauncher, "home")
		signer := a.Signer(id)
		quiet := transport.Config{Keepalive: time.Hour, DeadAfter: 4 * time.Hour}
		launcher := quiet
		launcher.Identity = id
		launcher.Signer = signer
		l := start(t, launcher)
		addToken(t, signer, ca.Token{Name: "hub", Role: wire.RoleHub, Site: "das5", Joins: 1})

		c := quiet
		c.Join = &ca.JoinRequest{Pin: a.Pin(), Token: "hub", Secret: secret, WantSigner: true}
		hub := start(t, c)
		listener := &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}
		defer listener.Close()
		go hub.Serve(t.Context(), listener, transport.Local)
		peer := connect(t, l, listener.dial(), transport.Local, transport.Options{Admit: true})
		joined, _ := wait(hub, 0, func(transport.Joined) bool { return true })
		addToken(t, joined.Signer, ca.Token{Name: "pilot", Role: wire.RolePilot, Site: "das5", Joins: 1})
		request := ca.JoinRequest{Pin: a.Pin(), Token: "pilot", Secret: secret}
		pilot, _, err := transport.Join(t.Context(), listener.dial(), transport.Local, request)
		if err != nil {
			t.Fatal(err)
		}

		first := joined.Signer.Expires()
		for hour := range 72 {
			advance(time.Hour)
			if err := l.OfferAdmission(t.Context(), peer.ID); err != nil {
				t.Fatalf("OfferAdmission after %d hours: %v", hour+1, err)
			}
			synctest.Wait()
			if hour < 11 && !joined.Signer.Expires().Equal(first) {
				t.Fatalf("the hub's signer was renewed too early, after %d hours", hour+1)
			}
			if left := joined.Signer.Expires().Sub(id.Now()); left < ca.MaxAbsence {
				t.Fatalf("the hub's signer has only %v left after %d hours", left, hour+1)
			}
			if hour%8 != 7 {
				continue
			}
			request.Renew = pilot
			if pilot, _, err = transport.Join(t.Context(), listener.dial(), transport.Local, request); err != nil {
				t.Fatalf("renew after %d hours: %v", hour+1, err)
			}
			if left := pilot.Expires().Sub(pilot.Now()); left < ca.MaxAbsence {
				t.Fatalf("the pilot's renewed certificate has only %v left after %d hours", left, hour+1)
			}
		}
		if hub.ID() != peer.ID {
			t.Errorf("the hub's ID changed from %v to %v", peer.ID, hub.ID())
		}

		stranger := identity(t, a, wire.RoleHub, "das5")
		wantError(t, l.OfferAdmission(t.Context(), stranger.ID), transport.ErrNoRoute, stranger.ID.Short())
		if err := hub.OfferAdmission(t.Context(), stranger.ID); err == nil {
			t.Error("OfferAdmission to an unconnected node succeeded")
		}
		request.Renew = nil
		_, _, err = transport.Join(t.Context(), listener.dial(), transport.Local, request)
		wantError(t, err, transport.ErrRefused, ca.ErrUsedUpToken.Error())
		hub.Close()
		l.Close()
	})
}

// Admit accepts a renewed identity, but not the identity of another node.
func TestAdmitKeepsIdentity(t *testing.T) {
	t.Parallel()
	a := authority(t)
	first := identity(t, a, wire.RolePilot, "das5")
	n := start(t, transport.Config{Identity: first})
	if err := n.Admit(first, nil); err != nil {
		t.Error(err)
	}
	if err := n.Admit(identity(t, a, wire.RolePilot, "das5"), nil); err == nil {
		t.Error("Admit accepted the identity of another node")
	}
}

// advance lets d pass on the fake clock of a synctest bubble.
func advance(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // no real time passes
}
