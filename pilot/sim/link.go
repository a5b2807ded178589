package sim

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/sim"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

const (
	maxQueue  = 1 << 20          // bytes that may be queued for a link, as in the transport
	deadAfter = 20 * time.Second // longest time to detect that a silent link is dead, as in the transport
	resetTime = 100 * time.Millisecond

	lanRate   = 125_000_000 // bytes per second
	wanRate   = 12_500_000
	loginRate = 4_000_000 // rate of a link over a login channel
)

// link carries the control messages between two nodes. It is either a connection or is relayed through
// hubs over other connections.
type link struct {
	w      *world
	end    [2]*node
	up     [2]bool // whether each end believes that the link is up
	dead   bool    // one end has detected that the link ended
	severs bool    // events are scheduled in which the two ends detect that the link has ended
	hops   []hop   // connections that the link crosses; nil for a direct connection
	delay  time.Duration
	lane   [2]sim.Lane
	queued [2]int // messages in flight in each direction

	// The fields relayed, rate and queue are set only for a direct connection.
	relayed []*link // links relayed over this connection, including ended ones
	rate    int64   // bytes per second
	queue   [2]sim.Queue
}

// hop is one connection on the path of a relayed link. It is crossed starting from the end with index dir.
type hop struct {
	link *link
	dir  int
}

// netState holds the statistics of the simulated network and its list of free packets.
type netState struct {
	free     *packet
	sent     uint64
	lost     uint64
	queued   int   // most messages ever in flight in one direction of a link
	bytes    int64 // most bytes ever queued for a connection
	overflow int   // links closed because their queue was full
}

// gossips reports whether a message of kind k is dropped when a queue is full. Other kinds close the link.
func gossips(k wire.Kind) bool {
	return k == wire.KindExchange || k == wire.KindExchangeReply || k == wire.KindDatagram
}

// packet is a message in flight. Packets are reused.
type packet struct {
	link *link
	dir  int // index of the sending end
	msg  wire.Message
	next *packet
}

// blocked reports whether traffic between two machines is blocked.
func blocked(a, b *spot) bool {
	if a.cut || b.cut {
		return true
	}
	if a.site == b.site {
		return false
	}
	return a.site.cut || b.site.cut || a.site.group != b.site.group
}

// blocked reports whether the link can no longer carry traffic.
func (l *link) blocked() bool {
	a := l.end[0]
	b := l.end[1]
	if l.dead || !a.alive || !b.alive {
		return true
	}
	if l.hops == nil {
		return blocked(a.spot, b.spot)
	}
	for _, h := range l.hops {
		if h.link.blocked() {
			return true
		}
	}
	return false
}

// side returns the index of n in l.end.
func (l *link) side(n *node) int {
	if l.end[0] == n {
		return 0
	}
	return 1
}

// dialParent connects a node to one of its hubs. It retries until the link exists.
func (w *world) dialParent(n *node, to *spot) {
	if !n.alive || w.parentLink(n, to) != nil {
		return
	}

	again := func() { w.dialParent(n, to) }
	up := to.node
	if up == nil || !up.alive || blocked(n.spot, to) {
		w.k.After(w.k.Between(time.Second, 3*time.Second), again)
		return
	}

	w.k.After(2*w.rttSpots(n.spot, to), func() {
		canConnect := n.alive && up.alive && !blocked(n.spot, to)
		if canConnect && w.parentLink(n, to) == nil {
			w.connect(n, up, nil)
		} else {
			again()
		}
	})
}

// parentLink returns n's connection to the machine of its hub, or nil if n believes that it has none.
func (w *world) parentLink(n *node, to *spot) *link {
	for _, l := range n.order {
		if l.hops == nil && l.end[1-l.side(n)].spot == to {
			return l
		}
	}
	return nil
}

// call creates a link through hubs, if there is a route. Messages are queued until the link is up, as in
// the transport. They are lost if the link cannot be created.
func (w *world) call(a, b *node, s core.Send) {
	if a == b || a.links[b.id] != nil {
		return
	}
	if waiting, calls := a.calls[b.id]; calls {
		if len(waiting) < maxSends {
			a.calls[b.id] = append(waiting, s)
		}
		return
	}

	_, delay := w.findRoute(a, b)
	if delay == 0 {
		return
	}

	if a.calls == nil {
		a.calls = make(map[wire.NodeID][]core.Send)
	}
	a.calls[b.id] = []core.Send{s}

	w.k.After(4*delay, func() {
		defer delete(a.calls, b.id)
		if !a.alive || !b.alive || a.links[b.id] != nil {
			return
		}
		if hops, _ := w.findRoute(a, b); hops != nil {
			w.connect(a, b, hops)
		}
	})
}

