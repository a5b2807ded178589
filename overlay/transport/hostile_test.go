package transport_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"io"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/yamux"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// unverified lists the errors that a hub may log if a peer does not trust it: the peer's TLS alert, or the
// closed connection if the hub notices that first.
const unverified = "bad certificate|connection reset|broken pipe|closed pipe|EOF"

// A hub closes connections that violate the protocol, logs each problem once, and continues to work.
func TestHostileConnections(t *testing.T) {
	var other *ca.Authority // the CA of another session; each bubble needs its own
	junk := make([]byte, 64<<10)
	rand.Read(junk)
	junk[0] = 1

	// sendRaw writes b and waits until the hub has closed the connection.
	sendRaw := func(t *testing.T, c net.Conn, b []byte) {
		t.Helper()
		_ = c.SetDeadline(time.Now().Add(testTimeout))
		_, _ = c.Write(b)
		if _, err := io.Copy(io.Discard, c); err != nil && strings.Contains(err.Error(), "timeout") {
			t.Error("the hub did not close the connection")
		}
		c.Close()
	}
	for _, test := range []struct {
		name string
		text string // text that the hub must log once; "|" separates alternatives
		kind transport.CarrierKind
		do   func(t *testing.T, c net.Conn)
	}{
		{"garbage to tcp", transport.ErrNotTLS.Error(), transport.TCP, func(t *testing.T, c net.Conn) { sendRaw(t, c, junk) }},
		{"http", transport.ErrNotTLS.Error(), transport.TCP, func(t *testing.T, c net.Conn) { sendRaw(t, c, []byte("GET / HTTP/1.0\r\n\r\n")) }},
		{"silence", "i/o timeout", transport.TCP, func(t *testing.T, c net.Conn) { sendRaw(t, c, nil) }},
		{"truncated TLS hello", "i/o timeout", transport.TCP, func(t *testing.T, c net.Conn) { sendRaw(t, c, []byte{22, 3, 1, 2, 0, 1, 0, 1, 0xfc}) }},
		{"client of another session", unverified, transport.TCP, func(t *testing.T, c net.Conn) {
			n := start(t, transport.Config{Identity: identity(t, other, wire.RoleLauncher, "das5")})
			_, err := n.Connect(t.Context(), c, transport.TCP, transport.Options{})
			wantError(t, err, ca.ErrUntrusted, "unknown authority")
		}},
		{"garbage to the socket", "", transport.Local, func(t *testing.T, c net.Conn) { sendRaw(t, c, junk) }},
		{"garbage for a first frame", transport.ErrFirstFrame.Error(), transport.Local, func(t *testing.T, c net.Conn) {
			st := rawStream(t, c)
			_, _ = st.Write(junk)
			_, _ = io.Copy(io.Discard, st)
		}},
		{"oversized first frame", transport.ErrFirstFrame.Error(), transport.Local, func(t *testing.T, c net.Conn) {
			st := rawStream(t, c)
			_, _ = st.Write(binary.BigEndian.AppendUint32(nil, 1<<31))
			_, _ = io.Copy(io.Discard, st)
		}},
		{"no first frame", transport.ErrFirstFrame.Error(), transport.Local, func(t *testing.T, c net.Conn) {
			_, _ = io.Copy(io.Discard, rawStream(t, c))
		}},
		{"wrong first message", transport.ErrFirstFrame.Error(), transport.Local, func(t *testing.T, c net.Conn) {
			st := rawStream(t, c)
			_ = wire.WriteFrame(st, &wire.Accepted{})
			_, _ = io.Copy(io.Discard, st)
		}},
		{"stream before the link", transport.ErrUnauthenticated.Error(), transport.Local, func(t *testing.T, c net.Conn) {
			st := rawStream(t, c)
			_ = wire.WriteFrame(st, &wire.Open{Dst: wire.NodeID{1}, Src: wire.NodeID{2}, Stream: wire.StreamFetch, Hops: 3})
			m, err := wire.ReadFrame(st, 0)
			if got, ok := m.(*wire.Accepted); !ok || got.Error == "" {
				t.Errorf("got %v, %v; want a refusal", m, err)
			}
		}},
		{"garbage instead of the link's TLS", transport.ErrHandshake.Error(), transport.Local, func(t *testing.T, c net.Conn) {
			st := rawStream(t, c)
			_ = wire.WriteFrame(st, &wire.Open{Stream: wire.StreamLink, Hops: 3})
			if m, err := wire.ReadFrame(st, 0); err != nil {
				t.Errorf("got %v, %v; want an answer", m, err)
			}
			_, _ = st.Write(junk)
			_, _ = io.Copy(io.Discard, st)
		}},
		{"another session's link", unverified, transport.Local, func(t *testing.T, c net.Conn) {
			n := start(t, transport.Config{Identity: identity(t, other, wire.RoleLauncher, "home")})
			_, err := n.Connect(t.Context(), c, transport.Local, transport.Options{})
			wantError(t, err, ca.ErrUntrusted, "")
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a := authority(t)
				other = authority(t)
				hub := start(t, transport.Config{Identity: identity(t, a, wire.RoleHub, "das5")})
				dial := listenInMemory(t, hub, test.kind)
				test.do(t, dial())
				test.do(t, dial())
				good := start(t, transport.Config{Identity: identity(t, a, wire.RolePilot, "das5")})
				connect(t, good, dial(), test.kind, transport.Options{})
				if test.text == "" {
					return
				}
				texts := strings.Split(test.text, "|")
				hub.log.wait(t, texts...)
				for _, text := range texts {
					if n := strings.Count(hub.log.String(), text); n > 1 {
						t.Errorf("the hub logged %q %d times, want once:\n%s", text, n, hub.log)
					}
				}
			})
		})
	}
}

