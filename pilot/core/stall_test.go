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

// reportOfDeparture returns the last report to a primary which says that the worker of [grantedPilot] is gone, or nil.
func reportOfDeparture(fx core.Effects, primary wire.Peer) (found *wire.Report) {
	isGone := func(s wire.Status) bool { return s.State == wire.WorkerGone && s.Attempt == wire.Attempt{Attempt: 1} }
	for _, m := range sentTo[*wire.Report](fx.Sends, primary) {
		if slices.ContainsFunc(m.Workers, isGone) {
			found = m
		}
	}
	return found
}

// A pilot ends a worker on its own while its messages are lost. The primary learns of that when they arrive again.
func TestDismissedWorkerIsReportedAgain(t *testing.T) {
	renew := func(a *resultPilot, lease time.Duration) {
		a.Receive(a.now, launcher.ID, &wire.Renew{Job: jobID("J"), Epoch: 1, Seq: 1, Lease: lease})
	}
	causes := map[string]func(*resultPilot){
		"stall": func(a *resultPilot) {
			renew(a, time.Hour)
			a.SetDiskFull(a.now, jobID("J"), true)
			a.wait(61 * time.Second)
		},
		"lease": func(a *resultPilot) {
			renew(a, 10*time.Second)
			a.wait(10 * time.Second)
		},
	}
	for name, cause := range causes {
		t.Run(name, func(t *testing.T) {
			a := pilotWithTaskResult(t, billing{resultsWait: time.Hour}, 0)
			cause(a)
			a.loseWorker()
			a.ready()

			renew(a, time.Hour)
			a.wait(31 * time.Second)
			m := reportOfDeparture(a.ready(), launcher)
			if m == nil {
				t.Fatal("the pilot does not repeat that its worker is gone")
			}

			a.Receive(a.now, launcher.ID, &wire.Ack{Job: jobID("J"), Epoch: 1, Of: wire.KindReport, Seq: m.Seq})
			a.wait(31 * time.Second)
			if reportOfDeparture(a.ready(), launcher) != nil {
				t.Error("the pilot repeats an acknowledged report")
			}
		})
	}
}

// A worker ends before the new primary has given it a rank, and the first report about that is lost.
func TestWorkerThatEndsDuringRejoinIsReportedAgain(t *testing.T) {
	a := pilotWithTaskResult(t, freeHost, 0)
	a.now = a.now.Add(3 * time.Second)
	a.Receive(a.now, hubH.ID, beatOf(hubH, mandateFor(hubH, launcher, sweepProgram, 60)))
	life := rejoinIn(a.ready()).Life
	a.SetDiskFull(a.now, jobID("J"), true)
	a.loseWorker()

	a.Receive(a.now, hubH.ID, &wire.Rejoined{Job: jobID("J"), Life: life, Term: 1, Workers: []wire.Attempt{{Attempt: 1}}})
	a.ready()
	a.wait(2 * time.Second)
	if reportOfDeparture(a.ready(), hubH) == nil {
		t.Error("the pilot does not repeat that its worker is gone")
	}
}

// Each primary of a sweep numbers the attempts anew, so the old number of a worker may be that of another.
func TestNewPrimaryHearsOfNoEarlierWorker(t *testing.T) {
	a := pilotWithTaskResult(t, freeHost, 0)
	a.Receive(a.now, launcher.ID, &wire.Renew{Job: jobID("J"), Epoch: 1, Seq: 1, Lease: time.Hour})
	a.SetDiskFull(a.now, jobID("J"), true)
	a.wait(61 * time.Second)
	a.loseWorker()

	a.Receive(a.now, hubH.ID, beatOf(hubH, mandateFor(hubH, launcher, sweepProgram, 600)))
	a.Receive(a.now, hubH.ID, &wire.Rejoined{Job: jobID("J"), Life: rejoinIn(a.ready()).Life, Term: 1})
	if m := reportOfDeparture(a.ready(), hubH); m != nil {
		t.Errorf("the manager gets the report %+v", m)
	}
}
