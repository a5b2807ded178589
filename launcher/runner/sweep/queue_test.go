package sweep

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Events that arrive during a commit form one batch, and none is lost at the end.
func TestQueueBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes []int
		disk := make(chan struct{})
		q := newQueue(t.Context(), func(batch []core.Event) {
			sizes = append(sizes, len(batch))
			<-disk
		}, func() {})
		add := func(index uint32) {
			q.add(core.TasksDone{Bundle: wire.Bundle{Ended: []wire.TaskEnd{{Index: index}}}})
		}

		add(0)
		synctest.Wait()
		add(1)
		add(2)
		if n := len(q.unrecorded()); n != 3 {
			t.Errorf("%d tasks are unrecorded during the first commit, want 3", n)
		}

		close(disk)
		q.flush(t.Context())
		if n := len(q.unrecorded()); n != 0 {
			t.Errorf("%d tasks are unrecorded after a flush, want 0", n)
		}

		add(3)
		q.close()
		if want := []int{1, 2, 1}; !slices.Equal(sizes, want) {
			t.Errorf("got batches of %v events, want %v", sizes, want)
		}
	})
}

func TestCommitPace(t *testing.T) {
	var pace commitPace
	now := time.Unix(1, 0)
	for range 2 {
		for i := range commitBurst {
			if pause := pace.next(now); pause > 0 {
				t.Fatalf("commit %d of a burst is followed by a pause of %v", i, pause)
			}
		}
		for range 3 { // commits that do not wait must not lengthen the pause
			if pause := pace.next(now); pause != commitInterval {
				t.Fatalf("got a pause of %v after a burst, want %v", pause, commitInterval)
			}
		}
		now = now.Add((commitBurst + 1) * commitInterval)
	}
}

// The end of a run does not wait for the pause between two commits, and loses no event to it.
func TestQueueClosesDuringPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const events = 2 * commitBurst
		applied := 0
		q := newQueue(t.Context(), func(batch []core.Event) { applied += len(batch) }, func() {})
		for range events {
			q.add(core.TasksDone{})
			synctest.Wait()
		}

		q.close()
		if applied != events {
			t.Errorf("%d events were applied, want %d", applied, events)
		}
	})
}
