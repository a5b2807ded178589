package transport

import (
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	programFactor = 4  // the connections of programs get this multiple of Config.MaxStreams
	relayFactor   = 32 // a hub or launcher gets this multiple of a quota for all nodes behind it
)

// A streamClass is a group of stream kinds with its own quota, which other streams cannot use up.
type streamClass uint8

const (
	otherStreams streamClass = iota
	linkStreams
	resultStreams
	programStreams // the users' programs decide how many of these there are
)

func classOf(kind wire.StreamKind) streamClass {
	switch kind {
	case wire.StreamLink:
		return linkStreams
	case wire.StreamFetch, wire.StreamOutput, wire.StreamHandover, wire.StreamVersions, wire.StreamReplica:
		return resultStreams
	case wire.StreamNetwork, wire.StreamLane:
		return programStreams
	}
	return otherStreams
}

// An account counts the open streams of one class that a neighbour has opened or forwarded. If src and dst are set, it
// counts only the streams between these nodes.
type account struct {
	class               streamClass
	neighbour, src, dst wire.NodeID
}

// streamQuotas limits the incoming and relayed streams of each peer. It is safe for concurrent use.
//
// The source that a stream names is only the neighbour's claim, so all accounts belong to a neighbour. A pilot has one
// quota for all its streams. A hub or launcher has one for each pair of nodes, and a larger one for all pairs together.
type streamQuotas struct {
	maxStreams int // see Config.MaxStreams

	mu   sync.Mutex
	open map[account]int
}

// take charges a stream to its accounts until release is called. If one is full, it returns the limit instead.
func (q *streamQuotas) take(from Peer, o *wire.Open) (release func(), full *wire.LimitReached) {
	class := classOf(o.Stream)
	limit := wire.LimitReached{Limit: wire.LimitStreams, Max: int64(q.maxStreams)}
	switch class {
	case resultStreams:
		limit.Limit = wire.LimitResultStreams
	case programStreams:
		limit = wire.LimitReached{Limit: wire.LimitProgramStreams, Max: programFactor * limit.Max}
	}

	all := account{class: class, neighbour: from.ID}
	pair := account{class, from.ID, o.Src, o.Dst}
	if pair == all { // the stream names no ends
		pair.src = from.ID
	}
	total := limit
	if from.Role != wire.RolePilot {
		total = wire.LimitReached{Limit: wire.LimitRelayedStreams, Max: relayFactor * limit.Max}
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open[pair] >= int(limit.Max) {
		return nil, &limit
	}
	if q.open[all] >= int(total.Max) {
		return nil, &total
	}
	q.open[pair]++
	q.open[all]++
	return func() { q.release(pair, all) }, nil
}

func (q *streamQuotas) release(accounts ...account) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, a := range accounts {
		q.open[a]--
		if q.open[a] == 0 {
			delete(q.open, a)
		}
	}
}
