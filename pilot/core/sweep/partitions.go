package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Locate says which site a node is of, before it gets tasks or tells of any.
func (d *Dispatcher) Locate(node wire.NodeID, site string) { d.sites[node] = site }

// Site returns what [Dispatcher.Locate] was told; "" for an unknown node.
func (d *Dispatcher) Site(node wire.NodeID) string { return d.sites[node] }

// siteBit returns the bit of a site in the sites of a task. Where there are over 32, some have the same.
func (d *Dispatcher) siteBit(site string) uint32 {
	if d.siteBits[site] == 0 {
		d.siteBits[site] = 1 << (len(d.siteBits) % 32)
	}
	return d.siteBits[site]
}

// mayHave reports whether a node's site has ever had a task, by a batch or in its share. A primary that
// has taken over cannot know.
func (d *Dispatcher) mayHave(p *pilot, t *task) bool { return d.successor || t.sites&p.site != 0 }

// Partitions divides the open tasks among the named sites, which keep their order from call to call. A site gets
// those that its pilots have, and of the free ones a part by its weight. Pilots of the near sites stop with
// the launcher, so their tasks are free.
func (d *Dispatcher) Partitions(names []string, weights []int, near []string) [][]wire.Range {
	d.moved = 0
	shares := make([][]wire.Range, len(weights))
	if !d.stopped.IsZero() {
		return shares
	}
	const sleeps = -2
	sites, free := make([]int, len(d.pilots)), d.wait.n
	for i, p := range d.pilots {
		sites[i] = slices.Index(names, d.sites[p.id])
		if slices.Contains(near, d.sites[p.id]) {
			sites[i] = sleeps
			free += p.given
		}
	}
	// A task stays in its share if that has room, for its files may be at the site already.
	room := Divide(free, weights)
	var rest []*task
	for i := len(d.tasks) - 1; i >= 0; i-- {
		switch t := &d.tasks[i]; {
		case t.state == taskGiven && sites[t.pilot] != sleeps:
			t.partition = uint16(sites[t.pilot] + 1)
		case t.state != taskGiven && t.state != taskWaits:
			t.partition = 0
		case t.partition > 0 && room[t.partition-1] > 0:
			room[t.partition-1]--
		default:
			t.partition, rest = 0, append(rest, t)
		}
	}
	for site, n := range room {
		for ; n > 0 && len(rest) > 0; n-- {
			rest[0].partition, rest = uint16(site+1), rest[1:]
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

// Stale reports whether pilots got many tasks since the last call of [Dispatcher.Partitions].
func (d *Dispatcher) Stale() bool { return d.moved > d.slots+d.left/20 }

// FailsLeft returns how many more tasks may fail; 0 means any number.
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
