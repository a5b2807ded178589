package testbed

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/testbed/router"
)

// Outbound specifies how the inner hosts of a site reach other sites.
type Outbound int

const (
	// NoOutbound lets inner hosts reach only their head node and each other.
	NoOutbound Outbound = iota
	// Masquerade is a NAT that preserves a connection's source port if that port is free. Unless ports
	// collide, all connections of an inner socket then have the same external port (endpoint-independent
	// mapping, RFC 4787). Only the address and port that the socket has contacted can reply (address and
	// port-dependent filtering).
	Masquerade
	// RandomPorts is a NAT that picks a random external port for each connection (address and
	// port-dependent mapping and filtering).
	RandomPorts
	// Routed gives inner hosts public addresses.
	Routed
)

func (o Outbound) String() string {
	switch o {
	case NoOutbound:
		return "no outbound route"
	case Masquerade:
		return "masquerade"
	case RandomPorts:
		return "random ports"
	case Routed:
		return "routed"
	}
	return fmt.Sprintf("outbound %d", int(o))
}

// Inbound specifies which incoming connections a site's firewall allows to hosts with public addresses.
// Packets of outgoing connections are always allowed. All other packets are dropped silently.
type Inbound int

const (
	// OnlySSH allows connections to port 22 of the head node.
	OnlySSH Inbound = iota
	// Anything allows all connections.
	Anything
	// Nothing allows no connections, not even the client's logins.
	Nothing
)

func (i Inbound) String() string {
	switch i {
	case OnlySSH:
		return "only ssh"
	case Anything:
		return "anything"
	case Nothing:
		return "nothing"
	}
	return fmt.Sprintf("inbound %d", int(i))
}

// rules returns the nftables rules of a site's border router. The router has two bridges: br0 with public
// addresses, and br1 with private addresses that reach other sites through NAT or not at all. Packets from
// the WAN to the router itself are dropped, as on most home routers. A rejection would abort a
// simultaneous open through two NATs.
func (p Place) rules() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("table inet border {")
	line("chain input {\ntype filter hook input priority filter; policy drop;")
	line("ct state established,related accept")
	line("iifname != %s accept", router.Device)
	line("}")
	line("chain forward {\ntype filter hook forward priority filter; policy drop;")
	if p.NoUDP {
		line("meta l4proto udp drop")
	}
	line("ct state established,related accept")
	line("iifname br0 oifname br1 drop") // a head node reaches the inner hosts through its own interface, or not at all
	line("iifname != %s accept", router.Device)
	switch p.Inbound {
	case OnlySSH:
		line("ip daddr %s tcp dport %d accept", publicAddr(p.number, headNumber), sshdPort)
	case Anything:
		line("iifname %s oifname br0 accept", router.Device)
	case Nothing: // no rule accepts a new connection
	}
	line("}\n}")
	if p.Outbound == Masquerade || p.Outbound == RandomPorts {
		how := ""
		if p.Outbound == RandomPorts {
			how = " fully-random"
		}
		line("table ip nat {")
		line("chain postrouting {\ntype nat hook postrouting priority srcnat;")
		line("oifname != br1 ip saddr %s snat to %s%s", lan, publicAddr(p.number, outerNumber), how)
		line("}\n}")
	}
	return b.String()
}

// installFirewall installs the site's firewall rules in the border router's namespace.
func (p Place) installFirewall(ctx context.Context, ns *os.File) error {
	if err := runIn(ctx, ns, p.rules(), "nft", "-f", "-"); err != nil {
		return fmt.Errorf("set up the firewall of %s: %w", p.Name, err)
	}
	return nil
}
