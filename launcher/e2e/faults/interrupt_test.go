package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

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

func wantInterrupted(t *testing.T, r runner.Result) {
	t.Helper()
	if r.Outcome != record.OutcomeInterrupted || r.Exit != record.ExitInterrupted {
		t.Errorf("outcome %q, exit %d, error %v; want interrupted, 130", r.Outcome, r.Exit, r.Err)
	}
	if len(r.Report.Leftovers) > 0 {
		t.Errorf("got the leftovers %+v, want none", r.Report.Leftovers)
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
	wantInterrupted(t, r)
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
	wantInterrupted(t, r)
	if bound := load.Stretch(12 * time.Second); time.Since(at) > bound {
		t.Errorf("the run ended after %v, want at most %v", time.Since(at), bound)
	}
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
		wantInterrupted(t, r)
		e2e.WantNoLocalLeftovers(t, x.Name)
	}
	farm.NoLeftovers(t)
}
