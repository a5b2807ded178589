package view

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// ErrQuery is matched by the error for a query that names an unknown state, parameter, metric or column.
var ErrQuery = errors.New("invalid query")

const (
	maxFailureGroups = 20
	maxChoices       = 100 // values of a parameter that are listed for a filter
)

// A Task is one row of the table of tasks.
type Task struct {
	Task   int      `json:"task"`
	State  string   `json:"state"`            // "waiting", "running", "skipped", "cancelled", "dropped", "done", "failed" or "stopped"
	Params []string `json:"params,omitempty"` // the value of each parameter
	Run    string   `json:"run,omitempty"`    // the run in which the task ended
	Place
	Start   *float64           `json:"start_s,omitempty"`
	Seconds float64            `json:"seconds,omitempty"`
	Exit    int                `json:"exit,omitempty"`
	Retries int                `json:"retries,omitempty"` // number of earlier attempts
	CPU     float64            `json:"cpu_s,omitempty"`
	Memory  int64              `json:"memory,omitempty"`  // peak memory use in bytes
	Result  string             `json:"result,omitempty"`  // the start of the last line of stdout
	Metrics map[string]float64 `json:"metrics,omitempty"` // the numbers in that line and in Extracted
	Error   string             `json:"error,omitempty"`
	Failure int                `json:"failure,omitempty"` // ID of the task's [FailureGroup]

	Outdated  string `json:"outdated,omitempty"`  // the inputs that have changed since the task ended
	Extracted string `json:"extracted,omitempty"` // the start of the object that zorilla extract has added
}

// A Query selects a page of the table of tasks. Empty fields select all tasks.
type Query struct {
	State   string // a state of [Task], or "outdated"
	Site    string
	Params  map[string]string // a value for some of the parameters
	Failure int               // ID of a [FailureGroup]
	Text    string            // a part of a task's parameters, host or output, in any case; or a whole number that its row shows

	Selector []string // the words of a selector, as on the command line

	// Sort is "task", "state", "site", "host", "start_s", "seconds", "cpu_s", "memory", "result",
	// "param.NAME" or "metric.NAME". Tasks without a value come last.
	Sort       string
	Descending bool

	Offset, Limit int
}

// Tasks is a page of the table of tasks.
type Tasks struct {
	Total   int            `json:"total"`
	Matched int            `json:"matched"`
	States  map[string]int `json:"states"` // number of tasks in each state, in the whole run
	Sites   []string       `json:"sites"`
	Params  []Param        `json:"params"`
	Metrics []string       `json:"metrics"`
	Rows    []Task         `json:"rows"`

	Outdated   int `json:"outdated,omitempty"`   // number of outdated results, in the whole run
	Unsearched int `json:"unsearched,omitempty"` // number of ended tasks of whose output the search covers only the last line

	// SelectorError explains why the query's selector is invalid. No task then matches.
	SelectorError hint.Failures `json:"selector_error,omitempty"`

	Failures     []FailureGroup `json:"failures"` // the largest groups in the whole run
	MoreFailures int            `json:"more_failures,omitempty"`
}

// A Param is a parameter of a sweep.
type Param struct {
	Name   string   `json:"name"`
	Values []string `json:"values,omitempty"` // omitted if there are more than 100, or if they are long
}

// A FailureGroup counts the failed tasks whose last error lines differ only in numbers.
type FailureGroup struct {
	ID    int    `json:"id"`
	Count int    `json:"count"`
	Task  int    `json:"task"`  // the first of the tasks
	Error string `json:"error"` // its last error line

	Varies bool `json:"varies,omitempty"` // the error lines of the other tasks have other numbers
}

