package runner

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// The hubs remove their copies of a job's results only if this machine has them all.
func TestEndedWithAllResults(t *testing.T) {
	lacksWorker := record.Report{Workers: []record.WorkerReport{{}, {Undelivered: new(record.Undelivered)}}}
	lacksTasks := record.Report{Sweep: &record.SweepReport{Undelivered: make([]record.Undelivered, 1)}}
	for name, tt := range map[string]struct {
		end    core.JobEnded
		report record.Report
		want   bool
	}{
		"success":            {end: core.JobEnded{Outcome: job.OK}, want: true},
		"failed program":     {end: core.JobEnded{Outcome: job.App}, want: true},
		"silent pilot":       {end: core.JobEnded{Outcome: job.App, TimedOut: true}},
		"stopped":            {end: core.JobEnded{Outcome: job.Interrupted}},
		"lost sites":         {end: core.JobEnded{Outcome: job.Sites}},
		"undelivered worker": {end: core.JobEnded{Outcome: job.App}, report: lacksWorker},
		"undelivered tasks":  {end: core.JobEnded{Outcome: job.OK}, report: lacksTasks},
	} {
		if got := endedWithAllResults(tt.end, &tt.report); got != tt.want {
			t.Errorf("%s: got %t, want %t", name, got, tt.want)
		}
	}
}
