package wire

import "slices"

// Kinds of the stream protocol.
const (
	KindOpen     Kind = 0x20
	KindAccepted Kind = 0x21
)

// StreamKind identifies the purpose of a stream.
type StreamKind uint8

// The kinds of streams. Package transport lists the roles that may open each kind.
const (
	StreamLink   StreamKind = 1  // a link between two nodes: control messages
	StreamJoin   StreamKind = 2  // admission of a node without a certificate
	StreamFetch  StreamKind = 3  // chunks of files, requested by the opener
	StreamOutput StreamKind = 4  // a worker's output, from the pilot to the job's primary
	StreamDial   StreamKind = 5  // bytes to a host:port that the acceptor dials
	StreamLog    StreamKind = 6  // the last part of the log of the node that accepts the stream
	StreamAdmit  StreamKind = 7  // admission of a node to the session, opened by the admitting node
	StreamBulk   StreamKind = 8  // reserves an additional connection to a peer for bulk transfers; carries no data
	StreamListen StreamKind = 9  // asks a hub to listen for its site
	StreamLane   StreamKind = 10 // a dedicated connection to which an open bulk stream moves; see [AttachLane]
	StreamReach  StreamKind = 11 // negotiates a direct connection between two nodes
	StreamGrow   StreamKind = 12 // instructs a hub to submit pilots to its site's scheduler; see [GrowOrder]

	StreamHandover StreamKind = 13 // transfers a worker's results to a hub; only from pilots of its site
	StreamPackages StreamKind = 14 // asks the launcher for a job's packages for one platform
	StreamSwarm    StreamKind = 16 // peer-to-peer distribution of a file set: its pieces, or lists of nodes that have them; launchers do not relay it
	StreamExport   StreamKind = 17 // asks a hub to serve files of its host

	StreamVersions StreamKind = 18 // one request about checkpoints, or about files that are sent while the program runs; to or from a launcher
	StreamReplica  StreamKind = 19 // chunks of a snapshot of a running program's files

	StreamInventory StreamKind = 20 // the list of packages that a pilot has installed for a job, to the launcher
	StreamPlatform  StreamKind = 21 // asks a pilot for the platform tag of its host; see [PackagesWanted].Platform

	StreamListHeld   StreamKind = 25 // lists the results that are held on a host; see [ListHeld]
	StreamDeleteHeld StreamKind = 32 // deletes results that the launcher has stored; see [DeleteHeld]

	StreamTail StreamKind = 26 // asks a pilot for the end of a running task's output; see [TailWanted]

	StreamTraffic StreamKind = 27 // asks a hub for the traffic of its links; see [HubTraffic]

	StreamSiteCopy StreamKind = 28 // like a StreamSwarm for the copy of an exported file, but launchers relay it
	StreamSiteFile StreamKind = 29 // asks a hub for the stamp or a copy of an exported file; see [SiteFileWanted]

	StreamOutDir  StreamKind = 22 // asks a hub to write a job's output directory on its host; see [OutRequest]
	StreamDeliver StreamKind = 23 // asks a hub to download a pilot's results into that directory; see [OutSet]
	StreamReader  StreamKind = 24 // asks a node to let that hub download its results; see [AllowReader]

	StreamRoster  StreamKind = 30 // the locations of a job's workers, from the job's primary, or a relay, to a pilot
	StreamNetwork StreamKind = 31 // a connection, or datagrams, between workers in a job's own network

	StreamChannel StreamKind = 50 // between a worker and a program on the user's machine; opened by the pilot
	StreamInputs  StreamKind = 51 // asks the launcher for the files of a job submitted through Zorilla's own sbatch; the request is a [Key], and the answer is [Packages]
	StreamStdin   StreamKind = 52 // a pipe on the launcher, to the pilot whose worker reads it; see [StdinWanted]

	maxStreamKind StreamKind = 63 // hubs relay all kinds; the destination refuses those that it does not serve
)

// Size limits that both ends of a stream must know, in bytes.
const (
	MaxLog         = 64 << 10 // the last part of a log, as a [StreamLog] carries it
	MaxVersionCall = 64 << 10 // a request on a [StreamVersions]
)

// StdinWanted asks the launcher for the piped standard input of a worker. Package staging/feed describes the answer.
type StdinWanted struct {
	Key    Key   `cbor:"1,keyasint"`
	Offset int64 `cbor:"2,keyasint,omitempty"` // bytes that the worker already has
}

// MaxHops is the largest number of hubs a stream may cross.
const MaxHops = 8

