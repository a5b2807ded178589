package routing

import "github.com/zorilla-grid/zorilla/overlay/wire"

// Routes returns the current routes, as in [Effects].
func (g *Graph) Routes() map[wire.NodeID][]wire.NodeID { return g.routes }

// Stats returns the counters.
func (g *Graph) Stats() Stats { return g.stats }
