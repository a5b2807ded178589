package clusters_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/kubernetes"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// kubernetesSite returns a site with two pilots of one slot each.
func kubernetesSite(url string) string {
	return "[site.kube]\nurl = \"" + url + "\"\npilots = 2\nslots = 1\n"
}

func TestKubernetes(t *testing.T) {
	long.Require(t)
	const timeout = 3 * time.Minute
	g := testbed.Clusters(t)
	c := kubernetes.Start(t, g)
	b := e2e.NewBenchIn(t, g.Net)
	c.Install(t, b.Home)
	sites := kubernetesSite(kubernetes.URL)
	b.WantRealRun(e2e.RealRun{Sites: sites, Site: "kube", Jobs: c.Objects})

	// run runs a subtest, which must leave no object in the cluster.
	run := func(name string, test func(*testing.T, *e2e.Bench)) {
		t.Run(name, func(t *testing.T) {
			sub := *b
			sub.Dir = t.TempDir()
			sub.T = t
			test(t, &sub)
			e2e.Eventually(t, "the cluster has no objects", 2*timeout, func() bool { return len(c.Objects(t)) == 0 })
		})
	}
	run("check", func(t *testing.T, b *e2e.Bench) {
		got := check.Sites(t.Context(), b.Sites(kubernetesSite(kubernetes.QuotaURL)), check.Options{Access: b.Access()})[0]
		if !got.Usable || !strings.HasPrefix(got.Queue.Version, "v1.") || !strings.Contains(got.Notes.String(), "pods 0") {
			t.Errorf("got %+v, want a usable site with its version and quota", got)
		}
	})
	run("commands", func(_ *testing.T, b *e2e.Bench) {
		b.WantCommands(e2e.Commands{Address: kubernetes.URL, URL: kubernetes.URL, Title: "Kubernetes", Plan: "runAsNonRoot"})
	})
	for name, bad := range map[string]e2e.BadSite{
		"expired token":     {Site: e2e.BadURL("k8s://expired/lab"), Class: gat.Denied, Mentions: []string{"k8s://expired/lab", "kubectl"}},
		"no credential":     {Site: e2e.BadURL("k8s://anonymous/lab"), Class: gat.Denied, Mentions: []string{"anonymous", "kubectl"}},
		"foreign namespace": {Site: e2e.BadURL("k8s://test/nope"), Class: gat.Denied, Mentions: []string{"nope"}},
		"unknown namespace": {Site: e2e.BadURL("k8s://admin/nope"), Class: gat.Permanent, Mentions: []string{"nope", "kubectl get namespaces"}},
		"unknown queue":     {Site: e2e.BadURL(kubernetes.URL) + "queue = \"nope\"\nqueue_timeout = \"10s\"\n", Mentions: []string{"no PriorityClass"}},
		"unknown image":     {Site: e2e.BadURL(kubernetes.URL) + "image = \"image.invalid/nope\"\nqueue_timeout = \"10s\"\n", Mentions: []string{"image.invalid/nope"}},
	} {
		run(name, func(_ *testing.T, b *e2e.Bench) { b.WantFailure(bad) })
	}
	run("URL alone", func(t *testing.T, b *e2e.Bench) {
		r, _ := b.Run(workload.Job{App: b.Script("true\n"), Workers: 1}, sites, func(o *runner.Config) {
			o.Sites[0] = b.TypedSite(kubernetes.URL)
		})
		e2e.WantOK(t, r)
	})
	run("two sites", func(t *testing.T, b *e2e.Bench) {
		two := strings.Replace(sites, "pilots = 2", "pilots = 1", 1) + fmt.Sprintf("[site.lab]\nurl = %q\nslots = 1\n", b.URL(g.Plain))
		job := workload.Job{App: b.Script("true"), Workers: 2}
		r := b.Start(job, two, nil).End(time.Minute)
		e2e.WantError(t, r.Err, "site kube", "--network host")
		job.Network = wire.NetworkHost
		e2e.WantOK(t, b.Start(job, two, nil).End(timeout))
	})
	run("image", func(t *testing.T, b *e2e.Bench) {
		spec := workload.Spec{Dir: b.Dir, Command: []string{"greet", "hello"}, Image: "docker://" + c.Image(t)}
		job, err := workload.Resolve(workload.FullSpec{Spec: spec}, workload.Target{Remote: true})
		if err != nil {
			t.Fatal(err)
		}
		r, _ := b.Run(*job, sites+"image = \"image.invalid/unused\"\n", nil)
		e2e.WantOK(t, r)
		if got, _ := os.ReadFile(filepath.Join(r.Out, "worker-0", "stdout")); string(got) != "hello\n" {
			t.Errorf("the worker printed %q, want hello", got)
		}
	})
	run("quota", func(t *testing.T, b *e2e.Bench) {
		x := b.Start(workload.Job{App: b.Script("true"), Workers: 1}, kubernetesSite(kubernetes.QuotaURL), nil)
		x.Await("the reason", timeout, func(e record.Event) bool {
			s, ok := e.Data.(record.SiteChanged)
			return ok && strings.Contains(s.Reason, "exceeded quota")
		})
		close(x.Graceful)
		if r := x.End(timeout); len(r.Report.Leftovers) > 0 {
			t.Errorf("leftovers: %+v", r.Report.Leftovers)
		}
	})
	run("eviction and server restart", func(t *testing.T, b *e2e.Bench) {
		const script = "echo started\nuntil [ -e " + kubernetes.Shared + "/end ]; do sleep 0.2; done\n"
		x := b.Start(workload.Job{App: b.Script(script), Workers: 1}, strings.Replace(sites, "pilots = 2", "pilots = 1", 1), nil)
		x.Worker(0, 1, record.WorkerRunning, timeout)
		c.Node.Run(t, "kubectl drain kube --delete-emptydir-data; kubectl uncordon kube")
		x.Worker(0, 2, record.WorkerRunning, timeout)
		c.RestartAPIServer(t)
		c.Node.Run(t, `touch "$1/end"`, kubernetes.Shared)
		e2e.WantOK(t, x.End(timeout))
	})
	run("killed launcher without gc", func(t *testing.T, b *e2e.Bench) {
		x := b.StartChild(e2e.Child{App: b.Script("echo started\nexec sleep 3000\n"), Workers: 2, Sites: sites + "lease = \"30s\"\n", Poll: time.Second, StartTimeout: timeout})
		if err := x.Cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		_ = x.Wait(time.Minute) // the error reports the signal
	})
}
