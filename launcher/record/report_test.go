package record_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestTally(t *testing.T) {
	var tally record.Tally
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	after := func(s float64, d record.EventData) {
		tally.Add(record.Event{Time: at.Add(time.Duration(s * float64(time.Second))), Run: "abcdefgh", Data: d})
	}
	worker := func(rank, attempt int, site string, state record.WorkerState, exit int) record.WorkerChanged {
		w := record.WorkerChanged{Rank: rank, Attempt: attempt, Site: site, State: state}
		if exit >= 0 {
			w.Exit = &exit
		}
		return w
	}
	after(0, record.RunStarted{App: "x", Workers: 3, Sites: []string{"b", "a"}})
	after(1, record.SiteChanged{Site: "a", State: record.SiteUp, Wanted: 1, Submitted: 1, Up: 1})
	after(1, record.Transferred{Site: "a", Up: 10, Down: 20})
	after(1, worker(0, 1, "a", record.WorkerGranted, -1))
	after(2, worker(0, 1, "a", record.WorkerRunning, -1))
	after(2, worker(1, 1, "a", record.WorkerRunning, -1))
	after(2, worker(2, 1, "b", record.WorkerRunning, -1))
	if st := tally.Status(); st.Running != 3 || st.Sites[1].Running != 2 || st.Sites[0].Site != "b" {
		t.Errorf("with three running workers: %+v", st)
	}
	after(3, worker(2, 1, "b", record.WorkerLost, -1))
	if st := tally.Status(); st.Lost != 1 || st.Running != 2 {
		t.Errorf("with one lost worker: %+v", st)
	}
	after(4, worker(2, 2, "a", record.WorkerRunning, -1))
	after(5, worker(2, 1, "b", record.WorkerRunning, -1)) // a late event of an old attempt
	after(12, worker(0, 1, "", record.WorkerExited, 0))
	after(12, worker(0, 1, "", record.WorkerDone, 0))
	after(12, worker(1, 1, "a", record.WorkerDone, 3))
	if st := tally.Status(); st.Done != 1 || st.Failed != 1 || st.Running != 1 || st.Lost != 0 {
		t.Errorf("with one worker still running: %+v", st)
	}
	after(12, worker(2, 2, "a", record.WorkerDone, 0))
	after(13, record.RunEnded{Outcome: record.OutcomeApp, Exit: 3, Wall: 13})

	r := tally.Report()
	if r.V != 1 || r.Outcome != record.OutcomeApp || r.Exit != 3 || r.Wall != 13 || len(r.Workers) != 3 || len(r.Sites) != 2 {
		t.Errorf("report: %+v", r)
	}
	// Worker 1 has failed after 10 seconds, and the first attempt of worker 2 was lost after 1.
	if want := (record.CoreTime{Allocated: 29, Results: 18, Failed: 11}); r.CoreTime != want || r.Efficiency != 18.0/29 {
		t.Errorf("core time %+v and efficiency %v, want %+v and 18/29", r.CoreTime, r.Efficiency, want)
	}
	if w := r.Workers[2]; w.Attempt != 2 || w.Site != "a" || w.Wall != 8 || *w.Exit != 0 {
		t.Errorf("replaced worker: %+v", w)
	}
	if s := r.Sites[1]; s.Workers != 3 || s.Sent != 10 || s.Received != 20 {
		t.Errorf("site a: %+v", s)
	}
}

func TestWallOfWorkerThatEndedDuringSleep(t *testing.T) {
	var tally record.Tally
	began := time.Now()
	tally.Add(record.Event{Time: began, Data: record.RunStarted{Workers: 1}})
	tally.Add(record.Event{Time: began, Data: record.WorkerChanged{Attempt: 1, State: record.WorkerRunning}})
	tally.Add(record.Event{Time: began.Add(8 * time.Hour), Data: record.WorkerChanged{Attempt: 1, State: record.WorkerDone, Seconds: 60}})

	if got := tally.Report().Workers[0].Wall; got != 60 {
		t.Errorf("the worker ran for %v s, want 60", got)
	}
}

