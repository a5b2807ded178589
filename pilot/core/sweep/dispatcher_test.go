package sweep_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

var fails = wire.Exit{Reason: wire.ExitProgram, Code: 3}

// Workers do not wait for network round trips, and the sweep needs few messages.
func TestWorkersStayBusy(t *testing.T) {
	for _, c := range []struct {
		took  time.Duration
		rtt   time.Duration
		tasks int
		busy  float64
	}{
		{time.Second, 100 * time.Millisecond, 1000, .95},
		{10 * time.Second, 100 * time.Millisecond, 1000, .95},
		{30 * time.Millisecond, 100 * time.Millisecond, 100_000, .95},
		{time.Millisecond, time.Millisecond, 20_000, .9},
		{time.Hour, time.Second, 200, .99},
	} {
		t.Run(fmt.Sprintf("%v at %v", c.took, c.rtt), func(t *testing.T) {
			w := newWorld(t, sweep.Spec{Tasks: c.tasks})
			w.rtt = c.rtt
			w.took = func(*machine, uint32) time.Duration { return c.took }
			a := w.add("a", 16)
			b := w.add("b", 4)
			w.run(24 * time.Hour)
			w.complete(c.tasks)
			if got := w.busy(a, b); got < c.busy {
				t.Errorf("workers were busy for %.1f %% of %v, want %.0f %%", 100*got, w.now, 100*c.busy)
			}
			if n := float64(w.orders+w.reports) / float64(c.tasks); n > 1 {
				t.Errorf("%.2f messages per task, want at most 1", n)
			}
			t.Logf("busy %.3f, %.3f messages per task", w.busy(a, b), float64(w.orders+w.reports)/float64(c.tasks))
		})
	}
}

// A pilot may delete results with files as soon as they are stored, because its next tasks may need the space.
func TestBulkyBundleIsAcknowledgedAtOnce(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 2})
	w.bulky = true
	w.rtt = time.Millisecond
	w.took = func(*machine, uint32) time.Duration { return time.Minute }
	m := w.add("a", 1)
	var stored mono.Instant
	w.fetch = func(*machine) string {
		if stored == 0 {
			stored = w.now
			w.after(100*time.Millisecond, func() {
				if len(m.kept) > 0 {
					t.Errorf("the pilot still has the bundle %v after its download", w.now.Sub(stored))
				}
			})
		}
		return ""
	}
	w.run(time.Hour)
	w.complete(2)
}

// A pilot keeps its results, and the sweep goes on, until the launcher has them on its disk.
func TestResultsStayUntilRecorded(t *testing.T) {
	const tasks = 3
	w := newWorld(t, sweep.Spec{Tasks: tasks, AwaitRecord: true})
	w.bulky = true
	w.took = func(*machine, uint32) time.Duration { return time.Minute }
	m := w.add("a", 1)

	recorded := 0
	w.arrived = func(done sweep.Done) {
		slowDisk := time.Duration(tasks-len(w.done)) * 5 * time.Minute // later results are recorded first
		w.after(slowDisk, func() {
			if _, ok := m.kept[done.Bundle.Seq]; !ok {
				t.Errorf("the pilot has deleted bundle %d before it was recorded", done.Bundle.Seq)
			}
			recorded += len(done.Bundle.Ended)
			w.primary(func(*sweep.Effects) { w.d.Recorded(w.now, done.Node, done.Bundle.Seq, true) })
		})
	}
	w.run(time.Hour)
	if recorded != tasks {
		t.Errorf("the sweep has ended with %d of %d results recorded", recorded, tasks)
	}
}

// Tasks that wait at a slow pilot are moved to an idle pilot.
func TestLastTasksMoveToIdlePilot(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 400})
	w.took = func(m *machine, _ uint32) time.Duration {
		if m.host == "slow" {
			return 40 * time.Second
		}
		return time.Second
	}
	w.add("slow", 8)
	w.add("fast", 8)
	w.run(time.Hour)
	w.complete(400)
	// The slow pilot does not start another task if the fast pilot would finish it sooner.
	if w.now > mono.At(85*time.Second) || w.runs != 400 {
		t.Errorf("%d tasks ran in %v, want 400 within 85s", w.runs, w.now)
	}
}

// A pilot that arrives late gets its share of the tasks, including tasks that other pilots have
// prefetched.
func TestLatePilot(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 64})
	w.took = func(*machine, uint32) time.Duration { return time.Minute }
	w.add("a", 32)
	w.after(time.Second, func() { w.add("b", 32) })
	w.run(time.Hour)
	w.complete(64)
	if w.now > mono.At(62*time.Second) || w.runs != 64 {
		t.Errorf("%d tasks ran in %v, want 64 within 62s", w.runs, w.now)
	}
}

