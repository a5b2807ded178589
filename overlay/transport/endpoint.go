package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A CarrierKind determines how a carrier, the multiplexed connection between two processes, is secured.
type CarrierKind uint8

const (
	// TCP is for connections that cross networks: mutual TLS 1.3 first, streams on top of it.
	TCP CarrierKind = 1
	// Local connections rely on the protection of the underlying transport, such as the user's own Unix
	// socket or SSH. They have no TLS of their own, so bulk data is not encrypted twice. The nodes
	// authenticate each other on the stream for their control messages. Until then, only requests to join
	// the session are served.
	Local CarrierKind = 2
	// Public is for listeners only, and accepts TCP connections from anywhere. It accepts only nodes whose
	// certificate the launcher itself has issued, and forwards requests to join the session only to the
	// launcher. Its connections wait in a separate queue, so that strangers cannot lock out the site's
	// nodes.
	Public CarrierKind = 3
)

// A Handler serves one incoming stream. The peer has been authenticated, and its role may open
// this kind of stream (see [MayOpen]). The handler runs in its own goroutine, and the stream is
// closed when it returns. The context ends when the endpoint closes.
//
// Most handlers are made by [Handle] or [HandleStream].
type Handler func(ctx context.Context, s *Stream)

// Config configures an [Endpoint]. With the zero value, the endpoint has no certificate yet and refuses
// all streams.
type Config struct {
	// Identity is the node's identity, or nil if it has not joined yet.
	Identity *ca.Identity
	// Signer issues certificates to nodes that ask to join the session. If it is nil, their requests are
	// forwarded towards the launcher.
	Signer *ca.Signer
	// Join is the certificate request that a node without an identity, such as a new hub, sends when a
	// launcher connects to it and offers a certificate. See [Options].Admit.
	Join *ca.JoinRequest
	// Handlers serve incoming streams by kind. Streams of other kinds are refused.
	Handlers map[wire.StreamKind]Handler
	// Request serves an unauthenticated TCP connection that starts with the letter G, as an HTTP GET
	// request does. The connection is closed when Request returns. It may be closed earlier to make room
	// for others, unless [Endpoint.SendFile] is sending to it. If Request is nil, such connections are
	// refused.
	Request func(conn net.Conn) error
	// Logger receives the endpoint's log. If it is nil, nothing is logged.
	Logger *slog.Logger
	// Keepalive is how long a connection may be silent before it is pinged. Zero means
	// [liveness.KeepaliveTimeout]. See also [Endpoint.SetPeriod].
	Keepalive time.Duration
	// DeadAfter is how long a connection may receive no bytes at all before it is closed. Zero means
	// [liveness.ConnectionTimeout].
	DeadAfter time.Duration
	// Timers is the clock of the endpoint's timeouts, and of the contexts that handlers get. Nil means [timing.Real].
	Timers timing.Clock
	// Network is used for direct connections to other nodes by NAT hole punching. If it is nil, the node
	// neither requests nor accepts them.
	Network Network
	// NoListen prevents the node from listening for a direct connection, even for a few seconds. It can
	// still dial. It is meant for launchers, and for hubs on login nodes.
	NoListen bool
	// NoRelay makes the node refuse all streams, and all requests to join, that are meant for other nodes.
	NoRelay bool
	// MaxStreams limits the incoming and relayed streams that one peer may have open at a time. Zero means 4096.
	// Control links, files and output, and the private networks of jobs each have a separate quota. The last one
	// is four times as high. A hub or launcher that forwards the streams of other nodes has these quotas for each
	// pair of nodes, and 32 times as much in total.
	//
	// A stream whose reader stalls buffers at most one flow-control window: 1 MiB on short paths, 2 MiB on
	// local connections, and up to 16 MiB on long paths.
	MaxStreams int
	// Limits bound the bulk data that the node transfers, especially the data that it relays for others.
	Limits throttle.Limits
	// CountTraffic enables [Endpoint.Traffic].
	CountTraffic bool
}

