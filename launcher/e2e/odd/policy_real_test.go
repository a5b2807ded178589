package odd_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// written is a setup that puts a policy on a host.
func written(text string) string {
	return fmt.Sprintf("mkdir -p /etc/zorilla\ncat >/etc/zorilla/policy.toml <<'E'\n%s\nE\n", text)
}

// TestPolicies runs jobs on hosts whose administrators have put down what they
// allow.
func TestPolicies(t *testing.T) {
	t.Parallel()
	const closed = "deny = true\nmessage = \"maintenance until Monday\""
	hosts := []testbed.Oddity{
		{Name: "denies", Setup: written(closed)},
		{Name: "mute", Setup: "rm -f /usr/bin/awk /usr/bin/mawk /usr/bin/gawk\n" + written(closed)}, // only the agents see it
		{Name: "wrong", Setup: written("# ours\nmax_cpus = 4")},
		{Name: "secret", Setup: written(closed) + "chmod 600 /etc/zorilla/policy.toml"},
		{Name: "few", Setup: written("max_pilots = 1")},
		{Name: "small", Setup: written("max_cpu = \"100%\"\nmax_bandwidth = \"2MB/s\"\nmax_lifetime = \"1h\"")},
		{Name: "free"},
	}
	net := testbed.OddHosts(t, hosts...)
	for _, c := range []struct{ host, says string }{
		{"denies", "site bad: the administrator of denies denies: maintenance until Monday"},
		{"mute", "site bad: the administrator of mute denies: maintenance until Monday"},
		{"wrong", "site bad: the administrator of wrong denies: /etc/zorilla/policy.toml: line 2: unknown key \"max_cpus\"; known are deny,"},
		{"secret", "site bad: the administrator of secret denies: "},
	} {
		t.Run(c.host, func(t *testing.T) {
			t.Parallel()
			b := e2e.NewBenchIn(t, net.Net)
			h := net.Host(c.host)
			r, events := b.Run(workload.Job{App: b.Script("echo never\n"), Workers: 1}, fmt.Sprintf("[site.bad]\nurl = %q\nslots = 1\npilots = 2\n", b.URL(h)), nil)
			e2e.WantError(t, r.Err, c.says)
			if gat.ClassOf(r.Err) != gat.Denied && c.host != "mute" {
				t.Errorf("the error is %v, want one of a denial", gat.ClassOf(r.Err))
			}
			if r.Outcome != record.OutcomeSites || r.Report.Wall > 20*load.Factor() {
				t.Errorf("outcome %q after %v s, want %q at once", r.Outcome, r.Report.Wall, record.OutcomeSites)
			}
			for _, e := range events {
				if w, ok := e.Data.(record.Warned); ok && strings.Contains(w.Text, "starting another") {
					t.Errorf("it was tried again: %s", w.Text)
				}
			}
			h.NoLeftovers(t)

			// Others do the job.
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

// TestPolicyOfNodes has the nodes of a cluster deny what its head node allows: the site
// is given up at the first word of it.
func TestPolicyOfNodes(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	for _, h := range c.Nodes {
		if _, err := h.Exec(t.Context(), "mkdir", "-p", "/etc/zorilla"); err != nil {
			t.Fatal(err)
		}
		if err := h.WriteFile("/etc/zorilla/policy.toml", []byte("deny = true\nmessage = \"nodes are for MPI\"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		defer b.Exec(h, "rm", "-r", "/etc/zorilla") // others use the cluster after us
	}
	r, _ := b.Run(workload.Job{App: b.Script("echo never\n"), Workers: 1}, fmt.Sprintf("[site.tulip]\nurl = %q\nslots = 1\npilots = 2\n", e2e.QueueURL(c)), nil)
	if r.Outcome != record.OutcomeSites {
		t.Errorf("outcome %q, want %q", r.Outcome, record.OutcomeSites)
	}
	e2e.WantError(t, r.Err, "site tulip: the administrator of tulip", " denies: nodes are for MPI")
	if r.Report.Wall > 90 { // the queue is asked again after a minute, and would be for each job
		t.Errorf("it took %v s to know", r.Report.Wall)
	}
	c.NoLeftovers(t)
}

// TestHubOnHead has a hub on a head node bring files to two hosts behind it and their
// output home, within what the site lets it take; control goes on beside that. With
// ZORILLA_LONG it is 1 GB.
func TestHubOnHead(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	size, most := int64(8e6), int64(4e6)
	if e2e.Long() {
		size, most = 500e6, 25e6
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
	// All that home sends goes by the hub.
	rate := float64(max(r.Report.Files.Links[0].Bytes, size)) / time.Since(began).Seconds()
	t.Logf("%.1f MB/s in all, %.1f are allowed", rate/1e6, float64(most)/1e6)
	if rate > 1.1*float64(most) {
		t.Errorf("%.0f bytes a second went over a hub that may pass on %d", rate, most)
	}
	for _, e := range events {
		if p, ok := e.Data.(record.PilotChanged); ok && p.Role == wire.RolePilot && p.State == record.PilotGone && p.Code != wire.ReasonRunOver && p.Code != wire.ReasonNoWork {
			t.Errorf("a pilot was lost beside the bulk: %s", p.Reason)
		}
	}
	farm.NoLeftovers(t)
}
