package transport

import (
	"context"
	crand "crypto/rand"
	"crypto/subtle"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	maxCallers    = 16              // accepted connections during NAT hole punching that have not sent the agreed secret yet
	secretTimeout = 2 * time.Second // how long an accepted connection may take to present the secret agreed for NAT hole punching
	minSourcePort = 20000           // start of the range of source ports for NAT hole punching by a node that does not listen
	maxSourcePort = 60000
	redialDelay   = 150 * time.Millisecond // delay before retrying a refused simultaneous dial
)

// A punch is this node's state in one attempt at NAT hole punching.
type punch struct {
	network        Network
	tasks          *taskGroup
	schedule       *punchSchedule
	self           wire.NodeID
	peer           wire.NodeID
	port           uint16
	listener       net.Listener // nil if this end does not listen
	closeObservers func()
	own            routing.End
	other          routing.End
	sameSite       bool
	joinsHubs      bool                 // both nodes are hubs, and have no direct connection yet
	redialDelay    func() time.Duration // returns the delay before retrying a refused simultaneous dial
	ownSecret      []byte               // the secret that this end sends
	peerSecret     []byte               // the secret expected from the other end
}

// prepare sets up this node's side of NAT hole punching, and exchanges addresses and secrets with the
// peer.
func (pn *puncher) prepare(ctx context.Context, s *Stream) (*punch, error) {
	if wire.IsGuest(s.Peer().Site) { // a guest must neither learn this host's addresses nor choose any that it dials
		return nil, errPunchWithGuest
	}

	id, _ := pn.self.get()
	areHubs := id.Role == wire.RoleHub && s.Peer().Role == wire.RoleHub
	a := &punch{
		network:        pn.network,
		tasks:          pn.tasks,
		schedule:       pn.schedule,
		self:           id.ID,
		peer:           s.Peer().ID,
		closeObservers: func() {},
		sameSite:       id.Site == s.Peer().Site,
		joinsHubs:      areHubs && !s.Peer().Direct,
		redialDelay:    func() time.Duration { return redialDelay },
		ownSecret:      make([]byte, wire.ReachSecret),
	}

	crand.Read(a.ownSecret)
	if pn.noListen {
		a.port = minSourcePort + uint16(rand.IntN(maxSourcePort-minSourcePort))
	} else if err := a.listen(0); err != nil {
		return nil, err
	}

	a.own, a.closeObservers = pn.describe(ctx, a.port, a.listener != nil, !s.peer.Direct)
	if err := a.exchange(s); err != nil {
		a.close()
		return nil, err
	}
	return a, nil
}

// listen opens the socket on which the peer may connect during hole punching. Zero means any port.
func (p *punch) listen(port uint16) error {
	l, err := p.network.Listen(port)
	if err != nil {
		return err
	}
	at, ok := l.Addr().(*net.TCPAddr)
	if !ok {
		l.Close()
		return fmt.Errorf("the listener's address %v is not a TCP address", l.Addr())
	}
	p.listener = l
	p.port = uint16(at.Port)
	return nil
}

// exchange sends this node's addresses and secret, and reads the peer's.
func (p *punch) exchange(s io.ReadWriter) error {
	own := &wire.Reach{
		Secret:   p.ownSecret,
		Port:     p.port,
		Listens:  p.own.Listens,
		Local:    p.own.Local,
		Observed: p.own.Observed,
		Loopback: p.loopbackTag(p.self, p.ownSecret),
	}

	if err := wire.WriteFrame(s, own); err != nil {
		return err
	}

	r, err := wire.ReadAs[*wire.Reach](s, maxAccepted)
	if err != nil {
		return err
	}
	if r.Error != "" {
		return fmt.Errorf("%w: %s", ErrRefused, r.Error)
	}

	p.other = endOf(r)
	p.peerSecret = r.Secret
	p.useLoopback(own.Loopback, r.Loopback)
	return nil
}

func (p *punch) close() {
	p.closeObservers()
	if p.listener != nil {
		p.listener.Close()
	}
}

// A punchedConn is a connection made by NAT hole punching, whose other end has presented the agreed
// secret.
type punchedConn struct {
	conn   net.Conn
	method routing.Method
}

func (c punchedConn) path() wire.Path {
	switch c.method {
	case routing.Reverse:
		return wire.PathReverse
	case routing.Simultaneous:
		return wire.PathSimultaneous
	}
	return wire.PathDirect
}

