package slurm

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// settleTime is the minimum time between the call of sbatch and the copying of the job's files.
const settleTime = 2 * time.Second

const (
	maxJobs     = 200_000 // limit on the number of unfinished jobs
	maxWarnings = 10_000  // limit on the warnings that are remembered so that each is shown once
)

// A Queue holds jobs until the session has room for them. It is safe for concurrent use.
type Queue struct {
	Config

	session       frontend.Info // the session's state when the queue was opened
	listener      net.Listener
	server        *control.Server
	wake          chan struct{}
	ctx           context.Context // when done, all jobs stop at once
	stopAll       context.CancelFunc
	closing       context.Context // done when the queue accepts no more jobs
	stopAccepting context.CancelFunc
	wg            sync.WaitGroup

	warnMu sync.Mutex
	warned map[string]bool

	mu         sync.Mutex
	log        *Log
	jobs       map[int]*queuedJob
	pending    []*queuedJob        // oldest first; may include cancelled jobs
	active     map[*queuedJob]bool // jobs that were submitted to the session
	unfinished int                 // number of jobs that have not ended
	roots      map[string]bool     // root directories of the projects from which jobs were submitted
	draining   chan struct{}       // closed when no job is left; nil until Drain
}

// A batch is the jobs of one call of sbatch or srun: a single job, or the tasks of an array. The queue's
// lock guards the fields active, count and exit.
type batch struct {
	*template // nil when all jobs have ended
	jobs      []*queuedJob
	maxActive int // limit on the jobs that run at a time; 0 means no limit
	begin     time.Time
	after     dependency
	done      chan struct{} // closed when all jobs have ended

	active int
	count  stateCounts
	exit   int // the highest exit status so far
}

// A queuedJob is a job or an array task. The queue's lock guards it.
type queuedJob struct {
	LoggedJob
	batch *batch
	held  bool

	run                string        // the job's name in the session
	stop               chan struct{} // closed to stop the job; nil until it is submitted to the session
	stoppedAs          State         // the final state that the job gets because it was stopped; set when stop is closed
	granted            bool          // the job has slots
	exited             bool          // the script has ended, and its files are being copied here
	cancelledAfterExit bool          // the job was cancelled after it exited, and must not start again
}

// SessionRun returns the run name of the session in which the queue's jobs run.
func (q *Queue) SessionRun() string { return q.session.Run }

// Open starts a queue.
func Open(ctx context.Context, cfg Config) (*Queue, error) { return open(ctx, cfg, control.Listen) }

func open(ctx context.Context, cfg Config, listen func(path string) (net.Listener, error)) (*Queue, error) {
	session, err := cfg.Info(ctx)
	if err != nil {
		return nil, err
	}

	q := &Queue{
		Config:  cfg,
		session: session,
		wake:    make(chan struct{}, 1),
		warned:  make(map[string]bool),
		jobs:    make(map[int]*queuedJob),
		active:  make(map[*queuedJob]bool),
		roots:   make(map[string]bool),
	}

	all, err := LogsDir()
	if err == nil {
		q.log, err = CreateLog(all)
	}
	if err != nil {
		return nil, fmt.Errorf("create the job log: %w", err)
	}

	if err = q.install(); err == nil {
		q.listener, err = listen(filepath.Join(q.Dir(), socketName))
	}
	if err != nil {
		return nil, errors.Join(err, q.log.Close())
	}

	q.ctx, q.stopAll = context.WithCancel(ctx)
	q.closing, q.stopAccepting = context.WithCancel(q.ctx)
	q.wg.Go(q.runScheduler)
	q.server = q.api().Serve(q.listener)
	return q, nil
}

// Dir returns the queue's directory, which is the value for [Variable].
func (q *Queue) Dir() string { return q.log.Dir }

// Bin returns the directory that contains sbatch and the other commands.
func (q *Queue) Bin() string { return filepath.Join(q.Dir(), binName) }

