package transport

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/netip"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A LoopbackNetwork is a [Network] on which two nodes of the same host may connect over the loopback interface.
type LoopbackNetwork interface {
	Network
	// LoopbackKey returns a value that is the same for all processes that share this loopback interface, and
	// that other hosts cannot guess. It returns nil if there is none.
	LoopbackKey() []byte
}

// loopbackTag returns the proof that a node shares this node's loopback interface, or nil if the network has no
// key. The secret makes each tag different, so tags identify no host. The ID keeps a peer from sending a
// node's own tag back. The addresses tell apart virtual machines that were cloned while running.
func (p *punch) loopbackTag(node wire.NodeID, secret []byte) []byte {
	network, ok := p.network.(LoopbackNetwork)
	if !ok || network.LoopbackKey() == nil {
		return nil
	}

	mac := hmac.New(sha256.New, network.LoopbackKey())
	_, _ = fmt.Fprintf(mac, "zorilla loopback 1 %x %x %v", node[:], secret, p.own.Local) // a hash returns no error
	return mac.Sum(nil)[:wire.ReachSecret]
}

// useLoopback replaces the addresses of both nodes by the loopback address, if the peer's tag is valid.
//
// The tags then replace the secrets. A peer on this host could choose a secret that equals the first bytes from
// some local server, and this node would go on talking to that server. It cannot choose its tag.
func (p *punch) useLoopback(ownTag, peerTag []byte) {
	if ownTag == nil || !hmac.Equal(peerTag, p.loopbackTag(p.peer, p.peerSecret)) {
		return
	}

	loopback := []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), 8)}
	p.own.Local = loopback
	p.own.Observed = nil
	p.other.Local = loopback
	p.other.Observed = nil
	p.ownSecret = ownTag
	p.peerSecret = peerTag
}
