//go:build unix

package runner_test

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A fakeQueue is a scheduler that the test controls. It starts real pilots on this machine, which is both
// its head node and its compute nodes. It is the backend for "NAME+local:".
type fakeQueue struct {
	name   string
	t      testing.TB
	temp   string // the nodes' TMPDIR; empty: this machine's
	claims int    // cores that each pilot claims to have; 0 means 1
	cores  int    // cores of the largest node, as the queue reports them; 0 means unknown

	mu      sync.Mutex
	jobs    map[gat.JobID]*fakeJob
	order   []gat.JobID
	changed chan struct{}           // closed and replaced
	refuse  func(gat.JobSpec) error // rejects submissions; nil accepts all
	arrive  func(*fakeJob)          // is called for each new job; nil leaves the job queued
	submits int
	cancels int
}

type fakeJob struct {
	q     *fakeQueue
	id    gat.JobID
	spec  gat.JobSpec
	name  string
	procs []*exec.Cmd
	dirs  []string
	left  int // number of running processes
	gat.JobStatus
}

func newFakeQueue(t testing.TB, name string) *fakeQueue {
	q := &fakeQueue{name: name, t: t, jobs: make(map[gat.JobID]*fakeJob), changed: make(chan struct{}),
		arrive: func(j *fakeJob) { j.start() }}
	t.Cleanup(func() {
		q.mu.Lock()
		for _, j := range q.jobs {
			j.kill(syscall.SIGKILL)
		}
		q.mu.Unlock()
	})
	return q
}

func (q *fakeQueue) Schemes() []string { return []string{q.name + "+local"} }

func (q *fakeQueue) Kind() gat.Kind { return gat.Kind{Here: true, Queue: q.name} }

func (q *fakeQueue) Support() gat.Support { return gatmem.Backend{}.Support() }

func (q *fakeQueue) Check(*url.URL) error { return nil }

func (q *fakeQueue) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	shell, err := local.Backend{}.Open(ctx, t)
	if err != nil {
		return nil, err
	}
	return &fakeLogin{shell, shell.(gat.Runner), shell.(gat.Files), q, t}, nil
}

// site returns a site that uses this queue.
func (q *fakeQueue) site(pilots int) *sites.Site {
	return &sites.Site{Name: q.name, URLs: []*url.URL{{Scheme: q.name + "+local"}}, Kind: q.Kind(), Pilots: pilots, Slots: 1, Cores: 1, Shared: "none"}
}

type fakeLogin struct {
	gat.Login
	gat.Runner
	gat.Files
	q *fakeQueue
	t gat.Target
}

func (l *fakeLogin) Head() gat.Login { return l.Login }

func (l *fakeLogin) PollEvery() time.Duration { return 50 * time.Millisecond }

func (l *fakeLogin) Describe(ctx context.Context) (gat.QueueInfo, error) {
	return gat.QueueInfo{Scheduler: "Fake", Nodes: []string{"localhost"}, Queues: []gat.QueueState{{Name: "all", NodeCores: l.q.cores}}}, nil
}

func (l *fakeLogin) Find(ctx context.Context, name string, _ time.Time) (list []gat.JobStatus, err error) {
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	for _, id := range l.q.order {
		if j := l.q.jobs[id]; j.name == name && !j.State.Final() {
			list = append(list, j.JobStatus)
		}
	}
	return list, nil
}

func (l *fakeLogin) Inside(ctx context.Context, id gat.JobID, _ int, c gat.Command) (gat.Process, error) {
	l.q.mu.Lock()
	running := l.q.jobs[id] != nil && l.q.jobs[id].State == gat.Running
	l.q.mu.Unlock()
	if !running {
		return nil, &gat.Error{Class: gat.NotFound, Err: fmt.Errorf("job %s does not run", id)}
	}
	if c.Input != "" {
		c.Argv = append([]string{"/bin/sh", "-c", `exec <"$0" "$@"`, c.Input}, c.Argv...)
		c.Input = ""
	}
	return l.Run(ctx, c)
}

func (l *fakeLogin) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	q := l.q
	q.mu.Lock()
	defer q.mu.Unlock()
	q.submits++
	if err := spec.Validate(); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}
	if q.refuse != nil {
		if err := q.refuse(spec); err != nil {
			q.wake()
			return nil, err
		}
	}
	var ids []gat.JobID
	for n := range max(1, spec.Count) {
		j := &fakeJob{q: q, id: gat.JobID(fmt.Sprintf("%d_%d", q.submits, n)), spec: spec, name: spec.Name}
		j.JobStatus = gat.JobStatus{ID: j.id, State: gat.Queued, Exit: -1}
		q.jobs[j.id] = j
		q.order = append(q.order, j.id)
		ids = append(ids, j.id)
		if q.arrive != nil {
			q.arrive(j)
		}
	}
	q.wake()
	return ids, nil
}