// Open is the first frame of every stream. A node that is not the destination decrements Hops and forwards
// the stream:
//   - to the destination, if the node has a direct connection to it;
//   - otherwise to the first hub in Route, which it removes from the list;
//   - if Route is empty, along its own route to one of Hubs.
type Open struct {
	Dst    NodeID     `cbor:"1,keyasint"`           // destination; zero means the other end of the connection
	Src    NodeID     `cbor:"2,keyasint"`           // the node that claims to have opened the stream; used only for routing, because the end-to-end TLS session verifies the opener
	Stream StreamKind `cbor:"3,keyasint"`           // purpose of the stream
	Hops   uint8      `cbor:"4,keyasint,omitempty"` // number of hubs that the stream may still cross
	Hubs   []NodeID   `cbor:"5,keyasint,omitempty"` // hubs of the destination, as far as the opener knows
	Route  []NodeID   `cbor:"6,keyasint,omitempty"` // hubs to cross after the receiver, next first

	// Flow identifies the stream, so that a [StreamLane] can be attached to it. It is set only for bulk
	// streams.
	Flow []byte `cbor:"10,keyasint,omitempty"`
	// Ticket is a random secret. If set, it requests a dedicated connection for the stream's bytes between
	// the sender and the next hop. The node that dials presents the secret. It is valid once, for 10
	// seconds, and only between these two nodes.
	Ticket []byte `cbor:"11,keyasint,omitempty"`
	// Call asks the receiver to dial the stream's dedicated connection, because the sender cannot.
	Call bool `cbor:"12,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Open) Kind() Kind { return KindOpen }

// Validate implements [Message].
func (o *Open) Validate() error {
	if o.Stream < StreamLink || o.Stream > maxStreamKind {
		return invalidf("unknown stream kind %d", o.Stream)
	}
	if o.Hops > MaxHops {
		return invalidf("stream's hop limit %d is too high", o.Hops)
	}
	if err := checkHubs(o.Dst, o.Hubs); err != nil {
		return err
	}
	if err := o.checkLane(); err != nil {
		return err
	}
	return o.checkRoute()
}

// checkRoute rejects a route that visits a node twice, includes an end of the stream, or is longer than
// Hops.
func (o *Open) checkRoute() error {
	if len(o.Route) > int(o.Hops) {
		return invalidf("route has %d hubs, the hop limit is %d", len(o.Route), o.Hops)
	}
	for i, hub := range o.Route {
		switch {
		case hub.IsZero():
			return invalidf("route contains a zero node ID")
		case hub == o.Dst || hub == o.Src:
			return invalidf("route contains the stream's source or destination")
		case slices.Contains(o.Route[:i], hub):
			return invalidf("route contains hub %s twice", hub.Short())
		}
	}
	return nil
}

// Accepted answers an Open. If Error is empty, the stream's data follows. Otherwise the stream ends.
type Accepted struct {
	Error string `cbor:"1,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Accepted) Kind() Kind { return KindAccepted }

// Validate implements [Message].
func (a *Accepted) Validate() error { return checkText("error", a.Error, 1024) }

// Kinds of the messages that set up dedicated connections for a stream.
const (
	KindLane       Kind = 0x28
	KindAttachLane Kind = 0x29
)

// Sizes of the identifiers of dedicated connections and bulk streams, in bytes.
const (
	TicketSize = 32 // the one-time secret presented on a new dedicated connection
	FlowSize   = 16 // the ID of a bulk stream
)

// Lane answers an [Open] message that requests a dedicated connection for the stream, and precedes
// [Accepted]. It reports that the acceptor is ready for the connection or, if Open.Call was set, has
// connected. The stream continues on the new connection.
type Lane struct{}

// Kind implements [Message].
func (*Lane) Kind() Kind { return KindLane }

// Validate implements [Message].
func (*Lane) Validate() error { return nil }

// AttachLane is the first frame of a [StreamLane]. It identifies the open bulk stream that moves to the new
// connection. The acceptor answers with [Accepted].
type AttachLane struct {
	Flow []byte `cbor:"1,keyasint"`
}

// Kind implements [Message].
func (*AttachLane) Kind() Kind { return KindAttachLane }

// Validate implements [Message].
func (a *AttachLane) Validate() error {
	if len(a.Flow) != FlowSize {
		return invalidf("ID of a bulk stream has the wrong size: %d bytes", len(a.Flow))
	}
	return nil
}

// checkLane validates the fields of an Open that concern dedicated connections.
func (o *Open) checkLane() error {
	if n := len(o.Flow); n != 0 && n != FlowSize {
		return invalidf("ID of a bulk stream has the wrong size: %d bytes", n)
	}
	if n := len(o.Ticket); n != 0 && n != TicketSize {
		return invalidf("one-time secret of a data connection has the wrong size: %d bytes", n)
	}
	if o.Call && len(o.Ticket) == 0 {
		return invalidf("request to dial a data connection has no one-time secret")
	}
	return nil
}
