package view

import (
	"cmp"
	"context"
	"slices"
)

// A Snapshot holds all views of a run at one moment.
type Snapshot struct {
	V          int        `json:"v"` // format version, always 1
	Overview   Overview   `json:"overview"`
	Network    Network    `json:"network"`
	Timeline   Timeline   `json:"timeline"`
	Results    []Results  `json:"results"` // one for each metric
	Efficiency Efficiency `json:"efficiency"`
	Provenance Provenance `json:"provenance"`

	// Tasks has all tasks if they fit. Otherwise it has examples of each failure, the tasks that other views
	// list, and then failed, slow and early tasks. They are sorted by index.
	Tasks        Tasks `json:"tasks"`
	OmittedTasks int   `json:"omitted_tasks"` // number of tasks that are not in Tasks.Rows
	// Details has the output of the first of those tasks.
	Details []Detail `json:"details"`
}

// Snapshot returns all views of the run. Rows is the largest number of tasks in it. All other lists are limited
// in proportion, so that the size of the snapshot approaches a small constant as rows approaches 0.
func (r *Run) Snapshot(ctx context.Context, rows int) Snapshot {
	items := max(1, rows/40)
	s := Snapshot{
		V:          1,
		Overview:   r.Overview(items),
		Network:    r.Network(nil, min(items, 40)),
		Timeline:   r.Timeline(Window{Buckets: min(max(100, rows), 1200), Bars: rows}),
		Results:    []Results{},
		Efficiency: r.Efficiency(items),
		Provenance: r.Provenance(items),
		Details:    []Detail{},
	}
	s.Tasks, _ = r.Tasks(Query{}) // an empty query is valid
	s.Tasks.Sites = first(s.Tasks.Sites, items)

	t := r.table
	var indices []int
	chosen := make(map[int]bool)
	choose := func(list ...int) {
		for _, i := range list {
			if !chosen[i] && len(indices) < rows {
				chosen[i] = true
				indices = append(indices, i)
			}
		}
	}
	indexOf := func(task Task) int { return t.index(task.Task) }

	for _, group := range s.Tasks.Failures {
		choose(t.index(group.Task))
	}

	names := first(t.metricNames(), max(1, items/4))
	for _, name := range names {
		results, _ := r.Results(name, min(1000, rows/len(names))) // the metric exists
		results.Metrics = names
		s.Results = append(s.Results, results)
		choose(each(results.Lowest, indexOf)...)
		choose(each(results.Highest, indexOf)...)
	}
	choose(each(s.Efficiency.Largest, indexOf)...)

	failures, _ := t.top(rows/2, func(i int) bool { return t.rows[i].state == failed }, cmp.Compare)
	slowest, _ := t.top(rows/10, t.isShown, func(a, b int) int { return cmp.Compare(t.rows[b].seconds, t.rows[a].seconds) })
	earliest, _ := t.top(rows, t.isShown, cmp.Compare)
	choose(slices.Concat(failures, slowest, earliest)...)

	const outputBytes = 2 << 10
	for _, i := range first(indices, rows/25) {
		if t.rows[i].state == running && r.isSweep() {
			continue // asking each pilot could take long
		}
		d, _ := r.Detail(ctx, t.sweep.Number(i), outputBytes) // the task exists
		d.MoreFiles = d.MoreFiles || len(d.Files) > maxBest
		d.Files = first(d.Files, maxBest)
		s.Details = append(s.Details, d)
	}
	slices.Sort(indices)
	s.Tasks.Rows = r.rowsAt(indices)
	s.OmittedTasks = len(t.rows) - t.count[dropped] - len(indices)
	return s
}
