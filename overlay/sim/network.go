package sim

import "time"

// A Path describes the delay and reliability of messages between two simulated hosts.
type Path struct {
	Delay  time.Duration // base delay of each message
	Jitter time.Duration // maximum additional random delay
	Loss   float64       // probability that a message is lost
	Twice  float64       // probability that a message is duplicated
	Late   float64       // probability that a message is delayed, so that later ones overtake it
}

// A Network carries messages between simulated hosts, which are identified by number. Messages from one
// host to another arrive in order, unless [Path.Late] is set.
type Network struct {
	k      *Kernel
	path   func(from, to int) Path
	lanes  map[[2]int]*lane
	cut    map[int]bool
	group  func(place int) int
	Sent   uint64 // number of messages sent
	Lost   uint64
	Queued int // highest number of messages in transit from one host to another so far
}

type lane struct {
	Lane
	queued int
}

// NewNetwork returns a network that calls path to get the Path between two numbered hosts.
func NewNetwork(k *Kernel, path func(from, to int) Path) *Network {
	return &Network{k: k, path: path, lanes: make(map[[2]int]*lane), cut: make(map[int]bool)}
}

// Cut disconnects a simulated host. Messages in transit to or from it are lost.
func (n *Network) Cut(place int) { n.cut[place] = true }

// Heal reconnects a simulated host after Cut.
func (n *Network) Heal(place int) { delete(n.cut, place) }

// Partition lets messages pass only between hosts for which group returns the same value. A nil group ends
// the partition.
func (n *Network) Partition(group func(place int) int) { n.group = group }

// connected reports whether a message could now travel between the two simulated hosts.
func (n *Network) connected(from, to int) bool {
	if n.cut[from] || n.cut[to] {
		return false
	}
	return n.group == nil || n.group(from) == n.group(to)
}

// Send sends a message and calls deliver when it arrives, which may be once, never or twice.
func (n *Network) Send(from, to int, deliver func()) {
	n.Sent++
	p := n.path(from, to)
	if !n.connected(from, to) || n.k.Chance(p.Loss) {
		n.Lost++
		return
	}
	n.carry(from, to, p, deliver)
	if n.k.Chance(p.Twice) {
		n.carry(from, to, p, deliver)
	}
}

func (n *Network) carry(from, to int, p Path, deliver func()) {
	l := n.lanes[[2]int{from, to}]
	if l == nil {
		l = new(lane)
		n.lanes[[2]int{from, to}] = l
	}
	l.queued++
	n.Queued = max(n.Queued, l.queued)
	n.k.At(l.Arrive(n.k, p), func() {
		l.queued--
		if n.connected(from, to) {
			deliver()
		} else {
			n.Lost++
		}
	})
}
