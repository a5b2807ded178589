package runner

import "github.com/zorilla-grid/zorilla/launcher/record"

// Options connect a job to its caller. Everything that describes the job is in [workload.Job].
type Options struct {
	// Saved is the source of a job that is taken over, if it comes from [ReadSavedJob].
	Saved *SavedJob

	// Version is that of the submitting program. A session in the background refuses other versions.
	Version string

	// Events receives every event of the job, in order, one call at a time. While it blocks,
	// workers that print are held back. It may be nil.
	Events func(record.Event)

	// Notes returns the caller's additions to the report. It is called after the last event.
	// It may be nil.
	Notes func() []string
}
