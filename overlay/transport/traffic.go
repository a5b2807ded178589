package transport

import (
	"crypto/tls"
	"net"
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
	// Path is how the newest connection to the node was made. It is [wire.PathRouted] if there never was
	// one.
	Path wire.Path
}

// Traffic returns the traffic with each node so far, including nodes that are gone. It is empty unless
// [Config].CountTraffic is set. It may be called after [Endpoint.Close].
func (e *Endpoint) Traffic() map[wire.NodeID]Traffic {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := make(map[wire.NodeID]Traffic, len(e.meters))
	for id, m := range e.meters {
		all[id] = Traffic{Sent: m.sent.Load(), Received: m.received.Load(), Path: m.path}
	}
	return all
}

// A meter counts the traffic with one node. A nil meter counts nothing.
type meter struct {
	sent, received atomic.Int64
	path           wire.Path // see [Traffic]; guarded by the endpoint's mutex
}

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

// meterLocked returns the meter of a node, or nil if its traffic is not counted.
func (e *Endpoint) meterLocked(id wire.NodeID) *meter {
	m := e.meters[id]
	if m == nil && e.config.CountTraffic && len(e.meters) < maxMeters {
		m = &meter{path: wire.PathRouted}
		e.meters[id] = m
	}
	return m
}

func (e *Endpoint) meter(id wire.NodeID) *meter {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.meterLocked(id)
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

func (c *meteredTLS) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.meter.addReceived(n)
	return n, err
}

func (c *meteredTLS) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.meter.addSent(n)
	return n, err
}
