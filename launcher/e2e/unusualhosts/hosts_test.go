package unusualhosts_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// keysOutsideHome is a setup script that moves alice's authorized keys out of her home directory.
const keysOutsideHome = `cp /home/alice/.ssh/authorized_keys /etc/keys
chmod 644 /etc/keys
sed -i '1i AuthorizedKeysFile /etc/keys' /etc/ssh/sshd_config
`

// noisyCshrc is a csh startup file with typical noisy commands.
const noisyCshrc = `echo "*** welcome, quota 93% used ***"
set prompt = '%m%# '
alias ls 'ls -F --color=always'
alias cd 'cd \!*; pwd'
setenv GREP_OPTIONS --color
stty erase '^?'
module load java/17
echo "done\!"
`

// oddHosts lists hosts with unusual configurations.
var oddHosts = []struct {
	testbed.Oddity
	site     string    // further keys of the site; empty means two slots
	mentions []string  // data that the error must contain; empty if the job must succeed
	class    gat.Class // the class of that error
	raw      bool      // the host cannot decompress the pilot, so it is uploaded uncompressed
}{
	{Oddity: testbed.Oddity{Name: "csh", Shell: "/bin/bsd-csh"}},
	{Oddity: testbed.Oddity{Name: "tcsh", Shell: "/bin/tcsh",
		Setup: "cat >/home/alice/.cshrc <<'E'\n" + noisyCshrc + "E\n"}},
	{Oddity: testbed.Oddity{Name: "fish", Shell: "/usr/bin/fish",
		Setup: "install -d -o alice -g alice /home/alice/.config/fish /home/alice/.local /home/alice/.local/share /home/alice/.local/share/fish\necho 'echo welcome to fish; set -x PATH /opt/none $PATH' >/home/alice/.config/fish/config.fish"}},
	{Oddity: testbed.Oddity{Name: "noisy",
		Setup: `printf 'seq 20000\necho oops >&2\nset -x\nalias rm="rm -i"\nprintf "no end of line"' >/home/alice/.bashrc`}},
	{Oddity: testbed.Oddity{Name: "nosftp", Setup: "sed -i /Subsystem/d /etc/ssh/sshd_config"}},
	{Oddity: testbed.Oddity{Name: "sftponly", SSHD: "ForceCommand internal-sftp\n"},
		class: gat.Denied, mentions: []string{"ssh://alice@"}},
	{Oddity: testbed.Oddity{Name: "nologin", Shell: "/usr/sbin/nologin"},
		class: gat.Denied, mentions: []string{"This account is currently not available", "/bin/sh"}},
	{Oddity: testbed.Oddity{Name: "noforward", SSHD: "AllowTcpForwarding no\nAllowStreamLocalForwarding no\nPermitTunnel no\n"}},
	{Oddity: testbed.Oddity{Name: "onesession", SSHD: "MaxSessions 1\n"}, site: "pilots = 2\nslots = 1\n"},
	{Oddity: testbed.Oddity{Name: "twosessions", SSHD: "MaxSessions 2\n"}},
	{Oddity: testbed.Oddity{Name: "oneofall", SSHD: "MaxSessions 1\nMaxStartups 1\nAllowTcpForwarding no\nAllowStreamLocalForwarding no\n"},
		site: "pilots = 2\nslots = 1\n"},
	{Oddity: testbed.Oddity{Name: "nohome", Setup: keysOutsideHome + "rm -rf /home/alice"}},
	{Oddity: testbed.Oddity{Name: "unsethome", SSHD: "ForceCommand unset HOME; exec /bin/sh -c \"$SSH_ORIGINAL_COMMAND\"\n"}},
	{Oddity: testbed.Oddity{Name: "nothishome", Setup: keysOutsideHome + "chown -R bob /home/alice"}},
	{Oddity: testbed.Oddity{Name: "fullhome", Setup: keysOutsideHome + "mount -t tmpfs -o size=64k,mode=1777 tmpfs /home/alice\ndd if=/dev/zero of=/home/alice/fill bs=1k || true"}},
	{Oddity: testbed.Oddity{Name: "readonlyhome", Setup: "mount --bind /home/alice /home/alice\nmount -o remount,ro,bind /home/alice"}},
	{Oddity: testbed.Oddity{Name: "noexec", Setup: "mount -o remount,noexec /tmp\nmount -o remount,noexec /dev/shm"}},
	{Oddity: testbed.Oddity{Name: "nogzip", Setup: "rm -f /bin/gzip /usr/bin/gzip"}, raw: true},
	{Oddity: testbed.Oddity{Name: "notools", Setup: "cd /usr/bin; rm -f gzip sha256sum nproc getconf awk mawk gawk df stat setsid perl* python3*"}, raw: true},
	{Oddity: testbed.Oddity{Name: "busybox", Setup: `mkdir /opt/busybox
for tool in $(/bin/busybox --list); do ln -s /bin/busybox /opt/busybox/$tool; done
ln -sf /bin/busybox /bin/sh
sed -i '1i SetEnv PATH=/opt/busybox' /etc/ssh/sshd_config`}},
	{Oddity: testbed.Oddity{Name: "squatted", Setup: "install -d -m 755 -o bob /tmp/zorilla-20001\nln -s /home/bob /var/tmp/zorilla-20001"}},
	{Oddity: testbed.Oddity{Name: "nowhere", Setup: keysOutsideHome + `mount -o remount,noexec /tmp
mount -t tmpfs -o size=64k,mode=1777 tmpfs /var/tmp
dd if=/dev/zero of=/var/tmp/fill bs=1k || true
chmod 777 /dev/shm`},
		mentions: []string{"/tmp/zorilla-20001", "noexec", "/var/tmp/zorilla-20001", "/dev/shm", "scratch"}},
	{Oddity: testbed.Linux310("linux310")},
}