func (q *Queue) install() error {
	self, err := os.Executable()
	err = errors.Join(err, os.Mkdir(q.Bin(), 0o700), os.Mkdir(filepath.Join(q.Dir(), scriptsName), 0o700))
	for _, name := range q.Commands {
		if err == nil {
			err = os.Symlink(self, filepath.Join(q.Bin(), name))
		}
	}
	return err
}

// Drain returns the number of jobs that have not ended, and a channel that is closed when all have.
// From now on, held jobs are cancelled. Drain must be called at most once.
func (q *Queue) Drain() (left int, done <-chan struct{}) {
	q.update(func() {
		q.draining = make(chan struct{})
		left = q.unfinished
		done = q.draining
	})
	q.wakeScheduler()
	return left, done
}

// CancelAll cancels all jobs and refuses new ones. Running jobs still return their files.
func (q *Queue) CancelAll() {
	q.update(func() {
		q.stopAccepting()
		for _, j := range q.jobs {
			q.cancel(j)
		}
	})
}

// Close stops the remaining jobs at once and ends the queue. Its log remains.
func (q *Queue) Close() error {
	q.CancelAll()
	q.stopAll()
	_ = q.listener.Close() // ignore the error; q.server.Close returns it again
	q.wg.Wait()
	err := q.server.Close()
	for root := range q.roots {
		removeIncomingDir(root)
	}
	return errors.Join(err, disk.Remove(filepath.Join(q.Dir(), scriptsName)), q.log.Close())
}

// update calls f with the lock held, and then flushes the log.
func (q *Queue) update(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
	if err := q.log.Flush(); err != nil {
		q.warn("", fmt.Sprintf("cannot write the job log, so it is held in memory for now: %v", err))
	}
	if q.draining != nil && q.unfinished == 0 {
		close(q.draining)
		q.draining = nil
	}
}

// each calls f, with the lock held, for each job whose number is in numbers. It skips unknown numbers.
func (q *Queue) each(numbers []int, f func(*queuedJob)) {
	q.update(func() {
		for _, n := range numbers {
			if j := q.jobs[n]; j != nil {
				f(j)
			}
		}
	})
	q.wakeScheduler()
}

func (q *Queue) wakeScheduler() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// warn shows a warning once, however many jobs cause it. The job's ID may be empty.
func (q *Queue) warn(id, text string) {
	q.warnMu.Lock()
	defer q.warnMu.Unlock()
	if q.warned[text] {
		return
	}
	if len(q.warned) >= maxWarnings {
		clear(q.warned)
	}
	q.warned[text] = true
	if id != "" {
		text = "job " + id + ": " + text
	}
	q.Printf("%s", format.ShortenedWithHints(text, 4000))
}

// cancel ends a job. A job whose script has exited keeps its result and still returns its files.
func (q *Queue) cancel(j *queuedJob) {
	switch {
	case j.State.Final(): // the job has ended already
	case j.exited:
		j.cancelledAfterExit = true
	case j.stop == nil:
		q.end(j, Cancelled, noReason, 0)
	default:
		j.stopAs(Cancelled)
	}
}

func (j *queuedJob) stopAs(state State) {
	if j.stoppedAs == "" {
		j.stoppedAs = state
		close(j.stop)
	}
}

// setState changes the state of a job and adds the change to the log.
func (q *Queue) setState(j *queuedJob, state State, reason string) {
	if j.State == state && j.Reason == reason {
		return
	}
	j.batch.count.add(j.State, -1)
	j.batch.count.add(state, 1)
	j.State = state
	j.Reason = reason
	q.log.Add(&j.LoggedJob)
}

// end sets the final state of a job.
func (q *Queue) end(j *queuedJob, state State, reason string, exit int) {
	j.End = int(time.Now().Unix())
	j.Exit = exit
	q.setState(j, state, reason)
	q.unfinished--
	b := j.batch
	if state != Completed {
		b.exit = max(b.exit, exit, 1)
	}
	if b.count.unfinished == 0 {
		os.Remove(b.file)
		b.template = nil
		close(b.done)
	}
}
