package checkpoints

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A Layout tracks which workers of an MPI job share a host, across restarts. A host's checkpoint belongs
// to its lowest-ranked worker, so a rank does not find its own checkpoint if that worker changes.
type Layout struct {
	lowest       map[string]uint32 // lowest rank on each host
	now, earlier []uint32          // for each rank, the lowest rank on its host, in the job's current start and in the previous one
	unknown      bool              // the name of some host in the job's current start is not known yet
}

// LayoutChanged is the warning for a rank for which [Layout.Granted] reports a change.
var LayoutChanged = hint.Add("the workers are distributed over hosts differently than before, so this rank cannot find its checkpoint",
	"let only rank 0 write the checkpoint, or give all sites the same number of cores")

// Granted records the host of a rank, and must be called in rank order each time the job starts. It
// reports whether the lowest rank on that host differs from the last start that ran. The name is empty if
// a pilot accepts a worker before its host name is known. Granted then returns false for this rank and all
// later ranks of the start.
func (l *Layout) Granted(rank uint32, site, name string) (changed bool) {
	if rank == 0 || l.lowest == nil {
		l.lowest = make(map[string]uint32)
		l.now = nil
		l.unknown = false
	}
	l.unknown = l.unknown || name == ""
	if l.unknown {
		return false
	}
	host := site + " " + name
	if _, known := l.lowest[host]; !known {
		l.lowest[host] = rank
	}
	l.now = append(l.now, l.lowest[host])
	return int(rank) < len(l.earlier) && l.earlier[rank] != l.lowest[host]
}

// Runs records that the job's command has started with the current assignment of ranks to hosts.
func (l *Layout) Runs() { l.earlier = slices.Clone(l.now) }