// validate fills in the defaults, and checks the configuration.
func (c *Config) validate() error {
	if c.Signer != nil && c.Identity == nil {
		return errors.New("an endpoint that issues certificates (Config.Signer) needs Config.Identity")
	}

	for kind := range c.Handlers {
		if len(streamRules[kind].callers) == 0 {
			return fmt.Errorf("streamRules lists no role that may open streams of kind %d", kind)
		}
	}

	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}

	if c.Keepalive <= 0 {
		c.Keepalive = liveness.KeepaliveTimeout(liveness.Period)
	}

	if c.DeadAfter <= 0 {
		c.DeadAfter = liveness.ConnectionTimeout(liveness.Period)
	}

	if c.DeadAfter <= c.Keepalive {
		return fmt.Errorf("the DeadAfter timeout (%v) must be longer than the Keepalive interval (%v)", c.DeadAfter, c.Keepalive)
	}

	if c.MaxStreams <= 0 {
		c.MaxStreams = 4096
	}
	return nil
}

// An Endpoint is a node's connection to the overlay. It is safe for concurrent use. The caller must drain
// [Endpoint.Events], or links are no longer read.
type Endpoint struct {
	// The parts, in the order of their dependencies. Each has its own lock, if it needs one. Locks are taken in
	// the order restorer, links, router, carriers, one carrier. The other parts call nothing under their locks but
	// [taskGroup.spawn].
	tasks     *taskGroup
	events    *eventQueue
	throttle  *throttle.Throttle // may be nil
	self      *credentials
	expelled  *expulsions
	meters    *meterTable
	keepalive *keepalive
	carriers  *carrierTable
	router    *router
	streams   *streamMaker
	links     *linkTable
	admission *admission
	connector *connector
	acceptor  *acceptor
	puncher   *puncher
}

// New creates an endpoint. The caller must close it.
func New(c Config) (*Endpoint, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}

	once := newOnceLog(c.Logger)
	tickets := new(ticketTable)
	e := &Endpoint{
		tasks:    newTaskGroup(c.Timers),
		self:     &credentials{identity: c.Identity, signer: c.Signer},
		expelled: new(expulsions),
		meters:   newMeterTable(c.CountTraffic),
	}

	e.events = newEventQueue(e.tasks)
	e.throttle = throttle.New(c.Limits, e.tasks.ctx.Done())

	// Carriers, and the routes over them.
	e.keepalive = &keepalive{timers: timing.ClockOf(e.tasks.ctx), once: once, self: e.self, pingAfter: c.Keepalive, deadAfter: c.DeadAfter, started: time.Now()}
	e.carriers = &carrierTable{
		events:     e.events,
		self:       e.self,
		expelled:   e.expelled,
		meters:     e.meters,
		tickets:    tickets,
		all:        make(map[*carrier]struct{}),
		neighbours: make(map[wire.NodeID]*neighbour),
	}

	e.router = newRouter(e.tasks.ctx, e.self, e.carriers)

	// Streams, and their users.
	flows := &flowTable{tasks: e.tasks, log: c.Logger, router: e.router}
	e.streams = &streamMaker{
		tasks:    e.tasks,
		once:     once,
		self:     e.self,
		expelled: e.expelled,
		router:   e.router,
		flows:    flows,
		throttle: e.throttle,
	}

	e.links = &linkTable{
		tasks:   e.tasks,
		events:  e.events,
		once:    once,
		self:    e.self,
		router:  e.router,
		streams: e.streams,
		nodes:   make(map[wire.NodeID]*linkedNode),
	}

	restorer := &restorer{tasks: e.tasks, log: c.Logger, linked: e.links.isDirect, punches: make(map[punchKey]*knownPunch)}
	e.links.broke = restorer.linkBroke

	e.admission = &admission{
		tasks:     e.tasks,
		events:    e.events,
		log:       c.Logger,
		self:      e.self,
		router:    e.router,
		join:      c.Join,
		admitting: make(chan struct{}, 1),
		forwarded: make(chan struct{}, ca.MaxJoins),
	}

	// A stream can start a hole punch, which makes a carrier that has streams again. The server and the relay
	// therefore reach the puncher through functions.
	server := &streamServer{
		handlers:   c.Handlers,
		serveReach: func(ctx context.Context, s *Stream) { e.puncher.serveReach(ctx, s) },
		noRelay:    c.NoRelay,
		quotas:     &streamQuotas{maxStreams: c.MaxStreams, open: make(map[account]int)},
		tasks:      e.tasks,
		events:     e.events,
		once:       once,
		self:       e.self,
		carriers:   e.carriers,
		streams:    e.streams,
		flows:      flows,
		links:      e.links,
		admission:  e.admission,
		relay:      &relay{self: e.self, router: e.router, throttle: e.throttle, improve: e.Improve},
	}

	// The sources of new carriers.
	e.connector = &connector{
		tasks:     e.tasks,
		self:      e.self,
		carriers:  e.carriers,
		keepalive: e.keepalive,
		server:    server,
		streams:   e.streams,
		links:     e.links,
		admission: e.admission,
	}

	e.acceptor = &acceptor{
		tasks:     e.tasks,
		events:    e.events,
		once:      once,
		self:      e.self,
		tickets:   tickets,
		connector: e.connector,
		admission: e.admission,
		request:   c.Request,
		limits:    newAcceptLimits(),
	}

	e.puncher = &puncher{
		network:   c.Network,
		noListen:  c.NoListen,
		tasks:     e.tasks,
		log:       c.Logger,
		self:      e.self,
		carriers:  e.carriers,
		streams:   e.streams,
		links:     e.links,
		connector: e.connector,
		acceptor:  e.acceptor,
		schedule:  newPunchSchedule(),
		restorer:  restorer,
	}

	return e, nil
}

