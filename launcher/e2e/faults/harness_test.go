package faults_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ownFarm gives a test hosts that it may damage, and a user of them.
func ownFarm(t *testing.T) (*testbed.Farm, *e2e.Bench) {
	t.Helper()
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	return farm, e2e.NewBench(t, farm)
}

// startTwo runs two workers of a script on the site "plain", and waits until both run.
func startTwo(b *e2e.Bench, farm *testbed.Farm, script string, change func(*runner.Config)) *e2e.Live {
	b.T.Helper()
	x := b.Start(workload.Job{App: b.Script(script), Workers: 2}, fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n", b.URL(farm.Plain)), change)
	x.Running(2)
	return x
}

// kill ends processes of a host for good, as somebody else would.
func kill(b *e2e.Bench, h *testbed.Host, pids ...string) {
	b.T.Helper()
	if len(pids) == 0 {
		b.T.Fatalf("%s: nothing to kill", h.Name)
	}
	b.Exec(h, append([]string{"kill", "-9"}, pids...)...)
}

// eventuallyUp waits until n pilots are up.
func eventuallyUp(x *e2e.Live, n int) {
	x.B.T.Helper()
	up := make(map[string]bool)
	x.Await(fmt.Sprintf("%d pilots up", n), time.Minute, func(e record.Event) bool {
		if p, ok := e.Data.(record.PilotChanged); ok && p.Role == wire.RolePilot {
			if p.State == record.PilotUp {
				up[p.Node] = true
			} else {
				delete(up, p.Node)
			}
		}
		return len(up) >= n
	})
}

// cut takes hosts off the network and ends the connections that they serve, so that
// these do not go on when the network is back.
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

// leftAlone waits until nothing of a session is left on a host that nobody can reach.
func leftAlone(b *e2e.Bench, h *testbed.Host, within time.Duration) {
	b.T.Helper()
	var left []string
	defer func() {
		if b.T.Failed() {
			b.T.Logf("left on %s: %q", h.Name, left)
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

// wantUnclean checks that a run names the site it could not clean, and the way to finish.
func wantUnclean(b *e2e.Bench, x *e2e.Live, r runner.Result, site string) {
	b.T.Helper()
	if len(r.Report.Leftovers) == 0 {
		b.T.Errorf("nothing is reported as left, though %s could not be reached", site)
	}
	for _, l := range r.Report.Leftovers {
		if l.Site != site {
			b.T.Errorf("%+v is reported as left, though only %s could not be reached", l, site)
		}
	}
	n := x.Count(func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && w.Site == site && strings.Contains(w.Text, "zorilla gc "+r.Run)
	})
	if n != 1 {
		b.T.Errorf("%d warnings name zorilla gc %s, want one", n, r.Run)
	}
}

// gc cleans up after a run.
func gc(b *e2e.Bench, run string) cleanup.RunReport {
	b.T.Helper()
	o := b.Options("[site.none]\nurl = \"local:\"\n")
	e2e.Impatient(0)(&o)
	report, err := cleanup.Run(b.T.Context(), cleanup.Options{Runs: []string{run}, State: o.State, Access: o.Access})
	if err != nil || len(report.Runs) != 1 {
		b.T.Fatalf("gc: %+v, error %v", report, err)
	}
	return report.Runs[0]
}

// gcFinds checks that gc names the site that it cannot reach, with a reason.
func gcFinds(b *e2e.Bench, run, site string) {
	b.T.Helper()
	report := gc(b, run)
	if len(report.Left) == 0 {
		b.T.Errorf("gc leaves nothing, though %s cannot be reached", site)
	}
	for _, l := range report.Left {
		if l.Site != site || l.Reason == "" {
			b.T.Errorf("gc leaves %+v, want something of %s, with a reason", l, site)
		}
	}
}

// gcFinishes checks that gc leaves nothing.
func gcFinishes(b *e2e.Bench, run string) {
	b.T.Helper()
	if report := gc(b, run); len(report.Left) > 0 {
		b.T.Errorf("gc leaves %+v", report.Left)
	}
}
