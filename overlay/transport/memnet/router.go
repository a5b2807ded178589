package memnet

import "net/netip"

// A Dependence specifies what a NAT mapping or a filter depends on (RFC 4787, sections 4.1 and 5).
type Dependence uint8

const (
	None                    Dependence = iota // no translation; no filter
	EndpointIndependent                       // depends only on the inner endpoint
	AddressDependent                          // also depends on the remote address
	AddressAndPortDependent                   // also depends on the remote address and port
)

func (d Dependence) String() string {
	switch d {
	case None:
		return "none"
	case EndpointIndependent:
		return "endpoint-independent"
	case AddressDependent:
		return "address-dependent"
	case AddressAndPortDependent:
		return "address-and-port-dependent"
	}
	return "invalid"
}

// A Router describes the NAT or firewall between two networks. The zero value lets everything through.
//
// A filter admits packets only to an inner endpoint that has sent something. Depending on Filtering, the
// sender may be any host, or must have the address, or the address and port, that the inner endpoint sent
// to.
type Router struct {
	Addr      netip.Addr // the external address, if the router translates
	Mapping   Dependence // how outer endpoints are assigned; None means no translation
	Filtering Dependence // which senders may reach an inner endpoint
	// PreservePort makes the outer port equal to the inner one, if that port is free.
	PreservePort bool
	Hairpin      bool // inner hosts reach each other by their outer endpoints
	Reject       bool // answer blocked SYNs with a reset instead of dropping them
}

// A flow is the two ends of a connection. The outer end may be reduced to the part that a Dependence uses.
type flow struct{ inner, outer netip.AddrPort }

// A mapping is the outer endpoint that a NAT assigns to an inner one. In a firewall it records that an
// inner endpoint has sent a packet.
type mapping struct {
	inner, outer netip.AddrPort
	sent         map[netip.AddrPort]bool // allowed senders, reduced to the part that the filter uses
}

type router struct {
	Router
	made  map[flow]*mapping // mappings, keyed by the inner endpoint and the part of the remote endpoint that Mapping uses
	flows map[flow]*mapping // mappings, keyed by the connections seen, so that replies use the same mapping
	outer map[netip.AddrPort]*mapping
	next  uint16
}

// firstPort is the start of the ephemeral port range.
const firstPort = 32768

func newRouter(r Router) *router {
	return &router{Router: r, made: make(map[flow]*mapping), flows: make(map[flow]*mapping),
		outer: make(map[netip.AddrPort]*mapping), next: firstPort + 7000}
}

// part returns the part of an endpoint that the dependence uses.
func (d Dependence) part(end netip.AddrPort) netip.AddrPort {
	switch d {
	case AddressDependent:
		return netip.AddrPortFrom(end.Addr(), 0)
	case AddressAndPortDependent:
		return end
	}
	return netip.AddrPort{}
}

// out translates an outgoing packet and opens the filter for replies.
func (r *router) out(p *packet) bool {
	through := flow{p.src, p.dst}
	m := r.flows[through]
	if m == nil {
		key := flow{p.src, r.Mapping.part(p.dst)}
		m = r.made[key]
		if m == nil {
			m = &mapping{inner: p.src, outer: r.endpoint(p.src), sent: make(map[netip.AddrPort]bool)}
			r.made[key] = m
			r.outer[m.outer] = m
		}
		r.flows[through] = m
	}
	m.sent[r.Filtering.part(p.dst)] = true
	p.src = m.outer
	return true
}

// endpoint picks the external address and port that the NAT assigns to an inner endpoint.
func (r *router) endpoint(inner netip.AddrPort) netip.AddrPort {
	if r.Mapping == None {
		return inner
	}
	outer := netip.AddrPortFrom(r.Addr, inner.Port())
	for !r.PreservePort || r.outer[outer] != nil {
		r.next += 3
		outer = netip.AddrPortFrom(r.Addr, r.next)
		if r.outer[outer] == nil {
			break
		}
	}
	return outer
}

// in translates an incoming packet, and reports whether the filter admits it.
func (r *router) in(p *packet) bool {
	m := r.outer[p.dst]
	if m == nil {
		return r.Mapping == None && r.Filtering == None
	}
	if r.Filtering != None && !m.sent[r.Filtering.part(p.src)] && r.flows[flow{m.inner, p.src}] != m {
		return false
	}
	r.flows[flow{m.inner, p.src}] = m
	p.dst = m.inner
	return true
}
