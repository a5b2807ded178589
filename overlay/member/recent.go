package member

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// recentSet is a set that holds the last maxRecent nodes added. It is used to remember departed nodes, so
// that reports about them are not forwarded for ever.
type recentSet struct {
	set  map[wire.NodeID]uint64 // the nodes in the set, each with the value that the field n had when it was added
	list []wire.NodeID          // ring buffer of added nodes, including some that were dropped
	n    uint64                 // nodes ever added
}

// add inserts a node and reports whether it was new.
func (r *recentSet) add(id wire.NodeID) bool {
	if _, ok := r.set[id]; ok {
		return false
	}
	if r.set == nil {
		r.set = make(map[wire.NodeID]uint64)
	}
	if i := r.n % maxRecent; i < uint64(len(r.list)) {
		if old := r.list[i]; r.set[old] == r.n-maxRecent {
			delete(r.set, old)
		}
		r.list[i] = id
	} else {
		r.list = append(r.list, id)
	}
	r.set[id] = r.n
	r.n++
	return true
}

func (r *recentSet) has(id wire.NodeID) bool {
	_, ok := r.set[id]
	return ok
}

func (r *recentSet) drop(id wire.NodeID) { delete(r.set, id) }

// latest returns up to k of the most recently added nodes, the newest last.
func (r *recentSet) latest(k int) []wire.NodeID {
	var ids []wire.NodeID
	for i := r.n; i > 0 && len(ids) < k && r.n-i < uint64(len(r.list)); i-- {
		id := r.list[(i-1)%maxRecent]
		if at, ok := r.set[id]; ok && at == i-1 {
			ids = append(ids, id)
		}
	}
	slices.Reverse(ids)
	return ids
}

// goodbyes holds the reasons of the last maxDown nodes that announced their departure, the newest last. A hub repeats
// them to a launcher that was away.
type goodbyes []goodbye

type goodbye struct {
	id     wire.NodeID
	reason wire.Reason
}

func (g *goodbyes) add(id wire.NodeID, reason wire.Reason) {
	*g = append(*g, goodbye{id, reason.Clip(wire.MaxListedReason)})
	*g = (*g)[max(0, len(*g)-maxDown):]
}

// reasonsOf returns a reason for each node, which is zero unless the node has said goodbye. It returns nil if none has.
func (g goodbyes) reasonsOf(ids []wire.NodeID) (reasons []wire.Reason) {
	for _, x := range g {
		i := slices.Index(ids, x.id)
		if i < 0 {
			continue
		}
		if reasons == nil {
			reasons = make([]wire.Reason, len(ids))
		}
		reasons[i] = x.reason
	}
	return reasons
}
