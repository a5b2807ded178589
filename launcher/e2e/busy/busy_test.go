package busy_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e/busy"
)

// Timeouts of a trial.
const (
	sweepTimeout   = 4 * time.Minute
	refusalTimeout = 45 * time.Second
	startSeconds   = 15 // a plain job that has not started by then never will
)

// TestSweepRunsWhereSbatchDoes generates clusters from seeds. If a task runs there as a plain batch job, the sweep must run with
// default settings, and must not burden the scheduler. If a job array runs too, the sweep must not be much slower or dearer.
// If sbatch refuses the plain job, Zorilla must refuse for the same reason.
func TestSweepRunsWhereSbatchDoes(t *testing.T) {
	long.Require(t)
	testbed.Require(t)
	programs := busy.Programs(t)
	first, last := long.Seeds(t, "1-40")
	var turnstile busy.Turnstile

	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			x := trial{site: generate(seed), programs: programs, turnstile: &turnstile}
			t.Logf("%+v", x.site)
			var c *busy.Site
			turnstile.Pass(func() { c = x.Start(t) })

			refusal, runs := x.tryPlainJob(t, c)
			switch {
			case refusal != nil:
				t.Log("outcome: sbatch refuses")
				x.wantRefusal(t, c, refusal)
			case runs:
				x.wantSuccess(t, c)
			default:
				t.Log("outcome: a plain job waits for ever")
			}
		})
	}
}

// A trial tests Zorilla on one generated site.
type trial struct {
	site
	programs  string
	turnstile *busy.Turnstile
}

// plainJobScript submits a job with the flags in its arguments, and prints sbatch's refusal, "runs" or nothing. The job is
// not delayed, because it bypasses the site's wrapper of sbatch.
const plainJobScript = `seconds=$1; shift
	id=$(runuser -u alice -- /usr/bin/sbatch --parsable -J ` + busy.UncountedJob + ` -D / -o /dev/null --wrap true "$@" 2>/run/refusal) || exec cat /run/refusal
	for i in $(seq $seconds); do
		[ "$(squeue -h -a -t all -j $id -o %T)" != COMPLETED ] || exec echo runs
		sleep 1
	done
	scancel $id`

// tryPlainJob submits one task as a batch job. It returns the lines with which sbatch refuses it, or whether it has run.
// A whole array would exceed some limits on submitted jobs, under which Zorilla must still work.
func (x *trial) tryPlainJob(t *testing.T, c *busy.Site) (refusal []string, runs bool) {
	args := append([]string{fmt.Sprint(startSeconds)}, x.sweep.SbatchFlags()...)
	for line := range strings.Lines(c.Head.Run(t, plainJobScript, args...)) {
		line = strings.TrimSpace(line)
		if line == "runs" {
			return nil, true
		}
		refusal = append(refusal, strings.TrimPrefix(strings.TrimPrefix(line, "sbatch: "), "error: "))
	}
	return refusal, false
}

// wantRefusal checks that the run fails with the reasons of sbatch. Without a wall time, the run may instead find one that
// the site accepts.
func (x *trial) wantRefusal(t *testing.T, c *busy.Site, reasons []string) {
	sweep := x.sweep
	choosesTime := sweep.Minutes == 0
	if !choosesTime {
		sweep.Timeout = refusalTimeout
	}
	run := c.StartRun(t, x.programs, sweep)
	result := run.Wait(t)

	switch {
	case result.Took >= sweep.Timeout:
		t.Fatalf("the run has not ended: %v", result.Err)
	case result.Err == nil && !choosesTime:
		t.Error("the sweep has succeeded, although sbatch refuses a task")
	case result.Err != nil:
		wantReasons(t, run.Messages(t), reasons)
	}
	for _, burden := range result.Burdens(sweep) {
		t.Errorf("%s: %v", burden, result)
	}
	c.NoLeftovers(t)
}

func wantReasons(t *testing.T, messages string, reasons []string) {
	for _, reason := range reasons {
		if !strings.Contains(messages, reason) {
			t.Errorf("the run does not give the reason %q", reason)
		}
	}
	if strings.Contains(messages, "can now continue") {
		t.Error("the run has said that the site can continue")
	}
}

// wantSuccess submits a job array on c, and runs the sweep at the same time on a new cluster of the same kind.
func (x *trial) wantSuccess(t *testing.T, c *busy.Site) {
	array, arrayErr := c.SubmitArray(t, x.sweep)

	var run *busy.Run
	var own *busy.Site
	x.turnstile.Pass(func() {
		own = x.Start(t)
		run = own.StartRun(t, x.programs, x.sweep)
	})
	ours := run.Wait(t)
	if ours.Err != nil {
		t.Fatalf("outcome: the sweep has failed: %v", ours.Err)
	}

	var theirs busy.Result
	if arrayErr == nil {
		theirs = array.Wait(t)
		arrayErr = theirs.Err
	}

	misses := ours.Burdens(x.sweep)
	if arrayErr == nil {
		target := busy.Target{Time: 1.1, Slack: 10 * time.Second, Charge: 1.3}
		misses = target.Misses(x.sweep, ours, theirs)
		t.Logf("outcome: array %s | Zorilla %v", theirs.Cost(), ours)
	} else {
		t.Logf("outcome: no array | Zorilla %v\n%v", ours, arrayErr)
	}
	for _, miss := range misses {
		t.Errorf("missed: %s", miss)
	}
	own.NoLeftovers(t)
}
