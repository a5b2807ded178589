package routing

import (
	"net/netip"
	"slices"
	"time"
)

// An End lists the addresses of one node, as sent to another node for NAT hole punching. Its content is
// unverified, so the caller must check each address before dialling it.
type End struct {
	// Local lists the addresses of the node's network interfaces, each with its network prefix.
	Local []netip.Prefix
	// Port is the local port that the node listens on, if it listens. The node also dials from it for each
	// [Call] that has Bound set.
	Port uint16
	// Observed lists the distinct addresses at which other nodes see this node's local port (the Port
	// field), at most one for each node asked. It is empty if no node could be asked.
	Observed []netip.AddrPort
	// Listens reports whether the node accepts connections on its Port during NAT hole punching.
	Listens bool
}

// A Method is the way in which two nodes got a direct connection.
type Method uint8

const (
	Direct       Method = 1 // the node that requested the connection dialled
	Reverse      Method = 2 // the node that was asked for the connection dialled
	Simultaneous Method = 3 // both nodes dialled at once, each from the port that the other dialled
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
	After time.Duration // delay from the start of hole punching, which both nodes have agreed on
	By    Method
	// Bound means that the node dials from its own End.Port, and retries if it is refused. The first
	// attempts may arrive before the other node's firewall is open.
	Bound bool
}

// Timing and limits of the stages of NAT hole punching. A stage starts when the previous one has had time
// to succeed. Earlier stages continue meanwhile.
const (
	lanLead      = 100 * time.Millisecond // how long local addresses are tried before public addresses are dialled too
	publicLead   = 300 * time.Millisecond // how long public addresses are tried before the other node dials in the reverse direction
	reverseLead  = 400 * time.Millisecond // how long the reverse direction is tried before both nodes dial at once
	maxStage     = 6                      // maximum number of addresses that one node dials in one stage of hole punching
	maxEndpoints = 3                      // maximum number of a node's addresses outside its NAT that are used for hole punching
)

// Calls plans NAT hole punching. It returns the dial attempts of the node that requested a direct
// connection and those of the other node, in chronological order. Both nodes compute them from the same
// two lists of addresses. The sameSite argument indicates that both belong to one site.
//
// The stages are: addresses in a network that both nodes share, public addresses, the same in the reverse
// direction, and both nodes at once. Private addresses are dialled only within a network or site, or
// behind the same NAT, because elsewhere they belong to other hosts.
//
// A node whose NAT uses a different port for each destination cannot be dialled, but it can dial. The
// other node's attempts then only open that other node's firewall. Two nodes behind such NATs can
// communicate only through hubs.
func Calls(asker, other End, sameSite bool) (asks, answers []Call) {
	a := asker.view()
	b := other.view()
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

// A view holds one node's addresses for NAT hole punching ([End]), classified as public, private or
// belonging to a NAT.
type view struct {
	End
	public    []netip.AddrPort // the public addresses of the node's own interfaces
	private   []netip.AddrPort
	outer     []netip.AddrPort // addresses at which others see the node but that are not its own, and so belong to a NAT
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
			continue // skip a private address, which was reported by a node inside the same private network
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

// behindSameNAT reports whether the nodes v and w are seen from outside at the same NAT address.
func (v view) behindSameNAT(w view) bool {
	return slices.ContainsFunc(v.outer, func(o netip.AddrPort) bool {
		return slices.ContainsFunc(w.outer, func(p netip.AddrPort) bool { return o.Addr() == p.Addr() })
	})
}

// callable returns the addresses of the node v that the other node can dial: those within a network that
// both share, and those outside it.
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

// sharesNetwork reports whether the node v has an address in the network of p.
func (v view) sharesNetwork(p netip.Prefix) bool {
	return slices.ContainsFunc(v.Local, func(own netip.Prefix) bool {
		return own.Masked() == p.Masked() && own.Bits() < own.Addr().BitLen()
	})
}

// punch returns the addresses that two nodes dial simultaneously for NAT hole punching, and whether that
// can work. Each dials the other's NAT, or its public address if it is only behind a firewall.
func punch(a, b view) (toB, back []netip.AddrPort, ok bool) {
	if a.dependent && b.dependent {
		return nil, nil, false
	}

	toB = b.outside()
	back = a.outside()
	if len(toB) == 0 || len(back) == 0 {
		return nil, nil, false // one of the two nodes has no address that is visible from outside its network
	}

	// If one node's NAT uses unpredictable ports, the other node must accept the connection on a listening
	// socket, because its own dial is never answered.
	unanswered := (a.dependent && !b.Listens) || (b.dependent && !a.Listens)
	if unanswered {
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
