package sweep_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	corejob "github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// submit starts a pilot of a cluster, which stops its workers after the given time.
func (w *world) submit(host string, slots int, walltime time.Duration) *machine {
	return w.start(&machine{site: "cluster", host: host, slots: slots, span: corejob.Span{Start: w.now, End: w.now.Add(walltime)}})
}

// resubmit replaces each pilot that ends, on the same host and after a wait in the queue.
func (w *world) resubmit(wait func() time.Duration) {
	w.gone = func(m *machine) {
		w.after(wait(), func() { w.submit(m.host, m.slots, m.span.End.Sub(m.span.Start)) })
	}
}

func aMinute() time.Duration { return time.Minute }

// A delayed verdict postpones only the end of a sweep, and the start of no task.
func TestDelayedVerdicts(t *testing.T) {
	for _, spec := range []sweep.Spec{{Tasks: 4}, {Tasks: 40}, {Tasks: 400, Inputs: true}} {
		for _, took := range []time.Duration{100 * time.Millisecond, time.Second, time.Minute} {
			w := newWorld(t, spec)
			w.verdictDelay = 500 * time.Millisecond
			w.took = func(*machine, uint32) time.Duration { return took }
			w.submit("a", 2, 24*time.Hour)
			w.run(time.Duration(spec.Tasks/2)*took + w.verdictDelay*3/2)
			w.complete(spec.Tasks)
		}
	}
}

func TestTaskKillsPilots(t *testing.T) {
	for _, c := range []struct {
		slots, deaths int
		took          time.Duration
		killers       []uint32
	}{
		{1, 3, time.Minute, []uint32{3}},
		{8, 3, time.Minute, []uint32{0, 1, 299}},
		{64, 4, time.Minute, []uint32{100}},
		{4, 5, 10 * time.Millisecond, []uint32{200}},
	} {
		w := newWorld(t, sweep.Spec{Tasks: 300})
		w.kills = func(task uint32) bool { return slices.Contains(c.killers, task) }
		w.took = func(_ *machine, task uint32) time.Duration {
			if w.kills(task) {
				return c.took / 2
			}
			return c.took
		}
		w.resubmit(aMinute)
		w.submit("a", c.slots, 24*time.Hour)
		w.run(24 * time.Hour)
		w.want(len(c.killers), math.MaxInt)
		for _, task := range c.killers {
			if why := w.done[task].Exit.Why; why.Code != wire.ReasonKillsPilots || w.starts[task] > c.deaths {
				t.Errorf("%d slots: task %d ended with %q after %d starts", c.slots, task, why, w.starts[task])
			}
		}
	}
}

// No task is blamed at a site where pilots die often, whatever they run.
func TestPilotsDieByChance(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newWorld(t, sweep.Spec{Tasks: 3000})
	w.kills = func(uint32) bool { return r.IntN(10) == 0 }
	w.resubmit(func() time.Duration { return time.Second })
	for host := range 4 {
		w.submit(fmt.Sprint(host), 1, 24*time.Hour)
	}
	w.run(24 * time.Hour)
	w.want(0, math.MaxInt)
}

// No task is blamed for a host that kills its pilots.
func TestHostKillsPilots(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 100})
	w.took = func(*machine, uint32) time.Duration { return 30 * time.Minute }
	crash := func() {
		m := w.submit("bad", 1, 24*time.Hour)
		w.after(time.Minute, func() { w.end(m, 5*time.Second) })
	}
	w.gone = func(*machine) { w.after(time.Minute, crash) }
	crash()
	for host := range 4 {
		w.submit(fmt.Sprint(host), 1, 24*time.Hour)
	}
	w.run(14 * time.Hour)
	w.want(0, math.MaxInt)
	if w.orders > 5000 {
		t.Errorf("%d messages: tasks are recalled for probes that cannot use them", w.orders)
	}
}

// The first three pilots die, each on a new host, before any task has ended.
func TestTaskOutlivesBrokenSite(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 1})
	w.took = func(*machine, uint32) time.Duration { return time.Hour }
	for i := range time.Duration(3) {
		w.after(i*2*time.Minute, func() {
			m := w.add(fmt.Sprint(i), 1)
			w.after(time.Minute, func() { w.end(m, 5*time.Second) })
		})
	}
	w.after(10*time.Minute, func() { w.add("good", 1) })
	w.run(2 * time.Hour)
	w.want(0, 4)
}

