package busy

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A Result is what a contender has cost.
type Result struct {
	Err    error // why the sweep has not succeeded
	Took   time.Duration
	Charge time.Duration // the cores of each batch job, multiplied by the whole seconds for which it ran

	Jobs       int // batch jobs that Slurm lists, with each element of an array
	Started    int // those of them that have started
	LoginCalls Calls
	JobCalls   Calls
}

// Calls counts the user's scheduler commands.
type Calls struct {
	Sbatch, Squeue, Scancel, Srun int
	Others                        int // sinfo, sacct, sacctmgr and scontrol
}

// Total returns the number of all calls.
func (c Calls) Total() int { return c.Sbatch + c.Squeue + c.Scancel + c.Srun + c.Others }

// CallsLegend explains the format of [Calls.String].
const CallsLegend = "sbatch/squeue/scancel/srun/sinfo+sacct+sacctmgr+scontrol"

func (c Calls) String() string {
	return fmt.Sprintf("%d/%d/%d/%d/%d", c.Sbatch, c.Squeue, c.Scancel, c.Srun, c.Others)
}

// Cost returns the time, the charge and the number of jobs as text.
func (r Result) Cost() string {
	return fmt.Sprintf("%3.0f s, %4.0f core-s, %3d jobs (%3d started)", r.Took.Seconds(), r.Charge.Seconds(), r.Jobs, r.Started)
}

func (r Result) String() string {
	return fmt.Sprintf("%s, calls %v on the login node and %v in jobs", r.Cost(), r.LoginCalls, r.JobCalls)
}

// UncountedJob is a job name that results ignore.
const UncountedJob = "uncounted"

// lingerTimeout is the longest time for which jobs are charged after their sweep has ended.
const lingerTimeout = time.Minute

// result completes the result of a sweep that has ended. If it has succeeded, its jobs get time to end.
func (s *Site) result(t testing.TB, took time.Duration, err error) Result {
	t.Helper()
	if err == nil {
		s.awaitJobs(t)
	}
	r := Result{
		Err:        err,
		Took:       took,
		LoginCalls: countCalls(s.lines(t, loginLog)),
		JobCalls:   countCalls(s.lines(t, jobLog)),
	}

	jobs := s.Head.Run(t, `squeue -h -a -r -u alice -t all -o '%i %C %M %l %T %j %N' | grep -vw "$1" || true`, UncountedJob)
	t.Logf("the user's first jobs, with cores, time used and time limit:\n%.1500s", jobs)
	for line := range strings.Lines(jobs) {
		r.Jobs++
		hasNode := len(strings.Fields(line)) == 7
		if !hasNode {
			continue
		}

		var id string
		var cores, minutes, seconds int
		_, err := fmt.Sscanf(line, "%s %d %d:%d", &id, &cores, &minutes, &seconds)
		if err != nil {
			t.Fatalf("the line %q of squeue: %v", line, err)
		}
		r.Started++
		r.Charge += time.Duration(cores*(60*minutes+seconds)) * time.Second
	}
	return r
}

// awaitJobs waits until none of the user's jobs runs, for at most [lingerTimeout].
func (s *Site) awaitJobs(t testing.TB) {
	t.Helper()
	deadline := time.Now().Add(lingerTimeout)
	for s.Head.Run(t, "squeue -h -a -u alice -t running") != "" {
		if time.Now().After(deadline) {
			t.Logf("jobs still run %v after the sweep, and are charged only until now", lingerTimeout)
			return
		}
		<-time.After(2 * time.Second)
	}
}

func countCalls(names []string) Calls {
	var c Calls
	for _, name := range names {
		switch name {
		case "sbatch":
			c.Sbatch++
		case "squeue":
			c.Squeue++
		case "scancel":
			c.Scancel++
		case "srun":
			c.Srun++
		default:
			c.Others++
		}
	}
	return c
}
