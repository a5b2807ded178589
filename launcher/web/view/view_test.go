package view_test

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	diff "github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/internal/viewtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func newState(t *testing.T) *record.State {
	t.Helper()
	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	return state
}

func open(t *testing.T, state *record.State, name string) *view.Run {
	t.Helper()
	run, err := view.Open(state, name)
	if err != nil {
		t.Fatal(err)
	}
	update(t, run)
	return run
}

func update(t *testing.T, run *view.Run) {
	t.Helper()
	if err := run.Update(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
}

func check[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if d := diff.Diff(want, got); d != "" {
		t.Errorf("%s (-want +got):\n%s", what, d)
	}
}

func numbers(list []view.Task) []int {
	all := []int{}
	for _, task := range list {
		all = append(all, task.Task)
	}
	return all
}

func query(t *testing.T, run *view.Run, q view.Query) view.Tasks {
	t.Helper()
	q.Limit = cmp.Or(q.Limit, 100)
	page, err := run.Tasks(q)
	if err != nil {
		t.Fatalf("%+v: %v", q, err)
	}
	return page
}

func array(n int) *tasks.Sweep {
	sweep := new(tasks.Sweep)
	for i := range n {
		sweep.Numbers = append(sweep.Numbers, i+1)
	}
	return sweep
}

func ended(site string, list ...record.TaskEnded) record.TasksEnded {
	return record.TasksEnded{Site: site, Host: site + "1", Tasks: list}
}

// gridRun returns a sweep in which tasks 1 to 3 are done, 4 to 6 have failed, and 7 and 8 are waiting.
func gridRun(t *testing.T) *view.Run {
	state := newState(t)
	sweep := &tasks.Sweep{Params: []tasks.Param{
		{Name: "lr", Values: []string{"0.1", "1e-4", "0.01", "1e-3"}},
		{Name: "opt", Values: []string{"sgd", "adam"}},
	}}
	r := viewtest.NewRun(t, state, record.RunStarted{Sites: []string{"lab", "das"}, Memory: 1000}, sweep)
	r.At(5,
		ended("lab",
			record.TaskEnded{Task: 1, Seconds: 3, Usage: tasks.Usage{CPU: 3, Memory: 100}, Result: `{"lr": 0.1, "loss": 9, "val_acc": 0.2}`},
			record.TaskEnded{Task: 4, Seconds: 1, Exit: 1, Reason: "no solution for seed 17", Result: `{"loss": 0}`},
			record.TaskEnded{Task: 7, Seconds: 1, Result: `{"loss": -1}`}),
		ended("das",
			record.TaskEnded{Task: 2, Seconds: 2, Usage: tasks.Usage{CPU: 1, Memory: 300}, Result: `{"loss": 10, "val_acc": 0.7}`},
			record.TaskEnded{Task: 3, Seconds: 4, Result: `{"loss": NaN}`},
			record.TaskEnded{Task: 5, Seconds: 1, Exit: 1, Reason: "no solution for seed 2048"},
			record.TaskEnded{Task: 6, Seconds: 1, Exit: 2, Reason: "disk full"}),
		record.TasksRequeued{Tasks: 1, Done: 1, Numbers: []int{7}})
	r.End(6, record.OutcomeApp)
	return open(t, state, r.Name)
}

func TestTasks(t *testing.T) {
	run := gridRun(t)
	all := query(t, run, view.Query{})
	check(t, "states", all.States, map[string]int{"waiting": 2, "running": 0, "skipped": 0, "done": 3, "failed": 3, "stopped": 0})
	check(t, "failures", all.Failures, []view.FailureGroup{
		{ID: 1, Count: 2, Task: 4, Error: "no solution for seed 17", Varies: true},
		{ID: 2, Count: 1, Task: 6, Error: "disk full"},
	})
	for _, c := range []struct {
		q    view.Query
		want []int
	}{
		{view.Query{State: "waiting"}, []int{7, 8}},
		{view.Query{State: "failed", Site: "das"}, []int{5, 6}},
		{view.Query{Params: map[string]string{"opt": "adam", "lr": "0.01"}}, []int{6}},
		{view.Query{Failure: 1}, []int{4, 5}},
		{view.Query{Text: "disk"}, []int{6}},
		{view.Query{Text: "8"}, []int{5, 8}},
		{view.Query{Sort: "param.lr"}, []int{3, 4, 7, 8, 5, 6, 1, 2}},
		{view.Query{Sort: "metric.loss", Limit: 3}, []int{1, 2, 3}},
		{view.Query{Sort: "metric.loss", Descending: true, Limit: 3}, []int{2, 1, 3}},
		{view.Query{Sort: "seconds", Descending: true, Offset: 1, Limit: 2}, []int{1, 2}},
		{view.Query{Offset: 100}, []int{}},
	} {
		check(t, fmt.Sprintf("%+v", c.q), numbers(query(t, run, c.q).Rows), c.want)
	}
	for _, q := range []view.Query{{State: "x"}, {Sort: "x"}, {Sort: "metric.x"}, {Params: map[string]string{"x": "1"}}} {
		if _, err := run.Tasks(q); !errors.Is(err, view.ErrQuery) {
			t.Errorf("%+v: got %v, want ErrQuery", q, err)
		}
	}
}

// Each page of the table must be a part of the fully sorted table, although the table is never fully sorted.
func TestPagesAgreeWithFullSort(t *testing.T) {
	state := newState(t)
	const size = 500
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(size))
	random := rand.New(rand.NewPCG(1, 2))
	var list []record.TaskEnded
	for i := range size {
		list = append(list, record.TaskEnded{Task: i + 1, Seconds: float64(1 + random.IntN(40))})
	}
	r.At(50, ended("lab", list...))
	run := open(t, state, r.Name)
	for _, sign := range []int{1, -1} {
		sorted := slices.Clone(list)
		slices.SortStableFunc(sorted, func(a, b record.TaskEnded) int { return sign * cmp.Compare(a.Seconds, b.Seconds) })
		var got, want []int
		for _, task := range sorted {
			want = append(want, task.Task)
		}
		for offset := 0; offset < size; offset += 7 {
			got = append(got, numbers(query(t, run, view.Query{Sort: "seconds", Descending: sign < 0, Offset: offset, Limit: 7}).Rows)...)
		}
		check(t, "pages", got, want)
	}
}

