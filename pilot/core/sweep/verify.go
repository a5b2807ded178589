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

// Checks is the part of a [Dispatcher] that chooses the tasks to check.
type Checks struct {
	*state
	rand   *rand.Rand
	guests map[string]*sample // by site, because a guest that wakes up is a new node
	due    bool               // results have arrived since the checks were last rounded up
}

type sample struct {
	GuestResults
	block int // index in Unchecked of the first result after the latest choice
}

func (s *sample) total() int { return s.Checked + len(s.Unchecked) }

func newChecks(s *state) *Checks {
	v := &s.spec.Verify
	c := &Checks{state: s, rand: rand.New(rand.NewChaCha8(v.Secret)), guests: make(map[string]*sample), due: v.Percent > 0}
	for site, earlier := range v.Earlier {
		earlier.Unchecked = slices.Clone(earlier.Unchecked)
		c.guests[site] = &sample{GuestResults: earlier}
	}
	c.roundUp()
	return c
}

// sampleResults records the results of p that have reached the launcher, and queues the checks that are due.
func (c *Checks) sampleResults(p *pilot, done []wire.TaskEnd) {
	if c.spec.Verify.Percent == 0 || !p.guest {
		return
	}

	site := c.sites[p.id]
	s := c.guests[site]
	if s == nil {
		s = new(sample)
		c.guests[site] = s
	}

	for _, e := range done {
		if e.Exit.Reason != wire.ExitProgram {
			continue // the task has no result to compare, and counts as failed
		}
		s.Unchecked = append(s.Unchecked, e.Index)
		c.due = true
		c.choose(site, int(c.spec.Verify.Percent*float64(s.total())/100+roundingError))
	}
}

// roundUp queues the last check of each guest, once all other tasks are done.
func (c *Checks) roundUp() {
	if c.left > c.openChecks || !c.due {
		return
	}
	c.due = false
	for _, site := range slices.Sorted(maps.Keys(c.guests)) {
		c.choose(site, ChecksFor(c.spec.Verify.Percent, c.guests[site].total()))
	}
}

// choose queues checks until the guest at site has the wanted number.
func (c *Checks) choose(site string, wanted int) {
	s := c.guests[site]
	if s.Checked >= wanted {
		return
	}

	for s.Checked < wanted && len(s.Unchecked) > 0 {
		if s.block >= len(s.Unchecked) {
			s.block = 0
		}

		last := len(s.Unchecked) - 1
		at := s.block + c.rand.IntN(len(s.Unchecked)-s.block)
		i := s.Unchecked[at]
		s.Unchecked[at] = s.Unchecked[last]
		s.Unchecked = s.Unchecked[:last]

		if c.hasResultOf(site, i) {
			c.queueCheck(i)
			s.Checked++
		}
	}
	s.block = len(s.Unchecked)
}

// hasResultOf reports whether the result of task i is still the one from the guest at site. The failed
// tasks of a broken host have run again.
func (c *Checks) hasResultOf(site string, i uint32) bool {
	t := &c.tasks[i]
	return t.state == taskExcluded || t.state == taskDone && c.sites[c.pilots[t.pilot].id] == site
}

func (c *Checks) queueCheck(i uint32) {
	c.uncountFailure(i)
	t := &c.tasks[i]
	t.check = true
	t.earlier = 0
	t.retries = 0
	t.retried = 0
	t.losses = 0
	c.queue(i)
	c.countLeft(i, +1)
}

// IsCheck reports whether a task was chosen to run again after a guest had finished it.
func (c *Checks) IsCheck(index uint32) bool {
	return int(index) < len(c.tasks) && c.tasks[index].check
}

// OnlyChecksLeft reports whether the sweep has unfinished tasks, and guests may run none of them.
func (c *Checks) OnlyChecksLeft() bool { return c.left > 0 && c.left == c.openChecks }
