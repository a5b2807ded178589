//go:build unix

package ssh_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

func TestCheck(t *testing.T) {
	t.Parallel()
	for text, valid := range map[string]bool{
		"ssh://host":                                 true,
		"ssh://me@host:2222/":                        true,
		"ssh://me@[2001:db8::1]:22":                  true,
		"ssh://me@host?jump=you@bastion:2200,second": true,
		"ssh://host?jump=you@[2001:db8::1]:2200":     true,
		"ssh://host?identity=/k&jump=b":              true,
		"ssh://host?identity=~/.ssh/k":               true,
		"http://host":                                false,
		"ssh:host":                                   false,
		"ssh://":                                     false,
		"ssh://me@:22":                               false,
		"ssh://@host":                                false,
		"ssh://me:secret@host":                       false,
		"ssh://host:":                                false,
		"ssh://host:0":                               false,
		"ssh://host:70000":                           false,
		"ssh://host/path":                            false,
		"ssh://host#x":                               false,
		"ssh://host?colour=red":                      false,
		"ssh://host?jump=a&jump=b":                   false,
		"ssh://host?jump=":                           false,
		"ssh://host?jump=a,,b":                       false,
		"ssh://host?jump=@a":                         false,
		"ssh://host?jump=a:":                         false,
		"ssh://host?jump=[::1":                       false,
		"ssh://host?jump=[::1]x":                     false,
		"ssh://host?jump=a:b":                        false,
		"ssh://host?jump=a,a,a,a,a,a,a,a,a":          false,
		"ssh://host?identity=key":                    false,
		"ssh://ho!st":                                false,
		"ssh://-oProxyCommand=x":                     false,
		"ssh://me%3Brm@host":                         false,
		"ssh://host?identity=/a%zz":                  false,
	} {
		u, err := url.Parse(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		err = ssh.Backend{}.Check(u)
		switch {
		case valid && err != nil:
			t.Errorf("%s: %v", text, err)
		case valid:
		case gat.ClassOf(err) != gat.Invalid:
			t.Errorf("%s: got %v, want an error of class Invalid", text, err)
		case strings.Contains(err.Error(), "secret"):
			t.Errorf("%s: the error shows the password: %v", text, err)
		default:
			checkMessage(t, text, err)
		}
	}
	if err := (ssh.Backend{}).Check(nil); err == nil {
		t.Error("Check(nil) returned no error")
	}
}

func TestKnownHosts(t *testing.T) {
	t.Parallel()
	ed := newKey(t, "ed25519")
	ec := newKey(t, "ecdsa")
	rs := newKey(t, "rsa")
	other := newKey(t, "ed25519")
	all := []gossh.Signer{rs, ec, ed}
	line := func(host string, k gossh.Signer) string { return knownhosts.Line([]string{host}, k.PublicKey()) }
	for name, c := range map[string]struct {
		at      string
		keys    []gossh.Signer
		lines   []string
		alg     string   // the expected host key algorithm
		wantErr []string // substrings of the error; nil if the login succeeds
	}{
		"plain":                    {at: "h", keys: all, lines: []string{line("h", ed)}, alg: gossh.KeyAlgoED25519},
		"only rsa":                 {at: "h", keys: all, lines: []string{line("h", rs)}, alg: gossh.KeyAlgoRSASHA512},
		"only ecdsa":               {at: "h", keys: all, lines: []string{line("h", ec)}, alg: gossh.KeyAlgoECDSA256},
		"upper case":               {at: "H.Example", keys: all, lines: []string{line("h.example", ec)}, alg: gossh.KeyAlgoECDSA256},
		"port":                     {at: "h:2222", keys: all, lines: []string{line("[h]:2222", ec), line("h", other)}, alg: gossh.KeyAlgoECDSA256},
		"hashed":                   {at: "h", keys: all, lines: []string{line(knownhosts.HashHostname("h"), rs)}, alg: gossh.KeyAlgoRSASHA512},
		"hashed port":              {at: "h:2222", keys: all, lines: []string{line(knownhosts.HashHostname("[h]:2222"), rs)}, alg: gossh.KeyAlgoRSASHA512},
		"pattern":                  {at: "n3.grid", keys: all, lines: []string{line("*.grid,!n4.grid", ec)}, alg: gossh.KeyAlgoECDSA256},
		"bad lines":                {at: "h", keys: all, lines: []string{"rubbish", "h ssh-ed25519 AAAA", "|1|x h ssh-ed25519 x", "", "# x", "h ssh-new AAAACHNzaC1uZXc=", line("h", ec)}, alg: gossh.KeyAlgoECDSA256},
		"two keys for one host":    {at: "h", keys: []gossh.Signer{ed}, lines: []string{line("h", other), line("h", ed)}, alg: gossh.KeyAlgoED25519},
		"unknown":                  {at: "h", keys: all, wantErr: []string{gossh.FingerprintSHA256(ed.PublicKey()), "ssh -o UserKnownHostsFile=", " me@h`"}},
		"unknown port":             {at: "h:2222", keys: all, lines: []string{line("h", other)}, wantErr: []string{"-p 2222 me@h`"}},
		"changed":                  {at: "h", keys: all, lines: []string{"# one", line("h", other)}, wantErr: []string{gossh.FingerprintSHA256(ed.PublicKey()), gossh.FingerprintSHA256(other.PublicKey()), "known_hosts:2", "ssh-keygen -f ", " -R h`"}},
		"changed port":             {at: "h:2222", keys: all, lines: []string{line("[h]:2222", other)}, wantErr: []string{"-R '[h]:2222'"}},
		"key type removed":         {at: "h", keys: []gossh.Signer{rs}, lines: []string{line("h", ed)}, wantErr: []string{gossh.FingerprintSHA256(rs.PublicKey())}},
		"revoked":                  {at: "h", keys: []gossh.Signer{ed}, lines: []string{line("h", ed), "@revoked " + line("*", ed)}, wantErr: []string{"known_hosts:2"}},
		"entry without the port":   {at: "h:2222", keys: all, lines: []string{line("h", ec)}, alg: gossh.KeyAlgoECDSA256},
		"entry with the port wins": {at: "h:2222", keys: all, lines: []string{line("h", ec), line("[h]:2222", other)}, wantErr: []string{"-R '[h]:2222'"}},
		"excluded host":            {at: "n4.grid", keys: all, lines: []string{line("*.grid,!n4.grid", ec)}, wantErr: []string{"n4.grid"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &server{name: strings.ToLower(c.at), hostKeys: c.keys}
			home := newHome(t)
			writeKey(t, home, "id_ed25519", newRawKey(t, "ed25519"), "")
			for _, l := range c.lines {
				addLine(t, home, l)
			}
			before, _ := os.ReadFile(filepath.Join(home, ".ssh", "known_hosts"))
			tg := target(t, "ssh://me@"+c.at, home, s)
			if c.wantErr != nil {
				checkMessage(t, "", refused(t, ssh.Backend{}, tg, gat.Denied, c.wantErr...))
				if n := len(s.state().offered); n > 0 {
					t.Errorf("%d keys were offered to an untrusted host", n)
				}
			} else {
				login(t, ssh.Backend{}, tg)
				if s.state().hostAlg != c.alg {
					t.Errorf("host key algorithm %s, want %s", s.state().hostAlg, c.alg)
				}
			}
			if after, _ := os.ReadFile(filepath.Join(home, ".ssh", "known_hosts")); string(after) != string(before) {
				t.Error("known_hosts was changed")
			}
		})
	}
}

func TestHostCertificate(t *testing.T) {
	t.Parallel()
	s, tg := setup(t, "h")
	ca := newKey(t, "ed25519")
	cert := &gossh.Certificate{
		Key: s.hostKeys[0].PublicKey(), CertType: gossh.HostCert, ValidPrincipals: []string{"h"}, ValidBefore: gossh.CertTimeInfinity,
	}
	if err := cert.SignCert(rand.Reader, ca); err != nil {
		t.Fatal(err)
	}
	withCert, err := gossh.NewCertSigner(cert, s.hostKeys[0])
	if err != nil {
		t.Fatal(err)
	}
	s.hostKeys = append(s.hostKeys, withCert)
	if err := os.Remove(filepath.Join(tg.Home, ".ssh", "known_hosts")); err != nil {
		t.Fatal(err)
	}
	addLine(t, tg.Home, "@cert-authority "+knownhosts.Line([]string{"h"}, ca.PublicKey()))
	login(t, ssh.Backend{}, tg)
	if s.state().hostAlg != gossh.CertAlgoED25519v01 {
		t.Errorf("host key algorithm %s", s.state().hostAlg)
	}
}

// serveAgent calls handle for each connection to a new agent socket, and returns the socket's path.
func serveAgent(t *testing.T, handle func(net.Conn)) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "agent") //nolint:usetesting // t.TempDir is too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "s")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ln.Close()
		os.RemoveAll(dir)
	})
	go func() { // exits when the listener is closed
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go handle(c)
		}
	}()
	return path
}

