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

// These tests need servers that misbehave as no real one can be told to.

// serve answers connections to an address under an identity.
func (s *site) serve(address string, as gatekeeper.Identity, talk func(net.Conn)) {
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
				talk(conn)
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

// answering returns a site whose gatekeeper gives one answer to all submissions.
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
	s.refused(gat.Transient, "no answer within 200ms")
}

func TestGatekeeperSendsGarbage(t *testing.T) {
	for name, c := range map[string]struct{ answer, says string }{
		"no HTTP":      {"\x1b[2Jwelcome", "not GRAM"},
		"no status":    {response("\x1b[2J"), "not GRAM"},
		"no contact":   {response("status: 110"), "job contact"},
		"bad contact":  {response("status: 110\r\njob-manager-url: file:///etc/passwd"), "job contact"},
		"endless head": {"HTTP/1.1 200 OK\r\n" + strings.Repeat("x", 1<<20), "lost"},
		"endless body": {response(strings.Repeat("x", 1<<20)), "lost"},
		"redirect":     {"HTTP/1.1 307 Go\r\nLocation: https://elsewhere/\r\n\r\n", "HTTP status 307"},
		"unknown code": {response("status: 999\r\ngt3-failure-message: \x1b[2J"), "GRAM error 999"},
	} {
		t.Run(name, func(t *testing.T) {
			s := answering(t, c.answer)
			ids, err := s.open().Submit(t.Context(), script("true"))
			s.wantError(err, c.says)
			if text := fmt.Sprint(err); len(ids) > 0 || len(text) > 500 || strings.Contains(text, "\x1b") {
				t.Errorf("got %q and the error %.600q", ids, text)
			}
		})
	}
}

// contact names the gatekeeper's host as only its own site does.
const contact = "status: 110\r\njob-manager-url: https://inner:4000/1/2/"

func TestContactOfAnotherIdentity(t *testing.T) {
	for _, name := range []string{"Mallory", "host/grid"} {
		s := answering(t, response(contact))
		s.serve("grid:4000", s.ca.Issue(t, name), func(c net.Conn) {
			if n, _ := c.Read(make([]byte, 1)); n > 0 {
				t.Errorf("%s got a request", name)
			}
		})
		_, err := s.open().Submit(t.Context(), script("true"))
		s.wantError(err, name, "not for you")
	}
}

func TestContactUnreachable(t *testing.T) {
	s := answering(t, response(contact))
	_, err := s.open().Submit(t.Context(), script("true"))
	s.wantError(err, "inner:4000", "firewalls")
}

// A job whose commit is never answered may run, so the caller must get it.
func TestCommitUnanswered(t *testing.T) {
	s := answering(t, response(contact))
	s.serve("grid:4000", s.user, func(c net.Conn) {
		http.ReadRequest(bufio.NewReader(c))
		c.Close()
	})
	s.submit(s.open(), script("true"))
}

func TestFewConnections(t *testing.T) {
	s := answering(t, response("status: 3"))
	most := s.countConnections()
	l := s.open()
	var wg sync.WaitGroup
	for range 12 {
		wg.Go(func() { l.Submit(t.Context(), script("true")) })
	}
	if wg.Wait(); *most > 4 {
		t.Errorf("%d connections at a time, want at most 4", *most)
	}
}
