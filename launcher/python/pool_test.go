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
		want  int // workers given up in a minute
	}{
		{"nobody else waits", runner.JobInfo{Workers: 1}, 0},
		{"the other has its share", runner.JobInfo{Workers: 3, Waits: true}, 0},
		{"the slots are of no use to the other", runner.JobInfo{Waits: true}, 11},
	} {
		var y yielder
		got := 0
		for second := range int64(60) {
			if y.due(time.Unix(second, 0), []runner.JobInfo{own, c.other}) {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: %d workers are given up, want %d", c.name, got, c.want)
		}
	}
}
