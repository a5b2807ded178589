package clusters_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// training returns a job whose worker saves step 1 and, when the gate opens, step 2 and half of step 3. A
// later attempt prints which step it finds. On the spare host, the first attempt exits at once and frees
// its slot.
func training(b *e2e.Bench, spare *testbed.Host) workload.Job {
	return workload.Job{Workers: 2, WorkerOptions: wire.WorkerOptions{Checkpoint: []string{"ckpt"}, Live: []string{"progress"}}, App: b.Script(`
save() { seq $1 300000 >ckpt/model; echo $1 >step; mv step "$ZORILLA_CHECKPOINT"; }
if [ $ZORILLA_ATTEMPT != 1 ]; then
	[ -e ckpt ] || [ -e progress ] || exec echo "no checkpoint on $ZORILLA_HOSTNAME"
	step=$(cat "$ZORILLA_CHECKPOINT")
	seq $step 300000 | cmp - ckpt/model && echo "step $step on $ZORILLA_HOSTNAME"
	exit
fi
[ $ZORILLA_HOSTNAME != ` + spare.Name + ` ] || exit 0
mkdir ckpt
save 1
` + e2e.GateScript + `save 2
while [ -e ` + e2e.Gate + ` ]; do sleep 0.05; done
exec 3>ckpt/model
echo half >&3
echo writing | tee progress
exec sleep 600
`)}
}

// train lets the worker of [training] continue until it is in the middle of step 3, and returns its rank.
// It waits until each step is stored on the launcher.
func train(x *e2e.Live) (rank int) {
	for step, next := range []func(){func() { x.B.OpenGates() }, x.B.CloseGates} {
		x.Await(fmt.Sprintf("the checkpoint of step %d", step+1), 2*time.Minute, func(e record.Event) bool {
			c, ok := e.Data.(record.Checkpoint)
			return ok && c.Step != nil && *c.Step == int64(step+1) && c.AtLauncher
		})
		next()
	}
	return x.Await("half of step 3", time.Minute, func(e record.Event) bool {
		_, ok := e.Data.(record.OutputWritten)
		return ok
	}).Data.(record.OutputWritten).Rank
}

// TestJobOutlivesItsCluster cancels all jobs in a cluster's queue. Within 20 s the worker restarts at
// another site. It resumes from its last checkpoint, unless keep_data forbids the data to leave the
// cluster.
func TestJobOutlivesItsCluster(t *testing.T) {
	t.Parallel()
	for _, s := range []struct{ keepData, want string }{
		{"anywhere", "step 2 on plain\n"},
		{"here", "no checkpoint on plain\n"},
	} {
		t.Run(s.keepData, func(t *testing.T) {
			c, b := e2e.Cluster(t, e2e.Tulip())
			useDefaultKillWait(t, c)
			lab := c.Grid().Plain
			x := b.Start(training(b, lab), fmt.Sprintf("[defaults]\nslots = 1\n[site.tulip]\nurl = %q\npilots = 1\nkeep_data = %q\n[site.lab]\nurl = %q\n",
				e2e.QueueURL(c), s.keepData, b.URL(lab)), e2e.PollOften)
			rank := train(x)
			x.Worker(1-rank, 1, record.WorkerDone, time.Minute)
			undo := c.Wrap(t, c.Head, "sbatch", `echo "closed for maintenance" >&2; exit 1`)
			cancelled := time.Now()
			b.Exec(c.Head, append([]string{"scancel"}, queued(b, c)...)...)
			_, at := x.Worker(rank, 2, record.WorkerExited, 20*time.Second)
			t.Logf("the second attempt finished after %v", at.Sub(cancelled))
			r := x.End(2 * time.Minute)
			undo()
			e2e.WantOK(t, r)
			if got := b.Stdout(r, rank); got != s.want {
				t.Errorf("the second attempt printed %q, want %q", got, s.want)
			}
			c.NoLeftovers(t)
		})
	}
}

// TestNodeDiesInCheckpoint kills a pilot behind one head node while its worker writes a checkpoint. The
// worker resumes from the launcher's copy of the previous checkpoint.
func TestNodeDiesInCheckpoint(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	w := testbed.WideArea(t, testbed.Place{Name: "east", Inner: 1}, testbed.Place{Name: "west", Inner: 1})
	east, west := w.Sites[0], w.Sites[1]
	b := e2e.NewBenchIn(t, w.Net)
	x := b.Start(training(b, west.Inner[0]), b.Cluster(east, "")+b.Cluster(west, ""), nil)
	rank := train(x)
	find := func(pattern string) []string {
		names, _ := filepath.Glob(filepath.Join(b.Dir, pattern))
		return names
	}
	e2e.Eventually(t, "the live file is downloaded", 10*time.Second, func() bool { return len(find("out-*/worker-*/progress")) == 1 })
	e2e.Eventually(t, "step 1 is deleted", time.Minute, func() bool { return markers(b, east.Inner[0]) == 1 })
	if n := markers(b, west.Head) + markers(b, west.Inner[0]); n > 0 {
		t.Errorf("the other site stores %d checkpoints", n)
	}
	b.Exec(east.Inner[0], append([]string{"kill", "-9"}, b.Agents(east.Inner[0], x.Name, "pilot")...)...)
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, rank); !strings.HasPrefix(got, "step 2 on ") {
		t.Errorf("the second attempt printed %q, want step 2", got)
	}
	if left := slices.Concat(find("out-*/worker-*/progress"), find("state/runs/*/saved-*")); len(left) > 0 {
		t.Errorf("leftovers on this machine: %q", left)
	}
	b.WantClean(r.Run)
}

// markers returns the number of checkpoints with a step from 0 to 9 that a host stores.
func markers(b *e2e.Bench, h *testbed.Host) int {
	return len(strings.Fields(b.Exec(h, "sh", "-c", "find /tmp/zorilla-*/s-*/versions-* -size 2c 2>/dev/null; :")))
}
