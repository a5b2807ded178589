//go:build unix

package runner_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
)

// startWith starts a run whose sites have the given queues.
func startWith(b *e2e.Bench, queues []*fakeQueue, job workload.Job, sites ...*sites.Site) *e2e.Live {
	b.T.Helper()
	return b.Start(job, "[site.none]\nurl = \"local:\"\n", func(o *runner.Config) {
		o.Dial = nil
		o.Sites = sites
		o.Backends = []gat.Backend{local.Backend{}}
		o.Poll = 50 * time.Millisecond
		for _, q := range queues {
			o.Backends = append(o.Backends, q)
		}
	})
}

// localBench returns a bench without a network, and marks the test as parallel.
func localBench(t *testing.T) *e2e.Bench {
	t.Parallel()
	return e2e.NewBenchIn(t, nil)
}

// empty fails the test if the queue has a job that has not ended.
func (q *fakeQueue) empty() {
	q.t.Helper()
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, j := range q.jobs {
		if !j.State.Final() {
			q.t.Errorf("job %s is left in the queue: %s", j.id, j.State)
		}
	}
}

// TestQueue runs a job through a queue, once with the pilot binary inside the batch job and once with it
// in a shared directory.
func TestQueue(t *testing.T) {
	t.Parallel()
	for _, shared := range []bool{false, true} {
		t.Run(fmt.Sprintf("shared=%v", shared), func(t *testing.T) {
			b := localBench(t)
			q := newFakeQueue(t, "fake")
			site := q.site(2)
			if shared {
				site.Shared = t.TempDir()
			}
			x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo rank $ZORILLA_RANK of $ZORILLA_SIZE\n"), Workers: 2}, site)
			r := x.End(2 * time.Minute)
			e2e.WantOK(t, r)
			for rank := range 2 {
				if got, want := b.Stdout(r, rank), fmt.Sprintf("rank %d of 2\n", rank); got != want {
					t.Errorf("rank %d printed %q, want %q", rank, got, want)
				}
			}
			if q.submits != 1 || q.cancels > 1 {
				t.Errorf("%d submissions, %d cancellations; want one, and one at most", q.submits, q.cancels)
			}
			q.empty()
			e2e.WantNoLocalLeftovers(t, r.Run)
			if shared {
				if left, _ := filepath.Glob(filepath.Join(site.Shared, "*")); len(left) > 0 {
					t.Errorf("left in the shared directory: %q", left)
				}
			}
		})
	}
}

// Files that a pilot cannot remove from its compute node are reported as leftovers.
func TestQueueReportsLeftoversOnNode(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.temp = t.TempDir()
	probe := filepath.Join(q.temp, "probe")
	if err := os.WriteFile(probe, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("chattr", "+i", probe).CombinedOutput(); err != nil {
		t.Skipf("cannot create an immutable file: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("chattr", "-R", "-i", q.temp).CombinedOutput(); err != nil {
			t.Errorf("chattr: %v: %s", err, out)
		}
	})
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here; mkdir d; echo x >d/fast; chattr +i d/fast\n"), Workers: 1}, q.site(1))
	r := x.End(2 * time.Minute)
	if r.Outcome != record.OutcomeOK || len(r.Report.Leftovers) != 1 || r.Report.Leftovers[0].Host == "" || !strings.Contains(r.Report.Leftovers[0].Reason, "d/fast") {
		t.Errorf("%s: left %+v; want the directory on the node, for d/fast", r.Outcome, r.Report.Leftovers)
	}
	if s := x.Site("fake", record.SiteUnclean, time.Second); !strings.Contains(s.Error, "d/fast") {
		t.Errorf("the site's error is %q, want it to name d/fast", s.Error)
	}
	q.empty()
}

// If the site requests no size, a pilot gets no more workers than the queue's nodes have cores, even if it
// offers more.
func TestQueueClaims(t *testing.T) {
	if runtime.NumCPU() < 2 {
		t.Skip("a pilot on a machine of one core cannot offer more")
	}
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.claims = 2
	q.cores = 1
	site := q.site(1)
	site.Slots = 0
	site.Cores = 0
	// A worker fails if another one runs at the same time.
	alone := filepath.Join(b.Dir, "alone")
	app := b.Script("mkdir " + alone + " || exit 9\nsleep 1\nrmdir " + alone + "\n")
	r := startWith(b, []*fakeQueue{q}, workload.Job{App: app, Workers: 2, Min: 1}, site).End(2 * time.Minute)
	e2e.WantOK(t, r)
	q.empty()
}

