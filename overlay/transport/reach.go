package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Network lets an endpoint make its own connections. See [NewHostNetwork].
type Network interface {
	// Dial connects to a TCP endpoint from a local port, which a listener and other connections may use
	// too. Zero means any port. If Dial cannot use a given port, the error matches
	// [errors.ErrUnsupported].
	Dial(ctx context.Context, port uint16, to netip.AddrPort) (net.Conn, error)
	// Listen listens on a port of all interfaces, and leaves that port usable for Dial. Zero means any
	// port.
	Listen(port uint16) (net.Listener, error)
	// Addresses returns the addresses of the host's interfaces, each with its
	// network.
	Addresses() ([]netip.Prefix, error)
}

// Limits of hole punches.
const (
	maxRequestedPunches = 8                // concurrent hole punches that this node has requested
	maxAnsweredPunches  = 32               // concurrent hole punches that peers have requested
	punchTimeout        = 20 * time.Second // timeout for a whole hole punch, including the messages before and after dialling
	punchDialTimeout    = 5 * time.Second  // timeout for dialling the peer during NAT hole punching
	punchTLSTimeout     = 4 * time.Second  // timeout for TLS on an established connection
	maxRedials          = 64               // concurrent requests by directly connected peers for further connections
	minAnswerInterval   = 5 * time.Second  // minimum interval between hole punches that one peer may request
	maxPunchPeers       = 4096             // peers whose history of hole punches is remembered
	maxDirect           = 128              // direct connections made by hole punching, above which none is made for bulk streams
)

// Reasons why a node declines a hole punch.
var (
	errPunchTooSoon   = errors.New("the peer's previous hole punch was too recent")
	errTooManyPunches = errors.New("too many concurrent hole punches")
	errPunchWithGuest = errors.New("guests get no direct connections")
)

// punchBackoff paces the hole punches to one peer.
var punchBackoff = backoff.Policy{First: time.Minute, Max: 30 * time.Minute}

// A puncher makes direct connections for an endpoint, by hole punches.
type puncher struct {
	e *Endpoint

	// Requested and answered hole punches have separate limits. With one limit, nodes that all request
	// punches at the same time, as at the start of a swarm, would have no room to answer each other.
	requested chan struct{}
	answered  chan struct{}
	redials   chan struct{} // limits concurrent requests for further connections
	observed  chan struct{} // limits the connections held open to keep other nodes' NAT port mappings alive
	mu        sync.Mutex
	peers     map[wire.NodeID]*punchHistory
}

func newPuncher(e *Endpoint) *puncher {
	return &puncher{
		e:         e,
		requested: make(chan struct{}, maxRequestedPunches),
		answered:  make(chan struct{}, maxAnsweredPunches),
		redials:   make(chan struct{}, maxRedials),
		observed:  make(chan struct{}, maxObserved),
		peers:     make(map[wire.NodeID]*punchHistory),
	}
}

// punchHistory records the outcome of the attempts at NAT hole punching with one peer.
type punchHistory struct {
	inProgress bool      // a hole punch started by this node is in progress
	answering  bool      // a hole punch requested by the peer is in progress
	dialling   bool      // the latest hole punch has begun to dial, and the peer's host has not accepted a connection
	failures   int       // consecutive failures
	next       time.Time // earliest time for the next hole punch
	answered   time.Time // when the peer last requested a hole punch that this node answered
}

// peerLocked returns the history of hole punches with a peer. It returns nil if the map r.peers is full
// and no entry can be evicted yet.
func (r *puncher) peerLocked(id wire.NodeID, now time.Time) *punchHistory {
	p := r.peers[id]
	if p != nil {
		return p
	}
	if len(r.peers) >= maxPunchPeers {
		for id, p := range r.peers {
			if !p.inProgress && !p.answering && !now.Before(p.next) && now.Sub(p.answered) >= minAnswerInterval {
				delete(r.peers, id)
			}
		}
		if len(r.peers) >= maxPunchPeers {
			return nil
		}
	}
	p = new(punchHistory)
	r.peers[id] = p
	return p
}