// TestOtherArchitecture runs a job on a host with a different architecture than this machine, and on one
// with the same. The first has no hub, because a hub runs at low priority, and an emulated hub would get
// too little CPU time on a busy machine.
func TestOtherArchitecture(t *testing.T) {
	long.Require(t)
	t.Parallel()
	net := testbed.OddHosts(t, testbed.AArch64(t, "arm"), testbed.Oddity{Name: "same"})
	b := e2e.NewBenchIn(t, net.Net)
	sites := fmt.Sprintf(`
[defaults]
slots = 1
cache = '20GB'
[site.arm]
url = %q
hub = "none"
[site.same]
url = %q
`, b.URL(net.Host("arm")), b.URL(net.Host("same")))
	for _, kept := range []bool{false, true} {
		r, events := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 2, JobOptions: workload.JobOptions{Network: "host"}}, sites, nil) // the emulator supports no other network
		e2e.WantOK(t, r)
		platforms := make(map[string]string)
		for _, e := range events {
			if c, ok := e.Data.(record.SiteChanged); ok && c.Platform != "" {
				platforms[c.Site] = c.Platform
			}
		}
		if platforms["arm"] != "linux/arm64" || platforms["same"] == platforms["arm"] {
			t.Errorf("the platforms are %v", platforms)
		}
		for _, s := range r.Report.Sites {
			if there := s.Sent < 1<<20; there != kept {
				t.Errorf("%d bytes were sent to %s; pilot cached there: %v", s.Sent, s.Site, kept)
			}
		}
	}
	for _, h := range net.Hosts() {
		e2e.OnHost(t, h, "rm -r /tmp/zorilla-20001")
	}
	net.NoLeftovers(t)
}

// TestInnerHostsWithOneSession runs a job on inner hosts whose login host allows one session at a time, with and
// without forwarding.
func TestInnerHostsWithOneSession(t *testing.T) {
	t.Parallel()
	net := testbed.OddHosts(t, testbed.Oddity{Name: "behind1"}, testbed.Oddity{Name: "behind2", Shell: "/bin/bsd-csh"},
		testbed.Oddity{Name: "open", SSHD: "MaxSessions 1\n"},
		testbed.Oddity{Name: "closed", SSHD: "MaxSessions 1\nAllowTcpForwarding no\nAllowStreamLocalForwarding no\n"})
	for _, head := range []string{"open", "closed"} {
		b := e2e.NewBenchIn(t, net.Net)
		r, _ := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 2},
			fmt.Sprintf("[site.cluster]\nurl = %q\nhosts = [\"behind[1-2]\"]\nslots = 1\n", b.URL(net.Host(head))), nil)
		e2e.WantOK(t, r)
		if got := b.Stdout(r, 0) + b.Stdout(r, 1); got != "behind1\nbehind2\n" && got != "behind2\nbehind1\n" {
			t.Errorf("behind %s, the workers printed %q", head, got)
		}
		net.NoLeftovers(t)
	}
}

// TestOneSessionOnly runs a job on a host that allows one session per connection. The login needs a code,
// so the launcher cannot open a second connection.
func TestOneSessionOnly(t *testing.T) {
	t.Parallel()
	testbed.Require(t)
	odd := testbed.Factor{Code: "123456"}.Oddity("head")
	odd.SSHD += "MaxSessions 1\n"
	net := testbed.OddHosts(t, odd)
	b := e2e.NewBenchIn(t, net.Net)
	u := &e2e.Typist{Code: "123456"}
	r, _ := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 3},
		fmt.Sprintf("[site.head]\nurl = %q\nslots = 1\npilots = 3\n", b.URL(net.Host("head"))),
		func(o *runner.Config) { o.Ask = u.Ask })
	e2e.WantOK(t, r)
	b.WantLogins(net.Host("head"), 1, 1)
	net.NoLeftovers(t)
}

