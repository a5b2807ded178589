package pbs_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
)

func TestJobLimits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, server, queue string
		running, submitted  int
		walltime            time.Duration
	}{
		{name: "none"},
		{name: "generic", server: "max_run = [u:PBS_GENERIC=4]", queue: "max_queued = [u:PBS_GENERIC=9]", running: 4, submitted: 9},
		{name: "the lower of both", server: "max_user_run = 4", queue: "max_run = [o:PBS_ALL=3]", running: 3},
		{name: "named user", queue: "max_run = [u:alice=8]\n    max_run = [u:PBS_GENERIC=2],[u:b\n\tob=1]", running: 8},
		{name: "cores are not jobs", queue: "max_run_res.ncpus = [u:PBS_GENERIC=2]"},
		{name: "the server's time", server: "resources_default.walltime = 01:00:00", walltime: time.Hour},
		{name: "the queue's time", server: "resources_default.walltime = 01:00:00", queue: "resources_default.walltime = 00:02:00", walltime: 2 * time.Minute},
		{name: "time at the limit", server: "resources_default.walltime = 01:00:00", queue: "resources_max.walltime = 01:00:00"},
	} {
		f, err := pbs.Dialect().Facts("== server\nServer: s\n    " + c.server +
			"\n== queues\nQueue: q\n    queue_type = Execution\n    " + c.queue + "\n== user\nalice\n== end\n")
		if err != nil {
			t.Fatal(err)
		}
		q := f.Info.Queues[0]
		hasLimits := q.MaxRunning == c.running && q.MaxSubmitted == c.submitted
		if !hasLimits || q.DefaultWalltime != c.walltime {
			t.Errorf("got %+v, want %+v", q, c)
		}
	}
}

// The comments are from OpenPBS's scheduler, in job_info.cpp.
func TestAtJobLimit(t *testing.T) {
	t.Parallel()
	for comment, want := range map[string]bool{
		"User has reached server running job limit.":      true,
		"User has reached queue workq running job limit.": true,
		"Group has reached server running limit.":         true,
		"Queue workq job limit has been reached.":         true,
		"Server job limit reached for user alice":         true,
		"Insufficient amount of queue resource: ncpus":    false,
	} {
		l, err := pbs.Dialect().States("== ids\n== jobs\nJob Id: 1.s\n    job_state = Q\n    comment = Not Running: " + comment + "\n== end\n")
		if err != nil {
			t.Fatal(err)
		}
		if l.Jobs["1.s"].AtJobLimit != want {
			t.Errorf("%q: got %+v, want AtJobLimit %v", comment, l.Jobs["1.s"], want)
		}
	}
}
