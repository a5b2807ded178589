package swarmsim

import (
	"slices"
)

// A link is one direction of a node's network card, or of a site's connection to the other sites.
type link struct {
	capacity float64 // bytes that the link carries per simulated time step
	carried  float64 // total bytes carried so far

	// The following fields are used while the link's capacity for one time step is divided among the
	// transfers that use it.
	step  int
	free  float64
	flows int // number of transfers over the link that can still take more bytes in this time step
}

// A flow is the simulated transfer of one piece of the file between two nodes.
type flow struct {
	path []*link
	left float64 // bytes left to transfer
	gain float64 // bytes allotted to the transfer in the current round of dividing the links' capacity
}

// rounds is how many times the capacity that slower flows leave unused is redistributed. The result
// approximates max-min fairness, which is what TCP aims at, and never exceeds a link's capacity.
const rounds = 4

// advanceFlows transfers one time step's worth of bytes for each flow. It reorders and overwrites the
// slice flows.
func advanceFlows(step int, flows []*flow) {
	for _, f := range flows {
		for _, l := range f.path {
			if l.step != step {
				l.step = step
				l.free = l.capacity
				l.flows = 0
			}
			l.flows++
		}
	}

	for range rounds {
		for _, f := range flows {
			f.gain = f.left
			for _, l := range f.path {
				f.gain = min(f.gain, l.free/float64(l.flows))
			}
		}

		for _, f := range flows {
			f.left -= f.gain
			for _, l := range f.path {
				l.free -= f.gain
				l.carried += f.gain
			}
		}

		flows = slices.DeleteFunc(flows, func(f *flow) bool {
			if f.left > 0 && !slices.ContainsFunc(f.path, func(l *link) bool { return l.free < l.capacity/1000 }) {
				return false
			}
			for _, l := range f.path {
				l.flows--
			}
			return true
		})
	}
}
