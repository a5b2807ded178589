package paper

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/examples/firstcapture/steal"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// Life is the lifetime of one worker, from its request to join the pool until it exits or is killed.
type Life struct {
	Site          string
	Joined, Ended mono.Instant
	Killed        bool
}

// Figures are the results of an experiment.
type Figures struct {
	Experiment int     `json:"experiment"`
	Scale      int     `json:"scale"`
	Stretch    int     `json:"stretch"`
	Seconds    float64 `json:"seconds"` // from the first worker's join to the last worker's exit
	Tasks      int     `json:"tasks"`
	Killed     int     `json:"killed"`
	// Efficiency is the total duration of the tasks whose results were used, divided by the sum of each
	// worker's cores times its lifetime.
	Efficiency    float64       `json:"efficiency"`
	Paper         float64       `json:"paper_efficiency"`
	Lost          int           `json:"lost"`       // the number of tasks without a correct result
	Duplicated    int           `json:"duplicated"` // the number of extra results for tasks that already had one
	Sites         []SiteFigures `json:"sites"`
	NodesOverTime []Sample      `json:"nodes_over_time"`
	Overlay       *sim.Overlay  `json:"-"`
}

// SiteFigures are the results for one site that had workers.
type SiteFigures struct {
	Name       string  `json:"name"`
	Nodes      int     `json:"nodes"`
	Cores      int     `json:"cores"`
	Efficiency float64 `json:"efficiency"`
}

// Sample is the number of working nodes from a point in time until the next sample.
type Sample struct {
	Seconds float64 `json:"seconds"`
	Nodes   int     `json:"nodes"`
}

// Measure computes the figures of a run that searched the trace scale times. It checks the leader's
// results against the trace. The map lives must not be empty.
func (e *Experiment) Measure(scale int, lives map[steal.ID]*Life, results []steal.Result) *Figures {
	f := &Figures{Experiment: e.Number, Scale: scale, Stretch: e.Stretch, Paper: e.Paper, Tasks: scale * len(e.Tasks)}
	f.Lost = f.Tasks
	seen := make([]bool, f.Tasks)
	counted := make(map[steal.ID]time.Duration)
	for _, r := range results {
		if task := e.Tasks[r.Task%len(e.Tasks)]; seen[r.Task] {
			f.Duplicated++
		} else if r.Value == task.Value {
			f.Lost--
			counted[r.By] += task.Took
		}
		seen[r.Task] = true
	}
	var allUsed, allAvailable time.Duration
	for _, s := range e.Sites {
		var used, available time.Duration
		nodes := 0
		for id, l := range lives {
			if l.Site == s.Name {
				nodes = nodes + 1
				used = used + counted[id]
				available = available + time.Duration(s.Cores)*l.Ended.Sub(l.Joined)
			}
		}
		allUsed = allUsed + used
		allAvailable = allAvailable + available
		if available > 0 {
			f.Sites = append(f.Sites, SiteFigures{s.Name, nodes, nodes * s.Cores, used.Seconds() / available.Seconds()})
		}
	}
	f.Efficiency = allUsed.Seconds() / allAvailable.Seconds()
	f.countNodes(slices.Collect(maps.Values(lives)))
	return f
}

func (f *Figures) countNodes(lives []*Life) {
	const grain = 100 * time.Millisecond
	began := slices.MinFunc(lives, func(a, b *Life) int { return cmp.Compare(a.Joined, b.Joined) }).Joined
	changes := make(map[time.Duration]int)
	for _, l := range lives {
		changes[l.Joined.Sub(began).Round(grain)]++
		changes[l.Ended.Sub(began).Round(grain)]--
		if l.Killed {
			f.Killed++
		}
	}
	nodes := 0
	for _, at := range slices.Sorted(maps.Keys(changes)) {
		nodes = nodes + changes[at]
		f.Seconds = float64(at.Milliseconds()) / 1000
		f.NodesOverTime = append(f.NodesOverTime, Sample{f.Seconds, nodes})
	}
}

// Recovery returns the number of nodes before the first loss, the number just after it, and the highest
// number since. It also returns the seconds from the loss until that highest number was reached.
func (f *Figures) Recovery() (before, after, recovered int, seconds float64) {
	for i, drop := range f.NodesOverTime {
		if drop.Nodes < before {
			top := slices.MaxFunc(f.NodesOverTime[i:], func(a, b Sample) int { return a.Nodes - b.Nodes })
			return before, drop.Nodes, top.Nodes, top.Seconds - drop.Seconds
		}
		before = drop.Nodes
	}
	return 0, 0, 0, 0
}

// String returns a table that compares the figures with those of the paper.
func (f *Figures) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "experiment %d at %d times the paper's size: %d tasks in %.1f s, task durations multiplied by %d\n", f.Experiment, f.Scale, f.Tasks, f.Seconds, f.Stretch)
	fmt.Fprintf(&b, "%-12s %6s %6s %11s   %s\n", "site", "nodes", "cores", "efficiency", "in the paper")
	paper := make(map[string]string)
	if f.Experiment == 1 {
		paper = map[string]string{"vu": "over 90 %", "uva": "over 90 %", "leiden": "over 90 %", "multimedian": "over 90 %", "chicago": "72 %"}
	}
	paper["all"] = fmt.Sprintf("%.0f %%", 100*f.Paper)
	row := func(s SiteFigures) {
		fmt.Fprintf(&b, "%-12s %6d %6d %9.1f %%   %s\n", s.Name, s.Nodes, s.Cores, 100*s.Efficiency, cmp.Or(paper[s.Name], "-"))
	}
	all := SiteFigures{Name: "all", Efficiency: f.Efficiency}
	for _, s := range f.Sites {
		row(s)
		all.Nodes = all.Nodes + s.Nodes
		all.Cores = all.Cores + s.Cores
	}
	row(all)
	if before, after, recovered, seconds := f.Recovery(); f.Killed > 0 {
		fmt.Fprintf(&b, "nodes: %d, then %d, and %d after %.1f s (in the paper: 40, 29, 40)\n", before, after, recovered, seconds)
	}
	fmt.Fprintf(&b, "results: %d lost, %d counted twice\n", f.Lost, f.Duplicated)
	return b.String()
}

// Draw writes two SVG files to dir, and returns their paths. They show the overlay network (the paper's
// Figure 5) and the number of nodes over time (Figure 6).
func (f *Figures) Draw(dir string) (overlay, nodes string, err error) {
	base := filepath.Join(dir, fmt.Sprint("experiment", f.Experiment))
	overlay = base + "-overlay.svg"
	nodes = base + "-nodes.svg"
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", "", err
	}
	return overlay, nodes, errors.Join(os.WriteFile(overlay, []byte(f.Overlay.SVG()), 0o644), os.WriteFile(nodes, []byte(f.nodesSVG()), 0o644))
}
