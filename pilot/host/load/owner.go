package load

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// Timing of a guest that gives way to its owner.
const (
	OwnerInterval = 500 * time.Millisecond // interval between the samples of an [Owner]
	busyDelay     = 2 * time.Second        // how long the owner's programs must need the processor before workers stop
	quietDelay    = 30 * time.Second       // how long they must not need it before workers start again
)

// The load above [Owner.Spare], in cores, at which the owner becomes busy and below which the owner becomes idle.
const (
	busyLoad  = 0.5
	quietLoad = 0.3
)

// An Owner decides whether the programs of a host's owner need the cores that workers use. Short bursts do not
// count, because workers at idle priority do not delay them.
type Owner struct {
	Spare int // the number of cores that workers do not use

	busy    bool
	last    mono.Instant  // time of the previous sample
	against time.Duration // the time for which the load has contradicted busy, less the time for which it has not
}

// Add records how many cores the owner's programs have needed since the previous call, and reports whether
// the workers must give way.
func (o *Owner) Add(now mono.Instant, cores float64) (busy bool) {
	passed := min(now.Sub(o.last), 2*OwnerInterval) // the host may have slept
	o.last = now
	load := cores - float64(o.Spare)
	delay := busyDelay
	contradicts := load > busyLoad
	if o.busy {
		delay = quietDelay
		contradicts = load < quietLoad
	}
	if contradicts {
		o.against += passed
	} else {
		// A busy sample delays the workers' return by much more than a quiet one advances it.
		o.against = max(0, o.against-passed*(delay/busyDelay))
	}
	if o.against >= delay {
		o.busy = !o.busy
		o.against = 0
	}
	return o.busy
}
