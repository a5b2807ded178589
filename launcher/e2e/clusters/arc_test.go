package clusters_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/arcce"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// The pilots of an ARC CE join at the public hub of the site "lab".
func TestARC(t *testing.T) {
	arcce.Each(t, func(t *testing.T, g *testbed.Grid, ce *arcce.CE) {
		b := e2e.NewBenchIn(t, g.Net)
		ce.CA.Install(t, b.Home, ce.CA.Issue(t, gatekeeper.User))
		sites := fmt.Sprintf("[site.grid]\nurl = \"arc://%s\"\nslots = 1\npilots = 2\n[site.lab]\nurl = %q\nslots = 1\npublic = \"%s:7420\"\n",
			arcce.Name, b.URL(g.Plain), g.Plain.Addr)

		c := check.Sites(t.Context(), b.Sites(sites), check.Options{Access: b.Access()})[0]
		if len(c.Problems) > 0 || !strings.Contains(c.By, gatekeeper.User) || c.Queue == nil || len(c.Queue.Queues) != 1 {
			t.Errorf("the check of the site returned %+v, want the user's certificate, one queue and no problem", c)
		}
		b.WantRealRun(e2e.RealRun{Sites: sites, Site: "grid", Jobs: ce.Jobs, Timeout: 5 * time.Minute})
	})
}
