//go:build unix

package runner_test

import (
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
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// startIn starts a run whose sites have those queues.
func startIn(b *e2e.Bench, job workload.Job, sites ...*sites.Site) *e2e.Live {
	return startWith(b, nil, job, sites...)
}

func startWith(b *e2e.Bench, queues []*fakeQueue, job workload.Job, sites ...*sites.Site) *e2e.Live {
	b.T.Helper()
	return b.Start(job, "[site.none]\nurl = \"local:\"\n", func(o *runner.Config) {
		o.Dial, o.Sites, o.Backends, o.Poll = nil, sites, []gat.Backend{local.Backend{}}, 50*time.Millisecond
		for _, q := range queues {
			o.Backends = append(o.Backends, q)
		}
	})
}

// localBench is a bench without a network.
func localBench(t *testing.T) *e2e.Bench {
	t.Parallel()
	return e2e.NewBenchIn(t, nil)
}

// empty fails the test if a queue holds anything.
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

// TestQueue is a whole run through a queue, with the pilot carried and with it in a
// shared directory.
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
			e2e.NothingHere(t, r.Run)
			if shared {
				if left, _ := filepath.Glob(filepath.Join(site.Shared, "*")); len(left) > 0 {
					t.Errorf("left in the shared directory: %q", left)
				}
			}
		})
	}
}

// TestQueueRemains: what a pilot cannot remove on its node, where nobody else looks, is told.
func TestQueueRemains(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.temp = t.TempDir()
	probe := filepath.Join(q.temp, "probe")
	if err := os.WriteFile(probe, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("chattr", "+i", probe).CombinedOutput(); err != nil {
		t.Skipf("no file can be made here that resists its owner: %v: %s", err, out)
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
		t.Errorf("the site is told %q", s.Error)
	}
	q.empty()
}

// TestQueueClaims: pilots of a queue that was asked for nothing get no more workers than its
// nodes have cores, whatever they offer.
func TestQueueClaims(t *testing.T) {
	if runtime.NumCPU() < 2 {
		t.Skip("a pilot on a machine of one core cannot offer more")
	}
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.claims, q.cores = 2, 1
	site := q.site(1)
	site.Slots, site.Cores = 0, 0
	// A worker that finds another one fails.
	alone := filepath.Join(b.Dir, "alone")
	app := b.Script("mkdir " + alone + " || exit 9\nsleep 1\nrmdir " + alone + "\n")
	r := startWith(b, []*fakeQueue{q}, workload.Job{App: app, Workers: 2, Min: 1}, site).End(2 * time.Minute)
	e2e.WantOK(t, r)
	q.empty()
}

// gateHere is a script's wait for a file, and what makes the file.
func gateHere(b *e2e.Bench) (wait string, open func()) {
	path := filepath.Join(b.Dir, "gate")
	return "while [ ! -e " + path + " ]; do sleep 0.05; done\n", func() {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			b.T.Error(err)
		}
	}
}

// TestQueueLate has pilots start long after they were submitted: they join, whatever else
// has happened meanwhile. One that the job needs no more is cancelled while it waits.
func TestQueueLate(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.arrive = nil
	wait, open := gateHere(b)
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n" + wait), Workers: 2}, q.site(3))
	s := x.Site("fake", record.SiteQueued, time.Minute)
	if s.Submitted != 3 || s.Queued != 3 {
		t.Errorf("%+v, want 3 submitted and queued", s)
	}
	q.do(func() { q.job(1).Reason = "Priority" })
	x.Await("the scheduler's words", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Reason == "Priority"
	})
	q.do(func() { q.job(2).start() })
	x.Await("one pilot is up", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Up == 1 && s.Queued == 2
	})
	q.do(func() { q.job(0).start() })
	x.Running(2)
	q.await("the surplus pilot is cancelled", func() bool { return q.job(1).State == gat.Cancelled })
	open()
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	if q.submits != 1 {
		t.Errorf("%d submissions, want 1", q.submits)
	}
	q.empty()
	e2e.NothingHere(t, r.Run)
}

