// Package transport is the I/O layer of the overlay: sockets, TLS, multiplexing, admission and
// relaying. It moves the messages of package wire between nodes without interpreting them.
//
// A carrier is one connection between two processes, with many streams on it: a TCP connection, a
// Unix socket, or an SSH channel. A link is the authenticated control channel of two nodes. At most
// one link is in use between any two nodes. A stream is a byte stream between two nodes, over any
// number of hubs.
//
// The peer named by [Stream.Peer] or an [Event] has always proven its identity with a key that the
// session's CA certified. A peer that is not a direct TCP neighbour proves it with TLS inside the
// stream, so a hub can neither read nor change the bytes that it relays.
//
//	launcher --- SSH stdio --- hub --- TCP ----- pilot
//	   |                        |                  |
//	   [ yamux (local)         ][ TLS 1.3 + yamux ]      carriers
//	   [ Open ->               ][ Open ->         ]      each stream, hop by hop
//	   [ TLS 1.3, ALPN names the stream's kind    ]      end to end
//	   [ frames of package wire, or raw bytes     ]
//
// [New] makes a node. [Endpoint.Connect] and [Endpoint.Serve] add carriers, and [Endpoint.Events]
// reports links and messages. A process without an identity gets one by calling [Join]. If the
// signer has to connect to the process instead, the process sets [Config].Join and waits in Serve.
//
// The package does not compute routes. The caller provides them with [Endpoint.SetRoutes],
// [Endpoint.SetHubs] and [Endpoint.SetDefaultRoute]. When routes stop using a silent launcher, the
// endpoint resets the links, rosters and job networks' streams that run through it, so that they are
// reopened over other hubs.
//
// # Parts
//
// An [Endpoint] connects parts that each own their state, and its methods pass each call to the right one.
//
//	acceptor       limits incoming connections until they have authenticated
//	connector      secures a connection, and makes it a carrier
//	puncher        makes direct connections
//	restorer       connects two hubs again after an outage
//	carrierTable   holds the carriers to each neighbour
//	keepalive      pings silent carriers, and closes dead ones
//	router         chooses a carrier and a route for each stream
//	streamMaker    opens and accepts streams, and authenticates their ends
//	streamServer   passes each incoming stream to a handler or to another part
//	relay          forwards the streams of other nodes
//	linkTable      keeps a link to each peer, with its queue and events
//	admission      issues and obtains certificates, and forwards requests for them
//
// # Requests
//
// Most streams begin with a request. [Call] sends one and returns the reply, and [Handle] makes the
// handler for the other end:
//
//	handlers[wire.StreamListen] = transport.Handle(serveListen)
//	reply, err := transport.Call[wire.Listening](ctx, endpoint, hub, wire.StreamListen, request)
//
// A stream that continues after the request uses [Send] or [Exchange] on the caller's side, and
// [HandleStream] and [Reply] on the other.
//
// One table, streamRules, states for each kind of stream which roles may open it, how large a
// request and a reply may be, and how long each side waits. The endpoint checks the role before it
// runs a handler, and [New] rejects a handler for a kind that is not in the table. Checks that
// depend on the request, such as a grant for the job that it names, are left to the handler.
//
// # Bulk data
//
// Files and output begin on an ordinary stream. When the stream has carried much data, each pair of
// neighbours on its path opens a lane: a separate connection for this one stream. The lane is
// opened with a ticket that the neighbours agreed on over their carrier, and that is valid once.
// The ticket keeps strangers from using a hub; the data is protected by the end-to-end TLS. A lane
// carries nothing but that TLS, so a hub can splice it in the kernel. A hop that cannot open a lane
// stays on its carrier.
//
// The data of a bulk stream is cut into frames with offsets, called a flow. The frames let a flow
// move from the carrier to its lane. A stream has at most one lane on each hop, so on a long path
// that loses packets it is as slow as one TCP connection. A caller that needs more opens several
// streams and calls [Stream.RequestLane], as package staging does for large downloads.
//
// A node may share a login node with other users, so [throttle.Limits] can bound its bulk data in bytes per
// second and in processor time. Bulk streams then take turns within the common rate. Links, joins
// and other control traffic count towards the limits, but are never delayed.
//
// Nothing is encrypted twice. Between direct neighbours, streams on a TCP carrier rely on the
// carrier's TLS, and lanes have their own. The lanes of a local carrier rely on the user's Unix
// socket and the SSH connection behind it. The two ends of a stream use TLS whenever a hub is
// between them.
//
// # Direct connections
//
// If [Config].Network is set, two nodes that are connected through hubs look for a direct path when
// they exchange bulk data, or when [Endpoint.Improve] is called. Streams do not wait for that: they
// go through the hubs until the direct path exists. [NewHostNetwork] returns the real network, and
// package memnet has one in memory.
//
//	A                                   B
//	Reach{secret, port, addresses} <->  Reach     addresses as their neighbours observe them
//	Punch                           ->
//	                                <-  Punch     measures the round-trip time, if both must dial at once
//	Punch{go}                       ->
//	dials as routing.Calls lists   <->  dials     for 5 seconds, or longer on busy hosts
//	secret, method                 <->  secret, method
//	TLS, then an ordinary carrier
//
// If such a connection between two hubs breaks, both repeat the dials with the same ports and secrets. That
// needs no other route. It fails if an address has changed, or if a NAT now uses another port.
//
// A node never dials a loopback address that a peer names. Two nodes use 127.0.0.1 if each proves
// that it knows the other's [LoopbackNetwork] key.
package transport
