package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/launchertest"
	"github.com/zorilla-grid/zorilla/launcher/runs"
)

// cut takes hosts off the network and ends the connections that they serve, so that
// these do not go on when the network is back.
func cut(b *launchertest.Bench, hosts ...*testbed.Host) {
	b.T.Helper()
	for _, h := range hosts {
		if err := h.Cut(); err != nil {
			b.T.Fatal(err)
		}
		b.Exec(h, "pkill", "-KILL", "-f", "^sshd: alice")
	}
}

func restore(b *launchertest.Bench, hosts ...*testbed.Host) {
	b.T.Helper()
	for _, h := range hosts {
		if err := h.Restore(); err != nil {
			b.T.Fatal(err)
		}
	}
}

// TestHiccup is a network that is away for a moment: connections bear it.
func TestHiccup(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := launchertest.NewBench(t, farm)
	x := b.Start(launcher.Job{App: b.Script(launchertest.Counting), Workers: 2}, fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n", b.URL(farm.Plain)), nil)
	x.Running(2)
	before := b.Logins(farm.Plain)
	if err := farm.Plain.Cut(); err != nil {
		t.Fatal(err)
	}
	<-time.After(3 * time.Second)
	restore(b, farm.Plain)
	x.Beyond(2, time.Now(), 20*time.Second)
	b.OpenGates()
	r := x.End(30 * time.Second)
	launchertest.WantOK(t, r)
	b.WantCounted(r, 2)
	if n := x.Again(); n != 0 {
		t.Errorf("%d attempts beyond the first, want none", n)
	}
	if n := b.Logins(farm.Plain); n != before {
		t.Errorf("%d logins, want the %d there were", n, before)
	}
	b.Clean(x.Name)
}

func TestCutWithinLease(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := launchertest.NewBench(t, farm)
	sites := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\nslots = 1\n", b.URL(farm.Plain), b.URL(farm.Bastion))
	x := b.Start(launcher.Job{App: b.Script(launchertest.Counting), Workers: 3}, sites, launchertest.Impatient(time.Minute))
	x.Running(3)
	before := b.Logins(farm.Plain)
	at := time.Now()
	cut(b, farm.Plain, farm.Bastion)
	for _, site := range []string{"plain", "cluster"} {
		x.Site(site, "detached", 20*time.Second)
	}
	t.Logf("detached after %v", time.Since(at))
	<-time.After(3 * time.Second)
	restore(b, farm.Plain, farm.Bastion)
	at = time.Now()
	x.Beyond(3, at, 30*time.Second)
	t.Logf("output comes again %v after the network", time.Since(at))
	b.OpenGates()
	r := x.End(30 * time.Second)
	launchertest.WantOK(t, r)
	b.WantCounted(r, 3)
	if n := x.Again(); n != 0 {
		t.Errorf("%d attempts beyond the first, want none: no worker was lost", n)
	}
	if n := b.Logins(farm.Plain); n <= before {
		t.Errorf("%d logins, want more than the %d before the cut", n, before)
	}
	b.Clean(x.Name)
}

// leftAlone waits until nothing of a session is left on a host that nobody can reach.
func leftAlone(b *launchertest.Bench, h *testbed.Host, within time.Duration) {
	b.T.Helper()
	var left []string
	defer func() {
		if b.T.Failed() {
			b.T.Logf("left on %s: %q", h.Name, left)
		}
	}()
	launchertest.Eventually(b.T, h.Name+" is clean", within, func() bool {
		var err error
		if left, err = h.Leftovers(b.T.Context()); err != nil {
			b.T.Fatal(err)
		}
		return len(left) == 0
	})
}

func TestCutBeyondLease(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := launchertest.NewBench(t, farm)
	const lease = 6 * time.Second
	x := b.Start(launcher.Job{App: b.Script(launchertest.Waiting), Workers: 2}, b.PairOf(farm.Plain, farm.NoForward), launchertest.Impatient(lease))
	x.Running(2)
	eventuallyUp(x, 2)
	first, _ := x.Worker(0, 1, "running", 10*time.Second)
	victim := b.Host(first.Host)
	at := time.Now()
	cut(b, victim)
	_, lost := x.Worker(0, 1, "lost", 3*lease)
	again, replaced := x.Worker(0, 2, "running", 10*time.Second)
	t.Logf("loss seen after %v, replaced after another %v", lost.Sub(at), replaced.Sub(lost))
	if again.Host == first.Host {
		t.Errorf("replaced on %s, which is cut off", again.Host)
	}
	leftAlone(b, victim, 2*lease)
	t.Logf("the host is clean %v after the cut", time.Since(at))
	b.OpenGates(slices.DeleteFunc(farm.Hosts(), func(h *testbed.Host) bool { return h == victim })...)
	done, _ := x.Worker(0, 2, "done", 10*time.Second)
	over := time.Now()
	r := x.End(30 * time.Second)
	t.Logf("ended %v after worker %d", time.Since(over), done.Rank)
	if r.Outcome != runs.OutcomeOK || r.Exit != 0 {
		t.Errorf("outcome %q, exit %d, error %v; want ok", r.Outcome, r.Exit, r.Err)
	}
	if bound := load.Stretch(12 * time.Second); time.Since(over) > bound {
		t.Errorf("the end took %v, want within %v", time.Since(over), bound)
	}
	wantUnclean(b, x, r, victim.Name)
	gcFinds(b, r.Run, victim.Name)
	restore(b, victim)
	gcFinishes(b, r.Run)
	b.Clean(x.Name)
}

// wantUnclean checks that a run names the site it could not clean, and the way to finish.
func wantUnclean(b *launchertest.Bench, x *launchertest.Live, r launcher.Result, site string) {
	b.T.Helper()
	if len(r.Report.Leftovers) == 0 {
		b.T.Errorf("nothing is reported as left, though %s could not be reached", site)
	}
	for _, l := range r.Report.Leftovers {
		if l.Site != site {
			b.T.Errorf("%+v is reported as left, though only %s could not be reached", l, site)
		}
	}
	n := x.Count(func(e runs.Event) bool {
		w, ok := e.Data.(runs.Warned)
		return ok && w.Site == site && strings.Contains(w.Text, "zorilla gc "+r.Run)
	})
	if n != 1 {
		b.T.Errorf("%d warnings name zorilla gc %s, want one", n, r.Run)
	}
}

// gc cleans up after a run.
func gc(b *launchertest.Bench, run string) cleanup.RunReport {
	b.T.Helper()
	o := b.Options("[site.none]\nurl = \"local:\"\n")
	launchertest.Impatient(0)(&o)
	report, err := cleanup.Run(b.T.Context(), cleanup.Options{Runs: []string{run}, State: o.State, Access: o.Access})
	if err != nil || len(report.Runs) != 1 {
		b.T.Fatalf("gc: %+v, error %v", report, err)
	}
	return report.Runs[0]
}

// gcFinds checks that gc names the site that it cannot reach, with a reason.
func gcFinds(b *launchertest.Bench, run, site string) {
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
func gcFinishes(b *launchertest.Bench, run string) {
	b.T.Helper()
	if report := gc(b, run); len(report.Left) > 0 {
		b.T.Errorf("gc leaves %+v", report.Left)
	}
}

func TestCutNoRoom(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := launchertest.NewBench(t, farm)
	const lease = 6 * time.Second
	x := b.Start(launcher.Job{App: b.Script(launchertest.Waiting), Workers: 2}, fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n", b.URL(farm.Plain)), launchertest.Impatient(lease))
	x.Running(2)
	at := time.Now()
	cut(b, farm.Plain)
	r := x.End(time.Minute)
	t.Logf("ended %v after the cut: %v", time.Since(at), r.Err)
	if r.Outcome != runs.OutcomeSites || r.Exit != runs.ExitSites || r.Err == nil {
		t.Errorf("outcome %q, exit %d, error %v; want sites, 3 and a reason", r.Outcome, r.Exit, r.Err)
	}
	if bound := load.Stretch(40 * time.Second); time.Since(at) > bound {
		t.Errorf("ended %v after the cut, want within %v", time.Since(at), bound)
	}
	wantUnclean(b, x, r, "plain")
	leftAlone(b, farm.Plain, 2*lease)
	restore(b, farm.Plain)
	gcFinishes(b, r.Run)
	b.Clean(x.Name)
}

// TestInnerHostDies loses power at a host behind another one: its hub notices.
func TestInnerHostDies(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := launchertest.NewBench(t, farm)
	sites := fmt.Sprintf("[site.cluster]\nurl = %q\nhosts = [\"inner[1-2]\"]\nslots = 2\n", b.URL(farm.Bastion))
	x := b.Start(launcher.Job{App: b.Script(launchertest.Waiting), Workers: 2}, sites, nil)
	x.Running(2)
	eventuallyUp(x, 2)
	first, _ := x.Worker(0, 1, "running", 10*time.Second)
	at := time.Now()
	if err := b.Host(first.Host).Kill(); err != nil {
		t.Fatal(err)
	}
	_, lost := x.Worker(0, 1, "lost", 60*time.Second)
	again, replaced := x.Worker(0, 2, "running", 10*time.Second)
	t.Logf("loss seen after %v, replaced on %s after another %v", lost.Sub(at), again.Host, replaced.Sub(lost))
	if bound := load.Stretch(35 * time.Second); lost.Sub(at) > bound {
		t.Errorf("the loss was seen after %v, want within %v", lost.Sub(at), bound)
	}
	b.OpenGates(farm.Bastion, b.Host(again.Host))
	over := time.Now()
	r := x.End(30 * time.Second)
	t.Logf("ended after another %v", time.Since(over))
	if r.Outcome != runs.OutcomeOK || r.Exit != 0 {
		t.Errorf("outcome %q, exit %d, error %v; want ok", r.Outcome, r.Exit, r.Err)
	}
	wantUnclean(b, x, r, "cluster")
	launchertest.NothingHere(t, x.Name)
	for _, h := range []*testbed.Host{farm.Bastion, b.Host(again.Host)} {
		b.Exec(h, "rm", "-f", launchertest.Gate)
		h.NoLeftovers(t)
	}
}