// Events returns the channel of events, which are in order for each peer. [Endpoint.Close] closes the
// channel.
func (e *Endpoint) Events() <-chan Event {
	return e.events.c
}

// ID returns the node's ID, or zero before it is admitted.
func (e *Endpoint) ID() wire.NodeID {
	return e.self.id()
}

// Admit sets the identity that the endpoint received when it joined the session, or a renewed one (see
// [ca.JoinRequest].Renew). The endpoint uses s to issue certificates to other nodes; s may be nil.
func (e *Endpoint) Admit(id *ca.Identity, s *ca.Signer) error {
	return e.self.set(id, s)
}

// OfferAdmission offers a hub new certificates over an existing connection, as [Options].Admit does for a
// new connection. A hub's certificate for admitting pilots lasts [ca.HubValidity]. To keep admitting pilots,
// the hub needs an offer every few hours. It is not an error if the hub does
// not need one yet. OfferAdmission times out after 10 seconds.
func (e *Endpoint) OfferAdmission(ctx context.Context, hub wire.NodeID) error {
	id, signer := e.self.get()
	if id == nil || signer == nil {
		return errors.New("offer new certificates to a hub: this node cannot issue certificates")
	}

	c := e.carriers.pick(hub, false)
	if c == nil {
		return fmt.Errorf("offer new certificates to hub %s: %w", hub.Short(), ErrNoRoute)
	}

	ctx, cancel := timing.WithTimeout(ctx, ca.JoinTimeout)
	defer cancel()
	return e.admission.offer(ctx, c, id, signer)
}

// Expel makes the endpoint refuse all new connections and streams of the expelled nodes. It closes their
// connections a second later, and with them the streams that it relays for those nodes. Each expulsion
// replaces the previous one for its site.
func (e *Endpoint) Expel(list []wire.Expulsion) {
	e.expelled.add(list)

	e.tasks.spawn(func() {
		if !backoff.Sleep(e.tasks.ctx, expelDelay) {
			return
		}
		for _, c := range e.carriers.list() {
			if e.expelled.has(c.currentPeer()) {
				c.close(errExpelled)
			}
		}
	})
}

// Connect starts multiplexing a connection that this end has dialled, opens a stream for control messages
// on it, and returns the peer. It closes the connection on error, or if ctx ends first. After a success
// the endpoint owns the connection. Closing the connection must unblock its Reads and Writes.
func (e *Endpoint) Connect(ctx context.Context, conn io.ReadWriteCloser, kind CarrierKind, o Options) (Peer, error) {
	p, err := e.connector.connect(ctx, conn, kind, o)
	if err != nil {
		return Peer{}, fmt.Errorf("connect: %w", err)
	}
	return p, nil
}