// Tasks returns the tasks that a query selects.
func (r *Run) Tasks(q Query) (Tasks, error) {
	t := r.table
	unsearched := 0
	if q.Text != "" && !isWholeNumber(q.Text) {
		unsearched = r.readOutputEnds()
	}
	isSelected, selectorErr := t.selection(q.Selector)
	match, err := t.filter(q, isSelected)
	if err != nil {
		return Tasks{}, err
	}
	compare, err := r.order(q.Sort, q.Descending)
	if err != nil {
		return Tasks{}, err
	}

	page := Tasks{
		Total:   len(t.rows) - t.count[dropped],
		States:  make(map[string]int),
		Sites:   r.siteNames(),
		Params:  []Param{},
		Metrics: t.metricNames(),

		Outdated:   t.countOutdated(),
		Unsearched: unsearched,
	}
	if selectorErr != nil {
		page.SelectorError = format.ShortenedFailures(hint.Of(selectorErr), maxMessage)
	}

	for s, n := range t.count {
		isHidden := state(s) == dropped || (state(s) == cancelled && n == 0)
		if !isHidden {
			page.States[stateNames[s]] = n
		}
	}
	for _, p := range t.params {
		listed := Param{Name: p.name}
		if len(p.values) <= maxChoices && !slices.ContainsFunc(p.values, func(v string) bool { return len(v) > maxText }) {
			listed.Values = p.values
		}
		page.Params = append(page.Params, listed)
	}

	groups := t.failures()
	page.Failures = first(groups, maxFailureGroups)
	page.MoreFailures = len(groups) - len(page.Failures)

	offset := min(max(0, q.Offset), len(t.rows))
	indices, matched := t.top(offset+max(0, q.Limit), match, compare)
	page.Matched = matched
	page.Rows = r.rowsAt(indices[min(offset, len(indices)):])
	return page, nil
}

// siteNames returns the run's sites, followed by any other sites at which an earlier run executed tasks.
func (r *Run) siteNames() []string {
	names := []string{}
	for _, site := range r.info.Status.Sites {
		names = append(names, site.Site)
	}
	for _, place := range r.table.places.values[1:] {
		if !slices.Contains(names, place.Site) {
			names = append(names, place.Site)
		}
	}
	return names
}

// metricNames lists the metrics in the order of their first appearance. Those that are equal in all tasks follow the
// others, and those that repeat a parameter come last.
func (t *table) metricNames() []string {
	names := each(t.metrics, func(m *metric) string { return m.name })
	varies := make(map[string]bool)
	for _, m := range t.metrics {
		varies[m.name] = m.varies()
	}
	slices.SortStableFunc(names, func(a, b string) int {
		return cmp.Or(trueFirst(t.param(a) == nil, t.param(b) == nil), trueFirst(varies[a], varies[b]))
	})
	return names
}

// varies reports whether two tasks have different values.
func (m *metric) varies() bool {
	seen := math.NaN()
	for _, x := range m.values {
		if math.IsNaN(seen) {
			seen = x
		} else if x != seen && !math.IsNaN(x) {
			return true
		}
	}
	return false
}

// countOutdated returns the number of outdated results.
func (t *table) countOutdated() (n int) {
	if len(t.changes.values) == 1 { // no task has ever been marked
		return 0
	}
	for i := range t.rows {
		if t.rows[i].changed != 0 {
			n++
		}
	}
	return n
}

func (r *Run) rowsAt(indices []int) []Task {
	list := make([]Task, len(indices))
	for i, index := range indices {
		list[i] = r.rowAt(index)
	}
	return list
}

// runOf returns the run in which a task has ended.
func (r *Run) runOf(one *row) string { return cmp.Or(r.table.runs.values[one.run], r.info.Header.Run) }

