package sweep_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

var (
	onlyPilot = wire.NodeID{1}
	firstTask = []wire.Range{{Count: 1}}
	start     = mono.At(time.Second)
)

// runningOneTask returns the dispatcher of a sweep whose only task is assigned to onlyPilot.
func runningOneTask(t *testing.T, spec sweep.Spec) *sweep.Dispatcher {
	spec.Tasks = 1
	spec.Run = firstTask
	d, err := sweep.New(wire.JobID{1}, spec, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	d.Meet(start, sweep.Pilot{ID: onlyPilot, Site: "lab", Host: "pc"})
	d.Slots(start, onlyPilot, 1, new(sweep.Effects))
	if d.Summary().Assigned != 1 {
		t.Fatalf("the task is not assigned: %+v", d.Summary())
	}
	return d
}

// endTask reports the end of the task of [runningOneTask].
func endTask(d *sweep.Dispatcher, exit wire.Exit) *sweep.Effects {
	fx := new(sweep.Effects)
	bundle := wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Attempt: 1, Exit: exit}}}
	d.Report(start, onlyPilot, &wire.TaskReport{Term: 1, Life: 1, Seen: 1, Bundles: []wire.Bundle{bundle}}, fx)
	d.Tick(start, fx)
	return fx
}

// The sweep waits for the output of a cancelled task, and does not retry it.
func TestCancelledTaskIsNoFailure(t *testing.T) {
	d := runningOneTask(t, sweep.Spec{Retries: 2})
	d.Cancel(firstTask)
	if d.Ended() {
		t.Error("the sweep has ended while the task runs")
	}

	fx := endTask(d, fails)
	if !d.Ended() || d.Summary().Failed != 0 || len(fx.Done) != 1 {
		t.Errorf("ended: %t, %+v, %d results; want an end with one result and no failure", d.Ended(), d.Summary(), len(fx.Done))
	}
}

func TestCancelForgetsFailure(t *testing.T) {
	d := runningOneTask(t, sweep.Spec{})
	endTask(d, fails)
	d.Cancel(firstTask)
	d.Cancel(firstTask)
	if status, _ := d.Status(); status != 0 || d.Summary().Failed != 0 {
		t.Errorf("status %d, %+v; want no failure", status, d.Summary())
	}
}

// A silent pilot may have finished the task, and its hub may have the result.
func TestCancelledTaskOfSilentPilot(t *testing.T) {
	d := runningOneTask(t, sweep.Spec{Beat: time.Second})
	d.Cancel(firstTask)
	d.Silent(onlyPilot, true)
	d.Tick(start, new(sweep.Effects))
	if d.Ended() {
		t.Fatalf("the sweep does not wait for a silent pilot: %+v", d.Summary())
	}

	d.Lost(start, onlyPilot, wire.ErrorReason("given up"), new(sweep.Effects))
	d.Tick(start, new(sweep.Effects))
	if d.Ended() {
		t.Fatalf("the sweep does not wait for the hub's report: %+v", d.Summary())
	}

	d.Tick(start.Add(time.Minute), new(sweep.Effects))
	if !d.Ended() {
		t.Errorf("the sweep waits for a lost pilot: %+v", d.Summary())
	}
}

// The manager of a silent site may have finished the task, whether the silence began before the cancellation or after it.
func TestCancelledTaskOfSilentSite(t *testing.T) {
	for _, isSilentFirst := range []bool{true, false} {
		d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 1, Beat: time.Second}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		d.Shares.Partitions([]string{"lab"}, []int{1}, nil)
		if isSilentFirst {
			d.Shares.SiteSilent(start, 0)
		}
		d.Cancel(firstTask)
		d.Shares.Partitions([]string{"lab"}, []int{1}, nil)
		d.Shares.SiteSilent(start, 0)
		if d.Ended() {
			t.Errorf("silent first: %t; the sweep does not wait for the site", isSilentFirst)
		}

		d.Tick(start.Add(time.Minute), new(sweep.Effects))
		if !d.Ended() {
			t.Errorf("silent first: %t; the sweep waits after the silence", isSilentFirst)
		}
	}
}

