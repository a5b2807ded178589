package sim

import (
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Message describes a message that a node passed to its transport for another node. A copy forwarded by a
// hub counts as a separate message.
type Message struct {
	Time  float64 `json:"time"` // virtual seconds
	From  string  `json:"from"` // From and To are machine names
	To    string  `json:"to"`
	Kind  string  `json:"kind"`
	Bytes int     `json:"bytes"` // as encoded, without the framing of the link
	// Passed reports whether the sender is forwarding another node's message.
	Passed bool `json:"passed,omitempty"`
}

// traffic counts messages by kind.
type traffic struct {
	kinds  [256]int // number of messages sent over links
	names  [256]string
	weight [256]float64 // total weight of the encoded messages of each kind
	bytes  [256]float64
}

// byKind returns the counts by the names of the kinds.
func (t *traffic) byKind() map[string]int {
	m := make(map[string]int)
	for k, sent := range t.kinds {
		if sent > 0 {
			m[t.names[k]] = sent
		}
	}
	return m
}

// messageName returns the name of a message's kind, such as "claim".
func messageName(m wire.Message) string {
	name := fmt.Sprintf("%T", m)
	return strings.ToLower(name[strings.LastIndexByte(name, '.')+1:])
}

// author returns the original sender of a message that can be forwarded. For other kinds of message it
// returns false.
func author(m wire.Message) (wire.NodeID, bool) {
	switch m := m.(type) {
	case *wire.Advert:
		return m.Primary, true
	case *wire.Datagram:
		return m.Src, true
	}
	return wire.NodeID{}, false
}

// weight returns the relative size of a message, based on its number of entries.
func weight(m wire.Message) float64 {
	switch m := m.(type) {
	case *wire.Exchange:
		return float64(len(m.Entries))
	case *wire.ExchangeReply:
		return float64(len(m.Entries))
	case *wire.MembershipEvents:
		return 1 + float64(len(m.Events))
	case *wire.MembershipRequests:
		return 1 + float64(len(m.Requests))
	case *wire.PeersChanged:
		return 0.2 + float64(len(m.Up)) + 0.2*float64(len(m.Down))
	case *wire.Welcome:
		return 0.2 + float64(len(m.Peers)) + 0.2*float64(len(m.Down)) + 2*float64(len(m.Adverts))
	}
	return 1
}

// estimate returns the approximate size of a message in bytes, based on earlier encoded messages of its
// kind.
func (t *traffic) estimate(m wire.Message) int {
	k := m.Kind()
	if t.weight[k] == 0 {
		return int(64 * (1 + weight(m)))
	}
	return int(t.bytes[k] / t.weight[k] * weight(m))
}

// recode encodes and decodes a message, and returns the copy and the encoded size.
func (w *world) recode(n *node, m wire.Message) (wire.Message, int) {
	b := wire.Encode(m)
	w.k.TraceBytes(b)
	k := m.Kind()
	w.traffic.weight[k] += weight(m)
	w.traffic.bytes[k] += float64(len(b))
	m2, err := wire.Decode(b)
	if err != nil {
		w.violate("message %T of %s cannot be decoded after encoding: %v", m, n.id.Short(), err)
		return nil, 0
	}
	return m2, len(b)
}

// count counts a message, and traces it.
func (w *world) count(n, o *node, m wire.Message) {
	k := m.Kind()
	w.traffic.kinds[k]++
	if w.traffic.kinds[k] == 1 {
		w.traffic.names[k] = messageName(m)
	}
	if w.cfg.Trace != nil {
		a, ok := author(m)
		w.cfg.Trace(Message{w.k.Now().Elapsed().Seconds(), n.spot.name(), o.spot.name(), w.traffic.names[k], len(wire.Encode(m)), ok && a != n.id})
	}
}

// name returns the machine's name, such as "site3.7".
func (s *spot) name() string {
	switch {
	case s.role == wire.RoleLauncher:
		return "launcher"
	case s.role == wire.RoleHub:
		return fmt.Sprintf("%s.hub%d", s.site.name, s.number)
	}
	return fmt.Sprintf("%s.%d", s.site.name, s.number)
}
