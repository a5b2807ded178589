package runner

import (
	"errors"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
)

// Outputs that arrive with a task report need no download, and are checked like those that do.
func TestInlineOutputs(t *testing.T) {
	own := sweep.Output{Index: 0, Attempt: 1, Stdout: []byte("first\nlast\n")}
	foreign := sweep.Output{Index: 1, Attempt: 1, Stdout: []byte("forged\n")}
	s := &sweepRun{tasks: &tasks.Sweep{Numbers: []int{10, 20}}}
	b := &receivedBundle{inline: foreign.Append(own.Append(nil))}
	b.set.Tasks = s.numbers([]wire.TaskEnd{{Index: 0, Attempt: 1}})
	var unreachable staging.ResultRequest
	if err := s.fetch(t.Context(), b, unreachable); err != nil {
		t.Fatal(err)
	}
	if len(b.outputs) != 1 || b.outputs[0].result != "last" || string(b.outputs[0].Stdout) != "first\nlast\n" {
		t.Errorf("got the outputs %+v, want only those of the bundle's task", b.outputs)
	}
	b.inline = b.inline[:len(b.inline)-1]
	if err := s.fetch(t.Context(), b, unreachable); !errors.Is(err, sweep.ErrOutputs) {
		t.Errorf("truncated outputs: got %v, want %v", err, sweep.ErrOutputs)
	}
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
