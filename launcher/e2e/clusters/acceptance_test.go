package clusters_test

import (
	"fmt"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// TestSlurmRealRun has a second site, which must run no worker.
func TestSlurmRealRun(t *testing.T) {
	long.Require(t)
	c, b := e2e.Cluster(t, e2e.Tulip())
	b.WantRealRun(e2e.RealRun{
		Sites: e2e.SiteOf(c, "") + fmt.Sprintf("[site.lab]\nurl = %q\n", b.URL(c.Grid().Plain)),
		Site:  c.Spec.Name,
		Jobs:  func(testing.TB) []string { return queued(b, c) },
	})
}
