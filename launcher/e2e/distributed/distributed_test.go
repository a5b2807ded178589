// This suite runs real distributed programs across two sites behind firewalls. It runs only through
// .ci/suites.
package distributed_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

func TestMain(m *testing.M) { e2e.Main(m) }

const root = "../../../"

type world struct {
	*e2e.Bench
	wan   *testbed.WAN
	sites string
}

func newWorld(t testing.TB, slots int) world {
	long.Require(t)
	env := testbed.Conda(t, "parallel", "python=3.12", "pytorch=*=cpu_generic*", "distributed", "ray-core", "numpy")
	w, b, sites := e2e.TwoSites(t, slots)
	return world{b, w, fmt.Sprintf("[defaults]\nsetup = ['export PATH=%s/bin:$PATH OMP_NUM_THREADS=1']\n%s", env, sites)}
}

func eachMethod(t *testing.T, slots int, f func(*testing.T, world)) {
	t.Run("seccomp", func(t *testing.T) { f(t, newWorld(t, slots)) })
	t.Run("namespaces", func(t *testing.T) {
		w := newWorld(t, slots)
		for _, s := range w.wan.Sites {
			e2e.WithoutSeccomp(t, s.Head)
		}
		f(t, w)
	})
}

// python returns a job that runs a Python file, through a wrapper script if one is given.
func (w world) python(workers int, script, file string, args ...string) workload.Job {
	if script == "" {
		script = w.Script(`exec "$@"`)
	}
	return workload.Job{Workers: workers, App: script, Args: append([]string{"python3", filepath.Base(file)}, args...), Inputs: []workload.Input{{Src: file}}}
}

func (w world) start(j workload.Job, agentLease time.Duration) *e2e.Live {
	return w.Start(j, w.sites, func(o *runner.Config) {
		o.AgentLease = agentLease
		e2e.AddListener(o, func(e record.Event) {
			if out, ok := e.Data.(record.OutputWritten); ok && out.Stream == record.Stderr {
				w.T.Logf("[%d] %s", out.Rank, out.Data)
			}
		})
	})
}

func (w world) want(x *e2e.Live, rank int, text string) {
	w.T.Helper()
	r := x.End(6 * time.Minute)
	e2e.WantOK(w.T, r)
	if got := w.Stdout(r, rank); !strings.Contains(got, text) {
		w.T.Errorf("worker %d printed %q, want %q", rank, got, text)
	}
	w.wan.NoLeftovers(w.T)
}

func printed(rank int, text string) func(record.Event) bool {
	return func(e record.Event) bool {
		out, ok := e.Data.(record.OutputWritten)
		return ok && out.Rank == rank && out.Stream == record.Stdout && strings.Contains(string(out.Data), text)
	}
}

func TestPyTorch(t *testing.T) {
	eachMethod(t, 2, func(_ *testing.T, w world) { w.want(w.start(w.python(3, "", "testdata/gloo.py"), 0), 2, "6 6\n") })
}

func TestExamples(t *testing.T) {
	for _, name := range []string{"dask", "ray"} {
		t.Run(name, func(t *testing.T) {
			run := func(_ *testing.T, w world) {
				dir := root + "examples/" + name + "/"
				w.want(w.start(w.python(2, dir+name+".sh", dir+"squares.py"), 0), 0, "333328333350000 from 2 workers\n")
			}
			eachMethod(t, 1, run)
			t.Run("host", func(t *testing.T) {
				w := newWorld(t, 2)
				w.sites, _, _ = strings.Cut(w.sites, "[site.west]")
				run(t, w)
			})
		})
	}
}

func TestDaskOutlivesASite(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	j := w.python(2, root+"examples/dask/dask.sh", "testdata/survive.py")
	j.OnFailure = job.Ignore
	x := w.start(j, 30*time.Second)
	x.Await("a result on both workers", 4*time.Minute, printed(0, "ready"))
	if err := w.wan.Sites[1].Head.Kill(); err != nil {
		t.Fatal(err)
	}
	if r := x.End(4 * time.Minute); r.Exit != 0 || w.Stdout(r, 0) != "ready\n3\n" {
		t.Errorf("exit status %d, %v; worker 0 printed %q", r.Exit, r.Err, w.Stdout(r, 0))
	}
}

// A connection survives outages of its link of 20 s and 35 s, and is reset if the link remains down for
// the node_timeout of either site. The western site keeps the default, because the launcher would otherwise give it up.
func TestLinkBreaks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.sites = strings.Replace(w.sites, "[site.east]\n", "[site.east]\nnode_timeout = '1m'\n", 1)
	x := w.start(w.python(2, "", "testdata/count.py"), 0)
	west := w.wan.Sites[1]
	x.Running(2)
	for _, outage := range []time.Duration{20 * time.Second, 35 * time.Second} { // the second outage is certain to end the login
		west.Cut()
		time.Sleep(outage) //nolint:forbidigo // this is the length of the outage
		west.Restore()
		back := time.Now()
		x.OutputAfter(2, back, time.Minute)
		t.Logf("the workers continued %v after an outage of %v", time.Since(back), outage)
	}
	if x.Count(printed(0, "reset")) > 0 {
		t.Fatal("the connection was reset")
	}
	west.Cut()
	x.Await("the reset", 2*time.Minute, printed(0, "reset"))
	west.Restore()
	w.want(x, 1, "reset\n")
}

func TestTenThousandConnections(t *testing.T) {
	w := newWorld(t, 1)
	script := w.Script(`"$@" && awk '/VmHWM/ {print "the pilot took", $2, $3}' /proc/$(awk '/PPid/ {print $2}' /proc/$PPID/status)/status >&2`)
	x := w.start(w.python(2, script, root+"pilot/network/testdata/many.py", "10000"), 0)
	for n := 1000; n <= 10000; n += 1000 {
		x.Await(fmt.Sprint(n, " connections"), 6*time.Minute, printed(1, fmt.Sprint(n, " tried")))
	}
	w.want(x, 1, "10000 answered, 0 refused")
}

// BenchmarkAllreduce compares the total traffic of the sites in a run with the data that the ranks send
// between the sites.
func BenchmarkAllreduce(b *testing.B) {
	w := newWorld(b, 4)
	w.want(w.start(w.python(8, "", "testdata/gloo.py"), 0), 7, "36 36\n")
	// Gloo's ring crosses between the sites once in each direction, and each rank sends 2(n-1)/n of the
	// tensor.
	const across, headers = 2 * 2 * 7. / 8 * 32e6, 52
	var ip, payload float64
	for _, s := range w.wan.Sites {
		sent := w.wan.Traffic(s, w.wan.Local)
		ip = ip + float64(sent.Bytes)
		payload = payload + float64(sent.Bytes-headers*sent.Packets)
	}
	b.ReportMetric(payload/across, "x-payload")
	b.ReportMetric(ip/across, "x-with-TCP/IP-headers")
	if payload > 1.05*across {
		b.Errorf("the link carried %.0f bytes for %.0f bytes of data", payload, across)
	}
}
