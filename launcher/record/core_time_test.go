package record_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A story builds the tally of a run from events at whole seconds.
type story struct{ record.Tally }

func second(n int) time.Time { return time.Date(2026, 1, 1, 0, 0, n, 0, time.UTC) }

func (s *story) at(n int, events ...record.EventData) {
	for _, data := range events {
		s.Add(record.Event{Time: second(n), Data: data})
	}
}

func workerOfSweep(rank int, state record.WorkerState) record.WorkerChanged {
	return record.WorkerChanged{Rank: rank, Attempt: 1, Site: "lab", Node: "n", Host: "h", State: state}
}

func tasksOfSweep(list ...record.TaskEnded) record.TasksEnded {
	return record.TasksEnded{Site: "lab", Host: "h", Tasks: list}
}

// startSweep begins a run with one pilot that has two slots of two cores, and a worker in each.
func startSweep(sweep record.SweepStarted) *story {
	s := new(story)
	s.at(0,
		record.RunStarted{Sweep: &sweep, Sites: []string{"lab"}},
		record.SiteChanged{Site: "lab", State: record.SiteQueued, Queued: 1},
		record.PilotChanged{Site: "lab", Node: "n", Role: wire.RolePilot, State: record.PilotUp, Slots: 2, Cores: 4},
		workerOfSweep(0, record.WorkerRunning), workerOfSweep(1, record.WorkerRunning))
	return s
}

func wantCoreTime(t *testing.T, what string, got, want record.CoreTime) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func TestCoreTimeOfRun(t *testing.T) {
	s := startSweep(record.SweepStarted{Tasks: 5})
	live := s.StatusAt(second(5))
	live.SetRunning([]record.RunningTask{{Site: "lab", Started: second(1)}}, second(5))
	wantCoreTime(t, "before a task has ended", live.CoreTime, record.CoreTime{Allocated: 20, Running: 8})

	s.at(10, tasksOfSweep(record.TaskEnded{Seconds: 10}, record.TaskEnded{Seconds: 3, Exit: 1}),
		record.TasksRequeued{Site: "lab", Attempts: []record.TaskEnded{{Seconds: 2, Exit: 1}}})
	s.at(14, workerOfSweep(1, record.WorkerLost))
	s.at(15, tasksOfSweep(record.TaskEnded{Seconds: 5, Exit: 143, Code: wire.ReasonJobEnded}))
	s.at(20, record.SiteChanged{Site: "lab", State: record.SiteClean})
	s.at(30, record.RunEnded{Outcome: record.OutcomeInterrupted})
	wantCoreTime(t, "at the end", s.StatusAt(second(59)).CoreTime, record.CoreTime{Allocated: 80, Results: 20, Failed: 2 * (3 + 2 + 4 + 5)})
}

