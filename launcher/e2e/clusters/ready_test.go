package clusters_test

import (
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestReadyWithoutLauncher measures how soon after the start of a cluster's hub the user may close the lid.
func TestReadyWithoutLauncher(t *testing.T) {
	long.Require(t)
	c, b := e2e.Cluster(t, e2e.Tulip())
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2}, e2e.SiteOf(c, ""), nil)

	hub := x.Await("the hub", time.Minute, func(e record.Event) bool {
		p, ok := e.Data.(record.PilotChanged)
		return ok && p.Role == wire.RoleHub && p.State == record.PilotUp
	})
	ready := x.Await("the site's readiness", time.Minute, func(e record.Event) bool {
		n, ok := e.Data.(record.Noted)
		return ok && strings.Contains(n.Text, "can now continue")
	})

	took := ready.Time.Sub(hub.Time)
	t.Logf("ready %v after the hub", took.Round(10*time.Millisecond))
	if limit := load.Stretch(5 * time.Second); took > limit {
		t.Errorf("want at most %v", limit)
	}

	x.Running(2)
	b.OpenGates()
	r := x.End(2 * time.Minute)
	b.CloseGates()
	b.WantFinished(r, 2)
	c.NoLeftovers(t)
}