func (l *fakeLogin) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	var list []gat.JobStatus
	_, _, err := l.t.Polls.Poll(ctx, "fake "+l.q.name, time.Millisecond, func(context.Context) ([]byte, error) { return nil, nil })
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	for _, id := range ids {
		st := gat.JobStatus{ID: id, Exit: -1}
		if j := l.q.jobs[id]; j != nil {
			st = j.JobStatus
		}
		list = append(list, st)
	}
	return list, err
}

func (l *fakeLogin) Cancel(ctx context.Context, ids ...gat.JobID) error {
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	l.q.cancels++
	for _, id := range ids {
		if j := l.q.jobs[id]; j != nil && !j.State.Final() {
			if j.State != gat.Running {
				j.State = gat.Cancelled
			}
			j.kill(syscall.SIGTERM)
		}
	}
	l.q.wake()
	return nil
}

// wake wakes the callers of await. The caller must hold q.mu.
func (q *fakeQueue) wake() {
	close(q.changed)
	q.changed = make(chan struct{})
}

// await waits until ok, which is called with q.mu held, reports true.
func (q *fakeQueue) await(what string, ok func() bool) {
	q.t.Helper()
	late := time.After(30 * time.Second)
	for {
		q.mu.Lock()
		is := ok()
		changed := q.changed
		q.mu.Unlock()
		if is {
			return
		}
		select {
		case <-changed:
		case <-late:
			q.t.Fatalf("queue %s: timed out after 30s waiting until %s", q.name, what)
		}
	}
}

// do calls f with q.mu held.
func (q *fakeQueue) do(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
	q.wake()
}

// job returns the nth submitted job. The caller must hold q.mu.
func (q *fakeQueue) job(n int) *fakeJob { return q.jobs[q.order[n]] }

// start runs the job's command on each of its nodes. The caller must hold q.mu.
func (j *fakeJob) start() {
	j.State = gat.Running
	j.Reason = ""
	for node := range max(1, j.spec.Resources.Nodes) {
		if err := j.run(node); err != nil {
			j.q.t.Errorf("start job %s: %v", j.id, err)
			j.State = gat.Failed
		}
	}
	j.q.wake()
}

func (j *fakeJob) run(node int) error {
	dir := ""
	argv := j.spec.Argv
	if len(j.spec.Files) > 0 {
		var err error
		if dir, err = os.MkdirTemp("", "fake-job-"); err != nil {
			return err
		}
		j.dirs = append(j.dirs, dir)
		for _, f := range j.spec.Files {
			// A concurrent fork would inherit the open file, and executing the file would then fail with
			// ETXTBSY.
			syscall.ForkLock.RLock()
			err := os.WriteFile(filepath.Join(dir, f.Name), f.Data, f.Mode)
			syscall.ForkLock.RUnlock()
			if err != nil {
				return err
			}
		}
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	if dir != "" {
		cmd.Path = filepath.Join(dir, argv[0])
		cmd.Err = nil
		if filepath.IsAbs(argv[0]) {
			cmd.Path = argv[0]
		}
	}
	cmd.Dir = dir
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "HOME=") }),
		"GAT_JOB="+string(j.id), fmt.Sprintf("GAT_CORES=%d", max(1, j.q.claims)), fmt.Sprintf("GAT_NODE=%d", node))
	if j.q.temp != "" {
		cmd.Env = append(cmd.Env, "TMPDIR="+j.q.temp)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if j.spec.Stderr != "" {
		if f, err := os.OpenFile(j.spec.Stderr, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600); err == nil {
			cmd.Stderr = f
			defer f.Close()
		}
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	j.procs = append(j.procs, cmd)
	j.left++
	go func() {
		cmd.Wait()
		j.q.mu.Lock()
		defer j.q.mu.Unlock()
		if dir != "" {
			if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) > 0 {
				j.q.t.Logf("job %s left %q", j.id, left)
			}
			os.RemoveAll(dir)
		}
		if j.left--; j.left == 0 && j.State == gat.Running {
			j.Exit = cmd.ProcessState.ExitCode()
			if j.State = gat.Done; j.Exit != 0 {
				j.State = gat.Failed
			}
		}
		j.q.wake()
	}()
	return nil
}

// kill sends a signal to the job's processes. The caller must hold q.mu.
func (j *fakeJob) kill(sig syscall.Signal) {
	for _, p := range j.procs {
		if p.ProcessState == nil {
			p.Process.Signal(sig)
		}
	}
}