// A pilot that adds only a few slots gets tasks too, although each of the others then has only a small surplus.
func TestSmallLatePilot(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 4000})
	w.took = func(*machine, uint32) time.Duration { return 3 * time.Second }
	for i := range 10 {
		w.add(fmt.Sprint("early", i), 4)
	}
	var late *machine
	w.after(30*time.Second, func() { late = w.add("late", 4) })
	w.run(time.Hour)
	w.complete(4000)
	if share := late.busy.Seconds() / 4 / w.now.Add(-30*time.Second).Elapsed().Seconds(); share < 0.95 {
		t.Errorf("the late pilot was busy for %.0f%% of its time, want 95%%", 100*share)
	}
}

// A silent pilot keeps its tasks, and no workers are requested for them.
func TestSilentPilotKeepsItsTasks(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 40})
	w.took = func(*machine, uint32) time.Duration { return 10 * time.Second }
	w.add("a", 8)
	b := w.add("b", 8)
	silence := func(silent bool) {
		b.cut = silent
		w.d.Silent(b.id, silent)
	}
	w.after(12*time.Second, func() { silence(true) })
	w.after(5*time.Minute, func() {
		if n := w.d.Wanted(100); n != 0 {
			t.Errorf("the sweep wants %d more workers", n)
		}
		silence(false)
		w.pilot(b, func(fx *sweep.Effects) { b.q.Up(w.now, fx) })
	})

	w.run(time.Hour)
	w.complete(40)
	if w.runs != 40 {
		t.Errorf("40 tasks were started %d times", w.runs)
	}
}

// Pilots continue while the launcher is offline.
func TestPilotsContinueWithoutLauncher(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 1600})
	w.took = func(*machine, uint32) time.Duration { return 30 * time.Second }
	nodes := []*machine{w.add("a", 8), w.add("b", 8)}
	away := func(cut bool) func() {
		return func() {
			for _, m := range nodes {
				m.cut = cut
			}
		}
	}
	w.after(2*time.Minute, away(true))
	w.after(48*time.Minute, away(false))
	w.run(2 * time.Hour)
	w.complete(1600)
	if w.now > mono.At(52*time.Minute) || w.runs != 1600 {
		t.Errorf("%d tasks ran in %v, want 1600 within 52m", w.runs, w.now)
	}
}

func TestSubset(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 1000, Run: []wire.Range{{First: 3, Count: 1}, {First: 900, Count: 100}}, Inputs: true})
	w.add("a", 16)
	w.run(time.Hour)
	w.complete(101)
	if _, ok := w.done[3]; !ok || w.runs != 101 {
		t.Errorf("%d tasks ran, want 101 including task 3", w.runs)
	}
	for _, bad := range []sweep.Spec{{}, {Tasks: 2, Run: []wire.Range{{First: 2, Count: 1}}}, {Tasks: 1, Retries: -1}} {
		if _, err := sweep.New(job, bad, time.Hour); err == nil {
			t.Errorf("New(%+v) succeeded, want an error", bad)
		}
	}
}

// Short tasks share the download of their inputs. A long task waits only for those that start at the same time.
func TestBatchesWithInputs(t *testing.T) {
	const tasks = 5000
	for _, c := range []struct {
		took        time.Duration
		least, most int
	}{
		{time.Microsecond, tasks / 256, 100},
		{time.Millisecond, tasks / 200, 100},
		{time.Second, tasks / 2, tasks},
	} {
		w := newWorld(t, sweep.Spec{Tasks: tasks, Inputs: true})
		w.took = func(*machine, uint32) time.Duration { return c.took }
		w.add("a", 2)
		w.run(time.Hour)
		w.complete(tasks)
		if w.inputSets < c.least || w.inputSets > c.most {
			t.Errorf("tasks of %v came in %d batches, want %d to %d", c.took, w.inputSets, c.least, c.most)
		}
	}
}

func TestRetries(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 100, Retries: 2})
	w.exit = func(_ *machine, task, attempt uint32) wire.Exit {
		if task == 7 || (task == 20 && attempt < 3) {
			return fails
		}
		return wire.Exit{Reason: wire.ExitProgram}
	}
	w.add("a", 4)
	w.run(time.Hour)
	w.complete(100)
	if s, _ := w.d.Status(); s != 3 || w.d.Summary().Failed != 1 || w.done[7].Attempt != 3 || w.runs != 104 {
		t.Errorf("status %d, %+v, %d runs", s, w.d.Summary(), w.runs)
	}
}

