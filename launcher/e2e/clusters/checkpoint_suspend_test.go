//go:build unix

package clusters_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// TestCheckpointWhileLauncherIsSuspended lets a worker save its first checkpoint while the launcher is suspended, and then
// kills the worker's host. When the launcher continues, the worker resumes from the copy at its site's hub.
func TestCheckpointWhileLauncherIsSuspended(t *testing.T) {
	long.Require(t)
	for _, name := range []string{"sites connected", "sites apart", "keep_data"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := testbed.WideArea(t, testbed.Place{Name: "east", Inner: 1}, testbed.Place{Name: "west", Inner: 1})
			east, west := w.Sites[0], w.Sites[1]
			b := e2e.NewBenchIn(t, w.Net)
			more := ""
			switch name {
			case "sites apart":
				w.SetPath(east, west, testbed.Line{Loss: 1})
			case "keep_data":
				more = "keep_data = \"here\"\n"
			}
			// The first pause gives the pilot time to learn about its hub. The second outlasts the nodes' lease.
			app := b.Script(`[ $ZORILLA_ATTEMPT = 1 ] || exec echo "resumed from $(cat model)."
[ $ZORILLA_HOSTNAME != west1 ] || exec echo spare
sleep 8; echo begun
` + e2e.GateScript + `sleep 25; echo the night >model; echo 1 >step; mv step "$ZORILLA_CHECKPOINT"; exec sleep 600`)
			x := b.StartChild(e2e.Child{App: app, Workers: 2, Checkpoint: []string{"model"}, Sites: b.Cluster(east, more) + b.Cluster(west, ""),
				Lease: 10 * time.Minute, AgentLease: 20 * time.Second})
			x.Cmd.Process.Signal(syscall.SIGSTOP)
			b.OpenGates(east.Inner[0])
			e2e.Eventually(t, "the hub has the checkpoint", 2*time.Minute, func() bool { return markers(b, east.Head) == 1 })
			if markers(b, west.Head) > 0 {
				t.Error("the hub of the other site has the checkpoint")
			}
			east.Inner[0].Kill()
			x.Cmd.Process.Signal(syscall.SIGCONT)
			err := x.Wait(5 * time.Minute)
			stdout, _ := os.ReadFile(filepath.Join(x.Out, "worker-0", "stdout"))
			journal, _ := os.ReadFile(filepath.Join(b.Dir, "state", "runs", x.Session, "events.jsonl"))
			want := "resumed from the night."
			if more != "" {
				want = "resumed from ."
			}
			if !strings.Contains(string(stdout), want) {
				t.Errorf("the worker printed %q, want %q; the run ended with %v:\n%s", stdout, want, err, journal)
			}
		})
	}
}