// A task that continues from its checkpoints may meet any number of deaths.
func TestCheckpointedTaskSurvivesDeaths(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 1, Checkpoints: true})
	w.took = func(*machine, uint32) time.Duration { return 20*time.Hour - w.spent[0] }
	w.gone = func(*machine) {
		m := w.add("a", 1)
		w.after(2*time.Hour, func() { w.end(m, time.Minute) })
	}
	w.gone(nil)
	w.run(24 * time.Hour)
	w.want(0, 11)
}

// Pilots that need long to join still try a task, instead of being replaced for ever.
func TestSlowPilotMayTry(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 4, Walltime: 50 * time.Minute})
	w.gone = func(*machine) {
		w.after(14*time.Minute, func() {
			w.start(&machine{host: "a", slots: 4, span: corejob.Span{Start: w.now.Add(-13 * time.Minute), End: w.now.Add(47 * time.Minute)}})
		})
	}
	w.gone(nil)
	w.run(time.Hour)
}

// A pilot that gets a signal was killed by its task only if the scheduler says so.
func TestSchedulerExplainsLoss(t *testing.T) {
	for _, cause := range []wire.ReasonCode{wire.ReasonPilotMemory, wire.ReasonKillsPilots} {
		w := newWorld(t, sweep.Spec{Tasks: 1})
		w.took = func(*machine, uint32) time.Duration { return time.Hour }
		for i := range time.Duration(5) {
			w.after(i*time.Minute, func() {
				m := w.submit("a", 1, 2*time.Hour)
				w.after(10*time.Second, func() { w.stop(m, wire.ReasonSignal) })
				w.after(30*time.Second, func() {
					w.primary(func(fx *sweep.Effects) { w.d.Deaths.Explain(w.now, m.id, wire.Reason{Code: cause}, fx) })
				})
			})
		}
		w.after(10*time.Minute, func() { w.submit("a", 1, 2*time.Hour) })
		w.run(2 * time.Hour)
		if got := w.done[0].Exit; got.OK() != (cause == wire.ReasonKillsPilots) || (!got.OK() && got.Why.Code != cause) {
			t.Errorf("the scheduler reports %q, and the task ends with %+v", cause, got)
		}
	}
}

// Three-hour tasks are not started in the last hour of four-hour pilots.
func TestPilotStartsOnlyTasksThatFit(t *testing.T) {
	for _, walltime := range []time.Duration{0, 190 * time.Minute, 4 * time.Hour} {
		w := newWorld(t, sweep.Spec{Tasks: 12, Walltime: walltime})
		w.took = func(*machine, uint32) time.Duration { return 3 * time.Hour }
		w.resubmit(aMinute)
		w.submit("a", 4, 4*time.Hour)
		w.run(9*time.Hour + 10*time.Minute)
		w.want(0, 12)
	}
}

func TestCheckpointedTasksUseAllTime(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 2, Walltime: 10 * time.Hour, Checkpoints: true})
	w.saves = true
	w.took = func(_ *machine, task uint32) time.Duration {
		return []time.Duration{time.Hour / 2, 6 * time.Hour}[task] - w.spent[task]
	}
	w.resubmit(aMinute)
	w.submit("a", 1, time.Hour)
	w.run(6*time.Hour + 40*time.Minute)
	w.want(0, 8)
}

func TestTaskOutlastsPilots(t *testing.T) {
	for name, c := range map[string]struct {
		long        uint32
		checkpoints bool // which the task does not write
		workstation bool
		starts      int
	}{
		"first":            {starts: 2},
		"later":            {long: 30, starts: 3},
		"never saves":      {checkpoints: true, starts: 2},
		"with workstation": {workstation: true, starts: 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, sweep.Spec{Tasks: 100, Checkpoints: c.checkpoints})
			w.took = func(_ *machine, task uint32) time.Duration {
				if task == c.long {
					return 5 * time.Hour
				}
				return 7 * time.Minute
			}
			w.resubmit(aMinute)
			w.submit("a", 4, 2*time.Hour)
			if c.workstation {
				w.addAt("lab", 1)
			}
			w.run(12 * time.Hour)
			e := w.done[c.long].Exit
			if len(w.done) != 100 || e.OK() != c.workstation || w.starts[c.long] != c.starts {
				t.Errorf("%d results; the long task ends with %+v after %d starts", len(w.done), e, w.starts[c.long])
			}
			if !c.workstation && e.Why.Code != wire.ReasonOutlastsPilots {
				t.Errorf("the reason is %q", e.Why)
			}
		})
	}
}

