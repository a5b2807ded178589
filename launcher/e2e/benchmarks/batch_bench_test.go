package benchmarks_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// BenchmarkQueueFirstOutput measures the time from the scheduler's start of a queued pilot until the first
// output of its worker reaches the launcher.
func BenchmarkQueueFirstOutput(b *testing.B) {
	for _, spec := range []testbed.Spec{e2e.Tulip(), e2e.Poppy()} {
		b.Run(string(spec.System), func(b *testing.B) {
			c := testbed.SharedCluster(b, spec)
			h := e2e.NewBenchIn(b, c.Net)
			var all []time.Duration
			for b.Loop() {
				all = append(all, firstOutput(h, c))
			}
			b.ReportMetric(median(all).Seconds(), "s-to-output")
		})
	}
}

// firstOutput lets a pilot wait in a full queue, and returns the time from its start to the worker's first
// output.
func firstOutput(b *e2e.Bench, c *testbed.Cluster) time.Duration {
	free := c.Fill(b.T, 5*time.Minute)
	x := b.Start(workload.Job{App: b.Script("echo here\n"), Workers: 1},
		fmt.Sprintf("[site.%s]\nurl = %q\nslots = 1\n", c.Spec.Name, e2e.QueueURL(c)), nil)
	x.Await("the submission of a pilot", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Submitted == 1
	})
	free()
	var started time.Time
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for started.IsZero() {
		<-tick.C
		for _, h := range c.Nodes {
			// Find the job's script by the names that the two schedulers give it.
			procs, err := h.Processes(b.T.Context(), "job")
			if err != nil {
				b.T.Fatal(err)
			}
			for _, p := range procs {
				if p.User == h.User && (strings.Contains(p.Command, "slurm_script") || strings.Contains(p.Command, "job_scripts")) {
					started = time.Now()
				}
			}
		}
	}
	e := x.Await("output", time.Minute, func(e record.Event) bool {
		_, ok := e.Data.(record.OutputWritten)
		return ok
	})
	e2e.WantOK(b.T, x.End(time.Minute))
	c.NoLeftovers(b.T)
	return e.Time.Sub(started)
}
