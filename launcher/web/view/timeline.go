package view

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	maxSeries = 8  // the smaller sites beyond this number share one series
	maxWaits  = 60 // queue waits in a timeline; the longest are listed
	markSlots = 60 // incidents of one kind in the same 60th of a timeline are merged
)

// A Window selects the part of a run that a timeline shows.
type Window struct {
	From, To float64 // a zero To means the end of the run
	Buckets  int     // number of equal intervals, at least 1
	Bars     int     // single tasks are listed only if the window has at most this many
}

// Timeline is the activity of a run over time.
type Timeline struct {
	From float64 `json:"from_s"`
	To   float64 `json:"to_s"`
	End  float64 `json:"end_s"` // duration of the whole run so far

	// Series has the mean number of busy workers in each interval, by site. A worker of a sweep is busy while it
	// runs a task. For a session, Series has the slots of the pilots instead.
	Series []Series  `json:"series"`
	Slots  []float64 `json:"slots"` // mean number of slots of all pilots in each interval
	Waits  []Wait    `json:"waits"`
	Marks  []Mark    `json:"marks"`

	Tasks int     `json:"tasks"` // number of tasks that ran in the window
	Lanes []Place `json:"lanes"` // rows in which the bars do not overlap
	Bars  []Bar   `json:"bars"`  // the tasks; empty if there are too many
}

// A Series is one layer of the timeline's stacked chart.
type Series struct {
	Site   string    `json:"site"` // empty for the sum of the smaller sites
	Values []float64 `json:"values"`
}

// A Bar is one task on the timeline.
type Bar struct {
	Task    int     `json:"task"`
	State   string  `json:"state"`
	Lane    int     `json:"lane"` // index in [Timeline.Lanes]
	Start   float64 `json:"start_s"`
	Seconds float64 `json:"seconds"`
}

// Timeline returns the activity of the run in a window.
func (r *Run) Timeline(w Window) Timeline {
	const shortest = 1e-3
	end := max(r.now, shortest)
	w.From = min(max(0, w.From), end-shortest)
	w.To = min(max(cmp.Or(w.To, end), w.From+shortest), end)
	line := Timeline{
		From:  round(w.From),
		To:    round(w.To),
		End:   round(end),
		Waits: []Wait{},
		Marks: w.marks(r.history.marks),
		Lanes: []Place{},
		Bars:  []Bar{},
	}

	slots := make([]float64, w.Buckets)
	offered := make(bySite)
	for _, p := range r.history.pilots {
		if p.Role == wire.RolePilot {
			w.spread(slots, p.from, p.to, p.Slots)
			w.spread(offered.of(p.site, w), p.from, p.to, p.Slots)
		}
	}
	line.Slots = each(slots, roundMean)
	if r.info.Name != "" {
		line.Series = r.series(offered, w.Buckets)
	} else {
		line.Series = r.series(r.busyWorkers(w), w.Buckets)
	}

	for _, wait := range r.history.waits {
		if wait.From < w.To && wait.To > w.From {
			line.Waits = append(line.Waits, Wait{wait.Site, round(wait.From), round(min(wait.To, end)), wait.Reason})
		}
	}
	slices.SortStableFunc(line.Waits, func(a, b Wait) int { return cmp.Compare(b.To-b.From, a.To-a.From) })
	line.Waits = first(line.Waits, maxWaits)

	var indices []int
	for i := range r.table.rows {
		one := &r.table.rows[i]
		if !one.started() || one.start > w.To || one.start+r.seconds(one) < w.From {
			continue
		}
		line.Tasks++
		if line.Tasks <= w.Bars {
			indices = append(indices, i)
		}
	}
	if line.Tasks <= w.Bars {
		line.Lanes, line.Bars = r.bars(indices)
	}
	return line
}

func roundMean(x float64) float64 { return math.Round(x*100) / 100 }

// bySite holds a value for each interval of a window, by site.
type bySite map[string][]float64

func (b bySite) of(site string, w Window) []float64 {
	if b[site] == nil {
		b[site] = make([]float64, w.Buckets)
	}
	return b[site]
}

// busyWorkers returns the mean number of busy workers.
func (r *Run) busyWorkers(w Window) bySite {
	h := &r.history
	t := r.table
	workers := make(bySite)
	for _, s := range h.workers {
		w.spread(workers.of(s.site, w), s.from, s.to, 1)
	}
	known := r.complete && (!r.info.Running || t.knowsRunning)
	if !r.isSweep() || !known {
		return workers
	}

	busy := make(bySite)
	attempts := h.wasted
	if r.info.Ended && t.count[waiting] > 0 && t.count[stopped] == 0 { // otherwise the stopped workers were idle, or their tasks have rows
		attempts = slices.Concat(attempts, h.cutShort)
	}
	for _, s := range attempts {
		w.spread(busy.of(s.site, w), s.from, s.to, 1)
	}

	byPlace := make([][]float64, len(t.places.values))
	for i := range t.rows {
		one := &t.rows[i]
		if !one.started() {
			continue
		}
		if byPlace[one.place] == nil {
			byPlace[one.place] = busy.of(t.places.values[one.place].Site, w)
		}
		w.spread(byPlace[one.place], one.start, one.start+r.seconds(one), 1)
	}
	// A task counts as running until its result has arrived, so the sum can exceed the number of workers. That
	// number is unknown while no launcher is running.
	for site, limits := range workers {
		values := busy.of(site, w)
		for i, limit := range limits {
			if limit > 0 {
				values[i] = min(values[i], limit)
			}
		}
	}
	return busy
}

