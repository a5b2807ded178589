package load

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// SampleInterval is the interval between samples.
const SampleInterval = 5 * time.Second

const (
	medianWindow = 5   // number of samples of which the median is taken
	hysteresis   = 0.7 // cores by which the load must differ from the reported value to change it
)

// A Sample is the cumulative CPU time used on a host at one moment.
type Sample struct {
	At   mono.Instant  // time of the sample, from a clock that runs during suspend
	All  time.Duration // CPU time of all processes
	Ours time.Duration // the part of All used by the user's pilots and their descendants

	// Low and Niced both measure the part of All that was used at a low priority. Each misses some of that
	// time.
	Low   time.Duration // low-priority CPU time of the visible processes, except those in Ours
	Niced time.Duration // user-mode CPU time at a positive nice value, including hidden processes and those in Ours
}

// A Meter estimates how many cores other programs use.
type Meter struct {
	last  Sample
	loads []float64 // recent loads in cores, newest last
	cores int
}

// Start initialises the meter and returns how many cores other programs use. It takes two samples, which
// may be close in time, and the system's one-minute load average. The estimate is the lower of the two
// measurements.
func (m *Meter) Start(first, second Sample, load float64) int {
	load = min(load, used(first, second))
	m.last = second
	m.loads = []float64{load}
	m.cores = int(load + 0.5)
	return m.cores
}

// Add records the next sample and returns how many cores other programs use now.
func (m *Meter) Add(s Sample) int {
	m.loads = append(m.loads, used(m.last, s))
	m.loads = m.loads[max(0, len(m.loads)-medianWindow):]
	m.last = s
	load := slices.Sorted(slices.Values(m.loads))[len(m.loads)/2]
	if load > float64(m.cores)+hysteresis || load < float64(m.cores)-hysteresis {
		m.cores = int(load + 0.5)
	}
	return m.cores
}

// used returns how many cores other programs used at normal priority between two samples.
func used(a, b Sample) float64 {
	if b.At <= a.At {
		return 0
	}
	low := max(0, b.Low-a.Low) // Low decreases when a process exits
	ignored := max(b.Ours-a.Ours+low, b.Niced-a.Niced)
	return max(0, float64(b.All-a.All-ignored)/float64(b.At.Sub(a.At)))
}
