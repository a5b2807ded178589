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

// lateInputs holds the input files of a job submitted with our own sbatch. As on a shared file system, the
// job must see the files as they are when it starts. They are therefore read only when the pilot that runs
// the job requests them.
type lateInputs struct {
	mu      sync.Mutex // held while the files are read
	set     *staging.Set
	attempt uint32     // the attempt that the files were read for
	err     error      // the error from reading the files
	failed  chan error // receives err, to be reported when the job ends
}

// serveInputs reads the input files of a job from Zorilla's sbatch when the job starts, and sends the name
// of the resulting file set to the pilot that runs the job. See [lateInputs].
func (r *Runner) serveInputs(ctx context.Context, st *transport.Stream, key *wire.Key) {
	j := r.jobRunBy(ctx, st.Peer().ID, key)
	if j == nil || !j.job.Submitted() {
		return
	}
	answerWithSet(ctx, st, func() (name staging.Name, err error) {
		if !r.jobs.with(context.Background(), key.Job, func(ctx context.Context, j *jobRun) { name, err = j.late.get(ctx, j, key.Attempt) }) {
			err = results.ErrRunEnded
		}
		return name, err
	})
}

// get returns the name of the file set for an attempt. If the files cannot be read, it stops the job,
// because a retry on another host would fail too.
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
	// Large files are normally not copied: the pilot fetches them at once, and hundreds of jobs may share
	// them. They are copied only after a failed start, which a file that keeps changing may have caused.
	if err == nil && again {
		_, err = built.CompleteSnapshot(ctx)
	}
	if err == nil {
		l.set = built.Set
		j.agent.Offer(j.jobID, l.set)
	}
	return err
}