func TestResults(t *testing.T) {
	run := gridRun(t)
	loss, err := run.Results("", 100)
	if err != nil {
		t.Fatal(err)
	}
	check(t, "metrics", loss.Metrics, []string{"loss", "val_acc", "lr"})
	// The failed task, the task that runs again and the task that printed NaN cannot be the best.
	check(t, "lowest", numbers(loss.Lowest), []int{1, 2})
	check(t, "counts and goal", fmt.Sprint(loss.Count, loss.Missing, " ", loss.Goal), "2 1 min")
	check(t, "plots", loss.Plots, []view.Plot{
		{Param: "lr", Scale: "log", Bins: []view.Bin{{Label: "0.1", From: 0.1, To: 0.1, Count: 2, Min: 9, Mean: 9.5, Max: 10}}},
		{Param: "opt", Scale: "category", Bins: []view.Bin{
			{Label: "sgd", Count: 1, Min: 9, Mean: 9, Max: 9},
			{Label: "adam", From: 1, To: 1, Count: 1, Min: 10, Mean: 10, Max: 10},
		}},
	})
	accuracy, _ := run.Results("val_acc", 0)
	check(t, "goal", accuracy.Goal, "max")
	check(t, "points without a sample", len(accuracy.Points), 2)
}

func TestEfficiency(t *testing.T) {
	e := gridRun(t).Efficiency(10)
	check(t, "largest", numbers(e.Largest), []int{2, 1})
	want := make([]int, 40)
	want[3] = 1
	want[11] = 1
	check(t, "memory", e.Memory, view.Histogram{Max: 1050, Counts: want})
}

