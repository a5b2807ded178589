package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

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
