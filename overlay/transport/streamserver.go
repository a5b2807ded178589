package transport

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Reasons why an incoming stream is refused.
var (
	errFirstFrame      = errors.New("cannot read the first frame of a stream")
	errUnauthenticated = errors.New("the connection is not authenticated")
	errNoHandler       = errors.New("the node does not serve streams of kind")
)

// A streamServer dispatches the streams that peers open: to a handler, to the relay, or to the part of the
// endpoint that serves their kind. It is safe for concurrent use.
type streamServer struct {
	handlers   map[wire.StreamKind]Handler // see Config.Handlers
	serveReach Handler                     // answers a hole punch
	noRelay    bool                        // see Config.NoRelay
	quotas     *streamQuotas

	tasks     *taskGroup
	events    *eventQueue
	once      *onceLog
	self      *credentials
	carriers  *carrierTable
	streams   *streamMaker
	flows     *flowTable
	links     *linkTable
	admission *admission
	relay     *relay
}

// acceptLoop serves the streams that the peer of c opens.
func (ss *streamServer) acceptLoop(c *carrier) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		select {
		case c.setups <- struct{}{}:
		case <-c.mux.Session.CloseChan():
			return
		}
		st, err := c.mux.AcceptStream()
		if err != nil {
			c.close(err)
			return
		}
		wg.Go(func() {
			if err := ss.serve(c, st); err != nil {
				ss.once.warn("stream refused", c.conn, err)
			}
		})
	}
}

// serve handles one stream that the other end has opened.
func (ss *streamServer) serve(c *carrier, st *mux.Stream) (err error) {
	var once sync.Once
	release := func() { once.Do(func() { <-c.setups }) }
	defer release()
	_ = st.SetDeadline(time.Now().Add(openTimeout))
	o, err := wire.ReadAs[*wire.Open](st, maxOpen)
	if err != nil {
		st.Reset()
		if c.mux.Session.IsClosed() {
			return nil
		}
		return fmt.Errorf("%w: %w", errFirstFrame, err)
	}

	st.Bulk = isBulk(o.Stream)
	id, signer := ss.self.get()
	if id == nil && o.Stream != wire.StreamAdmit {
		id, signer = ss.admission.await()
	}

	local := o.Dst.IsZero() || (id != nil && o.Dst == id.ID)

	switch {
	case ss.noRelay && (!local || o.Stream == wire.StreamJoin):
		refuse(st, errNoRelay)
		return nil
	case local && o.Stream == wire.StreamJoin:
		return ss.admission.serveJoin(c, st, o, signer)
	case local && o.Stream == wire.StreamAdmit:
		return ss.admission.serveOffer(st)
	case id == nil:
		refuse(st, ErrNotAdmitted)
		return nil
	case local && (o.Stream == wire.StreamLink || o.Stream == wire.StreamBulk):
		return ss.serveLink(c, st, o, id)
	}

	// All other kinds of stream need an authenticated connection. Wait for that, because the control
	// stream that authenticates the peer may still be in its handshake.
	timer := time.NewTimer(openTimeout)
	defer timer.Stop()
	select {
	case <-c.authenticated:
	case <-timer.C:
		refuse(st, errUnauthenticated)
		return fmt.Errorf("%w: %w", ErrRefused, errUnauthenticated)
	case <-c.mux.Session.CloseChan():
		st.Reset()
		return nil
	}

	releaseQuota, full := ss.quotas.take(c.currentPeer(), o)
	if full != nil {
		ss.events.reportLimit(*full)
		tooMany := fmt.Errorf("too many open streams (limit %d)", full.Max)
		refuse(st, tooMany)
		return fmt.Errorf("%w: %w", ErrRefused, tooMany)
	}
	defer releaseQuota()

	var p pipe = st
	if len(o.Ticket) > 0 {
		l, err := c.acceptLane(ss.tasks.ctx, st, o)
		if err != nil {
			refuse(st, err)
			return nil
		}
		_ = st.Close()
		p = l
	}

	switch {
	case !local:
		release()
		if err := ss.relay.forward(ss.tasks.ctx, c, p, o); err != nil {
			refuse(p, err)
		}
		return nil // an unreachable destination is routine and is not logged
	case o.Stream == wire.StreamLane:
		if err := ss.serveLane(c, p, o, id, release); err != nil {
			p.Reset()
			return fmt.Errorf("accept an additional data connection for a stream: %w", err)
		}
		return nil
	}

	return ss.serveStream(c, p, o, id, release)
}

// serveStream runs the handler of a stream to this node.
func (ss *streamServer) serveStream(c *carrier, p pipe, o *wire.Open, id *ca.Identity, release func()) error {
	handler := ss.handlers[o.Stream]
	if handler == nil && o.Stream == wire.StreamReach {
		handler = ss.serveReach
	}

	if handler == nil {
		refuse(p, fmt.Errorf("%w %d", errNoHandler, o.Stream))
		return nil
	}

	s, err := ss.streams.acceptOn(c, p, o, id)
	if err != nil {
		p.Reset()
		return err
	}

	release()
	if s.peer.mayOpen(o.Stream) {
		handler(ss.tasks.ctx, s)
	} else {
		ss.once.warn("stream refused", s, fmt.Errorf("a %v may not open streams of kind %d", s.peer.Role, o.Stream))
		s.Reset()
	}

	_ = s.Close()
	<-s.gone
	return nil
}

// serveLink accepts a stream for control messages (a link), or the stream that reserves the connection c
// for bulk data. A link without a destination comes from the peer of c, and authenticates that peer.
func (ss *streamServer) serveLink(c *carrier, st *mux.Stream, o *wire.Open, id *ca.Identity) error {
	s, err := ss.streams.acceptOn(c, st, o, id)
	if err != nil {
		st.Reset()
		return err
	}

	if o.Dst.IsZero() || o.Stream == wire.StreamBulk {
		if err := ss.carriers.setPeer(c, s.peer, o.Stream == wire.StreamBulk); err != nil {
			refuse(s, err)
			return err
		}
		s.peer = c.currentPeer()
	}

	if o.Stream == wire.StreamBulk {
		defer s.Close()
		return accept(s.conn)
	}

	done := ss.links.expect(s.peer.ID)
	if err = accept(s.conn); err == nil {
		err = s.confirmed()
	}
	if err != nil {
		st.Reset()
		err = fmt.Errorf("accept a link: %w", err)
	} else {
		err = ss.links.attach(s, false)
	}

	done(err)
	return err
}

// serveLane attaches an incoming data connection to the bulk stream that it names, and waits for that
// stream to end.
func (ss *streamServer) serveLane(c *carrier, p pipe, o *wire.Open, id *ca.Identity, release func()) error {
	ch, err := ss.streams.acceptPipe(c, p, o, id)
	if err != nil {
		return err
	}

	conn := newFlowConn(ch)
	hello, err := wire.ReadAs[*wire.AttachLane](conn.r, maxAccepted)
	if err != nil {
		return fmt.Errorf("read the first frame of an additional data connection: %w", err)
	}

	f := ss.flows.find(flowKey{ch.peer.ID, flowName(hello.Flow)})
	if f == nil {
		_ = wire.WriteFrame(conn, &wire.Accepted{Error: "the stream that the data connection belongs to does not exist"})
		_ = p.Close()
		return nil // not an error, because the stream may just have ended
	}
	if err := accept(conn); err != nil {
		return err
	}

	_ = p.SetDeadline(time.Time{})
	if err := f.attach(conn); err != nil {
		return err
	}

	release()
	<-f.ctx.Done()
	return nil
}
