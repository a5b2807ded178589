package provision_test

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/hosttest"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

var (
	queueKind   = gat.Kind{Queue: "fake"}
	noShellKind = gat.Kind{Queue: "fake", NoShell: true}
)

// A scheduler is a fake batch scheduler whose jobs wait until the test starts them. Unlike the queue of
// package gatmem, it accepts jobs with files and can lose its reply to a submission.
type scheduler struct {
	w    *world
	head *hosttest.Host
	info gat.QueueInfo

	refusesCommands bool

	mu          sync.Mutex
	jobs        []*queuedJob
	submissions []gat.JobSpec
	rendered    gat.JobSpec // the last job that a plan has rendered

	// before, if set, is called before each operation. An error fails the operation.
	before func(ctx context.Context, op gat.Op) error
	// lose is the number of submissions that succeed but return an error.
	lose int
	// killDelay is the time from the cancellation of a job until it ends.
	killDelay time.Duration
}

type queuedJob struct {
	gat.JobStatus
	spec gat.JobSpec
	kill context.CancelFunc // nil unless the job is running
}

// queueSite returns a site with a scheduler. Its compute nodes share no directory with the head node.
func (w *world) queueSite(name string, pilots int) (*sites.Site, *scheduler) {
	site, head := w.hostSite(name)
	site.URLs[0].Scheme = "queue"
	site.Kind = queueKind
	site.Pilots = pilots
	site.Cores = 1
	site.Shared = "none"
	q := &scheduler{w: w, head: head, info: gat.QueueInfo{Nodes: []string{"node1"}}}
	w.queues[name] = q
	return site, q
}

// noShellSite returns a site with a scheduler and no head node.
func (w *world) noShellSite(name string, pilots int) (*sites.Site, *scheduler) {
	site, q := w.queueSite(name, pilots)
	site.URLs[0].Scheme = "noshell"
	site.Kind = noShellKind
	site.Shared = ""
	return site, q
}

func (q *scheduler) locked(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
}

// fail makes all later operations of one kind return the result of do. A nil do removes the fault.
func (q *scheduler) fail(kind gat.Op, do func(context.Context) error) {
	q.locked(func() {
		q.before = func(ctx context.Context, op gat.Op) error {
			if op != kind || do == nil {
				return nil
			}
			return do(ctx)
		}
	})
}

// count returns the number of jobs in a state.
func (q *scheduler) count(state gat.State) (n int) {
	q.locked(func() {
		for _, j := range q.jobs {
			if j.State == state {
				n++
			}
		}
	})
	return n
}

func (q *scheduler) submitted() (list []gat.JobSpec) {
	q.locked(func() { list = slices.Clone(q.submissions) })
	return list
}

// set changes the status of the nth job.
func (q *scheduler) set(n int, state gat.State, reason string, exit int) {
	q.locked(func() {
		q.jobs[n].State = state
		q.jobs[n].Reason = reason
		q.jobs[n].Exit = exit
	})
}

// bootData returns the boot record of the nth job, from the job's files or the shared directory.
func (q *scheduler) bootData(n int) []byte {
	var spec gat.JobSpec
	q.locked(func() { spec = q.jobs[n].spec })
	if len(spec.Files) > 0 {
		return spec.Files[1].Data
	}
	data, err := q.head.ReadFile(path.Join(spec.Argv[4], spec.Argv[5], spec.Argv[len(spec.Argv)-1]))
	must(q.w.t, err)
	return data
}

func (q *scheduler) boot(n int) *boot.Record {
	rec, err := boot.Read(strings.NewReader(string(q.bootData(n))))
	must(q.w.t, err)
	return rec
}

// start runs the nth job, and waits until its pilot has joined.
func (q *scheduler) start(n int) {
	data := q.bootData(n)
	ctx, kill := context.WithCancel(q.w.t.Context())
	var j *queuedJob
	q.locked(func() {
		j = q.jobs[n]
		j.State = gat.Running
		j.kill = kill
	})
	go func() {
		q.w.runAgent(ctx, q.head, data, j.ID, io.Discard)
		q.locked(func() { j.State = max(j.State, gat.Done) })
	}()
	synctest.Wait()
	pass(joinTime)
}

