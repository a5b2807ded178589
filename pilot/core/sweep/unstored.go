package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// OldestUnstored returns the number of the oldest undelivered bundle that has no copy elsewhere, or 0. It omits the bundles
// with files that cannot be sent, which are not copied until their pilot gives up the job.
func (q *Queue) OldestUnstored() (seq uint64) {
	left := len(q.bundles) - len(q.handover.stored)
	for i := len(q.bundles) - 1; i >= 0 && left > 0; i-- { // the newest first, because thousands of older ones may be stored
		b := &q.bundles[i]
		if q.handover.stored[b.Seq] {
			continue
		}

		left--
		if !slices.ContainsFunc(b.Ended, func(e wire.TaskEnd) bool { return e.Missing > 0 }) {
			seq = b.Seq
		}
	}
	return seq
}
