package load

import (
	"slices"
	"time"
)

// Every is how often samples are taken.
const Every = 5 * time.Second

const (
	remembered = 5   // samples: others have come, or gone, when most of them say so
	slack      = 0.7 // cores by which the load has to differ from what counts
)

// A Sample is the processor time that was used on a host until a moment.
type Sample struct {
	At   time.Duration // by a clock that does not stop
	All  time.Duration // by all processes
	Ours time.Duration // of that by ours
}

// A Meter tells how many cores others use.
type Meter struct {
	last  Sample
	loads []float64 // in cores, the newest last
	cores int
}

// Start takes the first two samples, which may be near each other, and the load of the last
// minute as the system tells it. Others use what both tell of.
func (m *Meter) Start(first, second Sample, load float64) int {
	load = min(load, used(first, second))
	m.last, m.loads, m.cores = second, []float64{load}, int(load+0.5)
	return m.cores
}

// Add takes the next sample and returns how many cores others use now.
func (m *Meter) Add(s Sample) int {
	m.loads = append(m.loads, used(m.last, s))
	m.loads = m.loads[max(0, len(m.loads)-remembered):]
	m.last = s
	load := slices.Sorted(slices.Values(m.loads))[len(m.loads)/2]
	if load > float64(m.cores)+slack || load < float64(m.cores)-slack {
		m.cores = int(load + 0.5)
	}
	return m.cores
}

// used returns how many cores others used between two samples.
func used(a, b Sample) float64 {
	if b.At <= a.At {
		return 0
	}
	return max(0, float64((b.All-a.All)-(b.Ours-a.Ours))/float64(b.At-a.At))
}