// spread adds weight to each interval of the window, in proportion to the part of it that lies between two times.
func (w Window) spread(buckets []float64, from, to float64, weight int) {
	scale := float64(len(buckets)) / (w.To - w.From)
	from = max(0, (from-w.From)*scale)
	to = min(float64(len(buckets)), (to-w.From)*scale)
	for from < to {
		next := min(to, math.Floor(from)+1)
		buckets[int(from)] += float64(weight) * (next - from)
		from = next
	}
}

// series returns the layers of the chart in the order of the run's sites.
func (r *Run) series(values bySite, buckets int) []Series {
	names := slices.DeleteFunc(r.siteNames(), func(name string) bool { return values[name] == nil })
	largest := slices.Clone(names)
	slices.SortStableFunc(largest, func(a, b string) int { return cmp.Compare(slices.Max(values[b]), slices.Max(values[a])) })
	largest = first(largest, maxSeries)

	list := []Series{}
	rest := make([]float64, buckets)
	for _, name := range names {
		if slices.Contains(largest, name) {
			list = append(list, Series{name, each(values[name], roundMean)})
			continue
		}
		for i, x := range values[name] {
			rest[i] += x
		}
	}

	if len(names) > maxSeries {
		list = append(list, Series{Values: each(rest, roundMean)})
	}
	return list
}

// marks returns the incidents in the window, and merges those of one kind that are close together.
func (w Window) marks(all []Mark) []Mark {
	list := []Mark{}
	latest := make(map[MarkKind]int)
	for _, mark := range all {
		if mark.At < w.From || mark.At > w.To {
			continue
		}
		i, ok := latest[mark.Kind]
		if !ok || mark.At-list[i].At > (w.To-w.From)/markSlots {
			i = len(list)
			latest[mark.Kind] = i
			mark.At = round(mark.At)
			list = append(list, mark)
		}
		list[i].Count++
	}
	return list
}

// laneSlack returns the overlap in seconds that a task may have with the previous one in its lane. Start times are
// estimates, because they are measured with another host's clock. The task's bar is moved by the overlap.
func laneSlack(seconds float32) float64 { return min(0.25, 0.002+0.05*float64(seconds)) }

// bars arranges tasks in lanes, so that the bars in a lane do not overlap. A host gets as many lanes as it ran
// tasks at the same time.
func (r *Run) bars(indices []int) (lanes []Place, bars []Bar) {
	t := r.table
	sites := r.siteNames()

	order := make([]int32, len(t.places.values)) // the places, sorted by site and host
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortFunc(order, func(a, b int32) int {
		x := t.places.values[a]
		y := t.places.values[b]
		return cmp.Or(cmp.Compare(slices.Index(sites, x.Site), slices.Index(sites, y.Site)), compareHosts(x.Host, y.Host))
	})

	byPlace := make([][]int, len(order))
	for _, i := range indices {
		byPlace[t.rows[i].place] = append(byPlace[t.rows[i].place], i)
	}

	lanes = []Place{}
	bars = make([]Bar, 0, len(indices))
	for _, place := range order {
		slices.SortStableFunc(byPlace[place], func(a, b int) int { return cmp.Compare(t.rows[a].start, t.rows[b].start) })
		base := len(lanes)
		var ends []float64 // of this place's lanes
		for _, i := range byPlace[place] {
			one := &t.rows[i]

			lane := slices.IndexFunc(ends, func(end float64) bool { return end <= one.start })
			if lane < 0 {
				lane = slices.IndexFunc(ends, func(end float64) bool { return end <= one.start+laneSlack(one.seconds) })
			}
			if lane < 0 {
				lane = len(ends)
				ends = append(ends, math.Inf(-1))
				lanes = append(lanes, t.places.values[place])
			}

			bar := Bar{
				Task:    t.sweep.Number(i),
				State:   one.state.String(),
				Lane:    base + lane,
				Start:   round(max(one.start, ends[lane])),
				Seconds: round(r.seconds(one)),
			}
			ends[lane] = bar.Start + bar.Seconds
			bars = append(bars, bar)
		}
	}
	return lanes, bars
}

// taskName returns the name of a task or a worker, such as "task 7".
func (r *Run) taskName(number int) string {
	if r.isSweep() {
		return "task " + strconv.Itoa(number)
	}
	return "worker " + strconv.Itoa(number)
}