// Serve accepts connections until the listener fails, ctx ends or the endpoint is closed. It then closes
// the listener, and returns an error only if the listener failed. A connection that does not authenticate
// within 5 seconds is closed. See [listenerLimits] for the limits on such connections. Accepted connections
// outlive Serve, but not the endpoint.
func (e *Endpoint) Serve(ctx context.Context, l net.Listener, kind CarrierKind) error {
	return e.acceptor.serve(ctx, l, kind)
}

// SendFile writes a file to a connection as fast as the endpoint's limits allow. The connection must be
// one that was passed to [Config].Request, and the caller must have checked that the request is
// legitimate.
func (e *Endpoint) SendFile(conn net.Conn, file io.Reader) error {
	if first, ok := conn.(*firstConn); ok {
		first.protect()
		conn = first.Conn // unwrap, so that the kernel can do the copy
	}
	if e.throttle != nil {
		return e.throttle.Copy(conn, file)
	}
	_, err := io.Copy(conn, file)
	return err
}

// Send queues a message for a node and returns at once. If there is no link, it opens one in the
// background. Messages to one node arrive in order while the link is up. After a [LinkDown], some may have
// been lost.
//
// The error matches [ErrNoRoute] if there is no route. If more than 1 MiB is queued, Send closes the link
// and the error matches [ErrOverflow].
func (e *Endpoint) Send(dst wire.NodeID, m wire.Message) error {
	return e.links.send(dst, m)
}

// Link waits until there is a link to a node, and opens one if necessary. The error matches [ErrNoRoute]
// if there is no route.
func (e *Endpoint) Link(ctx context.Context, dst wire.NodeID) error {
	return e.links.await(ctx, dst)
}

// HangUp closes the links to a node that go through hubs. Direct links are not affected. Use it when the
// node has become silent: if a hub's whole machine fails, the endpoint takes up to Config.DeadAfter to
// notice. A [LinkDown] follows, and the next message opens a link over the route that is current then.
func (e *Endpoint) HangUp(id wire.NodeID) {
	e.links.hangUp(id)
}

// Peers returns the nodes to which this node has a link, sorted by ID.
func (e *Endpoint) Peers() []Peer {
	return e.links.peers()
}

// OpenStream opens a stream to a node, over a direct connection or through hubs. It gives up after 20
// seconds, or when ctx ends. The error matches [ErrNoRoute] if there is no route, and [ErrRefused] if the
// node or a hub refuses.
func (e *Endpoint) OpenStream(ctx context.Context, dst wire.NodeID, kind wire.StreamKind) (*Stream, error) {
	switch kind {
	case wire.StreamLink, wire.StreamJoin, wire.StreamAdmit, wire.StreamBulk, wire.StreamReach:
		return nil, fmt.Errorf("open a stream: kind %d is reserved for the transport layer", kind)
	}
	s, err := e.streams.openTo(ctx, dst, kind)
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", dst.Short(), err)
	}
	if isBulk(kind) && !s.peer.Direct {
		e.puncher.improve(dst, Options{Bulk: true})
	}
	return s, nil
}

// SetRoutes replaces the routing table. It maps each hub to the hubs to cross after this node, in order,
// ending with that hub. Open streams keep their route, except those through a launcher that has become
// unreachable; see [transit]. The caller must not modify the map or its lists afterwards.
func (e *Endpoint) SetRoutes(routes map[wire.NodeID][]wire.NodeID) {
	if e.router.setRoutes(routes) {
		e.links.interruptTransit()
	}
}

// SetDefaultRoute sets the node through which streams go if they have no other route. The zero ID means
// none.
func (e *Endpoint) SetDefaultRoute(via wire.NodeID) {
	if e.router.setDefault(via) {
		e.links.interruptTransit()
	}
}

