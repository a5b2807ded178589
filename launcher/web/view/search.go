package view

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// Limits on the output that a search reads, and keeps in memory for the next one.
const (
	searchedEnd     = 16 << 10 // bytes of each stream
	maxSearched     = 10_000   // tasks
	maxSearchedSize = 32 << 20 // bytes of all tasks
)

// outputEnds holds the end of the output of ended tasks, in lower case.
type outputEnds struct {
	byIndex map[int]string
	size    int
}

// forget removes the output of a task whose row is replaced.
func (o *outputEnds) forget(index int) {
	o.size -= len(o.byIndex[index])
	delete(o.byIndex, index)
}

// readOutputEnds adds the output of further tasks to r.table.outputs, failed ones first. It returns the number of ended
// tasks that are left out.
func (r *Run) readOutputEnds() (omitted int) {
	t := r.table
	o := &t.outputs
	if o.byIndex == nil {
		o.byIndex = make(map[int]string)
	}
	ended := t.count[failed] + t.count[stopped] + t.count[done]
	hasRoom := func() bool { return r.hasOut && len(o.byIndex) < maxSearched && o.size < maxSearchedSize }

	for _, want := range []state{failed, stopped, done} {
		for i := 0; t.count[want] > 0 && i < len(t.rows) && hasRoom(); i++ {
			if _, isRead := o.byIndex[i]; isRead || t.rows[i].state != want {
				continue
			}
			d := Detail{Task: Task{Task: t.sweep.Number(i)}}
			if r.readSaved(&d, i, searchedEnd) != nil {
				return ended - len(o.byIndex)
			}
			o.byIndex[i] = strings.ToLower(d.Stdout.Text + "\n" + d.Stderr.Text)
			o.size += len(o.byIndex[i])
		}
	}
	return ended - len(o.byIndex)
}

func isWholeNumber(text string) bool { return strings.Trim(text, "0123456789") == "" }

// search returns a function that reports whether a task contains text, in any case. Most output contains any short
// number, so a whole number matches only what the task's row shows.
func (t *table) search(text string) func(index int) bool {
	text = strings.ToLower(text)
	contains := func(s string) bool { return strings.Contains(strings.ToLower(s), text) }
	hosts := each(t.places.values, func(p Place) bool { return contains(p.Host) })
	reasons := each(t.reasons.values, contains)
	values := each(t.params, func(p *param) []bool { return each(p.values, contains) })
	isInLabels := func(index int) bool {
		for i, p := range t.params {
			if values[i][p.of(index)] {
				return true
			}
		}
		return hosts[t.rows[index].place] || reasons[t.rows[index].reason]
	}

	if !isWholeNumber(text) {
		return func(index int) bool {
			one := &t.rows[index]
			isPrinted := contains(one.result) || strings.Contains(t.outputs.byIndex[index], text)
			return isPrinted || contains(one.added) || isInLabels(index)
		}
	}

	number, _ := strconv.ParseFloat(text, 64) // too many digits give +Inf, which matches nothing
	return func(index int) bool {
		isMetric := slices.ContainsFunc(t.metrics, func(m *metric) bool { return m.values[index] == number })
		if isMetric || float64(t.sweep.Number(index)) == number || isInLabels(index) {
			return true
		}
		return contains(t.rows[index].result) && t.showsResult(index) && contains(shortened(t.rows[index].result))
	}
}

// showsResult reports whether the row of a task shows its last line, and not an error or the metrics in that line.
func (t *table) showsResult(index int) bool {
	one := &t.rows[index]
	hasMetrics := slices.ContainsFunc(t.metrics, func(m *metric) bool { return !math.IsNaN(m.values[index]) })
	isData := strings.HasPrefix(strings.TrimSpace(one.result), "{") || !math.IsNaN(parseNumber(one.result))
	hasColumns := hasMetrics && isData
	return one.reason == 0 && !hasColumns
}
