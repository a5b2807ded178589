package faults_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// reboot does to a host what a reboot does: nothing runs, and scratch is empty.
func reboot(b *e2e.Bench, h *testbed.Host) {
	b.T.Helper()
	// Some end by themselves when the first are gone.
	b.Exec(h, "sh", "-c", `kill -KILL $(pgrep -u alice -f "zorilla-pilot (agent|guard)|app-") 2>/dev/null; rm -rf /tmp/zorilla-*`)
}

// warned waits for a warning.
func warned(x *e2e.Live, text string, within time.Duration) string {
	x.B.T.Helper()
	return x.Await("a warning: "+text, within, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && strings.Contains(w.Text, text)
	}).Data.(record.Warned).Text
}

// TestScratchWiped has a head, with and without a hub, lose all that was put there: it is
// prepared again, and the job goes on.
func TestScratchWiped(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	for _, hub := range []string{"", "hub = \"none\"\n"} {
		t.Run(strings.TrimSpace("hub "+hub), func(t *testing.T) {
			t.Parallel()
			farm := testbed.SSH(t)
			b := e2e.NewBench(t, farm)
			x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2}, fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n%s", b.URL(farm.Plain), hub), nil)
			x.Running(2)
			at := time.Now()
			reboot(b, farm.Plain)
			_, running := x.Worker(1, 2, record.WorkerRunning, time.Minute)
			t.Logf("replaced after %v", running.Sub(at))
			warned(x, "preparing it again", time.Second)
			b.OpenGates()
			b.WantFinished(x.End(30*time.Second), 2)
			b.Clean(x.Name)
		})
	}
}

// TestVerboseKeepsLog loses a pilot while the user wants to know more.
func TestVerboseKeepsLog(t *testing.T) {
	farm, b := ownFarm(t)
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 1}, fmt.Sprintf("[site.plain]\nurl = %q\n", b.URL(farm.Plain)),
		func(o *runner.Config) { o.Verbose = true })
	x.Running(1)
	kill(b, farm.Plain, b.Agents(farm.Plain, x.Name, "pilot")...)
	text := warned(x, "the log of the hub on plain is in ", 30*time.Second)
	_, path, _ := strings.Cut(text, " is in ")
	x.Worker(0, 2, record.WorkerRunning, 30*time.Second)
	b.OpenGates()
	b.WantFinished(x.End(30*time.Second), 1)
	log, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"role=hub", "level=DEBUG"} {
		if !strings.Contains(string(log), want) {
			t.Errorf("the log that was kept has no %q:\n%s", want, log)
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 || info.Size() > 64<<10 {
		t.Errorf("%s: %v, %v", path, info, err)
	}
	b.Clean(x.Name)
}

// TestBrokenWhileComingUp breaks the login while the pilot is on its way to a host, or kills the
// first agents there as they start: the run has the second chances that it has later on, too.
func TestBrokenWhileComingUp(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	for name, fault := range map[string]struct {
		state record.SiteState
		does  string
	}{
		"login broken": {record.SiteUploading, "until pkill -9 -u alice -x gzip; do sleep 0.01; done; pkill -9 -u alice -x sshd"},
		"agent killed": {record.SiteStarting, "until pkill -9 -u alice -f 'zorilla-pilot agent'; do sleep 0.01; done"},
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBench(t, farm)
			x := b.Start(workload.Job{App: b.Script("echo hello\n"), Workers: 1}, fmt.Sprintf("[site.plain]\nurl = %q\n", b.URL(farm.Plain)), nil)
			x.Site("plain", fault.state, time.Minute)
			b.Exec(farm.Plain, "timeout", "20", "sh", "-c", fault.does)
			r := x.End(2 * time.Minute)
			e2e.WantOK(t, r)
			if got := b.Stdout(r, 0); got != "hello\n" {
				t.Errorf("the worker printed %q", got)
			}
			b.Clean(x.Name)
		})
	}
}
