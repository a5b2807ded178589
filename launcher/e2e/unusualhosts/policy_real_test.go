package unusualhosts_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// writePolicy returns a setup script that writes a policy file on a host.
func writePolicy(text string) string {
	return fmt.Sprintf("mkdir -p /etc/zorilla\ncat >/etc/zorilla/policy.toml <<'E'\n%s\nE\n", text)
}

// TestPolicies runs jobs on hosts that have a policy file.
func TestPolicies(t *testing.T) {
	t.Parallel()
	const closed = "deny = true\nmessage = \"maintenance until Monday\""
	hosts := []testbed.Oddity{
		{Name: "denies", Setup: writePolicy(closed)},
		{Name: "mute", Setup: "rm -f /usr/bin/awk /usr/bin/mawk /usr/bin/gawk\n" + writePolicy(closed)}, // without awk, only the agents can read the policy
		{Name: "wrong", Setup: writePolicy("# ours\nmax_cpus = 4")},
		{Name: "secret", Setup: writePolicy(closed) + "chmod 600 /etc/zorilla/policy.toml"},
		{Name: "few", Setup: writePolicy("max_pilots = 1")},
		{Name: "small", Setup: writePolicy("max_cpu = \"100%\"\nmax_bandwidth = \"2MB/s\"\nmax_lifetime = \"1h\"")},
		{Name: "confined", Setup: writePolicy("sandbox = true")},
		{Name: "free"},
	}
	net := testbed.OddHosts(t, hosts...)
	for _, c := range []struct{ host, mentions string }{
		{"denies", "maintenance until Monday"},
		{"mute", "maintenance until Monday"},
		{"wrong", "max_cpus"},
		{"secret", policy.Path},
	} {
		t.Run(c.host, func(t *testing.T) {
			t.Parallel()
			b := e2e.NewBenchIn(t, net.Net)
			h := net.Host(c.host)
			r, events := b.Run(workload.Job{App: b.Script("echo never\n"), Workers: 1}, fmt.Sprintf("[site.bad]\nurl = %q\nslots = 1\npilots = 2\n", b.URL(h)), nil)
			e2e.WantError(t, r.Err, "site bad", c.mentions)
			denial, ok := errors.AsType[*policy.Denial](r.Err)
			if !ok || denial.Host != c.host {
				t.Errorf("got error %v, want a denial by the host %s", r.Err, c.host)
			}
			if gat.ClassOf(r.Err) != gat.Denied && c.host != "mute" {
				t.Errorf("the error has class %v, want denied", gat.ClassOf(r.Err))
			}
			if r.Outcome != record.OutcomeSites || r.Report.Wall > 20*load.Factor() {
				t.Errorf("outcome %q after %v s, want %q at once", r.Outcome, r.Report.Wall, record.OutcomeSites)
			}
			if slices.ContainsFunc(events, e2e.Warning(record.WarnPilotRestarted)) {
				t.Error("the run started another pilot after the denial")
			}
			h.NoLeftovers(t)

			// Another site runs the job.
			r, _ = b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 1}, fmt.Sprintf("[site.bad]\nurl = %q\n[site.good]\nurl = %q\nslots = 1\n", b.URL(h), b.URL(net.Host("free"))), nil)
			e2e.WantOK(t, r)
			if got := b.Stdout(r, 0); got != "free\n" {
				t.Errorf("the worker ran on %q", got)
			}
			h.NoLeftovers(t)
		})
	}
	t.Run("few", func(t *testing.T) {
		t.Parallel()
		b := e2e.NewBenchIn(t, net.Net)
		r, events := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 1}, fmt.Sprintf("[site.few]\nurl = %q\nslots = 1\npilots = 2\n", b.URL(net.Host("few"))), nil)
		e2e.WantOK(t, r)
		up := 0
		for _, e := range events {
			if c, ok := e.Data.(record.SiteChanged); ok {
				up = max(up, c.Up)
			}
		}
		if up != 1 {
			t.Errorf("%d pilots were up, want 1", up)
		}
		net.Host("few").NoLeftovers(t)
	})
	t.Run("confined", func(t *testing.T) {
		t.Parallel()
		b := e2e.NewBenchIn(t, net.Net)
		job := workload.Job{App: b.Script("cat /home/alice/.ssh/authorized_keys || echo hidden\n"), Workers: 1}
		r, _ := b.Run(job, fmt.Sprintf("[site.confined]\nurl = %q\nslots = 1\n", b.URL(net.Host("confined"))), nil)
		e2e.WantOK(t, r)
		if got := b.Stdout(r, 0); got != "hidden\n" {
			t.Errorf("the worker printed %q", got)
		}

		job.Sandbox = true
		job.Binds = []string{"~"} // no flag opens the administrator's sandbox
		r, _ = b.Run(job, fmt.Sprintf("[site.confined]\nurl = %q\nslots = 1\n", b.URL(net.Host("confined"))), nil)
		if r.Exit != 3 {
			t.Errorf("with --bind: exit status %d, want 3; error: %v", r.Exit, r.Err)
		}
		net.Host("confined").NoLeftovers(t)
	})
	t.Run("small", func(t *testing.T) {
		t.Parallel()
		b := e2e.NewBenchIn(t, net.Net)
		began := time.Now()
		r, _ := b.Run(workload.Job{App: b.Script("nproc\nwc -c <data\n"), Workers: 1, Inputs: []workload.Input{{Src: b.File("data", 6e6)}}},
			fmt.Sprintf("[site.small]\nurl = %q\n", b.URL(net.Host("small"))), nil)
		e2e.WantOK(t, r)
		if got := b.Stdout(r, 0); got != "1\n6000000\n" {
			t.Errorf("the worker printed %q", got)
		}
		if took := time.Since(began); took < 2*time.Second {
			t.Errorf("6 MB at 2 MB/s took %v", took)
		}
		net.Host("small").NoLeftovers(t)
	})
}

