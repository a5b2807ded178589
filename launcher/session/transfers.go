package session

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// A swarm takes some ten round trips to begin. It pays when home would otherwise send more than homeBytes,
// and the set is larger than what joining costs.
const (
	homeBytes = 16 << 20
	leastSet  = 64 << 10
)

// SwarmFrom returns the size in bytes from which the pilots of a job fetch a file set from each
// other. Zero means never.
func SwarmFrom(requests []sites.PilotRequest, workers int) int64 {
	pilots := 0
	for _, r := range requests {
		traits := provision.TraitsOf(r.Site)
		switch {
		case !traits.Remote:
		case r.Pilots == 0 && traits.MayQueue: // it may give as many as are needed
			pilots += workers
		default:
			pilots += r.Count()
		}
	}
	pilots = min(pilots, workers)
	if pilots < 2 {
		return 0
	}
	return max(homeBytes/int64(pilots), leastSet)
}

// bandwidths returns the limits of the sites on other machines.
func bandwidths(list []*sites.Site) (rates []wire.SiteRate) {
	for _, s := range list {
		traits := provision.TraitsOf(s)
		if traits.Remote {
			rates = append(rates, wire.SiteRate{Site: s.Name, Rate: s.Bandwidth, Metered: traits.Paid})
		}
	}
	return rates
}

// tellEvery is the least time between two events about a transfer. A shorter transfer is told at its end only.
const tellEvery = 5 * time.Second

// A Watch makes events of the progress of a job's files. The zero value is ready, and safe for concurrent use.
type Watch struct {
	mu      sync.Mutex
	since   time.Time // of the last event, or the first look at a transfer; zero: there is none
	missing int64     // then
	links   []record.LinkBytes
}

// Look returns the event that is due, if any. At the last look all that is new is due.
func (w *Watch) Look(now time.Time, p swarm.Progress, last bool) (e record.FilesSent, due bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	e.Size = p.Size
	for _, l := range p.Links {
		e.Links = append(e.Links, record.LinkBytes{From: l.From, To: l.To, Bytes: l.Bytes, Copies: math.Round(1000*float64(l.Content)/float64(p.Size)) / 1000})
	}
	if slices.Equal(e.Links, w.links) {
		return e, false
	}
	if w.since.IsZero() || p.Missing > w.missing {
		w.since, w.missing = now, p.Missing
	}
	passed := now.Sub(w.since)
	if passed < tellEvery && !last {
		return e, false
	}
	if !last && p.Waiting > 0 {
		e.Waiting, e.Missing, e.Rate = p.Waiting, p.Missing, int64(float64(w.missing-p.Missing)/passed.Seconds())
	}
	w.since, w.missing, w.links = now, p.Missing, e.Links
	return e, true
}