// tryStart reports whether NAT hole punching to a node may start. If so, the caller must call
// [puncher.done]. If the parameter near is true, the peer is already connected directly and the backoff
// does not apply. A punch for bulk streams needs only the connection, so it does not start while the peer's
// own punch is in progress.
func (r *puncher) tryStart(id wire.NodeID, now time.Time, near, bulk bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peerLocked(id, now)
	if p == nil || p.inProgress || bulk && p.answering || now.Before(p.next) && !near {
		return false
	}
	select {
	case r.requested <- struct{}{}:
	default:
		return false
	}
	p.inProgress, p.dialling = true, false
	return true
}

// done records the outcome of a hole punch, and when the next may start.
func (r *puncher) done(id wire.NodeID, now time.Time, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	<-r.requested
	p := r.peers[id]
	p.inProgress = false
	if ok {
		p.failures, p.next = 0, now.Add(punchBackoff.First)
		return
	}
	p.next = now.Add(punchBackoff.Delay(p.failures))
	p.failures++
}

// mayAnswer returns an error if a peer's punch may not start. Otherwise it returns a function to call when
// the punch is over. If two nodes start punches to each other at the same time, the one from the smaller
// ID proceeds.
func (r *puncher) mayAnswer(self, id wire.NodeID, now time.Time) (free func(), err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peerLocked(id, now)
	switch {
	case p == nil:
		return nil, errors.New("too many nodes have requested direct connections")
	case p.inProgress && self.Compare(id) < 0:
		return nil, errors.New("a hole punch in the other direction is in progress")
	case !p.answered.IsZero() && now.Sub(p.answered) < minAnswerInterval:
		return nil, errPunchTooSoon
	}
	select {
	case r.answered <- struct{}{}:
	default:
		return nil, fmt.Errorf("%w (limit %d)", errTooManyPunches, cap(r.answered))
	}
	p.answered, p.answering, p.dialling = now, true, false
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		p.answering = false
		<-r.answered
	}, nil
}

// setDialling records that a hole punch has begun to dial a peer, or that the peer's host has accepted a
// connection.
func (r *puncher) setDialling(id wire.NodeID, dialling bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.peers[id]; p != nil {
		p.dialling = dialling
	}
}

// progress reports whether a hole punch with a peer waits for its turn, and whether one is exchanging
// messages with the peer. Both are false while its dials are unanswered, and after it has ended.
func (r *puncher) progress(id wire.NodeID, now time.Time) (queued, negotiating bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch p := r.peers[id]; {
	case p == nil:
		return false, false
	case p.inProgress || p.answering:
		return false, !p.dialling
	default:
		return !now.Before(p.next) && len(r.requested) == cap(r.requested), false
	}
}

// answerNeighbour returns an error if too many directly connected peers are requesting further
// connections. Otherwise it returns a function to call when the request is over.
func (r *puncher) answerNeighbour() (free func(), err error) {
	select {
	case r.redials <- struct{}{}:
		return func() { <-r.redials }, nil
	default:
		return nil, fmt.Errorf("%w (limit %d)", errTooManyPunches, cap(r.redials))
	}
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
func (e *Endpoint) Improve(id wire.NodeID) { e.puncher.improve(id, Options{}) }

// Approach requests a direct connection to a node, as a bulk stream does, and waits for it. Use it before
// opening a long-lived stream, because a stream keeps the path that it starts on.
//
// Approach gives up when the hole punch has made no progress for wait, plus the time that its negotiation has
// taken. A slow negotiation means that the hosts or the hub are busy, and relaying the stream would load them
// further. It never waits for more than 20 seconds. If wait is not positive, it returns at once.
func (e *Endpoint) Approach(ctx context.Context, id wire.NodeID, wait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, punchTimeout)
	defer cancel()
	// Poll, because a hole punch from either node may create the connection, and the limit on concurrent
	// punches may be reached at first.
	const minPollInterval = 10 * time.Millisecond
	began := time.Now()
	lastProgress := began
	for e.config.Network != nil && e.ctx.Err() == nil && !e.puncher.neighbour(id) {
		e.puncher.improve(id, Options{Bulk: true})
		now := time.Now()
		queued, negotiating := e.puncher.progress(id, now)
		if queued || negotiating {
			lastProgress = now
		}
		if now.Sub(lastProgress) >= wait || !backoff.Sleep(ctx, max(minPollInterval, now.Sub(began)/8)) {
			return
		}
		if negotiating {
			wait += time.Since(now)
		}
	}
}

