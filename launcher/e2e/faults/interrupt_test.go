package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// handlesSIGTERM is a worker script that prints a line, writes a file and exits when it gets SIGTERM.
const handlesSIGTERM = "trap 'echo bye; echo last words $ZORILLA_RANK > words.txt; exit 0' TERM\necho hello\nwhile :; do sleep 0.05; done\n"

// ignoresSignals is a worker script that ignores SIGTERM, SIGINT and SIGHUP.
const ignoresSignals = "trap '' TERM INT HUP\necho hello\nwhile :; do sleep 0.05; done\n"

func interruptSites(b *e2e.Bench) string {
	return fmt.Sprintf("[defaults]\nslots = 1\n[site.here]\nurl = \"local:\"\n[site.plain]\nurl = %q\n[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\n", b.URL(b.Farm.Plain), b.URL(b.Farm.Bastion))
}

func wantInterrupted(t *testing.T, r runner.Result, leftovers bool) {
	t.Helper()
	if r.Outcome != record.OutcomeInterrupted || r.Exit != record.ExitInterrupted {
		t.Errorf("outcome %q, exit %d, error %v; want interrupted, 130", r.Outcome, r.Exit, r.Err)
	}
	if got := len(r.Report.Leftovers) > 0; got != leftovers {
		t.Errorf("got the leftovers %+v; want any: %v", r.Report.Leftovers, leftovers)
	}
}

func TestInterruptedOnce(t *testing.T) {
	_, b := ownFarm(t)
	x := b.Start(workload.Job{App: b.Script(handlesSIGTERM), Workers: 3, WorkerOptions: wire.WorkerOptions{Outputs: []string{"words.txt"}}}, interruptSites(b), nil)
	x.Running(3)
	at := time.Now()
	close(x.Graceful)
	r := x.End(30 * time.Second)
	t.Logf("the run ended after %v", time.Since(at))
	wantInterrupted(t, r, false)
	for rank := range 3 {
		if got := b.Stdout(r, rank); got != "hello\nbye\n" {
			t.Errorf("rank %d printed %q", rank, got)
		}
		got, err := os.ReadFile(filepath.Join(r.Out, record.WorkerName(rank), "words.txt"))
		if want := fmt.Sprintf("last words %d\n", rank); err != nil || string(got) != want {
			t.Errorf("rank %d wrote %q, error %v; want %q", rank, got, err, want)
		}
	}
	b.WantClean(x.Name)
}

func TestInterruptedTwice(t *testing.T) {
	_, b := ownFarm(t)
	x := b.Start(workload.Job{App: b.Script(ignoresSignals), Workers: 3}, interruptSites(b), nil)
	x.Running(3)
	at := time.Now()
	close(x.Graceful)
	close(x.Now)
	r := x.End(30 * time.Second)
	t.Logf("the run ended after %v", time.Since(at))
	wantInterrupted(t, r, false)
	if bound := load.Stretch(12 * time.Second); time.Since(at) > bound {
		t.Errorf("the run ended after %v, want at most %v", time.Since(at), bound)
	}
	b.WantClean(x.Name)
}

// TestInterruptedWhileUnreachable interrupts a run while a site is unreachable. The run cleans up the other sites,
// reports the unreachable one, and ends soon.
func TestInterruptedWhileUnreachable(t *testing.T) {
	farm, b := ownFarm(t)
	x := b.Start(workload.Job{App: b.Script(ignoresSignals), Workers: 3}, interruptSites(b), e2e.ShortTimeouts(10*time.Second))
	x.Running(3)
	if err := farm.Plain.Cut(); err != nil {
		t.Fatal(err)
	}
	at := time.Now()
	close(x.Now)
	r := x.End(30 * time.Second)
	t.Logf("the run ended after %v", time.Since(at))
	wantInterrupted(t, r, true)
	if bound := load.Stretch(13 * time.Second); time.Since(at) > bound {
		t.Errorf("the run ended after %v, want at most %v", time.Since(at), bound)
	}
	wantUnclean(b, x, r, "plain")
	e2e.WantNoLocalLeftovers(t, x.Name)
	for _, h := range []*testbed.Host{farm.Bastion, farm.Inner1} {
		h.NoLeftovers(t)
	}
	awaitSelfCleanup(b, farm.Plain, 30*time.Second) // the host's lease expires
	restore(b, farm.Plain)
	wantGCClean(b, r.Run)
	b.WantClean(x.Name)
}

