package runner

import (
	"fmt"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// lossNotices tells the user how much finished work runs again, and why. It adds up the losses between two reports,
// because a dead node's results fail to download one by one. It is safe for concurrent use.
type lossNotices struct {
	isSweep bool
	emit    func(record.EventData)

	mu      sync.Mutex
	pending []core.ResultsLost // one for each site and kind of reason
}

func (n *lossNotices) add(e core.ResultsLost) {
	n.mu.Lock()
	defer n.mu.Unlock()

	i := slices.IndexFunc(n.pending, func(old core.ResultsLost) bool { return old.Site == e.Site && old.Reason.Code == e.Reason.Code })
	if i < 0 {
		n.pending = append(n.pending, e)
	} else {
		n.pending[i].Count += e.Count
	}
}

// report emits the losses since its last call.
func (n *lossNotices) report() {
	n.mu.Lock()
	losses := n.pending
	n.pending = nil
	n.mu.Unlock()

	unit := "worker"
	if n.isSweep {
		unit = "task"
	}
	for _, e := range losses {
		work := format.Plural(int(e.Count), unit)
		text := fmt.Sprintf("%d finished %s must run again, because no copy of the results is left", e.Count, work)
		if isUpperLimit(e.Reason) {
			text = fmt.Sprintf("up to %d %s may have finished while this machine was away, and must run again", e.Count, work)
		}
		n.emit(record.Warned{Site: e.Site, Code: record.WarnResultsLost, Text: text + ": " + format.Reason(e.Reason)})
	}
}

// isUpperLimit reports whether the node that knew the number of finished tasks is gone too; see [core.Node.SuspectLosses].
func isUpperLimit(why wire.Reason) bool {
	switch why.Code {
	case wire.ReasonDirectoryGone, wire.ReasonHubDied, wire.ReasonHubInstanceEnded:
		return true
	}
	return false
}
