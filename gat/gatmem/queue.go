package gatmem

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// queued is a login to a machine with a scheduler. Its jobs wait if Machine.HoldJobs is set, but the
// jobs of its Head do not.
type queued struct{ *login }

// Head returns a login whose jobs start at once.
func (q queued) Head() gat.Login { return headed(q) }

// headed is a login that bypasses the queue.
type headed struct{ *login }

// Submit starts jobs at once.
func (h headed) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	ids, err := h.login.Submit(ctx, spec)
	for _, id := range ids {
		h.m.Start(id)
	}
	return ids, err
}

// Describe returns Machine.Queue.
func (q queued) Describe(ctx context.Context) (gat.QueueInfo, error) {
	if err := q.begin(ctx, gat.OpDescribe); err != nil {
		return gat.QueueInfo{}, err
	}
	return *q.m.Queue, nil
}

// PollEvery returns Machine.PollEvery.
func (q queued) PollEvery() time.Duration { return q.m.PollEvery }

// Inside runs a program on the machine if the job is running. Every job has a single node.
func (q queued) Inside(ctx context.Context, id gat.JobID, node int, c gat.Command) (gat.Process, error) {
	const op = "run inside"
	if err := q.begin(ctx, op); err != nil {
		return nil, err
	}
	q.m.mu.Lock()
	j := q.m.jobs[id]
	runs := j != nil && node == 0 && j.status.State == gat.Running
	q.m.mu.Unlock()
	if !runs {
		return nil, &gat.Error{Class: gat.NotFound, Op: op, Err: fmt.Errorf("job %q is not running on node %d", id, node)}
	}
	return q.Run(ctx, c)
}

// Find returns the unfinished jobs that have the given name. The result is always current.
func (q queued) Find(ctx context.Context, name string, _ time.Time) ([]gat.JobStatus, error) {
	if err := q.begin(ctx, gat.OpFindJobs); err != nil {
		return nil, err
	}
	q.m.mu.Lock()
	defer q.m.mu.Unlock()
	var all []gat.JobStatus
	for _, j := range q.m.jobs {
		if j.name == name && !j.status.State.Final() {
			all = append(all, j.status)
		}
	}
	slices.SortFunc(all, func(a, b gat.JobStatus) int { return cmp.Compare(a.ID, b.ID) })
	return all, nil
}

var (
	_ gat.Headed    = queued{}
	_ gat.Describer = queued{}
	_ gat.Insider   = queued{}
	_ gat.Finder    = queued{}
	_ gat.Paced     = queued{}
)
