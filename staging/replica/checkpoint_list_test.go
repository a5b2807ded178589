package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The set includes every task, also if they do not all fit.
func TestCover(t *testing.T) {
	for _, n := range []uint32{3, 3 * maxCoverRanges} {
		tasks := []uint32{1}
		for i := range n {
			tasks = append(tasks, 4*i)
		}

		list := Cover(tasks, wire.Range{Count: 3}).Ranges()
		isMissing := func(task uint32) bool { return !includes(list, task) }
		if slices.ContainsFunc(tasks, isMissing) || isMissing(2) {
			t.Errorf("%d tasks: one is missing", n)
		}
		if len(list) != min(int(n), maxCoverRanges) || !isMissing(3) || !isMissing(4*n-3) {
			t.Errorf("%d tasks: got %d ranges from %v to %v", n, len(list), list[0], list[len(list)-1])
		}
	}
}

// A pilot that manages a sweep starts only the tasks that are known to have no checkpoint. Task 7 has one.
func TestStartWithoutHub(t *testing.T) {
	const never = -1
	for name, c := range map[string]struct {
		of             wire.Attempt
		received, lost time.Duration // how long ago the list arrived, and how long ago a request first failed
		want           error
	}{
		"a new task":                 {wire.Attempt{Rank: 8, Attempt: 1}, time.Second, never, nil},
		"the hub has ended long ago": {wire.Attempt{Rank: 8, Attempt: 1}, time.Hour + time.Second, time.Hour, nil},
		"a task with a checkpoint":   {wire.Attempt{Rank: 7, Attempt: 1}, time.Second, never, ErrNeedsLauncher},
		"a task that has run since":  {wire.Attempt{Rank: 8, Attempt: 2}, time.Second, never, ErrNeedsLauncher},
		"the pilot has been idle":    {wire.Attempt{Rank: 8, Attempt: 1}, time.Hour, never, ErrNeedsLauncher},
		"no list":                    {wire.Attempt{Rank: 8, Attempt: 1}, never, never, ErrNeedsLauncher},
	} {
		f := &Follower{node: New(t.TempDir())}
		f.node.Hub = func() wire.NodeID { return wire.NodeID{} }
		f.Of = c.of
		f.Manager = f.node.Hub
		f.Launcher = func() (wire.NodeID, bool) { return wire.NodeID{1}, true }
		f.node.withCheckpointList(f.Job, func(l *checkpointList) {
			if c.received != never {
				l.record(time.Now().Add(-c.received), &wire.VersionReply{Saved: Cover([]uint32{7})})
			}
			if c.lost != never {
				l.record(time.Now().Add(-c.lost), nil)
			}
		})

		if _, err := f.askManager(t.Context(), &wire.CheckpointWanted{Of: c.of}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
