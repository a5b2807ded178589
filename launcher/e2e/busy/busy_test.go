package busy_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// Timeouts of a trial.
const (
	sweepTimeout   = 4 * time.Minute
	refusalTimeout = 45 * time.Second
	startSeconds   = 30 // a plain job that has not started by then never will
)

// TestSweepRunsWhereSbatchDoes generates clusters from seeds. If a task runs there as a plain batch job, the sweep must run with
// default settings. If sbatch refuses that job, Zorilla must refuse for the same reason.
func TestSweepRunsWhereSbatchDoes(t *testing.T) {
	long.Require(t)
	testbed.Require(t)
	programs := e2e.BuildPrograms(t)
	first, last := long.Seeds(t, "1-40")

	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := generate(seed)
			t.Logf("%+v", s)
			c := s.start(t)

			refusal, runs := s.tryPlainJob(t, c)
			switch {
			case refusal != nil:
				t.Log("sbatch refuses")
				s.wantRefusal(t, programs, c, refusal)
			case runs:
				t.Log("a plain job runs")
				wantSuccess(t, programs, c, s.minutes)
			default:
				t.Log("a plain job waits for ever")
			}
			c.Head.Run(t, "scancel -u bob")
			c.NoLeftovers(t)
		})
	}
}

// start starts a cluster with the site's rules and load.
func (s *site) start(t *testing.T) *testbed.Cluster {
	c := testbed.Clusters(t, testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: nodes, Accounting: true}).Clusters[0]
	c.Head.Run(t, "sacctmgr -i add qos free && sacctmgr -i modify user bob set qos+=free")
	for _, setting := range s.qos {
		c.Head.Run(t, `sacctmgr -i modify qos normal set "$1" || sacctmgr -n show qos normal`, setting)
	}
	for _, setting := range s.user {
		c.Head.Run(t, `sacctmgr -i modify user alice set "$1" || sacctmgr -n show user alice`, setting)
	}

	conf := append(s.conf, "PartitionName=rules Nodes=ALL Default=YES MaxTime=240 "+strings.Join(s.partition, " "))
	if len(s.filters) > 0 {
		c.Head.Run(t, `printf %s "$1" >/etc/slurm/job_submit.lua && chmod 644 /etc/slurm/job_submit.lua`, s.filterScript())
		conf = append(conf, "JobSubmitPlugins=lua")
	}
	c.Configure(t, strings.Join(conf, "\n"))

	c.Head.Run(t, s.load)
	return c
}

// tryPlainJob submits one task as a batch job. It returns the lines with which sbatch refuses it, or whether it has run.
// A whole array would exceed some limits on submitted jobs, under which Zorilla must still work.
func (s *site) tryPlainJob(t *testing.T, c *testbed.Cluster) (refusal []string, runs bool) {
	script := fmt.Sprintf(`id=$(runuser -u alice -- sbatch --parsable -t %d -D / -o /dev/null --wrap true 2>/run/refusal) || exec cat /run/refusal
		for i in $(seq %d); do
			[ "$(squeue -h -a -t all -j $id -o %%T)" != COMPLETED ] || exec echo runs
			sleep 1
		done
		scancel $id`, s.minutes, startSeconds)

	for line := range strings.Lines(c.Head.Run(t, script)) {
		line = strings.TrimSpace(line)
		if line == "runs" {
			return nil, true
		}
		refusal = append(refusal, strings.TrimPrefix(strings.TrimPrefix(line, "sbatch: "), "error: "))
	}
	return refusal, false
}

func (s *site) wantRefusal(t *testing.T, programs string, c *testbed.Cluster, reasons []string) {
	out, err := runSweep(t, programs, c, s.minutes, refusalTimeout)
	if err == nil {
		t.Fatal("the sweep has succeeded, although sbatch refuses a task")
	}
	for _, reason := range reasons {
		if !strings.Contains(out, reason) {
			t.Errorf("the run does not give the reason %q", reason)
		}
	}
	if strings.Contains(out, "can now continue") {
		t.Error("the run has said that the site can continue")
	}
}

func wantSuccess(t *testing.T, programs string, c *testbed.Cluster, minutes int) {
	if _, err := runSweep(t, programs, c, minutes, sweepTimeout); err != nil {
		t.Errorf("the sweep has failed: %v", err)
	}
}

// runSweep runs the tasks with default settings, and returns Zorilla's messages. It fails the test after the timeout.
func runSweep(t *testing.T, programs string, c *testbed.Cluster, minutes int, timeout time.Duration) (string, error) {
	b := e2e.NewBenchIn(t, c.Net)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	cmd := c.Net.Command(ctx, filepath.Join(programs, "zorilla"), "run", "--site", e2e.QueueURL(c),
		"--walltime", fmt.Sprint(minutes, "m"), "--array", fmt.Sprint("1-", tasks), "sleep", "1")
	cmd.Dir = b.Dir
	cmd.Env = []string{"PATH=/usr/bin:/bin", "HOME=" + b.Home, "ZORILLA_PILOT=" + filepath.Join(programs, "zorilla-pilot")}

	began := time.Now()
	out, err := cmd.CombinedOutput()
	t.Logf("the run took %v:\n%s", time.Since(began).Round(time.Second), out)
	if ctx.Err() != nil {
		jobs, _ := c.Jobs(t.Context())
		t.Fatalf("the run has not ended within %v; the queue has:\n%s", timeout, strings.Join(jobs, "\n"))
	}
	return string(out), err
}

// Another user's jobs leave one slot of each node. The queue short.q is free, but too short for the tasks.
func TestGridEngineFragments(t *testing.T) {
	long.Require(t)
	t.Parallel()
	c := testbed.Clusters(t, e2e.Poppy()).Clusters[0]
	for _, node := range c.Nodes {
		c.Head.Run(t, `runuser -u bob -- qsub -b y -wd / -o /dev/null -j y -q "all.q@$1" sleep 3600`, node.Name)
	}
	c.Head.Await(t, time.Minute, `[ $(qstat -u bob -s r | grep -c all.q) = "$1" ]`, fmt.Sprint(len(c.Nodes)))

	wantSuccess(t, e2e.BuildPrograms(t), c, 5)
	c.Head.Run(t, "qdel -u bob")
	c.NoLeftovers(t)
}
