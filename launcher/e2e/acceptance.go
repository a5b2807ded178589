package e2e

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// A RealRun describes the site on which [Bench.WantRealRun] tests a backend.
type RealRun struct {
	// Sites is the text of the sites file.
	Sites string
	// Site names the site that runs all workers. It must have room for two pilots with one slot each. Other sites
	// can only provide a public hub.
	Site string
	// TwoHosts means that the site's pilots cannot share a host, so the jar must run on two hosts.
	TwoHosts bool
	// Listen, if not empty, is the HOST:PORT at which the launcher is a public hub.
	Listen string
	// Jobs returns the jobs that the site's server has for the user, in any form. It must bypass the backend.
	Jobs func(t testing.TB) []string
	// Timeout limits each wait: for workers to start, for a run to end, and for the jobs to disappear. Zero means
	// three minutes.
	Timeout time.Duration
}

// WantRealRun runs the subtests that every backend must pass against its real server:
//
//   - "sweep" runs six tasks, with arguments that a shell would split or expand;
//   - "jar" runs a Java program on two pilots;
//   - "cancel" interrupts a run;
//   - "gc" kills the launcher and cleans up after it.
//
// After each, the server must have no job, and no host may have leftovers. The first failure ends the test, because
// its leftovers would fail the other subtests. b.T must be a *testing.T. The backend's credentials must be in b.Home
// or in the environment.
//
// A pilot without a launcher removes its files about a second after SIGTERM. The server must allow that time before
// SIGKILL, or remove the job's directory itself.
func (b *Bench) WantRealRun(r RealRun) {
	b.T.Helper()
	r.Timeout = cmp.Or(r.Timeout, 3*time.Minute)
	for _, step := range []struct {
		name string
		run  func(*Bench) (session string)
	}{{"sweep", r.sweep}, {"jar", r.jar}, {"cancel", r.cancel}, {"gc", r.gc}} {
		passed := b.T.(*testing.T).Run(step.name, func(t *testing.T) {
			sub := *b
			sub.Dir = t.TempDir()
			sub.T = t
			r.wantNothingLeft(&sub, step.run(&sub))
		})
		if !passed {
			b.T.FailNow()
		}
	}
}

// endless is a worker script that runs until it is killed.
const endless = "echo started\nexec sleep 3000\n"

func (r RealRun) start(b *Bench, job workload.Job) *Live {
	job.Sites = []string{r.Site}
	return b.Start(job, r.Sites, func(o *runner.Config) {
		PollOften(o)
		o.Listen = r.Listen
	})
}

func (r RealRun) sweep(b *Bench) string {
	const argument = "a b $(id -u) 'c'"
	x := r.start(b, workload.Job{
		App:   b.Script(`echo "$1 $2"`),
		Args:  []string{"{}", argument},
		Sweep: &tasks.Sweep{Numbers: []int{1, 2, 3, 4, 5, 6}},
	})
	result := x.End(2 * r.Timeout)
	WantOK(b.T, result)
	for _, task := range strings.Fields("1 2 3 4 5 6") {
		got, err := os.ReadFile(filepath.Join(result.Out, "task-"+task, "stdout"))
		if want := task + " " + argument + "\n"; string(got) != want {
			b.T.Errorf("task %s printed %q, error %v; want %q", task, got, err, want)
		}
	}
	return result.Run
}

func (r RealRun) jar(b *Bench) string {
	result := r.start(b, workload.Job{App: b.Jar(), Workers: 2}).End(2 * r.Timeout)
	WantOK(b.T, result)
	for rank := range 2 {
		if got := strings.TrimSpace(b.Stdout(result, rank)); got != strconv.Itoa(rank) {
			b.T.Errorf("rank %d printed %q, want its rank", rank, got)
		}
	}
	if w := result.Report.Workers; len(w) != 2 || w[0].Node == w[1].Node || w[0].Site != r.Site || w[1].Site != r.Site {
		b.T.Errorf("got workers %+v, want two on different pilots of %s", w, r.Site)
	} else if r.TwoHosts && w[0].Host == w[1].Host {
		b.T.Errorf("both workers ran on the host %q, want two hosts", w[0].Host)
	}
	return result.Run
}

func (r RealRun) cancel(b *Bench) string {
	x := r.start(b, workload.Job{App: b.Script(endless), Workers: 2})
	for rank := range 2 {
		x.Worker(rank, 1, record.WorkerRunning, r.Timeout)
	}
	r.wantJobs(b)
	close(x.Graceful)
	result := x.End(r.Timeout)
	if result.Outcome != record.OutcomeInterrupted || len(result.Report.Leftovers) > 0 {
		b.T.Errorf("got outcome %q and leftovers %+v, want an interrupted run without leftovers", result.Outcome, result.Report.Leftovers)
	}
	return result.Run
}

// gc uses the default lease, which is too long for the pilots to end by themselves.
func (r RealRun) gc(b *Bench) string {
	x := b.StartChild(Child{App: b.Script(endless), Workers: 2, Sites: r.Sites, Only: []string{r.Site}, Poll: time.Second, StartTimeout: r.Timeout, Listen: r.Listen})
	if err := x.Cmd.Process.Kill(); err != nil {
		b.T.Fatal(err)
	}
	_ = x.Wait(time.Minute) // the error reports the signal
	r.wantJobs(b)
	report, err := cleanup.Run(b.T.Context(), cleanup.Options{
		Access:  b.Access(),
		Runs:    []string{x.Session},
		State:   filepath.Join(b.Dir, "state"),
		Discard: func(context.Context, string, []string) bool { return true },
	})
	if err != nil || len(report.Runs) != 1 || len(report.Runs[0].Removed) == 0 || len(report.Runs[0].Left) > 0 {
		b.T.Errorf("gc returned %+v, error %v; want resources removed and none left", report, err)
	}
	return x.Session
}

// wantJobs checks that r.Jobs detects the jobs of a run.
func (r RealRun) wantJobs(b *Bench) {
	b.T.Helper()
	if len(r.Jobs(b.T)) == 0 {
		b.T.Error("the server has no jobs while the workers run")
	}
}

func (r RealRun) wantNothingLeft(b *Bench, session string) {
	b.T.Helper()
	timeout := load.After(r.Timeout)
	for jobs := r.Jobs(b.T); len(jobs) > 0; jobs = r.Jobs(b.T) {
		select {
		case <-time.After(time.Second):
		case <-timeout:
			b.T.Fatalf("the server still has jobs %v after the run: %q", r.Timeout, jobs)
		}
	}
	WantNoLocalLeftovers(b.T, session)
	b.Net.NoLeftovers(b.T)
}

// Jar builds a Java program that prints its rank, and returns the path of its jar.
func (b *Bench) Jar() string {
	b.T.Helper()
	const source = `class App { public static void main(String[] a) { System.out.println(System.getenv("ZORILLA_RANK")); } }`
	cmd := exec.CommandContext(b.T.Context(), "sh", "-ec", `echo "$1" >App.java; javac --release 17 App.java; jar cfe app.jar App App.class`, "sh", source)
	cmd.Dir = b.T.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		b.T.Fatalf("build a jar: %v\n%s", err, out)
	}
	return filepath.Join(cmd.Dir, "app.jar")
}
