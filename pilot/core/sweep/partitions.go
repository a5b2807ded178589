package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Locate records the site of a node. It must be called before the node receives or reports tasks.
func (d *Dispatcher) Locate(node wire.NodeID, site string) { d.sites[node] = site }

// Site returns the site recorded by [Dispatcher.Locate], or "" for an unknown node.
func (d *Dispatcher) Site(node wire.NodeID) string { return d.sites[node] }

// siteBit returns the bit for site in task.sites. With more than 32 sites, some share a bit.
func (d *Dispatcher) siteBit(site string) uint32 {
	if d.siteBits[site] == 0 {
		d.siteBits[site] = 1 << (len(d.siteBits) % 32)
	}
	return d.siteBits[site]
}

// mayHave reports whether the site of p was ever given task t, either to run or as part of its share for
// when the launcher is offline. A dispatcher that has taken over from another node cannot know, and
// reports true. A guest is never believed, because it could then take any task.
func (d *Dispatcher) mayHave(p *pilot, t *task) bool {
	return !p.guest && (d.successor || t.sites&p.site != 0)
}

// Partitions divides the unfinished tasks among the named sites, which must be in the same order in every
// call. Each site gets the tasks that its pilots already have, plus a part of the free tasks in proportion
// to its weight. Pilots of the sites in near stop together with the launcher, so their tasks count as
// free.
func (d *Dispatcher) Partitions(names []string, weights []int, near []string) [][]wire.Range {
	d.moved = 0
	shares := make([][]wire.Range, len(weights))
	if !d.stopped.IsZero() {
		return shares
	}
	const stopsWithLauncher = -2
	sites, free := make([]int, len(d.pilots)), d.waiting()
	for i, p := range d.pilots {
		sites[i] = slices.Index(names, d.sites[p.id])
		if slices.Contains(near, d.sites[p.id]) {
			sites[i] = stopsWithLauncher
			free += p.assigned
		}
	}
	// A task stays in its site's share if there is room, because its input files may already be at that
	// site.
	room := Divide(free, weights)
	for i := len(d.tasks) - 1; i >= 0; i-- {
		switch t := &d.tasks[i]; {
		case t.state == taskAssigned && sites[t.pilot] != stopsWithLauncher:
			t.partition = uint16(sites[t.pilot] + 1)
		case t.state != taskAssigned && t.state != taskWaiting:
			t.partition = 0
		case t.partition > 0 && room[t.partition-1] > 0:
			room[t.partition-1]--
		default:
			t.partition = 0
		}
	}
	next := len(d.tasks) - 1
	for site, n := range room {
		for ; n > 0 && next >= 0; next-- {
			t := &d.tasks[next]
			isFree := t.state == taskWaiting || t.state == taskAssigned && sites[t.pilot] == stopsWithLauncher
			if isFree && t.partition == 0 {
				t.partition = uint16(site + 1)
				n--
			}
		}
	}
	var bits []uint32
	for _, name := range names {
		bits = append(bits, d.siteBit(name))
	}
	for i := range d.tasks {
		if s := d.tasks[i].partition; s > 0 {
			d.tasks[i].sites |= bits[s-1]
			shares[s-1] = appendIndex(shares[s-1], uint32(i))
		}
	}
	return shares
}

// Stale reports whether many tasks were assigned since the last call of [Dispatcher.Partitions].
func (d *Dispatcher) Stale() bool { return d.moved > d.slots+d.left/20 }

// FailsLeft returns how many more tasks may fail; 0 means no limit.
func (d *Dispatcher) FailsLeft() int {
	if d.spec.MaxFails == 0 {
		return 0
	}
	return max(1, d.spec.MaxFails-d.fails)
}

// Divide splits a number in proportion to weights. A weight of 0 gets nothing.
func Divide(n int, weights []int) []int {
	sum := 0
	for _, w := range weights {
		sum += w
	}
	parts := make([]int, len(weights))
	for i, w := range weights {
		if w > 0 {
			parts[i] = (n*w + sum/2) / sum
			n, sum = n-parts[i], sum-w
		}
	}
	return parts
}
