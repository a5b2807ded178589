package hosts_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// checkSites checks the sites of a sites file, and returns the results by site name.
func checkSites(b *e2e.Bench, file string, probe bool) map[string]check.SiteCheck {
	b.T.Helper()
	o := check.Options{Access: b.Access()}
	if probe {
		o.Probe = func(ctx context.Context, site *sites.Site) check.ProbeCheck {
			return check.ProbeSite(ctx, site, 2*time.Minute, check.ProbeOptions{Access: b.Access(), State: filepath.Join(b.Dir, "state"), SelfPilot: true})
		}
	}
	found := make(map[string]check.SiteCheck)
	for _, c := range check.Sites(b.T.Context(), b.Sites(file), o) {
		found[c.Site] = c
	}
	return found
}

// The check works on every kind of host, and leaves nothing there.
func TestCheckSSH(t *testing.T) {
	testbed.Require(t)
	farm := testbed.Shared(t)
	b := e2e.NewBench(t, farm)
	found := checkSites(b, everySite(b)+fmt.Sprintf("[site.gone]\nurl = \"ssh://nobody@%s\"\n", farm.Plain.Addr), false)
	for _, name := range []string{"here", "plain", "cluster", "closed"} {
		if c := found[name]; !c.Usable || c.Platform == "" || c.Free == 0 {
			t.Errorf("site %s: %+v", name, c)
		}
	}
	if c := found["cluster"]; len(c.InnerHosts) != 2 || c.InnerHosts[0].Error != "" || c.InnerHosts[1].Scratch == "" {
		t.Errorf("inner hosts: %+v", c.InnerHosts)
	}
	if c := found["closed"]; len(c.InnerHosts) != 1 || c.InnerHosts[0].Error != "" || c.Forwarding != "no" {
		t.Errorf("server without forwarding: %+v", c)
	}
	for name, want := range map[string][4]string{
		"plain":  {"id_ed25519", "yes", "none", "tmpfs"}, // the farm has no route to the outside
		"closed": {"id_ed25519", "no", "none", "tmpfs"},
		"here":   {"", "", found["here"].Outbound, found["here"].Kind},
	} {
		c := found[name]
		if !strings.Contains(c.AuthMethod, want[0]) || c.Forwarding != want[1] || c.Outbound != want[2] || c.Kind != want[3] || c.ClockOffset > 5 || c.ClockOffset < -5 {
			t.Errorf("site %s: by %q, forwarding %q, outbound %q, file system %q, clock off by %v s; want %q", name, c.AuthMethod, c.Forwarding, c.Outbound, c.Kind, c.ClockOffset, want)
		}
	}
	if c := found["gone"]; c.Usable || !strings.Contains(c.Problems.String(), "nobody") {
		t.Errorf("site with an unknown user: %+v", c)
	}
	farm.NoLeftovers(t)
}

// The check lists the queues of real schedulers, and a probe reports the properties of a compute node.
func TestCheckClusters(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		spec      testbed.Spec
		scheduler string
	}{
		{e2e.Tulip(), "Slurm"},
		{e2e.Poppy(), "Grid Engine"},
	} {
		t.Run(tt.scheduler, func(t *testing.T) {
			c, b := e2e.Cluster(t, tt.spec)
			found := checkSites(b, fmt.Sprintf(`
[site.good]
url = %[1]q
shared = "/shared"
cores = 1
[site.long]
url = %[1]q
walltime = "300d"
[site.typo]
url = %[1]q
queue = "nosuch"
[site.lost]
url = %[1]q
shared = "/nosuch"
`, e2e.QueueURL(c)), true)
			good := found["good"]
			if !good.Usable || good.Queue == nil || good.Queue.Scheduler != tt.scheduler || good.Queue.Version == "" || len(good.Queue.Queues) == 0 || good.Queue.Shared != "/shared" {
				t.Fatalf("the cluster: %+v, %+v, %+v", good, good.Queue, good.Probe)
			}
			if p := good.Probe; p == nil || !strings.HasPrefix(p.Host, tt.spec.Name) || p.Host == c.Head.Name || p.Slots != 1 || p.Free == 0 || p.Link == "" || !p.Hub {
				t.Errorf("the probe reported %+v", p)
			}
			for name, want := range map[string]string{"typo": `"nosuch"`, "lost": "/nosuch"} {
				if c := found[name]; c.Usable || !strings.Contains(c.Problems.String(), want) {
					t.Errorf("site %s: usable %v, problems %q; want a problem that mentions %q", name, c.Usable, c.Problems, want)
				}
			}
			for _, q := range good.Queue.Queues {
				if q.Default && q.Walltime > 0 && found["long"].Usable {
					t.Errorf("a wall time of 300 days is accepted where %s ends jobs after %v s", q.Name, q.Walltime)
				}
			}
			c.NoLeftovers(t)
		})
	}
}

// The check reports a host's policy, and a policy that denies access makes the site unusable. The check
// also works on a server that allows only one session at a time.
func TestCheckPolicies(t *testing.T) {
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	for h, text := range map[*testbed.Host]string{
		farm.Plain:     "max_cpu = \"150%\"\n",
		farm.Bastion:   "deny = true\nmessage = \"use the nodes of cluster2\"\n",
		farm.NoForward: "max_cpu = many\n",
	} {
		b.Exec(h, "mkdir", "-p", "/etc/zorilla")
		if err := h.WriteFile("/etc/zorilla/policy.toml", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b.Exec(farm.Plain, "sed", "-i", "1i MaxSessions 1", "/etc/ssh/sshd_config")
	if err := farm.Plain.RestartSSHD(); err != nil {
		t.Fatal(err)
	}
	found := checkSites(b, fmt.Sprintf("[site.some]\nurl = %q\n[site.none]\nurl = %q\n[site.odd]\nurl = %q\n", b.URL(farm.Plain), b.URL(farm.Bastion), b.URL(farm.NoForward)), false)
	if c := found["some"]; !c.Usable || !strings.Contains(c.Policy, "150%") || c.Forwarding != "yes" || c.Free == 0 {
		t.Errorf("host with one session and max_cpu = 150%%: %+v", c)
	}
	if n := b.Logins(farm.Plain); n != 1 {
		t.Errorf("got %d logins for one check, want 1", n)
	}
	for name, want := range map[string]string{"none": "use the nodes of cluster2", "odd": "policy.toml"} {
		if c := found[name]; c.Usable || c.Policy != "denied" || !strings.Contains(c.Problems.String(), want) {
			t.Errorf("site %s: %+v", name, c)
		}
	}
}
