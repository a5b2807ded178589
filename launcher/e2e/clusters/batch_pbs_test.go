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

// TestPBS runs jobs through OpenPBS: in an array, in one job of many nodes, and where a line
// of setup fails, which is told when it is known.
func TestPBS(t *testing.T) {
	c, b := e2e.Cluster(t, testbed.Spec{Name: "pine", System: testbed.PBS, Nodes: 3, Shared: "/shared"})
	for name, more := range map[string]string{"array": "", "multi": "shape = \"multi\"\nshared = \"/shared\""} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.SiteOf(c, more), nil)
			t.Logf("the run took %v", time.Since(began))
			e2e.WantOK(t, r)
			onNodes(b, c, r, 2)
			c.NoLeftovers(t)
		})
	}
	for name, test := range map[string]struct{ more, says string }{
		"setup":   {`setup = ["false"]`, "line 1 of setup (false) failed"},
		"no keys": {`shape = "multi"`, "the key shared"},
		"queue":   {`queue = "members"`, `the queue "members" is not there or does not take the job`},
	} {
		t.Run(name, func(t *testing.T) {
			x := b.Start(workload.Job{App: b.Script("hostname\n"), Workers: 1}, e2e.SiteOf(c, test.more), e2e.Often)
			x.Await("why there is no pilot", time.Minute, func(e record.Event) bool {
				s, ok := e.Data.(record.SiteChanged)
				return ok && strings.Contains(s.Reason+s.Error, test.says)
			})
			close(x.Now)
			x.End(time.Minute)
			c.NoLeftovers(t)
		})
	}
}