func TestTimelineOfFailure(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{Workers: 2, Sites: []string{"lab", "das"}}, nil)
	r.At(0, record.SiteChanged{Site: "das", State: record.SiteQueued, Queued: 1, Reason: "Priority"}, viewtest.PilotUp("lab", "a", 2))
	r.At(0, viewtest.Worker(0, 1, "lab", "a", record.WorkerRunning))
	r.At(1.5, record.SiteChanged{Site: "das", State: record.SiteUp}, viewtest.PilotUp("das", "b", 1))
	r.At(1.5, viewtest.Worker(1, 1, "das", "b", record.WorkerRunning))
	r.At(3, record.PilotChanged{Site: "das", Node: "b", Name: "b", State: record.PilotGone, Code: wire.ReasonSilent})
	r.At(3, viewtest.Worker(1, 1, "das", "b", record.WorkerLost))
	r.At(4, viewtest.Worker(1, 2, "lab", "a", record.WorkerRunning))
	run := open(t, state, r.Name)
	sites := run.Overview(10).Sites
	check(t, "pilots", slices.Concat(sites[0].Pilots, sites[1].Pilots), []view.Pilot{
		{Host: "a", State: "up", Slots: 2, SlotsInUse: 2},
		{Host: "b", State: "died", Slots: 1},
	})

	r.WriteFile("worker-1/stderr", "starting\nout of range\n")
	failed := viewtest.Worker(1, 2, "lab", "a", record.WorkerDone)
	failed.Exit = new(7)
	r.At(5, viewtest.Worker(0, 1, "lab", "a", record.WorkerDone), failed)
	r.At(5, record.PilotChanged{Site: "lab", Node: "a", State: record.PilotGone, Code: wire.ReasonRunOver})
	r.End(6, record.OutcomeApp)
	update(t, run)
	lane := view.Place{Site: "lab", Host: "a"}
	check(t, "timeline", run.Timeline(view.Window{Buckets: 6, Bars: 2}), view.Timeline{
		To:     6,
		End:    6,
		Series: []view.Series{{Site: "lab", Values: []float64{1, 1, 1, 1, 2, 0}}, {Site: "das", Values: []float64{0, 0.5, 1, 0, 0, 0}}},
		Slots:  []float64{2, 2.5, 3, 2, 2, 0},
		Waits:  []view.Wait{{Site: "das", To: 1.5, Reason: "Priority"}},
		Marks: []view.Mark{
			{At: 3, Kind: view.PilotDied, Site: "das", Host: "b", Count: 1},
			{At: 3, Kind: view.WorkerLost, Site: "das", Host: "b", Count: 1},
			{At: 4, Kind: view.WorkerReplaced, Site: "lab", Host: "a", Count: 1},
		},
		Tasks: 2,
		Lanes: []view.Place{lane, lane},
		Bars:  []view.Bar{{Task: 0, State: "done", Seconds: 5}, {Task: 1, State: "failed", Lane: 1, Start: 4, Seconds: 1}},
	})
	check(t, "bars of too many tasks", len(run.Timeline(view.Window{Buckets: 1, Bars: 1}).Bars), 0)
	check(t, "bars in a window", len(run.Timeline(view.Window{From: 1, To: 2, Buckets: 1, Bars: 1}).Bars), 1)
	check(t, "failures", query(t, run, view.Query{}).Failures, []view.FailureGroup{{ID: 1, Count: 1, Task: 1, Error: "out of range"}})
}

func TestIdleWorkersOfSweepAreNotBusy(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{Sites: []string{"lab", "das"}}, array(4))
	task := func(number int, from, to float64) record.TaskEnded {
		return record.TaskEnded{Task: number, Started: float64(r.Started.Unix()) + from, Seconds: to - from}
	}
	r.At(0, viewtest.Worker(0, 1, "lab", "lab1", record.WorkerRunning), viewtest.Worker(1, 1, "lab", "lab1", record.WorkerRunning))
	r.At(0, viewtest.Worker(2, 1, "das", "das1", record.WorkerRunning))
	r.At(1, ended("das", task(3, 0, 1)))
	r.At(1, record.TasksRequeued{Site: "lab", Host: "lab1", Tasks: 1, Numbers: []int{1}, Attempts: []record.TaskEnded{task(1, 0, 1)}})
	r.At(2, ended("lab", task(1, 1, 2)))
	r.At(3, viewtest.Worker(2, 1, "das", "das1", record.WorkerLost)) // it was running task 4
	r.At(5, ended("lab", task(2, 0, 5), task(4, 3, 4)))
	r.At(5, viewtest.Worker(0, 1, "lab", "lab1", record.WorkerStopped), viewtest.Worker(1, 1, "lab", "lab1", record.WorkerStopped))
	r.End(5, record.OutcomeOK)
	check(t, "series", open(t, state, r.Name).Timeline(view.Window{Buckets: 5}).Series, []view.Series{
		{Site: "lab", Values: []float64{2, 2, 1, 2, 1}},
		{Site: "das", Values: []float64{1, 1, 1, 0, 0}},
	})
}

// writeState stores the state of a sweep in which the tasks with the given numbers have the given rows.
func writeState(t *testing.T, out string, sweep *tasks.Sweep, rows map[int]tasks.Row) {
	t.Helper()
	table := tasks.NewTable(sweep)
	for number, row := range rows {
		table.Set(sweep.Index(number), row)
	}
	var text strings.Builder
	if err := table.WriteState(&text, tasks.Export{}); err != nil {
		t.Fatal(err)
	}
	disktest.Write(t, out, map[string]string{record.TasksPath: text.String()})
}

