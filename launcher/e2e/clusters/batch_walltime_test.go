package clusters_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// savesState is a worker that ends well when it is told to stop, with its state in a file, and
// goes on from there.
const savesState = `if [ -e state ]; then echo "goes on from $(cat state)"; exit; fi
trap 'echo $ZORILLA_ATTEMPT >state; exit 0' TERM
echo waits
while :; do sleep 0.1; done
`

// TestWalltimeOfAQueue has the wall time of a pilot end while its worker runs: the
// pilot leaves before it is killed and says why, and another one takes its place, in
// which the worker goes on from what it had saved.
func TestWalltimeOfAQueue(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	x := b.Start(workload.Job{App: b.Script(savesState), Workers: 1},
		"[site.tulip]\nurl = \""+e2e.QueueURL(c)+"\"\nslots = 1\npilots = 1\nwalltime = \"1m\"\n", nil)
	x.Worker(0, 1, record.WorkerRunning, time.Minute)
	x.Await("the worker is lost with its pilot's wall time", time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.WorkerChanged)
		return ok && w.State == record.WorkerLost && w.Code == wire.ReasonWalltime
	})
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "goes on from 1\n" {
		t.Errorf("the worker printed %q", got)
	}
	c.NoLeftovers(t)
	e2e.NothingHere(t, r.Run)
}

// TestStateOfTakenJobs has an administrator take the job of a pilot at work away, or put it
// back into the queue: what the worker saves when it is told to stop goes to its next start.
func TestStateOfTakenJobs(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]struct {
		spec    testbed.Spec
		command string
	}{
		"cancelled": {e2e.Tulip(), "scancel"},
		"requeued":  {e2e.Tulip(), "scontrol requeue"},
		"deleted":   {e2e.Poppy(), "qdel"},
		"run again": {e2e.Poppy(), "qmod -rj"},
	} {
		t.Run(name, func(t *testing.T) {
			c, b := e2e.Cluster(t, s.spec)
			more := ""
			if s.spec.System == testbed.SGE {
				more = "native = [\"-r\", \"y\"]\n" // so that it can run again
			}
			x := b.Start(workload.Job{App: b.Script(savesState), Workers: 1},
				fmt.Sprintf("[site.%s]\nurl = %q\nslots = 1\npilots = 1\nshape = \"single\"\n%s", s.spec.Name, e2e.QueueURL(c), more), e2e.Often)
			x.Running(1) // so its trap is set
			b.Exec(c.Head, append(strings.Fields(s.command), queued(b, c)[0])...)
			r := x.End(2 * time.Minute)
			e2e.WantOK(t, r)
			if got := b.Stdout(r, 0); got != "goes on from 1\n" {
				t.Errorf("the worker printed %q", got)
			}
			c.NoLeftovers(t)
		})
	}
}

// TestKilledJob has all processes of a pilot's job killed without a warning: the run
// says that the worker begins anew, and what it saves later is of its second start alone.
func TestKilledJob(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	x := b.Start(workload.Job{App: b.Script(savesState), Workers: 1}, "[site.tulip]\nurl = \""+e2e.QueueURL(c)+"\"\nslots = 1\npilots = 1\nshape = \"single\"\n", e2e.Often)
	x.Running(1)
	first, _ := x.Worker(0, 1, record.WorkerRunning, time.Minute)
	b.Exec(b.Host(first.Host), "pkill", "-KILL", "-u", c.Head.User)
	anew := x.Await("the worker begins anew", time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && strings.Contains(w.Text, "start 2: it begins anew")
	})
	x.Beyond(1, anew.Time, time.Minute)
	b.Exec(c.Head, "scancel", queued(b, c)[0])
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); !strings.HasSuffix(got, "goes on from 2\n") {
		t.Errorf("the worker printed %q", got)
	}
	c.NoLeftovers(t)
}