func TestMaxFails(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 1000, MaxFails: 10})
	w.exit = func(_ *machine, task, _ uint32) wire.Exit {
		if task%2 == 1 {
			return fails
		}
		return wire.Exit{Reason: wire.ExitProgram}
	}
	w.add("a", 2)
	w.run(time.Hour)
	if w.runs > 25 || w.d.Stopped().IsZero() || w.d.Summary().Failed < 10 {
		t.Errorf("%d tasks ran, %q, %+v", w.runs, w.d.Stopped(), w.d.Summary())
	}
}

// A stopped attempt is the result of its task only in a sweep that is being stopped, and wants its files.
func TestStoppedTask(t *testing.T) {
	stopped := wire.Exit{Reason: wire.ExitKilled, Why: wire.Reason{Code: wire.ReasonJobEnded}}
	stop := func(w *world) { w.d.Stop(stopped.Why) }
	hurry := func(w *world) {
		stop(w)
		w.d.DiscardStopped()
	}

	for name, c := range map[string]struct {
		act          func(*world) // called while task 1 runs
		at           time.Duration
		stalls       bool // no download ends after task 0
		wantReason   wire.ExitReason
		wantAttempts int
	}{
		"stopped":                 {act: stop, at: 90 * time.Second, wantReason: wire.ExitKilled, wantAttempts: 1},
		"discarded":               {act: hurry, at: 90 * time.Second, wantAttempts: 1},
		"by an earlier launcher":  {act: func(*world) {}, wantReason: wire.ExitProgram, wantAttempts: 2},
		"discarded in a download": {act: stop, at: 90 * time.Second, stalls: true, wantAttempts: 1},
	} {
		w := newWorld(t, sweep.Spec{Tasks: 2, Retries: 1})
		w.bulky = true
		w.took = func(*machine, uint32) time.Duration { return time.Minute }
		w.exit = func(_ *machine, task, attempt uint32) wire.Exit {
			if task == 1 && attempt == 1 {
				return stopped
			}
			return wire.Exit{Reason: wire.ExitProgram}
		}
		m := w.add("a", 1)
		w.after(c.at, func() { c.act(w) })
		if c.stalls {
			w.after(c.at, func() { w.stalls = m })
			w.after(3*time.Minute, func() { hurry(w) })
		}

		w.run(time.Hour)
		if !w.d.Ended() || !w.done[0].Exit.OK() {
			t.Errorf("%s: Ended() = %v with the results %+v, want an end with task 0 done", name, w.d.Ended(), w.done)
		}
		if got := w.done[1].Exit.Reason; got != c.wantReason || w.starts[1] != c.wantAttempts {
			t.Errorf("%s: task 1 has the reason %d after %d attempts, want %d after %d", name, got, w.starts[1], c.wantReason, c.wantAttempts)
		}
	}
}

// The sweep's exit status is that of the failed tasks if they agree, and 1 if they differ.
func TestStatus(t *testing.T) {
	for name, c := range map[string]struct {
		exits []wire.Exit
		want  int
		limit bool
	}{
		"none":   {[]wire.Exit{{Reason: wire.ExitProgram}}, 0, false},
		"agree":  {[]wire.Exit{fails, fails}, 3, false},
		"differ": {[]wire.Exit{fails, {Reason: wire.ExitProgram, Code: 4}}, 1, false},
		"signal": {[]wire.Exit{{Reason: wire.ExitProgram, Signal: 9}}, 137, false},
		"limit":  {[]wire.Exit{{Reason: wire.ExitLimit, Signal: 15}}, 0, true},
		"huge":   {[]wire.Exit{{Reason: wire.ExitProgram, Code: 1 << 16}}, 1 << 16, false},
	} {
		w := newWorld(t, sweep.Spec{Tasks: 10})
		w.exit = func(_ *machine, task, _ uint32) wire.Exit {
			if int(task) < len(c.exits) {
				return c.exits[task]
			}
			return wire.Exit{Reason: wire.ExitProgram}
		}
		w.add("a", 1)
		w.run(time.Hour)
		if got, limit := w.d.Status(); got != c.want || limit != c.limit {
			t.Errorf("%s: %d, %v, want %d, %v", name, got, limit, c.want, c.limit)
		}
	}
}

