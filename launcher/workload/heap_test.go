package workload_test

import (
	"runtime/debug"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// The sweeps of a session may overlap. The limit lasts until the last large one has ended.
func TestLimitHeap(t *testing.T) {
	const original = 80
	defer debug.SetGCPercent(debug.SetGCPercent(original))
	wantLimited := func(when string, want bool) {
		t.Helper()
		percent := debug.SetGCPercent(original)
		debug.SetGCPercent(percent)
		if (percent < original) != want || percent > original {
			t.Errorf("%s: the GC percentage is %d, and was %d", when, percent, original)
		}
	}
	small := workload.Job{Sweep: &tasks.Sweep{Numbers: make([]int, 1000)}}
	large := workload.Job{Sweep: &tasks.Sweep{Numbers: make([]int, 1_000_000)}}

	defer small.LimitHeap()()
	wantLimited("during a small sweep", false)
	endFirst := large.LimitHeap()
	endSecond := large.LimitHeap()
	endFirst()
	wantLimited("during the second large sweep", true)
	endSecond()
	wantLimited("after both large sweeps", false)
}
