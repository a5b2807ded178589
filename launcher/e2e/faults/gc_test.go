package faults_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// writeOrphanLedger writes the ledger of a launcher that was killed while it created resources at a site.
func writeOrphanLedger(b *e2e.Bench, run, url, scratch, host string, also ...record.Kind) {
	b.T.Helper()
	state, err := record.OpenState(filepath.Join(b.Dir, "state"))
	if err != nil {
		b.T.Fatal(err)
	}
	d, err := state.Create(record.Header{Run: run, PID: 1})
	if err != nil {
		b.T.Fatal(err)
	}
	defer d.Close()
	what := record.Details{URLs: []string{url}, Path: scratch}
	made := []record.Resource{{Site: "bad", Kind: record.KindLogin, Details: what}, {Site: "bad", Host: host, Kind: record.KindDir, Details: record.Details{Path: scratch}}}
	for _, kind := range also {
		made = append(made, record.Resource{Site: "bad", Host: host, Kind: kind, Details: record.Details{Path: scratch}})
	}
	for _, m := range made {
		if _, err := d.Ledger.Declare(m); err != nil {
			b.T.Fatal(err)
		}
	}
}

// TestRunEndsWhileSiteStarts lets runs finish while another site is still starting. Whatever the run has
// created at that site is removed too.
func TestRunEndsWhileSiteStarts(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	for _, state := range []record.SiteState{record.SiteConnecting, record.SiteProbing, record.SiteUploading, record.SiteStarting} {
		for _, site := range []string{"", "cache = '20GB'\n", "hosts = [\"inner1\"]\n"} {
			b := e2e.NewBench(t, farm)
			app, listener := b.WaitForSite("slow", state)
			r, _ := b.Run(workload.Job{App: app, Workers: 1}, e2e.LocalSite+fmt.Sprintf("[site.slow]\nurl = %q\n", b.URL(farm.Bastion))+site,
				func(o *runner.Config) { e2e.AddListener(o, listener) })
			e2e.WantOK(t, r)
			b.WantNoLocalLeftovers(r.Run)
			if r.Report.Wall > load.Stretch(10*time.Second).Seconds() {
				t.Errorf("site keys %q, state %s: the run took %.1f s, want at most 10", site, state, r.Report.Wall)
			}
			e2e.OnHost(t, farm.Bastion, "rm -rf /tmp/zorilla-*/pilot-* /tmp/zorilla-*/files /tmp/zorilla-*/hosts && rmdir /tmp/zorilla-* 2>/dev/null; true")
		}
		farm.NoLeftovers(t)
	}
}

// TestGCFindsUnrecordedPaths cleans up after launchers that were killed before they recorded the paths of their
// resources.
func TestGCFindsUnrecordedPaths(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	const run = "abcd2345"
	// session is a script that creates a session directory below "$1", with a partly uploaded file and a
	// running agent.
	const session = `umask 077; cd "$1" && mkdir -p zorilla-$(id -u)/s-` + run + ` && cd zorilla-$(id -u)/s-` + run + ` && echo half >.new.1 || exit 1
sleep 1000 </dev/null >/dev/null 2>&1 &
read -r stat </proc/$!/stat; set -- ${stat##*) }; echo ${20} >agent-$!`
	for name, c := range map[string]struct {
		host    *testbed.Host
		inner   string
		scratch string // the key scratch of the site
		in      string // the directory that contains the session; empty if nothing was created
	}{
		"nothing was created":      {farm.Plain, "", "", ""},
		"first default directory":  {farm.Plain, "", "", "/tmp"},
		"second default directory": {farm.Plain, "", "", "/var/tmp"},
		"home directory":           {farm.Plain, "", "", "/home/alice"},
		"configured scratch":       {farm.Plain, "", `/home/alice/my 'own' $x`, `/home/alice/my 'own' $x`},
		"behind a bastion":         {farm.Inner1, farm.Inner1.Addr, "", "/dev/shm"},
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBench(t, farm)
			url := b.URL(farm.Plain)
			if c.inner != "" {
				url = b.URL(farm.Bastion)
			}
			if c.scratch != "" {
				e2e.OnHostAs(t, c.host, "alice", `mkdir "$1"`, c.scratch)
			}
			if c.in != "" {
				e2e.OnHostAs(t, c.host, "alice", session, c.in)
				if left, err := c.host.Leftovers(t.Context()); err != nil || len(left) == 0 {
					t.Fatalf("the testbed does not detect the session: %v", err)
				}
			}
			writeOrphanLedger(b, run, url, c.scratch, c.inner, record.KindHub)
			report, err := cleanup.Run(t.Context(), cleanup.Options{State: filepath.Join(b.Dir, "state"), Access: b.Access()})
			if err != nil || len(report.Runs) != 1 || len(report.Runs[0].Left) > 0 || len(report.Runs[0].Removed) != 2 {
				t.Errorf("gc returned %+v, error %v; want two resources removed and no leftovers", report, err)
			}
			if c.scratch != "" {
				e2e.OnHostAs(t, c.host, "alice", `rmdir "$1"`, c.scratch)
			}
			farm.NoLeftovers(t)
		})
	}
}
