package transport

import (
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxMeters limits the number of nodes whose traffic an endpoint counts.
const maxMeters = 64 << 10

// Traffic is the data that an endpoint has exchanged with one node. It is the sum of two parts:
//
//   - all bytes on the connections between the two, including streams that either of them relays;
//   - the bytes of the streams between the two that hubs relay.
//
// A relayed stream therefore counts both for its other end and for the first hub on its route.
type Traffic struct {
	Sent, Received int64
	// Path is [wire.PathRouted] if hubs have relayed most of the bytes. Otherwise it is how the newest
	// connection to the node was made.
	Path wire.Path
}

// A meterTable counts an endpoint's traffic with each node. It is safe for concurrent use.
type meterTable struct {
	enabled bool // see Config.CountTraffic

	mu    sync.Mutex
	nodes map[wire.NodeID]*nodeMeters
}

func newMeterTable(enabled bool) *meterTable {
	return &meterTable{enabled: enabled, nodes: make(map[wire.NodeID]*nodeMeters)}
}

// direct returns the meter for a new connection to p, or nil if its traffic is not counted.
func (mt *meterTable) direct(p Peer) *meter {
	mt.mu.Lock()
	defer mt.mu.Unlock()

	m := mt.nodeLocked(p.ID)
	if m == nil {
		return nil
	}
	m.path = p.Path
	return &m.direct
}

// relayed returns the meter for the streams to a node that hubs relay, or nil if its traffic is not counted.
func (mt *meterTable) relayed(id wire.NodeID) *meter {
	mt.mu.Lock()
	defer mt.mu.Unlock()
	if m := mt.nodeLocked(id); m != nil {
		return &m.relayed
	}
	return nil
}

func (mt *meterTable) nodeLocked(id wire.NodeID) *nodeMeters {
	m := mt.nodes[id]
	hasRoom := mt.enabled && len(mt.nodes) < maxMeters
	if m == nil && hasRoom {
		m = new(nodeMeters)
		mt.nodes[id] = m
	}
	return m
}

// traffic returns the totals so far.
func (mt *meterTable) traffic() map[wire.NodeID]Traffic {
	mt.mu.Lock()
	defer mt.mu.Unlock()

	all := make(map[wire.NodeID]Traffic, len(mt.nodes))
	for id, m := range mt.nodes {
		sent := m.relayed.sent.Load()
		received := m.relayed.received.Load()
		t := Traffic{Sent: m.direct.sent.Load(), Received: m.direct.received.Load(), Path: m.path}
		if sent+received > t.Sent+t.Received {
			t.Path = wire.PathRouted
		}
		t.Sent += sent
		t.Received += received
		all[id] = t
	}
	return all
}

// nodeMeters counts the traffic with one node.
type nodeMeters struct {
	direct, relayed meter
	path            wire.Path // how the newest connection was made; guarded by the table's mutex
}

// A meter counts bytes in both directions. A nil meter counts nothing.
type meter struct{ sent, received atomic.Int64 }

func (m *meter) addSent(bytes int) {
	if m != nil {
		m.sent.Add(int64(bytes))
	}
}

func (m *meter) addReceived(bytes int) {
	if m != nil {
		m.received.Add(int64(bytes))
	}
}

// A meteredConn counts the bytes of a multiplexed connection, from the moment that its peer is
// authenticated.
type meteredConn struct {
	net.Conn
	meter atomic.Pointer[meter]
}

func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.meter.Load().addReceived(n)
	return n, err
}

func (c *meteredConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.meter.Load().addSent(n)
	return n, err
}

// A meteredTLS counts the payload of TLS on a stream.
type meteredTLS struct {
	*tls.Conn
	meter *meter // nil unless hubs relay the stream
}

func (t *meteredTLS) Read(p []byte) (int, error) {
	n, err := t.Conn.Read(p)
	t.meter.addReceived(n)
	return n, err
}

func (t *meteredTLS) Write(p []byte) (int, error) {
	n, err := t.Conn.Write(p)
	t.meter.addSent(n)
	return n, err
}
