package picker

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// MaxAsks is how many pieces a member has asked one source for at most, and not yet received.
const MaxAsks = 128

// How long a picker waits for a source.
const (
	lateFactor = 6                    // times what a piece usually takes: then others are asked for its pieces
	lateLeast  = 2 * time.Second      // and at least this long
	stallTime  = 15 * time.Second     // a senior that is late for so long is not relied on
	leastRTT   = 2 * time.Millisecond // a busy host takes this long to answer
)

// sourceBackoff is how long a source is not used after its stream has failed.
var sourceBackoff = backoff.Policy{First: 250 * time.Millisecond, Max: 8 * time.Second}

type state uint8

const (
	closed  state = iota // there is no stream
	opening              // it has not told yet what it has
	open                 // it can be asked
	late                 // its next answer is overdue
	banned               // it has lied
)

// A source is a neighbour or the origin, as a picker sees it.
type source struct {
	id      wire.NodeID
	state   state
	near    bool // at the same site
	senior  bool
	imports wire.Quarters // into its site
	use     wire.Quarters // what it may be asked for at present
	has     Bits
	asks    []int           // not answered yet, the oldest first
	since   time.Duration   // when the wait for its next answer began
	recent  []time.Duration // when its last pieces came
	rtt     time.Duration
	fails   int // since its last piece
	retry   time.Duration
}

// works reports whether pieces can be expected of the source. A stream that fails gets a second chance.
func (s *source) works(now time.Duration) bool {
	switch s.state {
	case banned:
		return false
	case late, opening:
		return s.fails < 2 && now-s.since < stallTime
	}
	return s.fails < 2 || s.state == open && len(s.asks) == 0
}

// window returns for how many pieces the source may be asked at once: those that it sent in the last two
// round trips, and one that waits. The window grows until the path is full. A larger one would tie pieces to this source
// that another could send sooner.
func (s *source) window(now time.Duration) int {
	old, _ := slices.BinarySearch(s.recent, now-2*max(s.rtt, leastRTT))
	s.recent = slices.Delete(s.recent, 0, old)
	return min(max(len(s.recent), 1)+1, MaxAsks)
}

// pace is how long pieces usually take; zero before the first.
type pace time.Duration

// add takes a sample into the moving average.
func (p *pace) add(took time.Duration) {
	if *p == 0 {
		*p = pace(took)
	}
	*p += (pace(took) - *p) / 8
}

// limit returns after how long a piece is late.
func (p pace) limit() time.Duration {
	if p == 0 {
		return stallTime
	}
	return max(lateFactor*time.Duration(p), lateLeast)
}
