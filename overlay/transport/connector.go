package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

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

// A connector turns connections into carriers. It secures a connection, starts the goroutines that serve it,
// and opens the first link if this end has dialled.
type connector struct {
	tasks     *taskGroup
	self      *credentials
	carriers  *carrierTable
	keepalive *keepalive
	server    *streamServer
	streams   *streamMaker
	links     *linkTable
	admission *admission
}

// connect implements [Endpoint.Connect].
func (cn *connector) connect(ctx context.Context, conn io.ReadWriteCloser, kind CarrierKind, o Options) (Peer, error) {
	id, signer := cn.self.get()
	if id == nil {
		conn.Close()
		return Peer{}, ErrNotAdmitted
	}

	ctx, cancel := timing.WithTimeout(ctx, dialTimeout)
	defer cancel()

	from := mux.Conn(conn)
	if o.Path != 0 {
		from = &pathConn{Conn: from, path: o.Path, want: o.want}
	}

	c, err := cn.secureDialled(ctx, from, kind, id)
	if err != nil {
		conn.Close()
		return Peer{}, err
	}

	punched := !o.want.IsZero()
	made := dialling{punched: punched, more: o.More}
	if kind == TCP && !punched {
		made.listener = endpointOf(from)
	}
	if made.more == nil && kind == TCP {
		made.more = redial(unwrapConn(from))
	}
	c.setDialling(made)

	stop := context.AfterFunc(ctx, func() { c.close(ctx.Err()) })
	p, err := cn.introduce(ctx, c, id, signer, o)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		c.close(err)
		return Peer{}, err
	}

	if punched && o.Bulk {
		cn.tasks.spawn(func() { cn.carriers.closeWhenIdle(c) })
	}

	if o.OnClose != nil {
		cn.tasks.spawn(func() {
			<-c.gone
			o.OnClose(c.cause())
		})
	}
	return p, nil
}

// introduce performs the first steps on a new multiplexed connection: it offers to admit the peer to the
// session, if requested, and opens the stream that authenticates the peer.
func (cn *connector) introduce(ctx context.Context, c *carrier, id *ca.Identity, signer *ca.Signer, o Options) (Peer, error) {
	var refused error
	if o.Admit {
		if signer == nil {
			return Peer{}, errors.New("cannot admit the peer to the session: this node cannot issue certificates")
		}
		// A failed offer of certificates is not fatal: this node can still exchange messages with a hub
		// that could not renew its certificates.
		refused = cn.admission.offer(ctx, c, id, signer)
	}

	kind := wire.StreamLink
	if o.Bulk {
		kind = wire.StreamBulk
	}

	s, err := cn.streams.open(ctx, c, id, (&nextHop{carrier: c}).open(wire.NodeID{}, id.ID, kind))
	if err != nil {
		return Peer{}, errors.Join(refused, err)
	}

	if err := s.confirmed(); err != nil {
		s.raw.Reset()
		return Peer{}, err
	}

	if err := cn.carriers.setPeer(c, s.peer, o.Bulk); err != nil {
		s.raw.Reset()
		return Peer{}, err
	}

	s.peer = c.currentPeer()
	if o.Bulk {
		_ = s.Close()
		return s.peer, nil
	}
	return s.peer, cn.links.attach(s, true)
}

// secureDialled secures and starts multiplexing a connection that this end has dialled.
func (cn *connector) secureDialled(ctx context.Context, conn net.Conn, kind CarrierKind, id *ca.Identity) (*carrier, error) {
	if kind == Local {
		return cn.start(conn, Local, true, mux.LocalWindow, nil)
	}

	tuneTCP(unwrapConn(conn))
	start := time.Now()
	tcp := cn.newVanishConn(&replayConn{Conn: conn, r: bufio.NewReaderSize(conn, readAhead)})
	c := tls.Client(tcp, carrierConfig(id))
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, err
	}

	m, err := id.Verify(c.ConnectionState(), alpnCarrier)
	p := peerOf(m)
	if err == nil {
		err = checkPeerPath(conn, &p)
	}
	if err != nil {
		return nil, err
	}

	tcp.peer.Store(new(p.ID))
	return cn.start(c, TCP, true, mux.WindowFor(time.Since(start)), &p)
}

// secureAccepted secures and starts multiplexing a TCP connection that a listener of the given kind has
// accepted. It reads from conn, and takes the path from origin, which is the same connection as it was accepted.
// It calls authenticated once the peer has authenticated.
func (cn *connector) secureAccepted(conn, origin net.Conn, kind CarrierKind, id *ca.Identity, authenticated func()) error {
	start := time.Now()
	tcp := cn.newVanishConn(conn)
	c := tls.Server(tcp, carrierConfig(id))
	if err := c.HandshakeContext(cn.tasks.ctx); err != nil {
		return err
	}

	m, err := id.Verify(c.ConnectionState(), alpnCarrier)
	p := peerOf(m)
	if err == nil {
		err = checkListenerAccess(m, kind)
	}
	if err == nil {
		err = checkPeerPath(origin, &p)
	}
	if err != nil {
		return err
	}

	authenticated()
	_ = conn.SetDeadline(time.Time{})
	tcp.peer.Store(new(p.ID))
	_, err = cn.start(c, TCP, false, mux.WindowFor(time.Since(start)), &p)
	return err
}

func (cn *connector) newVanishConn(conn net.Conn) *vanishConn {
	return &vanishConn{Conn: conn, deadAfter: cn.keepalive.deadAfter, vanished: cn.links.noteVanished, readAt: time.Now()}
}

// start starts multiplexing a connection and accepting streams. The peer is nil if it has not been
// authenticated yet.
func (cn *connector) start(conn net.Conn, kind CarrierKind, client bool, window uint32, peer *Peer) (*carrier, error) {
	c, err := cn.carriers.add(conn, kind, client, window)
	if err != nil {
		return nil, err
	}
	cn.tasks.spawn(func() { cn.keepalive.watch(c) }) // if the group has stopped, the last step closes c

	if peer != nil {
		if err := cn.carriers.setPeer(c, *peer, false); err != nil {
			c.close(err)
			return nil, err
		}
	}

	// Start accepting only after setPeer, or the first streams would count as unauthenticated.
	if !cn.tasks.spawn(func() { cn.server.acceptLoop(c) }) {
		c.close(ErrClosed)
		return nil, ErrClosed
	}
	return c, nil
}

// alpnCarrier is the TLS protocol name (ALPN) of a multiplexed connection. A stream's ALPN name includes
// its kind, so that a hub cannot substitute one kind for another.
const alpnCarrier = "zorilla/1"

func alpnStream(k wire.StreamKind) string { return fmt.Sprintf("zorilla-stream-%d/1", k) }

func carrierConfig(id *ca.Identity) *tls.Config {
	config := id.TLSConfig(alpnCarrier)
	config.DynamicRecordSizingDisabled = true
	return config
}
