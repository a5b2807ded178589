//go:build unix

package ssh_test

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

// decider is a fake user who answers prompts about host keys in order and records them.
type decider struct {
	answers []string

	mu    sync.Mutex
	asked []string
}

func (d *decider) ask(_ context.Context, site, question string, secret bool) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asked = append(d.asked, question)
	if site != "test" || secret || len(d.answers) == 0 {
		return "", errors.New("unexpected prompt")
	}
	a := d.answers[0]
	d.answers = d.answers[1:]
	return a, nil
}

// unknownServer returns a server whose host key is unknown, a target for it, the user who answers, and the path
// of known_hosts.
func unknownServer(t *testing.T, config string, answers ...string) (*server, gat.Target, *decider, string) {
	t.Helper()
	s, tg := setup(t, "h:2222")
	known := filepath.Join(tg.Home, ".ssh", "known_hosts")
	if err := os.Remove(known); err != nil {
		t.Fatal(err)
	}
	if config != "" {
		configure(t, tg.Home, "%s", config)
	}
	d := &decider{answers: answers}
	tg.Ask = d.ask
	return s, tg, d, known
}

func TestUnknownHostKey(t *testing.T) {
	t.Parallel()
	lines := func(t *testing.T, name string) []string {
		t.Helper()
		data, err := os.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			t.Fatal(err)
		}
		return strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
	}
	t.Run("yes", func(t *testing.T) {
		t.Parallel()
		s, tg, d, known := unknownServer(t, "", "what?", " Yes ")
		login(t, ssh.Backend{}, tg)
		login(t, ssh.Backend{}, tg)
		fingerprint := gossh.FingerprintSHA256(s.hostKeys[0].PublicKey())
		if len(d.asked) != 2 || !strings.Contains(d.asked[0], fingerprint) || !strings.Contains(d.asked[0], "ed25519") || !strings.Contains(d.asked[0], "h:2222") || !strings.Contains(d.asked[1], fingerprint) {
			t.Errorf("asked %q", d.asked)
		}
		if got := lines(t, known); len(got) != 1 || !strings.HasPrefix(got[0], "[h]:2222 ssh-ed25519 ") {
			t.Errorf("known_hosts is %q", got)
		}
		if fi, err := os.Stat(known); err != nil || fi.Mode().Perm() != 0o600 {
			t.Errorf("known_hosts is %v, %v", fi.Mode(), err)
		}
		// From now on, only the accepted key is trusted.
		s.hostKeys = []gossh.Signer{newKey(t, "ed25519")}
		refused(t, ssh.Backend{}, tg, gat.Denied, "known_hosts:1", "ssh-keygen")
		if len(d.asked) != 2 {
			t.Errorf("the user was prompted for a changed key: %q", d.asked)
		}
	})
	t.Run("the fingerprint", func(t *testing.T) {
		t.Parallel()
		s, tg, d, known := unknownServer(t, "HashKnownHosts yes\n")
		if err := os.WriteFile(known, []byte("# no end of the line"), 0o600); err != nil {
			t.Fatal(err)
		}
		d.answers = []string{gossh.FingerprintSHA256(s.hostKeys[0].PublicKey())}
		login(t, ssh.Backend{}, tg)
		if got := lines(t, known); len(got) != 2 || !strings.HasPrefix(got[1], "|1|") {
			t.Errorf("known_hosts is %q", got)
		}
		login(t, ssh.Backend{}, tg)
	})
	t.Run("no", func(t *testing.T) {
		t.Parallel()
		s, tg, d, known := unknownServer(t, "", "no", "yes")
		shared := ssh.NewShared()
		checkMessage(t, "", refused(t, ssh.Backend{Shared: shared}, tg, gat.Denied))
		checkMessage(t, "", refused(t, ssh.Backend{Shared: shared}, tg, gat.Denied)) // there is no second prompt
		if got := lines(t, known); got != nil || len(d.asked) != 1 || len(s.state().offered) > 0 {
			t.Errorf("asked %q, known_hosts is %q", d.asked, got)
		}
		login(t, ssh.Backend{Shared: ssh.NewShared()}, tg)
	})
	t.Run("invalid answers", func(t *testing.T) {
		t.Parallel()
		_, tg, _, _ := unknownServer(t, "", "maybe", "SHA256:x", "y", "yes")
		checkMessage(t, "", refused(t, ssh.Backend{}, tg, gat.Denied))
	})
	t.Run("cannot prompt", func(t *testing.T) {
		t.Parallel()
		_, tg, _, known := unknownServer(t, "")
		refused(t, ssh.Backend{}, tg, gat.Denied, "unexpected prompt", "`ssh -o UserKnownHostsFile=")
		tg.Ask = func(context.Context, string, string, bool) (string, error) {
			return "", &gat.Error{Class: gat.Denied, Err: errors.New("no terminal")}
		}
		checkMessage(t, "", refused(t, ssh.Backend{}, tg, gat.Denied))
		tg.Ask = nil
		refused(t, ssh.Backend{}, tg, gat.Denied, "`ssh -o UserKnownHostsFile="+known+" -p 2222 me@h`")
		tg.URL.RawQuery = "jump=j:22"
		refused(t, ssh.Backend{}, tg, gat.NotFound)
	})
	t.Run("strict", func(t *testing.T) {
		t.Parallel()
		_, tg, d, known := unknownServer(t, "StrictHostKeyChecking yes\n", "yes")
		wantUnknownHost(t, refused(t, ssh.Backend{}, tg, gat.Denied))
		if len(d.asked) > 0 || lines(t, known) != nil {
			t.Errorf("asked %q", d.asked)
		}
	})
	for _, value := range []string{"accept-new", "no"} {
		t.Run("StrictHostKeyChecking "+value, func(t *testing.T) {
			t.Parallel()
			s, tg, d, known := unknownServer(t, "StrictHostKeyChecking "+value+"\nUserKnownHostsFile ~/.ssh/other ~/.ssh/known_hosts\n")
			l := login(t, ssh.Backend{}, tg)
			_, note, _ := strings.Cut(how(t, l), "; ")
			golden.Check(t, "", note)
			if got := lines(t, filepath.Join(tg.Home, ".ssh", "other")); len(got) != 1 || len(d.asked) > 0 || lines(t, known) != nil {
				t.Errorf("asked %q, the file is %q", d.asked, got)
			}
			if got := how(t, login(t, ssh.Backend{}, tg)); strings.Contains(got, note) {
				t.Errorf("How() of the second login = %q, want no note about a new key", got)
			}
			s.hostKeys = []gossh.Signer{newKey(t, "ed25519")}
			refused(t, ssh.Backend{}, tg, gat.Denied, "other:1", "ssh-keygen")
		})
	}
	t.Run("with an alias", func(t *testing.T) {
		t.Parallel()
		_, tg, d, known := unknownServer(t, "HostKeyAlias the-cluster\n", "yes")
		login(t, ssh.Backend{}, tg)
		if got := lines(t, known); len(got) != 1 || !strings.HasPrefix(got[0], "the-cluster ssh-ed25519") || len(d.asked) != 1 {
			t.Errorf("known_hosts is %q", got)
		}
		login(t, ssh.Backend{}, tg)
	})
	t.Run("concurrent logins", func(t *testing.T) {
		t.Parallel()
		_, tg, d, known := unknownServer(t, "", "yes", "yes", "yes")
		waits := make(chan struct{}, 8)
		ask := tg.Ask
		tg.Ask = func(ctx context.Context, site, question string, secret bool) (string, error) {
			for range 3 { // wait until the other three logins are waiting for this prompt
				select {
				case <-waits:
				case <-time.After(20 * time.Second):
					return "", errors.New("the other logins are not waiting")
				}
			}
			return ask(ctx, site, question, secret)
		}
		tg.Pause = func(_ context.Context, wait func()) {
			waits <- struct{}{}
			wait()
		}
		shared := ssh.NewShared()
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				l, err := ssh.Backend{Agent: "none", Shared: shared}.Open(t.Context(), tg)
				if err != nil {
					t.Error(err)
					return
				}
				l.Close()
			})
		}
		wg.Wait()
		if got := lines(t, known); len(got) != 1 || len(d.asked) != 1 {
			t.Errorf("asked %q, known_hosts is %q", d.asked, got)
		}
	})
	t.Run("server disconnects during the prompt", func(t *testing.T) {
		t.Parallel()
		_, tg, d, _ := unknownServer(t, "", "yes")
		var conn net.Conn
		dial := tg.Dial
		ask := tg.Ask
		tg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := dial(ctx, network, addr)
			conn = c
			return c, err
		}
		tg.Ask = func(ctx context.Context, site, question string, secret bool) (string, error) {
			conn.Close()
			return ask(ctx, site, question, secret)
		}
		refused(t, ssh.Backend{}, tg, gat.Transient)
		login(t, ssh.Backend{}, tg) // the answer was saved
		if len(d.asked) != 1 {
			t.Errorf("asked %q", d.asked)
		}
	})
	t.Run("caller cancels during the prompt", func(t *testing.T) {
		t.Parallel()
		_, tg, _, known := unknownServer(t, "")
		ctx, cancel := context.WithCancel(t.Context())
		tg.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
			cancel()
			<-ctx.Done()
			return "", &gat.Error{Class: gat.Denied, Err: ctx.Err()}
		}
		if l, err := (ssh.Backend{Agent: "none"}).Open(ctx, tg); err == nil {
			l.Close()
			t.Error("the login succeeded")
		} else if !errors.Is(err, context.Canceled) || gat.ClassOf(err) == gat.Denied {
			t.Errorf("%v: %v", gat.ClassOf(err), err)
		}
		if got := lines(t, known); got != nil {
			t.Errorf("known_hosts is %q", got)
		}
	})
	t.Run("no writable known_hosts", func(t *testing.T) {
		t.Parallel()
		_, tg, d, _ := unknownServer(t, "UserKnownHostsFile ~/.ssh/dir/file\n", "yes", "yes")
		if err := os.WriteFile(filepath.Join(tg.Home, ".ssh", "dir"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		// known_hosts cannot be read either, because a file is in the place of its directory.
		refused(t, ssh.Backend{}, tg, gat.Denied, ".ssh/dir/file")
		configure(t, tg.Home, "UserKnownHostsFile /dev/null\n")
		shared := ssh.NewShared()
		login(t, ssh.Backend{Shared: shared}, tg)
		login(t, ssh.Backend{Shared: shared}, tg)
		if len(d.asked) != 1 {
			t.Errorf("asked %q", d.asked)
		}
	})
}

// hostCert returns a host certificate for key, signed by ca. If change is not nil, it modifies the
// certificate before signing.
func hostCert(t *testing.T, key, ca gossh.Signer, change func(*gossh.Certificate)) gossh.Signer {
	t.Helper()
	cert := &gossh.Certificate{Key: key.PublicKey(), CertType: gossh.HostCert, ValidPrincipals: []string{"h"}, ValidBefore: gossh.CertTimeInfinity}
	if change != nil {
		change(cert)
	}

	// SignCert refuses a certificate without principals. A preset signature key makes the signature invalid.
	if cert.SignatureKey == nil {
		cert.SignatureKey = ca.PublicKey()
	}
	unsigned := cert.Marshal()
	signature, err := ca.Sign(rand.Reader, unsigned[:len(unsigned)-4])
	if err != nil {
		t.Fatal(err)
	}
	cert.Signature = signature

	s, err := gossh.NewCertSigner(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestHostCertificates(t *testing.T) {
	t.Parallel()
	ca := newKey(t, "ed25519")
	other := newKey(t, "ed25519")
	key := newKey(t, "ed25519")
	authority := "@cert-authority " + knownhosts.Line([]string{"h", "*.grid"}, ca.PublicKey())
	now := time.Now().Unix()
	type certCase struct {
		by      gossh.Signer // nil means ca
		change  func(*gossh.Certificate)
		plain   bool // the server presents no certificate
		lines   []string
		wantErr []string // substrings of the error; nil if the login succeeds
	}
	cases := map[string]certCase{
		"good":                {},
		"forged":              {by: other, change: func(c *gossh.Certificate) { c.SignatureKey = ca.PublicKey() }, wantErr: []string{"signature"}},
		"critical option":     {change: func(c *gossh.Certificate) { c.CriticalOptions = map[string]string{"x": ""} }, wantErr: []string{"critical option"}},
		"unknown authority":   {by: other, wantErr: []string{gossh.FingerprintSHA256(other.PublicKey()), gossh.FingerprintSHA256(ca.PublicKey()), "known_hosts:1"}},
		"expired":             {change: func(c *gossh.Certificate) { c.ValidBefore = uint64(now - 3600) }, wantErr: []string{"cert has expired"}},
		"not yet valid":       {change: func(c *gossh.Certificate) { c.ValidAfter = uint64(now + 3600) }, wantErr: []string{"not yet valid"}},
		"wrong principal":     {change: func(c *gossh.Certificate) { c.ValidPrincipals = []string{"h.grid", "g"} }, wantErr: []string{"h.grid, g", "HostKeyAlias"}},
		"user certificate":    {change: func(c *gossh.Certificate) { c.CertType = gossh.UserCert }, wantErr: []string{"h:22"}},
		"revoked authority":   {lines: []string{"@revoked " + knownhosts.Line([]string{"*"}, ca.PublicKey())}, wantErr: []string{"known_hosts:2"}},
		"revoked key":         {lines: []string{"@revoked " + knownhosts.Line([]string{"*"}, key.PublicKey())}, wantErr: []string{"known_hosts:2"}},
		"bad, but known key":  {change: func(c *gossh.Certificate) { c.ValidBefore = uint64(now - 3600) }, lines: []string{knownhosts.Line([]string{"h"}, key.PublicKey())}},
		"none":                {plain: true, wantErr: []string{"h:22"}},
		"none, but known key": {plain: true, lines: []string{knownhosts.Line([]string{"h"}, key.PublicKey())}},
	}

	// A certificate without principals is valid for any host, but all other checks apply.
	for name, c := range maps.Clone(cases) {
		change := c.change
		c.change = func(cert *gossh.Certificate) {
			cert.ValidPrincipals = nil
			if change != nil {
				change(cert)
			}
		}
		cases[name+", for any host"] = c
	}

	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, tg := setup(t, "h")
			if err := os.Remove(filepath.Join(tg.Home, ".ssh", "known_hosts")); err != nil {
				t.Fatal(err)
			}
			by := ca
			if c.by != nil {
				by = c.by
			}
			s.hostKeys = []gossh.Signer{key}
			if !c.plain {
				s.hostKeys = append(s.hostKeys, hostCert(t, key, by, c.change))
			}
			for _, l := range append([]string{authority}, c.lines...) {
				addLine(t, tg.Home, l)
			}
			if c.wantErr == nil {
				login(t, ssh.Backend{}, tg)
				return
			}
			checkMessage(t, "", refused(t, ssh.Backend{}, tg, gat.Denied, c.wantErr...))
			if n := len(s.state().offered); n > 0 {
				t.Errorf("%d keys were offered to an untrusted host", n)
			}
		})
	}
}

