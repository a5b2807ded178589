package view

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

const (
	maxBins = 48 // intervals of a parameter in a plot
	maxBest = 10
)

// Results relates one metric of the successful tasks to the parameters of the sweep.
type Results struct {
	Metrics []string `json:"metrics"`          // all metrics; empty if no task has printed a number
	Metric  string   `json:"metric,omitempty"` // the metric that is shown
	Goal    string   `json:"goal,omitempty"`   // "min" or "max": the direction that the metric's name suggests
	Count   int      `json:"count"`            // tasks that have the metric
	Missing int      `json:"missing"`          // successful tasks that do not

	Outdated int `json:"outdated,omitempty"` // tasks among Count whose results are outdated

	Lowest  []Task  `json:"lowest"`  // the ten tasks with the lowest values, lowest first
	Highest []Task  `json:"highest"` // the ten with the highest values, highest first
	Plots   []Plot  `json:"plots"`   // one for each parameter, or one for the task number
	Points  []Point `json:"points"`  // a random sample of the tasks, which includes the lowest and the highest
}

// A Plot summarizes a metric along one parameter. It covers all tasks.
type Plot struct {
	Param string `json:"param"`
	// Scale is "linear" or "log" if the parameter's values are numbers. Otherwise it is "category", and X is the
	// position of a value in the parameter's list.
	Scale string `json:"scale"`
	Bins  []Bin  `json:"bins"`

	// Zero is the place of the value 0 on a logarithmic scale. It is omitted if the parameter lacks that value.
	Zero float64 `json:"zero,omitempty"`
}

// A Bin summarizes the tasks with one value of a parameter, or with a range of its values.
type Bin struct {
	Label string  `json:"label"` // the first value
	From  float64 `json:"from"`  // X of the first value
	To    float64 `json:"to"`    // X of the last value
	Count int     `json:"count"`
	Min   float64 `json:"min"`
	Mean  float64 `json:"mean"`
	Max   float64 `json:"max"`
}

// A Point is one task in all plots.
type Point struct {
	Task int       `json:"task"`
	X    []float64 `json:"x"` // one for each plot
	Y    float64   `json:"y"`

	Outdated bool `json:"outdated,omitempty"`
}

var (
	metricWord     = lazyregexp.New(`[A-Z]*[a-z0-9]*`) // also splits names such as valAccuracy
	metricPart     = lazyregexp.New(`[A-Za-z0-9]+`)    // keeps names such as mAP whole
	lowerIsBetter  = []string{"cost", "err", "error", "loss", "penalty", "time"}
	higherIsBetter = []string{
		"acc", "accuracy", "auc", "auroc", "bleu", "f1", "fitness", "iou", "map", "precision", "r2", "recall",
		"reward", "score", "speedup", "success", "throughput",
	}
)

// goalOf guesses from a metric's name whether it should be minimized or maximized.
func goalOf(name string) string {
	parts := slices.Concat(metricWord.FindAllString(name, -1), metricPart.FindAllString(name, -1))
	words := each(parts, strings.ToLower)
	has := func(list []string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(list, word) })
	}
	if has(higherIsBetter) && !has(lowerIsBetter) {
		return "max"
	}
	return "min"
}

// Results plots the named metric. If name is empty, it plots the first metric.
// The result has about the given number of points.
func (r *Run) Results(name string, points int) (Results, error) {
	t := r.table
	res := Results{Metrics: t.metricNames(), Lowest: []Task{}, Highest: []Task{}, Plots: []Plot{}, Points: []Point{}}
	if name == "" && len(t.metrics) == 0 {
		res.Missing = t.count[done]
		return res, nil
	}
	if name == "" {
		name = res.Metrics[0]
	}
	m := t.metric(name)
	if m == nil {
		return res, fmt.Errorf("%w: no task has printed %q", ErrQuery, name)
	}
	res.Metric = name
	res.Goal = goalOf(name)

	has := func(i int) bool { return !math.IsNaN(m.values[i]) }
	lowest, count := t.top(maxBest, has, func(a, b int) int { return cmp.Compare(m.values[a], m.values[b]) })
	highest, _ := t.top(maxBest, has, func(a, b int) int { return cmp.Compare(m.values[b], m.values[a]) })
	res.Count = count
	res.Missing = t.count[done] - count
	res.Lowest = r.rowsAt(lowest)
	res.Highest = r.rowsAt(highest)
	if count == 0 {
		return res, nil
	}

	axes := t.axes()
	for _, a := range axes {
		res.Plots = append(res.Plots, a.plot(m))
	}
	// Every task draws a number, so that the sample changes little while the sweep runs.
	random := rand.New(rand.NewPCG(1, 1))
	share := float64(points) / float64(count)
	for i, y := range m.values {
		outdated := t.rows[i].changed != 0
		if outdated && has(i) {
			res.Outdated++
		}

		extreme := i == lowest[0] || i == highest[0]
		if (random.Float64() < share && has(i)) || extreme {
			x := each(axes, func(a *axis) float64 { return a.x[a.of(i)] })
			res.Points = append(res.Points, Point{Task: t.sweep.Number(i), X: x, Y: y, Outdated: outdated})
		}
	}
	return res, nil
}

