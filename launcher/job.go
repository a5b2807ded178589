package launcher

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A Job is a job that [Session.Submit] has started. It is safe for concurrent use.
type Job struct {
	events eventBuffer

	cancel     chan struct{}
	cancelOnce sync.Once

	done   chan struct{} // closed when result is set
	result Result
}

// A Result describes how a job ended.
type Result struct {
	Run     string // the name by which "zorilla logs" and other commands know the job
	Out     string // the output directory
	Outcome Outcome
	Exit    int   // the exit status that "zorilla run" would have
	Err     error // the failure, for the user; nil after a success
}

func newJob() *Job {
	return &Job{cancel: make(chan struct{}), done: make(chan struct{})}
}

// run runs the job, and then its OnEnd command.
func (j *Job) run(ctx context.Context, submission *frontend.Submission) {
	defer close(j.done)
	defer j.events.close()

	end := submission.Run(ctx, frontend.Hooks{Events: j.events.add, Stop: frontend.Stopper{Graceful: j.cancel}})
	j.result = Result{Run: end.Run, Out: end.Out, Outcome: end.Outcome, Exit: end.Exit, Err: end.Err}

	if _, err := submission.RunOnEnd(context.WithoutCancel(ctx), end); err != nil {
		j.events.add(Event{Time: time.Now(), Run: end.Run, Data: record.ErrorWarning("", err)})
	}
}

// Events returns the events of the job in order, from the first one. The sequence ends when the job
// has ended. Events may be called any number of times, or never.
//
// A reader never slows the job down. The job buffers its latest 10,000 events, with at most 16 MiB of
// output. A reader that falls further behind gets an [EventsDropped] in place of the events it has
// missed. The output directory always has the complete output.
func (j *Job) Events() iter.Seq[Event] { return j.events.all }

// Wait returns when the job has ended and its results are in the output directory. The error is nil
// if the outcome is [OutcomeOK]. The result is valid in either case.
func (j *Job) Wait() (Result, error) {
	<-j.done
	if r := j.result; r.Err == nil && r.Outcome != OutcomeOK {
		return r, fmt.Errorf("job %s ended with outcome %s and status %d", r.Run, r.Outcome, r.Exit)
	}
	return j.result, j.result.Err
}

// Cancel stops the workers and collects their results. It does not wait for that.
func (j *Job) Cancel() {
	j.cancelOnce.Do(func() { close(j.cancel) })
}

// EventsDropped is the Data of an event that replaces the events which a slow reader has missed.
type EventsDropped struct {
	Count int `json:"count"`
}

// EventType returns "dropped".
func (EventsDropped) EventType() string { return "dropped" }
