package clusters_test

import (
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestPBS runs jobs through OpenPBS, as an array and as one multi-node job. It then checks that the site's
// events report why no pilot starts, as soon as the cause is known.
func TestPBS(t *testing.T) {
	c, b := e2e.Cluster(t, testbed.Spec{Name: "pine", System: testbed.PBS, Nodes: 3, Shared: "/shared"})
	for name, more := range map[string]string{"array": "", "multi": "shape = \"multi\"\nshared = \"/shared\""} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.SiteOf(c, more), nil)
			t.Logf("the run took %v", time.Since(began))
			e2e.WantOK(t, r)
			wantOnComputeNodes(b, c, r, 2)
			c.NoLeftovers(t)
		})
	}
	for name, test := range map[string]struct{ more, mentions string }{
		"setup":                     {`setup = ["false"]`, "(false)"},
		"no ssh keys between nodes": {`shape = "multi"`, "--set shared="},
		"queue":                     {`queue = "members"`, "members"},
	} {
		t.Run(name, func(t *testing.T) {
			x := b.Start(workload.Job{App: b.Script("hostname\n"), Workers: 1}, e2e.SiteOf(c, test.more), e2e.PollOften)
			x.Await("the reason why no pilot starts", time.Minute, func(e record.Event) bool {
				s, ok := e.Data.(record.SiteChanged)
				return ok && strings.Contains(s.Reason+s.Error, test.mentions)
			})
			close(x.Now)
			x.End(time.Minute)
			c.NoLeftovers(t)
		})
	}
}
