package bootstrap_test

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
)

// likeUbuntu gives Debian two properties of Ubuntu 24.04: systemd starts sshd at the first connection, and
// nftables is already installed. apt has no source, so nothing else can be installed.
const likeUbuntu = `systemctl disable ssh.service
systemctl enable ssh.socket
dpkg -i ` + ec2test.Repository + `/*.deb
rm /etc/apt/sources.list`

// TestRealInstance boots the user-data under the real systemd, cloud-init and sshd.
func TestRealInstance(t *testing.T) {
	long.Require(t)
	for _, c := range []struct{ name, release, setup string }{
		{"Debian 13", "trixie", "test ! -e /usr/sbin/nft"},
		{"Debian 12", "bookworm", "test ! -e /usr/sbin/nft"},
		{"like Ubuntu", "trixie", likeUbuntu},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := bootReal(t, c.release, c.setup)
			b.await("a message on the console", func() bool { return len(b.messages()) > 0 })
			subnet := netip.PrefixFrom(netip.MustParseAddr(b.host.Addr), 26).Masked().String()
			if rules := b.root("nft list table inet zorilla"); !strings.Contains(rules, subnet) {
				t.Errorf("the firewall has no rule for the instance's own subnet %s:\n%s", subnet, rules)
			}

			// The later modules of cloud-init create users and host keys. They must not undo the boothook's work.
			t.Log(b.root("cloud-init --version && cloud-init status --wait --long && id debian"))
			b.checkFirstLogin()

			// systemd may kill all processes in the control group of a unit that stops.
			b.root(`systemctl stop 'cloud-*.service' && find /sys/fs/cgroup -path '*/cloud-*/cgroup.kill' -exec sh -c 'echo 1 >"$0"' {} ';'`)
			before := len(b.messages())
			if left := time.Until(b.Expires); left < 0 {
				t.Fatalf("the checks ended %v after the deadline", -left)
			}
			b.awaitPowerOff(time.Until(b.Expires) + 10*time.Second)
			if early := time.Until(b.Expires); early > 3*time.Second { // the script rounds its times to whole seconds
				t.Errorf("the instance powered off %v before its deadline", early)
			}
			if after := b.messages(); len(after) != before+1 {
				t.Errorf("console messages = %q, want one more for the power-off", after)
			}
		})
	}
	t.Run("nftables cannot be installed", func(t *testing.T) {
		b := bootReal(t, "trixie", "sed -i s,/packages,/packages/missing, /etc/apt/sources.list")
		b.awaitPowerOff(time.Until(b.Expires))
		text := strings.Join(b.messages(), "\n")
		if !strings.Contains(text, "nftables") || !strings.Contains(text, "/packages/missing") {
			t.Errorf("console messages = %q, want them to name nftables and the URL that apt could not fetch", text)
		}
	})
}

// A realBench is a bench whose host boots with systemd and cloud-init.
type realBench struct {
	*bench
	instance *testbed.SystemdHost
}

// bootReal starts an instance. Its deadline leaves time for a boot and the checks, and comes before the
// idle timer expires.
func bootReal(t *testing.T, release, setup string) realBench {
	t.Parallel()
	image := ec2test.Debian(t, release)
	b := &bench{T: t, grid: testbed.Clusters(t)}
	b.Boot = bootstrap.Boot{
		Run:      "run",
		Expires:  time.Now().Add(min(load.Stretch(90*time.Second), 3*time.Minute)),
		Lifetime: time.Hour,
		Traffic:  4e6,
		Spot:     true,
		Allow:    []netip.Prefix{netip.MustParsePrefix("203.0.113.7/32")},
	}
	b.Host, _ = bootstrap.NewKey()
	b.User, _ = bootstrap.NewKey()
	instance := image.Boot(t, b.grid, setup, b.UserData())
	b.host = instance.Host
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := b.host.Exec(context.Background(), "journalctl", "--lines=60")
			t.Logf("journal:\n%s", journal)
		}
	})
	return realBench{b, instance}
}

// messages returns the boot script's last messages on the console, as the launcher would show them.
func (b realBench) messages() []string {
	if lines, ok := bootstrap.ConsoleSummary(strings.Split(b.instance.Console(), "\n")); ok {
		return lines
	}
	return nil
}

func (b realBench) awaitPowerOff(timeout time.Duration) {
	b.Helper()
	select {
	case <-b.instance.Stopped():
	case <-load.After(timeout):
		b.Fatal("the instance did not power off")
	}
	if !b.instance.PoweredOff() {
		b.Error("the instance stopped without powering off")
	}
	b.Logf("console messages: %q", b.messages())
}