func (q *scheduler) begin(ctx context.Context, op gat.Op) error {
	var before func(context.Context, gat.Op) error
	q.locked(func() { before = q.before })
	if before == nil {
		return nil
	}
	return before(ctx, op)
}

// queueBackend reaches the schedulers of a world.
type queueBackend struct {
	w      *world
	scheme string
	kind   gat.Kind
}

func (b queueBackend) Schemes() []string  { return []string{b.scheme} }
func (b queueBackend) Kind() gat.Kind     { return b.kind }
func (queueBackend) Check(*url.URL) error { return nil }

func (b queueBackend) Support() gat.Support { return b.w.machines.Support() }

func (b queueBackend) Render(u *url.URL, spec gat.JobSpec) (gat.Rendering, error) {
	b.w.queues[u.Host].rendered = spec
	return gat.Rendering{}, nil
}

func (b queueBackend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	head, err := b.w.machines.Open(ctx, t)
	if err != nil {
		return nil, err
	}
	return queueLogin{head, head.(gat.Runner), head.(gat.Files), b.w.queues[t.URL.Host]}, nil
}

type queueLogin struct {
	gat.Login
	gat.Runner
	gat.Files
	q *scheduler
}

func (l queueLogin) Head() gat.Login { return l.Login }

func (l queueLogin) Run(ctx context.Context, c gat.Command) (gat.Process, error) {
	if l.q.refusesCommands {
		return nil, &gat.Error{Err: gat.ErrForwarding}
	}
	return l.Runner.Run(ctx, c)
}

func (l queueLogin) Describe(ctx context.Context) (info gat.QueueInfo, err error) {
	l.q.locked(func() { info = l.q.info })
	return info, l.q.begin(ctx, gat.OpDescribe)
}

func (l queueLogin) Submit(ctx context.Context, spec gat.JobSpec) (ids []gat.JobID, err error) {
	q := l.q
	q.locked(func() { q.submissions = append(q.submissions, spec) })
	if err := q.begin(ctx, gat.OpSubmit); err != nil {
		return nil, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for range spec.Count {
		id := gat.JobID(fmt.Sprint(100 + len(q.jobs)))
		q.jobs = append(q.jobs, &queuedJob{JobStatus: gat.JobStatus{ID: id, State: gat.Queued, Exit: -1}, spec: spec})
		ids = append(ids, id)
	}
	if q.lose > 0 {
		q.lose--
		return nil, &gat.Error{Class: gat.Transient, Err: gat.ErrUnsure}
	}
	return ids, nil
}

// list returns the status of the jobs that match.
func (l queueLogin) list(match func(*queuedJob) bool) (list []gat.JobStatus) {
	l.q.locked(func() {
		for _, j := range l.q.jobs {
			if match(j) {
				list = append(list, j.JobStatus)
			}
		}
	})
	return list
}

func (l queueLogin) Status(ctx context.Context, ids ...gat.JobID) (list []gat.JobStatus, err error) {
	for _, id := range ids {
		list = append(list, l.list(func(j *queuedJob) bool { return j.ID == id })...)
	}
	return list, l.q.begin(ctx, gat.OpStatus)
}

func (l queueLogin) Find(ctx context.Context, name string, _ time.Time) ([]gat.JobStatus, error) {
	return l.list(func(j *queuedJob) bool { return j.spec.Name == name && !j.State.Final() }), l.q.begin(ctx, gat.OpFindJobs)
}

func (l queueLogin) Cancel(ctx context.Context, ids ...gat.JobID) error {
	if err := l.q.begin(ctx, gat.OpCancel); err != nil {
		return err
	}
	l.q.locked(func() {
		for _, j := range l.q.jobs {
			if !slices.Contains(ids, j.ID) || j.State.Final() {
				continue
			}
			if l.q.killDelay == 0 {
				j.end()
			} else {
				time.AfterFunc(l.q.killDelay, func() { l.q.locked(j.end) })
			}
		}
	})
	return nil
}

// end marks the job as cancelled, and kills its pilot. The caller holds the scheduler's lock.
func (j *queuedJob) end() {
	j.State = gat.Cancelled
	if j.kill != nil {
		j.kill()
	}
}
