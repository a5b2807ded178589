package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

var rescuingHost = billing{rescues: true}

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

// A pilot keeps a job that has ended, and does not leave, until its finished results are rescued.
func TestResultIsRescued(t *testing.T) {
	for name, kind := range resultKinds {
		for how, end := range map[string]func(*resultPilot){"closed": (*resultPilot).close, "retired": (*resultPilot).retire} {
			t.Run(name+" "+how, func(t *testing.T) {
				a := kind.pilot(t, rescuingHost, 0)
				end(a)
				a.wait(time.Minute)
				fx := a.ready()
				if fx.Clean || slices.Contains(fx.Discards, kind.id) {
					t.Fatalf("the pilot removes the result during its rescue: %+v", fx)
				}
				a.require(1, false)

				a.Rescued(a.now, kind.id)
				a.require(1, true)
			})
		}
	}
}

// The hub's order to leave may arrive before the launcher's release of the last result.
func TestReleaseMayFollowEnd(t *testing.T) {
	a := pilotWithWorkerResult(t, rescuingHost, 0)
	a.Receive(a.now, hubH.ID, &wire.Retire{Reason: wire.Reason{Code: wire.ReasonRunOver}})
	a.require(0, false)
	a.Receive(a.now, launcher.ID, &wire.Stop{Job: jobID("J"), Epoch: 1, Workers: []wire.Attempt{{Attempt: 1}}, Now: true})
	a.require(0, true)
}

func TestStoredResultIsNotRescued(t *testing.T) {
	for name, kind := range resultKinds {
		t.Run(name, func(t *testing.T) {
			a := kind.pilot(t, rescuingHost, 0)
			a.wait(job.HandoverDelay)
			a.Handed(a.now, kind.id)
			a.close()
			a.require(1, true)
		})
	}
}

// The executor may report a result after the job has ended. It is rescued if its program has ended by itself.
func TestLateResultIsRescued(t *testing.T) {
	for reason, rescues := range map[wire.ExitReason]int{wire.ExitProgram: 1, wire.ExitKilled: 0} {
		exit := wire.Exit{Reason: reason}
		closed := &wire.Closed{Job: jobID("J"), Epoch: 1, Primary: launcher.ID}

		a := grantedPilot(t, rescuingHost, sweepProgram)
		a.Receive(a.now, launcher.ID, closed)
		a.TasksEnded(a.now, jobID("J"), wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Attempt: 1, Exit: exit}}})
		a.loseWorker()
		a.require(rescues, rescues == 0)

		program := sweepProgram
		program.Table = ""
		a = grantedPilot(t, rescuingHost, program)
		a.Receive(a.now, launcher.ID, closed)
		a.Exited(a.now, wire.Key{Job: jobID("J"), Attempt: 1}, wire.Result{Exit: exit})
		a.require(rescues, rescues == 0)
	}
}

// A pilot on an SSH host rescues its results as soon as it gets SIGTERM without contact to its launcher.
func TestTerminatedPilotRescuesAtOnce(t *testing.T) {
	a := pilotWithTaskResult(t, rescuingHost, 0)
	a.LinkDown(a.now, launcher.ID)
	a.LinkDown(a.now, hubH.ID)
	a.Drain(a.now, wire.Reason{Code: wire.ReasonSignal}, 5*time.Second)
	a.require(0, false)
	a.Terminate(a.now)
	a.require(1, false)
}
