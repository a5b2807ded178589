// Package router emulates the lines of a wide-area network in user space: delay, jitter, rate, loss and cuts.
// Site N has a TUN device, and the addresses 198.18.N.0/24. A [Router] is safe for concurrent use.
package router

import (
	"container/heap"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"
)

const (
	// Device is the name of a site's TUN device.
	Device = "wan0"
	// MTU is the maximum size of a packet between sites, in bytes.
	MTU = 1500
	// maxInFlight is the maximum number of packets in flight. Further packets are dropped.
	maxInFlight = 1 << 17
	// The layout of an IPv4 header.
	headerSize              = 20
	sourceAt, destinationAt = 12, 16
)

// Router forwards packets between the sites of a WAN. A packet crosses three lines: the sender's uplink,
// the path between the two sites, and the receiver's downlink. Only [Router.run] does I/O.
type Router struct {
	mu      sync.Mutex
	rng     *rand.Rand
	up      []lineState
	down    []lineState
	path    [][]lineState // [from][to]
	heap    inFlight
	seq     uint64
	dropped int64     // packets dropped because of maxInFlight or an invalid address
	free    []*packet // packets for reuse
}

// packet is an IP packet in flight.
type packet struct {
	at       time.Duration
	seq      uint64
	from, to int
	down     bool // the packet is on the receiver's downlink
	size     int
	data     [MTU]byte
}

// New returns a router whose lines have no delay, rate limit or loss.
func New(sites int, seed uint64) *Router {
	r := &Router{
		rng: rand.New(rand.NewPCG(seed, 0)),
		up:  make([]lineState, sites), down: make([]lineState, sites), path: make([][]lineState, sites),
	}
	for i := range r.path {
		r.path[i] = make([]lineState, sites)
	}
	return r
}

// SetPath sets one direction of the path between two sites.
func (r *Router) SetPath(from, to int, l Line) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.path[from][to].Line = l
}

// SetRTT sets the round-trip time between two sites. Each direction gets half of it.
func (r *Router) SetRTT(a, b int, rtt time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.path[a][b].Delay = rtt / 2
	r.path[b][a].Delay = rtt / 2
}

// SetLines sets a site's uplink and downlink.
func (r *Router) SetLines(site int, up, down Line) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.up[site].Line = up
	r.down[site].Line = down
}

// SetCut sets whether a site's uplink and downlink drop all packets.
func (r *Router) SetCut(site int, cut bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.up[site].cut = cut
	r.down[site].cut = cut
}

// Traffic returns the counters for one direction of a path.
func (r *Router) Traffic(from, to int) Traffic {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.path[from][to].traffic()
}

// get returns an unused packet, which the caller fills and passes to send.
func (r *Router) get() *packet {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.free); n > 0 {
		p := r.free[n-1]
		r.free = r.free[:n-1]
		return p
	}
	return new(packet)
}

// put releases a packet for reuse.
func (r *Router) put(p *packet) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recycle(p)
}

func (r *Router) recycle(p *packet) { r.free = append(r.free, p) }

// send routes a packet that came from a site. Like an Internet provider, it drops packets with a forged
// source or an unknown destination.
func (r *Router) send(now time.Duration, from int, p *packet) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.from = from
	p.down = false
	var known bool
	p.to, known = r.addressed(p)
	at := now
	ok := known && len(r.heap) < maxInFlight
	if !ok {
		r.dropped++
	}
	ok = ok && cross(&at, p.size, &r.up[from], r.rng) && cross(&at, p.size, &r.path[from][p.to], r.rng)
	if !ok {
		r.recycle(p)
		return
	}
	r.push(at, p)
}

// cross passes a packet through one more line and updates its arrival time. It returns false if the packet
// is dropped.
func cross(at *time.Duration, size int, l *lineState, rng *rand.Rand) (ok bool) {
	*at, ok = l.pass(*at, size, rng)
	return ok
}

// addressed returns a packet's destination site, and reports whether the packet's addresses are valid.
func (r *Router) addressed(p *packet) (to int, ok bool) {
	if p.size < headerSize || p.data[0]>>4 != 4 {
		return 0, false
	}
	src := siteOf(netip.AddrFrom4([4]byte(p.data[sourceAt:])))
	dst := siteOf(netip.AddrFrom4([4]byte(p.data[destinationAt:])))
	return dst, src == p.from && dst != src && dst >= 0 && dst < len(r.up)
}

// siteOf returns the site that an address belongs to, or -1 if there is none.
func siteOf(a netip.Addr) int {
	if b := a.As4(); b[0] == 198 && b[1] == 18 {
		return int(b[2])
	}
	return -1
}

func (r *Router) push(at time.Duration, p *packet) {
	p.at = at
	p.seq = r.seq
	r.seq++
	heap.Push(&r.heap, p)
}

// due returns the next packet that has reached its site by now. The caller must release it with put. If
// there is none, due returns nil and the time of the next event, which is negative if no packet is in
// flight.
func (r *Router) due(now time.Duration) (*packet, time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.heap) > 0 && r.heap[0].at <= now {
		p := heap.Pop(&r.heap).(*packet)
		if p.down {
			return p, 0
		}
		p.down = true
		// Use the time at which the packet left the path, not now. A router that wakes up late then does
		// not slow the line down.
		if at, ok := r.down[p.to].pass(p.at, p.size, r.rng); ok {
			r.push(at, p)
		} else {
			r.recycle(p)
		}
	}
	if len(r.heap) == 0 {
		return nil, -1
	}
	return nil, r.heap[0].at
}

// inFlight is a heap of packets, ordered by arrival time.
type inFlight []*packet

func (f inFlight) Len() int { return len(f) }
func (f inFlight) Less(i, j int) bool {
	return f[i].at < f[j].at || (f[i].at == f[j].at && f[i].seq < f[j].seq)
}
func (f inFlight) Swap(i, j int) { f[i], f[j] = f[j], f[i] }
func (f *inFlight) Push(p any)   { *f = append(*f, p.(*packet)) }
func (f *inFlight) Pop() any {
	old := *f
	p := old[len(old)-1]
	old[len(old)-1] = nil
	*f = old[:len(old)-1]
	return p
}
