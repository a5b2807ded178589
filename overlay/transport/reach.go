package transport

import (
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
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

// A puncher makes direct connections for an endpoint, by hole punches. It is safe for concurrent use.
type puncher struct {
	network  Network // nil if direct connections are disabled
	noListen bool    // see Config.NoListen

	tasks     *taskGroup
	log       *slog.Logger
	self      *credentials
	carriers  *carrierTable
	streams   *streamMaker
	links     *linkTable
	connector *connector
	acceptor  *acceptor
	schedule  *punchSchedule
	restorer  *restorer
}

// approach implements [Endpoint.Approach].
func (pn *puncher) approach(ctx context.Context, id wire.NodeID, wait time.Duration) {
	ctx, cancel := timing.WithTimeout(ctx, punchTimeout)
	defer cancel()

	// Poll, because a hole punch from either node may create the connection, and the limit on concurrent
	// punches may be reached at first.
	const minPollInterval = 10 * time.Millisecond
	began := time.Now()
	lastProgress := began
	for pn.network != nil && pn.tasks.ctx.Err() == nil && !pn.carriers.isNeighbour(id) {
		pn.improve(id, Options{Bulk: true})
		now := time.Now()
		queued, negotiating := pn.schedule.progress(id, now)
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

// improve starts a hole punch to a node, or moves the link to the direct connection that already exists.
func (pn *puncher) improve(id wire.NodeID, o Options) {
	if pn.network == nil || id.IsZero() || id == pn.self.id() {
		return
	}

	try := pn.punch
	near := pn.carriers.isNeighbour(id)
	if near {
		if o.Bulk || !pn.links.isRelayed(id) {
			return
		}
		try = func(ctx context.Context, id wire.NodeID, _ Options) error { return pn.links.open(ctx, id) }
	}

	tooMany := o.Bulk && pn.punchedCarriers() >= maxDirect
	if tooMany || !pn.schedule.tryStart(id, time.Now(), near, o.Bulk) {
		return
	}

	if !pn.tasks.spawn(func() {
		ctx, cancel := timing.WithTimeout(pn.tasks.ctx, punchTimeout)
		defer cancel()
		err := try(ctx, id, o)
		connected := pn.carriers.isNeighbour(id)
		pn.schedule.done(id, time.Now(), connected)
		if err != nil && !connected {
			pn.log.Debug("no direct connection", "peer", id, "err", err)
		}
	}) {
		pn.schedule.done(id, time.Now(), false)
	}
}

// punchedCarriers returns how many open connections were made by hole punches that this node started.
func (pn *puncher) punchedCarriers() int {
	var n int
	for _, c := range pn.carriers.list() {
		if c.dialling().punched {
			n++
		}
	}
	return n
}

// punch negotiates a direct connection with a node by NAT hole punching, and starts multiplexing it.
func (pn *puncher) punch(ctx context.Context, id wire.NodeID, o Options) error {
	began := time.Now()
	s, err := pn.streams.openTo(ctx, id, wire.StreamReach)
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, s.Reset)()
	a, err := pn.prepare(ctx, s)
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

	calling, cancel := timing.WithTimeout(ctx, punchDialTimeout+extra)
	defer cancel()

	tlsTimeout := punchTLSTimeout + extra
	by, err := pn.connectFirst(ctx, id, a.run(calling, asks, routing.Reverse), o, tlsTimeout)
	if err != nil {
		return err
	}

	pn.restorer.remember(a, true, by, asks, func(ctx context.Context, conns iter.Seq[punchedConn]) error {
		_, err := pn.connectFirst(ctx, id, conns, Options{}, tlsTimeout)
		return err
	})
	return nil
}

// connectFirst makes a carrier of the first connection on which the node id authenticates, and returns the method of
// that connection. It is for the end that has requested the hole punch.
func (pn *puncher) connectFirst(ctx context.Context, id wire.NodeID, conns iter.Seq[punchedConn], o Options, tlsTimeout time.Duration) (routing.Method, error) {
	lastErr := errors.New("no connection attempt succeeded")
	for f := range conns {
		o.Path = f.path()
		o.want = id
		o.More = func(ctx context.Context) (io.ReadWriteCloser, error) { return pn.dialAgain(ctx, id) }
		p, err := pn.securePunched(ctx, f, o, tlsTimeout)
		if err == nil {
			pn.log.Info("direct connection", "peer", id, "path", p.Path.String(), "address", f.conn.RemoteAddr().String())
			return f.method, nil
		}
		lastErr = err
	}
	return 0, lastErr
}

// securePunched authenticates a connection made by hole punching, and starts multiplexing it. The timeout
// should be short, because other connections may be waiting.
func (pn *puncher) securePunched(ctx context.Context, f punchedConn, o Options, timeout time.Duration) (Peer, error) {
	ctx, cancel := timing.WithTimeout(ctx, timeout)
	defer cancel()
	return pn.connector.connect(ctx, f.conn, TCP, o)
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
func (pn *puncher) serveReach(ctx context.Context, s *Stream) {
	free := func() {}
	err := errors.New("direct connections are disabled on this node")
	switch {
	case pn.network == nil: // refuse with the error above
	case s.Peer().Direct:
		free, err = pn.schedule.answerNeighbour()
	default:
		free, err = pn.schedule.mayAnswer(pn.self.id(), s.Peer().ID, time.Now())
	}
	if err != nil {
		_ = wire.WriteFrame(s, &wire.Reach{Error: reason(err)})
		return
	}
	defer free()

	ctx, cancel := timing.WithTimeout(ctx, punchTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, s.Reset)()
	if err := pn.answer(ctx, s); err != nil {
		pn.log.Debug("no direct connection", "peer", s.Peer().ID, "err", err)
	}
}

func (pn *puncher) answer(ctx context.Context, s *Stream) error {
	a, err := pn.prepare(ctx, s)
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

	ctx, cancel := timing.WithTimeout(ctx, bound)
	defer cancel()

	var gone sync.WaitGroup
	defer gone.Wait()
	gone.Go(func() { // the requesting end closes the stream once it has a connection
		defer cancel()
		_, _ = readPunch(s)
	})
	defer s.Reset()

	again := func(_ context.Context, conns iter.Seq[punchedConn]) error {
		pn.serveAll(a.peer, conns, func(routing.Method) {})
		return nil
	}
	pn.serveAll(a.peer, a.run(ctx, answers, routing.Direct), func(by routing.Method) {
		pn.restorer.remember(a, false, by, answers, again)
	})
	return nil
}

// serveAll serves the connections of a hole punch that the node id has requested. That node chooses one of them, and
// serveAll then calls chosen, possibly after it has returned.
func (pn *puncher) serveAll(id wire.NodeID, conns iter.Seq[punchedConn], chosen func(routing.Method)) {
	for f := range conns {
		conn := &pathConn{Conn: f.conn, want: id, path: f.path()}
		if !pn.tasks.spawn(func() {
			if err := pn.acceptor.serveConn(conn, TCP); err != nil {
				conn.Close()
				pn.log.Debug("direct connection not used", "peer", id, "err", err)
				return
			}
			chosen(f.method)
		}) {
			conn.Close()
		}
	}
}