// An axis places the values of a parameter on the horizontal axis of a plot.
type axis struct {
	name, scale string
	of          func(index int) int    // returns the position of a task's value
	label       func(value int) string // returns the text of a value
	x           []float64              // by value
	zero        float64                // see [Plot].Zero
	bin         []uint8                // by value
}

// axes returns an axis for each parameter. A sweep without parameters has one for the task number.
func (t *table) axes() []*axis {
	if t.cachedAxes != nil {
		return t.cachedAxes
	}

	for _, p := range t.params {
		a := &axis{name: p.name, scale: "linear", of: p.of, x: p.numbers}
		a.label = func(value int) string { return format.Shortened(p.values[value], maxText) }
		if p.numbers == nil {
			a.scale = "category"
			for i := range p.values {
				a.x = append(a.x, float64(i))
			}
		}
		t.cachedAxes = append(t.cachedAxes, a)
	}

	if len(t.params) == 0 {
		t.cachedAxes = []*axis{{
			name:  "task",
			scale: "linear",
			of:    func(index int) int { return index },
			label: func(index int) string { return fmt.Sprint(t.sweep.Number(index)) },
			x:     each(t.sweep.Numbers, func(n int) float64 { return float64(n) }),
		}}
	}

	for _, a := range t.cachedAxes {
		a.divide()
	}
	return t.cachedAxes
}

// divide assigns the values to bins of equal size, and chooses a logarithmic scale if they span at least two orders of
// magnitude and that spreads them better. The value 0 is then placed one order of magnitude below the others.
func (a *axis) divide() {
	order := make([]int, len(a.x))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int { return cmp.Compare(a.x[i], a.x[j]) })
	a.bin = make([]uint8, len(order))
	for position, value := range order {
		a.bin[value] = uint8(position * min(maxBins, len(order)) / len(order))
	}

	hasZero := len(order) > 3 && a.x[order[0]] == 0 // two further values would show no pattern
	if hasZero {
		order = order[1:]
	}
	low := a.x[order[0]]
	median := a.x[order[(len(order)-1)/2]]
	high := a.x[order[len(order)-1]]
	spansOrders := low > 0 && high >= 100*low
	isSkewed := median < 0.35*high
	if a.scale != "linear" || !spansOrders || !isSkewed {
		return
	}
	a.scale = "log"
	if hasZero {
		a.zero = low / 10
	}
}

func (a *axis) plot(m *metric) Plot {
	bins := make([]Bin, maxBins)
	firstValue := make([]int, maxBins)

	for i, y := range m.values {
		if math.IsNaN(y) {
			continue
		}
		value := a.of(i)
		x := a.x[value]
		at := a.bin[value]
		b := &bins[at]
		if b.Count == 0 {
			*b = Bin{From: x, To: x, Min: y, Max: y}
		}
		if x <= b.From {
			b.From = x
			firstValue[at] = value
		}
		b.Count++
		b.To = max(b.To, x)
		b.Min = min(b.Min, y)
		b.Max = max(b.Max, y)
		b.Mean += y
	}

	plot := Plot{Param: a.name, Scale: a.scale, Zero: a.zero}
	for at, b := range bins {
		if b.Count > 0 {
			b.Mean /= float64(b.Count)
			b.Label = a.label(firstValue[at])
			plot.Bins = append(plot.Bins, b)
		}
	}
	return plot
}