// A hub rejects certificates that have a single defect.
func TestForgedCertificates(t *testing.T) {
	t.Parallel()
	a := authority(t)
	other := authority(t)
	hub := start(t, transport.Config{Identity: identity(t, a, wire.RoleHub, "das5")})
	dial := listen(t, hub, transport.TCP)
	ca := parseAuthority(t, a)
	foreign := parseAuthority(t, other)
	site := ca.issue(t, func(c *x509.Certificate, _ wire.NodeID) {
		c.IsCA = true
		c.MaxPathLenZero = true
		c.KeyUsage = x509.KeyUsageCertSign
		c.PermittedURIDomains = []string{"das5.abcdefgh"}
	})
	uris := func(c *x509.Certificate, host, id, role string) {
		for _, s := range []string{"zorilla://" + host + "/node/" + id, "zorilla://" + host + "/role/" + role} {
			u, err := url.Parse(s)
			if err != nil {
				t.Fatal(err)
			}
			c.URIs = append(c.URIs, u)
		}
	}
	for _, test := range []struct {
		name string
		by   *issuer
		leaf func(c *x509.Certificate, id wire.NodeID)
		ok   bool
	}{
		{"good", ca, func(c *x509.Certificate, id wire.NodeID) { uris(c, "das5.abcdefgh", id.String(), "launcher") }, true},
		{"valid, issued by a hub", site, func(c *x509.Certificate, id wire.NodeID) { uris(c, "das5.abcdefgh", id.String(), "pilot") }, true},
		{"another CA of the same name", foreign, func(c *x509.Certificate, id wire.NodeID) { uris(c, "das5.abcdefgh", id.String(), "pilot") }, false},
		{"expired", ca, func(c *x509.Certificate, id wire.NodeID) {
			uris(c, "das5.abcdefgh", id.String(), "pilot")
			c.NotAfter = time.Now().Add(-time.Minute)
		}, false},
		{"another node's name", ca, func(c *x509.Certificate, id wire.NodeID) {
			uris(c, "das5.abcdefgh", wire.NodeID{1}.String(), "pilot")
		}, false},
		{"another session's name", ca, func(c *x509.Certificate, id wire.NodeID) { uris(c, "das5.hgfedcba", id.String(), "pilot") }, false},
		{"unknown role", ca, func(c *x509.Certificate, id wire.NodeID) { uris(c, "das5.abcdefgh", id.String(), "god") }, false},
		{"no names", ca, func(*x509.Certificate, wire.NodeID) {}, false},
		{"CA certificate", ca, func(c *x509.Certificate, id wire.NodeID) {
			uris(c, "das5.abcdefgh", id.String(), "pilot")
			c.IsCA = true
		}, false},
		{"another site, issued by a hub", site, func(c *x509.Certificate, id wire.NodeID) { uris(c, "lab.abcdefgh", id.String(), "pilot") }, false},
		{"subdomain of the hub's site", site, func(c *x509.Certificate, id wire.NodeID) { uris(c, "x.das5.abcdefgh", id.String(), "pilot") }, false},
		{"launcher, issued by a hub", site, func(c *x509.Certificate, id wire.NodeID) { uris(c, "das5.abcdefgh", id.String(), "launcher") }, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			leaf := test.by.issue(t, test.leaf)
			chain := [][]byte{leaf.cert.Raw, test.by.cert.Raw}
			for range 2 {
				if err := pingWithChain(t, dial(), chain, leaf.key); (err == nil) != test.ok {
					t.Errorf("got error %v, want success = %v", err, test.ok)
				}
			}
		})
	}
	good := start(t, transport.Config{Identity: identity(t, a, wire.RolePilot, "das5")})
	connect(t, good, dial(), transport.TCP, transport.Options{})
	hub.log.wait(t, "certificate has expired")
	logged := make(map[string]int)
	for line := range strings.Lines(hub.log.String()) {
		if _, why, ok := strings.Cut(line, "level=WARN"); ok {
			logged[why]++
		}
	}
	for why, n := range logged {
		if n > 1 {
			t.Errorf("logged %d times, want once: %s", n, why)
		}
	}
	// A message that includes the current time would differ each second, and so be logged again.
	if n := strings.Count(hub.log.String(), "certificate has expired"); n != 1 || strings.Contains(hub.log.String(), "current time") {
		t.Errorf("the expired certificate was logged %d times, want once and without the current time:\n%s", n, hub.log)
	}
}