func TestKeyOrder(t *testing.T) {
	t.Parallel()
	s, tg := setup(t, "h")
	both := newRawKey(t, "ed25519")
	held := newRawKey(t, "rsa")
	ring := agent.NewKeyring()
	for _, k := range []any{held, both} {
		if err := ring.Add(agent.AddedKey{PrivateKey: k}); err != nil {
			t.Fatal(err)
		}
	}
	path := serveAgent(t, func(c net.Conn) { agent.ServeAgent(ring, c); c.Close() })
	// The agent's keys are offered first. Among them, keys that also have a file come first.
	want := []string{gossh.FingerprintSHA256(signerOf(t, both).PublicKey()), gossh.FingerprintSHA256(signerOf(t, held).PublicKey())}
	writeKey(t, tg.Home, "id_ed25519", both, "") // offered only once
	want = append(want, writeKey(t, tg.Home, "id_rsa", newRawKey(t, "rsa"), ""))
	want = append(want, writeKey(t, tg.Home, "id_ecdsa", newRawKey(t, "ecdsa"), ""))

	s.accept(noKey)
	err := refused(t, ssh.Backend{Agent: path}, tg, gat.Denied, want...)
	checkMessage(t, "", err)
	if diff := cmp.Diff(want, s.state().offered); diff != "" {
		t.Errorf("keys offered (-want +got):\n%s\n%v", diff, err)
	}

	// Each of the keys is sufficient, including the agent's RSA key, which signs with SHA-2.
	for _, fp := range want {
		s.accept(func(user string, k gossh.PublicKey) bool { return user == "me" && gossh.FingerprintSHA256(k) == fp })
		login(t, ssh.Backend{Agent: path}, tg)
	}

	// An identity in the URL is the only key that is offered. The agent may hold that key.
	s.accept(nil)
	tg.URL.RawQuery = "identity=~/.ssh/id_ecdsa"
	login(t, ssh.Backend{Agent: path}, tg)
	tg.URL.RawQuery = "identity=" + filepath.Join(tg.Home, ".ssh", "id_ed25519")
	login(t, ssh.Backend{Agent: path}, tg)
	for _, fp := range s.state().offered {
		if fp != want[0] && fp != want[3] {
			t.Errorf("the key %s was offered although the URL names another key", fp)
		}
	}
	tg.URL.RawQuery = "identity=/no/such/key"
	refused(t, ssh.Backend{Agent: path}, tg, gat.Denied, "/no/such/key")
}

