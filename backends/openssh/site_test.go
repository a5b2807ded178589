//go:build linux

package openssh_test

import (
	"context"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/openssh"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// site returns a site with the given URLs, in order, and with both the ssh and the openssh backend.
func site(t *testing.T, f *testbed.Farm, b openssh.Backend, home string, urls ...string) *gat.Site {
	t.Helper()
	cfg := gat.SiteConfig{Name: "x", Backends: []gat.Backend{ssh.Backend{Agent: "none"}, b}, Dial: f.Dial, Home: home,
		Retries: -1, PollEvery: 10 * time.Millisecond}
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		cfg.URLs = append(cfg.URLs, u)
	}
	s, err := gat.NewSite(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// hostname runs hostname at the site and returns its output.
func hostname(t *testing.T, s *gat.Site) string {
	t.Helper()
	p, err := s.Run(t.Context(), gat.Command{Argv: []string{"hostname"}})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	out, err := io.ReadAll(p.Stdout())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Wait(); err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// If one of the two ssh backends cannot reach the host, the site uses the other one. This holds for either
// order of the URLs and for every operation.
func TestFallbackBetweenBackends(t *testing.T) {
	t.Parallel()
	f := testbed.Shared(t)
	old := openssh.Backend{Program: script(t, "echo OpenSSH_5.3p1 >&2")}
	config, path := master(t, f, "mine", f.Bastion)
	key, err := os.ReadFile(f.Key)
	if err != nil {
		t.Fatal(err)
	}
	plain := "ssh://" + f.Bastion.User + "@" + f.Bastion.Addr

	t.Run("only openssh works", func(t *testing.T) {
		// There is no key, but the user has an open master.
		s := site(t, f, client(t, f), isolatedHome(t, f, config), plain, "openssh://mine")
		if got := hostname(t, s); got != f.Bastion.Name || s.Via() != "openssh://mine" {
			t.Errorf("logged in to %q through %s", got, s.Via())
		}
		dir := f.Bastion.TempDir(t)
		if err := s.Put(t.Context(), dir+"/file", 0o600, strings.NewReader("data")); err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		if err := s.Get(t.Context(), dir+"/file", &got, -1); err != nil || got.String() != "data" {
			t.Errorf("%q, %v", got.String(), err)
		}
	})
	t.Run("only ssh works", func(t *testing.T) {
		home := isolatedHome(t, f)
		if err := os.WriteFile(filepath.Join(home, ".ssh", "id_ed25519"), key, 0o600); err != nil {
			t.Fatal(err)
		}
		s := site(t, f, old, home, "openssh://mine", plain)
		if got := hostname(t, s); got != f.Bastion.Name || s.Via() != plain {
			t.Errorf("logged in to %q through %s", got, s.Via())
		}
	})
	t.Run("neither", func(t *testing.T) {
		s := site(t, f, old, isolatedHome(t, f), plain, "openssh://mine")
		_, err := s.Run(t.Context(), gat.Command{Argv: []string{"hostname"}})
		for _, want := range []string{plain, "id_ed25519", "openssh://mine", "OpenSSH 5.3"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got error %v, want one that contains %q", err, want)
			}
		}
	})
	t.Run("the master exits", func(t *testing.T) {
		home := isolatedHome(t, f, config)
		if err := os.WriteFile(filepath.Join(home, ".ssh", "id_ed25519"), key, 0o600); err != nil {
			t.Fatal(err)
		}
		s := site(t, f, client(t, f), home, "openssh://mine", plain)
		ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}})
		if err != nil || s.Via() != "openssh://mine" {
			t.Fatalf("Submit through %[2]s: %[1]v", err, s.Via())
		}
		broken := s.Broken()
		if err := endMaster(f, path); err != nil {
			t.Fatal(err)
		}
		select {
		case <-broken:
		case <-time.After(waitTimeout):
			t.Fatal("the site did not detect that the connection was closed")
		}
		// The user's master is not replaced silently. The other backend takes over, and can cancel the
		// job.
		if got := hostname(t, s); got != f.Bastion.Name || s.Via() != plain {
			t.Errorf("logged in to %q through %s", got, s.Via())
		}
		if err := s.Cancel(context.Background(), ids...); err != nil {
			t.Error(err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		masterOnly := site(t, f, client(t, f), isolatedHome(t, f, config), "openssh://mine")
		if err := masterOnly.Login(t.Context()); gat.ClassOf(err) != gat.Denied || errors.Is(err, gat.ErrDetached) {
			t.Errorf("login without a master or a key: got %v, want an error of class Denied", err)
		}
	})
}

// If a server allows only one session per connection, the backend makes further connections without
// prompting. If another connection would need a prompt, the error names the limit.
func TestSessionLimit(t *testing.T) {
	limit := "MaxSessions 1\n"
	factor := testbed.Factor{Code: "123456"}.Oddity("factor")
	factor.SSHD += limit
	odd := testbed.OddHosts(t, testbed.Oddity{Name: "one", SSHD: limit}, factor)
	f := &testbed.Farm{Net: odd.Net}
	b := client(t, f)
	// The test lists the control sockets in the temporary directory, so no other test may use it.
	temp, err := os.MkdirTemp("", "cm") //nolint:usetesting // t.TempDir is too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(temp) })
	t.Setenv("TMPDIR", temp)
	hold := func(t *testing.T, l gat.Login) {
		t.Helper()
		p, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"cat"}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.Close() })
	}
	dir := isolatedHome(t, f, hostOf("one", odd.Host("one"), "IdentityFile "+f.Key), hostOf("factor", odd.Host("factor"), "IdentityFile "+f.Key))
	t.Run("with a key", func(t *testing.T) {
		l := open(t, b, target("one", dir))
		hold(t, l)
		for range 2 {
			if out, _, _ := gattest.Output(t, l, "echo", "beside"); out != "beside\n" {
				t.Errorf("output %q", out)
			}
		}
		name := odd.Host("one").TempDir(t) + "/file"
		if err := l.(gat.Files).Put(t.Context(), name, 0o644, strings.NewReader("data")); err != nil {
			t.Error(err)
		}
		if n, err := odd.Host("one").LoginCount(t.Context()); err != nil || n < 2 || n > 3 {
			t.Errorf("the server counted %d logins (%v), want 2 or 3", n, err)
		}
		path, _ := openssh.Socket(l)
		all, err := filepath.Glob(filepath.Join(filepath.Dir(filepath.Dir(path)), "zorilla-ssh-*", "m"))
		if err != nil || len(all) < 2 {
			t.Errorf("found the control sockets %q (%v), want at least 2", all, err)
		}
		l.Close()
		for _, path := range all {
			if _, err := os.Stat(path); err == nil {
				t.Errorf("%s still exists after Close", path)
			}
		}
	})
	t.Run("with a code", func(t *testing.T) {
		u := &user{answers: map[string]string{"assword": "123456", "ode": "123456"}}
		l := open(t, b, u.at(target("factor", dir)))
		hold(t, l)
		_, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"true"}})
		if gat.ClassOf(err) != gat.Transient || err == nil || !strings.Contains(err.Error(), "MaxSessions") {
			t.Errorf("%v", err)
		}
		if len(u.asked) != 1 {
			t.Errorf("the user was asked %q", u.asked)
		}
	})
}