func TestRecordThatIsCutOff(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(3))
	r.At(1, ended("lab", record.TaskEnded{Task: 1}))
	r.At(2, ended("lab", record.TaskEnded{Task: 2, Exit: 1}))
	writeState(t, r.Out, array(3), map[int]tasks.Row{1: {State: tasks.Done}, 2: {State: tasks.Failed, Exit: 1}})
	before := open(t, state, r.Name)
	r.Kill()
	events := filepath.Join(r.Path, "events.jsonl")
	info, _ := os.Stat(events)
	if err := os.Truncate(events, info.Size()-20); err != nil {
		t.Fatal(err)
	}
	update(t, before)
	for _, run := range []*view.Run{before, open(t, state, r.Name)} {
		o := run.Overview(10)
		check(t, "state, done, failed, problems", fmt.Sprint(o.State, " ", o.Done, o.Failed, len(o.Problems)), "dead 1 1 1")
		check(t, "failed tasks", numbers(query(t, run, view.Query{State: "failed"}).Rows), []int{2})
	}
}

func TestRerunIncludesEarlierTasks(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{Sweep: &record.SweepStarted{Tasks: 3, Done: 1, EarlierRun: "earlier"}}, array(3))
	writeState(t, r.Out, array(3), map[int]tasks.Row{1: {State: tasks.Done, Result: "1"}, 3: {State: tasks.Failed, Exit: 1}})
	r.At(1, ended("lab", record.TaskEnded{Task: 2, Result: "2"}))
	run := open(t, state, r.Name)
	results, _ := run.Results("", 10)
	check(t, "lowest", numbers(results.Lowest), []int{1, 2})
	check(t, "waiting", numbers(query(t, run, view.Query{State: "waiting"}).Rows), []int{3})
	check(t, "tasks on the timeline", run.Timeline(view.Window{Buckets: 1}).Tasks, 1)
}

// The parameters of an extended sweep repeat their values, and its table may have tasks of a later run.
func TestExtendedSweep(t *testing.T) {
	state := newState(t)
	sweep := &tasks.Sweep{Params: []tasks.Param{
		{Name: "n", Values: []string{"1", "2", "1"}},
		{Name: "opt", Values: []string{"sgd", "sgd", "adam"}, Joined: true},
	}}
	r := viewtest.NewRun(t, state, record.RunStarted{Sweep: &record.SweepStarted{Tasks: 3, Done: 2, EarlierRun: "earlier"}}, sweep)
	writeState(t, r.Out, array(4), map[int]tasks.Row{1: {State: tasks.Done, Result: "1"}, 2: {State: tasks.Done, Result: "3"}, 4: {State: tasks.Done, Result: "9"}})
	r.At(1, ended("lab", record.TaskEnded{Task: 3, Result: "5"}))
	run := open(t, state, r.Name)

	page := query(t, run, view.Query{Params: map[string]string{"n": "1"}})
	check(t, "choices", page.Params, []view.Param{{Name: "n", Values: []string{"1", "2"}}, {Name: "opt", Values: []string{"sgd", "adam"}}})
	check(t, "tasks with n=1", numbers(page.Rows), []int{1, 3})
	results, _ := run.Results("", 10)
	check(t, "bins of opt", results.Plots[1].Bins, []view.Bin{
		{Label: "sgd", Count: 2, Min: 1, Mean: 2, Max: 3},
		{Label: "adam", From: 1, To: 1, Count: 1, Min: 5, Mean: 5, Max: 5},
	})
}

func TestStoppedTask(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(2))
	r.At(1, ended("lab", record.TaskEnded{Task: 1, Exit: 143}, record.TaskEnded{Task: 2, Exit: 143, Code: wire.ReasonJobEnded}))
	run := open(t, state, r.Name)

	o := run.Overview(10)
	check(t, "failed and stopped", []int{o.Failed, o.Stopped}, []int{1, 1})
	check(t, "stopped tasks", numbers(query(t, run, view.Query{State: "stopped"}).Rows), []int{2})
}

func TestSkippedTask(t *testing.T) {
	state := newState(t)
	sweep := &tasks.Sweep{Numbers: []int{1, 2}}
	r := viewtest.NewRun(t, state, record.RunStarted{Sweep: &record.SweepStarted{Tasks: 1, EarlierRun: "earlier"}}, sweep)
	writeState(t, r.Out, sweep, map[int]tasks.Row{1: {State: tasks.Skipped}})
	run := open(t, state, r.Name)

	check(t, "skipped tasks", numbers(query(t, run, view.Query{State: "skipped"}).Rows), []int{1})
	check(t, "waiting tasks", numbers(query(t, run, view.Query{State: "waiting"}).Rows), []int{2})
}

