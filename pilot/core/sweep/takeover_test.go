package sweep_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// partitioned returns a sweep of ten tasks. Site a has the last seven, and site b the first three.
func partitioned(t *testing.T, retries int) *sweep.Dispatcher {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 10, Retries: retries}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	got := d.Shares.Partitions([]string{"a", "b"}, []int{7, 3}, nil)
	if want := []wire.Range{{First: 3, Count: 7}, {Count: 3}}; !slices.Equal(slices.Concat(got...), want) {
		t.Fatalf("partitions %v, want %v", got, want)
	}
	return d
}

// rejoinAndReport makes a new pilot of site b rejoin with the held tasks, and report the ended ones.
func rejoinAndReport(d *sweep.Dispatcher, pilot byte, held []wire.HeldTasks, ended ...wire.TaskEnd) {
	id := wire.NodeID{pilot}
	d.Meet(mono.At(time.Second), sweep.Pilot{ID: id, Site: "b", Host: "host"})
	term, _ := d.Takeover.Rejoin(mono.At(time.Second), id, &wire.Rejoin{Life: 1, Last: 1, Held: held})
	d.Report(mono.At(time.Second), id, &wire.TaskReport{Term: term, Life: 1, Bundles: []wire.Bundle{{Seq: 1, Ended: ended}}}, new(sweep.Effects))
}

func exited(task, attempt uint32, code int32) wire.TaskEnd {
	return wire.TaskEnd{Index: task, Attempt: attempt, Exit: wire.Exit{Reason: wire.ExitProgram, Code: code}}
}