func (r *puncher) improve(id wire.NodeID, o Options) {
	if r.e.config.Network == nil || id.IsZero() || id == r.e.ID() {
		return
	}
	try, near := r.punch, r.neighbour(id)
	if near {
		if o.Bulk || !r.linkedByHubs(id) {
			return
		}
		try = r.moveLink
	}
	if o.Bulk && r.punchedCarriers() >= maxDirect || !r.tryStart(id, time.Now(), near, o.Bulk) {
		return
	}
	if !r.e.spawn(func() {
		ctx, cancel := context.WithTimeout(r.e.ctx, punchTimeout)
		defer cancel()
		err := try(ctx, id, o)
		connected := r.neighbour(id)
		r.done(id, time.Now(), connected)
		if err != nil && !connected {
			r.e.log.Debug("no direct connection", "peer", id, "err", err)
		}
	}) {
		r.done(id, time.Now(), false)
	}
}

// punchedCarriers returns how many open connections were made by hole punches that this node started.
func (r *puncher) punchedCarriers() int {
	r.e.mu.Lock()
	defer r.e.mu.Unlock()
	var n int
	for c := range r.e.carriers {
		if c.punched {
			n++
		}
	}
	return n
}

// neighbour reports whether there is a direct connection to a node.
func (r *puncher) neighbour(id wire.NodeID) bool {
	r.e.mu.Lock()
	defer r.e.mu.Unlock()
	n := r.e.nodes[id]
	return n != nil && len(n.carriers) > 0
}

// linkedByHubs reports whether the link to a node goes through hubs.
func (r *puncher) linkedByHubs(id wire.NodeID) bool {
	r.e.mu.Lock()
	defer r.e.mu.Unlock()
	n := r.e.nodes[id]
	return n != nil && n.link != nil && !n.link.peer.Direct
}

// moveLink opens a link over the existing direct connection to a node, to replace a link through hubs.
func (r *puncher) moveLink(ctx context.Context, id wire.NodeID, _ Options) error {
	s, err := r.e.openTo(ctx, id, wire.StreamLink)
	if err != nil {
		return err
	}
	if err := s.confirmed(); err != nil {
		s.raw.Reset()
		return err
	}
	return r.e.attach(s, true)
}

// punch negotiates a direct connection with a node by NAT hole punching, and starts multiplexing it.
func (r *puncher) punch(ctx context.Context, id wire.NodeID, o Options) error {
	began := time.Now()
	s, err := r.e.openTo(ctx, id, wire.StreamReach)
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, s.Reset)()
	a, err := r.prepare(ctx, s)
	if err != nil {
		return err
	}
	defer a.close()
	asks, answers := routing.Calls(a.own, a.other, a.sameSite)
	if len(asks) == 0 && len(answers) == 0 {
		return errors.New("neither node can dial the other")
	}
	// If the negotiation was slow, the hosts are busy and need more time for the next steps too.
	extra := min(time.Since(began), wire.MaxPunch-punchDialTimeout)
	var rtt time.Duration // needed only to make both nodes dial at the same moment
	if slices.ContainsFunc(asks, func(c routing.Call) bool { return c.By == routing.Simultaneous }) {
		if rtt, err = measure(s); err != nil {
			return err
		}
	}
	if err := wire.WriteFrame(s, &wire.Punch{Go: true, Timeout: punchDialTimeout + extra}); err != nil {
		return err
	}
	if !backoff.Sleep(ctx, rtt/2) {
		return ctx.Err()
	}
	calling, cancel := context.WithTimeout(ctx, punchDialTimeout+extra)
	defer cancel()
	lastErr := errors.New("no connection attempt succeeded")
	for f := range a.run(calling, asks, routing.Reverse) {
		o.Path, o.want = f.path(), id
		o.More = func(ctx context.Context) (io.ReadWriteCloser, error) { return r.dialAgain(ctx, id) }
		p, err := r.securePunched(ctx, f, o, punchTLSTimeout+extra)
		if err == nil {
			r.e.log.Info("direct connection", "peer", id, "path", p.Path.String(), "address", f.conn.RemoteAddr().String())
			return nil
		}
		lastErr = err
	}
	return lastErr
}