// TestDistantHost runs a job on a host that is 100 ms away, with one login.
func TestDistantHost(t *testing.T) {
	t.Parallel()
	w := testbed.WideArea(t, testbed.Place{Name: "far"})
	far := w.Sites[0]
	w.SetRTT(w.Local, far, 100*time.Millisecond)
	b := e2e.NewBenchIn(t, w.Net)
	r, events := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 2},
		fmt.Sprintf("[site.far]\nurl = %q\nslots = 2\n", b.URL(far.Head)), nil)
	e2e.WantOK(t, r)
	for rank := range 2 {
		if got := b.Stdout(r, rank); got != far.Head.Name+"\n" {
			t.Errorf("rank %d printed %q", rank, got)
		}
	}
	if n, err := far.Head.LoginCount(t.Context()); n != 1 || err != nil {
		t.Errorf("%d logins, error %v; want one", n, err)
	}
	began := events[0].Time
	for _, e := range events {
		if _, ok := e.Data.(record.OutputWritten); ok {
			t.Logf("first output after %.1f round trips", e.Time.Sub(began).Seconds()/0.1)
			break
		}
	}
	far.Head.NoLeftovers(t)
}

// TestFewStartups logs in several times at once to a server that authenticates one client at a time and
// disconnects all others.
func TestFewStartups(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"ssh", "openssh"} {
		t.Run(scheme, func(t *testing.T) { testFewStartups(t, scheme) })
	}
}

func testFewStartups(t *testing.T, scheme string) {
	t.Parallel()
	net := testbed.OddHosts(t, testbed.Oddity{Name: "strict", SSHD: "MaxStartups 1\nMaxSessions 1\n"})
	h := net.Host("strict")
	b := e2e.NewBenchIn(t, net.Net)
	const sites = 6
	file := "[defaults]\nslots = 1\n"
	for i := range sites {
		file += fmt.Sprintf("[site.s%d]\nurl = %q\n", i, scheme+strings.TrimPrefix(b.URL(h), "ssh"))
	}
	r, _ := b.Run(workload.Job{App: b.Script("echo $ZORILLA_HOSTNAME\n"), Workers: sites}, file, nil)
	e2e.WantOK(t, r)
	for rank := range sites {
		if got := b.Stdout(r, rank); got != "strict\n" {
			t.Errorf("rank %d printed %q", rank, got)
		}
	}
	h.NoLeftovers(t)
	t.Logf("the server disconnected %s clients", strings.TrimSpace(e2e.OnHost(t, h, "grep -c MaxStartups /var/log/sshd.log; true")))
}

// TestOddHosts runs a job on each of [oddHosts].
func TestOddHosts(t *testing.T) {
	t.Parallel()
	var oddities []testbed.Oddity
	for _, c := range oddHosts {
		oddities = append(oddities, c.Oddity)
	}
	net := testbed.OddHosts(t, oddities...)
	for _, c := range oddHosts {
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel()
			b := e2e.NewBenchIn(t, net.Net)
			h := net.Host(c.Name)
			job := workload.Job{
				App:           b.Script("uname -n; wc -c <data; echo $ZORILLA_RANK >result\n"),
				Inputs:        []workload.Input{{Src: b.File("data", 8000)}},
				WorkerOptions: wire.WorkerOptions{Outputs: []string{"result"}},
				Workers:       2,
			}
			site := fmt.Sprintf("[site.bad]\nurl = %q\n", b.URL(h)) + cmp.Or(c.site, "slots = 2\n")
			if len(c.mentions) > 0 {
				b.WantFailure(e2e.BadSite{Site: site, Class: c.class, Mentions: c.mentions, Job: job})
			} else {
				r, _ := b.Run(job, site, nil)
				e2e.WantOK(t, r)
				h.NoLeftovers(t)
				b.WantNoLocalLeftovers(r.Run)
				for rank := range 2 {
					if got, want := b.Stdout(r, rank), c.Name+"\n8000\n"; got != want {
						t.Errorf("rank %d printed %q, want %q", rank, got, want)
					}
				}
				var sent int64
				for _, s := range r.Report.Sites {
					sent = s.Sent
				}
				if raw := sent > 10<<20; raw != c.raw { // the pilot has 13 to 18 MiB, and compresses to less than half
					t.Errorf("%d bytes were sent; uncompressed %v, want %v", sent, raw, c.raw)
				}
			}
			h.NoLeftovers(t)
		})
	}
}