func TestOut(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "out")
	o, err := record.CreateOut("", dir, "abcdefgh", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer o.Close()
	if err := o.WriteFile("results", []byte("hi")); err != nil {
		t.Fatal(err)
	}
	exit := 0
	want := record.Report{V: 1, Run: "abcdefgh", Outcome: record.OutcomeOK, Workers: []record.WorkerReport{{Exit: &exit}},
		Sites: []record.SiteReport{}, Leftovers: []record.Leftover{}}
	if err := o.WriteReport(want); err != nil {
		t.Fatal(err)
	}
	got, err := record.ReadReport(filepath.Join(dir, "report.json"))
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("report (-want +got):\n%s", d)
	}
	data, _ := os.ReadFile(filepath.Join(dir, "report.json"))
	for _, key := range []string{`"v"`, `"run"`, `"outcome"`, `"exit"`, `"wall_s"`, `"efficiency"`, `"workers": [`, `"sites": []`, `"leftovers": []`} {
		if !strings.Contains(string(data), key) {
			t.Errorf("report.json has no %s:\n%s", key, data)
		}
	}
}

// Repeated attempts of one submission are listed as one leftover.
func TestLeftoversOf(t *testing.T) {
	job := record.Resource{Site: "q", Kind: record.KindJob, Details: record.Details{Name: "zorilla-x"}}
	other := job
	other.Details.Job = "17"
	gone := other
	gone.Details.Job = "18"
	gone.Removed = true
	got := record.LeftoversOf([]record.Resource{job, job, other, gone, job}, func(record.Resource) hint.Failures { return hint.Failures{{Text: "no answer"}} })
	want := []record.Leftover{
		{Site: "q", Kind: record.KindJob, Name: job.Name(), Reason: "no answer"},
		{Site: "q", Kind: record.KindJob, Name: other.Name(), Reason: "no answer"},
	}
	if !cmp.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCreateOut(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for path, content := range map[string]string{"full/notes": "x", "board/runs/abcdefgh/run.json": "{}", "other/report.json": "{}", "file": "x",
		"old/report.json":   `{"v": 1, "run": "aaaaaaaa", "workers": [{"rank": 0, "started": "2026-01-01T00:00:00Z"}]}`,
		"again/report.json": `{"v": 1, "run": "aaaaaaaa", "workers": [{"rank": 0}]}`, "again/receipt.txt": "x",
		"again/runs/aaaaaaaa/run.json": `{"v": 1, "run": "aaaaaaaa"}`} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{"full", "other", "old", "file"} {
		_, err := record.CreateOut("", path, "abcdefgh", 0)
		golden.Check(t, path, err, filepath.Join(dir, path), "$OUT")
	}
	if _, err := record.CreateOut("", "board", "abcdefgh", 0); err == nil {
		t.Error("CreateOut accepts a directory whose runs/ belongs to another program")
	}
	again, err := record.CreateOut("", "again", "abcdefgh", 0)
	if err != nil {
		t.Fatalf("CreateOut after a run in which no worker ran: %v", err)
	}
	again.Close()
	if err := os.Mkdir("empty", 0o755); err != nil {
		t.Fatal(err)
	}
	o, err := record.CreateOut("", "empty", "abcdefgh", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := record.CreateOut("", "empty", "hgfedcba", 0); !errors.Is(err, record.ErrOutInUse) {
		t.Errorf("CreateOut of a directory in use = %v, want ErrOutInUse", err)
	}
	o.Discard()
	o.Close()
	if _, err := os.Stat("empty"); err != nil {
		t.Errorf("Discard removed a directory that the user had created: %v", err)
	}
	o, err = record.CreateOut("", "", "abcdefgh", 0)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasSuffix(o.Path, filepath.Join(record.RunsDir, "abcdefgh")) || !filepath.IsAbs(o.Path) {
		t.Errorf("default path %q", o.Path)
	}
	o.Discard()
	o.Close()
	if _, err := os.Stat(o.Path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Discard did not remove the empty default directory: %v", err)
	}
}

// The status of a sweep counts tasks, including those that the earlier run completed.
func TestTallyOfSweep(t *testing.T) {
	var tally record.Tally
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	after := func(s float64, d record.EventData) {
		tally.Add(record.Event{Time: at.Add(time.Duration(s * float64(time.Second))), Run: "abcdefgh", Data: d})
	}
	after(0, record.RunStarted{App: "x", Workers: 2, Sites: []string{"a"}, Sweep: &record.SweepStarted{Tasks: 10, Done: 2, EarlierRun: "bbbbbbbb"}})
	after(1, record.WorkerChanged{Rank: 0, Attempt: 1, Site: "a", State: record.WorkerRunning})
	after(3, record.TasksEnded{Site: "a", Tasks: []record.TaskEnded{{Task: 1, Seconds: 1}, {Task: 2, Seconds: 1, Exit: 1}}})
	results := record.ResultSources{Own: record.TaskTotal{Tasks: 1, Seconds: 1}, EarlierRun: "bbbbbbbb", Earlier: 2}
	if got, want := *tally.Status().Sweep, (record.TasksStatus{Tasks: 10, Done: 3, Failed: 1, Remaining: 6, Longest: 1, Results: results}); !cmp.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	after(3, record.TasksRequeued{Site: "a", Failed: 1, Reason: "bad host"})
	after(4, record.TasksEnded{Site: "a", Tasks: []record.TaskEnded{{Task: 2, Seconds: 2}}})
	r := tally.Report()
	if got, want := *r.Sweep, (record.SweepReport{Tasks: 10, Done: 4, Busy: 4, EarlierRun: "bbbbbbbb"}); !cmp.Equal(got, want) || r.Sites[0].Tasks != 3 {
		t.Errorf("got %+v, %d tasks at the site, want %+v and 3", got, r.Sites[0].Tasks, want)
	}
}

// An estimate of the remaining time needs a whole round of ended tasks, waiting tasks, and no task that hangs.
func TestEstimateNeedsSupport(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	now := start.Add(time.Minute)
	for _, tt := range []struct {
		name  string
		ended int   // of 10 tasks, each of which took 10 s, on 2 workers
		ages  []int // of the running tasks, in seconds
		want  bool
	}{
		{"steady", 4, []int{3, 9}, true},
		{"first round", 1, []int{3, 9}, false},
		{"last round", 8, []int{3, 9}, false},
		{"a task hangs", 4, []int{3, 50}, false},
		{"nothing runs", 4, nil, false},
	} {
		var tally record.Tally
		tally.Add(record.Event{Time: start, Data: record.RunStarted{Sites: []string{"a"}, Sweep: &record.SweepStarted{Tasks: 10}}})
		for rank := range 2 {
			tally.Add(record.Event{Time: start, Data: record.WorkerChanged{Rank: rank, Site: "a", State: record.WorkerRunning}})
		}
		for task := range tt.ended {
			tally.Add(record.Event{Time: now, Data: record.TasksEnded{Site: "a", Tasks: []record.TaskEnded{{Task: task, Seconds: 10}}}})
		}
		var running []record.RunningTask
		for _, age := range tt.ages {
			running = append(running, record.RunningTask{Task: age, Site: "a", Started: now.Add(-time.Duration(age) * time.Second)})
		}

		status := tally.Status()
		exited := []record.RunningTask{{Task: 99, Site: "a", Started: start, Ended: true}}
		status.SetRunning(append(exited[:min(1, len(running))], running...), now)
		if got := status.Sweep.Remaining > 0; got != tt.want {
			t.Errorf("%s: the estimate is %v s, want one: %v", tt.name, status.Sweep.Remaining, tt.want)
		}
		if status.Running != len(running) || status.Sites[0].Running != len(running) {
			t.Errorf("%s: %d are running, and %d at the site; want %d", tt.name, status.Running, status.Sites[0].Running, len(running))
		}
		if len(running) > 0 && status.Sweep.Oldest[0].Task != tt.ages[1] {
			t.Errorf("%s: the oldest tasks are %v, want task %d first", tt.name, status.Sweep.Oldest, tt.ages[1])
		}
	}
}