// gateHere returns a shell command that waits for a file, and a function that creates the file.
func gateHere(b *e2e.Bench) (wait string, open func()) {
	path := filepath.Join(b.Dir, "gate")
	return "while [ ! -e " + path + " ]; do sleep 0.05; done\n", func() {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			b.T.Error(err)
		}
	}
}

// A rejected submission is not retried, and the job runs at another site if there is one.
func TestQueueRejectsSubmission(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	other := newFakeQueue(t, "other")
	q.refuse = func(gat.JobSpec) error {
		return &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: errors.New("invalid partition specified: fast")}
	}
	x := startWith(b, []*fakeQueue{q, other}, workload.Job{App: b.Script("echo here\n"), Workers: 1}, q.site(1), other.site(1))
	s := x.Site("fake", record.SiteFailed, time.Minute)
	if !strings.Contains(s.Error, "invalid partition specified: fast") {
		t.Errorf("the site failed with %q, want the scheduler's message", s.Error)
	}
	e2e.WantOK(t, x.End(2*time.Minute))
	if q.submits != 1 {
		t.Errorf("the invalid job was submitted %d times, want 1", q.submits)
	}

	b = e2e.NewBenchIn(t, nil)
	x = startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n"), Workers: 1}, q.site(1))
	r := x.End(2 * time.Minute)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites || !strings.Contains(fmt.Sprint(r.Err), "invalid partition") {
		t.Errorf("outcome %s, exit %d, error %v; want outcome sites with the scheduler's message", r.Outcome, r.Exit, r.Err)
	}
	if len(r.Report.Leftovers) > 0 {
		t.Errorf("leftovers %v", r.Report.Leftovers)
	}
}

// Each pilot stores its own copy of an input, so a large one makes workers share pilots.
func TestLargeInputEnlargesPilots(t *testing.T) {
	t.Parallel()
	for size, wantCores := range map[int64]int{1 << 10: 1, 300 << 20: 4} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			b := localBench(t)
			input := filepath.Join(t.TempDir(), "data")
			if err := errors.Join(os.WriteFile(input, nil, 0o600), os.Truncate(input, size)); err != nil {
				t.Fatal(err)
			}

			q := newFakeQueue(t, "fake")
			q.cores = 4
			var first *gat.JobSpec
			q.refuse = func(spec gat.JobSpec) error {
				first = cmp.Or(first, &spec)
				return &gat.Error{Class: gat.Denied, Op: gat.OpSubmit, Err: errors.New("refused")}
			}
			site := q.site(0)
			site.Slots = 0
			site.Cores = 0

			job := workload.Job{
				App:    b.Script("true\n"),
				Inputs: []workload.Input{{Src: input, Dst: "data"}},
				Sweep:  &tasks.Sweep{Numbers: []int{1, 2, 3, 4}},
			}
			startWith(b, []*fakeQueue{q}, job, site).End(2 * time.Minute)
			if got := max(1, first.Resources.Cores); got != wantCores {
				t.Errorf("the first pilots ask for %d cores, want %d", got, wantCores)
			}
		})
	}
}

// Without a hub, the launcher reaches pilots through the scheduler. The two pilots share one node.
func TestQueueWithoutHub(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	site := q.site(2)
	site.NoHub = true
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo rank $ZORILLA_RANK\n"), Workers: 2}, site)
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	for rank := range 2 {
		if got, want := b.Stdout(r, rank), fmt.Sprintf("rank %d\n", rank); got != want {
			t.Errorf("rank %d printed %q, want %q", rank, got, want)
		}
	}
	if n := x.Count(func(e record.Event) bool {
		p, ok := e.Data.(record.PilotChanged)
		return ok && p.Role == wire.RoleHub
	}); n > 0 {
		t.Error("a hub was started")
	}
	if n := x.Count(func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && strings.Contains(format.WithHints(w.Text, w.Hints), ".shared=DIR")
	}); n != 1 {
		t.Errorf("got %d warnings that results can be lost without a hub, want 1", n)
	}
	q.empty()
	e2e.WantNoLocalLeftovers(t, r.Run)
}

