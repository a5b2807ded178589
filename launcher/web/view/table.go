package view

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// A state is the state of a task.
type state uint8

const (
	waiting state = iota
	running
	skipped // unfinished, and no longer named by the sweep
	cancelled
	dropped // omitted from all counts, and from lists unless a selector names this state
	done
	failed
	stopped // the task was stopped with its run, or the worker was lost or stopped
	stateCount
)

var stateNames = [stateCount]string{"waiting", "running", "skipped", "cancelled", "dropped", "done", "failed", "stopped"}

func (s state) String() string { return stateNames[s] }

func (s state) ended() bool { return s >= done }

func stateOfTask(exit int, wasStopped bool) state {
	switch {
	case exit == 0:
		return done
	case wasStopped:
		return stopped
	}
	return failed
}

// A row holds one task. The zero value is a waiting task.
type row struct {
	result  string
	added   string  // see [tasks.Row].Extracted
	start   float64 // NaN if unknown
	memory  int64
	seconds float32
	cpu     float32
	place   int32 // in table.places
	run     int32 // in table.runs; 0 for this run
	reason  int32 // in table.reasons
	changed int32 // in table.changes; 0 unless the result is outdated
	attempt int32 // only for workers
	exit    int16
	state   state
}

// setExtracted replaces the extracted object of a task.
func (t *table) setExtracted(index int, object string) {
	if t.rows[index].added != object {
		t.rows[index].added = object
		t.setMetrics(index)
	}
}

// dropEmptyMetrics removes the metrics that no task has any more.
func (t *table) dropEmptyMetrics() {
	isNumber := func(x float64) bool { return !math.IsNaN(x) }
	t.metrics = slices.DeleteFunc(t.metrics, func(m *metric) bool { return !slices.ContainsFunc(m.values, isNumber) })
	t.nameMetrics()
}

// nameMetrics gives each metric a distinct name. The keys of the last lines keep theirs.
func (t *table) nameMetrics() {
	var taken []string
	for _, m := range t.metrics {
		if !m.isExtracted {
			m.name = m.key
			taken = append(taken, m.name)
		}
	}
	for _, m := range t.metrics {
		if m.isExtracted {
			m.name = tasks.ExtractedName(m.key, taken)
			taken = append(taken, m.name)
		}
	}
}

// A Place is a host at a site.
type Place struct {
	Site string `json:"site,omitempty"`
	Host string `json:"host,omitempty"`
}

// An interner numbers distinct values. The zero value of T has the number 0.
type interner[T comparable] struct {
	values []T
	ids    map[T]int32
}

func newInterner[T comparable]() interner[T] {
	var zero T
	return interner[T]{values: []T{zero}, ids: map[T]int32{zero: 0}}
}

func (in *interner[T]) id(value T) int32 {
	id, ok := in.ids[value]
	if !ok {
		id = int32(len(in.values))
		in.values = append(in.values, value)
		in.ids[value] = id
	}
	return id
}

// A table holds all tasks of a run, by index.
type table struct {
	sweep   *tasks.Sweep
	rows    []row
	index   func(number int) int // returns the index of the task with a number, or -1
	count   [stateCount]int
	retries map[int]int // number of discarded attempts, by index
	params  []*param
	metrics []*metric

	cachedAxes []*axis
	outputs    outputEnds // for searches

	running      []int         // indices of the tasks that the launcher last reported as running
	busy         map[Place]int // number of those tasks on each host
	knowsRunning bool          // the launcher answered the last request for them

	places   interner[Place]
	runs     interner[string]
	changes  interner[string]
	reasons  interner[string]
	patterns interner[string] // the groups of failures; see failurePattern
	groups   []int32          // the pattern of each reason
}

// A param is a parameter of a sweep.
type param struct {
	name    string
	values  []string  // the distinct values
	stride  int       // number of consecutive tasks with the same value
	order   []int32   // for each element of the sweep's list of values, its position in values
	numbers []float64 // the values as numbers; nil unless all are numbers
}

// of returns the position of a task's value in p.values.
func (p *param) of(index int) int { return int(p.order[index/p.stride%len(p.order)]) }

// newParam returns the view of a parameter. The parameters of a table or an extended sweep repeat their values.
func newParam(from tasks.Param, stride int) *param {
	p := &param{name: cmp.Or(from.Name, "value"), stride: stride, order: make([]int32, len(from.Values))}
	positions := make(map[string]int32)
	for i, value := range from.Values {
		value = record.PublicText(value) // the page filters by the values that it shows
		at, ok := positions[value]
		if !ok {
			at = int32(len(p.values))
			positions[value] = at
			p.values = append(p.values, value)
		}
		p.order[i] = at
	}

	p.numbers = parseNumbers(p.values)
	return p
}

// A metric is a number that tasks print: their whole last line, a key of the JSON object in it, or an extracted key.
type metric struct {
	metricSource
	name   string
	values []float64 // by index; NaN if the task has not printed a finite number
}

// A metricSource is the place in a task's row that has the value of a metric.
type metricSource struct {
	key         string
	isExtracted bool
}

const (
	plainMetric = "result" // name of the metric for a last line that is a number

	// These limit the memory for metrics. Further keys are not plotted.
	maxMetrics      = 64
	maxMetricValues = 16 << 20
)

