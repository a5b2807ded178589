package sweep

import (
	"maps"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// handover tracks which undelivered bundles of a [Queue] the site's hub has. A bundle that is in none of the fields is
// being transferred.
type handover struct {
	waiting []waitingBundle // the bundles that the launcher may still collect in time, oldest first
	overdue []uint64        // the bundles that the launcher has not collected in time, and whose transfer has not started
	stored  map[uint64]bool // the bundles that the hub has
}

type waitingBundle struct {
	seq   uint64
	since mono.Instant
}

// forget removes the oldest undelivered bundle, which has the number seq.
func (h *handover) forget(seq uint64) {
	if len(h.waiting) > 0 && h.waiting[0].seq == seq {
		h.waiting = h.waiting[1:]
	}
	if len(h.overdue) > 0 && h.overdue[0] == seq {
		h.overdue = h.overdue[1:]
	}
	delete(h.stored, seq)
}

// HandOver returns the undelivered bundles that were complete at the time endedBy, and whose transfer to the hub has not
// started. Unless final is set, it omits the bundles with files that cannot be sent.
func (q *Queue) HandOver(endedBy mono.Instant, final bool) (list []wire.Bundle) {
	h := &q.handover
	for len(h.waiting) > 0 && h.waiting[0].since <= endedBy {
		h.overdue = append(h.overdue, h.waiting[0].seq)
		h.waiting = h.waiting[1:]
	}

	var incomplete []uint64
	for _, seq := range h.overdue {
		b := q.bundles[seq-q.delivered-1]
		if final || !b.IsIncomplete() {
			list = append(list, b)
		} else {
			incomplete = append(incomplete, seq)
		}
	}
	h.overdue = incomplete
	return list
}

// WaitingSince returns the completion time of the oldest bundle that [Queue.HandOver] has skipped as too recent. It
// returns false if there is none.
func (q *Queue) WaitingSince() (mono.Instant, bool) {
	if len(q.handover.waiting) == 0 {
		return 0, false
	}
	return q.handover.waiting[0].since, true
}

// Handed records that the hub has a copy of the bundle of task results with number seq.
func (q *Queue) Handed(seq uint64) {
	if seq <= q.delivered || seq > q.last {
		return
	}
	if q.handover.stored == nil {
		q.handover.stored = make(map[uint64]bool)
	}
	q.handover.stored[seq] = true
}

// HandOverAgain makes [Queue.HandOver] return the stored bundles again, for a new hub.
func (q *Queue) HandOverAgain() {
	h := &q.handover
	h.overdue = slices.AppendSeq(h.overdue, maps.Keys(h.stored))
	slices.Sort(h.overdue)
	h.stored = nil
}

// AllHanded reports whether every result so far is delivered or copied to the hub.
func (q *Queue) AllHanded() bool { return len(q.handover.stored) == len(q.bundles) }
