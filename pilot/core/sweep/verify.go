package sweep

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Verify configures checks. A check is a second run, at one of the user's own sites, of a task that a
// guest has finished. [Done] marks the results of checks, and the launcher compares them.
//
// The results of a guest form consecutive blocks, such as blocks of 20 for 5 percent. When a block has
// arrived completely, one of its tasks is chosen at random. The incomplete last block gets its check when
// all other tasks are done. A guest therefore cannot know which of its results will be checked.
type Verify struct {
	Percent float64  // share of each guest's tasks to check; 0 means none
	Secret  [32]byte // seeds the choice; no other node may know it

	// Earlier holds, by site, the results that guests delivered to the sweep's previous launcher.
	Earlier map[string]GuestResults
}

// GuestResults describes the tasks that one guest has finished.
type GuestResults struct {
	Checked   int      // number of tasks that were chosen for a check
	Unchecked []uint32 // the other tasks, in order of arrival
}

// roundingError is far above the error of a float64 product that is at most [wire.MaxTasks].
const roundingError = 1e-6

// ChecksFor returns the number of checks for a guest that has finished n tasks. It rounds up.
func ChecksFor(percent float64, n int) int {
	return max(min(n, 1), int(math.Ceil(percent*float64(n)/100-roundingError)))
}

// A sampler chooses the tasks to check.
type sampler struct {
	rand   *rand.Rand
	guests map[string]*sample // by site, because a guest that wakes up is a new node
	due    bool               // results have arrived since the checks were last rounded up
}

type sample struct {
	GuestResults
	block int // index in Unchecked of the first result after the latest choice
}

func (s *sample) total() int { return s.Checked + len(s.Unchecked) }

func newSampler(v *Verify) sampler {
	s := sampler{rand: rand.New(rand.NewChaCha8(v.Secret)), guests: make(map[string]*sample), due: true}
	for site, earlier := range v.Earlier {
		earlier.Unchecked = slices.Clone(earlier.Unchecked)
		s.guests[site] = &sample{GuestResults: earlier}
	}
	return s
}

// sampleResults records the results of p that have reached the launcher, and queues the checks that are due.
func (d *Dispatcher) sampleResults(p *pilot, done []wire.TaskEnd) {
	if d.spec.Verify.Percent == 0 || !p.guest {
		return
	}
	site := d.sites[p.id]
	s := d.sampler.guests[site]
	if s == nil {
		s = new(sample)
		d.sampler.guests[site] = s
	}
	for _, e := range done {
		if e.Exit.Reason != wire.ExitProgram {
			continue // the task has no result to compare, and counts as failed
		}
		s.Unchecked = append(s.Unchecked, e.Index)
		d.sampler.due = true
		d.choose(site, int(d.spec.Verify.Percent*float64(s.total())/100+roundingError))
	}
}

// roundUpChecks queues the last check of each guest, once all other tasks are done.
func (d *Dispatcher) roundUpChecks() {
	if d.left > d.openChecks || !d.sampler.due {
		return
	}
	d.sampler.due = false
	for _, site := range slices.Sorted(maps.Keys(d.sampler.guests)) {
		d.choose(site, ChecksFor(d.spec.Verify.Percent, d.sampler.guests[site].total()))
	}
}

// choose queues checks until the guest at site has the wanted number.
func (d *Dispatcher) choose(site string, wanted int) {
	s := d.sampler.guests[site]
	if s.Checked >= wanted {
		return
	}
	for s.Checked < wanted && len(s.Unchecked) > 0 {
		if s.block >= len(s.Unchecked) {
			s.block = 0
		}
		last := len(s.Unchecked) - 1
		at := s.block + d.sampler.rand.IntN(len(s.Unchecked)-s.block)
		i := s.Unchecked[at]
		s.Unchecked[at] = s.Unchecked[last]
		s.Unchecked = s.Unchecked[:last]
		if d.hasResultOf(site, i) {
			d.queueCheck(i)
			s.Checked++
		}
	}
	s.block = len(s.Unchecked)
}

// hasResultOf reports whether the result of task i is still the one from the guest at site. The failed
// tasks of a broken host have run again.
func (d *Dispatcher) hasResultOf(site string, i uint32) bool {
	t := &d.tasks[i]
	return t.state == taskExcluded || t.state == taskDone && d.sites[d.pilots[t.pilot].id] == site
}

func (d *Dispatcher) queueCheck(i uint32) {
	d.uncountFailure(i)
	t := &d.tasks[i]
	t.check = true
	t.earlier = 0
	t.retries = 0
	t.retried = 0
	t.losses = 0
	d.queue(i)
	d.countLeft(i, +1)
}

// IsCheck reports whether a task was chosen to run again after a guest had finished it.
func (d *Dispatcher) IsCheck(index uint32) bool {
	return int(index) < len(d.tasks) && d.tasks[index].check
}

// OnlyChecksLeft reports whether the sweep has unfinished tasks, and guests may run none of them.
func (d *Dispatcher) OnlyChecksLeft() bool { return d.left > 0 && d.left == d.openChecks }
