package sweep_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

const never = 1000 * time.Hour

var succeeds = wire.Exit{Reason: wire.ExitProgram}

// The guests come first and offer a slot for every task. The user's own pilot still finishes the sweep
// without a failure.
func TestHostileGuestCannotSpoilSweep(t *testing.T) {
	const tasks = 40
	for name, c := range map[string]struct {
		took   time.Duration
		exit   wire.Exit
		fetch  string
		stalls bool
	}{
		"never ends a task":   {took: never},
		"fails":               {exit: fails},
		"exceeds the limit":   {exit: wire.Exit{Reason: wire.ExitLimit}},
		"loses tasks":         {exit: wire.Exit{Reason: wire.ExitLost}},
		"hands tasks back":    {took: 50 * time.Second, exit: wire.Exit{Reason: wire.ExitDrained}},
		"has no results":      {exit: succeeds, fetch: "no such bundle"},
		"never sends results": {exit: succeeds, stalls: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, sweep.Spec{Tasks: tasks, MaxFails: 1, OwnSites: true})
			w.took = func(m *machine, _ uint32) time.Duration {
				if m.host == "own" {
					return time.Second
				}
				return c.took + time.Millisecond
			}
			w.exit = func(m *machine, _, _ uint32) wire.Exit {
				if m.host == "own" {
					return succeeds
				}
				return c.exit
			}
			w.fetch = func(m *machine) string {
				if m.host == "own" {
					return ""
				}
				return c.fetch
			}
			guest := w.addAt("guest-1", tasks)
			if c.stalls {
				w.stalls = guest
			} else {
				w.addAt("guest-2", tasks)
			}
			w.after(10*time.Second, func() { w.addAt("own", 1) })
			w.run(10 * time.Minute)
			w.complete(tasks)
			if s := w.d.Summary(); s.Failed > 0 || len(w.finished["own"]) != tasks {
				t.Errorf("the user's pilot finished %d tasks: %+v", len(w.finished["own"]), s)
			}
		})
	}
}

// A guest that is slower than a backup gets no more tasks. One that is faster loses nothing, and keeps its
// worker meanwhile.
func TestGuestRacesBackup(t *testing.T) {
	for winner, guestTook := range map[string]time.Duration{"guest-1": 10 * time.Minute, "own": time.Hour} {
		w := newWorld(t, sweep.Spec{Tasks: 1, OwnSites: true})
		w.took = func(m *machine, _ uint32) time.Duration {
			if m.host == "own" {
				return 20 * time.Minute
			}
			return guestTook
		}
		guest := w.addAt("guest-1", 1)
		w.addAt("own", 1)
		for _, at := range []time.Duration{2 * time.Minute, 3 * time.Minute} {
			w.after(at, func() {
				if slices.Contains(w.d.Unused(w.now, false), guest.id) {
					t.Error("the guest's worker is released while it runs the task")
				}
			})
		}
		w.run(30 * time.Minute)
		w.complete(1)
		if dismissed := slices.Contains(w.bad, "guest-1"); len(w.finished[winner]) != 1 || w.runs != 2 || dismissed != (winner == "own") {
			t.Errorf("want %s to win the race of 2 runs; got %d runs, the results %v, and the broken hosts %q", winner, w.runs, w.finished, w.bad)
		}
	}
}

// If only guests can run a sweep, their failures count, also for the tasks that were reserved before.
func TestGuestFailsWithoutOwnSites(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 10, OwnSites: true})
	w.exit = func(_ *machine, task, _ uint32) wire.Exit {
		if task == 3 {
			return fails
		}
		return succeeds
	}
	w.addAt("guest-1", 2)
	w.after(time.Minute, func() { w.d.Guests.SetOwnSites(false) })
	w.run(time.Hour)
	w.complete(10)
	if s := w.d.Summary(); s.Failed != 1 || w.runs != 11 {
		t.Errorf("%d tasks failed in %d runs, want 1 in 11", s.Failed, w.runs)
	}
}

// After a takeover, a guest can neither take tasks that it names nor keep other pilots waiting.
func TestGuestCannotClaimTasksByRejoining(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 10})
	w.d.Takeover.Begin(0)
	now := mono.At(10 * time.Minute)
	w.d.Tick(now, new(sweep.Effects))
	guest := wire.NodeID{1}
	w.d.Meet(now, sweep.Pilot{ID: guest, Site: "guest-1", Host: "pc"})
	held := []wire.HeldTasks{{Tasks: wire.Range{Count: 5}, Attempt: 1}}
	term, _ := w.d.Takeover.Rejoin(now, guest, &wire.Rejoin{Life: 1, Last: 1, Held: held})
	result := wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Index: 7, Attempt: 1, Exit: succeeds}}}
	w.d.Report(now, guest, &wire.TaskReport{Life: 1, Term: term, Bundles: []wire.Bundle{result}}, new(sweep.Effects))
	if s := w.d.Summary(); s.Waiting != 10 || w.d.Takeover.InRollCall() {
		t.Errorf("got %+v and a roll call: %v; want all tasks to wait", s, w.d.Takeover.InRollCall())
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
