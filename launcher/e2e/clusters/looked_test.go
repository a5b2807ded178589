package clusters_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestHostLookedAt types the name of a cluster's head node, and nothing else: the workers run
// on its nodes, of which nobody has said how large they are, after one login.
func TestHostLookedAt(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Poppy())
	logins := b.Logins(c.Head)
	r, events := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 4}, e2e.Here, func(o *runner.Config) {
		e2e.Often(o)
		o.Sites = []*sites.Site{b.Typed(c.Head)}
	})
	e2e.WantOK(t, r)
	for rank := range 4 {
		if host := strings.TrimSpace(b.Stdout(r, rank)); !strings.HasPrefix(host, c.Spec.Name) || host == c.Head.Name {
			t.Errorf("rank %d ran on %q, want a node of the cluster", rank, host)
		}
	}
	var notes []string
	for _, e := range events {
		if n, ok := e.Data.(record.Noted); ok {
			notes = append(notes, n.Text)
		}
	}
	if text := strings.Join(notes, "\n"); !strings.Contains(text, "it has sge, so pilots go through its queue") || !strings.Contains(text, "asks sge for 4 cores") {
		t.Errorf("the run told %q", notes)
	}
	if n := b.Logins(c.Head) - logins; n != 1 {
		t.Errorf("%d logins, want 1", n)
	}
	c.NoLeftovers(t)
}
