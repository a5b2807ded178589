package python

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/runner"
)

func TestYielder(t *testing.T) {
	own := runner.JobInfo{Command: command(), Workers: 4, Waits: true}
	for _, c := range []struct {
		name  string
		other runner.JobInfo
		want  int // number of workers released in one minute
	}{
		{"no other job waits", runner.JobInfo{Workers: 1}, 0},
		{"the other job has its fair share", runner.JobInfo{Workers: 3, Waits: true}, 0},
		{"the other job cannot use the slots", runner.JobInfo{Waits: true}, 11},
	} {
		var y yielder
		got := 0
		for second := range int64(60) {
			if y.due(time.Unix(second, 0), []runner.JobInfo{own, c.other}) {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: %d workers were released, want %d", c.name, got, c.want)
		}
	}
}