// A host with an invalid certificate is treated like an unknown host, so the user decides.
func TestInvalidHostCertificatePrompts(t *testing.T) {
	t.Parallel()
	ca := newKey(t, "ed25519")
	key := newKey(t, "ed25519")
	for _, c := range []struct {
		name, config string
		change       func(*gossh.Certificate)
		by           gossh.Signer
		answers      []string
		asked        string // a substring of the prompt
		wantErr      string
	}{
		{"expired", "", func(c *gossh.Certificate) { c.ValidBefore = 1 }, ca, []string{"yes"}, "expired", ""},
		{"expired with accept-new", "StrictHostKeyChecking accept-new\n", func(c *gossh.Certificate) { c.ValidBefore = 1 }, ca, nil, "", "expired"},
		{"unknown authority", "", nil, newKey(t, "ed25519"), []string{"yes"}, "h:2222", ""},
		{"unknown authority with accept-new", "StrictHostKeyChecking accept-new\n", nil, newKey(t, "ed25519"), nil, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s, tg, d, _ := unknownServer(t, c.config, c.answers...)
			s.hostKeys = []gossh.Signer{key, hostCert(t, key, c.by, c.change)}
			addLine(t, tg.Home, "@cert-authority "+knownhosts.Line([]string{"*"}, ca.PublicKey()))
			if c.wantErr != "" {
				refused(t, ssh.Backend{}, tg, gat.Denied, c.wantErr)
				return
			}
			login(t, ssh.Backend{}, tg)
			login(t, ssh.Backend{}, tg)
			if len(d.asked) != len(c.answers) || (len(d.asked) > 0 && !(strings.Contains(d.asked[0], c.asked) && strings.Contains(d.asked[0], gossh.FingerprintSHA256(key.PublicKey())))) {
				t.Errorf("asked %q", d.asked)
			}
			s.hostKeys = []gossh.Signer{newKey(t, "ed25519")}
			refused(t, ssh.Backend{}, tg, gat.Denied, "known_hosts:2", "ssh-keygen")
		})
	}
}

