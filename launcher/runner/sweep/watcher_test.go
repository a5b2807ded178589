package sweep

import (
	"cmp"
	"slices"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A task is listed from its start until its results are recorded, and only for the pilot that was given it.
func TestListRunning(t *testing.T) {
	a := wire.NodeID{1}
	b := wire.NodeID{2}
	d, err := coresweep.New(wire.JobID{1}, coresweep.Spec{Tasks: 3, AwaitRecord: true}, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	var fx coresweep.Effects
	d.Meet(mono.At(time.Second), coresweep.Pilot{ID: a, Host: "a"})
	d.Slots(mono.At(time.Second), a, 2, &fx) // gets the indices 0 and 1
	d.Meet(mono.At(time.Second), coresweep.Pilot{ID: b, Host: "b"})
	d.Slots(mono.At(time.Second), b, 1, &fx) // gets index 2
	var q queue
	w := newWatcher(wire.JobID{1}, &tasks.Sweep{Numbers: []int{10, 20, 30}}, nil, nil, q.unrecorded)
	w.pilots = map[wire.NodeID]*watchedPilot{
		a: {host: "a", tasks: make(map[taskAttempt]watchedTask)},
		b: {host: "b", tasks: make(map[taskAttempt]watchedTask)},
	}
	start := time.Unix(1000, 0)
	report := func(pilot wire.NodeID, after time.Duration, list ...wire.RunningTask) {
		w.awaited = map[wire.NodeID]bool{pilot: true}
		w.answered = make(chan struct{})
		w.update(pilot, &wire.RunningTasks{Tasks: list}, start.Add(after))
		w.update(pilot, new(wire.RunningTasks), start.Add(after)) // nobody asked for this one
	}
	check := func(step string, want ...control.RunningTask) {
		t.Helper()
		got := w.list(d)
		slices.SortFunc(got, func(x, y control.RunningTask) int { return cmp.Compare(x.Task, y.Task) })
		if diff := gocmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", step, diff)
		}
	}
	first := control.RunningTask{Task: 10, Host: "a", Started: start}
	third := control.RunningTask{Task: 30, Host: "b", Started: start}
	check("assigned")

	report(a, time.Second, wire.RunningTask{Index: 0, Attempt: 1, Elapsed: time.Second})
	report(b, 0,
		wire.RunningTask{Index: 2, Attempt: 1},
		wire.RunningTask{Index: 2, Attempt: 2},
		wire.RunningTask{Index: 1, Attempt: 1},
		wire.RunningTask{Index: 99, Attempt: 1})
	check("started, with false claims of b", first, third)

	report(a, time.Hour, wire.RunningTask{Index: 0, Attempt: 1, Elapsed: 2 * time.Second})
	check("a list was delayed", first, third)

	d.Lost(mono.At(time.Second), b, wire.Reason{}, &fx)
	check("b is lost", first)

	report(a, time.Hour)
	first.Ended = true
	check("exited", first)

	results := wire.Bundle{Seq: 1, Root: wire.Digest{1}, Ended: []wire.TaskEnd{{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}}
	d.Report(mono.At(time.Second), a, &wire.TaskReport{Term: 1, Life: 1, Bundles: []wire.Bundle{results}}, &fx)
	check("collecting", first)

	d.Collected(mono.At(time.Second), a, 1, "", &fx)
	q.add(core.TasksDone{Peer: wire.Peer{ID: a}, Bundle: fx.Done[0].Bundle})
	check("collected", first)

	q.waiting = nil
	check("recorded")
	if left := w.pilots[a].tasks; len(left) > 0 {
		t.Errorf("the cache still has %v", left)
	}
}

// The page matches tasks with workers by their host, whose name may be unknown when the pilot is first asked.
func TestHostNamedLate(t *testing.T) {
	id := wire.NodeID{1}
	w := newWatcher(wire.JobID{1}, nil, nil, nil, nil)
	w.watch(wire.Peer{ID: id, Site: "lab"})
	w.watch(wire.Peer{ID: id, Site: "lab", Name: "plain"})
	w.watch(wire.Peer{ID: id}) // the overlay has forgotten the pilot
	if p := w.pilots[id]; p.site != "lab" || p.host != "plain" {
		t.Errorf("the pilot is on host %q at site %q, want plain at lab", p.host, p.site)
	}
}
