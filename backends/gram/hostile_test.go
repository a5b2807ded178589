package gram_test

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/gram"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/gat"
)

// These tests use fake servers, because a real gatekeeper cannot be made to misbehave in these ways.

// serve starts a TLS server with the given identity, and routes the site's connections to address there.
func (s *site) serve(address string, as gatekeeper.Identity, handle func(net.Conn)) {
	config := &tls.Config{ClientAuth: tls.RequireAnyClientCert, Certificates: []tls.Certificate{{Certificate: [][]byte{as.Cert.Raw}, PrivateKey: as.Key}}}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", config)
	s.check(err)
	var wg sync.WaitGroup
	s.Cleanup(func() {
		listener.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			wg.Go(func() {
				defer conn.Close()
				handle(conn)
				io.Copy(io.Discard, conn)
			})
		}
	})
	next := s.Dial
	s.Dial = func(ctx context.Context, network, to string) (net.Conn, error) {
		switch {
		case to == address:
			return new(net.Dialer).DialContext(ctx, network, listener.Addr().String())
		case next == nil:
			return nil, &net.DNSError{Name: to, Err: "no such host"}
		}
		return next(ctx, network, to)
	}
}

func response(fields string) string {
	body := "protocol-version: 2\r\n" + fields + "\r\n\x00"
	return fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

// answering returns a site whose gatekeeper sends the same response to every submission.
func answering(t *testing.T, answer string) *site {
	s := newSite(t, "grid", "fork")
	s.useProxy(time.Hour)
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, s.user.Key)
	s.check(err)
	s.serve("grid:2119", s.ca.Issue(t, "host/grid"), func(c net.Conn) {
		flag := []byte{0}
		c.Write(flag)
		if c.Read(flag); flag[0] == 'D' {
			c.Write(append(request[:len(request):len(request)], answer...))
		} else {
			io.WriteString(c, response(""))
		}
	})
	return s
}

func TestGatekeeperHangs(t *testing.T) {
	s := newSite(t, "grid", "fork")
	s.useProxy(time.Hour)
	s.serve("grid:2119", s.ca.Issue(t, "host/grid"), func(c net.Conn) { c.Write([]byte{0}) })
	s.backend = gram.NewWith(s.env, time.Now, 200*time.Millisecond)
	s.wantIs(s.refused(gat.Transient, "200ms"), gram.ErrTimeout)
}

func TestGatekeeperSendsGarbage(t *testing.T) {
	for name, c := range map[string]struct {
		answer string
		want   error
	}{
		"no HTTP":      {"\x1b[2Jwelcome", gram.ErrNotGRAM},
		"no status":    {response("\x1b[2J"), gram.ErrNotGRAM},
		"no contact":   {response("status: 110"), gram.ErrNotGRAM},
		"bad contact":  {response("status: 110\r\njob-manager-url: file:///etc/passwd"), gram.ErrNotGRAM},
		"endless head": {"HTTP/1.1 200 OK\r\n" + strings.Repeat("x", 1<<20), gram.ErrResponseLost},
		"endless body": {response(strings.Repeat("x", 1<<20)), gram.ErrResponseLost},
		"redirect":     {"HTTP/1.1 307 Go\r\nLocation: https://elsewhere/\r\n\r\n", gram.Code(47)},
		"unknown code": {response("status: 999\r\ngt3-failure-message: \x1b[2J"), gram.Code(999)},
	} {
		t.Run(name, func(t *testing.T) {
			s := answering(t, c.answer)
			ids, err := s.open().Submit(t.Context(), script("true"))
			s.wantIs(err, c.want)
			if text := fmt.Sprint(err); len(ids) > 0 || len(text) > 500 || strings.Contains(text, "\x1b") {
				t.Errorf("got the jobs %q and the error %.600q; want no jobs and a short, printable error", ids, text)
			}
		})
	}
}

// contact is a response whose job contact has a host name that resolves only inside the site.
const contact = "status: 110\r\njob-manager-url: https://inner:4000/1/2/"

func TestContactOfAnotherIdentity(t *testing.T) {
	for _, name := range []string{"Mallory", "host/grid"} {
		s := answering(t, response(contact))
		s.serve("grid:4000", s.ca.Issue(t, name), func(c net.Conn) {
			if n, _ := c.Read(make([]byte, 1)); n > 0 {
				t.Errorf("the server with the identity %s received a request", name)
			}
		})
		_, err := s.open().Submit(t.Context(), script("true"))
		checkMessage(t, name, err)
	}
}

func TestContactUnreachable(t *testing.T) {
	s := answering(t, response(contact))
	_, err := s.open().Submit(t.Context(), script("true"))
	s.wantError(err, "inner:4000", "GLOBUS_TCP_PORT_RANGE")
}

// A job may run even if its commit gets no reply, so Submit must return its ID.
func TestUnansweredCommitReturnsJob(t *testing.T) {
	s := answering(t, response(contact))
	s.serve("grid:4000", s.user, func(c net.Conn) {
		http.ReadRequest(bufio.NewReader(c))
		c.Close()
	})
	s.submit(s.open(), script("true"))
}

func TestConnectionLimit(t *testing.T) {
	s := answering(t, response("status: 3"))
	most := s.countConnections()
	l := s.open()
	var wg sync.WaitGroup
	for range 12 {
		wg.Go(func() { l.Submit(t.Context(), script("true")) })
	}
	if wg.Wait(); *most > 4 {
		t.Errorf("%d concurrent connections, want at most 4", *most)
	}
}
