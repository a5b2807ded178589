package faults_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// ownFarm returns a farm that the test may damage, and a Bench on its client.
func ownFarm(t *testing.T) (*testbed.Farm, *e2e.Bench) {
	t.Helper()
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	return farm, e2e.NewBench(t, farm)
}

// startTwo starts two workers of a script at the site "plain", and waits until both are running.
func startTwo(b *e2e.Bench, farm *testbed.Farm, script string, change func(*runner.Config)) *e2e.Live {
	b.T.Helper()
	x := b.Start(workload.Job{App: b.Script(script), Workers: 2}, fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n", b.URL(farm.Plain)), change)
	x.Running(2)
	return x
}

// kill sends SIGKILL to processes on a host.
func kill(b *e2e.Bench, h *testbed.Host, pids ...string) {
	b.T.Helper()
	if len(pids) == 0 {
		b.T.Fatalf("%s: no process to kill", h.Name)
	}
	b.Exec(h, append([]string{"kill", "-9"}, pids...)...)
}

// cut disconnects hosts from the network. It also ends their SSH connections, so that these do not resume
// when the network is restored.
func cut(b *e2e.Bench, hosts ...*testbed.Host) {
	b.T.Helper()
	for _, h := range hosts {
		if err := h.Cut(); err != nil {
			b.T.Fatal(err)
		}
		b.Exec(h, "pkill", "-KILL", "-f", "^sshd: alice")
	}
}

func restore(b *e2e.Bench, hosts ...*testbed.Host) {
	b.T.Helper()
	for _, h := range hosts {
		if err := h.Restore(); err != nil {
			b.T.Fatal(err)
		}
	}
}

// awaitSelfCleanup waits until an unreachable host has removed everything of a session by itself.
func awaitSelfCleanup(b *e2e.Bench, h *testbed.Host, within time.Duration) {
	b.T.Helper()
	var left []string
	defer func() {
		if b.T.Failed() {
			b.T.Logf("leftovers on %s: %q", h.Name, left)
		}
	}()
	e2e.Eventually(b.T, h.Name+" is clean", within, func() bool {
		var err error
		if left, err = h.Leftovers(b.T.Context()); err != nil {
			b.T.Fatal(err)
		}
		return len(left) == 0
	})
}

// wantUnclean checks that a run reports the site that it could not clean, and the gc command to run later.
func wantUnclean(b *e2e.Bench, x *e2e.Live, r runner.Result, site string) {
	b.T.Helper()
	if len(r.Report.Leftovers) == 0 {
		b.T.Errorf("the run reports no leftovers, although %s was unreachable", site)
	}
	for _, l := range r.Report.Leftovers {
		if l.Site != site {
			b.T.Errorf("the run reports the leftover %+v, although only %s was unreachable", l, site)
		}
	}
	n := x.Count(func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && w.Site == site && strings.Contains(format.WithHints(w.Text, w.Hints), "zorilla gc "+r.Run)
	})
	if n != 1 {
		b.T.Errorf("got %d warnings that mention zorilla gc %s, want 1", n, r.Run)
	}
}

// gc cleans up after a run, and discards its results.
func gc(b *e2e.Bench, run string) cleanup.RunReport {
	b.T.Helper()
	o := b.Options("[site.none]\nurl = \"local:\"\n")
	e2e.ShortTimeouts(0)(&o)
	yes := func(context.Context, string, []string) bool { return true }
	report, err := cleanup.Run(b.T.Context(), cleanup.Options{Runs: []string{run}, Discard: yes, State: o.State, Access: o.Access})
	if err != nil || len(report.Runs) != 1 {
		b.T.Fatalf("gc: %+v, error %v", report, err)
	}
	return report.Runs[0]
}

// wantGCLeftovers checks that gc reports leftovers only at the unreachable site, each with a reason.
func wantGCLeftovers(b *e2e.Bench, run, site string) {
	b.T.Helper()
	report := gc(b, run)
	if len(report.Left) == 0 {
		b.T.Errorf("gc reports no leftovers, although %s is unreachable", site)
	}
	for _, l := range report.Left {
		if l.Site != site || l.Reason == "" {
			b.T.Errorf("gc reports the leftover %+v, want one at %s with a reason", l, site)
		}
	}
}

// wantGCClean checks that gc removes everything.
func wantGCClean(b *e2e.Bench, run string) {
	b.T.Helper()
	if report := gc(b, run); len(report.Left) > 0 {
		b.T.Errorf("gc reports the leftovers %+v, want none", report.Left)
	}
}