func TestAgentStalls(t *testing.T) {
	t.Parallel()
	_, tg := setup(t, "h")
	stop := make(chan struct{})
	defer close(stop)
	path := serveAgent(t, func(c net.Conn) { <-stop; c.Close() })
	login(t, ssh.Backend{Agent: path}, tg) // uses the key file
	login(t, ssh.Backend{Agent: filepath.Join(tg.Home, "no-such-agent")}, tg)
}

// questions is a fake user who answers secret prompts in order and records them.
type questions struct {
	answers []string
	asked   []string
}

func (q *questions) ask(_ context.Context, site, question string, secret bool) (string, error) {
	q.asked = append(q.asked, question)
	if site != "test" || !secret {
		return "", errors.New("unexpected prompt")
	}
	if len(q.answers) == 0 {
		return "", errors.New("no terminal")
	}
	a := q.answers[0]
	q.answers = q.answers[1:]
	return a, nil
}

func writePEM(t testing.TB, path string, block *pem.Block) {
	t.Helper()
	if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
		t.Fatal(err)
	}
}

// lockKey writes a key that is encrypted with passphrase. It uses the old PEM format, which is quick to
// decrypt. If withPub is set, it also writes the .pub file.
func lockKey(t testing.TB, home, passphrase string, withPub bool) (fingerprint string) {
	t.Helper()
	raw := newRawKey(t, "ecdsa").(*ecdsa.PrivateKey)
	der, err := x509.MarshalECPrivateKey(raw)
	if err != nil {
		t.Fatal(err)
	}
	//nolint:staticcheck // people have such keys
	block, err := x509.EncryptPEMBlock(rand.Reader, "EC PRIVATE KEY", der, []byte(passphrase), x509.PEMCipherAES128)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(home, ".ssh", "id_ecdsa")
	writePEM(t, path, block)
	pub := signerOf(t, raw).PublicKey()
	if withPub {
		if err := os.WriteFile(path+".pub", gossh.MarshalAuthorizedKey(pub), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return gossh.FingerprintSHA256(pub)
}

func TestKeychainHint(t *testing.T) {
	golden.Check(t, "", ssh.UnlockHint("darwin", "~/.ssh/id_ecdsa"))
}

func TestPassphrase(t *testing.T) {
	t.Parallel()
	lock := func(t *testing.T, withPub bool, answers ...string) (*server, gat.Target, *questions, string) {
		t.Parallel()
		s, tg := setup(t, "h")
		if err := os.Remove(filepath.Join(tg.Home, ".ssh", "id_ed25519")); err != nil {
			t.Fatal(err)
		}
		q := &questions{answers: answers}
		tg.Ask = q.ask
		return s, tg, q, lockKey(t, tg.Home, "open sesame", withPub)
	}
	t.Run("once for all logins", func(t *testing.T) {
		s, tg, q, fp := lock(t, true, "wrong", "open sesame")
		inner := &server{name: "inner", hostKeys: s.hostKeys}
		addKnownHosts(t, tg.Home, inner)
		s.routes = map[string]*server{"inner:22": inner}
		l := login(t, ssh.Backend{}, tg)
		in, err := l.(gat.Inward).Inner(t.Context(), "inner", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		golden.Check(t, "", strings.Join(q.asked, "\n"))
		if got := inner.state().offered; len(got) == 0 || got[0] != fp {
			t.Errorf("the inner host was offered %q", got)
		}
	})
	t.Run("wrong three times", func(t *testing.T) {
		_, tg, q, _ := lock(t, true, "a", "b", "c", "open sesame")
		checkMessage(t, "", refused(t, ssh.Backend{}, tg, gat.Denied))
		if len(q.asked) != 3 {
			t.Errorf("asked %q", q.asked)
		}
	})
	t.Run("another key works", func(t *testing.T) {
		_, tg, q, _ := lock(t, true)
		writeKey(t, tg.Home, "id_ed25519", newRawKey(t, "ed25519"), "")
		login(t, ssh.Backend{}, tg)
		if len(q.asked) != 1 {
			t.Errorf("asked %q", q.asked)
		}
	})
	t.Run("key not accepted by the server", func(t *testing.T) {
		s, tg, q, fp := lock(t, true, "open sesame")
		s.accept(noKey)
		refused(t, ssh.Backend{}, tg, gat.Denied, fp)
		if len(q.asked) != 0 {
			t.Errorf("got the prompts %q for a key that the server does not accept", q.asked)
		}
	})
	t.Run("no public key file", func(t *testing.T) {
		s, tg, q, fp := lock(t, false, "open sesame")
		s.accept(noKey)
		refused(t, ssh.Backend{}, tg, gat.Denied, fp)
		if len(q.asked) != 1 {
			t.Errorf("asked %q", q.asked)
		}
	})
	t.Run("no prompt function", func(t *testing.T) {
		_, tg, _, _ := lock(t, true)
		tg.Ask = nil
		checkMessage(t, "", refused(t, ssh.Backend{}, tg, gat.Denied, "ssh-add ~/.ssh/id_ecdsa"))
	})
	t.Run("new format", func(t *testing.T) {
		// The file contains the public key unencrypted, so the key is offered before any prompt.
		s, tg, q, _ := lock(t, true)
		fp := writeKey(t, tg.Home, "id_ecdsa", newRawKey(t, "ed25519"), "pw")
		s.accept(noKey)
		refused(t, ssh.Backend{}, tg, gat.Denied, fp)
		if len(q.asked) != 0 {
			t.Errorf("asked %q", q.asked)
		}
		s.accept(nil)
		q.answers = []string{"pw"}
		login(t, ssh.Backend{}, tg)
	})
}

// Time spent at a prompt counts against no timeout except the deadline of the caller's context.
func TestSlowUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, tg := setup(t, "h")
		if err := os.Remove(filepath.Join(tg.Home, ".ssh", "id_ed25519")); err != nil {
			t.Fatal(err)
		}
		lockKey(t, tg.Home, "pw", true)
		tg.Ask = func(context.Context, string, string, bool) (string, error) {
			advance(100 * time.Second)
			return "pw", nil
		}
		l := login(t, ssh.Backend{}, tg)
		l.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
		defer cancel()
		tg.Ask = func(ctx context.Context, _ string, _ string, _ bool) (string, error) {
			<-ctx.Done()
			return "", ctx.Err()
		}
		if _, err := (ssh.Backend{Agent: "none"}).Open(ctx, tg); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want context.DeadlineExceeded", err)
		}
	})
}