// TestQueueRefused: a scheduler that does not take pilots has the last word, and the job goes
// elsewhere if it can.
func TestQueueRefused(t *testing.T) {
	b := localBench(t)
	q, other := newFakeQueue(t, "fake"), newFakeQueue(t, "other")
	q.refuse = func(gat.JobSpec) error {
		return &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: errors.New("invalid partition specified: fast")}
	}
	x := startWith(b, []*fakeQueue{q, other}, workload.Job{App: b.Script("echo here\n"), Workers: 1}, q.site(1), other.site(1))
	s := x.Site("fake", record.SiteFailed, time.Minute)
	if !strings.Contains(s.Error, "invalid partition specified: fast") {
		t.Errorf("failed with %q, want the scheduler's words", s.Error)
	}
	e2e.WantOK(t, x.End(2*time.Minute))
	if q.submits != 1 {
		t.Errorf("%d submissions of what is wrong, want 1", q.submits)
	}

	b = e2e.NewBenchIn(t, nil)
	x = startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n"), Workers: 1}, q.site(1))
	r := x.End(2 * time.Minute)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites || !strings.Contains(fmt.Sprint(r.Err), "invalid partition") {
		t.Errorf("outcome %s, exit %d, error %v; want sites, the scheduler's words", r.Outcome, r.Exit, r.Err)
	}
	if len(r.Report.Leftovers) > 0 {
		t.Errorf("leftovers %v", r.Report.Leftovers)
	}
}

// TestQueueHeld: pilots that a scheduler holds are waited for as long as the site's patience.
func TestQueueHeld(t *testing.T) {
	b := localBench(t)
	q, other := newFakeQueue(t, "fake"), newFakeQueue(t, "other")
	q.arrive = func(j *fakeJob) { j.State, j.Reason = gat.Held, "PartitionNodeLimit" }
	other.arrive = nil
	site := q.site(2)
	site.Patience = time.Second
	x := startWith(b, []*fakeQueue{q, other}, workload.Job{App: b.Script("echo here\n"), Workers: 1}, site, other.site(1))
	x.Await("pilots are held", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Held == 2 && s.Reason == "PartitionNodeLimit"
	})
	s := x.Site("fake", record.SiteFailed, time.Minute)
	if !strings.Contains(s.Error, "held") || !strings.Contains(s.Error, "PartitionNodeLimit") {
		t.Errorf("failed with %q, want why", s.Error)
	}
	q.await("its pilots are cancelled", func() bool { return q.in(gat.Cancelled) == 2 })
	other.await("pilots elsewhere", func() bool { return len(other.order) == 1 })
	other.do(func() { other.job(0).start() })
	e2e.WantOK(t, x.End(2*time.Minute))
	q.empty()
	other.empty()
}

// TestQueueBroken: jobs that start and bring no pilot are the end of a site, with what they
// said.
func TestQueueBroken(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.program = func(int) []string { return []string{"/bin/sh", "-c", "echo exec format error >&2; exit 126"} }
	site := q.site(5)
	site.Shared = t.TempDir()
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n"), Workers: 1}, site)
	x.Await("why the first job brought no pilot", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && strings.Contains(s.Reason, "exit status 126") && strings.Contains(s.Reason, "exec format error")
	})
	r := x.End(2 * time.Minute)
	if r.Outcome != record.OutcomeSites || !strings.Contains(fmt.Sprint(r.Err), "exec format error") {
		t.Errorf("outcome %s, error %v; want sites, what the jobs said", r.Outcome, r.Err)
	}
	if q.submits != 1 {
		t.Errorf("%d submissions, want 1", q.submits)
	}
	q.empty()
}

// TestQueueSaysWhy has a scheduler refuse jobs for a while: its words are told at once, with the line
// of the sites file to change.
func TestQueueSaysWhy(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	refused := 0
	q.refuse = func(gat.JobSpec) error {
		if refused++; refused > 2 {
			return nil
		}
		return &gat.Error{Class: gat.Permanent, Op: gat.OpSubmit, Err: errors.New("every job needs a project"), Key: "account"}
	}
	site := q.site(1)
	site.File, site.Line, site.Keys = "/home/me/sites.toml", 7, map[string]int{"account": 9}
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n"), Workers: 1}, site)
	x.Await("the scheduler's words", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && strings.Contains(s.Reason, "every job needs a project (change account in sites.toml:9)")
	})
	e2e.WantOK(t, x.End(2*time.Minute))
}

