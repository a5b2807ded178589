package picker

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// MaxAsks is the largest number of outstanding requests from a member to one source.
const MaxAsks = 128

// How long a picker waits for a source.
const (
	lateFactor  = 6                    // a requested piece is overdue after this multiple of the average time per piece
	minLateTime = 2 * time.Second      // shortest time after which a requested piece is overdue
	stallTime   = 15 * time.Second     // a neighbour whose answer takes this long is no longer relied on for pieces
	minRTT      = 2 * time.Millisecond // lower bound on the round-trip time: the response time of a busy host
)

// sourceBackoff is how long a source is not used after its stream has failed.
var sourceBackoff = backoff.Policy{First: 250 * time.Millisecond, Max: 8 * time.Second}

type state uint8

const (
	closed  state = iota // there is no stream
	opening              // the source has not yet announced its pieces
	open                 // pieces can be requested
	late                 // the source's next answer is overdue
	banned               // the source sent corrupt data, or lacked a piece that it had announced
)

// A source is a node from which a [Picker] can request pieces: a neighbour, or the node that offers the
// file set.
type source struct {
	id       wire.NodeID
	state    state
	near     bool // the source is at this member's site
	senior   bool
	imports  wire.Quarters // quarters of the file set that the source downloads from outside its site
	use      wire.Quarters // quarters of the file set that may currently be requested from the source
	has      Bits
	asks     []int           // outstanding requests, oldest first
	since    time.Duration   // when the wait for the next answer began
	recent   []time.Duration // arrival times of the latest pieces
	rtt      time.Duration
	failures int // stream failures since the last piece
	retry    time.Duration
}

// isWorking reports whether pieces can be expected from the source. A single failure of its stream is
// tolerated.
func (s *source) isWorking(now time.Duration) bool {
	switch s.state {
	case banned:
		return false
	case late, opening:
		return s.failures < 2 && now-s.since < stallTime
	}
	return s.failures < 2 || s.state == open && len(s.asks) == 0
}

// window returns how many requests may be outstanding at the source. It is the number of pieces that the
// source sent in the last two round trips, plus one. The window therefore grows until the path is
// saturated. A larger window would tie pieces to this source that another could send sooner.
func (s *source) window(now time.Duration) int {
	old, _ := slices.BinarySearch(s.recent, now-2*max(s.rtt, minRTT))
	s.recent = slices.Delete(s.recent, 0, old)
	return min(max(len(s.recent), 1)+1, MaxAsks)
}

// pace is the moving average of the time that downloading one piece takes. It is zero before the first
// piece.
type pace time.Duration

// add adds a sample to the moving average.
func (p *pace) add(took time.Duration) {
	if *p == 0 {
		*p = pace(took)
	}
	*p += (pace(took) - *p) / 8
}

// limit returns the time after which a piece is late.
func (p pace) limit() time.Duration {
	if p == 0 {
		return stallTime
	}
	return max(lateFactor*time.Duration(p), minLateTime)
}
