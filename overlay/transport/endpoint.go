package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sort"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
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

// Limits of an endpoint.
const (
	maxEvents    = 256  // buffered events; when the buffer is full, no more messages are read from peers
	maxPending   = 1000 // unauthenticated connections in each phase of their setup, see [listenerLimits]
	acceptRate   = 500  // sustained handshakes per second
	maxPublic    = 64   // maxPublic and publicRate limit the unauthenticated connections and the handshakes per second of a public listener
	publicRate   = 50
	publicJoins  = 16  // requests to join the session that are forwarded to the launcher at a time
	maxSetups    = 128 // streams of one multiplexed connection that are being set up
	maxCarriers  = 16  // multiplexed connections to one peer
	maxLinks     = 8   // control streams to one peer, of which one is in use
	closeTimeout = 2 * time.Second
)

// An Endpoint is a node's connection to the overlay. It is safe for concurrent use. The caller must drain
// [Endpoint.Events], or links are no longer read.
type Endpoint struct {
	config  Config
	log     *slog.Logger
	once    *onceLog
	events  chan Event
	started time.Time

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup // goroutines that emit events or work for a stream

	siteLimits    *listenerLimits // unauthenticated connections on the session's own listeners
	publicLimits  *listenerLimits // unauthenticated connections on public listeners
	quotas        streamQuotas
	joins         chan struct{}
	siteJoins     *connPool // limits concurrent requests to join the session that a hub of the site may serve
	launcherJoins *connPool // limits concurrent requests to join the session that only the launcher may serve
	admitting     chan struct{}
	puncher       *puncher
	bulk          bulk
	throttle      *throttle.Throttle

	mu       sync.Mutex
	closed   bool
	period   time.Duration // see [Endpoint.SetPeriod]
	identity *ca.Identity
	signer   *ca.Signer
	carriers map[*carrier]struct{}
	nodes    map[wire.NodeID]*node
	meters   map[wire.NodeID]*nodeMeters
	fallback wire.NodeID                   // the node through which streams go if they have no other route; zero if there is none
	graph    map[wire.NodeID][]wire.NodeID // hubs to cross to reach each hub; replaced, never modified
	hubTable hubTable
	transit  transit

	limitReportedAt [wire.LastLimit + 1]time.Time

	validNodes map[string]wire.NodeID // by site: the only node that a guest with an expulsion may use; see [Endpoint.Expel]
}

// New creates an endpoint. The caller must close it.
func New(c Config) (*Endpoint, error) {
	if c.Signer != nil && c.Identity == nil {
		return nil, errors.New("an endpoint that issues certificates (Config.Signer) needs Config.Identity")
	}
	for kind := range c.Handlers {
		if len(streamRules[kind].callers) == 0 {
			return nil, fmt.Errorf("streamRules lists no role that may open streams of kind %d", kind)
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
		return nil, fmt.Errorf("the DeadAfter timeout (%v) must be longer than the Keepalive interval (%v)", c.DeadAfter, c.Keepalive)
	}
	if c.MaxStreams <= 0 {
		c.MaxStreams = 4096
	}
	e := &Endpoint{
		config:        c,
		started:       time.Now(),
		log:           c.Logger,
		once:          newOnceLog(c.Logger),
		events:        make(chan Event, maxEvents),
		siteLimits:    newListenerLimits(maxPending, acceptRate),
		publicLimits:  newListenerLimits(maxPublic, publicRate),
		quotas:        streamQuotas{maxStreams: c.MaxStreams, open: make(map[account]int)},
		joins:         make(chan struct{}, ca.MaxJoins),
		siteJoins:     newConnPool(ca.MaxJoins-publicJoins, handshakeGrace),
		launcherJoins: newConnPool(publicJoins, handshakeGrace),
		admitting:     make(chan struct{}, 1),
		identity:      c.Identity,
		signer:        c.Signer,
		carriers:      make(map[*carrier]struct{}),
		nodes:         make(map[wire.NodeID]*node),
		meters:        make(map[wire.NodeID]*nodeMeters),
		validNodes:    make(map[string]wire.NodeID),
	}
	e.puncher = newPuncher(e)
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.transit = newTransit(e.ctx)
	e.throttle = throttle.New(c.Limits, e.ctx.Done())
	return e, nil
}

// Admit sets the identity that the endpoint received when it joined the session, or a renewed one (see
// [ca.JoinRequest].Renew). The endpoint uses s to issue certificates to other nodes; s may be nil.
func (e *Endpoint) Admit(id *ca.Identity, s *ca.Signer) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.identity != nil && e.identity.ID != id.ID {
		return fmt.Errorf("this node is already admitted as %s", e.identity.ID.Short())
	}
	e.identity, e.signer = id, s
	return nil
}

