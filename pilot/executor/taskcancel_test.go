//go:build linux

package executor

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A batch may have been on its way when its task was cancelled.
func TestCancelledTaskArrivesLater(t *testing.T) {
	task := taskWithArgs("true")
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, task, task)
	cancel := core.TaskBatch{Job: s.job, Batch: wire.Batch{Ranges: []wire.Range{{Count: 1}}}, Cancel: true}
	s.x.Apply(t.Context(), core.Effects{Transfers: sweep.Transfers{TaskBatches: []core.TaskBatch{cancel}}})
	s.sendBatch(false, 0, 2)

	ends, _ := s.awaitEnds(2)
	if ends[0].Exit != cancelledExit || !ends[1].Exit.OK() {
		t.Errorf("the tasks ended as %s; want that only the second one runs", exits(ends))
	}
}
