//go:build linux

package ssh_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }

// farmHome creates a home directory with the farm's key and known_hosts file.
func farmHome(t testing.TB, f *testbed.Farm) string {
	t.Helper()
	home := t.TempDir()
	f.InstallKeys(t, home)
	return home
}

// farmTarget returns a target that logs in to a host of the farm as that host's user.
func farmTarget(t testing.TB, f *testbed.Farm, h *testbed.Host, home string) gat.Target {
	return gat.Target{
		Site: "test",
		URL:  &url.URL{Scheme: "ssh", User: url.User(h.User), Host: h.Addr},
		Dial: f.Dial,
		Home: home,
	}
}

func open(t testing.TB, target gat.Target) gat.Login {
	t.Helper()
	l, err := ssh.Backend{Agent: "none"}.Open(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func TestConformance(t *testing.T) {
	t.Parallel()
	f := testbed.Shared(t)
	home := farmHome(t, f)
	for name, host := range map[string]*testbed.Host{"noisy": f.Plain, "quiet": f.Bastion} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			conns := map[gat.Login]net.Conn{}
			h := gattest.Harness{
				Dir:          host.TempDir(t),
				Find:         gattest.Processes,
				Foreign:      "4000000000.1.00000000",
				MissesStrays: true,
				Open: func(t testing.TB) gat.Login {
					target := farmTarget(t, f, host, home)
					var conn net.Conn
					target.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
						c, err := f.Dial(ctx, network, addr)
						conn = c
						return c, err
					}
					l := open(t, target)
					mu.Lock()
					defer mu.Unlock()
					conns[l] = conn
					return l
				},
				Break: func(_ testing.TB, l gat.Login) {
					mu.Lock()
					defer mu.Unlock()
					conns[l].Close()
				},
			}
			if host == f.Bastion {
				h.Inner = f.Inner1.Addr
			}
			gattest.Test(t, h)
		})
	}
}

func TestFarmJump(t *testing.T) {
	f := testbed.Shared(t)
	target := farmTarget(t, f, f.Inner1, farmHome(t, f))
	target.URL.RawQuery = "jump=" + f.Bastion.User + "@" + f.Bastion.Addr
	if out, _, _ := gattest.Output(t, open(t, target), "hostname"); strings.TrimSpace(out) != f.Inner1.Name {
		t.Errorf("logged in to %q, want %s", out, f.Inner1.Name)
	}
}

func TestFarmForbidsForwarding(t *testing.T) {
	f := testbed.Shared(t)
	l := open(t, farmTarget(t, f, f.NoForward, farmHome(t, f)))
	_, err := l.(gat.Inward).Inner(t.Context(), f.Inner3.Addr, nil)
	if !errors.Is(err, gat.ErrForwarding) {
		t.Fatalf("got %v, want ErrForwarding", err)
	}
	// A relay command on the host makes the connection instead.
	dial := gattest.Relay(l)
	in, err := l.(gat.Inward).Inner(t.Context(), f.Inner3.Addr, dial)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if out, _, _ := gattest.Output(t, in, "hostname"); strings.TrimSpace(out) != f.Inner3.Name {
		t.Errorf("logged in to %q, want %s", out, f.Inner3.Name)
	}
}

func TestFarmDenied(t *testing.T) {
	f := testbed.Shared(t)
	t.Run("wrong key", func(t *testing.T) {
		home := farmHome(t, f)
		fp := writeKey(t, home, "id_ed25519", newRawKey(t, "ed25519"), "")
		refused(t, ssh.Backend{}, farmTarget(t, f, f.Plain, home), gat.Denied, fp)
	})
	t.Run("wrong user", func(t *testing.T) {
		target := farmTarget(t, f, f.Plain, farmHome(t, f))
		target.URL.User = url.User("mallory")
		refused(t, ssh.Backend{}, target, gat.Denied, "mallory", "authorized_keys")
	})
	t.Run("too many keys", func(t *testing.T) {
		ring := agent.NewKeyring()
		for range 8 {
			if err := ring.Add(agent.AddedKey{PrivateKey: newRawKey(t, "ed25519")}); err != nil {
				t.Fatal(err)
			}
		}
		path := serveAgent(t, func(c net.Conn) { agent.ServeAgent(ring, c); c.Close() })
		home := farmHome(t, f)
		target := farmTarget(t, f, f.Plain, home)
		refused(t, ssh.Backend{Agent: path}, target, gat.Denied, "?identity=", "IdentitiesOnly")
		target.URL.RawQuery = "identity=~/.ssh/id_ed25519"
		login(t, ssh.Backend{Agent: path}, target)
	})
	t.Run("changed host key", func(t *testing.T) {
		home := farmHome(t, f)
		if err := os.Remove(filepath.Join(home, ".ssh", "known_hosts")); err != nil {
			t.Fatal(err)
		}
		addLine(t, home, knownhosts.Line([]string{f.Plain.Addr}, newKey(t, "ed25519").PublicKey()))
		refused(t, ssh.Backend{}, farmTarget(t, f, f.Plain, home), gat.Denied, "known_hosts:1", "ssh-keygen -f")
	})
	t.Run("nothing listens", func(t *testing.T) {
		target := farmTarget(t, f, f.Plain, farmHome(t, f))
		target.URL.Host += ":23"
		wantIs(t, refused(t, ssh.Backend{}, target, gat.Transient, ":23"), syscall.ECONNREFUSED)
	})
}

func TestFarmNetworkOutage(t *testing.T) {
	t.Parallel()
	f := testbed.SSH(t)
	target := farmTarget(t, f, f.Plain, farmHome(t, f))
	b := ssh.Backend{Limits: shell.Limits{KeepAlive: time.Second, Timeout: 4 * time.Second}}
	l := login(t, b, target)
	ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}})
	if err != nil {
		t.Fatal(err)
	}
	p, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"cat"}})
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Plain.Cut(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-l.Done():
	case <-time.After(30 * time.Second):
		t.Fatal("the login did not detect the network outage")
	}
	if code, err := p.Wait(); code != -1 || gat.ClassOf(err) != gat.Transient {
		t.Errorf("Wait after the outage returned %d, %v; want -1 and a transient error", code, err)
	}
	wantIs(t, refused(t, b, target, gat.Transient, ":22"), ssh.ErrTimeout)
	if err := f.Plain.Restore(); err != nil {
		t.Fatal(err)
	}
	l = login(t, ssh.Backend{}, target)
	if all, err := l.Status(t.Context(), ids...); err != nil || all[0].State != gat.Running {
		t.Errorf("after the outage the job is %v, %v; want it to be running", all, err)
	}
	if err := l.Cancel(t.Context(), ids...); err != nil {
		t.Error(err)
	}
}

func TestFarmDiskFull(t *testing.T) {
	t.Parallel()
	f := testbed.SSH(t)
	f.Bastion.Scratch(t, "/full", 1<<20, false)
	home := farmHome(t, f)
	l := open(t, farmTarget(t, f, f.Bastion, home))
	for _, mode := range []os.FileMode{0o644, 0o600} { // the first mode uses sftp, the second uses shell commands
		err := l.(gat.Files).Put(t.Context(), "/full/file", mode, bytes.NewReader(make([]byte, 3<<20)))
		if err == nil || gat.ClassOf(err) != gat.Permanent || !strings.Contains(err.Error(), "full") {
			t.Errorf("mode %v: %v", mode, err)
		}
		if out, _, _ := gattest.Output(t, l, "ls", "-A", "/full"); out != "" {
			t.Errorf("mode %v: the failed Put left the files %q", mode, out)
		}
	}
}
