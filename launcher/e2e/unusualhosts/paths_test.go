package unusualhosts_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// If the command names a path that only some hosts have, the run uses only those hosts. An argument that
// merely looks like a path has no such effect.
func TestPathRestrictsHosts(t *testing.T) {
	t.Parallel()
	net := testbed.OddHosts(t, testbed.Oddity{Name: "has", Setup: "mkdir /opt/genomes; echo acgt >/opt/genomes/hg"}, testbed.Oddity{Name: "lacks"})
	b := e2e.NewBenchIn(t, net.Net)
	p, err := project.New(project.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-c", `cat "$0"`, p.Args.Add("/opt/genomes/hg"), p.Args.Add("/data/api/v1")}
	r, events := b.Run(workload.Job{App: "sh", Runtime: "command", Args: args, Project: p, Workers: 2},
		fmt.Sprintf("[defaults]\nslots = 2\n[site.here]\nurl = 'local:'\n[site.lab]\nurl = %q\nhosts = ['lacks', 'has']\n", b.URL(net.Host("lacks"))), nil)
	e2e.WantOK(t, r)
	if text := e2e.SiteError(events, "here"); !strings.Contains(text, "/opt/genomes/hg") || !strings.Contains(text, "lab/has") {
		t.Errorf("the local site reports %q, want the missing path and a host that has it", text)
	}
	for _, e := range events {
		site, _ := e.Data.(record.SiteChanged)
		if _, warned := e.Data.(record.Warned); warned || site.State == record.SiteFailed {
			t.Errorf("got %+v, although the user need not act", e.Data)
		}
	}
	net.NoLeftovers(t)
}