// connect creates a link between two nodes. The link is relayed over hops, or is a direct connection if
// hops is nil.
func (w *world) connect(a, b *node, hops []hop) {
	l := &link{w: w, end: [2]*node{a, b}, up: [2]bool{true, true}, hops: hops}
	if hops == nil {
		l.delay = w.rttSpots(a.spot, b.spot) / 2
		l.rate = wanRate
		switch {
		case a.spot.site == b.spot.site:
			l.rate = lanRate
		case a.spot.role == wire.RoleLauncher || b.spot.role == wire.RoleLauncher:
			l.rate = loginRate
		}
	}

	for _, h := range hops {
		l.delay += h.link.delay
		h.link.addRelayed(l)
	}

	w.k.Trace(1, uint64(a.spot.index), uint64(b.spot.index))
	a.hold(l, b.id)
	b.hold(l, a.id)
	w.sendWaiting(a, b)
	w.sendWaiting(b, a)

	w.input(a, func(n *node) { n.linkUp(l) })
	w.input(b, func(n *node) { n.linkUp(l) })
}

// sendWaiting sends the messages from a to b that were queued until their link was up.
func (w *world) sendWaiting(a, b *node) {
	waiting := a.calls[b.id]
	if len(waiting) == 0 {
		return
	}
	a.calls[b.id] = nil
	for _, s := range waiting {
		w.send(a, s)
	}
}

// linkUp notifies the core of a new link, unless the link ended while the machine was paused.
func (n *node) linkUp(l *link) {
	switch i := l.side(n); {
	case !l.up[i]: // the link has ended
	case l.hops == nil:
		n.core.LinkUp(n.w.local(n), l.end[1-i].peer())
	default:
		n.core.LinkRouted(n.w.local(n), l.end[1-i].peer())
	}
}

// hold stores l as the link to the given node and closes any older link to that node.
func (n *node) hold(l *link, to wire.NodeID) {
	if old := n.links[to]; old != nil {
		old.up[old.side(n)] = false
		old.dead = true
		n.drop(old)
		n.w.sever(old, resetTime)
		if old.hops == nil && l.hops != nil {
			n.w.redial(n, old.end[1-old.side(n)].spot)
		}
	}
	n.links[to] = l
	n.order = append(n.order, l)
}

// drop removes l from the node's links.
func (n *node) drop(l *link) {
	for i, o := range n.order {
		if o == l {
			n.order = append(n.order[:i], n.order[i+1:]...)
			break
		}
	}
	to := l.end[1-l.side(n)].id
	if n.links[to] == l {
		delete(n.links, to)
	}
}

// addRelayed records that the link r is relayed over the connection l.
func (l *link) addRelayed(r *link) {
	if len(l.relayed) == cap(l.relayed) { // remove ended links to make room
		kept := l.relayed[:0]
		for _, o := range l.relayed {
			if !o.dead {
				kept = append(kept, o)
			}
		}
		clear(l.relayed[len(kept):])
		l.relayed = kept
	}
	l.relayed = append(l.relayed, r)
}

// sever makes both ends of a blocked link detect its failure within the duration seen, if the link is
// still blocked then. It does the same for the links relayed over l.
func (w *world) sever(l *link, seen time.Duration) {
	if l.severs {
		return
	}
	l.severs = true
	for i := range l.end {
		w.k.After(w.k.Between(seen/10, seen), func() {
			l.severs = false
			if l.blocked() {
				w.unlink(l, i)
			}
		})
	}
	for _, r := range l.relayed {
		if r.blocked() {
			w.sever(r, seen)
		}
	}
}

// unlink notifies the node at end i that the link has ended.
func (w *world) unlink(l *link, i int) {
	l.dead = true
	n := l.end[i]
	o := l.end[1-i]
	if !l.up[i] {
		return
	}

	l.up[i] = false
	n.drop(l)
	if !n.alive {
		return
	}

	vanished := o.killed && l.hops == nil && !blocked(n.spot, o.spot)
	w.input(n, func(n *node) {
		switch {
		case n.links[o.id] != nil: // a newer link to that node exists
		case vanished:
			n.core.Vanished(w.local(n), o.id)
		default:
			n.core.LinkDown(w.local(n), o.id)
		}
	})

	if l.hops == nil {
		w.redial(n, o.spot)
	}
}

// redial replaces a connection that n has lost, if it led to one of n's hubs.
func (w *world) redial(n *node, to *spot) {
	if slices.Contains(n.spot.parents, to) {
		w.k.After(w.k.Between(time.Second, 3*time.Second), func() { w.dialParent(n, to) })
	}
}