// securePunched authenticates a connection made by hole punching, and starts multiplexing it. The timeout
// should be short, because other connections may be waiting.
func (r *puncher) securePunched(ctx context.Context, f punchedConn, o Options, timeout time.Duration) (Peer, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return r.e.connect(ctx, f.conn, TCP, o)
}

// measure returns the round-trip time to the peer of a hole punch, over the stream s.
func measure(s *Stream) (time.Duration, error) {
	begin := time.Now()
	if err := wire.WriteFrame(s, &wire.Punch{}); err != nil {
		return 0, err
	}
	if _, err := readPunch(s); err != nil {
		return 0, err
	}
	return time.Since(begin), nil
}

func readPunch(r io.Reader) (*wire.Punch, error) { return wire.ReadAs[*wire.Punch](r, maxAccepted) }

// maxRTTProbes limits the round-trip measurements that the requesting end may make.
const maxRTTProbes = 4

// serveReach handles a peer's request for a direct connection by NAT hole punching.
func (r *puncher) serveReach(ctx context.Context, s *Stream) {
	free, err := func() {}, errors.New("direct connections are disabled on this node")
	switch {
	case r.e.config.Network == nil:
	case s.Peer().Direct:
		free, err = r.answerNeighbour()
	default:
		free, err = r.mayAnswer(r.e.ID(), s.Peer().ID, time.Now())
	}
	if err != nil {
		_ = wire.WriteFrame(s, &wire.Reach{Error: reason(err)})
		return
	}
	defer free()
	ctx, cancel := context.WithTimeout(ctx, punchTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, s.Reset)()
	if err := r.answer(ctx, s); err != nil {
		r.e.log.Debug("no direct connection", "peer", s.Peer().ID, "err", err)
	}
}

func (r *puncher) answer(ctx context.Context, s *Stream) error {
	a, err := r.prepare(ctx, s)
	if err != nil {
		return err
	}
	defer a.close()
	_, answers := routing.Calls(a.other, a.own, a.sameSite)
	var bound time.Duration
	for n := 0; ; n++ {
		p, err := readPunch(s)
		if err != nil {
			return err
		}
		if p.Go {
			bound = p.Timeout // at most wire.MaxPunch
			break
		}
		if n == maxRTTProbes {
			return errors.New("the peer requested too many round-trip measurements")
		}
		if err := wire.WriteFrame(s, &wire.Punch{}); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	var gone sync.WaitGroup
	defer gone.Wait()
	gone.Go(func() { // the requesting end closes the stream once it has a connection
		defer cancel()
		_, _ = readPunch(s)
	})
	defer s.Reset()
	for f := range a.run(ctx, answers, routing.Direct) {
		conn := &pathConn{Conn: f.conn, want: s.Peer().ID, path: f.path()}
		if !r.e.spawn(func() {
			if err := r.e.serveConn(conn, TCP); err != nil {
				conn.Close()
				r.e.log.Debug("direct connection not used", "peer", s.Peer().ID, "err", err)
			}
		}) {
			conn.Close()
		}
	}
	return nil
}
