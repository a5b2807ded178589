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
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Settle is how long after sbatch a job's files are taken at the earliest.
const Settle = 2 * time.Second

const (
	maxJobs = 200_000 // that have not ended
	maxTold = 10_000  // texts that are remembered, to tell each once
)

// Config says where the jobs of a queue run, and what all of them get.
type Config struct {
	// Of the session.
	Run  func(context.Context, workload.Job, runner.Options, runner.Stopper) runner.Result
	Info func(context.Context) (runner.Info, error)

	Commands []string // names under which this program is to be found
	Version  string   // of this program
	Tell     func(format string, args ...any)

	Root         string   // the project of jobs that start in it; may be empty. Others have that of their directory.
	Own          []string // see [project.Options]
	Inputs       []string // directories that jobs only read, by absolute paths
	Env          []string // K=V
	ReversePorts []uint16
	Packages     string // see [install.Options]
	Build        bool
	Link         bool // see [wire.Submitted]
}

// A Queue holds jobs until the session has room for them. It is safe for concurrent use.
type Queue struct {
	Config

	session  runner.Info // as it was at the start
	listener net.Listener
	server   *control.Server
	wake     chan struct{}
	life     context.Context // its end stops all jobs at once
	halt     context.CancelFunc
	closing  context.Context // ends when the queue takes no more jobs
	refuse   context.CancelFunc
	wg       sync.WaitGroup
	found    foundPackages

	tellMu sync.Mutex
	told   map[string]bool

	mu       sync.Mutex
	log      *Log
	jobs     map[int]*job
	pending  []*job          // oldest first; some may have been cancelled
	active   map[*job]bool   // those that the session has
	left     int             // jobs that have not ended
	roots    map[string]bool // projects that have had jobs
	draining chan struct{}   // closed when no job is left; nil: nobody waits for that
}

// A batch is the jobs of one submission. The queue's lock guards the last group.
type batch struct {
	*template // nil when all have ended
	jobs      []*job
	most      int // that may run at a time; 0: all
	begin     time.Time
	after     dependency
	done      chan struct{} // closed when all have ended

	active int
	count  tally
	exit   int // the highest
}

// A job is a job or a task. The queue's lock guards it.
type job struct {
	LoggedJob
	batch *batch
	held  bool

	run       string        // its name in the session
	stop      chan struct{} // closed to stop it; nil until the session has it
	stoppedAs State         // how it ends, once stop is closed
	granted   bool          // it has slots
	exited    bool          // its files are on their way home
	unwanted  bool          // it was cancelled meanwhile, and must not start again
}

// Open starts a queue.
func Open(ctx context.Context, cfg Config) (_ *Queue, err error) {
	q := &Queue{Config: cfg, wake: make(chan struct{}, 1), told: make(map[string]bool),
		jobs: make(map[int]*job), active: make(map[*job]bool), roots: make(map[string]bool)}
	if q.session, err = q.Info(ctx); err != nil {
		return nil, err
	}
	all, err := Records()
	if err == nil {
		q.log, err = CreateLog(all)
	}
	if err != nil {
		return nil, fmt.Errorf("record of jobs: %w", err)
	}
	if err = q.install(); err == nil {
		q.listener, err = control.Listen(filepath.Join(q.Dir(), socketName))
	}
	if err != nil {
		return nil, errors.Join(err, q.log.Close())
	}
	q.life, q.halt = context.WithCancel(ctx)
	q.closing, q.refuse = context.WithCancel(q.life)
	q.wg.Go(q.loop)
	q.server = q.api().Serve(q.listener)
	return q, nil
}

// Dir is the value for [Variable].
func (q *Queue) Dir() string { return q.log.Dir }

// Bin is the directory of the commands.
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

// Drain returns how many jobs have not ended, and a channel that is closed when all have. From now on
// jobs that are held are cancelled. It is to be called once.
func (q *Queue) Drain() (left int, done <-chan struct{}) {
	q.change(func() {
		q.draining = make(chan struct{})
		left, done = q.left, q.draining
	})
	q.nudge()
	return left, done
}

// CancelAll cancels all jobs, and refuses new ones. Those that run bring their files home.
func (q *Queue) CancelAll() {
	q.change(func() {
		q.refuse()
		for _, j := range q.jobs {
			q.cancel(j)
		}
	})
}

// Close ends the queue, and at once the jobs that are left. Its record stays.
func (q *Queue) Close() error {
	q.CancelAll()
	q.halt()
	_ = q.listener.Close() // the server's Close returns the same error
	q.wg.Wait()
	err := q.server.Close()
	for root := range q.roots {
		removeArrivals(root)
	}
	return errors.Join(err, disk.Remove(filepath.Join(q.Dir(), scriptsName)), q.log.Close())
}

// change calls f with the lock, and writes the record.
func (q *Queue) change(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
	if err := q.log.Flush(); err != nil {
		q.warn("", fmt.Sprintf("the record of jobs is kept in memory for now: %v", err))
	}
	if q.draining != nil && q.left == 0 {
		close(q.draining)
		q.draining = nil
	}
}

// each calls f with the lock for the jobs that have some numbers.
func (q *Queue) each(numbers []int, f func(*job)) {
	q.change(func() {
		for _, n := range numbers {
			if j := q.jobs[n]; j != nil {
				f(j)
			}
		}
	})
	q.nudge()
}

func (q *Queue) nudge() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// warn tells each text once, however many jobs have it. The job's ID may be empty.
func (q *Queue) warn(id, text string) {
	q.tellMu.Lock()
	defer q.tellMu.Unlock()
	if q.told[text] {
		return
	}
	if len(q.told) >= maxTold {
		clear(q.told)
	}
	if q.told[text] = true; id != "" {
		text = "job " + id + ": " + text
	}
	q.Tell("%s", format.Shortened(text, 4000))
}

// cancel has a job end. One whose files are coming home has done its work, and ends as it would have.
func (q *Queue) cancel(j *job) {
	switch {
	case j.State.Final():
	case j.exited:
		j.unwanted = true
	case j.stop == nil:
		q.end(j, Cancelled, noReason, 0)
	default:
		j.stopAs(Cancelled)
	}
}

func (j *job) stopAs(state State) {
	if j.stoppedAs == "" {
		j.stoppedAs = state
		close(j.stop)
	}
}

// set gives a job a state.
func (q *Queue) set(j *job, state State, reason string) {
	if j.State == state && j.Reason == reason {
		return
	}
	j.batch.count.add(j.State, -1)
	j.batch.count.add(state, 1)
	j.State, j.Reason = state, reason
	q.log.Add(&j.LoggedJob)
}

// end gives a job its last state.
func (q *Queue) end(j *job, state State, reason string, exit int) {
	j.End, j.Exit = int(time.Now().Unix()), exit
	q.set(j, state, reason)
	q.left--
	b := j.batch
	if state != Completed {
		b.exit = max(b.exit, exit, 1)
	}
	if b.count.open == 0 {
		os.Remove(b.file)
		b.template = nil
		close(b.done)
	}
}
