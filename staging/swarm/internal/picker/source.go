package picker

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// MaxAsks is the largest number of outstanding download requests from a pilot to one peer.
const MaxAsks = 128

// How long a [Picker] waits for a peer to answer a download request.
const (
	lateFactor  = 6                    // a download request is overdue after this multiple of the average time per request
	minLateTime = 2 * time.Second      // shortest time after which a download request is overdue
	stallTime   = 15 * time.Second     // a peer that takes this long to answer a download request is no longer relied on
	minRTT      = 2 * time.Millisecond // lower bound on the round-trip time: the response time of a busy host
)

// sourceBackoff is how long to wait before reconnecting to a peer whose stream has failed.
var sourceBackoff = backoff.Policy{First: 250 * time.Millisecond, Max: 8 * time.Second}

type state uint8

const (
	closed  state = iota // there is no stream to the peer
	opening              // the stream is being opened, and the peer has not yet announced which data it has
	open                 // data can be requested from the peer
	late                 // the peer's next answer is overdue
	banned               // the peer sent corrupt data, or lacked data that it had announced
)

// A source is a peer from which a pilot can download parts of a file set: another pilot, or the node that
// offers the files.
type source struct {
	id       wire.NodeID
	state    state
	near     bool // the peer is at this pilot's site
	senior   bool
	imports  wire.Quarters // the quarters of the file set that the peer downloads from outside its site
	use      wire.Quarters // the quarters of the file set that may currently be requested from the peer
	has      Bits
	asks     []int          // outstanding requests, oldest first
	since    mono.Instant   // when the wait for the next answer began
	recent   []mono.Instant // times at which the peer's latest answers with file content arrived
	rtt      time.Duration
	failures int // number of times the stream has failed since the peer last answered a request
	retry    mono.Instant
}

// isWorking reports whether the peer can be expected to deliver data. A single failure of its stream is
// tolerated.
func (s *source) isWorking(now mono.Instant) bool {
	switch s.state {
	case banned:
		return false
	case late, opening:
		return s.failures < 2 && now.Sub(s.since) < stallTime
	}
	return s.failures < 2 || (s.state == open && len(s.asks) == 0)
}

// window returns how many download requests may be outstanding at the peer. It is the number that the peer
// answered in the last two round trips, plus one. The window therefore grows until the path is saturated.
// A larger window would tie requests to this peer that another could answer sooner.
func (s *source) window(now mono.Instant) int {
	old, _ := slices.BinarySearch(s.recent, now.Add(-2*max(s.rtt, minRTT)))
	s.recent = slices.Delete(s.recent, 0, old)
	return min(max(len(s.recent), 1)+1, MaxAsks)
}

// pace is the moving average of the time that downloading one piece of a file set takes. It is zero until
// the first has arrived.
type pace time.Duration

// add adds a sample to the moving average.
func (p *pace) add(took time.Duration) {
	if *p == 0 {
		*p = pace(took)
	}
	*p += (pace(took) - *p) / 8
}

// limit returns the time after which a download request is overdue.
func (p pace) limit() time.Duration {
	if p == 0 {
		return stallTime
	}
	return max(lateFactor*time.Duration(p), minLateTime)
}
