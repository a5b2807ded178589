package session

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// Pilots can fetch input files from each other (a swarm), which takes about ten round trips to start. That
// is worthwhile if the launcher would otherwise send more than minSwarmTotal bytes in total, and the file
// set has at least minSwarmSet bytes, which covers the cost of joining.
const (
	minSwarmTotal = 16 << 20
	minSwarmSet   = 64 << 10
)

// SwarmFrom returns the minimum size in bytes of a file set that the pilots of a job fetch from each
// other. Zero means that they never do. If guests is set, each worker may run at another guest.
func SwarmFrom(requests []sites.PilotRequest, workers int, guests bool) int64 {
	pilots := 0
	if guests {
		pilots = workers
	}

	for _, r := range requests {
		traits := provision.TraitsOf(r.Site)
		switch {
		case !traits.Remote: // local pilots need no swarm
		case r.Pilots == 0 && traits.MayQueue: // a scheduler may provide as many pilots as are needed
			pilots += workers
		default:
			pilots += r.Count()
		}
	}

	pilots = min(pilots, workers)
	if pilots < 2 {
		return 0
	}
	return max(minSwarmTotal/int64(pilots), minSwarmSet)
}

// bandwidths returns the bandwidth limits of the remote sites in list.
func bandwidths(list []*sites.Site) (rates []wire.SiteRate) {
	for _, s := range list {
		traits := provision.TraitsOf(s)
		if traits.Remote {
			rates = append(rates, wire.SiteRate{Site: s.Name, Rate: s.Bandwidth, Metered: traits.Paid})
		}
	}
	return rates
}

// reportInterval is the minimum interval between two events about a transfer. A shorter transfer is reported
// only at its end.
const reportInterval = 5 * time.Second

// A Watch turns the transfer progress of a job's files into events. The zero value is ready to use, and is
// safe for concurrent use.
type Watch struct {
	mu      sync.Mutex
	since   time.Time // time of the last event, or of the first sample of a transfer; zero before that
	missing int64     // bytes still to transfer at the time in the field since
	links   []record.LinkBytes
}

// Sample takes a sample of the progress, and returns an event if one is due. If last is true, any unreported
// progress is due at once.
func (w *Watch) Sample(now time.Time, p swarm.Progress, last bool) (e record.FilesSent, due bool) {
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
		w.since = now
		w.missing = p.Missing
	}
	passed := now.Sub(w.since)
	if passed < reportInterval && !last {
		return e, false
	}
	if !last && p.Waiting > 0 {
		e.Rate = int64(float64(w.missing-p.Missing) / passed.Seconds())
		e.Waiting = p.Waiting
		e.Missing = p.Missing
	}

	w.since = now
	w.missing = p.Missing
	w.links = e.Links
	return e, true
}

// Sending turns the transfer of a job's files to its pilots into updates for a progress bar. The zero
// value is ready to use, and is safe for concurrent use.
type Sending struct {
	mu       sync.Mutex
	since    time.Time // first sample of the current transfer; zero if there is none
	reported bool      // the current transfer has had an update
}

// Sample returns an update about the pilot that is furthest behind, if one is due. If last is true, the
// transfer counts as finished.
func (s *Sending) Sample(now time.Time, p swarm.Progress, last bool) (u progress.Update, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u = progress.Update{
		Step:     "sending files",
		Done:     max(0, p.Size-p.Missing),
		Total:    p.Size,
		Finished: last || p.Waiting == 0 || p.Missing == 0,
	}
	if u.Finished {
		due = s.reported
		s.since = time.Time{}
		s.reported = false
		return u, due
	}

	if s.since.IsZero() {
		s.since = now
	}
	s.reported = now.Sub(s.since) >= progress.Delay
	return u, s.reported
}