// SiteAddress returns this end's address in a TCP connection to a hub of its site. It returns the zero
// address if there is no such connection.
func (e *Endpoint) SiteAddress() netip.Addr {
	e.mu.Lock()
	defer e.mu.Unlock()
	for c := range e.carriers {
		if c.kind == Local || c.peer.Role != wire.RoleHub || c.peer.Site != e.identity.Site {
			continue
		}
		if a, ok := c.conn.LocalAddr().(*net.TCPAddr); ok {
			return a.AddrPort().Addr().Unmap()
		}
	}
	return netip.Addr{}
}

// ID returns the node's ID, or zero before it is admitted.
func (e *Endpoint) ID() wire.NodeID {
	if id, _ := e.self(); id != nil {
		return id.ID
	}
	return wire.NodeID{}
}

func (e *Endpoint) self() (*ca.Identity, *ca.Signer) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.identity, e.signer
}

// Events returns the channel of events, which are in order for each peer. [Endpoint.Close] closes the
// channel.
func (e *Endpoint) Events() <-chan Event { return e.events }

// spawn runs f in a goroutine that Close waits for. It returns false without running f if the endpoint has
// ended.
func (e *Endpoint) spawn(f func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ctx.Err() != nil {
		return false
	}
	e.wg.Go(f)
	return true
}

// emit delivers an event. It blocks while the event buffer is full.
func (e *Endpoint) emit(ev Event) {
	select {
	case e.events <- ev:
	case <-e.ctx.Done():
	}
}

// Peers returns the nodes to which this node has a link, sorted by ID.
func (e *Endpoint) Peers() []Peer {
	e.mu.Lock()
	defer e.mu.Unlock()
	var peers []Peer
	for _, n := range e.nodes {
		if n.link != nil {
			peers = append(peers, n.link.peer)
		}
	}
	sort.Slice(peers, func(i, j int) bool { return peers[i].ID.Compare(peers[j].ID) < 0 })
	return peers
}

// Options configure the multiplexed connection that [Endpoint.Connect] creates.
type Options struct {
	// Bulk makes the connection an additional one, reserved for streams that carry much data. No control
	// link is opened over it.
	Bulk bool
	// Admit makes Connect first offer the other end a certificate for the session, issued with
	// Config.Signer. A node that already has one declines, which is not an error.
	Admit bool
	// More opens another connection to the peer process, for the bytes of one bulk stream. It must return
	// soon after ctx ends. The endpoint owns the returned connection.
	//
	// If More is nil, a TCP connection is redialled at the same address, and other connections cannot be
	// repeated. If this end cannot dial, the peer dials instead.
	More func(ctx context.Context) (io.ReadWriteCloser, error)
	// OnClose, if not nil, is called once when the connection ends, in a goroutine of its own, unless
	// Connect itself failed. [Endpoint.Close] waits for it.
	OnClose func(error)
	// Path records how the connection was made, for information only. Zero means a direct dial, or a Unix
	// socket if the connection is of kind [Local].
	Path wire.Path

	want wire.NodeID // the expected peer of a connection made by NAT hole punching; otherwise zero
}

// Connect starts multiplexing a connection that this end has dialled, opens a stream for control messages
// on it, and returns the peer. It closes the connection on error, or if ctx ends first. After a success
// the endpoint owns the connection. Closing the connection must unblock its Reads and Writes.
func (e *Endpoint) Connect(ctx context.Context, conn io.ReadWriteCloser, kind CarrierKind, o Options) (Peer, error) {
	p, err := e.connect(ctx, conn, kind, o)
	if err != nil {
		return Peer{}, fmt.Errorf("connect: %w", err)
	}
	return p, nil
}