// SetHubs sets the hubs that relay to a node, best first. At most [wire.MaxHubs] are used, and an empty
// list removes the node. The endpoint remembers the 16,384 nodes that were most recently set or used.
// Streams to other nodes take the default route.
func (e *Endpoint) SetHubs(id wire.NodeID, hubs []wire.NodeID) {
	e.router.setHubs(id, hubs)
}

// HubsOf returns the hubs that are known to relay to a node.
func (e *Endpoint) HubsOf(id wire.NodeID) []wire.NodeID {
	return e.router.hubsOf(id)
}

// Path returns the kind of path that a new stream to a node would take, or false if there is no route.
func (e *Endpoint) Path(id wire.NodeID) (wire.Path, bool) {
	w, ok := e.router.find(id, wire.StreamLink)
	if !ok {
		return wire.PathRouted, false
	}
	if peer := w.carrier.currentPeer(); peer.ID == id {
		return peer.Path, true
	}
	return wire.PathRouted, true
}

// RTT returns the smoothed round-trip time of the newest measured direct connection to a node, or false if
// there is none. A connection is measured when it is created and when it is idle, at most once per
// [Config].Keepalive.
func (e *Endpoint) RTT(id wire.NodeID) (time.Duration, bool) {
	return e.carriers.rtt(id)
}

// SiteAddress returns this end's address in a TCP connection to a hub of its site. It returns the zero
// address if there is no such connection.
func (e *Endpoint) SiteAddress() netip.Addr {
	self, _ := e.self.get()
	if self == nil {
		return netip.Addr{}
	}

	for _, c := range e.carriers.list() {
		peer := c.currentPeer()
		toOwnHub := peer.Role == wire.RoleHub && peer.Site == self.Site
		if c.kind == Local || !toOwnHub {
			continue
		}
		if a, ok := c.conn.LocalAddr().(*net.TCPAddr); ok {
			return a.AddrPort().Addr().Unmap()
		}
	}
	return netip.Addr{}
}

// SetPeriod sets the interval of heartbeats between this node and its pilots or hubs. The timeouts of
// connections with a pilot at either end grow with it, so that a large site sends few pings.
func (e *Endpoint) SetPeriod(period time.Duration) {
	e.keepalive.period.Store(int64(period))
}

// Improve requests a direct connection to a reachable node by NAT hole punching, and returns at once. Any
// link to the node moves to the direct connection as soon as one exists.
//
// Improve may be called as often as desired. It does nothing if [Config].Network is nil, if a punch to the
// node is in progress, or if eight punches that this node requested are running. It also starts no punch
// within a minute of the last one to the node. That delay doubles after each failure, up to half an hour.
//
// A bulk stream that goes through hubs requests a direct connection automatically. Later streams use that
// connection, but the link does not.
func (e *Endpoint) Improve(id wire.NodeID) {
	e.puncher.improve(id, Options{})
}

// Approach requests a direct connection to a node, as a bulk stream does, and waits for it. Use it before
// opening a long-lived stream, because a stream keeps the path that it starts on.
//
// Approach gives up when the hole punch has made no progress for wait, plus the time that its negotiation has
// taken. A slow negotiation means that the hosts or the hub are busy, and relaying the stream would load them
// further. It never waits for more than 20 seconds. If wait is not positive, it returns at once.
func (e *Endpoint) Approach(ctx context.Context, id wire.NodeID, wait time.Duration) {
	e.puncher.approach(ctx, id, wait)
}

// Traffic returns the traffic with each node so far, including nodes that are gone. It is empty unless
// [Config].CountTraffic is set. It may be called after [Endpoint.Close].
func (e *Endpoint) Traffic() map[wire.NodeID]Traffic {
	return e.meters.traffic()
}

// Close closes all control links gracefully, waiting at most two seconds. It then closes all connections
// and streams, waits for the endpoint's goroutines, and closes the Events channel. Handlers must return
// when their context ends or their stream fails.
func (e *Endpoint) Close() error {
	if !e.carriers.refuseNew() {
		return nil
	}
	e.links.close()

	e.tasks.stop()
	e.carriers.closeAll()
	e.tasks.wait()

	close(e.events.c)
	return nil
}
