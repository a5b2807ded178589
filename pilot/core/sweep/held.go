package sweep

import "github.com/zorilla-grid/zorilla/overlay/wire"

// A pilot that must leave before all that its tasks left is at home hands that over to the hub of its site.
// The hub has a [Queue] for it, and reports the bundles as its own: each names the pilot whose tasks they are.

// AddHolder lets a hub report bundles that pilots have handed over to it. In a sweep that has managers
// these may be of pilots that this primary never knew.
func (d *Dispatcher) AddHolder(hub wire.NodeID, managers bool) {
	if d.index[hub] == nil {
		d.add(hub, new(host)) // nothing runs there
	}
	d.index[hub].rejoined = managers
}

// ranBy returns the pilot whose tasks are in a bundle that is at a node, or nil.
func (d *Dispatcher) ranBy(at *pilot, b *wire.Bundle) *pilot {
	if b.Of.IsZero() {
		return at
	}
	return d.index[b.Of]
}
