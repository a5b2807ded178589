package sweep_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// failWhen makes the tasks for which bad returns true fail at once. The others take w.usual, or ten seconds.
func (w *world) failWhen(bad func(m *machine, task uint32) bool) {
	w.took = func(m *machine, task uint32) time.Duration {
		if bad(m, task) {
			return 10 * time.Millisecond
		}
		return cmp.Or(w.usual, 10*time.Second)
	}
	w.exit = func(m *machine, task, _ uint32) wire.Exit {
		if bad(m, task) {
			return fails
		}
		return succeeds
	}
}

// want checks how many tasks have failed, and that there were at most the given number of attempts.
func (w *world) want(failed, runs int) {
	w.t.Helper()
	if s := w.d.Summary(); s.Failed != failed || s.Done+s.GivenUp != s.Tasks || w.runs > runs {
		w.t.Errorf("%+v in %d attempts, want %d failed in at most %d; repeated: %q", s, w.runs, failed, runs, w.again)
	}
}

func TestBrokenHost(t *testing.T) {
	for name, c := range map[string]struct {
		spec        sweep.Spec
		from, until mono.Instant
	}{
		"from the start":    {until: mono.At(never)},
		"later":             {from: mono.At(time.Minute), until: mono.At(never)},
		"with retries":      {spec: sweep.Spec{Retries: 3}, from: mono.At(time.Minute), until: mono.At(never)},
		"with MaxFails":     {spec: sweep.Spec{MaxFails: 3}, until: mono.At(never)},
		"for a while":       {from: mono.At(time.Minute), until: mono.At(2 * time.Minute)},
		"for its last task": {from: mono.At(295 * time.Second), until: mono.At(never)},
	} {
		t.Run(name, func(t *testing.T) {
			c.spec.Tasks = 300
			w := newWorld(t, c.spec)
			w.failWhen(func(m *machine, _ uint32) bool { return m.host == "bad" && w.now >= c.from && w.now < c.until })
			w.add("bad", 2)
			w.add("good", 8)
			w.run(time.Hour)
			w.want(0, 380)
			if recovered := slices.Contains(w.notices, wire.ReasonHostRecovered); recovered != (c.until < mono.At(never)) || len(w.bad) > 0 {
				t.Errorf("notices %q, excluded hosts %q", w.notices, w.bad)
			}
		})
	}
}

// The hosts of a cluster that loses its file server must not vouch for each other.
func TestWholeSiteBreaks(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 600, Retries: 1})
	w.failWhen(func(m *machine, _ uint32) bool { return m.host != "lab" && w.now > mono.At(25*time.Second) })
	for _, host := range []string{"a", "b", "c", "d", "e", "lab"} {
		w.add(host, 4)
	}
	w.run(time.Hour)
	w.want(0, 2000)
}

func TestRetryMovesToAnotherHost(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 100, Retries: 1})
	w.failWhen(func(m *machine, task uint32) bool { return m.host == "a" && task%10 == 0 })
	w.add("a", 8)
	w.add("b", 2)
	w.run(time.Hour)
	w.want(0, 110)
}

// A retry prefers another host, but does not wait long for a busy one while its own host has an idle slot.
func TestRetryTakesIdleSlot(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 6, Retries: 1})
	w.took = func(m *machine, _ uint32) time.Duration {
		if m.host == "b" {
			return 10 * time.Hour
		}
		return 10 * time.Minute
	}
	attemptsOnA := 0
	w.exit = func(m *machine, _, _ uint32) wire.Exit {
		if m.host == "a" {
			attemptsOnA++
		}
		if m.host == "a" && attemptsOnA == 2 {
			return wire.Exit{Reason: wire.ExitProgram, Code: 1}
		}
		return succeeds
	}

	w.add("a", 1)
	w.add("b", 1)
	w.run(24 * time.Hour)
	w.want(0, 7)
	if w.now > mono.At(11*time.Hour) {
		t.Errorf("the sweep took %v, want 10h", w.now)
	}
}

