package runner

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestEveryExitFollowsOneStart(t *testing.T) {
	for _, c := range []struct {
		reported string
		exit     *int // nil if the program could not start
		want     string
	}{
		{"granted exited done", new(1), "granted running exited done"},
		{"granted staging exited done", new(0), "granted staging running exited done"},
		{"granted staging running exited done", new(0), "granted staging running exited done"},
		{"granted staging exited done", nil, "granted staging exited done"},
		{"granted lost granted exited", new(0), "granted lost granted running exited"},
		{"exited done", new(0), "exited done"}, // an earlier launcher has started the worker
	} {
		var starts pendingStarts
		var got []string
		for state := range strings.FieldsSeq(c.reported) {
			w := record.WorkerChanged{Attempt: 1, State: record.WorkerState(state)}
			if w.State == record.WorkerExited || w.State == record.WorkerDone {
				w.Exit = c.exit
			}
			if start, missed := starts.observe(w); missed {
				got = append(got, string(start.State))
			}
			got = append(got, state)
		}

		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("the reports %q give the events %q, want %q", c.reported, got, c.want)
		}
	}
}
