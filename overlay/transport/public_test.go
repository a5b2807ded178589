package transport_test

import (
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A public hub accepts a pilot of another site if the launcher admits it. It accepts no credentials that a
// site can issue itself.
func TestPublicHub(t *testing.T) {
	t.Parallel()
	w := newNetwork(t, transport.Config{}, transport.Config{}, nil)
	dial := listen(t, w.hub, transport.Public)
	other, err := signerOf(t, w.launcherSigner, w.authority, "das6")
	if err != nil {
		t.Fatal(err)
	}
	addToken(t, other, ca.Token{Name: "das6", Role: wire.RolePilot, Site: "das6"})
	addToken(t, w.launcherSigner, ca.Token{Name: "das6", Role: wire.RolePilot, Site: "das6"})
	join := func(token string, byLauncher bool) (*ca.Identity, error) {
		id, _, err := transport.Join(t.Context(), dial(), transport.TCP,
			ca.JoinRequest{Pin: w.authority.Pin(), Token: token, Secret: secret, ByLauncher: byLauncher})
		return id, err
	}

	// A token of the hub's own site is not valid on the public address.
	if _, err := join("pilot", false); err == nil {
		t.Error("the hub's signer admitted a node on the public address")
	}
	_, err = join("pilot", true)
	wantError(t, err, ca.ErrRefused, ca.ErrUnknownToken.Error())

	// Neither is a certificate from the signer of another site.
	ours, theirs := net.Pipe()
	go other.ServeJoin(t.Context(), theirs)
	id, _, err := ca.Join(t.Context(), ours, ca.JoinRequest{Pin: w.authority.Pin(), Token: "das6", Secret: secret})
	if err != nil {
		t.Fatal(err)
	}
	made := start(t, transport.Config{Identity: id})
	if _, err := made.Connect(t.Context(), dial(), transport.TCP, transport.Options{}); err == nil {
		t.Error("the public hub accepted a pilot that another site's hub admitted")
	}
	w.hub.log.wait(t, ca.ErrUntrusted.Error())
	w.hub.log.wait(t, id.ID.Short())

	id, err = join("das6", true)
	if err != nil {
		t.Fatal(err)
	}
	if id.Role != wire.RolePilot || id.Site != "das6" {
		t.Fatalf("joined as %s of %s, want pilot of das6", id.Role, id.Site)
	}
	p := start(t, transport.Config{Identity: id, Handlers: handle(wire.StreamFetch, echo)})
	connect(t, p, dial(), transport.TCP, transport.Options{})
	p.SetDefaultRoute(w.hub.ID())
	s := open(t, w.launcher, p.ID(), wire.StreamFetch)
	if _, err := s.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	report(t, s.CloseWrite())
	if b, err := io.ReadAll(s); string(b) != "hello" || err != nil {
		t.Errorf("got %q, %v", b, err)
	}
	_, err = join("das6", true)
	wantError(t, err, ca.ErrRefused, ca.ErrUsedUpToken.Error())
}

// signerOf admits a hub of the given site, and returns the hub's signer.
func signerOf(t *testing.T, by *ca.Signer, a *ca.Authority, site string) (*ca.Signer, error) {
	addToken(t, by, ca.Token{Name: "hub", Role: wire.RoleHub, Site: site})
	ours, theirs := net.Pipe()
	go by.ServeJoin(t.Context(), theirs)
	_, s, err := ca.Join(t.Context(), ours, ca.JoinRequest{Pin: a.Pin(), Token: "hub", Secret: secret, WantSigner: true})
	return s, err
}

// A pilot can join and connect while clients with the same address fill a public hub with connections that
// never finish their setup.
func TestPublicHubCrowded(t *testing.T) {
	t.Parallel()
	for name, begin := range map[string]func(net.Conn){
		"silent":                func(net.Conn) {},
		"truncated TLS hello":   func(c net.Conn) { _, _ = c.Write([]byte{22, 3, 1}) },
		"truncated lane ticket": func(c net.Conn) { _, _ = c.Write([]byte("Z")) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			crowded(t, 200, begin)
		})
	}
	t.Run("stalled joins", func(t *testing.T) {
		t.Parallel()
		crowded(t, 20, func(c net.Conn) {
			config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{ca.LauncherProtocol}}
			_ = tls.Client(writeOnlyConn{c}, config).Handshake() // fails after sending the hello
		})
	})
}

// A writeOnlyConn is a connection whose reads return io.EOF.
type writeOnlyConn struct{ net.Conn }

func (writeOnlyConn) Read([]byte) (int, error) { return 0, io.EOF }

func crowded(t *testing.T, strangers int, begin func(net.Conn)) {
	w := newNetwork(t, transport.Config{}, transport.Config{}, nil)
	dial := listen(t, w.hub, transport.Public)
	addToken(t, w.launcherSigner, ca.Token{Name: "das6", Role: wire.RolePilot, Site: "das6"})
	for range strangers {
		c := dial()
		defer c.Close()
		begin(c)
	}
	id, _, err := transport.Join(t.Context(), dial(), transport.TCP,
		ca.JoinRequest{Pin: w.authority.Pin(), Token: "das6", Secret: secret, ByLauncher: true})
	if err != nil {
		t.Fatal(err)
	}
	connect(t, start(t, transport.Config{Identity: id}), dial(), transport.TCP, transport.Options{})
}