func TestUnreachable(t *testing.T) {
	t.Parallel()
	_, tg := setup(t, "h")
	op := func(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }
	for name, c := range map[string]struct {
		err   error
		class gat.Class
	}{
		"no name":  {op(&net.DNSError{Err: "no such host", Name: "h", IsNotFound: true}), gat.NotFound},
		"no dns":   {op(&net.DNSError{Err: "i/o timeout", Name: "h", IsTimeout: true}), gat.Transient},
		"refused":  {op(os.NewSyscallError("connect", syscall.ECONNREFUSED)), gat.Transient},
		"no route": {op(os.NewSyscallError("connect", syscall.EHOSTUNREACH)), gat.Transient},
		"timeout":  {op(os.ErrDeadlineExceeded), gat.Transient},
	} {
		tg.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, c.err }
		err := refused(t, ssh.Backend{}, tg, c.class)
		checkMessage(t, name, err)
		if !errors.Is(err, c.err) {
			t.Errorf("%s: the error does not wrap the dial error: %v", name, err)
		}
	}
}

// TestHandshakeFailures checks the errors for a peer that is not a working SSH server.
func TestHandshakeFailures(t *testing.T) {
	for name, c := range map[string]struct {
		greet func(net.Conn)
		class gat.Class
		cause error // nil if the error has no sentinel
		after time.Duration
	}{
		"silent": {func(net.Conn) {}, gat.Transient, ssh.ErrTimeout, 10 * time.Second},
		"web": {func(c net.Conn) {
			io.WriteString(c, "HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n")
			c.Close()
		}, gat.Transient, ssh.ErrClosedInHandshake, 0},
		"long line": {func(c net.Conn) { io.WriteString(c, strings.Repeat("x", 9000)) }, gat.Permanent, nil, 0},
		"never ends": {func(c net.Conn) {
			for {
				if _, err := io.WriteString(c, "welcome to this fine host\r\n"); err != nil {
					return
				}
				advance(time.Second)
			}
		}, gat.Transient, ssh.ErrTimeout, 10 * time.Second},
		"then garbage": {func(c net.Conn) { io.WriteString(c, "SSH-2.0-x\r\n"+strings.Repeat("garbage ", 9000)) }, gat.Permanent, nil, 0},
		"then silent":  {func(c net.Conn) { io.WriteString(c, "SSH-2.0-x\r\n") }, gat.Transient, ssh.ErrTimeout, 10 * time.Second},
		"closes":       {func(c net.Conn) { c.Close() }, gat.Transient, ssh.ErrClosedInHandshake, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var wg sync.WaitGroup // the goroutines exit when the connection is closed
				_, tg := setup(t, "h")
				tg.Dial = func(context.Context, string, string) (net.Conn, error) {
					a, b := memPipe()
					wg.Go(func() { io.Copy(io.Discard, b) })
					wg.Go(func() { c.greet(b) })
					return a, nil
				}
				began := time.Now()
				err := refused(t, ssh.Backend{}, tg, c.class)
				if c.cause != nil {
					wantIs(t, err, c.cause)
				} else {
					checkMessage(t, "", err)
				}
				if d := time.Since(began); d != c.after {
					t.Errorf("took %v, want %v", d, c.after)
				}
				wg.Wait()
			})
		})
	}
}