// pingWithChain connects with the given client certificates and pings the server. It returns nil if the
// server accepts them.
func pingWithChain(t *testing.T, conn net.Conn, chain [][]byte, key ed25519.PrivateKey) error {
	t.Helper()
	c := tls.Client(conn, &tls.Config{
		InsecureSkipVerify: true, NextProtos: []string{"zorilla/1"},
		Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: key}},
	})
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(testTimeout))
	if err := c.Handshake(); err != nil {
		return err
	}
	config := yamux.DefaultConfig()
	config.LogOutput = io.Discard
	s, err := yamux.Client(c, config)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	_, err = s.Ping()
	return err
}

// issuer is a certificate and its key.
type issuer struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

func parseAuthority(t *testing.T, a *ca.Authority) *issuer {
	t.Helper()
	b, err := a.MarshalPEM()
	if err != nil {
		t.Fatal(err)
	}
	block, rest := pem.Decode(b)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	block, _ = pem.Decode(rest)
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return &issuer{cert, key.(ed25519.PrivateKey)}
}

func (i *issuer) issue(t *testing.T, change func(c *x509.Certificate, id wire.NodeID)) *issuer {
	t.Helper()
	pub, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(pub)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
	}
	change(c, wire.NodeIDOf(spki))
	der, err := x509.CreateCertificate(rand.Reader, c, i.cert, pub, i.key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &issuer{cert, key}
}

// rawStream opens a yamux stream on a local carrier, without sending a first frame.
func rawStream(t *testing.T, c net.Conn) net.Conn {
	t.Helper()
	config := yamux.DefaultConfig()
	config.LogOutput = io.Discard
	s, err := yamux.Client(c, config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	st, err := s.OpenStream()
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// A hub does not relay a stream that names the hub as its source. The next node would trust that stream
// without TLS.
func TestForgedSource(t *testing.T) {
	t.Parallel()
	w := newNetwork(t, transport.Config{}, transport.Config{}, nil)
	victim := w.pilot(t, transport.Config{Handlers: handle(wire.StreamFetch, echo)})
	// A node opens a stream to the victim through the hub, and claims to be the hub.
	id, _, err := transport.Join(t.Context(), w.dialTCP(), transport.TCP,
		ca.JoinRequest{Pin: w.authority.Pin(), Token: "pilot", Secret: secret})
	if err != nil {
		t.Fatal(err)
	}
	forger := start(t, transport.Config{Identity: id})
	conn := w.dialLocal()
	tap := &tapConn{Conn: conn}
	connect(t, forger, tap, transport.Local, transport.Options{})
	forger.SetDefaultRoute(w.hub.ID())
	me := id.ID
	hub := w.hub.ID()
	tap.rewrite(me[:], hub[:])
	_, err = forger.OpenStream(t.Context(), victim.ID(), wire.StreamFetch)
	wantError(t, err, transport.ErrRefused, transport.ErrBadSource.Error())
}

// A tapConn replaces bytes in all writes that follow a call of rewrite.
type tapConn struct {
	net.Conn
	edit atomic.Pointer[edit]
}

// An edit is a byte sequence and its replacement.
type edit struct{ from, to []byte }

func (c *tapConn) rewrite(from, to []byte) { c.edit.Store(&edit{from, to}) }

func (c *tapConn) Write(p []byte) (int, error) {
	if e := c.edit.Load(); e != nil {
		p = bytes.ReplaceAll(p, e.from, e.to)
	}
	return c.Conn.Write(p)
}
