package wire

import "slices"

// Kinds of the stream protocol.
const (
	KindOpen     Kind = 0x20
	KindAccepted Kind = 0x21
)

// StreamKind says what a stream is for.
type StreamKind uint8

// The kinds of streams. Package transport has the table of who may open each.
const (
	StreamLink   StreamKind = 1  // a link between two nodes: control messages
	StreamJoin   StreamKind = 2  // admission of a node without a certificate
	StreamFetch  StreamKind = 3  // chunks of files, asked for by the opener
	StreamOutput StreamKind = 4  // a worker's output, from the pilot to the primary
	StreamDial   StreamKind = 5  // bytes to host:port seen from the acceptor
	StreamLog    StreamKind = 6  // the acceptor's own log, newest part
	StreamAdmit  StreamKind = 7  // admission the other way round: the opener is the signer
	StreamBulk   StreamKind = 8  // marks a further carrier to a peer as one for bulk; carries nothing
	StreamListen StreamKind = 9  // asks a hub to listen for its site
	StreamStripe StreamKind = 10 // a further connection for the bytes of a stream that is open
	StreamReach  StreamKind = 11 // how two nodes could be connected without a hub
	StreamGrow   StreamKind = 12 // gives a hub a grow order

	StreamHandover StreamKind = 13 // gives a hub what a worker left; pilots of its site only
	StreamPackages StreamKind = 14 // asks home for a job's packages, for a platform
	StreamStay     StreamKind = 15 // parks a result set on a host; from the primary, or from a pilot to its hub
	StreamSwarm    StreamKind = 16 // pieces of a file set, or who has them; a launcher does not relay it
	StreamExport   StreamKind = 17 // has a hub serve files of its host

	StreamVersions StreamKind = 18 // one call about live files or checkpoints, to or from a launcher
	StreamReplica  StreamKind = 19 // as StreamFetch, of the version that a [Ticket] names

	StreamRoster  StreamKind = 30 // where the workers of a job are, from its primary to a pilot
	StreamNetwork StreamKind = 31 // a connection, or datagrams, between workers in a job's own network

	StreamChannel StreamKind = 50 // between a worker and a program at home, from the worker's pilot
	StreamInputs  StreamKind = 51 // asks home for the files of a [Submitted] job: a [Key], answered as for packages

	maxStreamKind StreamKind = 63 // hubs relay all kinds; the destination refuses those that it does not serve
)

// Size limits that both ends of a stream must know, in bytes.
const (
	MaxLog         = 64 << 10 // the end of a log that a [StreamLog] carries
	MaxVersionCall = 64 << 10 // a request on a [StreamVersions]
)

// MaxHops is the largest number of hubs a stream may cross.
const MaxHops = 8

// Open is the first frame of every stream. A node that is not the destination
// passes the stream on and takes one from Hops: to the destination if it has a
// carrier to it, else to the first of Route, which it takes off, else, Route
// being empty, along a route of its own to one of Hubs.
type Open struct {
	Dst    NodeID     `cbor:"1,keyasint"`           // destination; zero means the other end of the carrier
	Src    NodeID     `cbor:"2,keyasint"`           // claimed origin: a hint for routing, proven by TLS inside
	Stream StreamKind `cbor:"3,keyasint"`           // what for
	Hops   uint8      `cbor:"4,keyasint,omitempty"` // hubs it may still cross
	Hubs   []NodeID   `cbor:"5,keyasint,omitempty"` // hubs of the destination, as the opener knows them
	Route  []NodeID   `cbor:"6,keyasint,omitempty"` // hubs still to cross after the one that reads it, next first

	// Flow names the stream, where it may get stripes.
	Flow []byte `cbor:"10,keyasint,omitempty"`
	// Ticket wants the stream's bytes to go over a connection of their own
	// between these two neighbours, which whoever makes it presents with the
	// ticket. It is good once, for 10 seconds, and of this carrier only.
	Ticket []byte `cbor:"11,keyasint,omitempty"`
	// Call asks the acceptor to make that connection.
	Call bool `cbor:"12,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Open) Kind() Kind { return KindOpen }

// Validate implements [Message].
func (m *Open) Validate() error {
	if m.Stream < StreamLink || m.Stream > maxStreamKind {
		return invalidf("stream kind %d", m.Stream)
	}
	if m.Hops > MaxHops {
		return invalidf("%d hops", m.Hops)
	}
	if err := checkHubs(m.Dst, m.Hubs); err != nil {
		return err
	}
	if err := m.checkLane(); err != nil {
		return err
	}
	return m.checkRoute()
}

// checkRoute refuses a route that crosses anything twice, ends of the stream
// included, or more hubs than the stream may.
func (m *Open) checkRoute() error {
	if len(m.Route) > int(m.Hops) {
		return invalidf("route over %d hubs where %d are allowed", len(m.Route), m.Hops)
	}
	for i, hub := range m.Route {
		switch {
		case hub.IsZero():
			return invalidf("route over nobody")
		case hub == m.Dst || hub == m.Src:
			return invalidf("route over an end of its stream")
		case slices.Contains(m.Route[:i], hub):
			return invalidf("route over %s twice", hub.Short())
		}
	}
	return nil
}

// Accepted answers an Open: the stream's own bytes follow, or, when Error is
// not empty, nothing does.
type Accepted struct {
	Error string `cbor:"1,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Accepted) Kind() Kind { return KindAccepted }

// Validate implements [Message].
func (m *Accepted) Validate() error { return checkText("error", m.Error, 1024) }

// Kinds of the conversation that gives a stream connections of its own.
const (
	KindLane   Kind = 0x28
	KindStripe Kind = 0x29
)

// Sizes of what tells connections and flows apart, in bytes.
const (
	TicketSize = 32 // of the ticket that a new connection is presented with
	FlowSize   = 16 // of a flow's name
)

// MaxStripes is the largest number of stripes beside the stream that a flow
// began with.
const MaxStripes = 8

// Lane answers an [Open] with a ticket, before the Accepted: the acceptor is
// ready to be connected to, or, where it was asked to call, has connected. The
// stream goes on over the new connection.
type Lane struct{}

// Kind implements [Message].
func (*Lane) Kind() Kind { return KindLane }

// Validate implements [Message].
func (*Lane) Validate() error { return nil }

// Stripe is the first frame of the opener's own on a stripe stream: which flow
// of the two nodes it is for, and its number there. The acceptor answers with
// [Accepted].
type Stripe struct {
	Flow   []byte `cbor:"1,keyasint"`
	Number uint8  `cbor:"2,keyasint"` // 1 to MaxStripes
}

// Kind implements [Message].
func (*Stripe) Kind() Kind { return KindStripe }

// Validate implements [Message].
func (m *Stripe) Validate() error {
	if len(m.Flow) != FlowSize {
		return invalidf("name of a flow of %d bytes", len(m.Flow))
	}
	if m.Number == 0 || m.Number > MaxStripes {
		return invalidf("stripe %d", m.Number)
	}
	return nil
}

// checkLane bounds what an Open says about connections of its own.
func (m *Open) checkLane() error {
	if n := len(m.Flow); n != 0 && n != FlowSize {
		return invalidf("name of a flow of %d bytes", n)
	}
	if n := len(m.Ticket); n != 0 && n != TicketSize {
		return invalidf("ticket of %d bytes", n)
	}
	if m.Call && len(m.Ticket) == 0 {
		return invalidf("call without a ticket")
	}
	return nil
}
