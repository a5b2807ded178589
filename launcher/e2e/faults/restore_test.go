package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// reboot simulates a reboot of a host: it kills the session's processes and empties the scratch directory.
func reboot(b *e2e.Bench, h *testbed.Host) {
	b.T.Helper()
	// Some processes exit by themselves when the first ones are killed, so kill may fail.
	b.Exec(h, "sh", "-c", `kill -KILL $(pgrep -u alice -f "zorilla-pilot (agent|guard)|app-") 2>/dev/null; rm -rf /tmp/zorilla-*`)
}

// TestScratchWiped deletes all files of the session from a host, with and without a hub. The launcher
// prepares the host again, and the job continues.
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
			x.Await("a warning that the host is prepared again", time.Second, e2e.Warning(record.WarnHostReinstalled))
			b.OpenGates()
			b.WantFinished(x.End(30*time.Second), 2)
			b.WantClean(x.Name)
		})
	}
}

// TestVerboseSavesLog kills a pilot in a verbose run. The launcher saves the hub's log and reports its
// path.
func TestVerboseSavesLog(t *testing.T) {
	farm, b := ownFarm(t)
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 1}, fmt.Sprintf("[site.plain]\nurl = %q\n", b.URL(farm.Plain)),
		func(o *runner.Config) { o.Verbose = true })
	x.Running(1)
	kill(b, farm.Plain, b.Agents(farm.Plain, x.Name, "pilot")...)
	path := filepath.Join(b.Dir, "state", "runs", x.Name, "log-plain")
	x.Await("a warning with the path of the log", 30*time.Second, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && strings.Contains(format.WithHints(w.Text, w.Hints), path)
	})
	x.Worker(0, 2, record.WorkerRunning, 30*time.Second)
	b.OpenGates()
	b.WantFinished(x.End(30*time.Second), 1)
	log, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"role=hub", "level=DEBUG"} {
		if !strings.Contains(string(log), want) {
			t.Errorf("the saved log does not contain %q:\n%s", want, log)
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 || info.Size() > 64<<10 {
		t.Errorf("%s: %v, %v", path, info, err)
	}
	b.WantClean(x.Name)
}

// TestRetriesWhileSiteStarts breaks the login during the upload of the pilot, or kills the first agents while
// they start. The run retries, as it does after such faults later on.
func TestRetriesWhileSiteStarts(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	for name, fault := range map[string]struct {
		state  record.SiteState
		script string
	}{
		"login broken": {record.SiteUploading, "until pkill -9 -u alice -x gzip; do sleep 0.01; done; pkill -9 -u alice -x sshd"},
		"agent killed": {record.SiteStarting, "until pkill -9 -u alice -f 'zorilla-pilot agent'; do sleep 0.01; done"},
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBench(t, farm)
			x := b.Start(workload.Job{App: b.Script("echo hello\n"), Workers: 1}, fmt.Sprintf("[site.plain]\nurl = %q\n", b.URL(farm.Plain)), nil)
			x.Site("plain", fault.state, time.Minute)
			b.Exec(farm.Plain, "timeout", "20", "sh", "-c", fault.script)
			r := x.End(2 * time.Minute)
			e2e.WantOK(t, r)
			if got := b.Stdout(r, 0); got != "hello\n" {
				t.Errorf("the worker printed %q", got)
			}
			b.WantClean(x.Name)
		})
	}
}
