package sweep

import (
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

func jobWithMemory(low, high int64) *workload.Job {
	j := new(workload.Job)
	j.Memory = low
	j.MaxMemory = high
	return j
}

func TestMemorySteps(t *testing.T) {
	var steps []int64
	j := jobWithMemory(3, 20)
	overMemory := wire.Exit{Why: wire.Reason{Code: wire.ReasonOverMemory}}
	for overMemory.Deferred(j.Memory, j.MaxMemory) {
		j.Memory = nextMemory(j)
		steps = append(steps, j.Memory)
	}
	if want := []int64{6, 12, 20}; !slices.Equal(steps, want) {
		t.Errorf("steps = %v, want %v", steps, want)
	}
}

func TestPassDefersOnlyForMemory(t *testing.T) {
	over := wire.Reason{Code: wire.ReasonOverMemory}
	ended := []wire.TaskEnd{
		{Index: 0, Exit: wire.Exit{Reason: wire.ExitProgram}},
		{Index: 1, Exit: wire.Exit{Reason: wire.ExitProgram, Why: over}},
		{Index: 2, Exit: wire.Exit{Reason: wire.ExitProgram, Signal: 9, Why: over}},
		{Index: 3, Exit: wire.Exit{Reason: wire.ExitProgram, Signal: 9}},
	}
	p := newPass()
	p.sort(jobWithMemory(1, 2), ended)
	if deferred, failed := p.results(); !slices.Equal(deferred, []uint32{1, 2}) || len(failed) != 1 {
		t.Errorf("below the upper bound: deferred %v and failed %v, want tasks 1 and 2, and task 3", deferred, failed)
	}

	p = newPass()
	p.sort(jobWithMemory(2, 2), ended)
	if deferred, failed := p.counts(); deferred != 0 || failed != 3 {
		t.Errorf("at the upper bound: %d deferred and %d failed, want 0 and 3", deferred, failed)
	}
}

func TestEndOfPasses(t *testing.T) {
	type exits = map[uint32]wire.Exit
	status := func(code int32) wire.Exit { return wire.Exit{Reason: wire.ExitProgram, Code: code} }
	ok := core.JobEnded{Outcome: job.OK}
	for _, c := range []struct {
		name   string
		last   core.JobEnded
		failed exits
		want   int
	}{
		{"no failure", ok, nil, 0},
		{"same status", ok, exits{1: status(7), 2: status(7)}, 7},
		{"different statuses", ok, exits{1: status(7), 2: status(8), 3: status(7)}, 1},
		{"time limit", ok, exits{1: status(7), 2: {Reason: wire.ExitLimit}}, job.ExitLimit},
		{"lost", ok, exits{1: {Reason: wire.ExitLost}}, job.ExitSites},
		{"interrupted", core.JobEnded{Outcome: job.Interrupted, Exit: job.ExitInterrupted}, exits{1: status(7)}, job.ExitInterrupted},
	} {
		if got := endOfPasses(c.last, c.failed, 5); got.Exit != c.want {
			t.Errorf("%s: exit status %d, want %d", c.name, got.Exit, c.want)
		}
	}
}
