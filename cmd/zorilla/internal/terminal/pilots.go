package terminal

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// waitDelay is how long a site must wait for pilots before that is printed.
const waitDelay = 3 * time.Second

// pilotLines prints the numbers of pilots at each site. A site whose pilots all start within waitDelay gets one
// line, and pilots that leave get none. It is safe for concurrent use.
type pilotLines struct {
	screen *Screen

	mu    sync.Mutex
	sites map[string]*sitePilots
}

// sitePilots holds the state of one site in a [pilotLines].
type sitePilots struct {
	status  record.SiteChanged // the latest status
	printed string             // the last line, without the estimated start
	grown   bool               // a pilot has joined since that line
	timer   *time.Timer        // prints the latest status; nil if no line is due
}

// update handles the status of a site that is up or queued. If urgent is set, a new line is printed without delay.
func (l *pilotLines) update(d record.SiteChanged, urgent bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	s := l.sites[d.Site]
	if s == nil {
		s = new(sitePilots)
		l.sites[d.Site] = s
	}
	if s.grown && d.Up < s.status.Up {
		l.print(s)
	}
	s.grown = s.grown || d.Up > s.status.Up
	s.status = d

	// Pilots that have left the queue may still take long to connect.
	waits := waitsInQueue(d) || (d.State == record.SiteQueued && s.printed == "")
	switch {
	case urgent, s.grown && d.Up >= d.Wanted:
		l.print(s)
	case !s.grown && !waits:
		s.stopTimer()
	case s.timer == nil:
		s.timer = time.AfterFunc(waitDelay, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if s.timer != nil {
				l.print(s)
			}
		})
	}
}

// forget handles a site that is no longer up or queued. It first prints any pilots that were not reported yet.
func (l *pilotLines) forget(site string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	s := l.sites[site]
	if s == nil {
		return
	}
	if s.grown {
		l.print(s)
	}
	s.stopTimer()
	delete(l.sites, site)
}

// flush prints the delayed lines. If the run has ended, it omits those that only report a wait.
func (l *pilotLines) flush(ended bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, site := range slices.Sorted(maps.Keys(l.sites)) {
		s := l.sites[site]
		if s.grown || (s.timer != nil && !ended) {
			l.print(s)
		}
		s.stopTimer()
	}
}

// print prints a site's status, unless that repeats its last line. The caller holds l.mu.
func (l *pilotLines) print(s *sitePilots) {
	s.stopTimer()
	s.grown = false

	text := pilotsText(s.status)
	line := FirstLine(text)
	if start := s.status.Start; !start.IsZero() { // the estimate changes constantly
		line = strings.Replace(line, "at "+hour(start), "", 1)
	}
	if text != "" && line != s.printed {
		s.printed = line
		l.screen.Printf("%s", text)
	}
}

func (s *sitePilots) stopTimer() {
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}

// waitsInQueue reports whether a site lacks pilots that are in its queue.
func waitsInQueue(d record.SiteChanged) bool {
	return d.Queued > 0 && d.Up < max(1, d.Wanted)
}

// isBlocked reports whether a site's scheduler holds or rejects pilots.
func isBlocked(d record.SiteChanged) bool {
	if d.Queued > 0 {
		return d.Held > 0
	}
	return d.State == record.SiteQueued && d.Reason != ""
}

// pilotsText describes the pilots of a site that is up or queued. It returns "" if there are none.
func pilotsText(d record.SiteChanged) string {
	if d.State == record.SiteQueued && Waiting(d) == "" {
		return fmt.Sprintf("site %s: %d of %d %s up (%d submitted)", d.Site, d.Up, d.Wanted, format.Plural(d.Wanted, "pilot"), d.Submitted)
	}
	if d.Up == 0 || isBlocked(d) {
		return format.WithHints(Waiting(d), d.Hints)
	}

	wanted := max(d.Up, d.Wanted)
	text := fmt.Sprintf("site %s: %d of %d %s up, %d %s", d.Site, d.Up, wanted, format.Plural(wanted, "pilot"), d.Slots, format.Plural(d.Slots, "slot"))
	if d.Busy > 0 {
		text += fmt.Sprintf(" (%d busy at the start)", d.Busy)
	}
	if waitsInQueue(d) {
		text += "; " + queued(d) + format.Because(FirstLine(d.Reason))
	}
	return text
}