// userCert writes a certificate for pub to home/.ssh, and returns its fingerprint.
func userCert(t *testing.T, home, name string, pub gossh.PublicKey, ca gossh.Signer, kind uint32, user string) string {
	t.Helper()
	cert := &gossh.Certificate{Key: pub, CertType: kind, ValidPrincipals: []string{user}, ValidBefore: gossh.CertTimeInfinity}
	if err := cert.SignCert(rand.Reader, ca); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(home, ".ssh", name), gossh.MarshalAuthorizedKey(cert), 0o644); err != nil {
		t.Fatal(err)
	}
	return gossh.FingerprintSHA256(cert)
}

func TestUserCertificates(t *testing.T) {
	t.Parallel()
	ca := newKey(t, "ed25519")
	// The server accepts only certificates from its authority.
	certified := func(user string, key gossh.PublicKey) bool {
		checker := gossh.CertChecker{IsUserAuthority: func(k gossh.PublicKey) bool { return string(k.Marshal()) == string(ca.PublicKey().Marshal()) }}
		cert, ok := key.(*gossh.Certificate)
		return ok && checker.IsUserAuthority(cert.SignatureKey) && checker.CheckCert(user, cert) == nil
	}
	for _, kind := range []string{"ed25519", "ecdsa", "rsa"} {
		t.Run("next to the key, "+kind, func(t *testing.T) {
			t.Parallel()
			s, tg := setup(t, "h")
			s.accept(certified)
			raw := newRawKey(t, kind)
			writeKey(t, tg.Home, "id_"+kind, raw, "")
			refused(t, ssh.Backend{}, tg, gat.Denied, "~/.ssh/id_"+kind)
			userCert(t, tg.Home, "id_"+kind+"-cert.pub", signerOf(t, raw).PublicKey(), ca, gossh.UserCert, "me")
			l := login(t, ssh.Backend{}, tg)
			if got := how(t, l); !strings.Contains(got, "~/.ssh/id_"+kind+"-cert.pub") {
				t.Errorf("How() = %q, want the certificate", got)
			}
		})
	}
	t.Run("expired", func(t *testing.T) {
		t.Parallel()
		s, tg := setup(t, "h")
		s.accept(certified)
		raw := newRawKey(t, "ed25519")
		writeKey(t, tg.Home, "id_ed25519", raw, "")
		cert := hostCert(t, signerOf(t, raw), ca, func(c *gossh.Certificate) {
			c.CertType = gossh.UserCert
			c.ValidBefore = 1
		})
		if err := os.WriteFile(filepath.Join(tg.Home, ".ssh", "id_ed25519-cert.pub"), gossh.MarshalAuthorizedKey(cert.PublicKey()), 0o644); err != nil {
			t.Fatal(err)
		}

		if err := refused(t, ssh.Backend{}, tg, gat.Denied, "id_ed25519-cert.pub"); strings.Contains(err.Error(), "authorized_keys") {
			t.Errorf("got %v, want a hint about the certificate", err)
		}
	})
	t.Run("encrypted key", func(t *testing.T) {
		t.Parallel()
		s, tg := setup(t, "h")
		s.accept(certified)
		raw := newRawKey(t, "ed25519")
		writeKey(t, tg.Home, "id_ed25519", raw, "pw")
		userCert(t, tg.Home, "id_ed25519-cert.pub", signerOf(t, raw).PublicKey(), ca, gossh.UserCert, "me")
		q := &questions{answers: []string{"pw"}}
		tg.Ask = q.ask
		login(t, ssh.Backend{}, tg)
		if len(q.asked) != 1 {
			t.Errorf("asked %q", q.asked)
		}
	})
	t.Run("configured, key in the agent", func(t *testing.T) {
		t.Parallel()
		s, tg := setup(t, "h")
		raw := newRawKey(t, "ed25519")
		ring := agent.NewKeyring()
		if err := ring.Add(agent.AddedKey{PrivateKey: raw}); err != nil {
			t.Fatal(err)
		}
		path := serveAgent(t, func(c net.Conn) { agent.ServeAgent(ring, c); c.Close() })
		fingerprint := userCert(t, tg.Home, "mine.pub", signerOf(t, raw).PublicKey(), ca, gossh.UserCert, "me")
		configure(t, tg.Home, "CertificateFile ~/.ssh/mine.pub\n")
		s.accept(certified)
		login(t, ssh.Backend{Agent: path}, tg)
		if got := s.state().offered; got[0] != fingerprint {
			t.Errorf("offered %q, want the certificate %s first", got, fingerprint)
		}
	})
	t.Run("not usable", func(t *testing.T) {
		t.Parallel()
		s, tg := setup(t, "h")
		s.accept(certified)
		userCert(t, tg.Home, "orphan.pub", newKey(t, "ed25519").PublicKey(), ca, gossh.UserCert, "me")
		userCert(t, tg.Home, "host.pub", newKey(t, "ed25519").PublicKey(), ca, gossh.HostCert, "me")
		configure(t, tg.Home, "CertificateFile ~/.ssh/orphan.pub\nCertificateFile ~/.ssh/host.pub\nCertificateFile ~/.ssh/missing.pub\n")
		checkMessage(t, "", refused(t, ssh.Backend{}, tg, gat.Denied))
	})
}

