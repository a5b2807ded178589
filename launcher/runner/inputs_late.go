package runner

import (
	"context"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging"
)

// lateInputs are the files of a job of our own sbatch. As on a shared file system, it finds them as they
// are when it starts: they are read when a pilot that has given it a slot asks for them.
type lateInputs struct {
	mu      sync.Mutex // held while they are read
	set     *staging.Set
	attempt uint32     // that they were read for
	err     error      // why they cannot be read
	failed  chan error // takes that, for the end of the job
}

// serveInputs tells the pilot of such a job which file set it has.
func (r *Runner) serveInputs(ctx context.Context, st *transport.Stream, key *wire.Key) {
	j := r.jobRunBy(ctx, st.Peer().ID, key)
	if j == nil || !j.job.Submitted() {
		return
	}
	answerWithSet(ctx, st, func() (name staging.Name, err error) {
		if !r.jobs.with(context.Background(), key.Job, func(ctx context.Context, j *jobRun) { name, err = j.late.get(ctx, j, key.Attempt) }) {
			err = results.ErrOver
		}
		return name, err
	})
}

// get returns the files for an attempt. When they cannot be read it ends the job: no other host would help.
func (l *lateInputs) get(ctx context.Context, j *jobRun, attempt uint32) (staging.Name, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil && attempt > l.attempt {
		if l.attempt, l.err = attempt, l.read(ctx, j); l.err != nil {
			l.failed <- &usageError{l.err}
			j.stop(job.Interrupted, false)
		}
	}
	if l.err != nil {
		return staging.Name{}, l.err
	}
	return l.set.Name(), nil
}

func (l *lateInputs) read(ctx context.Context, j *jobRun) error {
	again := l.set != nil
	if again {
		j.agent.Library().Remove(j.jobID, l.set)
		j.snapshot.Close()
	} else if err := j.inPlace.StartsNow(); err != nil {
		return err
	}
	if err := j.job.Project.Scan(); err != nil {
		return err
	}
	var err error
	if j.snapshot, err = staging.NewInputSnapshot(j.dir); err != nil {
		return err
	}
	built, err := j.readInputs(ctx)
	// The pilot fetches at once, and hundreds of jobs have the same large files. So these are copied
	// only after a start has failed, for which one that keeps changing may be the reason.
	if err == nil && again {
		_, err = built.CompleteSnapshot(ctx)
	}
	if err == nil {
		l.set = built.Set
		j.agent.Offer(j.jobID, l.set)
	}
	return err
}
