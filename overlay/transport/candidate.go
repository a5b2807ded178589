package transport

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	maxLocal       = 8               // maximum number of local interface addresses sent to the peer for NAT hole punching
	maxObservers   = 3               // number of peers that are asked at which address they see this node
	observeTimeout = 2 * time.Second // timeout for asking peers at which address they see this node
	observeHold    = punchTimeout    // how long a connection is held to keep a NAT's port mapping alive
	maxObserved    = 200             // connections held open to keep NAT port mappings alive; further ones are closed at once
	firstPort      = 1024            // lowest port that a peer may ask this node to dial; lower ports belong to other programs
)

// alpnObserve is the TLS protocol name (ALPN) of a connection on which the server reports the address from
// which the client connects. Both ends authenticate as members of the session.
const alpnObserve = "zorilla-observe/1"

// describe returns this node's addresses for NAT hole punching. If ask is set, it asks other nodes at
// which addresses they see this node. The returned function closes the connections to those nodes, which
// keep the NAT's port mappings alive until then.
func (pn *puncher) describe(ctx context.Context, port uint16, listens, ask bool) (routing.End, func()) {
	end := routing.End{Port: port, Listens: listens}
	local, err := pn.network.Addresses()
	if err != nil {
		pn.log.Warn("cannot list the network addresses of this host", "err", err)
	}

	for _, p := range local {
		if p.IsValid() && dialable(p.Addr()) && len(end.Local) < maxLocal {
			end.Local = append(end.Local, p)
		}
	}

	if !ask {
		return end, func() {}
	}

	var mu sync.Mutex
	var conns []net.Conn
	ctx, cancel := timing.WithTimeout(ctx, observeTimeout)
	defer cancel()

	var asked sync.WaitGroup
	for _, observer := range pn.observers(end.Local) {
		asked.Go(func() {
			seen, conn, err := pn.observe(ctx, port, observer)
			if err != nil {
				pn.log.Debug("cannot learn this node's external address", "by", observer.String(), "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			conns = append(conns, conn)
			if dialable(seen.Addr()) && !slices.Contains(end.Observed, seen) {
				end.Observed = append(end.Observed, seen)
			}
		})
	}

	asked.Wait()
	return end, func() {
		for _, c := range conns {
			c.Close()
		}
	}
}

// observers returns the listeners to ask for this node's external address. They are listeners that this
// node has dialled, each at a different IP address, because a NAT may use a different port for each
// address. Listeners in the given local networks are left out, because no NAT lies before them. A
// cluster's hub would otherwise do two TLS handshakes for each pair of its pilots.
func (pn *puncher) observers(local []netip.Prefix) []netip.AddrPort {
	var all []netip.AddrPort
	for _, c := range pn.carriers.list() {
		listener := c.dialling().listener
		isLocal := slices.ContainsFunc(local, func(p netip.Prefix) bool { return p.Contains(listener.Addr()) })
		if listener.IsValid() && !isLocal {
			all = append(all, listener)
		}
	}
	sort.Slice(all, func(i, j int) bool { return all[i].Compare(all[j]) < 0 })
	all = slices.CompactFunc(all, func(a, b netip.AddrPort) bool { return a.Addr() == b.Addr() })
	return all[:min(len(all), maxObservers)]
}

// endpointOf returns the address of a connection's other end, if it has one.
func endpointOf(conn net.Conn) netip.AddrPort {
	a, ok := conn.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return netip.AddrPort{}
	}
	p := a.AddrPort()
	return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
}

// observe dials the listener at the address by from a local port, and asks it which external address it
// sees. It also returns the open connection.
func (pn *puncher) observe(ctx context.Context, port uint16, by netip.AddrPort) (netip.AddrPort, net.Conn, error) {
	id, _ := pn.self.get()
	conn, err := pn.network.Dial(ctx, port, by)
	if err != nil {
		return netip.AddrPort{}, nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	c := tls.Client(conn, id.TLSConfig(alpnObserve))
	var seen *wire.Observed
	if err = c.HandshakeContext(ctx); err == nil {
		seen, err = wire.ReadAs[*wire.Observed](c, maxAccepted)
	}
	if err != nil {
		conn.Close()
		return netip.AddrPort{}, nil, err
	}

	return seen.Endpoint, conn, nil
}

// dialable reports whether this node may dial an address that a peer names. It must be a unicast address,
// and not loopback or link-local. For nodes on the same host, see [punch.useLoopback].
func dialable(a netip.Addr) bool {
	return a.IsValid() && a.IsGlobalUnicast() && a.Zone() == "" && !a.Is4In6()
}

// endOf returns the addresses that a peer offers for NAT hole punching, without those that must not be
// dialled.
func endOf(m *wire.Reach) routing.End {
	end := routing.End{Port: m.Port, Listens: m.Listens && m.Port >= firstPort}
	for _, p := range m.Local {
		if dialable(p.Addr()) && m.Port >= firstPort {
			end.Local = append(end.Local, p)
		}
	}
	for _, o := range m.Observed {
		if dialable(o.Addr()) && o.Port() >= firstPort {
			end.Observed = append(end.Observed, o)
		}
	}
	return end
}
