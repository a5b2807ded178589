package record_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func statusAfter(events ...record.EventData) record.Status {
	var tally record.Tally
	for _, d := range events {
		tally.Add(record.Event{Data: d})
	}
	return tally.Status()
}

func TestAdvice(t *testing.T) {
	good := record.TaskEnded{Seconds: 10, Usage: tasks.Usage{CPU: 9.5, Memory: 310e6}}
	crashed := record.TaskEnded{Exit: 1, Seconds: 2, Usage: tasks.Usage{CPU: 0.1, Memory: 20e6}}
	times := func(n int, task record.TaskEnded, more ...record.TaskEnded) []record.TaskEnded {
		return append(slices.Repeat([]record.TaskEnded{task}, n), more...)
	}
	for _, tt := range []struct {
		name     string
		memory   int64
		cores    int
		tasks    []record.TaskEnded // of 20
		running  bool
		wasteful []bool
	}{
		{"waste", 4e9, 8, times(19, good, crashed), false, []bool{true, true}},
		{"running", 4e9, 8, times(10, good), true, []bool{true, true}},
		{"some waste", 1e9, 2, times(20, good), false, []bool{false, false}},
		{"good request", 6e8, 1, times(20, good), false, []bool{false, false}},
		{"no request", 0, 0, times(20, good), false, []bool{false, false}},
		{"one large task", 4e9, 8, times(19, good, record.TaskEnded{Seconds: 10, Usage: tasks.Usage{CPU: 70, Memory: 3e9}}), false, []bool{false, false}},
		{"too few cores", 0, 0, times(20, record.TaskEnded{Seconds: 10, Usage: tasks.Usage{CPU: 38}}), false, []bool{false}},
		{"crashes", 4e9, 8, times(20, crashed), false, []bool{false, false}},
		{"many crashes", 4e9, 8, append(times(15, good), times(5, crashed)...), false, []bool{false, false}},
		{"killed", 4e9, 8, times(19, good, record.TaskEnded{Exit: 137, Seconds: 1, Usage: tasks.Usage{CPU: 1}}), false, []bool{false, false}},
		{"unfinished", 4e9, 8, times(19, good), false, []bool{false, false}},
		{"brief run", 4e9, 8, times(20, record.TaskEnded{Seconds: 2, Usage: tasks.Usage{CPU: 2, Memory: 1e6}}), false, []bool{false, false}},
		{"half measured", 4e9, 8, append(times(10, good), times(10, record.TaskEnded{Seconds: 10})...), false, []bool{false, false}},
		{"not measured", 4e9, 8, times(20, record.TaskEnded{Seconds: 10}), false, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			events := []record.EventData{
				record.RunStarted{Memory: tt.memory, Cores: tt.cores, Sweep: &record.SweepStarted{Tasks: 20}},
				record.TasksEnded{Site: "a", Tasks: tt.tasks},
			}
			if !tt.running {
				events = append(events, record.RunEnded{Outcome: record.OutcomeOK})
			}
			var wasteful []bool
			for i, advice := range statusAfter(events...).Advice() {
				wasteful = append(wasteful, advice.Wasteful)
				golden.Check(t, fmt.Sprint(i), advice.Text)
			}
			if !slices.Equal(wasteful, tt.wasteful) {
				t.Errorf("wasteful: got %v, want %v", wasteful, tt.wasteful)
			}
		})
	}
}

func TestUsageOfWorkers(t *testing.T) {
	ended := func(rank int, site string, state record.WorkerState, cpu float64) record.WorkerChanged {
		return record.WorkerChanged{Rank: rank, Attempt: 1, Site: site, State: state, Exit: new(0), Seconds: 10, CPU: cpu, Memory: int64(cpu) * 1000}
	}
	started := record.RunStarted{Workers: 3, Cores: 2, Memory: 1e9, Sites: []string{"a", "b"}}
	events := []record.EventData{
		started,
		ended(0, "a", record.WorkerExited, 5),
		ended(0, "a", record.WorkerDone, 5),
		ended(1, "b", record.WorkerDone, 15),
		ended(2, "b", record.WorkerLost, 19),
	}
	s := statusAfter(events...)
	want := []record.Usage{
		{Count: 2, CPU: 20, CoreSeconds: 40, PeakMemory: 15000, Memory: 1e9, Cores: 2, PeakCores: 1.5},
		{Count: 1, CPU: 5, CoreSeconds: 20, PeakMemory: 5000, Memory: 1e9, Cores: 2, PeakCores: 0.5},
	}
	if diff := cmp.Diff(want, []record.Usage{s.Usage, s.Sites[0].Usage}); diff != "" {
		t.Error(diff)
	}
	started.Once = true
	events[0] = started
	if got := statusAfter(events...).Usage; got != (record.Usage{}) {
		t.Errorf("got %+v for a command that runs once, want nothing", got)
	}
}
