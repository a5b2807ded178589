package view_test

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/viewtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestExtractedMetrics(t *testing.T) {
	state := newState(t)
	sweep := array(3)
	r := viewtest.NewRun(t, state, record.RunStarted{}, sweep)
	save := func(rows map[int]tasks.Row) {
		t.Helper()
		dir, err := results.Open(&record.Out{Path: r.Out}, sweep)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(dir.Set(rows), dir.Close()); err != nil {
			t.Fatal(err)
		}
	}

	save(map[int]tasks.Row{0: {State: tasks.Done, Run: r.Name, Extracted: `{"a": 10, "result": 100}`}})
	r.At(1, ended("lab", record.TaskEnded{Task: 1}))
	r.At(2, record.TasksExtracted{Tasks: 1})
	run := open(t, state, r.Name)
	metricsOf := func(index int) map[string]float64 { return query(t, run, view.Query{}).Rows[index].Metrics }
	check(t, "the extracted metrics", metricsOf(0), map[string]float64{"a": 10, "result": 100})

	r.At(3, ended("lab", record.TaskEnded{Task: 2, Result: `{"a": 2}`}, record.TaskEnded{Task: 3, Result: "3"}))
	update(t, run)
	check(t, "after other tasks have printed the same keys", metricsOf(0), map[string]float64{"extracted.a": 10, "extracted.result": 100})
	check(t, "a printed key", metricsOf(1), map[string]float64{"a": 2})

	save(map[int]tasks.Row{0: {State: tasks.Done, Run: r.Name, Extracted: `{"b": 1}`}})
	r.At(4, record.TasksExtracted{Tasks: 1})
	update(t, run)
	check(t, "the metrics after another call", query(t, run, view.Query{}).Metrics, []string{"a", "result", "b"})
}