// TestQueueLost: a pilot that is killed is replaced by a submission; a job that the scheduler
// runs again brings a pilot again.
func TestQueueLost(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	wait, open := gateHere(b)
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n" + wait), Workers: 2}, q.site(2))
	x.Running(2)
	q.do(func() { q.job(0).kill(9) })
	q.await("another is submitted", func() bool { return len(q.order) == 3 })
	x.Await("the worker runs again", time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.WorkerChanged)
		return ok && w.Attempt == 2 && w.State == record.WorkerRunning
	})
	// The scheduler runs the first job again, as after the failure of its node.
	q.await("the job is known to have ended", func() bool { return q.job(0).State.Final() })
	q.do(func() { q.job(0).start() })
	x.Await("three pilots are up", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Up == 3
	})
	open()
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	q.empty()
	e2e.NothingHere(t, r.Run)
}

// TestQueueHangs: while a submission hangs, the site still takes pilots and the job gets done.
func TestQueueHangs(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.arrive = nil
	wait, open := gateHere(b)
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n" + wait), Workers: 2, Min: 1}, q.site(2))
	x.Site("fake", record.SiteQueued, time.Minute)
	q.do(func() { q.job(0).start() })
	x.Running(1)
	q.do(func() { q.hang = true; q.job(0).kill(syscall.SIGKILL) })
	q.await("a submission hangs", func() bool { return q.hanging })
	q.do(func() { q.job(1).start() })
	open()
	e2e.WantOK(t, x.End(time.Minute))
	q.empty()
}

// TestQueueAnswerLost: jobs of a submission whose answer was lost are found by their name,
// and no others are submitted.
func TestQueueAnswerLost(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.lose = 1
	q.arrive = nil // they do not call before they are found
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n"), Workers: 2}, q.site(2))
	x.Await("the jobs are known", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Submitted == 2
	})
	q.do(func() {
		for n := range q.order {
			q.job(n).start()
		}
	})
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	q.empty()
	if n := q.in(gat.Cancelled); len(q.order) != 2 || n != 0 || q.submits != 1 {
		t.Errorf("%d jobs of %d submissions, %d cancelled; want 2, 1, 0", len(q.order), q.submits, n)
	}
	e2e.NothingHere(t, r.Run)
}

// TestQueueInside: where no hub may run pilots are called through the scheduler. Two of them
// share a node, and what they are told.
func TestQueueInside(t *testing.T) {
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
		return ok && strings.Contains(w.Text, `is lost, for no hub is there to keep it; to change that, remove hub = "none"`)
	}); n != 1 {
		t.Errorf("the run said %d times beforehand that results can be lost, want once", n)
	}
	q.empty()
	e2e.NothingHere(t, r.Run)
}

// TestQueueCoreHours: at the bound on core hours the site's pilots are cancelled.
func TestQueueCoreHours(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	site := q.site(2)
	site.MaxCoreHours = 3.0 / 3600
	wait, _ := gateHere(b)
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n" + wait), Workers: 2}, site)
	r := x.End(2 * time.Minute)
	if r.Outcome != record.OutcomeSites || !strings.Contains(fmt.Sprint(r.Err), "core hours") {
		t.Errorf("outcome %s, error %v; want sites, core hours", r.Outcome, r.Err)
	}
	if q.submits != 1 {
		t.Errorf("%d submissions, want 1", q.submits)
	}
	q.empty()
	e2e.NothingHere(t, r.Run)
}

