package gatmem

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/zorilla-grid/zorilla/gat"
)

// job is a job of the machine. Guarded by Machine.mu.
type job struct {
	name      string
	status    gat.JobStatus
	proc      *Proc
	cancelled bool
	script    []gat.State // states that Status reports instead of the real one, one per call; the last repeats
}

// Submit starts jobs, or only queues them if Machine.HoldJobs is set.
func (l *login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	if err := spec.Validate(); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: err}
	}
	if len(spec.Files) > 0 {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: errors.New("in-memory jobs cannot include files")}
	}
	var ids []gat.JobID
	for range max(spec.Count, 1) {
		if err := l.begin(ctx, gat.OpSubmit); err != nil {
			return ids, err
		}
		id, err := l.m.submit(spec)
		if err != nil {
			return ids, classify(gat.OpSubmit, err)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func (m *Machine) submit(spec gat.JobSpec) (gat.JobID, error) {
	dir, err := m.chdir(spec.Dir)
	if err != nil {
		return "", err
	}

	out := io.Discard
	if spec.Stderr != "" {
		out = appender{m, spec.Stderr}
		if _, err := out.Write(nil); err != nil {
			return "", err
		}
	}

	m.mu.Lock()
	if m.programs[spec.Argv[0]] == nil {
		m.mu.Unlock()
		return "", &fs.PathError{Op: "start", Path: spec.Argv[0], Err: fs.ErrNotExist}
	}
	id := gat.JobID(fmt.Sprintf("job.%d.mem", len(m.jobs)+1))
	m.jobs[id] = &job{
		name:   spec.Name,
		status: gat.JobStatus{ID: id, State: gat.Queued, Exit: -1},
		proc: &Proc{Args: slices.Clone(spec.Argv), Env: slices.Clone(spec.Env), Dir: dir,
			Stdin: input(spec.Stdin), Stdout: out, Stderr: out,
			machine: m, tree: newTree()},
	}
	m.mu.Unlock()

	if !m.HoldJobs {
		m.Start(id)
	}
	return id, nil
}

// Start starts a job that is queued.
func (m *Machine) Start(id gat.JobID) {
	m.mu.Lock()
	j := m.jobs[id]
	if j == nil || j.status.State != gat.Queued {
		m.mu.Unlock()
		return
	}
	j.status.State = gat.Running
	m.mu.Unlock()

	ok := m.start(j.proc, func(code int) {
		m.mu.Lock()
		defer m.mu.Unlock()
		j.status.Exit = code
		switch {
		case j.cancelled:
			j.status.State = gat.Cancelled
		case code == 0:
			j.status.State = gat.Done
		default:
			j.status.State = gat.Failed
		}
	})

	if !ok {
		m.mu.Lock()
		j.status.State = gat.Failed
		j.status.Reason = "the machine is switched off"
		m.mu.Unlock()
	}
}

// Report makes Status return the given states for a job, one per call, regardless of its real state. The
// last state repeats.
func (m *Machine) Report(id gat.JobID, states ...gat.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	j := m.jobs[id]
	if j == nil {
		j = &job{status: gat.JobStatus{ID: id, Exit: -1}, proc: &Proc{tree: newTree()}}
		m.jobs[id] = j
	}
	j.script = states
}

// Status returns the status of the given jobs.
func (l *login) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	if err := l.begin(ctx, gat.OpStatus); err != nil {
		return nil, err
	}

	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	all := make([]gat.JobStatus, len(ids))
	for i, id := range ids {
		all[i] = gat.JobStatus{ID: id, Exit: -1}
		j := l.m.jobs[id]
		if j == nil || (l.m.ForgetEndedJobs && j.status.State.Final()) {
			continue
		}
		all[i] = j.status
		if len(j.script) > 0 {
			all[i].State = j.script[0]
		}
		if len(j.script) > 1 {
			j.script = j.script[1:]
		}
	}
	return all, nil
}

// Cancel kills jobs with all their processes.
func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	if err := l.begin(ctx, gat.OpCancel); err != nil {
		return err
	}
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	for _, id := range ids {
		j := l.m.jobs[id]
		if j == nil || j.status.State.Final() {
			continue
		}
		j.cancelled = true
		if j.status.State < gat.Running {
			j.status.State = gat.Cancelled
		}
		j.proc.tree.kill()
	}
	return nil
}