// stateNow returns a copy of the state directory as it would be if the launcher died now.
func stateNow(b *e2e.Bench, x *e2e.Live) string {
	t := b.T
	state := filepath.Join(b.Dir, "state")
	t.Helper()
	kept := filepath.Join(b.Dir, "kept", "runs")
	if err := os.MkdirAll(filepath.Join(kept, x.Name), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"ledger.jsonl", "events.jsonl"} {
		data, err := os.ReadFile(filepath.Join(state, "runs", x.Name, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(kept, x.Name, name), data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Dir(kept)
}

// startUnwritable starts a run in a queue, and makes the worker's result directory unwritable. The fix
// function makes it writable again.
func startUnwritable(b *e2e.Bench, q *fakeQueue) (x *e2e.Live, dir string, fix func()) {
	b.T.Helper()
	wait, open := gateHere(b)
	x = startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n" + wait + "seq 100000 >result\n"), Workers: 1}, q.site(1))
	x.Running(1)
	out := x.Await("the run's directory", time.Second, func(e record.Event) bool { return e.Data.EventType() == "run" }).Data.(record.RunStarted).Out
	dir = filepath.Join(out, "worker-0")
	aside := filepath.Join(out, "aside")
	if err := errors.Join(os.Symlink("/nowhere", aside), e2e.Exchange(dir, aside)); err != nil {
		b.T.Fatal(err)
	}
	open()
	awaitWarning(x, out)
	return x, dir, func() {
		b.T.Helper()
		if err := errors.Join(e2e.Exchange(dir, aside), os.Remove(aside)); err != nil {
			b.T.Fatal(err)
		}
	}
}

func awaitWarning(x *e2e.Live, text string) {
	x.Await(text, time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && strings.Contains(format.WithHints(w.Text, w.Hints), text)
	})
}

// preempt makes the scheduler end the only pilot, which hands its results to the hub on the head node.
func preempt(x *e2e.Live, q *fakeQueue) {
	q.do(func() { q.job(0).kill(syscall.SIGTERM) })
	x.Await("the warning that the hub has the results", time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && w.Site == q.name && strings.HasPrefix(w.Text, record.WorkerWarning(q.name, 0, "").Text)
	})
	q.do(func() { q.job(0).kill(syscall.SIGKILL) })
	q.await("the pilot is gone", func() bool { return q.job(0).State.Final() })
}

// wantResult checks the result file that the worker of startUnwritable writes.
func wantResult(t *testing.T, dir string) {
	t.Helper()
	result, err := os.ReadFile(filepath.Join(dir, "result"))
	if lines := strings.Split(string(result), "\n"); err != nil || len(lines) != 100001 || lines[99999] != "100000" {
		t.Errorf("%d lines are in %s, want 100000: %v", len(lines)-1, dir, err)
	}
}

// Results that were not downloaded before a preemption are fetched from the head node, and the program
// does not run again.
func TestQueueResultsSurvivePreemption(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	x, dir, fix := startUnwritable(b, q)
	preempt(x, q)
	fix()
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	wantResult(t, dir)
	if got := b.Stdout(r, 0); got != "here\n" || x.Restarts() > 0 {
		t.Errorf("the worker printed %q and was restarted %d times", got, x.Restarts())
	}
	q.empty()
	e2e.WantNoLocalLeftovers(t, r.Run)
}

// If the launcher can never write the results, the head node holds them, with or without a
// preemption. The report has their location, and gc removes them.
func TestQueueRetainsUndeliveredResults(t *testing.T) {
	t.Parallel()
	for name, preempted := range map[string]bool{"preempted": true, "not preempted": false} {
		t.Run(name, func(t *testing.T) { testRetainedResults(t, preempted) })
	}
}

func testRetainedResults(t *testing.T, preempted bool) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	x, _, _ := startUnwritable(b, q)
	if preempted {
		preempt(x, q)
	}
	close(x.Graceful)
	r := x.End(2 * time.Minute)
	undelivered := r.Report.Workers[0].Undelivered
	if r.Exit == 0 || undelivered == nil || undelivered.Path == "" {
		t.Fatalf("exit %d, away %+v; want a directory of the head node that has the results", r.Exit, undelivered)
	}
	wantHeld(t, undelivered)
	collect(b, x, q, undelivered.Path)
}

// wantHeld checks that results have a record at their site, by which zorilla attach finds them.
func wantHeld(t *testing.T, u *record.Undelivered) {
	t.Helper()
	if records := held.Paths(u.Path); !u.Attachable || len(records) == 0 {
		t.Errorf("the results are %+v, with the records %q; want some that can be attached", u, records)
	}
}