// TestPolicyOfNodes uses a cluster whose head node allows agents and whose compute nodes deny them. The
// run gives up the site after the first denial.
func TestPolicyOfNodes(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	for _, h := range c.Nodes {
		if _, err := h.Exec(t.Context(), "mkdir", "-p", "/etc/zorilla"); err != nil {
			t.Fatal(err)
		}
		if err := h.WriteFile("/etc/zorilla/policy.toml", []byte("deny = true\nmessage = \"nodes are for MPI\"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		defer b.Exec(h, "rm", "-r", "/etc/zorilla") // later tests use the same cluster
	}
	r, _ := b.Run(workload.Job{App: b.Script("echo never\n"), Workers: 1}, fmt.Sprintf("[site.tulip]\nurl = %q\nslots = 1\npilots = 2\n", e2e.QueueURL(c)), nil)
	if r.Outcome != record.OutcomeSites {
		t.Errorf("outcome %q, want %q", r.Outcome, record.OutcomeSites)
	}
	e2e.WantError(t, r.Err, "site tulip", "nodes are for MPI")
	denial, ok := errors.AsType[*policy.Denial](r.Err)
	if !ok || !strings.HasPrefix(denial.Host, "tulip") {
		t.Errorf("got error %v, want a denial by a node of the cluster", r.Err)
	}
	if r.Report.Wall > 90 { // each further job would take another poll of the queue, which is a minute
		t.Errorf("the run took %v s to fail, want at most 90", r.Report.Wall)
	}
	c.NoLeftovers(t)
}

// TestHubRespectsBandwidthLimit sends files through a hub on a head node to two inner hosts, and downloads their output.
// The hub respects the site's bandwidth limit, and control messages are not delayed. With ZORILLA_LONG the
// test transfers 1 GB.
func TestHubRespectsBandwidthLimit(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	size := int64(8e6)
	most := int64(4e6)
	if long.Enabled() {
		size = 500e6
		most = 25e6
	}
	began := time.Now()
	r, events := b.Run(workload.Job{App: b.Script("wc -c <data\n"), Workers: 2, Inputs: []workload.Input{{Src: b.File("data", size)}}},
		fmt.Sprintf("[site.das]\nurl = %q\nhosts = [\"inner1\", \"inner2\"]\nslots = 1\nlease = \"20s\"\nhub_cpu = \"50%%\"\nhub_bandwidth = \"%dkB/s\"\n", b.URL(farm.Bastion), most/1000), nil)
	e2e.WantOK(t, r)
	for rank := range 2 {
		if got, want := b.Stdout(r, rank), fmt.Sprintf("%d\n", size); got != want {
			t.Errorf("rank %d printed %q, want %q", rank, got, want)
		}
	}
	// Everything that the launcher sends passes through the hub.
	rate := float64(max(r.Report.Files.Links[0].Bytes, size)) / time.Since(began).Seconds()
	t.Logf("%.1f MB/s in all, %.1f are allowed", rate/1e6, float64(most)/1e6)
	if rate > 1.1*float64(most) {
		t.Errorf("the hub relayed %.0f bytes per second, want at most %d", rate, most)
	}
	for _, e := range events {
		if p, ok := e.Data.(record.PilotChanged); ok && p.Role == wire.RolePilot && p.State == record.PilotGone && p.Code != wire.ReasonRunOver && p.Code != wire.ReasonNoWork {
			t.Errorf("a pilot was lost during the transfer: %s", p.Reason)
		}
	}
	farm.NoLeftovers(t)
}