// hangUp closes a node's relayed link. The other end is notified if the route still works.
func (w *world) hangUp(n *node, id wire.NodeID) {
	l := n.links[id]
	if l == nil || l.hops == nil {
		return
	}
	works := !l.blocked()
	l.dead = true
	if works {
		w.sever(l, resetTime)
	}
	w.k.After(time.Millisecond, func() { w.unlink(l, l.side(n)) })
}

// recheck schedules failure detection for all links that are now blocked.
func (w *world) recheck() {
	for _, s := range w.spots {
		if s.node == nil {
			continue
		}
		for _, l := range s.node.order {
			if l.blocked() {
				w.sever(l, deadAfter)
			}
		}
	}
}

// send transmits a message from n.
func (w *world) send(n *node, s core.Send) {
	l := n.links[s.To]
	if l == nil {
		if o := w.byID[s.To]; o != nil {
			w.call(n, o, s)
		}
		return
	}

	dir := l.side(n)
	o := l.end[1-dir]
	msg := s.Msg
	size := w.traffic.estimate(s.Msg)
	w.net.sent++
	if w.net.sent%w.codec == 0 {
		msg, size = w.recode(n, msg)
		if msg == nil {
			return
		}
	}

	w.count(n, o, msg)
	if w.onSend != nil {
		w.onSend(n, o, msg)
	}
	if w.tamper != nil {
		msg = w.tamper(o, msg)
	}

	if (w.noise > 0 && w.k.Chance(w.noise)) || l.blocked() {
		w.net.lost++
		return
	}
	wait, ok := w.enqueue(l, dir, msg.Kind(), size)
	if !ok {
		w.net.lost++
		return
	}

	w.carry(l, dir, msg, wait)
	if w.noise > 0 && w.k.Chance(w.noise) {
		w.carry(l, dir, msg, wait)
	}
}

// enqueue adds a message to the queues of all connections on its path at once. If a queue is full, a
// gossip message is dropped. Any other message closes the link, which loses all messages in flight.
func (w *world) enqueue(l *link, dir int, kind wire.Kind, size int) (wait time.Duration, ok bool) {
	now := w.k.Now()
	if l.hops == nil {
		return w.push(l, dir, now, kind, size)
	}
	for _, h := range l.hops {
		d, ok := w.push(h.link, h.dir, now, kind, size)
		if !ok {
			if !gossips(kind) {
				l.dead = true
				w.sever(l, resetTime)
			}
			return 0, false
		}
		wait += d
	}
	return wait, true
}

func (w *world) push(c *link, dir int, now mono.Instant, kind wire.Kind, size int) (wait time.Duration, ok bool) {
	q := &c.queue[dir]
	if waiting := q.Len(now, c.rate) + int64(size); waiting > maxQueue {
		if !gossips(kind) {
			w.net.overflow++
			w.logf("the queue from %s to %s is full: %d bytes are queued, and the next message has %d", c.end[dir].spot.name(), c.end[1-dir].spot.name(), q.Len(now, c.rate), size)
			c.dead = true
			w.sever(c, resetTime)
		}
		return 0, false
	} else if waiting > w.net.bytes {
		w.net.bytes = waiting
	}
	return q.Add(now, int64(size), c.rate).Elapsed(), true
}

// carry schedules the arrival of one copy of a message.
func (w *world) carry(l *link, dir int, msg wire.Message, wait time.Duration) {
	p := w.net.free
	if p == nil {
		p = new(packet)
	} else {
		w.net.free = p.next
	}
	*p = packet{link: l, dir: dir, msg: msg}
	path := sim.Path{Delay: l.delay + wait, Jitter: l.delay / 5, Late: 3 * w.noise}
	if l.end[0].spot.slow || l.end[1].spot.slow {
		path.Jitter += 2 * time.Second
	}
	l.queued[dir]++
	if l.queued[dir] > w.net.queued {
		w.net.queued = l.queued[dir]
	}
	w.k.Plan(l.lane[dir].Arrive(w.k, path), p)
}

// Happen delivers the message to its receiver.
func (p *packet) Happen() {
	l := p.link
	dir := p.dir
	msg := p.msg
	w := l.w
	from := l.end[dir]
	to := l.end[1-dir]
	if at := to.spot.paused; at > w.k.Now() && to.alive {
		w.k.Plan(at, p)
		return
	}
	*p = packet{next: w.net.free}
	w.net.free = p
	l.queued[dir]--
	if !l.up[0] || !l.up[1] || l.blocked() {
		w.net.lost++
		return
	}
	w.k.Trace(2, uint64(from.spot.index), uint64(to.spot.index), uint64(msg.Kind()))
	to.core.Receive(w.local(to), from.id, msg)
	w.settle(to)
}
