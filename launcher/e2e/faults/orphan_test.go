package faults_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
)

// orphan starts a launcher, and kills it when all workers have printed something. It returns the session's
// name and the time of the kill.
func orphan(b *e2e.Bench, c e2e.Child) (session string, at time.Time) {
	b.T.Helper()
	x := b.StartChild(c)
	if err := x.Cmd.Process.Kill(); err != nil {
		b.T.Fatal(err)
	}
	at = time.Now()
	if err := x.Wait(10 * time.Second); err == nil {
		b.T.Fatal("the launcher exited with status 0 although it was killed")
	}
	return x.Session, at
}

// orphanSites returns a sites file with this machine and three kinds of host.
func orphanSites(b *e2e.Bench) string {
	return fmt.Sprintf("[defaults]\nslots = 1\n[site.here]\nurl = \"local:\"\n[site.plain]\nurl = %q\n[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\n[site.closed]\nurl = %q\nhosts = [\"inner3\"]\n",
		b.URL(b.Farm.Plain), b.URL(b.Farm.Bastion), b.URL(b.Farm.NoForward))
}

// printsForever is a worker script that prints lines forever.
const printsForever = "while :; do echo here; sleep 0.2; done\n"

func TestLauncherKilled(t *testing.T) {
	farm, b := ownFarm(t)
	const lease = 6 * time.Second
	session, at := orphan(b, e2e.Child{App: b.Script(printsForever), Workers: 4, Sites: orphanSites(b), Lease: lease})
	e2e.Eventually(t, "the pilots on this machine are gone", time.Minute, func() bool { return len(e2e.LocalProcesses(session)) == 0 })
	t.Logf("the last process on this machine exited %v after the launcher was killed", time.Since(at))
	for _, h := range farm.Hosts() {
		awaitSelfCleanup(b, h, 3*lease)
	}
	t.Logf("all hosts are clean %v after the launcher was killed", time.Since(at))
	wantGCClean(b, session)
	b.WantClean(session)
}

func TestLauncherKilledThenGC(t *testing.T) {
	farm, b := ownFarm(t)
	session, _ := orphan(b, e2e.Child{App: b.Script(printsForever), Workers: 4, Sites: orphanSites(b), Lease: 10 * time.Minute})
	if err := farm.Plain.Cut(); err != nil {
		t.Fatal(err)
	}
	at := time.Now()
	wantGCLeftovers(b, session, "plain")
	t.Logf("gc took %v with one host disconnected", time.Since(at))
	for _, h := range farm.Hosts() {
		if h != farm.Plain {
			h.NoLeftovers(t)
		}
	}
	e2e.WantNoLocalLeftovers(t, session)
	restore(b, farm.Plain)
	wantGCClean(b, session)
	b.WantClean(session)
}

// If a worker finishes after its launcher was killed, the host has the only copy of its output files. Gc
// keeps them, unless the user discards them.
func TestGCKeepsFinishedWorker(t *testing.T) {
	farm, b := ownFarm(t)
	sites := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 1\n", b.URL(farm.Plain))
	session, _ := orphan(b, e2e.Child{App: b.Script(e2e.Waiting + "echo trained >model\n"), Workers: 1, Sites: sites, Lease: 10 * time.Minute})
	b.OpenGates(farm.Plain)
	hubHasResults := func() bool {
		return e2e.OnHost(t, farm.Plain, "ls /tmp/zorilla-*/s-*/kept-*/bundle-* 2>/dev/null; true") != ""
	}
	e2e.Eventually(t, "the hub has the worker's results", time.Minute, hubHasResults)

	cfg := b.Options(sites)
	o := cleanup.Options{State: cfg.State, Access: cfg.Access, Runs: []string{session}}
	if report, err := cleanup.Run(t.Context(), o); err != nil || !hubHasResults() {
		t.Fatalf("gc returned %+v, error %v; want the results to remain", report, err)
	}

	o.Discard = func(context.Context, string, []string) bool { return true }
	if _, err := cleanup.Run(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	wantGCClean(b, session)
	b.WantClean(session)
}
