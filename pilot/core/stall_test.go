package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// givesUpTasks reports whether a pilot recalls its waiting tasks, and lets its worker exit after the current one.
func givesUpTasks(fx core.Effects) bool {
	recalls := slices.ContainsFunc(fx.TaskBatches, func(b core.TaskBatch) bool { return b.Batch.Recall })
	return recalls && len(fx.Kills) == 1 && fx.Kills[0].AfterTask
}

// Nothing frees a full disk while the launcher is away. The pilot gives up its tasks, and offers no slots until it has space.
func TestFullPilotReturnsTasks(t *testing.T) {
	a := pilotWithTaskResult(t, freeHost, 0)
	a.now = a.now.Add(3 * time.Second)
	ad := beatOf(hubH, mandateFor(hubH, launcher, sweepProgram, 60))
	a.Receive(a.now, hubH.ID, ad)
	a.Receive(a.now, hubH.ID, &wire.Rejoined{Job: jobID("J"), Life: rejoinIn(a.ready()).Life, Term: 1, Workers: []wire.Attempt{{Attempt: 1}}})
	a.ready()

	a.SetDiskFull(a.now, jobID("J"), true)
	if fx := a.ready(); !givesUpTasks(fx) {
		t.Fatalf("the pilot has the batches %v and the kills %v", fx.TaskBatches, fx.Kills)
	}

	a.loseWorker()
	next := *ad
	next.Seq++
	sign(hubH, &next, &next.Author)
	a.Receive(a.now, hubH.ID, &next)
	if to := claims(a.ready()); len(to) > 0 {
		t.Errorf("the full pilot has sent claims to %v", to)
	}

	a.SetDiskFull(a.now, jobID("J"), false)
	if to := claims(a.ready()); len(to) != 1 {
		t.Errorf("with space again, the pilot has sent claims to %v, want the manager", to)
	}
}

// A launcher that is present gets time to make room.
func TestFullPilotWaitsForLauncher(t *testing.T) {
	a := pilotWithTaskResult(t, freeHost, 0)
	a.Receive(a.now, launcher.ID, &wire.Renew{Job: jobID("J"), Epoch: 1, Seq: 1, Lease: time.Hour})
	a.SetDiskFull(a.now, jobID("J"), true)
	a.wait(59 * time.Second)
	if fx := a.ready(); len(fx.Kills) > 0 {
		t.Fatalf("the pilot has the kills %v", fx.Kills)
	}

	a.wait(2 * time.Second)
	if fx := a.ready(); !givesUpTasks(fx) {
		t.Errorf("the pilot has the batches %v and the kills %v", fx.TaskBatches, fx.Kills)
	}
}
