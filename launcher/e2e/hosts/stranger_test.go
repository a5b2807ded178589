package hosts_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// unrelatedLogin returns a login to a host that does not belong to any run.
func unrelatedLogin(b *e2e.Bench, h *testbed.Host) *gossh.Client {
	b.T.Helper()
	key, err := os.ReadFile(b.Farm.Key)
	if err != nil {
		b.T.Fatal(err)
	}
	signer, err := gossh.ParsePrivateKey(key)
	if err != nil {
		b.T.Fatal(err)
	}
	raw, err := b.Farm.Dial(b.T.Context(), "tcp", h.Addr+":22")
	if err != nil {
		b.T.Fatal(err)
	}
	conn, chans, reqs, err := gossh.NewClientConn(raw, h.Addr, &gossh.ClientConfig{
		User: h.User, Auth: []gossh.AuthMethod{gossh.PublicKeys(signer)}, HostKeyCallback: gossh.InsecureIgnoreHostKey(),
	})
	if err != nil {
		b.T.Fatal(err)
	}
	client := gossh.NewClient(conn, chans, reqs)
	b.T.Cleanup(func() { client.Close() })
	return client
}

// recorder records the bytes that are written to a connection.
type recorder struct {
	net.Conn
	mu   sync.Mutex
	sent bytes.Buffer
}

func (r *recorder) Write(p []byte) (int, error) {
	r.mu.Lock()
	r.sent.Write(p)
	r.mu.Unlock()
	return r.Conn.Write(p)
}

// wantDisconnected writes to a connection, and waits until the other end closes it.
func wantDisconnected(t *testing.T, c net.Conn, b []byte) {
	t.Helper()
	defer c.Close()
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		c.Write(b) // the other end may close the connection before it has read everything
		io.Copy(io.Discard, c)
	}()
	select {
	case <-gone:
	case <-time.After(40 * time.Second):
		t.Errorf("still connected after writing %d bytes", len(b))
	}
}

// TestStrangers attacks a hub's Unix socket and its TCP port for pilots, as another user of the host
// could. The hub rejects every connection, and the run continues.
func TestStrangers(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	x := b.Start(workload.Job{App: b.Script(e2e.Counting), Workers: 1}, fmt.Sprintf("[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\nslots = 1\n", b.URL(farm.Bastion)), nil)
	x.Running(1)
	log := b.Exec(farm.Bastion, "sh", "-c", "cat /tmp/zorilla-*/s-"+x.Name+"/log-*")
	_, rest, _ := strings.Cut(log, ` address=`)
	address, _, _ := strings.Cut(rest, "\n")
	if host, _, err := net.SplitHostPort(address); err != nil || host != farm.Bastion.InnerAddr {
		t.Fatalf("the hub listens on %q, want a port of %s", address, farm.Bastion.InnerAddr)
	}
	socket := b.Exec(farm.Bastion, "sh", "-c", "ls /tmp/zorilla-*/s-"+x.Name+"/hub.sock")
	login := unrelatedLogin(b, farm.Bastion)
	dial := func(t *testing.T, kind transport.CarrierKind) net.Conn {
		t.Helper()
		network := "tcp"
		address := address
		if kind == transport.Local {
			network = "unix"
			address = socket
		}
		c, err := login.Dial(network, address)
		if err != nil {
			t.Error(err)
			c, _ = net.Pipe()
			c.Close()
		}
		return c
	}
	refused := func(t *testing.T, what string, err error) {
		t.Helper()
		if !errors.Is(err, transport.ErrRefused) && !errors.Is(err, ca.ErrUntrusted) {
			t.Errorf("%s: error %v, want a refusal", what, err)
		}
	}
	pin := pinOf(t, dial(t, transport.TCP))
	other, err := ca.NewAuthority(wire.SessionID(x.Name), 0)
	if err != nil {
		t.Fatal(err)
	}
	secret := make([]byte, 32)
	rand.Read(secret)
	junk := make([]byte, 64<<10)
	rand.Read(junk)

	var wg sync.WaitGroup
	for _, kind := range []transport.CarrierKind{transport.TCP, transport.Local} {
		wg.Go(func() { wantDisconnected(t, dial(t, kind), junk) })
		wg.Go(func() { wantDisconnected(t, dial(t, kind), nil) })
		wg.Go(func() {
			_, _, err := transport.Join(t.Context(), dial(t, kind), kind, ca.JoinRequest{Pin: pin, Token: "guess", Secret: secret})
			refused(t, "a join with a guessed token", err)
		})
		wg.Go(func() {
			_, _, err := transport.Join(t.Context(), dial(t, kind), kind, ca.JoinRequest{Pin: other.Pin(), Token: "guess", Secret: secret})
			refused(t, "a join of another session", err)
		})
		for _, validity := range []time.Duration{time.Hour, 2 * time.Second} {
			wg.Go(func() {
				c := &recorder{Conn: dial(t, kind)}
				refused(t, fmt.Sprintf("a launcher of another CA, valid %v", validity), connectAs(t, c, kind, wire.SessionID(x.Name), validity))
				c.mu.Lock()
				defer c.mu.Unlock()
				wantDisconnected(t, dial(t, kind), c.sent.Bytes()) // replay the same bytes
			})
		}
	}
	for range 100 {
		wg.Go(func() {
			c := dial(t, transport.TCP)
			c.Write(junk[:100])
			c.Close()
		})
	}
	wg.Wait()
	hub := b.Agents(farm.Bastion, x.Name, "hub")
	if len(hub) != 1 {
		t.Fatalf("hubs %q, want one", hub)
	}
	if n, bound := e2e.PeakMemory(b.Exec(farm.Bastion, "cat", "/proc/"+hub[0]+"/status")), int64(64<<20); n == 0 || n > bound {
		t.Errorf("the hub had %d MiB resident, want at most %d", n>>20, bound>>20)
	}
	login.Close()
	x.OutputAfter(1, time.Now(), 10*time.Second)
	b.OpenGates()
	r := x.End(30 * time.Second)
	e2e.WantOK(t, r)
	b.WantCounted(r, 1)
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	b.WantClean(x.Name)
}

// pinOf returns the pin of the session's CA certificate, which a hub presents to any client.
func pinOf(t *testing.T, conn net.Conn) ca.Pin {
	t.Helper()
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	c := tls.Client(conn, &tls.Config{NextProtos: []string{"zorilla-join/1"}, InsecureSkipVerify: true})
	if err := c.HandshakeContext(ctx); err != nil {
		t.Fatal(err)
	}
	certs := c.ConnectionState().PeerCertificates
	return ca.Pin(sha256.Sum256(certs[len(certs)-1].RawSubjectPublicKeyInfo))
}

// connectAs connects as a launcher whose certificate comes from a different CA.
func connectAs(t *testing.T, c net.Conn, kind transport.CarrierKind, session wire.SessionID, validity time.Duration) error {
	t.Helper()
	a, err := ca.NewAuthority(session, validity)
	if err != nil {
		t.Error(err)
		return nil
	}
	identity, err := a.Identity(wire.RoleLauncher, "launcher")
	if err != nil {
		t.Error(err)
		return nil
	}
	if validity < time.Minute {
		<-time.After(time.Until(identity.Expires())) // wait until the certificate has expired
	}
	ep, err := transport.New(transport.Config{Identity: identity})
	if err != nil {
		t.Error(err)
		return nil
	}
	defer ep.Close()
	go func() {
		for range ep.Events() {
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err = ep.Connect(ctx, c, kind, transport.Options{})
	return err
}
