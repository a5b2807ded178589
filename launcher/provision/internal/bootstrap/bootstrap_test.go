package bootstrap_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A bench is a test host on which the boothook runs.
type bench struct {
	*testing.T
	bootstrap.Boot
	grid *testbed.Grid
	host *testbed.Host
}

func newBench(t *testing.T) *bench {
	t.Parallel()
	b := &bench{T: t, grid: testbed.Clusters(t), Boot: bootstrap.Boot{Run: "run", Expires: time.Now().Add(time.Hour), Lifetime: time.Hour, Traffic: 4e6,
		Allow: []netip.Prefix{netip.MustParsePrefix("203.0.113.7/32")}, Inner: []netip.Prefix{netip.MustParsePrefix("192.168.0.0/16")}}}
	h, remove, err := b.grid.Add(t.Context(), 0)
	b.must(err)
	t.Cleanup(remove)
	b.host = h
	b.Host, _ = bootstrap.NewKey()
	b.User, _ = bootstrap.NewKey()
	return b
}

func (b *bench) must(err error) {
	if b.Helper(); err != nil {
		b.Fatal(err)
	}
}

func (b *bench) root(script string) string {
	b.Helper()
	out, err := b.host.Exec(b.Context(), "sh", "-c", script)
	b.must(err)
	return string(out)
}

func (b *bench) boot() { b.must(ec2test.Boot(b.Context(), b.host, b.UserData())) }

func (b *bench) off() bool { return ec2test.PoweredOff(b.host) }

func (b *bench) await(what string, ok func() bool) {
	b.Helper()
	for late, tick := load.After(time.Minute), time.Tick(300*time.Millisecond); !ok(); {
		select {
		case <-tick:
		case <-late:
			b.Fatalf("timed out waiting for %s\n%s", what, b.root("cat /var/lib/zorilla/log /var/log/sshd.log || true"))
		}
	}
}

func (b *bench) login() *bootstrap.Login {
	l, err := bootstrap.NewLogin(gat.SiteConfig{Name: "cloud", Home: b.TempDir(), Dial: b.grid.Dial, Backends: []gat.Backend{ssh.Backend{}}}, netip.MustParseAddr(b.host.Addr), b.Boot)
	b.must(err)
	b.Cleanup(func() { l.Gat.Close() })
	return l
}

func (b *bench) enter() (*bootstrap.Login, func(script string) error) {
	l := b.login()
	b.await("the first login", func() bool { return l.Enter(b.Context()) == nil })
	return l, func(script string) error {
		_, err := (&host.Host{Gat: l.Gat}).Script(b.Context(), script, nil)
		return err
	}
}

func TestPowersOff(t *testing.T) {
	for name, prepare := range map[string]func(*bench){
		"at the expiry time": func(b *bench) { b.Expires = time.Now().Add(2 * time.Second) },
		"with a frozen date": func(b *bench) {
			b.Lifetime = 2 * time.Second
			b.root("cd /usr/local/sbin; echo 'echo 1000' >date; chmod +x date")
		},
		"at the deadline of an earlier boot": func(b *bench) { b.root("mkdir /var/lib/zorilla; date +%s >/var/lib/zorilla/deadline") },
		"when its timers are killed": func(b *bench) {
			b.boot()
			b.await("the lifetime timer", func() bool { return b.root("cat /var/lib/zorilla/deadline || true") != "" })
			b.root("pkill -f '^sh /root/boothook'")
			b.await("poweroff", b.off)
		},
		"when the quota cannot be set": func(b *bench) { b.root("ln -s /bin/false /usr/local/sbin/nft") },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			prepare(b)
			b.boot()
			b.await("poweroff", b.off)
		})
	}
}

func TestFirstLogin(t *testing.T) {
	b := newBench(t)
	b.boot()
	b.checkFirstLogin()
	if b.off() {
		t.Fatal("the instance powered off too early")
	}
	b.root("mv /run/zorilla /run/before") // simulate a reboot, which empties /run
	if b.boot(); !b.off() {
		t.Error("the instance did not power off after a reboot, so it got a new quota")
	}
}

func (b *bench) checkFirstLogin() {
	t := b.T
	l, run := b.enter()
	b.await("the refusal of the first host key", func() bool { return gat.ClassOf(b.login().Gat.Login(t.Context())) == gat.Denied })
	broken := l.Gat.Broken()
	b.root("pkill -u zorilla")
	<-broken
	b.must(l.Gat.Login(t.Context())) // with the new host key

	const ask = "bash -c 'echo >/dev/udp/169.254.169.254/80'"
	b.root(ask)
	for _, script := range []string{ask, "cat /etc/ssh/zorilla_host_key", "cat /var/lib/cloud/instance/user-data.txt", "grep -rqs PRIVATE.KEY /run/cloud-init /var/lib/cloud /var/log/cloud-init*",
		"sudo -n true", "echo 9999999999 >/var/lib/zorilla/deadline", "/usr/sbin/nft flush ruleset"} {
		if run(script) == nil {
			t.Errorf("the unprivileged user can run %s", script)
		}
	}
}

func TestTrafficQuota(t *testing.T) {
	b := newBench(t)
	b.boot()
	l, run := b.enter()
	flood := func(address string, kilobytes string) error {
		return run("bash -c 'dd if=/dev/zero bs=1000 count=" + kilobytes + " >/dev/udp/" + address + "/9'")
	}
	b.root("ip neigh add 192.168.0.1 lladdr 02:00:00:00:00:01 dev eth0")
	b.must(flood("192.168.0.1", "20000")) // the instance's own subnet
	b.must(flood("192.168.1.1", "5000"))  // another zone
	if flood("198.51.100.1", "1100") == nil {
		t.Error("traffic to other addresses exceeded a quarter of the quota")
	}
	b.must(run("LC_ALL=C bash -c ': >/dev/tcp/198.51.100.1/443' 2>&1 | grep -q refused"))
	b.must(flood("203.0.113.7", "2700")) // results can still reach the launcher
	b.await("the stop file", func() bool {
		text, _ := b.host.ReadFile(bootstrap.StopFile)
		return strings.Contains(string(text), string(wire.ReasonTrafficUsed))
	})
	sent, err := l.Seal(t.Context())
	if err != nil || sent.Out < 3.7e6 || sent.Out > 4e6 || sent.Inner < 5e6 || sent.Inner > 6e6 || !sent.Rejected {
		t.Errorf("Seal = %+v, %v; want 3.7 to 4 MB, 5 to 6 MB, and rejected packets", sent, err)
	}
	for _, rule := range []string{"the seal", "the quota"} {
		if _, err := b.host.Exec(t.Context(), "bash", "-c", "dd if=/dev/zero bs=1000 count=150 >/dev/udp/203.0.113.7/9"); err == nil {
			t.Errorf("%s does not stop traffic", rule)
		}
		b.root(`nft delete rule inet zorilla sent handle $(nft -a list chain inet zorilla sent | sed -n '/quota /{s/.* //p;q}')`)
	}
}
