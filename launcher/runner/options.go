package runner

import (
	"io"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Options connect a job to its caller. Everything that describes the job is in [workload.Job].
type Options struct {
	// Resolved is the result of [ReadResolvedJob] if this launcher takes the job over from a killed launcher,
	// and nil otherwise.
	Resolved *ResolvedJob

	// Pipe is the result of [workload.Job.TakePipe] if another process has submitted the job. It may be nil.
	Pipe io.Reader

	// Version is the version of the submitting program. A background session rejects a version other than
	// its own.
	Version string

	// Events receives every event of the job, in order, one call at a time. While it blocks, workers that
	// write output may block too. It may be nil.
	Events func(record.Event)

	// Notes returns the caller's additions to the report. It is called after the last event.
	// It may be nil.
	Notes func() []string
}