// stateNow returns a state directory with what a launcher would leave if it died now.
func stateNow(b *e2e.Bench, x *e2e.Live) string {
	t, state := b.T, filepath.Join(b.Dir, "state")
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

// TestQueueGC: what a launcher that died left in a queue, and on its head node, is found by
// the ledger.
func TestQueueGC(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.arrive = nil
	wait, _ := gateHere(b)
	app := b.Script("echo here\n" + wait)
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: app, Workers: 2}, q.site(3))
	x.Site("fake", record.SiteQueued, time.Minute)
	kept := filepath.Join(stateNow(b, x), "runs")
	ledger, err := record.ReadLedger(filepath.Join(kept, x.Name, "ledger.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	var made []record.Kind
	for _, m := range ledger.Open() {
		if m.Leftover() {
			made = append(made, m.Kind)
		}
	}
	if len(made) != 3 || made[2] != record.KindJob {
		t.Fatalf("the ledger holds %q, want a directory, a hub and jobs", made)
	}
	report, err := cleanup.Run(t.Context(), cleanup.Options{Runs: []string{x.Name}, State: filepath.Join(b.Dir, "kept"), Access: sites.Access{Backends: []gat.Backend{local.Backend{}, q}}})
	if err != nil || len(report.Runs) != 1 || len(report.Runs[0].Left) > 0 || len(report.Runs[0].Removed) != 3 {
		t.Errorf("gc: %+v, error %v; want three things removed", report, err)
	}
	q.empty()
	if n := q.in(gat.Cancelled); n != 3 {
		t.Errorf("%d jobs were cancelled, want 3", n)
	}
	e2e.NothingHere(t, x.Name)
	close(x.Now)
	x.End(2 * time.Minute)
}

// refused starts a run in a queue whose results home cannot take. Mend lets home take them.
func refused(b *e2e.Bench, q *fakeQueue) (x *e2e.Live, dir string, mend func()) {
	b.T.Helper()
	wait, open := gateHere(b)
	x = startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo here\n" + wait + "seq 100000 >result\n"), Workers: 1}, q.site(1))
	x.Running(1)
	out := x.Await("the run's directory", time.Second, func(e record.Event) bool { return e.Data.EventType() == "run" }).Data.(record.RunStarted).Out
	dir, aside := filepath.Join(out, "worker-0"), filepath.Join(out, "aside")
	if err := errors.Join(os.Symlink("/nowhere", aside), e2e.Exchange(dir, aside)); err != nil {
		b.T.Fatal(err)
	}
	open()
	awaitWarning(x, "results cannot be written to")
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
		return ok && strings.Contains(w.Text, text)
	})
}

// takeBack has the scheduler take the only node back: the head node has the results then.
func takeBack(x *e2e.Live, q *fakeQueue) {
	q.do(func() { q.job(0).kill(syscall.SIGTERM) })
	awaitWarning(x, "waits on the head node")
	q.do(func() { q.job(0).kill(syscall.SIGKILL) })
	q.await("the pilot is gone", func() bool { return q.job(0).State.Final() })
}

// wantResult checks what refused's worker left in a directory.
func wantResult(t *testing.T, dir string) {
	t.Helper()
	result, err := os.ReadFile(filepath.Join(dir, "result"))
	if lines := strings.Split(string(result), "\n"); err != nil || len(lines) != 100001 || lines[99999] != "100000" {
		t.Errorf("%d lines are in %s, want 100000: %v", len(lines)-1, dir, err)
	}
}

// TestQueueTakenBack: results that were not home when a node was taken back come from the head
// node, and the program does not run again.
func TestQueueTakenBack(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	x, dir, mend := refused(b, q)
	takeBack(x, q)
	mend()
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	wantResult(t, dir)
	if got := b.Stdout(r, 0); got != "here\n" || x.Again() > 0 {
		t.Errorf("the worker printed %q and was started %d times again", got, x.Again())
	}
	q.empty()
	e2e.NothingHere(t, r.Run)
}

// TestQueueResultsStay: when home never can take results they stay on the head node for the lease,
// whether their node was taken back or not. The report says where, and gc removes them.
func TestQueueResultsStay(t *testing.T) {
	for name, back := range map[string]bool{"taken back": true, "at work": false} {
		t.Run(name, func(t *testing.T) { queueRefused(t, back) })
	}
}

func queueRefused(t *testing.T, back bool) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	x, _, _ := refused(b, q)
	if back {
		takeBack(x, q)
	}
	close(x.Graceful)
	r := x.End(2 * time.Minute)
	away := r.Report.Workers[0].Away
	if r.Exit == 0 || away == nil || away.Path == "" || !strings.HasPrefix(away.Fetch, "cp -a "+away.Path) {
		t.Fatalf("exit %d, away %+v; want a directory of the head node that has the results", r.Exit, away)
	}
	wantResult(t, away.Path)
	collect(b, x, q, filepath.Dir(filepath.Dir(away.Path)))
}
