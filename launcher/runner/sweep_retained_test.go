//go:build unix

package runner_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// startUnwritableSweep starts a sweep on one slot. It returns when tasks 7, 8 and 12 have ended and the
// launcher cannot write their results. Task 20 runs until fix makes the output directory writable.
func startUnwritableSweep(b *e2e.Bench, q *fakeQueue, site *sites.Site) (x *e2e.Live, fix func()) {
	b.T.Helper()
	wait, open := gateHere(b)
	last := filepath.Join(b.Dir, "last")
	script := wait + "echo $ZORILLA_TASK $ZORILLA_ATTEMPT; seq 100000 >result\n" +
		"if [ $ZORILLA_TASK = 20 ]; then : >" + last + "; while [ -e " + last + " ]; do sleep 0.05; done; fi\n"
	x = startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script(script), Sweep: &tasks.Sweep{Numbers: []int{7, 8, 12, 20}, MaxConcurrent: 1}}, site)
	out := x.Await("the run's directory", time.Minute, func(e record.Event) bool { return e.Data.EventType() == "run" }).Data.(record.RunStarted).Out
	part := filepath.Join(out, ".part")
	if err := errors.Join(os.Remove(part), os.WriteFile(part, nil, 0o600)); err != nil {
		b.T.Fatal(err)
	}
	open()
	awaitWarning(x, out)
	e2e.Eventually(b.T, "the last task runs", time.Minute, func() bool { _, err := os.Stat(last); return err == nil })
	return x, func() {
		b.T.Helper()
		if err := errors.Join(os.Remove(part), os.Mkdir(part, 0o700), os.Remove(last)); err != nil {
			b.T.Fatal(err)
		}
	}
}

// wantTasks checks that dir has the results of the first attempts of the given tasks.
func wantTasks(t *testing.T, dir string, numbers ...int) {
	t.Helper()
	for _, n := range numbers {
		wantResult(t, filepath.Join(dir, tasks.Name(n)))
		if out, err := os.ReadFile(filepath.Join(dir, tasks.Name(n), "stdout")); string(out) != fmt.Sprintln(n, 1) {
			t.Errorf("task %d printed %q: %v", n, out, err)
		}
	}
}

const siteHere = "[site.here]\nurl = \"local:\"\nslots = 1\n"

// Tasks do not run again when the launcher temporarily cannot write their results.
func TestTasksWaitForWritableOutput(t *testing.T) {
	b := localBench(t)
	x, fix := startUnwritableSweep(b, newFakeQueue(t, "fake"), b.Sites(siteHere)[0])
	fix()
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	wantTasks(t, r.Out, 7, 8, 12, 20)
}

// Results that the launcher can never write are retained after the run. report.json has their location,
// and gc removes them.
func TestUndeliveredTaskResultsAreRetained(t *testing.T) {
	t.Parallel()
	for _, where := range []string{"host", "queue", "preempted queue"} {
		t.Run(where, func(t *testing.T) {
			b := localBench(t)
			q := newFakeQueue(t, "fake")
			q.temp = os.TempDir()
			site := q.site(1)
			if where == "host" {
				site = b.Sites(siteHere)[0]
			}
			log, err := os.Create(filepath.Join(b.Dir, "log"))
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			b.Log = slog.New(slog.NewTextHandler(log, nil))
			x, _ := startUnwritableSweep(b, q, site)
			listed := "7-8,12"
			if where == "preempted queue" {
				listed = "7" // a task that ends just before the signal counts as stopped by it
				q.do(func() { q.arrive = nil; q.job(0).kill(syscall.SIGTERM) })
				e2e.Eventually(t, "the launcher knows that the hub has the first task", time.Minute, func() bool {
					text, _ := os.ReadFile(log.Name())
					return strings.Contains(string(text), " first=7 ")
				})
				q.do(func() { q.job(0).kill(syscall.SIGKILL) })
				q.await("the pilot is gone", func() bool { return q.job(0).State.Final() })
			}
			close(x.Graceful)
			r := x.End(2 * time.Minute)
			report, err := record.ReadReport(filepath.Join(r.Out, "report.json"))
			if err != nil || r.Exit == 0 || len(report.Sweep.Undelivered) != 1 || !strings.HasPrefix(report.Sweep.Undelivered[0].Tasks, listed) {
				t.Fatalf("exit %d, report %+v, error %v; want one place with tasks %s", r.Exit, report.Sweep, err, listed)
			}
			undelivered := report.Sweep.Undelivered[0]
			wantHeld(t, &undelivered)
			collect(b, x, q, undelivered.Path)
		})
	}
}

// collect removes a directory of retained results with gc, and checks that nothing remains.
func collect(b *e2e.Bench, x *e2e.Live, q *fakeQueue, dir string) {
	t := b.T
	t.Helper()
	discard := func(context.Context, string, []string) bool { return true }
	if _, err := cleanup.Run(t.Context(), cleanup.Options{Discard: discard, Runs: []string{x.Name}, State: filepath.Join(b.Dir, "state"), Access: sites.Access{Backends: []gat.Backend{local.Backend{}, q}}}); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s after gc: %v", dir, err)
	}
	e2e.Eventually(t, "the run's processes have exited", time.Minute, func() bool { return len(e2e.LocalProcesses(x.Name)) == 0 })
	q.empty()
	e2e.WantNoLocalLeftovers(t, x.Name)
}