// A pilot can report results only for tasks that were assigned to it.
func TestClaimedResults(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 100})
	w.took = func(*machine, uint32) time.Duration { return 10 * time.Second }
	honest := w.add("a", 2)
	liar := w.add("b", 2)
	w.after(5*time.Second, func() {
		var forged []wire.TaskEnd
		for i := range uint32(2000) { // more than the sweep has
			if !slices.ContainsFunc(liar.waiting, func(e wire.TaskEnd) bool { return e.Index == i }) && len(forged) < wire.MaxEnded {
				forged = append(forged, wire.TaskEnd{Index: i + 2, Attempt: 1, Exit: fails})
			}
		}
		var fx sweep.Effects
		stranger := wire.NodeID{77}
		rep := &wire.TaskReport{Job: job, Term: 1, Life: 1, Bundles: []wire.Bundle{{Seq: 1, Ended: forged}}}
		w.d.Report(w.now, stranger, rep, &fx)
		if len(fx.Collects)+len(fx.Done)+len(fx.Sends) > 0 {
			t.Errorf("the report of an unknown node had effects: %+v", fx)
		}
		w.d.Report(w.now, liar.id, rep, &fx)
		for _, d := range fx.Done {
			for _, e := range d.Bundle.Ended {
				if slices.ContainsFunc(honest.waiting, func(x wire.TaskEnd) bool { return x.Index == e.Index }) {
					t.Errorf("task %d of another pilot was accepted as done", e.Index)
				}
			}
			w.done[d.Bundle.Ended[0].Index] = d.Bundle.Ended[0]
		}
		w.end(liar, 0)
	})
	w.run(time.Hour)
	if s := w.d.Summary(); s.Done != 100 || s.Failed > 4 {
		t.Errorf("%+v", s)
	}
}

// TestFaults runs sweeps under random faults. Messages are lost, duplicated and reordered. Pilots die,
// forget the job, or are disconnected for a while. Fetching results sometimes fails.
func TestFaults(t *testing.T) {
	for seed := range long.Amount[uint64](24, 60) {
		r := rand.New(rand.NewPCG(seed, 7))
		const tasks = 400
		w := newWorld(t, sweep.Spec{Tasks: tasks, Inputs: seed%3 == 0})
		w.rtt = time.Duration(1+r.IntN(300)) * time.Millisecond
		w.rand = r
		w.noise = seed%4 != 0
		w.took = func(*machine, uint32) time.Duration { return time.Duration(r.ExpFloat64() * float64(time.Second)) }
		w.fetch = func(*machine) string {
			if r.IntN(30) == 0 {
				return "fake fetch error"
			}
			return ""
		}
		for i := range 2 + r.IntN(6) {
			w.add(fmt.Sprint("host", i), 1+r.IntN(8))
		}
		for range r.IntN(8) {
			m := w.nodes[r.IntN(len(w.nodes))]
			w.after(time.Duration(r.IntN(60))*time.Second, func() {
				switch r.IntN(4) {
				case 0: // the pilot dies, and another one starts
					w.end(m, time.Duration(r.IntN(20))*time.Second)
					w.after(time.Duration(r.IntN(30))*time.Second, func() { w.add(m.host, m.slots) })
				case 1: // the pilot forgets the job, and gets new workers before the primary notices
					w.begin(m)
				case 3: // the pilot's wall time ends, and the hub gets the undelivered results
					w.leave(m, time.Duration(r.IntN(20))*time.Second)
					w.after(time.Duration(r.IntN(30))*time.Second, func() { w.add(m.host, m.slots) })
				case 2: // the pilot is disconnected, and the primary may consider it lost
					m.cut = true
					if r.IntN(2) == 0 {
						w.after(5*time.Second, func() { w.lose(m, wire.ReasonSilent) })
					}
					w.after(time.Duration(r.IntN(20))*time.Second, func() { m.cut = false })
				}
			})
		}
		w.run(time.Hour)
		w.complete(tasks)
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// A task whose results can never be fetched does not prevent the sweep from ending.
func TestUnfetchableTaskIsGivenUp(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 10})
	w.fetch = func(*machine) string { return "fake fetch error" }
	w.add("a", 2)
	w.run(time.Hour)
	if s := w.d.Summary(); s.GivenUp != 10 || s.Failed != 10 || !strings.Contains(w.done[1].Exit.Why.Detail, "fake fetch error") {
		t.Errorf("%+v, %+v", s, w.done[1])
	}
}

// A launcher that takes over after the last result has no task to run, and only ends the sweep.
func TestNothingLeftToRun(t *testing.T) {
	d, err := sweep.New(job, sweep.Spec{Tasks: 2, Run: []wire.Range{}}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if !d.Ended() || d.Wanted(10) != 0 {
		t.Errorf("ended: %t, workers wanted: %d", d.Ended(), d.Wanted(10))
	}
}

// A pilot that starts to leave while its worker is idle returns each task at once. It must not be offered more.
func TestLeavingPilotGetsNoTasks(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 4})
	leaving := w.add("a", 1)
	w.pilot(leaving, func(fx *sweep.Effects) { leaving.q.Drain(wire.Reason{Code: wire.ReasonSignal}, fx) })
	w.after(time.Minute, func() { w.add("b", 1) })

	w.run(time.Hour)
	w.complete(4)
	if w.orders > 50 {
		t.Errorf("the primary has sent %d messages for four tasks", w.orders)
	}
}