func newTable(sweep *tasks.Sweep) *table {
	t := &table{
		sweep:    sweep,
		index:    sweep.Indexer(),
		rows:     make([]row, sweep.Count()),
		places:   newInterner[Place](),
		runs:     newInterner[string](),
		changes:  newInterner[string](),
		reasons:  newInterner[string](),
		patterns: newInterner[string](),
		groups:   []int32{0},
		retries:  make(map[int]int),
	}
	t.count[waiting] = len(t.rows)
	for i, stride := range sweep.Strides() {
		t.params = append(t.params, newParam(sweep.Params[i], stride))
	}
	return t
}

// parseNumbers returns the values as numbers, or nil if any of them is not a finite number.
func parseNumbers(values []string) (numbers []float64) {
	for _, value := range values {
		x := parseNumber(value)
		if math.IsNaN(x) {
			return nil
		}
		numbers = append(numbers, x)
	}
	return numbers
}

// maxNumber is the largest magnitude of a number that is plotted. Sums and differences of such numbers are
// finite.
const maxNumber = 1e300

// parseNumber returns the decimal number in text, or NaN.
func parseNumber(text string) float64 {
	text = strings.TrimSpace(text)
	if text == "" || !strings.ContainsRune("0123456789+-.", rune(text[0])) || strings.ContainsAny(text, "xX_ ") {
		return math.NaN()
	}
	x, err := strconv.ParseFloat(text, 64)
	if err != nil || math.Abs(x) > maxNumber {
		return math.NaN()
	}
	return x
}

// set replaces the row of a task. It does nothing if index is negative.
func (t *table) set(index int, one row, reason string) {
	if index < 0 {
		return
	}

	if reason == "" && one.state == failed {
		reason = fmt.Sprintf("exit status %d, without an error message", one.exit)
	}
	one.reason = 0
	if reason != "" {
		one.reason = t.reasons.id(format.ShortenedWithHints(record.PublicText(reason), maxText))
	}
	if int(one.reason) == len(t.groups) {
		t.groups = append(t.groups, t.patterns.id(failurePattern(t.reasons.values[one.reason])))
	}

	t.count[t.rows[index].state]--
	t.count[one.state]++
	t.rows[index] = one
	t.outputs.forget(index)
	t.setMetrics(index)
}

// setMetrics updates the metrics of a task from its row.
func (t *table) setMetrics(index int) {
	one := &t.rows[index]
	for _, m := range t.metrics {
		m.values[index] = math.NaN()
	}

	if one.state != done {
		return
	}
	t.setMetric(metricSource{key: plainMetric}, index, one.result)
	for _, field := range tasks.Fields(one.result) {
		t.setMetric(metricSource{key: field.Key}, index, field.Value)
	}
	for _, field := range tasks.Fields(one.added) {
		t.setMetric(metricSource{key: field.Key, isExtracted: true}, index, field.Value)
	}
}

// shortened returns the start of a line that a task has printed. It first removes the logins of URLs, because a part of
// one could not be recognized later.
func shortened(line string) string { return format.Shortened(record.PublicText(line), maxText) }

func (t *table) setMetric(from metricSource, index int, text string) {
	x := parseNumber(text)
	if math.IsNaN(x) || len(from.key) > maxText {
		return
	}
	at := slices.IndexFunc(t.metrics, func(m *metric) bool { return m.metricSource == from })
	if at < 0 {
		if len(t.metrics) >= min(maxMetrics, maxMetricValues/len(t.rows)) {
			return
		}
		at = len(t.metrics)
		t.metrics = append(t.metrics, &metric{metricSource: from, values: slices.Repeat([]float64{math.NaN()}, len(t.rows))})
		t.nameMetrics()
	}
	t.metrics[at].values[index] = x
}

// metric returns the metric with the given name, or nil.
func (t *table) metric(name string) *metric {
	for _, m := range t.metrics {
		if m.name == name {
			return m
		}
	}
	return nil
}

// param returns the parameter with the given name, or nil.
func (t *table) param(name string) *param {
	for _, p := range t.params {
		if p.name == name {
			return p
		}
	}
	return nil
}

// stopRunning marks the workers that were running when a launcher died as stopped.
func (t *table) stopRunning(at float64) {
	for i := 0; t.count[running] > len(t.running) && i < len(t.rows); i++ {
		if one := t.rows[i]; one.state == running && one.attempt > 0 {
			one.state = stopped
			one.seconds = float32(at - one.start)
			t.set(i, one, "the launcher was killed")
		}
	}
}

// failurePattern returns an error line with each number replaced by "#". Failures with the same pattern form
// a group, because error lines often contain a seed, an address or a file's number.
func failurePattern(line string) string {
	var pattern []byte
	inNumber := false
	for i := range len(line) {
		c := line[i]
		switch {
		case inNumber && strings.IndexByte("0123456789abcdefx.", c) >= 0: // the number continues
		case c >= '0' && c <= '9':
			pattern = append(pattern, '#')
			inNumber = true
		default:
			pattern = append(pattern, c)
			inNumber = false
		}
	}
	return string(pattern)
}
