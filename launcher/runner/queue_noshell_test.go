//go:build unix

package runner_test

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// A scheduler without a shell needs a public hub. Plan, check and run report that, and submit nothing.
func TestQueueWithoutShellNeedsPublicHub(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	var o runner.Config
	noShell(q)(&o)
	job := workload.Job{App: b.Script("true\n"), Workers: 1}
	const want = "HOST:PORT"

	_, err := runner.PlanRun(t.Context(), o, job, runner.Options{})
	e2e.WantError(t, err, "fake", want)
	if c := check.Sites(t.Context(), o.Sites, check.Options{Access: o.Access})[0]; len(c.Problems) != 1 || !strings.Contains(c.Problems.String(), want) {
		t.Errorf("the check reported %q, want only the missing public hub", c.Problems)
	}
	r, _ := b.Run(job, e2e.BadURL("local:"), noShell(q))
	e2e.WantError(t, r.Err, "fake", want)
	if r.Exit != record.ExitSites || q.submits != 0 {
		t.Errorf("exit %d after %d submissions, want %d after none", r.Exit, q.submits, record.ExitSites)
	}
}

// A launcher that is a public hub serves the pilot binary, and admits the pilot.
func TestQueueWithoutShellJoinsLauncher(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	r, _ := b.Run(workload.Job{App: b.Script("true\n"), Workers: 1}, e2e.BadURL("local:"), func(o *runner.Config) {
		noShell(q)(o)
		o.Listen = l.Addr().String()
		o.OpenPort = func(_, _ string) (net.Listener, error) { return l, nil }
	})
	e2e.WantOK(t, r)
	if got := e2e.Receipt(t, r).Listen; !slices.Equal(got, []string{l.Addr().String()}) {
		t.Errorf("the receipt lists the ports %q, want %s", got, l.Addr())
	}
	if err := l.Close(); !errors.Is(err, net.ErrClosed) {
		t.Error("the port is still open after the run")
	}
}

// The queued jobs of a site without a shell are cancelled by gc, and at the end of a run.
func TestQueueNoShellCancelled(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.arrive = nil
	public := q.site(1)
	public.Name = "public"
	public.Public = "192.0.2.1:7420"
	public.After = time.Hour
	x := b.Start(workload.Job{App: b.Script("true\n"), Workers: 1}, e2e.BadURL("local:"), noShell(q, public))
	x.Site("fake", record.SiteQueued, time.Minute)

	var o runner.Config
	noShell(q)(&o)
	report, err := cleanup.Run(t.Context(), cleanup.Options{Access: o.Access, Runs: []string{x.Name}, State: stateNow(b, x)})
	if err != nil || len(report.Runs) != 1 || len(report.Runs[0].Left) > 0 || len(report.Runs[0].Removed) != 1 {
		t.Errorf("gc: %+v, error %v; want one submission removed", report, err)
	}
	x.Site("fake", record.SiteFailed, time.Minute) // a job that somebody has cancelled is not replaced
	close(x.Now)
	r := x.End(time.Minute)
	text, err := os.ReadFile(filepath.Join(r.Out, "receipt.json"))
	var got receipt.Receipt
	err = errors.Join(err, json.Unmarshal(text, &got))
	if !slices.ContainsFunc(got.Sites, func(s receipt.Site) bool { return len(s.Unchecked) > 0 }) {
		t.Errorf("the receipt claims more than was checked (%v):\n%s", err, text)
	}
	if len(r.Report.Leftovers) > 0 {
		t.Errorf("leftovers: %+v", r.Report.Leftovers)
	}
	q.empty()
}

// noShell makes a run use q as a scheduler without a shell, together with the other sites.
func noShell(q *fakeQueue, others ...*sites.Site) func(*runner.Config) {
	return func(o *runner.Config) {
		backend := e2e.NoShell{Backend: q}
		site := q.site(1)
		site.Kind = backend.Kind()
		o.Backends = []gat.Backend{backend}
		o.Sites = append(others, site)
		o.Poll = 50 * time.Millisecond
	}
}
