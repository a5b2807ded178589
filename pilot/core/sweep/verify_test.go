package sweep_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// addAt starts a pilot that is the only one of its site.
func (w *world) addAt(site string, slots int) *machine {
	return w.start(&machine{site: site, host: site, slots: slots})
}

func verifying(tasks int, percent float64, secret byte) sweep.Spec {
	return sweep.Spec{Tasks: tasks, Verify: sweep.Verify{Percent: percent, Secret: [32]byte{secret}}}
}

// checked returns the tasks of a guest that have run again.
func (w *world) checked(guest string) (list []uint32) {
	for _, i := range w.checks {
		if slices.Contains(w.finished[guest], i) {
			list = append(list, i)
		}
	}
	return list
}

// Each guest gets its share of checks, rounded up, and no guest runs a check.
func TestVerifyChecksShareOfEachGuest(t *testing.T) {
	for _, percent := range []float64{0.1, 5, 30, 100} {
		w := newWorld(t, verifying(500, percent, 1))
		w.noise = true
		w.addAt("own", 2)
		w.addAt("guest-1", 8)
		w.addAt("guest-2", 1)
		gone := w.addAt("guest-3", 1)
		w.after(30*time.Second, func() { w.end(gone, time.Second) })
		w.run(time.Hour)
		w.complete(500)
		for _, guest := range []string{"guest-1", "guest-2", "guest-3"} {
			n, got := float64(len(w.finished[guest])), float64(len(w.checked(guest)))
			if share := n * percent / 100; n == 0 || got < share || got >= share+1 {
				t.Errorf("%v%%: %v of the %v tasks of %s were checked", percent, got, n, guest)
			}
		}
		for _, i := range w.checks {
			if !slices.Contains(w.finished["own"], i) {
				t.Errorf("%v%%: the check of task %d did not run at the user's site", percent, i)
			}
		}
	}
}

// Only the secret decides which tasks are checked, and no position among a guest's results is safe.
func TestVerifyChoiceIsUnpredictable(t *testing.T) {
	const tasks = 13 // two blocks and an incomplete one
	chosen := make([]int, tasks)
	for secret := range byte(100) {
		w := newWorld(t, verifying(tasks, 20, secret))
		w.took = func(*machine, uint32) time.Duration { return 10 * time.Millisecond }
		w.addAt("guest-1", 1)
		w.after(5*time.Second, func() { w.addAt("own", 1) })
		w.run(time.Hour)
		for _, i := range w.checks {
			chosen[i]++
		}
	}
	if slices.Min(chosen) < 8 || slices.Max(chosen) > 50 {
		t.Errorf("the tasks were checked %v times in 100 runs, want each about 20 times or a little more", chosen)
	}
}

// A guest cannot supply the result of a check, whichever attempt it claims, and the sweep does not end
// without the check.
func TestGuestCannotAnswerCheck(t *testing.T) {
	d, err := sweep.New(job, verifying(1, 5, 1), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	d.Takeover.Begin(0) // a new launcher accepts tasks that it has not assigned
	guest, now := wire.NodeID{1}, time.Hour
	var fx sweep.Effects
	d.Meet(now, sweep.Pilot{ID: guest, Site: "guest-1", Host: "host"})
	d.Slots(now, guest, 1, &fx)
	d.Tick(now, &fx)
	report := func(life uint64, term uint32, bundle uint64, attempt uint32) {
		ended := []wire.TaskEnd{{Attempt: attempt, Exit: wire.Exit{Reason: wire.ExitProgram}}}
		d.Report(now, guest, &wire.TaskReport{Job: job, Life: life, Term: term, Bundles: []wire.Bundle{{Seq: bundle, Ended: ended}}}, &fx)
	}
	report(1, 1, 1, 1)
	report(1, 1, 2, 1)
	term, _ := d.Takeover.Rejoin(now, guest, &wire.Rejoin{Life: 2, Held: []wire.HeldTasks{{Tasks: wire.Range{Count: 1}, Attempt: 2}}})
	report(2, term, 1, 2)
	d.Tick(2*now, &fx)
	if s := d.Summary(); len(fx.Done) != 1 || s.Waiting != 1 || d.Ended() || !d.Checks.OnlyChecksLeft() {
		t.Errorf("%d results were accepted, want 1 and a waiting check: %+v", len(fx.Done), s)
	}
	if got := d.Unused(2*now, false); !slices.Equal(got, []wire.NodeID{guest}) {
		t.Errorf("unused pilots are %v, want the guest, whose worker the check may need", got)
	}
}

// A failure that only the guest had does not fail the sweep.
func TestCheckReplacesFailure(t *testing.T) {
	w := newWorld(t, verifying(2, 100, 1))
	w.exit = func(m *machine, _, _ uint32) wire.Exit {
		if wire.IsGuest(m.host) {
			return fails
		}
		return wire.Exit{Reason: wire.ExitProgram}
	}
	w.addAt("guest-1", 1)
	w.after(time.Minute, func() { w.addAt("own", 1) })
	w.run(time.Hour)
	w.complete(2)
	if s := w.d.Summary(); s.Failed != 0 || len(w.checks) == 0 {
		t.Errorf("%d checks: %+v", len(w.checks), s)
	}
}

// A launcher that takes over a sweep runs the checks that the previous one still owed.
func TestVerifyAfterTakeOver(t *testing.T) {
	spec := verifying(10, 30, 1)
	spec.Run = []wire.Range{}
	spec.Verify.Earlier = map[string]sweep.GuestResults{
		"guest-1": {Checked: 1, Unchecked: []uint32{1, 2, 3}},
		"guest-2": {Unchecked: []uint32{7}},
		"guest-3": {Checked: 1, Unchecked: []uint32{9}},
	}
	w := newWorld(t, spec)
	w.addAt("own", 1)
	w.run(time.Hour)
	if len(w.checks) != 2 || w.checks[0] < 1 || w.checks[0] > 3 || w.checks[1] != 7 {
		t.Errorf("tasks %v were checked, want one of 1 to 3, and 7", w.checks)
	}
}

// Any number of guests may leave before a task's result is fetched. One guest cannot lose it forever.
func TestLossesAtGuests(t *testing.T) {
	for _, leaves := range []bool{true, false} {
		const guests = 20
		w := newWorld(t, sweep.Spec{Tasks: 1})
		w.addAt("guest-1", 1)
		w.fetch = func(m *machine) string {
			if len(w.nodes) == guests {
				return ""
			}
			if leaves {
				w.d.Slots(w.now, m.id, 0, new(sweep.Effects))
				w.end(m, 0)
				w.addAt(wire.GuestSite(len(w.nodes)+1), 1)
			}
			return "fake network error"
		}
		w.run(time.Hour)
		if s := w.d.Summary(); (s.Failed == 0) != leaves {
			t.Errorf("guests leave: %v, %d runs: %+v", leaves, w.runs, s)
		}
	}
}
