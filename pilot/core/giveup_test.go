package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

var holdingHost = billing{holds: true}

// close ends the job, and lets its worker exit if that still runs.
func (a *resultPilot) close() {
	a.Receive(a.now, launcher.ID, &wire.Closed{Job: jobID("J"), Epoch: 1, Primary: launcher.ID})
	a.loseWorker()
}

// retire ends the session, and lets the worker exit if that still runs.
func (a *resultPilot) retire() {
	a.Receive(a.now, launcher.ID, &wire.Retire{Reason: wire.Reason{Code: wire.ReasonRunOver}})
	a.wait(time.Second)
	a.loseWorker()
}

var jobEnds = map[string]func(*resultPilot){"closed": (*resultPilot).close, "retired": (*resultPilot).retire}

// requireKept fails if the pilot has asked to delete a bundle.
func (a *resultPilot) requireKept(id wire.BundleID) {
	a.t.Helper()
	if fx := a.ready(); slices.Contains(fx.Discards, id) {
		a.t.Fatalf("the pilot deletes an undelivered result: %+v", fx)
	}
}

// A pilot in a batch job keeps a job that has ended, and does not leave, until its results have a copy.
func TestEndAwaitsCopy(t *testing.T) {
	for name, kind := range resultKinds {
		for how, end := range jobEnds {
			t.Run(name+" "+how, func(t *testing.T) {
				a := kind.pilot(t, batchJob, 0)
				end(a)
				a.wait(45 * time.Second)
				if fx := a.ready(); fx.Clean || slices.Contains(fx.Discards, kind.id) {
					t.Fatalf("the pilot removes the result during its transfer: %+v", fx)
				}
				a.require(1, false)

				a.Handed(a.now, kind.id)
				a.require(1, true)
			})
		}
	}
}

// A hub that refuses the copy does not keep the pilot in its allocation.
func TestEndDoesNotAwaitFailingCopy(t *testing.T) {
	a := pilotWithTaskResult(t, batchJob, 0)
	a.wait(job.HandoverDelay)
	a.NotHanded(a.now, jobID("J"), hubH.ID)
	a.wait(10 * time.Second)
	a.close()
	if !a.ready().RetryHandovers {
		t.Error("the pilot waits for its next regular try")
	}
	a.require(1, false) // an earlier failure does not count

	a.NotHanded(a.now, jobID("J"), hubH.ID)
	a.require(1, false) // the next try may succeed
	a.wait(3 * time.Second)
	a.NotHanded(a.now, jobID("J"), hubH.ID)
	a.require(1, true)
}

// A pilot that holds its results on a lasting disk has nothing to do at the end, and leaves their records.
func TestEndLeavesHeldResult(t *testing.T) {
	for name, kind := range resultKinds {
		for how, end := range jobEnds {
			t.Run(name+" "+how, func(t *testing.T) {
				a := kind.pilot(t, holdingHost, 0)
				end(a)
				a.requireKept(kind.id)
				if !a.dropped {
					t.Error("the pilot still has the job")
				}
			})
		}
	}
}

// The hub's order to leave may arrive before the launcher's release of the last result.
func TestReleaseMayFollowEnd(t *testing.T) {
	a := pilotWithWorkerResult(t, holdingHost, 0)
	a.Receive(a.now, hubH.ID, &wire.Retire{Reason: wire.Reason{Code: wire.ReasonRunOver}})
	a.require(0, false)
	a.Receive(a.now, launcher.ID, &wire.Stop{Job: jobID("J"), Epoch: 1, Workers: []wire.Attempt{{Attempt: 1}}, Now: true})
	a.require(0, true)
}

// The executor may report a result after the job has ended. It gets a copy if its program has ended by itself.
func TestLateResultIsCopied(t *testing.T) {
	for reason, copies := range map[wire.ExitReason]int{wire.ExitProgram: 1, wire.ExitKilled: 0} {
		exit := wire.Exit{Reason: reason}
		closed := &wire.Closed{Job: jobID("J"), Epoch: 1, Primary: launcher.ID}

		a := grantedPilot(t, batchJob, sweepProgram)
		a.Receive(a.now, launcher.ID, closed)
		a.TasksEnded(a.now, jobID("J"), wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Attempt: 1, Exit: exit}}})
		a.loseWorker()
		a.require(copies, copies == 0)

		program := sweepProgram
		program.Table = ""
		a = grantedPilot(t, batchJob, program)
		a.Receive(a.now, launcher.ID, closed)
		a.Exited(a.now, wire.Key{Job: jobID("J"), Attempt: 1}, wire.Result{Exit: exit})
		a.require(copies, copies == 0)
	}
}

// A pilot without a hub copies a result to the shared directory after the usual delay, and not only when it leaves.
func TestPilotWithoutHubCopiesToSharedDir(t *testing.T) {
	withShared := batchJob
	withShared.shared = true
	for b, copies := range map[billing]int{batchJob: 0, withShared: 1} {
		a := pilotWithTaskResult(t, b, 0)
		a.LinkDown(a.now, hubH.ID)
		a.wait(job.HandoverDelay - time.Second)
		a.require(0, false)
		a.wait(time.Second)
		a.require(copies, false)
	}
}

// refuse tells the pilot that the launcher could not store its result.
func (a *resultPilot) refuse(id wire.BundleID) {
	if id.IsWorker() {
		why := wire.Reason{Code: wire.ReasonResultsNotStored}
		a.Receive(a.now, launcher.ID, &wire.Stop{Job: id.Job, Epoch: 1, Workers: []wire.Attempt{id.Worker}, Now: true, Reason: why})
		return
	}
	a.Receive(a.now, launcher.ID, &wire.Tasks{Job: id.Job, Term: 1, After: 1, Known: 1, Delivered: 1, Unstored: []uint64{1}})
}

// A result that the launcher could not store is deleted only when it has a copy.
func TestUnstoredBundleIsNotDeleted(t *testing.T) {
	for name, kind := range resultKinds {
		t.Run(name, func(t *testing.T) {
			a := kind.pilot(t, holdingHost, 0)
			a.refuse(kind.id)
			a.close()
			a.requireKept(kind.id)

			a = kind.pilot(t, batchJob, 0)
			a.refuse(kind.id)
			a.wait(job.HandoverDelay)
			a.requireKept(kind.id)
			a.require(1, false)
			a.Handed(a.now, kind.id)
			if !slices.Contains(a.ready().Discards, kind.id) {
				t.Error("the pilot keeps a result that the hub has")
			}
		})
	}
}