// stallable is a connection whose reads can be made to block until it is closed.
type stallable struct {
	net.Conn
	stalled atomic.Bool
	release chan struct{}
}

func (s *stallable) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if s.stalled.Load() {
		<-s.release
		return 0, io.EOF
	}
	return n, err
}

func (s *stallable) Close() error {
	err := s.Conn.Close()
	select {
	case <-s.release:
	default:
		close(s.release)
	}
	return err
}

func TestKeepAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, tg := setup(t, "h")
		dial := tg.Dial
		var conn *stallable
		tg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := dial(ctx, network, addr)
			conn = &stallable{Conn: c, release: make(chan struct{})}
			return conn, err
		}
		l := login(t, ssh.Backend{}, tg)
		defer l.Close()
		advance(10 * time.Minute) // the login is idle, but the server answers keepalives
		select {
		case <-l.Done():
			t.Fatalf("an idle login failed: %v", l.Err())
		default:
		}
		began := time.Now()
		conn.stalled.Store(true)
		<-l.Done()
		if d := time.Since(began); d < 45*time.Second || d > 75*time.Second {
			t.Errorf("a stalled connection was detected after %v, want 45 to 75 s", d)
		}
		const silence = "45s" // three keepalive intervals
		if err := l.Err(); gat.ClassOf(err) != gat.Transient || !strings.Contains(err.Error(), silence) {
			t.Errorf("Err() = %v, want an error of class Transient that contains %s", err, silence)
		}
		if _, err := l.Status(t.Context(), "1.1.a"); err == nil || !strings.Contains(err.Error(), silence) {
			t.Errorf("Status on a failed login returned %v, want the login's error", err)
		}
	})
}