// The guard of a long task is killed once. The task starts again in the idle slot, and does not wait for the other host.
func TestVanishedTaskTakesIdleSlot(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 2})
	vanished := false
	w.took = func(m *machine, _ uint32) time.Duration {
		if m.host == "a" && !vanished {
			return time.Minute
		}
		return 20 * time.Minute
	}
	w.exit = func(m *machine, _, _ uint32) wire.Exit {
		if m.host == "a" && !vanished {
			vanished = true
			return wire.Exit{Reason: wire.ExitLost}
		}
		return succeeds
	}

	w.add("a", 1)
	w.add("b", 1)
	w.run(time.Hour)
	w.want(0, 3)
	if w.now > mono.At(22*time.Minute) {
		t.Errorf("the sweep took %v, want about 21m", w.now)
	}
}

// Failures of the tasks themselves cost few extra attempts, and no host.
func TestTasksAtFault(t *testing.T) {
	for name, c := range map[string]struct {
		bad          func(task uint32) bool
		failed, runs int
	}{
		"one":         {func(task uint32) bool { return task == 7 }, 1, 900},
		"first third": {func(task uint32) bool { return task < 300 }, 300, 930},
		"last third":  {func(task uint32) bool { return task >= 600 }, 300, 930},
		"most":        {func(task uint32) bool { return task%7 != 0 }, 771, 950},
	} {
		for _, hosts := range [][]string{{"a"}, {"a", "b", "c"}} {
			t.Run(name, func(t *testing.T) {
				w := newWorld(t, sweep.Spec{Tasks: 900})
				w.failWhen(func(_ *machine, task uint32) bool { return c.bad(task) })
				for _, host := range hosts {
					w.add(host, 4)
				}
				w.run(time.Hour)
				if len(hosts) == 1 {
					w.want(c.failed, 900)
				}
				w.want(c.failed, c.runs)
				if ideal := time.Duration(900-c.failed) * 10 * time.Second / time.Duration(4*len(hosts)); w.now > mono.At(ideal*11/10+30*time.Second) {
					t.Errorf("the sweep took %v, want about %v", w.now, ideal)
				}
			})
		}
	}
}

func TestAllTasksFail(t *testing.T) {
	for name, c := range map[string]struct {
		spec  sweep.Spec
		hosts []string
		stops wire.ReasonCode
		runs  int
	}{
		"one host":        {sweep.Spec{}, []string{"a"}, wire.ReasonAllHostsFailed, 32},
		"three hosts":     {sweep.Spec{}, []string{"a", "b", "c"}, wire.ReasonAllHostsFailed, 50},
		"retries":         {sweep.Spec{Retries: 2}, []string{"a", "b"}, wire.ReasonAllHostsFailed, 120},
		"no host arrives": {sweep.Spec{Expected: time.Minute}, []string{"a"}, wire.ReasonAllHostsFailed, 32},
		"low MaxFails":    {sweep.Spec{MaxFails: 3, Expected: time.Hour}, []string{"a"}, wire.ReasonMaxFails, 6},
		"high MaxFails":   {sweep.Spec{MaxFails: 2000}, []string{"a"}, "", 1000},
	} {
		t.Run(name, func(t *testing.T) {
			c.spec.Tasks = 1000
			w := newWorld(t, c.spec)
			w.failWhen(func(*machine, uint32) bool { return true })
			for _, host := range c.hosts {
				w.add(host, 2)
			}
			w.run(2 * time.Minute)
			if s := w.d.Summary(); w.d.Stopped().Code != c.stops || w.runs > c.runs || s.Failed == 0 {
				t.Errorf("stopped by %q after %d attempts: %+v", w.d.Stopped(), w.runs, s)
			}
		})
	}
}

