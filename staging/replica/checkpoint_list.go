package replica

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	listInterval = 10 * time.Second // how often a pilot asks which tasks have checkpoints
	maxListAge   = time.Minute      // how old that list may be when its source stops answering
	listLifetime = 24 * time.Hour   // how long a pilot keeps the list of a job that runs no task there

	// maxCoverRanges lets two results of [Cover] fit into one request. A range takes at most six bytes.
	maxCoverRanges = wire.MaxTaskSet / 12
)

// Cover returns a set that includes the given tasks and ranges. If they are too many, it also includes others.
func Cover(tasks []uint32, ranges ...wire.Range) wire.TaskSet {
	all := slices.Clone(ranges)
	for _, task := range tasks {
		all = append(all, wire.Range{First: task, Count: 1})
	}
	slices.SortFunc(all, func(a, b wire.Range) int { return cmp.Compare(a.First, b.First) })

	var list []wire.Range
	end := uint32(0)
	for _, r := range all {
		if len(list) == 0 || (r.First > end && len(list) < maxCoverRanges) {
			list = append(list, wire.Range{First: r.First})
		}
		end = max(end, r.First+r.Count)
		last := &list[len(list)-1]
		last.Count = end - last.First
	}
	return wire.TaskSetOf(list)
}

// includes reports whether one of the ranges, which must be in ascending order, includes task.
func includes(ranges []wire.Range, task uint32) bool {
	i, _ := slices.BinarySearchFunc(ranges, task, func(r wire.Range, task uint32) int { return cmp.Compare(r.First+r.Count-1, task) })
	return i < len(ranges) && ranges[i].First <= task
}

// A checkpointList is a pilot's copy of the list of a sweep's tasks that may have a checkpoint. It lets the other tasks start
// when neither the launcher nor a hub answers. The node's mutex guards it.
type checkpointList struct {
	tasks    []wire.Range
	asked    time.Time
	received time.Time // zero if no list has arrived
	lost     time.Time // when the first request after received has failed; zero if none has
}

// record stores the outcome of a request for the list. The reply is nil if the request has failed.
func (l *checkpointList) record(now time.Time, reply *wire.VersionReply) {
	if reply == nil {
		l.lost = cmp.Or(l.lost, now)
		return
	}
	*l = checkpointList{tasks: reply.Saved.Ranges(), asked: l.asked, received: now}
}

// excludes reports whether a task is known to have had no checkpoint when the list's source last answered.
//
// A pilot asks only while it runs tasks. Without the limit on the age, a pilot that has been idle would start a task from
// the beginning that another pilot has run in the meantime. See TestStartWithoutHub.
func (l *checkpointList) excludes(task uint32) bool {
	isCurrent := !l.received.IsZero() && l.lost.Sub(l.received) < maxListAge
	return isCurrent && !includes(l.tasks, task)
}

// withCheckpointList calls use with the list of a job, while it holds n.mu.
func (n *Node) withCheckpointList(job wire.JobID, use func(*checkpointList)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.lists[job] == nil {
		maps.DeleteFunc(n.lists, func(_ wire.JobID, l *checkpointList) bool { return time.Since(l.asked) > listLifetime })
		n.lists[job] = &checkpointList{}
	}
	use(n.lists[job])
}

// watchCheckpointList keeps the node's [checkpointList] current until ctx ends. The followers of a job share that work.
func (f *Follower) watchCheckpointList(ctx context.Context) {
	for ctx.Err() == nil {
		due := false
		f.node.withCheckpointList(f.Job, func(l *checkpointList) {
			due = time.Since(l.asked) >= listInterval
			if due {
				l.asked = time.Now()
			}
		})

		if due {
			f.updateCheckpointList(ctx)
		}
		backoff.Sleep(ctx, listInterval)
	}

	// The hub may have ended since the last request. The next one is made only when a pilot has become the manager,
	// and the list would then count as too old. See TestCheckpointSweepLosesHub.
	if f.node.Hub().IsZero() && f.isLauncherAway() {
		f.node.withCheckpointList(f.Job, func(l *checkpointList) { l.record(time.Now(), nil) })
	}
}

// updateCheckpointList asks for the tasks that may have a checkpoint.
func (f *Follower) updateCheckpointList(ctx context.Context) {
	var reply *wire.VersionReply
	source := f.node.Hub()
	if source.IsZero() && !f.isLauncherAway() {
		source, _ = f.Launcher()
	}
	if !source.IsZero() {
		m := &wire.CheckpointWanted{Job: f.Job, Of: f.Of, List: true}
		if answer, err := f.node.Request(ctx, source, m, depotTimeout); err == nil {
			reply = answer
		}
	}

	if ctx.Err() == nil {
		f.node.withCheckpointList(f.Job, func(l *checkpointList) { l.record(time.Now(), reply) })
	}
}

// startWithoutHub returns an empty reply if a task has no checkpoint, and otherwise [ErrNeedsLauncher]. The list covers
// the attempts that the launcher and the hub have started. The manager has counted those that have run since.
func (f *Follower) startWithoutHub(ctx context.Context) (*wire.VersionReply, error) {
	f.updateCheckpointList(ctx)
	hasNoCheckpoint := false
	f.node.withCheckpointList(f.Job, func(l *checkpointList) { hasNoCheckpoint = l.excludes(f.Of.Rank) })
	if !hasNoCheckpoint || f.Of.Attempt > 1 {
		return nil, ErrNeedsLauncher
	}
	return &wire.VersionReply{}, nil
}
