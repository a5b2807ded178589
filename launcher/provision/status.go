package provision

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A reporter holds the status of a site as the user sees it, and emits the site's events.
// It is safe for concurrent use.
type reporter struct {
	site   string
	events *record.Emitter

	sent, received atomic.Int64 // bytes sent to and received from the site over its logins

	earlierHours float64 // core hours that previous launchers of the session have recorded

	mu          sync.Mutex
	status      record.SiteChanged
	transferred record.Transferred // the last event about the site's traffic
}

func newReporter(site string, events *record.Emitter, wanted int) *reporter {
	return &reporter{
		site:        site,
		events:      events,
		status:      record.SiteChanged{Site: site, Wanted: wanted},
		transferred: record.Transferred{Site: site},
	}
}

// resume continues the site's totals from the record of a session that this launcher has taken over. Call
// it before the reporter is used.
func (r *reporter) resume(run *record.Dir) {
	for _, s := range run.Journal.Status().Sites {
		if s.Site == r.site {
			r.sent.Store(s.Sent)
			r.received.Store(s.Received)
			r.earlierHours = s.CoreHours
			r.status.CoreHours = s.CoreHours
			r.status.MaxCost = s.MaxCost
		}
	}
	// The instances ran on without a launcher, so only the upper bounds in the ledger are known.
	for _, m := range run.Ledger.All() {
		if m.Site == r.site && m.Kind == record.KindOrder {
			r.status.Cost += m.Details.Cost
		}
	}
}

// The smallest changes of a site's totals that cause an event; see [coarse].
const (
	costStep      = 0.001 // US dollars
	coreHoursStep = 0.01
	relativeStep  = 0.005
)

// coarse returns the value to report for a growing total. That is the last reported value, until the total
// differs from it by both step and half a percent. A long session therefore causes few events.
func coarse(reported, total, step float64) float64 {
	if math.Abs(total-reported) < max(step, relativeStep*reported) {
		return reported
	}
	return total
}

func (r *reporter) get() record.SiteChanged {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

// State returns the site's state as the user sees it, or [record.SiteFailed] if the site gets no new pilots.
func (s *Site) State() record.SiteState {
	if s.Failure() != nil && !s.Paid() { // a cloud that has reached its cap still has its instances
		return record.SiteFailed
	}
	return s.status.get().State
}

// is reports whether the site is in the given state.
func (r *reporter) is(state record.SiteState) bool { return r.get().State == state }

// change modifies the status and emits it.
func (r *reporter) change(f func(*record.SiteChanged)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.status)
	r.events.Emit(r.status) // emit while holding the lock, so that the last event has the latest status
}

// changeIfNew is like change, but emits nothing if the status is unchanged.
func (r *reporter) changeIfNew(f func(*record.SiteChanged)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.status
	f(&r.status)
	if !r.status.Equal(old) {
		r.events.Emit(r.status)
	}
}

func (r *reporter) set(state record.SiteState) {
	r.change(func(c *record.SiteChanged) { c.State = state })
}

// setWanted changes the number of wanted pilots for the next event.
func (r *reporter) setWanted(pilots int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Wanted = pilots
}

// setMaxCoreHours sets the cap on the core hours for the next event.
func (r *reporter) setMaxCoreHours(hours float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.MaxCoreHours = hours
}

// failures returns the parts of err for an event. It omits the site's name, which is a field of the event.
func (r *reporter) failures(err error) hint.Failures { return hint.Of(gat.WithoutSite(r.site, err)) }

// line is like failures, but returns one failure whose text is on one line.
func (r *reporter) line(err error) hint.Failures {
	return format.Flattened(gat.WithoutSite(r.site, err))
}

// fail changes the site's state, and records the failures that caused the change.
func (r *reporter) fail(state record.SiteState, failures hint.Failures) {
	r.change(func(c *record.SiteChanged) {
		c.State = state
		c.SetFailures(failures)
	})
}

// pilotFailed shows why a pilot has not joined. The site fails only if no other pilot is up.
func (r *reporter) pilotFailed(err error) {
	r.change(func(c *record.SiteChanged) {
		if c.Up == 0 {
			c.State = record.SiteFailed
		}
		c.SetFailures(r.failures(err))
	})
}

// countUp adds a pilot that has joined, and its slots, to a site's status.
func countUp(c *record.SiteChanged, p wire.Peer) {
	c.State = record.SiteUp
	c.Up++
	c.Slots += int(p.Offer.Slots)
	c.Busy += int(p.Offer.Busy)
}

// countDown subtracts a pilot that has left, and its slots, from a site's status.
func countDown(c *record.SiteChanged, p wire.Peer) {
	c.Up = max(0, c.Up-1)
	c.Slots = max(0, c.Slots-int(p.Offer.Slots))
	c.Busy = max(0, c.Busy-int(p.Offer.Busy))
}

func (r *reporter) warn(text string) { r.events.Emit(record.Warned{Site: r.site, Text: text}) }

// warnOf emits an error as a warning on one line.
func (r *reporter) warnOf(err error) { r.events.Emit(record.ErrorWarning(r.site, r.line(err).Err())) }

// note emits a note, unless the text is empty.
func (r *reporter) note(text string) {
	if text != "" {
		r.events.Emit(record.Noted{Site: r.site, Text: text})
	}
}

// noteWithCode emits a note that programs can recognize by its code.
func (r *reporter) noteWithCode(code record.NoteCode, text string) {
	r.events.Emit(record.Noted{Site: r.site, Text: text, Code: code})
}

// warnWithCode emits a warning that programs can recognize by its code.
func (r *reporter) warnWithCode(code record.WarningCode, text string) {
	r.events.Emit(record.Warned{Site: r.site, Text: text, Code: code})
}

// countBytes adds to the bytes that were sent to the site and received from it.
func (r *reporter) countBytes(sent, received int) {
	r.sent.Add(int64(sent))
	r.received.Add(int64(received))
}

// emitTransferred emits the site's traffic if that has changed since the last call.
func (r *reporter) emitTransferred() {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := record.Transferred{Site: r.site, Up: r.sent.Load(), Down: r.received.Load()}
	if t != r.transferred {
		r.transferred = t
		r.events.Emit(t)
	}
}
