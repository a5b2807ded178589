package clusters_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestSchedulerIsDetected gives only the name of a cluster's head node. The run detects the scheduler and the
// size of the nodes, and runs the workers on them. It logs in once.
func TestSchedulerIsDetected(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Poppy())
	logins := b.Logins(c.Head)
	r, events := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 4}, e2e.LocalSite, func(o *runner.Config) {
		e2e.PollOften(o)
		o.Sites = []*sites.Site{b.CommandLineSite(c.Head)}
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
			notes = append(notes, format.WithHints(n.Text, n.Hints))
		}
	}
	detected := func(note string) bool { return strings.Contains(note, "sge") && strings.Contains(note, "ssh://") }
	requested := func(note string) bool { return strings.Contains(note, "sge") && slices.Contains(e2e.Numbers(note), 4) }
	if !slices.ContainsFunc(notes, detected) || !slices.ContainsFunc(notes, requested) {
		t.Errorf("got the notes %q, want one about the scheduler sge and ssh://, and one about a request for 4 cores", notes)
	}
	if n := b.Logins(c.Head) - logins; n != 1 {
		t.Errorf("%d logins, want 1", n)
	}
	c.NoLeftovers(t)
}
