package clusters_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/kubernetes"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// kubernetesSite returns a site with two pilots of one slot each.
func kubernetesSite(url string) string {
	return "[site.kube]\nurl = \"" + url + "\"\npilots = 2\nslots = 1\n"
}

func TestKubernetes(t *testing.T) {
	if !e2e.Long() {
		t.Skip("slow; set ZORILLA_LONG=1 to run it")
	}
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
			sub.T, sub.Dir = t, t.TempDir()
			test(t, &sub)
			e2e.Eventually(t, "the cluster has no objects", 2*timeout, func() bool { return len(c.Objects(t)) == 0 })
		})
	}
	run("check", func(t *testing.T, b *e2e.Bench) {
		got := check.Sites(t.Context(), b.Sites(kubernetesSite(kubernetes.QuotaURL)), check.Options{Access: b.Access()})[0]
		if !got.Usable || !strings.HasPrefix(got.Queue.Version, "v1.") || !strings.Contains(strings.Join(got.Notes, "\n"), "pods 0") {
			t.Errorf("got %+v, want a usable site with its version and quota", got)
		}
	})
	run("image", func(t *testing.T, b *e2e.Bench) {
		spec := workload.Spec{Dir: b.Dir, Command: []string{"greet", "hello"}, Image: "docker://" + c.Image(t)}
		job, err := workload.Resolve(spec, workload.Target{Remote: true})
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
	run("server restart and deleted pod", func(t *testing.T, b *e2e.Bench) {
		const script = "echo started\nuntil [ -e " + kubernetes.Shared + "/end ]; do sleep 0.2; done\n"
		x := b.Start(workload.Job{App: b.Script(script), Workers: 1}, strings.Replace(sites, "pilots = 2", "pilots = 1", 1), nil)
		x.Worker(0, 1, record.WorkerRunning, timeout)
		c.Node.Run(t, "kubectl delete pods --all")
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