func (e *Endpoint) connect(ctx context.Context, conn io.ReadWriteCloser, kind CarrierKind, o Options) (Peer, error) {
	id, signer := e.self()
	if id == nil {
		conn.Close()
		return Peer{}, ErrNotAdmitted
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	from := mux.Conn(conn)
	if o.Path != 0 {
		from = &pathConn{Conn: from, path: o.Path, want: o.want}
	}
	c, err := e.dialCarrier(ctx, from, kind, id)
	if err != nil {
		conn.Close()
		return Peer{}, err
	}
	e.mu.Lock()
	c.punched = !o.want.IsZero()
	if kind == TCP && !c.punched {
		c.acceptor = endpointOf(from)
	}
	e.mu.Unlock()
	if o.More == nil && kind == TCP {
		o.More = redial(unwrapConn(from))
	}
	c.setDialer(o.More)
	stop := context.AfterFunc(ctx, func() { c.close(ctx.Err()) })
	p, err := e.introduce(ctx, c, id, signer, o)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		c.close(err)
		return Peer{}, err
	}
	if c.punched && o.Bulk {
		e.spawn(func() { e.closeWhenIdle(c) })
	}
	if o.OnClose != nil {
		e.spawn(func() {
			<-c.gone
			o.OnClose(c.cause())
		})
	}
	return p, nil
}

// introduce performs the first steps on a new multiplexed connection: it offers to admit the peer to the
// session, if requested, and opens the stream that authenticates the peer.
func (e *Endpoint) introduce(ctx context.Context, c *carrier, id *ca.Identity, signer *ca.Signer, o Options) (Peer, error) {
	var refused error
	if o.Admit {
		if signer == nil {
			return Peer{}, errors.New("cannot admit the peer to the session: this node cannot issue certificates")
		}
		// A failed offer of certificates is not fatal: this node can still exchange messages with a hub
		// that could not renew its certificates.
		refused = c.offerAdmission(ctx, id, signer)
	}
	kind := wire.StreamLink
	if o.Bulk {
		kind = wire.StreamBulk
	}
	s, err := c.open(ctx, id, (&nextHop{carrier: c}).open(wire.NodeID{}, id.ID, kind))
	if err != nil {
		return Peer{}, errors.Join(refused, err)
	}
	if err := s.confirmed(); err != nil {
		s.raw.Reset()
		return Peer{}, err
	}
	if err := e.setPeer(c, s.peer, o.Bulk); err != nil {
		s.raw.Reset()
		return Peer{}, err
	}
	s.peer = c.currentPeer()
	if o.Bulk {
		_ = s.Close()
		return s.peer, nil
	}
	return s.peer, e.attach(s, true)
}

// OpenStream opens a stream to a node, over a direct connection or through hubs. It gives up after 20
// seconds, or when ctx ends. The error matches [ErrNoRoute] if there is no route, and [ErrRefused] if the
// node or a hub refuses.
func (e *Endpoint) OpenStream(ctx context.Context, dst wire.NodeID, kind wire.StreamKind) (*Stream, error) {
	switch kind {
	case wire.StreamLink, wire.StreamJoin, wire.StreamAdmit, wire.StreamBulk, wire.StreamReach:
		return nil, fmt.Errorf("open a stream: kind %d is reserved for the transport layer", kind)
	}
	s, err := e.openTo(ctx, dst, kind)
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", dst.Short(), err)
	}
	if isBulk(kind) && !s.peer.Direct {
		e.puncher.improve(dst, Options{Bulk: true})
	}
	return s, nil
}

func (e *Endpoint) openTo(ctx context.Context, dst wire.NodeID, kind wire.StreamKind) (*Stream, error) {
	id, _ := e.self()
	if id == nil {
		return nil, ErrNotAdmitted
	}
	w, ok := e.find(dst, kind)
	if !ok || dst == id.ID {
		return nil, ErrNoRoute
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return w.carrier.open(ctx, id, w.open(dst, id.ID, kind))
}

// Close closes all control links gracefully, waiting at most two seconds. It then closes all connections
// and streams, waits for the endpoint's goroutines, and closes the Events channel. Handlers must return
// when their context ends or their stream fails.
func (e *Endpoint) Close() error {
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		return nil
	}
	e.closed = true
	var writers []chan struct{}
	for _, n := range e.nodes {
		for _, l := range n.links {
			writers = append(writers, l.writeDone)
		}
		n.closeLinks()
	}
	e.mu.Unlock()
	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	for _, wrote := range writers {
		select {
		case <-wrote:
			continue
		case <-timer.C:
		}
		break
	}
	e.mu.Lock()
	e.cancel()
	var all []*carrier
	for c := range e.carriers {
		all = append(all, c)
	}
	e.mu.Unlock()
	for _, c := range all {
		c.close(ErrClosed)
	}
	for _, c := range all {
		<-c.gone
	}
	e.wg.Wait()
	close(e.events)
	return nil
}