// TestUnhealthyCluster runs sweeps in which a tenth of the hosts break at random times, one task in fifty always
// fails, one task kills its pilots, and all pilots have a time limit.
func TestUnhealthyCluster(t *testing.T) {
	seeds := long.Amount[uint64](10, 1000)
	var sum, worst float64
	for seed := range seeds {
		waste := runUnhealthy(t, seed)
		sum = sum + waste
		worst = max(worst, waste)
		if waste >= 0.05 {
			t.Errorf("seed %d: %.1f %% of the core time was thrown away, want under 5 %%", seed, 100*waste)
		}
	}
	t.Logf("%d seeds: %.2f %% of the core time was thrown away on average, and at most %.2f %%", seeds, 100*sum/float64(seeds), 100*worst)
}

// runUnhealthy runs one seed of [TestUnhealthyCluster]. It returns the share of the good tasks' core time that went
// to attempts without a result.
func runUnhealthy(t *testing.T, seed uint64) (waste float64) {
	r := rand.New(rand.NewPCG(seed, 53))
	hosts := 10 * (1 + r.IntN(2))
	slots := 1 << r.IntN(4)
	tasks := hosts * slots * (15 + r.IntN(15))
	median := time.Duration(1+r.IntN(5)) * time.Minute
	walltime := median * time.Duration(8+r.IntN(12))

	took := make([]time.Duration, tasks)
	for i := range took {
		took[i] = min(time.Duration(float64(median)*math.Exp(0.4*r.NormFloat64())), 4*median)
	}
	order := r.Perm(tasks)
	killer := uint32(order[0])
	bad := make(map[uint32]bool)
	for _, i := range order[1 : 1+tasks/50] {
		bad[uint32(i)] = true
		took[i] /= time.Duration(1 + 99*r.IntN(2)) // some fail at once
	}
	breaksAt := make(map[string]mono.Instant)
	for _, h := range r.Perm(hosts)[:hosts/10] {
		breaksAt[fmt.Sprint(h)] = mono.At(time.Duration(r.Float64() * 1.5 * float64(median) * float64(tasks) / float64(hosts*slots)))
	}

	w := newWorld(t, sweep.Spec{Tasks: tasks, Retries: int(seed % 2)})
	broken := func(m *machine) bool {
		at, ok := breaksAt[m.host]
		return ok && w.now >= at
	}
	w.rtt = 50 * time.Millisecond
	w.kills = func(task uint32) bool { return task == killer }
	w.took = func(m *machine, task uint32) time.Duration {
		if broken(m) {
			return 100 * time.Millisecond
		}
		return took[task]
	}
	w.exit = func(m *machine, task, _ uint32) wire.Exit {
		if broken(m) || bad[task] {
			return fails
		}
		return succeeds
	}
	wait := func() time.Duration { return time.Duration(r.Int64N(int64(median))) }
	w.resubmit(wait)
	for h := range hosts {
		w.after(wait(), func() { w.submit(fmt.Sprint(h), slots, walltime) })
	}
	w.run(100 * time.Hour)

	var spent, useful time.Duration
	for i := range uint32(tasks) {
		e, ended := w.done[i]
		good := !bad[i] && i != killer
		if !ended || e.Exit.OK() != good || (e.Exit.Why.Code == wire.ReasonKillsPilots) != (i == killer) {
			t.Errorf("seed %d: task %d (good: %v) ended: %v, with %+v", seed, i, good, ended, e)
		}
		if good {
			spent = spent + w.spent[i]
			useful = useful + took[i]
		}
	}
	for _, host := range w.bad {
		if _, ok := breaksAt[host]; !ok {
			t.Errorf("seed %d: the healthy host %s was excluded", seed, host)
		}
	}
	return float64(spent-useful) / float64(spent)
}
