package transport

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	maxSetups   = 128             // streams of one carrier that are being set up
	maxCarriers = 16              // carriers to one peer
	idleTimeout = 2 * time.Minute // idle time after which a direct connection made for bulk data is closed
)

var errIdle = errors.New("the connection was closed because it was idle")

// A carrierTable holds an endpoint's open carriers, and finds those to a given node. It is safe for concurrent
// use.
type carrierTable struct {
	events   *eventQueue
	self     *credentials
	expelled *expulsions
	meters   *meterTable
	tickets  *ticketTable

	mu         sync.Mutex
	closed     bool
	all        map[*carrier]struct{} // including those whose peer has not authenticated
	neighbours map[wire.NodeID]*neighbour
}

// A neighbour has the carriers to one node. There is at least one.
type neighbour struct {
	carriers []*carrier // oldest first
	next     int        // round-robin counter that selects the carrier for the next bulk stream
}

// add starts multiplexing a connection. The carrier stays in the table until it has ended.
func (t *carrierTable) add(conn net.Conn, kind CarrierKind, client bool, window uint32) (*carrier, error) {
	metered := &meteredConn{Conn: conn}
	m, err := mux.New(metered, client, window)
	if err != nil {
		return nil, err
	}

	c := &carrier{
		kind:          kind,
		conn:          conn,
		metered:       metered,
		mux:           m,
		meters:        t.meters,
		tickets:       t.tickets,
		setups:        make(chan struct{}, maxSetups),
		negotiating:   make(chan struct{}, maxNegotiating),
		authenticated: make(chan struct{}),
		gone:          make(chan struct{}),
	}

	c.onClose = func() { t.remove(c) }

	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		m.Close()
		return nil, ErrClosed
	}

	t.all[c] = struct{}{}
	t.mu.Unlock()
	return c, nil
}

// setPeer records the authenticated peer of the connection c. A connection's peer never changes.
func (t *carrierTable) setPeer(c *carrier, p Peer, bulk bool) error {
	p.Direct = true
	if c.kind == Local {
		p.Path = wire.PathLocal
		if made, ok := c.conn.(*pathConn); ok {
			p.Path = made.path
		}
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	self, _ := t.self.get()
	known := c.currentPeer().ID
	switch {
	case self != nil && p.ID == self.ID:
		return errors.New("the node has connected to itself")
	case t.expelled.has(p):
		return errExpelled
	case !known.IsZero() && known != p.ID:
		return fmt.Errorf("%w: the connection of node %s was used by node %s", ca.ErrUntrusted, known.Short(), p.ID.Short())
	}

	select {
	case <-c.mux.Session.CloseChan():
		return mux.ErrCarrierClosed
	default:
	}

	c.bulk = c.bulk || bulk
	if !known.IsZero() {
		return nil
	}

	n := t.neighbours[p.ID]
	if n == nil {
		n = new(neighbour)
		t.neighbours[p.ID] = n
	}

	if len(n.carriers) >= maxCarriers {
		t.events.reportLimit(wire.LimitReached{Limit: wire.LimitConnections, Max: maxCarriers})
		return fmt.Errorf("%w: too many connections to one node (limit %d)", ErrRefused, maxCarriers)
	}

	c.metered.meter.Store(t.meters.direct(p))
	c.mu.Lock()
	c.peer = p
	c.mu.Unlock()

	n.carriers = append(n.carriers, c)
	close(c.authenticated)
	return nil
}

// remove removes a carrier that has ended.
func (t *carrierTable) remove(c *carrier) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.all, c)
	t.hideLocked(c)
}

// hideLocked keeps new streams from using c.
func (t *carrierTable) hideLocked(c *carrier) {
	id := c.currentPeer().ID
	n := t.neighbours[id]
	if n == nil {
		return
	}

	n.carriers = slices.DeleteFunc(n.carriers, func(x *carrier) bool { return x == c })
	if len(n.carriers) == 0 {
		delete(t.neighbours, id)
	}
}

// list returns all carriers, in no particular order.
func (t *carrierTable) list() []*carrier {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.all))
}

// isNeighbour reports whether there is a carrier to a node.
func (t *carrierTable) isNeighbour(id wire.NodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.neighbours[id] != nil
}

// pick returns an open carrier to a node, or nil. Bulk streams get the carriers reserved for them, in turn.
func (t *carrierTable) pick(id wire.NodeID, bulk bool) *carrier {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.neighbours[id]; n != nil {
		return n.pick(bulk)
	}
	return nil
}

// pickLauncher returns an open carrier to any launcher but except, or nil.
func (t *carrierTable) pickLauncher(except wire.NodeID) *carrier {
	t.mu.Lock()
	defer t.mu.Unlock()

	for id, n := range t.neighbours {
		c := n.pick(false)
		toLauncher := c != nil && c.currentPeer().Role == wire.RoleLauncher
		if toLauncher && id != except {
			return c
		}
	}
	return nil
}

func (n *neighbour) pick(bulk bool) *carrier {
	if bulk {
		for range n.carriers {
			n.next++
			if c := n.carriers[n.next%len(n.carriers)]; c.bulk && !c.mux.Session.IsClosed() {
				return c
			}
		}
	}

	// Prefer the newest connection, because an older one may have failed unnoticed.
	for _, c := range slices.Backward(n.carriers) {
		if !c.bulk && !c.mux.Session.IsClosed() {
			return c
		}
	}

	for _, c := range n.carriers {
		if !c.mux.Session.IsClosed() {
			return c
		}
	}
	return nil
}

// rtt returns the round-trip time of the newest measured carrier to a node, or false if there is none.
func (t *carrierTable) rtt(id wire.NodeID) (time.Duration, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	n := t.neighbours[id]
	if n == nil {
		return 0, false
	}

	for _, c := range slices.Backward(n.carriers) {
		if rtt := c.smoothedRTT(); rtt > 0 {
			return rtt, true
		}
	}
	return 0, false
}

// closeWhenIdle closes a direct connection that was made for bulk streams once it has been idle for
// idleTimeout. One check earlier, it hides the connection from new streams, so that none is interrupted.
func (t *carrierTable) closeWhenIdle(c *carrier) {
	const looks = 8
	tick := time.NewTicker(idleTimeout / looks)
	defer tick.Stop()

	for idle := 0; idle <= looks; {
		select {
		case <-tick.C:
		case <-c.mux.Session.CloseChan():
			return
		}

		t.mu.Lock()
		idle++
		if !c.isIdle() {
			idle = 0
		}
		if idle == looks {
			t.hideLocked(c)
		}
		t.mu.Unlock()
	}
	c.close(errIdle)
}

// refuseNew makes all later calls of add fail. It returns false if it was called before.
func (t *carrierTable) refuseNew() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := !t.closed
	t.closed = true
	return first
}

// closeAll closes all carriers, and waits until they have ended.
func (t *carrierTable) closeAll() {
	all := t.list()
	for _, c := range all {
		c.close(ErrClosed)
	}
	for _, c := range all {
		<-c.gone
	}
}