// At night, a manager has retried the task. The failure is reported first.
func TestSuccessReplacesOtherAttemptOfCancelledTask(t *testing.T) {
	d := runningOneTask(t, sweep.Spec{Retries: 1})
	d.Cancel(firstTask)
	term, _ := d.Takeover.Rejoin(start, onlyPilot, &wire.Rejoin{Life: 1, Last: 3})

	succeeds := wire.Exit{Reason: wire.ExitProgram}
	report := &wire.TaskReport{Term: term, Life: 1}
	for i, exit := range []wire.Exit{fails, succeeds, succeeds} {
		ended := []wire.TaskEnd{{Attempt: uint32(i + 1), Exit: exit}}
		report.Bundles = append(report.Bundles, wire.Bundle{Seq: uint64(i + 1), Ended: ended})
	}
	fx := new(sweep.Effects)
	d.Report(start, onlyPilot, report, fx)
	if len(fx.Done) != 2 || fx.Done[1].Bundle.Ended[0].Attempt != 2 || !d.Ended() {
		t.Errorf("ended: %t, with the results %+v; want the failure and then the first success", d.Ended(), fx.Done)
	}
}

// Only the launcher decides which tasks are cancelled, so it does not believe a pilot.
func TestManagerLearnsOfCancellationFromPilot(t *testing.T) {
	for isManager, want := range map[bool]int{true: 0, false: 1} {
		d := runningOneTask(t, sweep.Spec{Manager: isManager})
		endTask(d, wire.Exit{Reason: wire.ExitDrained, Why: wire.Reason{Code: wire.ReasonTaskCancelled}})
		d.Meet(start, sweep.Pilot{ID: wire.NodeID{2}, Site: "lab", Host: "other"})
		d.Slots(start, wire.NodeID{2}, 1, new(sweep.Effects))
		if got := d.Summary().Assigned; got != want {
			t.Errorf("manager: %t; %d tasks are assigned again, want %d", isManager, got, want)
		}
	}
}

func TestPartitionsOmitCancelledTasks(t *testing.T) {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 4}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	d.Shares.Partitions([]string{"lab"}, []int{1}, nil)
	d.Cancel([]wire.Range{{First: 2, Count: 2}})

	share := d.Shares.Partitions([]string{"lab"}, []int{1}, nil)[0]
	successor := d.LeftFor(onlyPilot, []wire.Range{{Count: 4}})
	for _, got := range [][]wire.Range{share, successor} {
		if len(got) != 1 || got[0] != (wire.Range{Count: 2}) {
			t.Errorf("a manager gets the tasks %v, want the first two", got)
		}
	}
}

// A task that waits when it is cancelled is given to no pilot, and the sweep ends without it.
func TestCancelledTaskIsNotAssigned(t *testing.T) {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 1, Run: firstTask}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	d.Cancel(firstTask)
	d.Meet(start, sweep.Pilot{ID: onlyPilot, Site: "lab", Host: "pc"})
	d.Slots(start, onlyPilot, 1, new(sweep.Effects))
	if d.Summary().Assigned != 0 || !d.Ended() {
		t.Errorf("ended: %t, %+v; want an end without an assignment", d.Ended(), d.Summary())
	}
}

func TestGuestCannotCancelTasks(t *testing.T) {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 1, Run: firstTask, Manager: true}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	d.Meet(start, sweep.Pilot{ID: onlyPilot, Site: wire.GuestSite(1), Host: "pc"})
	d.Slots(start, onlyPilot, 1, new(sweep.Effects))
	if d.Summary().Assigned != 1 {
		t.Fatalf("the task is not assigned: %+v", d.Summary())
	}

	endTask(d, wire.Exit{Reason: wire.ExitDrained, Why: wire.Reason{Code: wire.ReasonTaskCancelled}})
	if d.Ended() {
		t.Errorf("the sweep has ended without its task: %+v", d.Summary())
	}
}
