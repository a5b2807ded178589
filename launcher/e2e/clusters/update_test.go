package clusters_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// TestSteeredSweep lets a sweep gain a site, drop another and cancel a range. All sites are queues of one cluster, so their
// batch jobs have the same name and share a directory. The other sites must keep theirs.
func TestSteeredSweep(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	gates := c.Spec.Shared + "/steered-"
	defer b.Exec(c.Head, "sh", "-c", "rm -f "+gates+"*")
	site := func(name string) string {
		return fmt.Sprintf("[site.%[1]s]\nurl = %[2]q\nslots = 1\npilots = 1\nsetup = ['export GATE=%[1]s']\n", name, e2e.QueueURL(c))
	}
	job := workload.Job{
		App:   b.Script("while [ ! -e " + gates + "$GATE ]; do sleep 0.05; done\n"),
		Sweep: &tasks.Sweep{Numbers: []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}},
	}
	x := b.Start(job, site("kept")+site("old"), e2e.PollOften)

	state, err := record.OpenState(filepath.Join(b.Dir, "state"))
	if err != nil {
		t.Fatal(err)
	}
	client, err := control.OpenRun(state, x.Name)
	if err != nil {
		t.Fatal(err)
	}
	awaitTasks := func(n int) {
		e2e.Eventually(t, fmt.Sprint(n, " running tasks"), 2*time.Minute, func() bool {
			list, _ := client.RunningTasks(t.Context())
			return len(list) == n
		})
	}
	awaitTasks(2)
	first := queued(b, c)

	if _, err := client.Update(t.Context(), control.Update{Add: b.Sites(site("new")), Drop: []string{"old"}}, control.Follower{}); err != nil {
		t.Fatal(err)
	}
	awaitTasks(3)
	all := queued(b, c)

	b.Exec(c.Head, "touch", gates+"old")
	e2e.Eventually(t, "the end of the dropped site's job", 2*time.Minute, func() bool { return len(queued(b, c)) == 2 })
	reply, err := client.CancelTasks(t.Context(), control.CancelRequest{Selector: []string{"8-12"}})
	if err != nil {
		t.Fatal(err)
	}
	awaitTasks(2)

	left := queued(b, c)
	ended := slices.DeleteFunc(slices.Clone(all), func(id string) bool { return slices.Contains(left, id) })
	if len(all) != 3 || len(ended) != 1 || !slices.Contains(first, ended[0]) {
		t.Errorf("the queue had the jobs %q, then %q, and now has %q; want only one of the first to end", first, all, left)
	}

	b.Exec(c.Head, "touch", gates+"kept", gates+"new")
	r := x.End(2 * time.Minute)
	sweep := r.Status.Sweep
	if r.Exit != record.ExitCancelled || sweep.Cancelled != reply.Changed || sweep.Done+sweep.Cancelled != 12 {
		t.Errorf("status %d (%v) with %+v, want %d cancelled tasks and the others done", r.Exit, r.Err, sweep, reply.Changed)
	}
	for _, s := range r.Status.Sites {
		if s.State != record.SiteClean || s.Submitted != 1 || (s.Site == "old" && s.Tasks != 1) {
			t.Errorf("site %s is %s after %d pilots and %d tasks", s.Site, s.State, s.Submitted, s.Tasks)
		}
	}
	c.NoLeftovers(t)
}