func TestCollectingAddsNoCoreTime(t *testing.T) {
	sweep := record.SweepStarted{Tasks: 5}
	s := startSweep(sweep)
	s.at(10, tasksOfSweep(record.TaskEnded{Seconds: 10})) // then the launcher is killed

	s.at(40000, record.RunStarted{Sweep: &sweep, Sites: []string{"lab"}, Resumed: true, Collects: true})
	s.at(40005, record.SiteChanged{Site: "lab", State: record.SiteClean}, record.RunEnded{Outcome: record.OutcomeSites})
	want := record.SiteCores{Allocated: 40, Used: 40}
	if got := s.CoresBySite(time.Time{})["lab"]; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// The pilots of a run that is taken over have continued without a launcher.
func TestTakingOverKeepsCoreTime(t *testing.T) {
	sweep := record.SweepStarted{Tasks: 5}
	s := startSweep(sweep)
	s.at(10, tasksOfSweep(record.TaskEnded{Seconds: 10})) // then the launcher is killed

	s.at(100, record.RunStarted{Sweep: &sweep, Sites: []string{"lab"}, Resumed: true})
	s.at(105, record.SiteChanged{Site: "lab", State: record.SiteClean}, record.RunEnded{Outcome: record.OutcomeSites})
	if got := s.CoresBySite(time.Time{})["lab"].Allocated; got < 4*100 {
		t.Errorf("%v core seconds were allocated, want at least 400", got)
	}
}

func TestKilledTasksAreWasted(t *testing.T) {
	stop := func(count int, late ...record.TaskEnded) record.CoreTime {
		s := startSweep(record.SweepStarted{Tasks: count})
		s.at(4, tasksOfSweep(record.TaskEnded{Seconds: 4}))
		s.at(10, workerOfSweep(0, record.WorkerStopped), workerOfSweep(1, record.WorkerStopped), tasksOfSweep(late...))
		s.at(10, record.RunEnded{Outcome: record.OutcomeInterrupted})
		return s.Status().CoreTime
	}
	wantCoreTime(t, "with two busy workers", stop(9), record.CoreTime{Allocated: 40, Results: 8, Failed: 24})
	wantCoreTime(t, "with one idle worker", stop(2), record.CoreTime{Allocated: 40, Results: 8, Failed: 12})

	stopped := record.TaskEnded{Seconds: 5, Exit: 143, Code: wire.ReasonJobEnded}
	wantCoreTime(t, "if the tasks are reported", stop(9, stopped, stopped), record.CoreTime{Allocated: 40, Results: 8, Failed: 20})
}

func TestFreeCoresOfHostAreNotAllocated(t *testing.T) {
	var s story
	worker := workerOfSweep(0, record.WorkerRunning)
	s.at(0, record.RunStarted{Workers: 1}, record.PilotChanged{Site: "lab", Node: "n", Role: wire.RolePilot, State: record.PilotUp, Slots: 64}, worker)
	wantCoreTime(t, "while the worker runs", s.StatusAt(second(5)).CoreTime, record.CoreTime{Allocated: 5, Running: 5})

	worker.State = record.WorkerDone
	worker.Seconds = 8
	s.at(50, worker)
	wantCoreTime(t, "after a sleep", s.Status().CoreTime, record.CoreTime{Allocated: 8, Results: 8})
}

func TestCoreTimeOfSweep(t *testing.T) {
	run := func(name, out string, sweep record.SweepStarted, seconds ...float64) record.RunInfo {
		s := startSweep(sweep)
		for _, each := range seconds {
			s.at(25, tasksOfSweep(record.TaskEnded{Seconds: each}))
		}
		if err := os.MkdirAll(filepath.Join(out, record.RecordsDir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		return record.RunInfo{Header: record.Header{Run: name, Out: out, First: &record.FirstRun{Run: "first"}}, Status: s.Status()}
	}
	out := t.TempDir()
	first := run("first", out, record.SweepStarted{}, 1, 9)
	keepsOne := record.SweepStarted{EarlierRun: "first", Done: 1, Kept: map[string]record.TaskTotal{"first": {Tasks: 1, Seconds: 1}}}
	rerun := run("rerun", out, keepsOne, 5)

	copied := t.TempDir()
	run("first", copied, record.SweepStarted{})
	inCopy := run("incopy22", copied, keepsOne, 5)

	deleted := func(r record.RunInfo) record.RunInfo {
		r.Out = filepath.Join(out, "deleted")
		r.Ended = true
		return r
	}

	for name, tt := range map[string]struct {
		runs []record.RunInfo
		want record.CoreTime
	}{
		"a result was replaced":    {[]record.RunInfo{first, rerun}, record.CoreTime{Allocated: 200, Results: 12, Replaced: 18}},
		"continued in a copy":      {[]record.RunInfo{first, rerun, inCopy}, record.CoreTime{Allocated: 200, Results: 12, Replaced: 18}},
		"the first run is missing": {[]record.RunInfo{rerun}, record.CoreTime{Allocated: 100, Results: 10, Partial: true}},
		"a run has no events":      {[]record.RunInfo{{Header: first.Header}}, record.CoreTime{Partial: true}},
		"the original of a copy was deleted": {
			[]record.RunInfo{deleted(first), deleted(rerun), inCopy},
			record.CoreTime{Allocated: 200, Results: 12, Replaced: 18},
		},
		"only the report of the first run is left": {
			[]record.RunInfo{run("first", out, record.SweepStarted{Done: 2}), rerun},
			record.CoreTime{Allocated: 100, Results: 10, Partial: true},
		},
		"an earlier release has kept all": {
			[]record.RunInfo{first, run("old", out, record.SweepStarted{EarlierRun: "first", Done: 2}, 5)},
			record.CoreTime{Allocated: 200, Results: 30},
		},
		"an earlier release has replaced some": {
			[]record.RunInfo{first, run("old", out, record.SweepStarted{EarlierRun: "first", Done: 1}, 5)},
			record.CoreTime{Allocated: 200, Results: 30, Partial: true},
		},
	} {
		sweeps := record.Sweeps(tt.runs)
		wantCoreTime(t, name, sweeps[len(sweeps)-1].CoreTime(), tt.want)
	}
}

func TestTasksThatOnlyWaitAreReported(t *testing.T) {
	for cpu, want := range map[float64]bool{10: true, 500: false} {
		s := startSweep(record.SweepStarted{Tasks: 1})
		s.at(1000, tasksOfSweep(record.TaskEnded{Seconds: 1000, Usage: tasks.Usage{CPU: cpu}}))
		if advice := s.Status().Advice(); len(advice) != 1 || advice[0].Wasteful != want {
			t.Errorf("with %v s of CPU time: %+v, want Wasteful = %v", cpu, advice, want)
		}
	}
}