func (r *Run) rowAt(index int) Task {
	t := r.table
	one := &t.rows[index]
	task := Task{
		Task:    t.sweep.Number(index),
		State:   one.state.String(),
		Place:   t.places.values[one.place],
		Seconds: round(r.seconds(one)),
		Exit:    int(one.exit),
		Retries: max(t.retries[index], int(one.attempt)-1),
		CPU:     round(float64(one.cpu)),
		Memory:  one.memory,
		Result:  shortened(one.result),
		Error:   t.reasons.values[one.reason],

		Outdated:  format.Shortened(t.changes.values[one.changed], maxText),
		Extracted: shortened(one.added),
	}

	if one.state.ended() {
		task.Run = r.runOf(one)
	}
	if one.started() {
		task.Start = new(round(one.start))
	}
	if one.state == failed {
		task.Failure = int(t.groups[one.reason])
	}

	for _, p := range t.params {
		task.Params = append(task.Params, format.Shortened(p.values[p.of(index)], maxText))
	}
	for _, m := range t.metrics {
		if x := m.values[index]; !math.IsNaN(x) {
			if task.Metrics == nil {
				task.Metrics = make(map[string]float64)
			}
			task.Metrics[m.name] = x
		}
	}
	return task
}

// started reports whether the task has a known start time.
func (one *row) started() bool { return one.state != waiting && !math.IsNaN(one.start) }

// seconds returns the run time of a task so far.
func (r *Run) seconds(one *row) float64 {
	if one.state == running && one.seconds == 0 && one.started() {
		return max(0, r.now-one.start)
	}
	return float64(one.seconds)
}

// isShown reports whether the lists include the task with the given index.
func (t *table) isShown(index int) bool { return t.rows[index].state != dropped }

// filter returns a function that reports whether a query selects the task with the given index. IsSelected
// stands for the query's selector.
func (t *table) filter(q Query, isSelected func(index int) bool) (func(index int) bool, error) {
	tests := []func(index int) bool{isSelected}

	if q.State == "outdated" {
		tests = append(tests, func(i int) bool { return t.rows[i].changed != 0 })
	} else if q.State != "" {
		want := slices.Index(stateNames[:], q.State)
		if want < 0 {
			return nil, fmt.Errorf("%w: unknown state %q", ErrQuery, q.State)
		}
		tests = append(tests, func(i int) bool { return t.rows[i].state == state(want) })
	}
	if q.Site != "" {
		ok := each(t.places.values, func(p Place) bool { return p.Site == q.Site })
		tests = append(tests, func(i int) bool { return ok[t.rows[i].place] })
	}
	if q.Failure != 0 {
		tests = append(tests, func(i int) bool { return t.rows[i].state == failed && int(t.groups[t.rows[i].reason]) == q.Failure })
	}

	for name, value := range q.Params {
		p := t.param(name)
		if p == nil {
			return nil, fmt.Errorf("%w: the sweep has no parameter %q", ErrQuery, name)
		}
		ok := each(p.values, func(v string) bool { return v == value })
		tests = append(tests, func(i int) bool { return ok[p.of(i)] })
	}
	if q.Text != "" {
		tests = append(tests, t.search(q.Text))
	}

	return func(index int) bool {
		for _, test := range tests {
			if !test(index) {
				return false
			}
		}
		return true
	}, nil
}

// each returns the results of calling f with each element of list.
func each[T, R any](list []T, f func(T) R) []R {
	results := make([]R, len(list))
	for i, element := range list {
		results[i] = f(element)
	}
	return results
}

