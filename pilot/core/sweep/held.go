package sweep

import "github.com/zorilla-grid/zorilla/overlay/wire"

// A pilot that must leave before all its results are delivered hands them over to the hub of its site. The
// hub stores them in a [Queue] and reports the bundles as its own. Each bundle names the pilot that ran
// its tasks.

// AddHolder allows a hub to report the task results that leaving pilots have transferred to it. managers
// is true if the sweep can continue without its launcher. The results may then come from pilots that this
// dispatcher never knew.
func (d *Dispatcher) AddHolder(hub wire.NodeID, managers bool) {
	if d.index[hub] == nil {
		d.add(hub, d.hostOf("")) // no task runs on a hub
	}
	d.index[hub].rejoined = managers
}
