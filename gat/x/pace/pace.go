// Package pace delays the replacement of pilots that keep ending without progress. Launchers and hubs share this rule.
package pace

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// How long a pilot must have run.
const (
	ProvenLife  = time.Minute     // to show that its site works
	HealthyLife = 5 * time.Minute // for its end to be no setback
)

// usualDelays is the default for [Pace].Delays.
var usualDelays = backoff.Policy{First: 2 * time.Second, Max: 10 * time.Minute}

// A Pace counts the setbacks since the last progress. Its times are on any one clock. The zero value has had none.
type Pace struct {
	Delays backoff.Policy // applies from the second setback on; by default from 2 s to 10 min

	setbacks int
	last     mono.Instant // the time of the last setback
}

// Setback records that a pilot which was started at the given time has ended without progress. Pilots that were started
// before the previous setback belong to it, so that one accident counts once.
func (p *Pace) Setback(now, started mono.Instant) {
	if p.setbacks == 0 || started >= p.last {
		p.setbacks++
		p.last = now
	}
}

// Progress forgets all setbacks.
func (p *Pace) Progress() { p.setbacks = 0 }

// Setbacks returns the number of setbacks since the last progress.
func (p *Pace) Setbacks() int { return p.setbacks }

// ResumeAt returns the earliest time for the next pilot, or 0 if that need not wait.
func (p *Pace) ResumeAt() mono.Instant {
	if p.setbacks < 2 {
		return 0
	}
	return p.last.Add(cmp.Or(p.Delays, usualDelays).Delay(p.setbacks - 2))
}
