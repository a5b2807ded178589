package routing

import (
	"net/netip"
	"slices"
	"time"
)

// An End is the description of its addresses that one node sends to another for NAT hole punching. Its
// content is unverified, so the caller must check each address before dialling it.
type End struct {
	// Local lists the addresses of the end's interfaces, each with its network prefix.
	Local []netip.Prefix
	// Port is the local port that the node listens on, if it listens. The node also dials from it for each
	// [Call] that has Bound set.
	Port uint16
	// Observed lists the distinct addresses at which other nodes see Port, one for each node asked. It is
	// empty if no node could be asked.
	Observed []netip.AddrPort
	// Listens reports whether the end accepts connections on Port during the punch.
	Listens bool
}

// A Method is the way in which two ends got a direct connection.
type Method uint8

const (
	Direct       Method = 1 // the requesting end dialled
	Reverse      Method = 2 // the other end dialled
	Simultaneous Method = 3 // both ends dialled, each from the port that the other dialled
)

func (m Method) String() string {
	switch m {
	case Direct:
		return "direct"
	case Reverse:
		return "reverse"
	case Simultaneous:
		return "simultaneous"
	}
	return "invalid"
}

// A Call is one dial attempt of a node during NAT hole punching.
type Call struct {
	To    netip.AddrPort
	After time.Duration // delay from the start time that both ends have agreed on
	By    Method
	// Bound means that the end dials from End.Port, and retries if it is refused. The first attempts may
	// arrive before the other end's firewall is open.
	Bound bool
}

// Timing and limits of the stages of NAT hole punching. A stage starts when the previous one has had time
// to succeed. Earlier stages continue meanwhile.
const (
	lanLead      = 100 * time.Millisecond // delay before public addresses are tried
	publicLead   = 300 * time.Millisecond // delay before the other end dials
	reverseLead  = 400 * time.Millisecond // delay before both ends dial at once
	maxStage     = 6                      // dial attempts of one node in one stage
	maxEndpoints = 3                      // observed endpoints used to determine a NAT's mapping
)

// Calls returns the dial attempts of the end that requested a direct connection and those of the other
// end, in chronological order. Both ends compute them from the same two descriptions. sameSite indicates
// that both belong to one site.
//
// The stages are: addresses in a network that both ends share, public addresses, the same in the reverse
// direction, and both ends at once. Private addresses are dialled only within a network or site, or behind
// the same NAT, because elsewhere they belong to other hosts.
//
// An end whose NAT uses a different port for each destination cannot be dialled, but it can dial. The
// other end's calls then only open that other end's firewall. Two ends behind such NATs can communicate
// only through hubs.
func Calls(asker, other End, sameSite bool) (asks, answers []Call) {
	a, b := asker.view(), other.view()
	near := sameSite || a.behindSameNAT(b)
	var after time.Duration
	stage := func(lead time.Duration, calls ...Call) {
		asks = append(asks, calls...)
		if len(calls) > 0 {
			after += lead
		}
	}
	within, outside := b.callable(a, near)
	stage(lanLead, calls(within, after, Direct)...)
	stage(publicLead, calls(outside, after, Direct)...)
	within, outside = a.callable(b, near)
	if back := calls(slices.Concat(within, outside), after, Reverse); len(back) > 0 {
		answers = append(answers, back...)
		after += reverseLead
	}
	if toB, back, ok := punch(a, b); ok {
		asks = append(asks, bound(toB, after)...)
		answers = append(answers, bound(back, after)...)
	}
	return asks, answers
}

// A view is an End with the properties derived from its description.
type view struct {
	End
	public    []netip.AddrPort // the end's own public addresses
	private   []netip.AddrPort
	outer     []netip.AddrPort // observed addresses that are not the end's own, and so belong to a NAT
	dependent bool             // the NAT uses a different port for each destination
}

func (e End) view() view {
	v := view{End: e}
	for _, p := range e.Local {
		end := netip.AddrPortFrom(p.Addr(), e.Port)
		if isPublic(p.Addr()) {
			v.public = append(v.public, end)
		} else {
			v.private = append(v.private, end)
		}
	}
	ports := make(map[netip.Addr]uint16)
	for _, o := range e.Observed {
		if slices.ContainsFunc(e.Local, func(p netip.Prefix) bool { return p.Addr() == o.Addr() }) {
			continue
		}
		if !isPublic(o.Addr()) {
			continue // observed by a neighbour inside the private network
		}
		if port, ok := ports[o.Addr()]; ok && port != o.Port() {
			v.dependent = true
			continue
		}
		ports[o.Addr()] = o.Port()
		v.outer = append(v.outer, o)
	}
	v.outer = v.outer[:min(len(v.outer), maxEndpoints)]
	return v
}

func isPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !sharedSpace.Contains(a)
}

// sharedSpace is the address range for customers behind a carrier-grade NAT (RFC 6598).
var sharedSpace = netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 64}), 10)

// behindSameNAT reports whether both ends are observed at the same NAT address.
func (v view) behindSameNAT(w view) bool {
	return slices.ContainsFunc(v.outer, func(o netip.AddrPort) bool {
		return slices.ContainsFunc(w.outer, func(p netip.AddrPort) bool { return o.Addr() == p.Addr() })
	})
}

// callable returns the addresses at which from can dial v: those within a shared network, and those
// outside it.
func (v view) callable(from view, near bool) (within, outside []netip.AddrPort) {
	if !v.Listens {
		return nil, nil
	}
	for i, p := range v.Local {
		end := netip.AddrPortFrom(p.Addr(), v.Port)
		switch {
		case from.sharesNetwork(v.Local[i]):
			within = append(within, end)
		case isPublic(p.Addr()):
			outside = append(outside, end)
		case near:
			within = append(within, end)
		}
	}
	if !v.dependent {
		outside = append(outside, v.outer...)
	}
	return within, outside
}

// sharesNetwork reports whether the end has an address in the network of p.
func (v view) sharesNetwork(p netip.Prefix) bool {
	return slices.ContainsFunc(v.Local, func(own netip.Prefix) bool {
		return own.Masked() == p.Masked() && own.Bits() < own.Addr().BitLen()
	})
}

// punch returns the addresses that the two ends dial simultaneously, and whether that can work. Each dials
// the other's NAT, or its public address if it is only behind a firewall.
func punch(a, b view) (toB, back []netip.AddrPort, ok bool) {
	if a.dependent && b.dependent {
		return nil, nil, false
	}
	toB, back = b.outside(), a.outside()
	if len(toB) == 0 || len(back) == 0 {
		return nil, nil, false // one end has no address that is visible from outside
	}
	// If one NAT's port is unpredictable, the other end must accept the connection on a listening socket,
	// because its own dial is never answered.
	if a.dependent && !b.Listens || b.dependent && !a.Listens {
		return nil, nil, false
	}
	return toB, back, true
}

func (v view) outside() []netip.AddrPort { return slices.Concat(v.outer, v.public) }

func calls(to []netip.AddrPort, after time.Duration, m Method) []Call {
	var all []Call
	for _, end := range to[:min(len(to), maxStage)] {
		all = append(all, Call{To: end, After: after, By: m})
	}
	return all
}

func bound(to []netip.AddrPort, after time.Duration) []Call {
	all := calls(to, after, Simultaneous)
	for i := range all {
		all[i].Bound = true
	}
	return all
}