// TestCancelledEarly cancels runs before their sites are up.
func TestCancelledEarly(t *testing.T) {
	farm, b := ownFarm(t)
	for _, state := range []record.SiteState{record.SiteConnecting, record.SiteProbing, record.SiteUploading, record.SiteStarting} {
		x := b.Start(workload.Job{App: b.Script(handlesSIGTERM), Workers: 1}, fmt.Sprintf("[site.plain]\nurl = %q\n", b.URL(farm.Plain)), nil)
		x.Site("plain", state, 20*time.Second)
		at := time.Now()
		close(x.Now)
		r := x.End(30 * time.Second)
		t.Logf("%s: the run ended after %v", state, time.Since(at))
		wantInterrupted(t, r, false)
		e2e.WantNoLocalLeftovers(t, x.Name)
	}
	farm.NoLeftovers(t)
}

// TestSuspendedPilotIsFenced suspends a pilot, like a sleeping machine, until its worker has restarted on another pilot.
// When the pilot continues, the old worker's output is rejected and the old worker is killed.
func TestSuspendedPilotIsFenced(t *testing.T) {
	farm, b := ownFarm(t)
	body := "trap '' TERM\ni=0\nwhile [ ! -e " + e2e.Gate + " ]; do i=$((i+1)); echo attempt $ZORILLA_ATTEMPT pid $$ line $i; sleep 0.05; done\necho end\n"
	x := b.Start(workload.Job{App: b.Script(body), Workers: 1}, b.PairOf(farm.Plain, farm.NoForward), e2e.ShortTimeouts(6*time.Second))
	x.Running(1)
	awaitPilots(x, 2)
	first, _ := x.Worker(0, 1, record.WorkerRunning, 10*time.Second)
	victim := b.Host(first.Host)
	pid := strings.Fields(string(x.Await("the worker's first line of output", time.Minute, func(e record.Event) bool {
		_, ok := e.Data.(record.OutputWritten)
		return ok
	}).Data.(record.OutputWritten).Data))[3]
	at := time.Now()
	agents := b.Agents(victim, x.Name, "pilot")
	b.Exec(victim, append([]string{"kill", "-STOP"}, agents...)...)
	_, lost := x.Worker(0, 1, record.WorkerLost, 30*time.Second)
	again, running := x.Worker(0, 2, record.WorkerRunning, 30*time.Second)
	t.Logf("loss detected after %v, worker restarted after another %v", lost.Sub(at), running.Sub(lost))
	if again.Host == first.Host {
		t.Fatalf("the worker restarted on %s, whose pilot is suspended", again.Host)
	}
	if b.Exec(victim, "sh", "-c", "kill -0 "+pid+" && echo alive") != "alive" {
		t.Errorf("the worker of the suspended pilot has already exited, so the test cannot check fencing")
	}
	b.Exec(victim, append([]string{"kill", "-CONT"}, agents...)...)
	e2e.Eventually(t, "the old worker is dead", time.Minute, func() bool {
		return b.Exec(victim, "sh", "-c", "kill -0 "+pid+" 2>/dev/null && echo alive || :") == ""
	})
	x.OutputAfter(1, time.Now(), 10*time.Second)
	b.OpenGates()
	r := x.End(30 * time.Second)
	e2e.WantOK(t, r)
	lines := strings.Split(strings.TrimSuffix(b.Stdout(r, 0), "\n"), "\n")
	for i, line := range lines[:len(lines)-1] {
		if !strings.HasPrefix(line, "attempt 2 ") || !strings.HasSuffix(line, fmt.Sprintf(" line %d", i+1)) {
			t.Errorf("line %d is %q, want one of attempt 2", i+1, line)
			break
		}
	}
	b.WantClean(x.Name)
}
