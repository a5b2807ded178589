package core_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

var taskResult = wire.BundleID{Job: jobID("J"), Seq: 1}

// A resultPilot is a pilot with one result of job J.
type resultPilot struct {
	*core.Node
	t   *testing.T
	now mono.Instant

	handovers int
	dropped   bool
}

func grantedPilot(t *testing.T, b billing, program wire.Program) *resultPilot {
	a := &resultPilot{Node: billedNode(t, pilotA, b, hubH, launcher), t: t, now: mono.At(2 * time.Second)}
	a.Receive(a.now, hubH.ID, beatOf(launcher, nil))
	a.Receive(a.now, launcher.ID, &wire.Grant{Job: jobID("J"), Epoch: 1, Seq: 1, Lease: time.Minute, Size: 1, Workers: []wire.Attempt{{Attempt: 1}}, Program: program})
	return a
}

// pilotWithTaskResult returns a pilot on which a task has just ended, with a number of files that cannot be sent.
func pilotWithTaskResult(t *testing.T, b billing, missing uint32) *resultPilot {
	a := grantedPilot(t, b, sweepProgram)
	a.Receive(a.now, launcher.ID, &wire.Tasks{Job: jobID("J"), Term: 1, Batches: []wire.Batch{{Seq: 1, Attempt: 1, Ranges: []wire.Range{{Count: 1}}}}})
	a.TasksEnded(a.now, jobID("J"), wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}, Missing: missing}}})
	return a
}

// pilotWithWorkerResult is like [pilotWithTaskResult] for the worker of a gang.
func pilotWithWorkerResult(t *testing.T, b billing, missing uint32) *resultPilot {
	program := sweepProgram
	program.Table = ""
	a := grantedPilot(t, b, program)
	a.Exited(a.now, wire.Key{Job: jobID("J"), Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}, Missing: missing})
	return a
}

var resultKinds = map[string]struct {
	pilot func(*testing.T, billing, uint32) *resultPilot
	id    wire.BundleID
}{
	"task":   {pilotWithTaskResult, taskResult},
	"worker": {pilotWithWorkerResult, wire.Key{Job: jobID("J"), Attempt: 1}.Bundle()},
}

// ready counts the effects so far, and returns them.
func (a *resultPilot) ready() core.Effects {
	fx := a.Ready()
	a.handovers += len(fx.Handovers)
	a.dropped = a.dropped || len(fx.DroppedJobs) > 0
	return fx
}

// wait runs the timers that the node asks for.
func (a *resultPilot) wait(d time.Duration) {
	a.now = a.now.Add(d)
	for a.Next() <= a.now {
		a.Tick(a.Next())
	}
}

// followHub makes the hub the manager of the sweep.
func (a *resultPilot) followHub() {
	a.now = a.now.Add(3 * time.Second) // the launcher is silent
	a.Receive(a.now, hubH.ID, beatOf(hubH, mandateFor(hubH, launcher, sweepProgram, 60)))
	a.Receive(a.now, hubH.ID, &wire.Rejoined{Job: jobID("J"), Life: rejoinIn(a.ready()).Life, Term: 1})
}

func (a *resultPilot) loseWorker() {
	a.Exited(a.now, wire.Key{Job: jobID("J"), Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitKilled}})
	a.now = a.now.Add(time.Second)
	a.Tick(a.now)
}

func (a *resultPilot) require(handovers int, dropped bool) {
	a.t.Helper()
	a.ready()
	if a.handovers != handovers || a.dropped != dropped {
		a.t.Fatalf("after %v: %d handovers, job dropped: %v; want %d, %v", a.now, a.handovers, a.dropped, handovers, dropped)
	}
}

func TestResultGoesToHubAfterDelay(t *testing.T) {
	for name, kind := range resultKinds {
		t.Run(name, func(t *testing.T) {
			a := kind.pilot(t, freeHost, 0)
			a.wait(job.HandoverDelay - 20*time.Millisecond)
			a.require(0, false)
			a.wait(20 * time.Millisecond)
			a.require(1, false)
			a.wait(time.Second)
			a.require(1, false)
		})
	}
}

func TestDeliveredResultIsNotHandedOver(t *testing.T) {
	a := pilotWithTaskResult(t, freeHost, 0)
	a.Receive(a.now, launcher.ID, &wire.Tasks{Job: jobID("J"), Term: 1, After: 1, Known: 1, Delivered: 1})
	a.wait(job.HandoverDelay + time.Second)
	a.require(0, false)
}

// A result with files that cannot be sent goes to the hub only when its pilot leaves.
func TestIncompleteResultStaysWithPilot(t *testing.T) {
	for name, kind := range resultKinds {
		t.Run(name, func(t *testing.T) {
			a := kind.pilot(t, batchJob, 1)
			a.wait(job.HandoverDelay + time.Second)
			a.require(0, false)
			a.DrainBy(a.now, wire.Reason{Code: wire.ReasonWalltime}, time.Second, time.Minute)
			a.require(1, false)
		})
	}
}

func TestNewHubGetsResultsAgain(t *testing.T) {
	for name, kind := range resultKinds {
		t.Run(name, func(t *testing.T) {
			a := kind.pilot(t, freeHost, 0)
			a.wait(job.HandoverDelay)
			a.Handed(a.now, kind.id)
			connect := func(hub wire.Peer) {
				a.LinkDown(a.now, hubH.ID)
				a.LinkUp(a.now, hub)
				a.Receive(a.now, hub.ID, &wire.Hello{Version: wire.ProtocolVersion, Platform: "linux/amd64"})
				a.Receive(a.now, hub.ID, &wire.Welcome{})
			}

			connect(hubH)
			a.require(1, false)

			successor := hubH
			successor.ID = nodeID("H2")
			connect(successor)
			a.require(2, false)
		})
	}
}

// The copy at a hub that is gone does not release a pilot at once.
func TestIdlePilotStaysWithoutHub(t *testing.T) {
	a := pilotWithTaskResult(t, batchJob, 0)
	a.followHub()
	a.Handed(a.now, taskResult)
	a.LinkDown(a.now, hubH.ID)
	a.loseWorker()
	a.require(1, false)
}
