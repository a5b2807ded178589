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
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// Life is the time of one worker, from its request to join to its own end.
type Life struct {
	Site          string
	Joined, Ended time.Duration
	Killed        bool
}

// Figures are what came of an experiment.
type Figures struct {
	Experiment int     `json:"experiment"`
	Scale      int     `json:"scale"`
	Stretch    int     `json:"stretch"`
	Seconds    float64 `json:"seconds"` // from the first worker's joining to the last one's end
	Tasks      int     `json:"tasks"`
	Killed     int     `json:"killed"`
	// Efficiency is the time of the tasks whose results count, divided by cores x time of all lives.
	Efficiency    float64       `json:"efficiency"`
	Paper         float64       `json:"paper_efficiency"`
	Lost          int           `json:"lost"`       // tasks without the right result
	Duplicated    int           `json:"duplicated"` // results that count a second time
	Sites         []SiteFigures `json:"sites"`
	NodesOverTime []Sample      `json:"nodes_over_time"`
	Overlay       *sim.Overlay  `json:"-"`
}

// SiteFigures are those of a site that had workers.
type SiteFigures struct {
	Name       string  `json:"name"`
	Nodes      int     `json:"nodes"`
	Cores      int     `json:"cores"`
	Efficiency float64 `json:"efficiency"`
}

// Sample says how many nodes work from a time on.
type Sample struct {
	Seconds float64 `json:"seconds"`
	Nodes   int     `json:"nodes"`
}

// Measure holds the leader's results against the trace, which was searched scale times. There is
// at least one life.
func (x *Experiment) Measure(scale int, lives map[steal.ID]*Life, results []steal.Result) *Figures {
	f := &Figures{Experiment: x.Number, Scale: scale, Stretch: x.Stretch, Paper: x.Paper, Tasks: scale * len(x.Tasks)}
	f.Lost = f.Tasks
	seen, counted := make([]bool, f.Tasks), make(map[steal.ID]time.Duration)
	for _, r := range results {
		if task := x.Tasks[r.Task%len(x.Tasks)]; seen[r.Task] {
			f.Duplicated++
		} else if r.Value == task.Value {
			f.Lost--
			counted[r.By] += task.Took
		}
		seen[r.Task] = true
	}
	var allUsed, allHad time.Duration
	for _, s := range x.Sites {
		var used, had time.Duration
		nodes := 0
		for id, l := range lives {
			if l.Site == s.Name {
				nodes, used, had = nodes+1, used+counted[id], had+time.Duration(s.Cores)*(l.Ended-l.Joined)
			}
		}
		allUsed, allHad = allUsed+used, allHad+had
		if had > 0 {
			f.Sites = append(f.Sites, SiteFigures{s.Name, nodes, nodes * s.Cores, used.Seconds() / had.Seconds()})
		}
	}
	f.Efficiency = allUsed.Seconds() / allHad.Seconds()
	f.countNodes(slices.Collect(maps.Values(lives)))
	return f
}

func (f *Figures) countNodes(lives []*Life) {
	const grain = 100 * time.Millisecond
	began := slices.MinFunc(lives, func(a, b *Life) int { return cmp.Compare(a.Joined, b.Joined) }).Joined
	changes := make(map[time.Duration]int)
	for _, l := range lives {
		changes[(l.Joined-began).Round(grain)]++
		changes[(l.Ended-began).Round(grain)]--
		if l.Killed {
			f.Killed++
		}
	}
	nodes := 0
	for _, at := range slices.Sorted(maps.Keys(changes)) {
		nodes, f.Seconds = nodes+changes[at], float64(at.Milliseconds())/1000
		f.NodesOverTime = append(f.NodesOverTime, Sample{f.Seconds, nodes})
	}
}

// Recovery returns the nodes before the first loss, after it, and at most from then on, and how many
// seconds it took to get there.
func (f *Figures) Recovery() (before, after, again int, seconds float64) {
	for i, drop := range f.NodesOverTime {
		if drop.Nodes < before {
			top := slices.MaxFunc(f.NodesOverTime[i:], func(a, b Sample) int { return a.Nodes - b.Nodes })
			return before, drop.Nodes, top.Nodes, top.Seconds - drop.Seconds
		}
		before = drop.Nodes
	}
	return 0, 0, 0, 0
}

// String puts the paper's figures beside ours.
func (f *Figures) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "experiment %d at %d times the paper's size: %d tasks in %.1f s, their times stretched by %d\n", f.Experiment, f.Scale, f.Tasks, f.Seconds, f.Stretch)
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
		all.Nodes, all.Cores = all.Nodes+s.Nodes, all.Cores+s.Cores
	}
	row(all)
	if before, after, again, seconds := f.Recovery(); f.Killed > 0 {
		fmt.Fprintf(&b, "nodes: %d, then %d, and %d after %.1f s (in the paper: 40, 29, 40)\n", before, after, again, seconds)
	}
	fmt.Fprintf(&b, "results: %d lost, %d counted twice\n", f.Lost, f.Duplicated)
	return b.String()
}

// Draw writes the overlay (the paper's Figure 5) and the nodes over time (Figure 6) to a
// directory, and returns the names of the files.
func (f *Figures) Draw(dir string) (overlay, nodes string, err error) {
	base := filepath.Join(dir, fmt.Sprint("experiment", f.Experiment))
	overlay, nodes = base+"-overlay.svg", base+"-nodes.svg"
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", "", err
	}
	return overlay, nodes, errors.Join(os.WriteFile(overlay, []byte(f.Overlay.SVG()), 0o644), os.WriteFile(nodes, []byte(f.nodesSVG()), 0o644))
}