// order returns a function that compares two tasks by a column.
func (r *Run) order(column string, descending bool) (func(a, b int) int, error) {
	t := r.table
	sign := 1
	if descending {
		sign = -1
	}

	byNumber := func(key func(index int) float64) func(a, b int) int {
		return func(a, b int) int {
			x := key(a)
			y := key(b)
			return cmp.Or(trueFirst(!math.IsNaN(x), !math.IsNaN(y)), sign*cmp.Compare(x, y))
		}
	}
	byText := func(key func(index int) string) func(a, b int) int {
		return func(a, b int) int {
			x := key(a)
			y := key(b)
			return cmp.Or(trueFirst(x != "", y != ""), sign*strings.Compare(x, y))
		}
	}
	ifKnown := func(x float64, known bool) float64 {
		if known {
			return x
		}
		return math.NaN()
	}

	switch column {
	case "", "task":
		return func(a, b int) int { return sign * cmp.Compare(t.sweep.Number(a), t.sweep.Number(b)) }, nil
	case "state":
		return byText(func(i int) string { return t.rows[i].state.String() }), nil
	case "site":
		return byText(func(i int) string { return t.places.values[t.rows[i].place].Site }), nil
	case "host":
		return byText(func(i int) string { return t.places.values[t.rows[i].place].Host }), nil
	case "result":
		return byText(func(i int) string { return cmp.Or(t.reasons.values[t.rows[i].reason], t.rows[i].result) }), nil
	case "start_s":
		return byNumber(func(i int) float64 { return ifKnown(t.rows[i].start, t.rows[i].started()) }), nil
	case "seconds":
		return byNumber(func(i int) float64 {
			return ifKnown(r.seconds(&t.rows[i]), t.rows[i].state == running || t.rows[i].state.ended())
		}), nil
	case "cpu_s":
		return byNumber(func(i int) float64 { return ifKnown(float64(t.rows[i].cpu), t.rows[i].measured()) }), nil
	case "memory":
		return byNumber(func(i int) float64 { return ifKnown(float64(t.rows[i].memory), t.rows[i].memory > 0) }), nil
	}

	kind, name, _ := strings.Cut(column, ".")
	if m := t.metric(name); kind == "metric" && m != nil {
		return byNumber(func(i int) float64 { return m.values[i] }), nil
	}
	p := t.param(name)
	switch {
	case kind != "param" || p == nil:
		return nil, fmt.Errorf("%w: unknown column %q", ErrQuery, column)
	case p.numbers != nil:
		return byNumber(func(i int) float64 { return p.numbers[p.of(i)] }), nil
	}
	return byText(func(i int) string { return p.values[p.of(i)] }), nil
}

// measured reports whether the task's CPU time is known.
func (one *row) measured() bool { return one.cpu > 0 || one.memory > 0 }

// top returns the indices of the first n matching tasks in the given order, and the number of all matching
// tasks. Equal tasks are ordered by index. It sorts only candidates, so a small n needs about one comparison
// for each task.
func (t *table) top(n int, match func(index int) bool, compare func(a, b int) int) (indices []int, matched int) {
	total := func(a, b int) int { return cmp.Or(compare(a, b), cmp.Compare(a, b)) }
	// Start at the better end, because many columns grow with the index.
	backward := len(t.rows) > 0 && compare(len(t.rows)-1, 0) < 0
	bound := -1 // the worst task that is known to be among the first n

	for i := range t.rows {
		if backward {
			i = len(t.rows) - 1 - i
		}
		if !match(i) {
			continue
		}
		matched++
		if n == 0 || (bound >= 0 && total(i, bound) > 0) {
			continue
		}

		indices = append(indices, i)
		if len(indices) == 2*n {
			slices.SortFunc(indices, total)
			indices = indices[:n]
			bound = indices[n-1]
		}
	}

	slices.SortFunc(indices, total)
	return first(indices, n), matched
}

// failures returns the groups of failed tasks, largest first.
func (t *table) failures() []FailureGroup {
	groups := make(map[int32]*FailureGroup)
	for i, left := 0, t.count[failed]; left > 0; i++ {
		one := &t.rows[i]
		if one.state != failed {
			continue
		}
		left--
		id := t.groups[one.reason]
		if groups[id] == nil {
			groups[id] = &FailureGroup{ID: int(id), Task: t.sweep.Number(i), Error: t.reasons.values[one.reason]}
		}
		groups[id].Count++
		groups[id].Varies = groups[id].Varies || groups[id].Error != t.reasons.values[one.reason]
	}

	list := make([]FailureGroup, 0, len(groups))
	for group := range maps.Values(groups) {
		list = append(list, *group)
	}
	slices.SortFunc(list, func(a, b FailureGroup) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Task, b.Task)) })
	return list
}
