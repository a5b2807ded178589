package executor

import (
	"log/slog"
	"math"
	"syscall"
	"testing"
)

// Tasks start until the undelivered results have used up all but the reserve, and again when they are delivered.
func TestBacklogReserve(t *testing.T) {
	const mb, plenty = 1 << 20, math.MaxInt64
	for name, c := range map[string]struct {
		bytes, inodes         int64 // free at the start
		taskBytes, taskInodes int64
		want                  int // number of tasks that start
	}{
		"small disk":        {300 * mb, plenty, 20 * mb, 2, 8},
		"few inodes":        {plenty, 3000, 4096, 100, 15},
		"ordinary disk":     {2048 * mb, plenty, 64 * mb, 2, 24},
		"large results":     {80_000 * mb, plenty, 5000 * mb, 2, 14},
		"disk already full": {0, 0, 0, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			var stored int64
			free := func(string) (bytes, inodes int64) {
				return c.bytes - stored*c.taskBytes, c.inodes - stored*c.taskInodes
			}
			b := newBacklog(t.TempDir(), free, slog.New(slog.DiscardHandler))
			for b.blocker() == nil && stored < 1000 {
				stored++
				b.add(true)
			}
			if int(stored) != c.want {
				t.Fatalf("%d tasks started, want %d", stored, c.want)
			}

			// The results are in the open bundle, so they are delivered only after a flush.
			b.await(t.Context(), func() {
				stored = 0
				b.remove(c.want, c.want)
			})
			if stored != 0 {
				t.Error("a task started before the results were delivered")
			}
		})
	}
}

func TestBacklogStarved(t *testing.T) {
	b := newBacklog(t.TempDir(), diskFree, slog.New(slog.DiscardHandler))
	full := &taskStream{short: []byte("write: " + syscall.EDQUOT.Error())}
	if b.starved(b.mark(), true, full) {
		t.Error("a task runs again although there were no results")
	}

	for range 20 {
		b.add(true)
	}
	if b.starved(b.mark(), true, new(taskStream)) || b.starved(b.mark(), false, full) {
		t.Error("a task runs again although it had enough space")
	}

	b.wasTight = true
	if !b.starved(b.mark(), false, full) {
		t.Error("a task that ignored the error does not run again")
	}

	// The task never fits, and another task ends during each of its attempts.
	attempts := 1
	for ; attempts < 100; attempts++ {
		mark := b.mark()
		b.add(true)
		b.remove(b.results, b.dirs)
		if !b.starved(mark, true, full) {
			break
		}
	}
	if attempts > 4 {
		t.Errorf("the task had %d attempts, want at most 4", attempts)
	}
	b.add(true)
	if b.blocker() != nil {
		t.Error("tasks still wait, although the results were not the cause")
	}
}