// A site may have borrowed the tasks of another site's partition, so it can both finish and hold them.
func TestResultsOfBorrowedTasks(t *testing.T) {
	d := partitioned(t, 0)
	rejoinAndReport(d, 1, []wire.HeldTasks{{Tasks: wire.Range{First: 8, Count: 1000}, Attempt: 1}}, exited(0, 1, 0), exited(5, 1, 0))
	if got, want := d.Summary(), (sweep.Summary{Tasks: 10, Done: 2, Assigned: 2, Waiting: 6}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// Neither a pilot nor a hub can replace a delivered result, or make its task run again.
func TestDeliveredResultIsFinal(t *testing.T) {
	d := partitioned(t, 1)
	fx := new(sweep.Effects)
	rejoinAndReport(d, 1, nil, exited(0, 1, 0))
	ran := wire.NodeID{1}
	other := wire.NodeID{2}
	hub := wire.NodeID{3}

	d.Lost(mono.At(time.Second), ran, wire.Reason{Code: wire.ReasonPilotSilent}, fx)
	for _, id := range []wire.NodeID{ran, other, hub} {
		d.Meet(mono.At(time.Second), sweep.Pilot{ID: id, Site: "b", Host: "host"})
		held := []wire.HeldTasks{{Tasks: wire.Range{Count: 1}, Attempt: 99}}
		term, _ := d.Takeover.Rejoin(mono.At(time.Second), id, &wire.Rejoin{Life: 2, Held: held})

		b := wire.Bundle{Seq: 1, Root: wire.Digest{1}, Ended: []wire.TaskEnd{exited(0, 1, 0), exited(0, 99, 1), exited(0, 99, 0)}}
		if id == hub {
			b.Of = ran
		}
		d.Report(mono.At(time.Second), id, &wire.TaskReport{Term: term, Life: 2, Bundles: []wire.Bundle{b}}, fx)
	}
	d.Shares.WithholdGiven(mono.At(time.Second), []wire.Range{{Count: 1}})
	d.Tick(mono.At(time.Hour), fx)

	if len(fx.Collects)+len(fx.Done)+len(fx.Requeues) > 0 {
		t.Errorf("got the effects %+v, want none on results", fx)
	}
	if got, want := d.Summary(), (sweep.Summary{Tasks: 10, Done: 1, Waiting: 9}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// Each failed attempt uses one retry, regardless of how often and in which order it is reported.
func TestFailuresUnderAManager(t *testing.T) {
	d := partitioned(t, 1)
	rejoinAndReport(d, 1, nil, exited(0, 1, 3), exited(1, 2, 3))
	rejoinAndReport(d, 2, nil, exited(0, 1, 3), exited(0, 2, 0), exited(1, 1, 3))
	if got, want := d.Summary(), (sweep.Summary{Tasks: 10, Done: 2, Failed: 1, Waiting: 8}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// Tasks that a pilot holds remain in its site's partition. Tasks on the launcher's own machine are
// redistributed.
func TestPartitionsOfHeldTasks(t *testing.T) {
	d := partitioned(t, 0)
	for i, site := range []string{"a", "here", "cloud"} {
		d.Meet(mono.At(time.Second), sweep.Pilot{ID: wire.NodeID{byte(i + 1)}, Site: site, Host: site})
		d.Slots(mono.At(time.Second), wire.NodeID{byte(i + 1)}, 2, new(sweep.Effects))
	}
	got := d.Shares.Partitions([]string{"a", "b"}, []int{0, 1}, []string{"here"})
	if !slices.Equal(got[0], []wire.Range{{Count: 2}}) || !slices.Equal(got[1], []wire.Range{{First: 2, Count: 2}, {First: 6, Count: 4}}) {
		t.Errorf("unexpected partitions %v", got)
	}
}

// The start times of tasks are converted to the dispatcher's clock, also if the tasks ended long ago.
func TestStartTimes(t *testing.T) {
	const now, pilotNow = time.Hour, 500 * 24 * time.Hour
	d := partitioned(t, 0)
	id := wire.NodeID{1}
	d.Meet(mono.At(now), sweep.Pilot{ID: id, Site: "b", Host: "host"})
	term, _ := d.Takeover.Rejoin(mono.At(now), id, &wire.Rejoin{Life: 1, Last: 1})
	ended := []wire.TaskEnd{exited(0, 1, 0), exited(1, 1, 0), exited(2, 1, 0)}
	ended[0].Start = pilotNow - 3*time.Hour
	ended[1].Start = pilotNow + time.Hour // in the future
	ended[2].Start = time.Hour            // impossibly old
	var fx sweep.Effects
	d.Report(mono.At(now), id, &wire.TaskReport{Term: term, Life: 1, Now: pilotNow, Bundles: []wire.Bundle{{Seq: 1, Ended: ended}}}, &fx)
	var got []time.Duration
	for _, done := range fx.Done {
		for _, e := range done.Bundle.Ended {
			got = append(got, e.Start)
		}
	}
	if want := []time.Duration{now - 3*time.Hour, now, 0}; !slices.Equal(got, want) {
		t.Errorf("got start times %v, want %v", got, want)
	}
}

// Tasks that are withheld for a site's pilots stay in its partition, and run when nobody has claimed them in time.
func TestWithheldTasksSurviveNewPartitions(t *testing.T) {
	d := partitioned(t, 0)
	given := []wire.Range{{First: 8, Count: 2}}
	d.Shares.WithholdGiven(mono.At(time.Second), given)

	got := d.Shares.Partitions([]string{"a", "b"}, []int{0, 1}, nil)
	if !slices.Equal(got[0], given) || !slices.Equal(d.Shares.Assigned(got[0]), given) {
		t.Errorf("partitions %v, want only the assigned tasks %v for the first site", got, given)
	}

	d.Tick(mono.At(time.Hour), new(sweep.Effects))
	if got := d.Shares.Given(); len(got) > 0 {
		t.Errorf("tasks %v are still withheld", got)
	}
}

// A failure uses one retry, although both the pilot and its hub report it.
func TestFailureReportedByHubToo(t *testing.T) {
	d := partitioned(t, 1)
	fx := new(sweep.Effects)
	pilot := wire.NodeID{1}
	hub := wire.NodeID{2}
	for _, id := range []wire.NodeID{pilot, hub} {
		rejoin := &wire.Rejoin{Life: 1}
		b := wire.Bundle{Seq: 1, Of: pilot, Ended: []wire.TaskEnd{exited(0, 1, 3)}}
		if id == pilot {
			rejoin.Held = []wire.HeldTasks{{Tasks: wire.Range{Count: 1}, Attempt: 1}}
		}
		d.Meet(mono.At(time.Second), sweep.Pilot{ID: id, Site: "b", Host: "host"})
		term, _ := d.Takeover.Rejoin(mono.At(time.Second), id, rejoin)
		d.Report(mono.At(time.Second), id, &wire.TaskReport{Term: term, Life: 1, Bundles: []wire.Bundle{b}}, fx)
	}

	if got, want := d.Summary(), (sweep.Summary{Tasks: 10, Waiting: 10}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// A new launcher leaves the tasks of a site's silent pilots in that site's share, and tells its manager to wait for them.
func TestWithheldTasksStayInShare(t *testing.T) {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 4}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	given := []wire.Range{{First: 1, Count: 2}}
	d.Shares.WithholdAt(mono.At(time.Second), "b", given)

	shares := d.Shares.Partitions([]string{"a", "b"}, []int{1, 0}, nil)
	if !slices.Equal(shares[1], given) {
		t.Errorf("the share of b is %v, want %v", shares[1], given)
	}
	if got := d.Shares.Assigned(shares[1]); !slices.Equal(got, given) {
		t.Errorf("the assigned tasks of b are %v, want %v", got, given)
	}
}

// A launcher believes that a pilot at site b has a task, which the manager of site a has given to a pilot that is now
// silent. The pilot at b returns without the task, which then waits for the silent one.
func TestGivenTaskReturnsFromOtherSite(t *testing.T) {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 4, Beat: time.Second}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	task := wire.Range{First: 1, Count: 1}
	pilot := wire.NodeID{1}
	d.Meet(mono.At(time.Second), sweep.Pilot{ID: pilot, Site: "b", Host: "host"})
	d.Takeover.Rejoin(mono.At(time.Second), pilot, &wire.Rejoin{Life: 1, Held: []wire.HeldTasks{{Tasks: task, Attempt: 1}}})

	d.Shares.WithholdAt(mono.At(time.Second), "a", []wire.Range{task})
	d.Takeover.Rejoin(mono.At(time.Second), pilot, &wire.Rejoin{Life: 2})
	for seconds := range time.Duration(60) {
		now := mono.At((1 + seconds) * time.Second)
		d.Shares.CheckPilots(now, func() []wire.NodeID { return []wire.NodeID{{2}} })
		d.Tick(now, new(sweep.Effects))
	}

	if got := d.Shares.Given(); !slices.Equal(got, []wire.Range{task}) {
		t.Errorf("tasks %v are withheld, want %v", got, task)
	}
}

// A new launcher that sleeps before it has divided the tasks waits for all sites again. Later sleeps begin no roll call.
func TestRollCallAfterSleep(t *testing.T) {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 4, Earlier: []string{"a", "b"}}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	d.Takeover.Begin(mono.At(time.Second))
	rejoinAndReport(d, 1, nil, exited(0, 1, 0))

	const wake = time.Hour
	d.Takeover.Woke(mono.At(wake))
	d.Meet(mono.At(wake), sweep.Pilot{ID: wire.NodeID{2}, Site: "a", Host: "other"})
	d.Takeover.Rejoin(mono.At(wake), wire.NodeID{2}, &wire.Rejoin{Life: 1})
	d.Tick(mono.At(wake+30*time.Second), new(sweep.Effects))
	if !d.Takeover.InRollCall() {
		t.Error("the roll call has ended, although site b has not answered since the sleep")
	}

	d.Tick(mono.At(2*wake), new(sweep.Effects))
	d.Shares.Partitions([]string{"a", "b"}, []int{1, 1}, nil)
	d.Takeover.Woke(mono.At(3 * wake))
	if d.Takeover.InRollCall() {
		t.Error("a sleep has begun a roll call after the tasks were divided")
	}
}

// A new launcher withholds the tasks that may be at a site that it has not reached, until it gives up that site.
func TestTasksOfUnreachedSite(t *testing.T) {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 6, Earlier: []string{"a", "b", "c"}, Beat: time.Second}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	check := func(now mono.Instant, want ...wire.Range) {
		t.Helper()
		d.Tick(now, new(sweep.Effects))
		if got := d.Shares.Given(); !slices.Equal(got, want) {
			t.Errorf("at %v the tasks %v are withheld, want %v", now, got, want)
		}
	}

	d.Takeover.Begin(mono.At(time.Second))
	d.Takeover.SetReconnecting(true)
	d.Shares.Place(mono.At(time.Second), []wire.Range{{Count: 2}})
	check(mono.At(2*time.Minute), wire.Range{First: 2, Count: 4})

	d.Shares.Place(mono.At(2*time.Minute), []wire.Range{{First: 2, Count: 2}})
	check(mono.At(2*time.Minute+time.Second), wire.Range{First: 2, Count: 4})
	check(mono.At(3*time.Minute), wire.Range{First: 4, Count: 2})

	d.Takeover.SetReconnecting(false)
	check(mono.At(3*time.Minute+time.Second), wire.Range{First: 4, Count: 2})
	check(mono.At(4 * time.Minute))
}

// A manager repeats the finished tasks of a pilot only if their results have ended with its batch job.
func TestManagerRepeatsOnlyLostResults(t *testing.T) {
	for name, c := range map[string]struct {
		why                     wire.ReasonCode
		inBatchJob, succeedsHub bool
		wantWaiting             int
	}{
		"killed":                {wire.ReasonKilled, true, false, 1},
		"has forgotten the job": {"", true, false, 0},
		"idle":                  {wire.ReasonNoWork, true, false, 0},
		"run is over":           {wire.ReasonRunOver, true, false, 0},
		"killed on a host":      {wire.ReasonKilled, false, false, 0},
		"killed without a hub":  {wire.ReasonKilled, true, true, 0},
	} {
		spec := sweep.Spec{Tasks: 1, Run: []wire.Range{{Count: 1}}, Manager: true, SucceedsHub: c.succeedsHub}
		d, err := sweep.New(wire.JobID{1}, spec, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		pilot := wire.NodeID{1}
		rejoinAndReport(d, 1, nil, exited(0, 1, 0))
		d.Meet(mono.At(time.Second), sweep.Pilot{ID: pilot, Site: "b", Host: "host", InBatchJob: c.inBatchJob})

		fx := new(sweep.Effects)
		d.Lost(mono.At(2*time.Second), pilot, wire.Reason{Code: c.why}, fx)
		if got := d.Summary(); got.Waiting != c.wantWaiting || len(fx.Losses) != c.wantWaiting {
			t.Errorf("%s: got %+v and the losses %v, want %d waiting", name, got, fx.Losses, c.wantWaiting)
		}
	}
}

// A pilot and its hub both report the task that a signal has stopped. That is one death, so the task is no suspect yet.
func TestInterruptedTaskCountsOnce(t *testing.T) {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 1, Run: []wire.Range{{Count: 1}}, Manager: true}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pilot := wire.NodeID{1}
	hub := wire.NodeID{2}
	now := mono.At(2 * time.Second)
	rejoinAndReport(d, 1, []wire.HeldTasks{{Tasks: wire.Range{Count: 1}, Attempt: 1}}, exited(7, 1, 0))
	d.Locate(hub, "b")
	d.AddHolder(hub, true)

	fx := new(sweep.Effects)
	stopped := []wire.TaskEnd{{Attempt: 1, Took: time.Minute, Exit: wire.Exit{Reason: wire.ExitDrained, Why: wire.Reason{Code: wire.ReasonSignal}}}}
	d.Report(now, pilot, &wire.TaskReport{Term: 2, Life: 1, Bundles: []wire.Bundle{{Seq: 2, Ended: stopped}}}, fx)
	d.Report(now, hub, &wire.TaskReport{Term: 1, Life: 1, Bundles: []wire.Bundle{{Seq: 1, Of: pilot, Ended: stopped}}}, fx)
	d.Lost(now, pilot, wire.Reason{Code: wire.ReasonKilled}, fx)

	if len(fx.Notices) > 0 || d.Summary().Waiting != 1 {
		t.Errorf("got the notices %+v and %+v, want only a waiting task", fx.Notices, d.Summary())
	}
}

// A hub names the pilots with tasks only if no other node may have any. Its successor waits for their complete reports.
func TestAssignees(t *testing.T) {
	d := partitioned(t, 0)
	busy := wire.NodeID{1}
	rejoinAndReport(d, 1, []wire.HeldTasks{{Tasks: wire.Range{Count: 1}, Attempt: 1}}, exited(1, 1, 0))
	if got := d.Shares.Assignees(); !slices.Equal(got, []wire.NodeID{busy}) {
		t.Errorf("got the assignees %v, want %v", got, busy)
	}

	d.Shares.WithholdGiven(mono.At(time.Second), []wire.Range{{First: 5, Count: 1}})
	if got := d.Shares.Assignees(); got != nil {
		t.Errorf("got the assignees %v while a task is withheld, want none", got)
	}

	slow := wire.NodeID{2}
	d.Meet(mono.At(time.Second), sweep.Pilot{ID: slow, Site: "b", Host: "host"})
	d.Takeover.Rejoin(mono.At(time.Second), slow, &wire.Rejoin{Life: 1, Last: 1})
	for id, want := range map[wire.NodeID]bool{busy: true, slow: false, {3}: false} {
		if got := d.Takeover.HasReported(id); got != want {
			t.Errorf("node %v has reported: %t, want %t", id, got, want)
		}
	}
}

// The results at a hub are on its disk, where the next hub finds them. A pilot that manages the sweep does not repeat them.
func TestManagerRepeatsNoResultsOfDeadHub(t *testing.T) {
	d, err := sweep.New(wire.JobID{1}, sweep.Spec{Tasks: 1, Run: []wire.Range{{Count: 1}}, Manager: true, SucceedsHub: true}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	rejoinAndReport(d, 1, nil, exited(0, 1, 0))

	fx := new(sweep.Effects)
	hub := wire.NodeID{2}
	copied := wire.Bundle{Seq: 1, Of: wire.NodeID{1}, Ended: []wire.TaskEnd{exited(0, 1, 0)}}
	d.Locate(hub, "b")
	d.AddHolder(hub, true)
	d.Report(mono.At(2*time.Second), hub, &wire.TaskReport{Term: 1, Life: 1, Bundles: []wire.Bundle{copied}}, fx)
	d.Lost(mono.At(3*time.Second), hub, wire.Reason{Code: wire.ReasonKilled}, fx)

	if got := d.Summary(); got.Done != 1 || len(fx.Losses) != 0 {
		t.Errorf("got %+v and the losses %v, want the task done", got, fx.Losses)
	}
}

// A node tells the next primary about a result that the launcher could not store, although it no longer offers that result.
func TestUnstoredResultCountsAsDone(t *testing.T) {
	now := mono.At(time.Second)
	fx := new(sweep.Effects)
	q := sweep.NewQueue(wire.JobID{1}, 1)
	q.NeedsNoCopies()
	q.Hold(now, wire.NodeID{1}, wire.Bundle{Ended: []wire.TaskEnd{exited(4, 1, 0)}}, fx)
	q.Tasks(now, &wire.Tasks{Life: 1, Term: 1, Known: 1, Delivered: 1, Unstored: []uint64{1}}, fx)

	q.Follow(now, true)
	if got, want := q.Rejoin().Done.Ranges(), []wire.Range{{First: 4, Count: 1}}; !slices.Equal(got, want) {
		t.Errorf("got the finished tasks %v, want %v", got, want)
	}
}