// An encrypted key is unlocked once for all sites of a session, even if they log in concurrently.
func TestPassphraseShared(t *testing.T) {
	t.Parallel()
	_, tg := setup(t, "h")
	if err := os.Remove(filepath.Join(tg.Home, ".ssh", "id_ed25519")); err != nil {
		t.Fatal(err)
	}
	lockKey(t, tg.Home, "open sesame", true)
	waits := make(chan struct{}, 8)
	var mu sync.Mutex
	asked := 0
	tg.Ask = func(context.Context, string, string, bool) (string, error) {
		mu.Lock()
		asked++
		mu.Unlock()
		for range 3 {
			select {
			case <-waits:
			case <-time.After(20 * time.Second):
				return "", errors.New("the other logins are not waiting")
			}
		}
		return "open sesame", nil
	}
	tg.Pause = func(_ context.Context, wait func()) {
		waits <- struct{}{}
		wait()
	}
	b := ssh.Backend{Agent: "none", Shared: ssh.NewShared()}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			l, err := b.Open(t.Context(), tg)
			if err != nil {
				t.Error(err)
				return
			}
			l.Close()
		})
	}
	wg.Wait()
	login(t, b, tg)
	if asked != 1 {
		t.Errorf("prompted %d times, want 1", asked)
	}

	// The key remains unlocked even if the server disconnects during the prompt.
	b.Shared = ssh.NewShared()
	var conn net.Conn
	tg2 := tg
	tg2.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := tg.Dial(ctx, network, addr)
		conn = c
		return c, err
	}
	tg2.Ask = func(context.Context, string, string, bool) (string, error) {
		conn.Close()
		return "open sesame", nil
	}
	refused(t, b, tg2, gat.Transient)
	tg2.Ask = nil
	login(t, b, tg2)

	// Cancelling a login that waits for a prompt does not affect the login that shows the prompt.
	b.Shared = ssh.NewShared()
	asking := make(chan struct{})
	answer := make(chan struct{})
	tg.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
		close(asking)
		select {
		case <-answer:
			return "open sesame", nil
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
	tg.Pause = nil
	wg.Go(func() {
		l, err := b.Open(t.Context(), tg)
		if err != nil {
			t.Error(err)
			return
		}
		l.Close()
	})
	<-asking
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if l, err := b.Open(ctx, tg); err == nil {
		l.Close()
		t.Error("a login succeeded although the key is locked")
	} else if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the cancelled login returned %v, want context.DeadlineExceeded", err)
	}
	close(answer)
	wg.Wait()
}
