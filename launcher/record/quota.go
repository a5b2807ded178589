package record

import (
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of the events that one site can cause. They protect the terminal, the events file and
// the emitter's queue. Each site has its own quota, so it cannot silence another. All guests share one quota
// of warnings and notes, because there may be thousands.
const (
	messageBurst    = 500         // number of warnings and notes that a site may emit in a burst
	messageInterval = time.Minute // minimum interval between a site's warnings and notes once its burst is used up
	maxMessage      = 8 << 10     // maximum size of a message in bytes

	changeBurst    = 50_000 // number of PilotChanged and SiteChanged events that a site may emit in a burst
	changeInterval = time.Second
)

// A siteQuota holds the rate limiters for the events of one site.
type siteQuota struct {
	messages, changes bucket
	state             SiteState // the site's state in its last [SiteChanged] event
	warned            bool      // the warning about dropped messages was emitted
}

// A bucket is a token bucket. The zero value is full.
type bucket struct {
	full time.Time // when the bucket is full again
}

func (b *bucket) take(now time.Time, burst int, every time.Duration) bool {
	if b.full.Before(now) {
		b.full = now
	}
	if b.full.Sub(now) > time.Duration(burst-1)*every {
		return false
	}
	b.full = b.full.Add(every)
	return true
}

// quotas holds the rate limiters for the events of each site, by site name.
type quotas map[string]*siteQuota

func (q quotas) of(site string) *siteQuota {
	if q[site] == nil {
		q[site] = new(siteQuota)
	}
	return q[site]
}

// ofMessages returns the quota for the warnings and notes of a site.
func (q quotas) ofMessages(site string) *siteQuota {
	if wire.IsGuest(site) {
		return q.of(wire.AllGuests)
	}
	return q.of(site)
}

// admit applies a site's rate limits to the event d. It returns the event to emit, which may be shortened
// or replaced by a warning, or nil if d is dropped.
func (q quotas) admit(now time.Time, d EventData) EventData {
	switch d := d.(type) {
	case Warned:
		if d.Site != "" {
			d.Detail = format.Shortened(d.Detail, maxMessage)
			d.Text, d.Hints = format.ShortenedMessage(d.Text, d.Hints, maxMessage)
			return q.ofMessages(d.Site).message(now, d.Site, d)
		}
	case Noted:
		if d.Site != "" {
			d.Text, d.Hints = format.ShortenedMessage(d.Text, d.Hints, maxMessage)
			return q.ofMessages(d.Site).message(now, d.Site, d)
		}
	case PilotChanged:
		if !q.of(d.Site).changes.take(now, changeBurst, changeInterval) {
			return nil
		}
	case SiteChanged:
		s := q.of(d.Site)
		if !s.changes.take(now, changeBurst, changeInterval) && d.State == s.state {
			return nil
		}
		s.state = d.State
	}
	return d
}

func (s *siteQuota) message(now time.Time, site string, d EventData) EventData {
	switch {
	case s.messages.take(now, messageBurst, messageInterval):
		return d
	case s.warned:
		return nil
	}
	s.warned = true
	return Warned{Site: site, Text: "the site causes too many warnings, so at most one per minute is shown from now on"}
}