// The sweep waits for a healthy host, also if the broken one has already ended all tasks.
func TestBrokenHostComesFirst(t *testing.T) {
	for _, c := range []struct{ tasks, healthy int }{{1, 0}, {4, 0}, {1000, 0}, {40, 2}} {
		w := newWorld(t, sweep.Spec{Tasks: c.tasks, Expected: 2 * time.Minute})
		w.failWhen(func(m *machine, task uint32) bool { return m.host == "bad" && int(task) >= c.healthy })
		w.add("bad", 2)
		w.after(time.Minute, func() { w.add("good", 8) })
		w.run(time.Hour)
		w.want(0, c.tasks+60)
		if !slices.Contains(w.notices, wire.ReasonAwaitingHosts) {
			t.Errorf("%d tasks: the wait was not announced", c.tasks)
		}
	}
}

// A pilot on a broken host does not hold its allocation until the sweep ends.
func TestBrokenPilotIsReleased(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 200})
	w.failWhen(func(m *machine, _ uint32) bool { return m.host == "bad" })
	bad := w.submit("bad", 2, 10*time.Hour)
	w.add("good", 1)
	w.run(time.Hour)
	w.want(0, 220)
	if bad.q != nil {
		t.Error("the pilot is still there")
	}
}

// Healthy hosts remain the reference while their pilots are ending, or wait in the queue.
func TestHostBreaksBetweenPilots(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 100})
	w.usual = 3 * time.Hour
	w.failWhen(func(m *machine, _ uint32) bool { return m.host == "bad" })
	w.resubmit(aMinute)
	w.submit("a", 8, 4*time.Hour)
	w.after(5*time.Hour, func() { w.submit("bad", 4, 4*time.Hour) })
	w.run(100 * time.Hour)
	w.want(0, 1500)
	if len(w.bad) > 10 {
		t.Errorf("%d pilots were submitted for the broken node", len(w.bad))
	}

	w = newWorld(t, sweep.Spec{Tasks: 1000, Expected: 30 * time.Minute})
	w.usual = time.Minute
	w.failWhen(func(m *machine, _ uint32) bool { return m.host == "lab" && w.now > mono.At(62*time.Minute) })
	w.resubmit(func() time.Duration { return 10 * time.Minute })
	w.submit("a", 4, time.Hour)
	w.add("lab", 4)
	w.run(10 * time.Hour)
	w.want(0, 2000)
}

// A large host that was broken for a quarter of an hour is used again, whether or not it is a batch node.
func TestHealedHostIsUsedAgain(t *testing.T) {
	for _, walltime := range []time.Duration{0, 4 * time.Hour} {
		w := newWorld(t, sweep.Spec{Tasks: 3000})
		w.usual = time.Minute
		w.failWhen(func(m *machine, _ uint32) bool {
			return m.host == "large" && w.now > mono.At(45*time.Minute) && w.now < mono.At(62*time.Minute)
		})
		w.resubmit(func() time.Duration { return 5 * time.Minute })
		w.submit("small", 2, time.Hour)
		if walltime == 0 {
			w.add("large", 32)
		} else {
			w.submit("large", 32, walltime)
		}
		w.run(2*time.Hour + 10*time.Minute)
		w.want(0, 6000)
	}
}

// The retries of a large host do not all wait for a small one.
func TestRetriesDoNotQueueAtSmallHost(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 640, Retries: 5})
	w.took = func(*machine, uint32) time.Duration { return 10 * time.Minute }
	w.exit = func(*machine, uint32, uint32) wire.Exit {
		if w.rand.IntN(10) == 0 {
			return fails
		}
		return succeeds
	}
	w.add("large", 64)
	w.add("laptop", 1)
	w.run(3 * time.Hour)
	w.want(0, 750)
}

// Tasks that have not started do not wait behind tasks that hang.
func TestTasksLeaveHangingHost(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 600})
	started := 0
	w.took = func(m *machine, _ uint32) time.Duration {
		if m.host == "slow" {
			if started++; started > 30 {
				return time.Hour
			}
		}
		return 100 * time.Millisecond
	}
	w.add("slow", 8)
	w.add("lab", 8)
	w.after(15*time.Second, func() {
		if len(w.done) != 592 {
			t.Errorf("%d tasks are done, want all but the 8 that hang", len(w.done))
		}
	})
	w.run(2 * time.Hour)
}
