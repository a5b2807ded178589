package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/internal/git"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/provenance"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// An origin says what made the results of a run: to the user in the output directory, and to git in the workers.
type origin struct {
	recorder *provenance.Recorder // nil if the job is unlisted
	// repositories returns the copies of the project's repositories. It is nil if the job has the files of an earlier
	// launcher.
	repositories func() inputs.Repositories
	copying      sync.WaitGroup
	stopGit      func()
	timers       timing.Clock

	recordSuffices bool // see [workload.Job.RecordRequest]
}

// newOrigin begins the record of a job that has been opened. Git then runs in the background while the session starts.
func newOrigin(ctx context.Context, j *jobRun) *origin {
	job := &j.job
	o := new(origin)
	boundary := job.PackagesFrom.Untrusted
	if job.Untrusted && !boundary.IsSet() { // the packages are not confined, for example because of --build
		boundary = project.BoundaryOf(job.Dir, "")
		boundary.Self = j.cfg.SelfPilot
	}

	tools := boundary.Tools(nil)
	tools.Watch = &tool.Watch{Waiting: func(text string) { j.events.Emit(record.Warned{Text: text}) }}

	asking, stopAsking := context.WithCancelCause(context.WithoutCancel(ctx)) // a cancelled job has a record too
	copying, stopCopying := context.WithCancel(ctx)
	o.timers = timing.ClockOf(ctx)
	o.stopGit = func() {
		stopAsking(errors.New("git had not answered when the job ended"))
		stopCopying()
	}
	open := git.NewOpener(asking, tools)

	if !job.Unlisted {
		o.recorder = provenance.Begin(asking, provenance.Config{
			Job:     job,
			Run:     j.name,
			Began:   j.began,
			Command: j.command,
			Version: j.cfg.Version,
			Local:   slices.ContainsFunc(j.cfg.Sites, func(s *sites.Site) bool { return !provision.IsRemote(s) }),
			State:   j.cfg.State,
			Out:     j.out,
			Open:    open,
			Emit:    j.events.Emit,
		})
		o.recordSuffices = j.completeRecord()
	}
	if j.opts.Resolved != nil || job.Same {
		return o
	}

	want := *job // the job's fields change when it is submitted
	dir := inputs.GitCopies(j.dir)
	o.repositories = sync.OnceValue(func() inputs.Repositories { return inputs.CopyRepositories(copying, &want, open, dir) })
	if !job.Submitted() { // the project of an sbatch job is scanned when the job starts
		o.copying.Go(func() { o.repositories() })
	}
	return o
}

// completeRecord adds the request and the events to the record in the output directory, and reports whether that
// suffices for a rerun. The run continues after an error, because the state directory has both, and then keeps them.
func (j *jobRun) completeRecord() (suffices bool) {
	err := j.record.Journal.CopyTo(j.out, j.name)
	if err == nil {
		suffices, err = j.job.RecordRequest(j.record, j.out)
	}
	if err != nil && !j.out.Removed() {
		j.events.Emit(record.ErrorWarning("", fmt.Errorf("cannot record the run in its output directory: %w", err)))
	}
	return suffices
}

// gitGrace is how long git may delay the end of a job. The record then says that git has not answered.
const gitGrace = 30 * time.Second

// wait waits for the work in the background.
func (o *origin) wait() {
	defer o.timers.AfterFunc(gitGrace, o.stopGit).Stop()
	o.copying.Wait()
	o.recorder.Wait()
}