func TestJump(t *testing.T) {
	t.Parallel()
	last, tg := setup(t, "last.inner:2222")
	mid := &server{name: "mid", hostKeys: []gossh.Signer{newKey(t, "ecdsa")}, routes: map[string]*server{"last.inner:2222": last}}
	first := &server{name: "first", hostKeys: []gossh.Signer{newKey(t, "rsa")}, routes: map[string]*server{"mid:22": mid}}
	addKnownHosts(t, tg.Home, first, mid)
	tg = target(t, "ssh://me@last.inner:2222?jump=you@first,mid", tg.Home, first)
	l := login(t, ssh.Backend{}, tg)
	if out, _, _ := gattest.Output(t, l, "echo", "hello"); out != "hello\n" {
		t.Errorf("output %q", out)
	}
	for _, s := range []*server{first, mid, last} {
		if st := s.state(); st.conns != 1 || (st.user == "you") != (s == first) {
			t.Errorf("%d connections to %s as %q", st.conns, s.name, st.user)
		}
	}
	l.Close()

	tg.URL.RawQuery = "jump=first,nowhere"
	refused(t, ssh.Backend{}, tg, gat.NotFound, "nowhere", "first")
	first.routes = nil
	tg.URL.RawQuery = "jump=first,mid"
	if err := refused(t, ssh.Backend{}, tg, gat.Denied, "AllowTcpForwarding"); !errors.Is(err, gat.ErrForwarding) {
		t.Errorf("got %v, want ErrForwarding", err)
	}
}

func TestInner(t *testing.T) {
	t.Parallel()
	_, tg := setup(t, "h")
	inner := &server{name: "inner", hostKeys: []gossh.Signer{newKey(t, "ed25519")}}
	l := login(t, ssh.Backend{}, tg).(gat.Inward)
	if _, err := l.Inner(t.Context(), "inner", nil); !errors.Is(err, gat.ErrForwarding) || gat.ClassOf(err) != gat.Denied {
		t.Errorf("a host that forbids forwarding: %v", err)
	}
	// If the caller dials the connection, the host key is still looked up under the inner host's name.
	dial := func(_ context.Context, _, addr string) (net.Conn, error) { return inner.connect(), nil }
	if _, err := l.Inner(t.Context(), "inner", dial); !ssh.IsUnknownHost(err) || !strings.Contains(err.Error(), "inner:22") {
		t.Errorf("an unknown inner host: %v", err)
	}
	addKnownHosts(t, tg.Home, inner)
	l = login(t, ssh.Backend{}, tg).(gat.Inward)
	in, err := l.Inner(t.Context(), "inner", dial)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if user := inner.state().user; user != "me" {
		t.Errorf("logged in as %q", user)
	}
	if out, _, _ := gattest.Output(t, in, "echo", "deep"); out != "deep\n" {
		t.Errorf("output %q", out)
	}
	if _, err := l.Inner(t.Context(), "bad host", nil); gat.ClassOf(err) != gat.Invalid {
		t.Errorf("an invalid host name: %v", err)
	}
}

// advance advances the fake clock of a synctest bubble by d.
func advance(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // no real time passes
}
