package checkpoints

import "slices"

// A Layout follows which workers of an MPI job share a host, from start to start. The checkpoint of a
// host is that of its lowest worker, so a rank whose lowest worker changes does not find its own.
type Layout struct {
	lowest       map[string]uint32 // by host
	now, earlier []uint32          // by rank
	unknown      bool              // a host of this start has no name yet
}

// LayoutChanged is what the user is told then.
const LayoutChanged = "it shares its host with other workers than before, so its rank does not find what it had saved; let rank 0 write the checkpoint, or give all sites the same cores"

// Granted takes the host of each rank of a start, in the order of ranks. It reports whether this one
// has another lowest worker than in the last start that ran. A pilot's claim can come before the name of
// its host, which is empty then: from that rank on nothing is known of this start.
func (l *Layout) Granted(rank uint32, site, name string) (changed bool) {
	if rank == 0 || l.lowest == nil {
		l.lowest, l.now, l.unknown = make(map[string]uint32), nil, false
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

// Runs notes that the command has started.
func (l *Layout) Runs() { l.earlier = slices.Clone(l.now) }
