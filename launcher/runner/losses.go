package runner

import (
	"fmt"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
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
		count := int(e.Count)
		text := fmt.Sprintf("%d finished %s must run again, because no copy of the results is left: %s", count, format.Plural(count, unit), format.Reason(e.Reason))
		n.emit(record.Warned{Site: e.Site, Code: record.WarnResultsLost, Text: text})
	}
}
