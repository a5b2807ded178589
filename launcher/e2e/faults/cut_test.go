package faults_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestShortOutage disconnects a host for three seconds. The connections survive.
func TestShortOutage(t *testing.T) {
	farm, b := ownFarm(t)
	x := startTwo(b, farm, e2e.Counting, nil)
	before := b.Logins(farm.Plain)
	if err := farm.Plain.Cut(); err != nil {
		t.Fatal(err)
	}
	<-time.After(3 * time.Second)
	restore(b, farm.Plain)
	x.OutputAfter(2, time.Now(), 20*time.Second)
	b.OpenGates()
	r := x.End(30 * time.Second)
	e2e.WantOK(t, r)
	b.WantCounted(r, 2)
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	if n := b.Logins(farm.Plain); n != before {
		t.Errorf("got %d logins, want %d as before the outage", n, before)
	}
	b.WantClean(x.Name)
}

func TestCutWithinLease(t *testing.T) {
	farm, b := ownFarm(t)
	sites := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\nslots = 1\n", b.URL(farm.Plain), b.URL(farm.Bastion))
	x := b.Start(workload.Job{App: b.Script(e2e.Counting), Workers: 3}, sites, e2e.ShortTimeouts(time.Minute))
	x.Running(3)
	before := b.Logins(farm.Plain)
	at := time.Now()
	cut(b, farm.Plain, farm.Bastion)
	for _, site := range []string{"plain", "cluster"} {
		x.Site(site, record.SiteDetached, 20*time.Second)
	}
	t.Logf("detached after %v", time.Since(at))

	// The bastion's hub is cut off from its pilot too, and waits 9.5 s for it. TCP retransmits after 6.2 and 12.6 s.
	<-time.After(time.Until(at.Add(5 * time.Second)))
	restore(b, farm.Plain, farm.Bastion)
	at = time.Now()
	x.OutputAfter(3, at, 30*time.Second)
	t.Logf("output resumed %v after the network was restored", time.Since(at))
	b.OpenGates()
	r := x.End(30 * time.Second)
	e2e.WantOK(t, r)
	b.WantCounted(r, 3)
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	if n := b.Logins(farm.Plain); n <= before {
		t.Errorf("got %d logins, want more than the %d before the outage", n, before)
	}
	b.WantClean(x.Name)
}

func TestCutBeyondLease(t *testing.T) {
	farm, b := ownFarm(t)
	const lease = 6 * time.Second
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2}, b.PairOf(farm.Plain, farm.NoForward), e2e.ShortTimeouts(lease))
	x.Running(2)
	awaitPilots(x, 2)
	first, _ := x.Worker(0, 1, record.WorkerRunning, 10*time.Second)
	victim := b.Host(first.Host)
	at := time.Now()
	cut(b, victim)
	_, lost := x.Worker(0, 1, record.WorkerLost, 3*lease)
	again, replaced := x.Worker(0, 2, record.WorkerRunning, 10*time.Second)
	t.Logf("loss detected after %v, worker restarted after another %v", lost.Sub(at), replaced.Sub(lost))
	if again.Host == first.Host {
		t.Errorf("the worker restarted on %s, which is disconnected", again.Host)
	}
	awaitSelfCleanup(b, victim, 2*lease)
	t.Logf("the host is clean %v after the disconnection", time.Since(at))
	b.OpenGates(slices.DeleteFunc(farm.Hosts(), func(h *testbed.Host) bool { return h == victim })...)
	done, _ := x.Worker(0, 2, record.WorkerDone, 10*time.Second)
	over := time.Now()
	r := x.End(30 * time.Second)
	t.Logf("the run ended %v after worker %d", time.Since(over), done.Rank)
	if r.Outcome != record.OutcomeOK || r.Exit != 0 {
		t.Errorf("outcome %q, exit %d, error %v; want ok", r.Outcome, r.Exit, r.Err)
	}
	if bound := load.Stretch(12 * time.Second); time.Since(over) > bound {
		t.Errorf("the run took %v to end, want at most %v", time.Since(over), bound)
	}
	wantUnclean(b, x, r, victim.Name)
	wantGCLeftovers(b, r.Run, victim.Name)
	restore(b, victim)
	wantGCClean(b, r.Run)
	b.WantClean(x.Name)
}

func TestOutageOfOnlySite(t *testing.T) {
	farm, b := ownFarm(t)
	const lease = 6 * time.Second
	x := startTwo(b, farm, e2e.Waiting, e2e.ShortTimeouts(lease))
	at := time.Now()
	cut(b, farm.Plain)
	r := x.End(time.Minute)
	t.Logf("the run ended %v after the disconnection: %v", time.Since(at), r.Err)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites || r.Err == nil {
		t.Errorf("outcome %q, exit %d, error %v; want sites, 3 and an error", r.Outcome, r.Exit, r.Err)
	}
	if bound := load.Stretch(40 * time.Second); time.Since(at) > bound {
		t.Errorf("the run ended %v after the disconnection, want at most %v", time.Since(at), bound)
	}
	wantUnclean(b, x, r, "plain")
	awaitSelfCleanup(b, farm.Plain, 2*lease)
	restore(b, farm.Plain)
	wantGCClean(b, r.Run)
	b.WantClean(x.Name)
}

// TestInnerHostDies powers off a host behind a bastion. The hub on the bastion detects the loss.
func TestInnerHostDies(t *testing.T) {
	farm, b := ownFarm(t)
	sites := fmt.Sprintf("[site.cluster]\nurl = %q\nhosts = [\"inner[1-2]\"]\nslots = 2\n", b.URL(farm.Bastion))
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2}, sites, nil)
	x.Running(2)
	awaitPilots(x, 2)
	first, _ := x.Worker(0, 1, record.WorkerRunning, 10*time.Second)
	at := time.Now()
	if err := b.Host(first.Host).Kill(); err != nil {
		t.Fatal(err)
	}
	_, lost := x.Worker(0, 1, record.WorkerLost, 60*time.Second)
	again, replaced := x.Worker(0, 2, record.WorkerRunning, 10*time.Second)
	t.Logf("loss detected after %v, worker restarted on %s after another %v", lost.Sub(at), again.Host, replaced.Sub(lost))
	if bound := load.Stretch(35 * time.Second); lost.Sub(at) > bound {
		t.Errorf("the loss was detected after %v, want at most %v", lost.Sub(at), bound)
	}
	b.OpenGates(farm.Bastion, b.Host(again.Host))
	over := time.Now()
	r := x.End(30 * time.Second)
	t.Logf("the run ended after another %v", time.Since(over))
	if r.Outcome != record.OutcomeOK || r.Exit != 0 {
		t.Errorf("outcome %q, exit %d, error %v; want ok", r.Outcome, r.Exit, r.Err)
	}
	wantUnclean(b, x, r, "cluster")
	e2e.WantNoLocalLeftovers(t, x.Name)
	for _, h := range []*testbed.Host{farm.Bastion, b.Host(again.Host)} {
		b.Exec(h, "rm", "-f", e2e.Gate)
		h.NoLeftovers(t)
	}
}
