package clusters_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// savesState is a worker script that saves its state to a file and exits with status 0 when it gets
// SIGTERM. A later attempt resumes from that file.
const savesState = `if [ -e state ]; then echo "resumed from $(cat state)"; exit; fi
trap 'echo $ZORILLA_ATTEMPT >state; exit 0' TERM
echo waits
while :; do sleep 0.1; done
`

// TestWorkerResumesAfterPilotWalltime lets the wall time of a pilot expire while its worker runs. The pilot exits before
// the scheduler kills it, and reports the reason. The worker resumes from its saved state on a new pilot.
func TestWorkerResumesAfterPilotWalltime(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	x := b.Start(workload.Job{App: b.Script(savesState), Workers: 1},
		"[site.tulip]\nurl = \""+e2e.QueueURL(c)+"\"\nslots = 1\npilots = 1\nwalltime = \"1m\"\n", nil)
	x.Worker(0, 1, record.WorkerRunning, time.Minute)
	x.Await("the loss of the worker at the end of its pilot's wall time", time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.WorkerChanged)
		return ok && w.State == record.WorkerLost && w.Code == wire.ReasonWalltime
	})
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "resumed from 1\n" {
		t.Errorf("the worker printed %q", got)
	}
	c.NoLeftovers(t)
	e2e.WantNoLocalLeftovers(t, r.Run)
}

// TestWorkerResumesAfterCancelOrRequeue signals, deletes or requeues the job of a working pilot. The next attempt of the worker gets
// the state that the first one saved after SIGTERM.
func TestWorkerResumesAfterCancelOrRequeue(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]struct {
		spec    testbed.Spec
		command string
	}{
		"signalled": {e2e.Tulip(), "scancel --full --signal TERM"},
		"requeued":  {e2e.Tulip(), "scontrol requeue"},
		"deleted":   {e2e.Poppy(), "qdel"},
		"run again": {e2e.Poppy(), "qmod -rj"},
	} {
		t.Run(name, func(t *testing.T) {
			c, b := e2e.Cluster(t, s.spec)
			useDefaultKillWait(t, c)
			more := ""
			if s.spec.System == testbed.SGE {
				more = "native = [\"-r\", \"y\"]\n" // allows the job to be requeued
			}
			x := b.Start(workload.Job{App: b.Script(savesState), Workers: 1},
				fmt.Sprintf("[site.%s]\nurl = %q\nslots = 1\npilots = 1\nshape = \"single\"\n%s", s.spec.Name, e2e.QueueURL(c), more), e2e.PollOften)
			x.Running(1) // the worker's signal handler is installed now
			b.Exec(c.Head, append(strings.Fields(s.command), queued(b, c)[0])...)
			r := x.End(2 * time.Minute)
			e2e.WantOK(t, r)
			if got := b.Stdout(r, 0); got != "resumed from 1\n" {
				t.Errorf("the worker printed %q", got)
			}
			c.NoLeftovers(t)
		})
	}
}

// TestWorkerRestartsAfterJobIsKilled kills all processes of a pilot's job with SIGKILL. The run warns that the worker starts
// from the beginning. The state that the worker saves later comes only from its second attempt.
func TestWorkerRestartsAfterJobIsKilled(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	useDefaultKillWait(t, c)
	x := b.Start(workload.Job{App: b.Script(savesState), Workers: 1}, "[site.tulip]\nurl = \""+e2e.QueueURL(c)+"\"\nslots = 1\npilots = 1\nshape = \"single\"\n", e2e.PollOften)
	x.Running(1)
	first, _ := x.Worker(0, 1, record.WorkerRunning, time.Minute)
	b.Exec(b.Host(first.Host), "pkill", "-KILL", "-u", c.Head.User)
	warning := x.Await("a warning about attempt 2 of worker 0", time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && slices.Equal(e2e.Numbers(format.WithHints(w.Text, w.Hints)), []int{0, 2})
	})
	x.OutputAfter(1, warning.Time, time.Minute)
	b.Exec(c.Head, "scancel", "--full", "--signal", "TERM", queued(b, c)[0])
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); !strings.HasSuffix(got, "resumed from 2\n") {
		t.Errorf("the worker printed %q", got)
	}
	c.NoLeftovers(t)
}
