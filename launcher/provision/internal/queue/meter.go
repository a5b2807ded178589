package queue

import "time"

// maxCoreTime limits the core time, so that a hub cannot make it overflow.
const maxCoreTime = 1_000_000 * time.Hour

// A Meter adds up the core time (cores multiplied by time) that a site charges for its pilots. It uses the wall clock,
// which continues while this machine sleeps.
type Meter struct {
	spent     time.Duration // core time used so far
	spentAt   time.Time     // when spent was last updated
	uncounted time.Time     // start of the period whose core time is not yet in spent; zero if there is none
	estimated bool          // spent includes an estimate
}

// advance adds the core time that the given cores have used since the last call. It adds nothing during an uncounted
// period.
func (m *Meter) advance(now time.Time, cores int) {
	if !m.uncounted.IsZero() {
		return
	}

	now = now.Round(0)
	if passed := now.Sub(m.spentAt); !m.spentAt.IsZero() && passed > 0 {
		m.spent += passed * time.Duration(cores)
	}
	m.spentAt = now
}

// openPeriod starts an uncounted period.
func (m *Meter) openPeriod(since time.Time) { m.uncounted = since.Round(0) }

// closePeriod ends the uncounted period, if there is one, and adds the core time used in it.
func (m *Meter) closePeriod(now time.Time, used time.Duration) {
	if !m.uncounted.IsZero() {
		m.spent = min(m.spent+used, maxCoreTime)
		m.spentAt = now.Round(0)
		m.uncounted = time.Time{}
	}
}

// Uncounted returns the start of the period whose core time is missing from [Queue.Spent], and whether there is
// such a period.
func (m *Meter) Uncounted() (since time.Time, ok bool) { return m.uncounted, !m.uncounted.IsZero() }

// Estimated reports whether [Queue.Spent] includes an estimate.
func (m *Meter) Estimated() bool { return m.estimated }
