package member

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A message that arrives over a link is attributed to the peer, which TLS has authenticated. A forwarded
// message is attributed to the author that it names, if that author has signed it.

// A Signable is a message that its author can sign.
type Signable interface{ AppendSigned([]byte) []byte }

// Sign signs the message w with this node's key. It stores the signature, with this node's role, site and
// proof of membership, in *by.
func (ls *linkTable) Sign(w Signable, by **wire.Author) {
	a := &wire.Author{Role: ls.Config.Role, Site: ls.Config.Site, Proof: ls.Config.Proof}
	*by = a
	a.Signature = ls.Config.Sign(w.AppendSigned(nil))
}

// SignedBy reports whether node id has signed a message that arrived over l. After a forgery, all signed
// messages from that link are rejected for the rest of the current second. A peer that forges signatures
// therefore costs one failed verification each second. Honest peers never forward forgeries.
func (ls *linkTable) SignedBy(now mono.Instant, l *Link, id wire.NodeID, by *wire.Author, w Signable) bool {
	second := uint32(now.Elapsed()/time.Second) + 1 // add 1, because 0 in l.forgedAt means that no forged signature was seen
	if l.forgedAt == second {
		return false
	}
	if by != nil && ls.Config.Verify.Verify(by.Card(id), w.AppendSigned(nil)) {
		return true
	}
	l.forgedAt = second
	ls.ReportViolation(l, ReasonForged, "the node forwarded a message with an invalid signature of "+id.Short())
	return false
}

// Date returns the current Unix time by the clock of the session's certificate authority.
func (ls *linkTable) Date(now mono.Instant) int64 {
	return ls.Config.Epoch + int64(now.Elapsed()/time.Second)
}

// RoleOf returns the certified role of a linked node, or of this node. It returns 0 for any other node.
func (ls *linkTable) RoleOf(id wire.NodeID) wire.Role {
	if id == ls.Config.ID {
		return ls.Config.Role
	}
	if l := ls.Link(id); l != nil {
		return l.Peer.Role
	}
	return 0
}
