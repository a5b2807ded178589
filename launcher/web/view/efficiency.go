package view

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

const histogramBins = 40

// Efficiency says what the allocated core time was used for. It also compares the CPU time and memory that tasks used
// with the amounts that are requested now. It covers all runs of a sweep.
type Efficiency struct {
	CoreTime   record.CoreTime `json:"core_time"`
	Efficiency float64         `json:"efficiency"` // see [record.CoreTime.Efficiency]

	Advice []record.Advice `json:"advice"`
	Cores  int             `json:"cores,omitempty"` // cores requested for each task; omitted if each got one slot
	Total  record.Usage    `json:"total"`
	Sites  []SiteUsage     `json:"sites"`

	Memory  Histogram `json:"memory"`  // peak memory use in bytes
	CPU     Histogram `json:"cpu"`     // CPU time divided by run time, which is the number of busy cores
	Largest []Task    `json:"largest"` // the ten tasks that used the most memory
}

// SiteUsage is the usage of the tasks at one site.
type SiteUsage struct {
	Site string `json:"site"`
	record.Usage
}

// A Histogram counts tasks in equal intervals from 0 to Max.
type Histogram struct {
	Max    float64 `json:"max"`
	Counts []int   `json:"counts"`
}

// Efficiency returns the run's resource usage. It lists at most limit sites.
func (r *Run) Efficiency(limit int) Efficiency {
	status := r.usage()
	coreTime := r.sweep.CoreTime()
	t := r.table
	e := Efficiency{
		CoreTime:   coreTime,
		Efficiency: round(coreTime.Efficiency()),

		Advice: append([]record.Advice{}, status.Advice()...),
		Cores:  r.started.Cores,
		Total:  status.Usage,
		Sites:  []SiteUsage{},
	}
	for _, site := range status.Sites {
		if site.Usage.Count > 0 && len(e.Sites) < limit {
			e.Sites = append(e.Sites, SiteUsage{site.Site, site.Usage})
		}
	}

	e.Memory = t.histogram(float64(r.started.Memory), func(one *row) (float64, bool) {
		return float64(one.memory), one.memory > 0
	})
	e.CPU = t.histogram(float64(max(1, e.Cores)), func(one *row) (float64, bool) {
		return float64(one.cpu / one.seconds), one.measured() && one.seconds > 0
	})

	hasMemory := func(i int) bool { return t.rows[i].memory > 0 }
	largest, _ := t.top(maxBest, hasMemory, func(a, b int) int { return cmp.Compare(t.rows[b].memory, t.rows[a].memory) })
	e.Largest = r.rowsAt(largest)
	return e
}

// usage returns the run's status, with the usage of the tasks that earlier runs have completed.
func (r *Run) usage() record.Status {
	status := r.info.Status
	status.Sites = slices.Clone(status.Sites)
	status.AddUsage(r.earlierUsage)
	return status
}

// histogram counts the tasks for which value returns true. The range includes the requested amount.
func (t *table) histogram(requested float64, value func(*row) (float64, bool)) Histogram {
	h := Histogram{Max: requested, Counts: make([]int, histogramBins)}
	for i := range t.rows {
		if x, ok := value(&t.rows[i]); ok {
			h.Max = max(h.Max, x)
		}
	}
	h.Max = round(h.Max * 1.05)
	for i := range t.rows {
		if x, ok := value(&t.rows[i]); ok {
			h.Counts[min(max(0, int(x/h.Max*histogramBins)), histogramBins-1)]++
		}
	}
	return h
}