func TestLargeRecordIsReadInSteps(t *testing.T) {
	state := newState(t)
	const size = 2500
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(size))
	for i := range size {
		r.At(1, ended("lab", record.TaskEnded{Task: i + 1, Result: strings.Repeat("x", 1000)}))
	}
	r.End(2, record.OutcomeOK)
	run, err := view.Open(state, r.Name)
	if err == nil {
		err = run.Update(t.Context(), time.Nanosecond)
	}
	if err != nil {
		t.Fatal(err)
	}
	if o := run.Overview(1); o.Loading == nil || o.Done != size || query(t, run, view.Query{State: "done"}).Matched == size {
		t.Errorf("after the first step: %+v, want complete counts and a partly read table", o)
	}
	update(t, run)
	if o := run.Overview(1); o.Loading != nil || query(t, run, view.Query{State: "done"}).Matched != size {
		t.Errorf("after the last step: %+v, want a complete table", o)
	}
}

func TestDetail(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(2))
	r.At(1, ended("lab", record.TaskEnded{Task: 1}))
	r.WriteFile("task-1/stdout", "0123456789\xff")
	r.WriteFile("task-1/plots/a.png", "png")
	r.WriteFile("task-2/stdout", "of an earlier run")
	run := open(t, state, r.Name)
	d, err := run.Detail(t.Context(), 1, 3)
	if err != nil {
		t.Fatal(err)
	}
	check(t, "stdout", d.Stdout, view.Output{Text: "89\uFFFD", Size: 11, Skipped: 8})
	check(t, "files", d.Files, []view.File{{Path: "plots/a.png", Size: 3}})
	d, _ = run.Detail(t.Context(), 2, 3)
	check(t, "stdout of a waiting task", d.Stdout, view.Output{})
	if _, err := run.Detail(t.Context(), 3, 3); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a task that does not exist: got %v, want ErrNotExist", err)
	}
}

func TestList(t *testing.T) {
	state := newState(t)
	first := viewtest.NewRun(t, state, record.RunStarted{}, array(2))
	second := viewtest.NewRun(t, state, record.RunStarted{Workers: 1}, nil)
	second.Kill()
	list := view.NewList(state)
	lines := func() (all []string) {
		runs, err := list.Runs(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, run := range runs {
			all = append(all, fmt.Sprint(run.State, " ", run.Done, run.Total, run.Cost))
		}
		return all
	}
	check(t, "at first", lines(), []string{"running 0 2 0", "dead 0 1 0"})
	first.At(1, ended("ec2", record.TaskEnded{Task: 1}), record.SiteChanged{Site: "ec2", Cost: 1.5})
	first.End(2, record.OutcomeLimit)
	if err := state.Forget(second.Name); err != nil {
		t.Fatal(err)
	}
	check(t, "at the end", lines(), []string{"limit 1 2 1.5"})
}

func TestListHasOneEntryForSweep(t *testing.T) {
	state := newState(t)
	first := viewtest.NewRun(t, state, record.RunStarted{}, array(1))
	first.At(1, record.SiteChanged{Site: "ec2", Cost: 1.5})
	first.End(2, record.OutcomeApp)
	rerun := func(name, earlier string) *record.Dir {
		dir, err := state.Create(record.Header{Run: name, Out: first.Out, Command: []string{"zorilla", "rerun"}, First: state.FirstRunOf(earlier, first.Out)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { dir.Close() })
		return dir
	}
	lines := func() (all []string) {
		runs, err := view.NewList(state).Runs(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, run := range runs {
			all = append(all, fmt.Sprint(run.Run, " ", run.Command, " ", run.Cost))
		}
		return all
	}

	second := rerun("rerunone", first.Name)
	rerun("reruntwo", second.Name)
	check(t, "with two running reruns", lines(), []string{"reruntwo zorilla run ./sim 1.5", "rerunone zorilla run ./sim 1.5"})
	second.Close()
	check(t, "with one", lines(), []string{"reruntwo zorilla run ./sim 1.5"})
	if err := state.Forget(first.Name); err != nil {
		t.Fatal(err)
	}
	check(t, "without the first run's record", lines(), []string{"reruntwo zorilla run ./sim 0"})
}