// run dials the peer as listed in calls, and accepts the peer's connections for NAT hole punching. An
// incoming connection must name the method in the parameter accepted, or a simultaneous open. It yields
// the established connections until ctx ends, and closes those that it does not yield.
func (p *punch) run(ctx context.Context, calls []routing.Call, accepted routing.Method) iter.Seq[punchedConn] {
	return func(yield func(punchedConn) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var busy sync.WaitGroup
		all := make(chan punchedConn)
		defer func() {
			cancel()
			p.close()
			busy.Wait()
		}()

		deliver := func(conn net.Conn, by routing.Method) {
			select {
			case all <- punchedConn{conn, by}:
			case <-ctx.Done():
				conn.Close()
			}
		}

		p.schedule.setDialling(p.peer, true)
		for _, c := range calls {
			busy.Go(func() {
				if conn := p.call(ctx, c); conn != nil {
					deliver(conn, c.By)
				}
			})
		}
		if p.listener != nil {
			stop := context.AfterFunc(ctx, func() { p.listener.Close() })
			defer stop()
			busy.Go(func() { p.acceptLoop(ctx, accepted, deliver) })
		}

		for {
			select {
			case f := <-all:
				if !yield(f) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// call makes one dial attempt of a hole punch: it waits for the attempt's start time, dials, and exchanges
// the secrets. It returns nil on failure.
func (p *punch) call(ctx context.Context, c routing.Call) net.Conn {
	if !backoff.Sleep(ctx, c.After) {
		return nil
	}

	var port uint16
	if c.Bound {
		port = p.port
	}

	for {
		conn, err := p.network.Dial(ctx, port, c.To)
		if err == nil {
			p.schedule.setDialling(p.peer, false)
			if err = p.exchangeSecrets(ctx, conn, c.By); err == nil {
				return conn
			}
			conn.Close()
		}
		// A NAT may refuse the dial until the peer has opened its filter.
		again := errno.Is(err, syscall.ECONNREFUSED, syscall.ECONNRESET)
		if !c.Bound || !again || !backoff.Sleep(ctx, p.redialDelay()) {
			return nil
		}
	}
}

// acceptLoop accepts the peer's connections, and passes those that present the secret to deliver.
func (p *punch) acceptLoop(ctx context.Context, by routing.Method, deliver func(net.Conn, routing.Method)) {
	var busy sync.WaitGroup
	defer busy.Wait()
	callers := newConnPool(maxCallers, maxCallers*time.Second/evictionRate)
	for {
		conn, err := p.listener.Accept()
		if err != nil {
			if ctx.Err() == nil && isTemporary(err) && backoff.Sleep(ctx, 50*time.Millisecond) {
				continue
			}
			return
		}

		p.schedule.setDialling(p.peer, false)
		_, leave, err := callers.enter(ctx, p.tasks.ctx, conn)
		if err != nil {
			conn.Close()
			continue
		}

		busy.Go(func() {
			defer leave()
			stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
			_ = conn.SetDeadline(time.Now().Add(secretTimeout))
			method, err := p.readSecret(conn)
			leave()

			if err == nil && method != by && method != routing.Simultaneous {
				err = fmt.Errorf("%w: the peer connected with unexpected method %d", ErrRefused, method)
			}
			if err == nil {
				_, err = conn.Write(append(p.ownSecret[:len(p.ownSecret):len(p.ownSecret)], byte(method)))
			}
			if !stop() || err != nil {
				conn.Close()
				return
			}

			_ = conn.SetDeadline(time.Time{})
			deliver(conn, method)
		})
	}
}

// exchangeSecrets exchanges the secrets on a connection that this end has dialled.
func (p *punch) exchangeSecrets(ctx context.Context, conn net.Conn, by routing.Method) error {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
	_, err := conn.Write(append(p.ownSecret[:len(p.ownSecret):len(p.ownSecret)], byte(by)))
	if err == nil {
		_, err = p.readSecret(conn)
	}
	if !stop() && err == nil {
		err = ctx.Err()
	}
	_ = conn.SetDeadline(time.Time{})
	return err
}

// readSecret checks the secret that the peer sends on a new hole-punched connection, and returns the
// dialling method that the peer names.
func (p *punch) readSecret(conn net.Conn) (routing.Method, error) {
	var b [wire.ReachSecret + 1]byte
	if _, err := io.ReadFull(conn, b[:]); err != nil {
		return 0, err
	}
	if subtle.ConstantTimeCompare(b[:wire.ReachSecret], p.peerSecret) != 1 {
		return 0, fmt.Errorf("%w: the connection did not present the hole punch's secret", ErrRefused)
	}
	return routing.Method(b[wire.ReachSecret]), nil
}
