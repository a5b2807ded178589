package clusters_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// queued returns the sorted IDs of the jobs in a cluster's queue.
func queued(b *e2e.Bench, c *testbed.Cluster) (ids []string) {
	b.T.Helper()
	list, err := c.Jobs(b.T.Context())
	if err != nil {
		b.T.Fatal(err)
	}
	for _, line := range list {
		ids = append(ids, strings.Fields(line)[0])
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// useDefaultKillWait makes a Slurm cluster wait 30 s between SIGTERM and SIGKILL until the test ends. That is
// Slurm's default, and pilots assume it. The testbed waits only 3 s, which on a loaded machine is too short for
// a working pilot to deliver its results and remove its files. Other schedulers are not changed.
func useDefaultKillWait(t *testing.T, c *testbed.Cluster) {
	t.Helper()
	if c.Spec.System == testbed.Slurm {
		c.Configure(t, "KillWait=30")
	}
}

// TestJobCancelledByOthers cancels the job of a working pilot, as an administrator would. Slurm sends
// SIGTERM to every process of the job, so the program, which does not handle the signal, exits before its
// pilot. That does not count as a failure of the program. The job is not replaced, so the worker restarts on the other pilot.
func TestJobCancelledByOthers(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	useDefaultKillWait(t, c)
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2}, e2e.SiteOf(c, `shape = "single"`), e2e.PollOften)
	x.Running(2)
	b.Exec(c.Head, "scancel", queued(b, c)[0])
	x.Await("the warning about the cancellation", time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && w.Code == record.WarnJobCancelled
	})
	if jobs := queued(b, c); len(jobs) != 1 {
		t.Errorf("the queue has the jobs %q, want only the one that was not cancelled", jobs)
	}

	b.OpenGates()
	r := x.End(2 * time.Minute)
	b.CloseGates()
	b.WantFinished(r, 2)
	c.NoLeftovers(t)
}

// TestRequeuedJobReplacesPilot requeues the job of a working pilot while the scheduler rejects new jobs. The pilot of
// the job's second run replaces that of the first.
func TestRequeuedJobReplacesPilot(t *testing.T) {
	t.Parallel()
	for _, s := range []struct {
		spec          testbed.Spec
		submit, again string
		more          string // further keys of the site
	}{
		{e2e.Tulip(), "sbatch", "scontrol requeue", `shape = "single"`},
		{e2e.Poppy(), "qsub", "qmod -rj", "shape = \"single\"\nnative = [\"-r\", \"y\"]"},
	} {
		t.Run(string(s.spec.System), func(t *testing.T) {
			c, b := e2e.Cluster(t, s.spec)
			useDefaultKillWait(t, c)
			log, err := os.Create(filepath.Join(b.Dir, "log"))
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2}, e2e.SiteOf(c, s.more), func(o *runner.Config) {
				e2e.PollOften(o)
				o.Log = slog.New(slog.NewTextHandler(log, nil))
			})
			x.Running(2)
			before := queued(b, c)
			undo := c.Wrap(t, c.Head, s.submit, `echo "not now, please" >&2; exit 1`)
			b.Exec(c.Head, append(strings.Fields(s.again), before[0])...)
			began := time.Now()
			x.Await("the restart of the lost worker", 3*time.Minute, func(e record.Event) bool {
				w, ok := e.Data.(record.WorkerChanged)
				return ok && w.State == record.WorkerRunning && w.Attempt == 2
			})
			t.Logf("replaced after %v", time.Since(began))
			logged, _ := os.ReadFile(log.Name())
			if !strings.Contains(string(logged), ` site=`+s.spec.Name+" job="+before[0]+" node=") {
				t.Errorf("the launcher did not log the requeued job %s", before[0])
			}
			undo()
			if now := queued(b, c); !slices.Equal(now, before) {
				t.Errorf("jobs %q in the queue, want %q", now, before)
			}
			b.OpenGates()
			r := x.End(2 * time.Minute)
			b.CloseGates()
			b.WantFinished(r, 2)
			c.NoLeftovers(t)
		})
	}
}
