package frontend

import "github.com/zorilla-grid/zorilla/launcher/runner"

// A Result describes how a job ended, and names its output directory.
type Result = runner.Result

// Info is the state of a session: its sites, pilots and jobs.
type Info = runner.Info

// JobInfo is the state of one job in an [Info].
type JobInfo = runner.JobInfo

// MaxJobs is how many jobs a session runs at a time. Further jobs wait.
const MaxJobs = runner.MaxJobs

// A Stopper has two channels that end a job early when they are closed. Graceful stops the workers
// and collects their results. Now kills them, and discards the files of unfinished work. Either may be nil.
type Stopper = runner.Stopper

// A UsageError is a mistake in a [Config] or a [Spec], or in a file that one of them names.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }
func (e *UsageError) Unwrap() error { return e.Err }
