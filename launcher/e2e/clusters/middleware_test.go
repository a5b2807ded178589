package clusters_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/kubernetes"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/backends/testbed/unicorex"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestOneJobOnFourSystems runs one worker each on Slurm, HTCondor, Kubernetes and UNICORE. No worker starts before
// all four have a slot. The site "lab" provides only a public hub, in case UNICORE refuses a job on
// its login node.
func TestOneJobOnFourSystems(t *testing.T) {
	long.Require(t)
	unicorex.Require(t)
	g := testbed.Clusters(t,
		testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 1},
		testbed.Spec{Name: "cedar", System: testbed.Condor, Nodes: 1})
	kube := kubernetes.Start(t, g)
	unicore := unicorex.Start(t, g.Plain)
	b := e2e.NewBenchIn(t, g.Net)
	kube.Install(t, b.Home)

	want := []string{"condor", "kubernetes", "slurm", "unicore"}
	urls := []string{e2e.QueueURL(g.Clusters[1]), kubernetes.URL, e2e.QueueURL(g.Clusters[0]), unicore.URL("ssh_key=ed25519").String()}
	sites := fmt.Sprintf("[site.lab]\nurl = %q\npublic = \"%s:7420\"\n", b.URL(g.Plain), g.Plain.Addr)
	for i, name := range want {
		sites += fmt.Sprintf("[site.%s]\nurl = %q\nslots = 1\npilots = 1\n", name, urls[i])
	}
	// A restricted pod cannot create the private network that a job on several sites gets by default.
	job := workload.Job{App: b.Script("echo $ZORILLA_RANK\n"), Workers: len(want), Sites: want, JobOptions: workload.JobOptions{Network: wire.NetworkHost}}
	r := b.Start(job, sites, e2e.PollOften).End(5 * time.Minute)
	e2e.WantOK(t, r)
	var got []string
	for _, w := range r.Report.Workers {
		got = append(got, w.Site)
		if out := strings.TrimSpace(b.Stdout(r, w.Rank)); out != strconv.Itoa(w.Rank) {
			t.Errorf("rank %d at %s printed %q, want its rank", w.Rank, w.Site, out)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("workers ran at %q, want %q", got, want)
	}

	e2e.Eventually(t, "Kubernetes and UNICORE have no jobs", 3*time.Minute, func() bool {
		return len(kube.Objects(t)) == 0 && len(unicore.Jobs(t)) == 0
	})
	for _, c := range g.Clusters {
		c.NoLeftovers(t)
	}
	g.Plain.NoLeftovers(t)
	kube.Node.NoLeftovers(t)
	e2e.WantNoLocalLeftovers(t, r.Run)
}
