package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// admission lets nodes join the session. It issues certificates, forwards the requests that this node cannot
// serve, and obtains this node's own certificates. It is safe for concurrent use.
//
// A new hub cannot dial the launcher to request its certificate. The launcher therefore dials the hub, and
// opens a stream on which the hub sends that request. That stream is called an offer.
type admission struct {
	tasks  *taskGroup
	events *eventQueue
	log    *slog.Logger
	self   *credentials
	router *router
	join   *ca.JoinRequest // see Config.Join

	admitting chan struct{} // holds a token while this node accepts an offer; its capacity is 1
	forwarded chan struct{} // holds a token for each request that is being forwarded
}

// offer offers the peer of c a certificate for the session, and issues it if the peer needs one.
func (a *admission) offer(ctx context.Context, c *carrier, id *ca.Identity, signer *ca.Signer) error {
	st, err := c.mux.OpenStream()
	if err != nil {
		return fmt.Errorf("offer the peer a certificate: %w", err)
	}
	defer context.AfterFunc(ctx, st.Reset)()
	switch err := offerStream(st, &wire.Open{Src: id.ID, Stream: wire.StreamAdmit}); {
	case errors.Is(err, ErrRefused):
		st.Reset()
		return nil // the peer already has a certificate, which is verified when the control link is opened
	case err != nil:
		st.Reset()
		return err
	}

	return a.admit(ctx, signer, st)
}

// admit answers one request to join the session on conn. The caller logs the error.
func (a *admission) admit(ctx context.Context, signer *ca.Signer, conn net.Conn) error {
	m, err := signer.ServeJoin(ctx, conn)
	if err != nil {
		return err
	}
	a.log.Info("node admitted", "node", m.ID, "role", m.Role, "site", m.Site)
	return nil
}

// renewBefore is how long before its certificate for admitting pilots expires a hub starts to accept
// offers to renew it.
const renewBefore = ca.MaxAbsence + 12*time.Hour

// serveOffer accepts a peer's offer to admit this node to its session, or to renew this node's
// certificates.
func (a *admission) serveOffer(st *mux.Stream) error {
	select {
	case a.admitting <- struct{}{}:
		defer func() { <-a.admitting }()
	case <-a.tasks.ctx.Done():
		st.Reset()
		return nil
	}

	old, signer := a.self.get()
	renewable := old != nil && signer != nil && signer.Expires().Sub(old.Now()) <= renewBefore
	switch {
	case a.join == nil:
		refuse(st, errors.New("this node is not waiting to join a session"))
		return nil
	case old != nil && !renewable:
		refuse(st, errors.New("this node has already joined the session"))
		return nil
	}

	if err := accept(st); err != nil {
		st.Reset()
		return fmt.Errorf("accept an offer to join the session: %w", err)
	}

	_ = st.SetDeadline(time.Time{})
	request := *a.join
	request.Renew = old
	id, newer, err := ca.Join(a.tasks.ctx, st, request)
	if err != nil {
		return fmt.Errorf("accept an offer to join the session: %w", err)
	}

	if signer != nil && newer != nil {
		signer.Renew(newer)
	} else if newer != nil {
		signer = newer
	}

	if err := a.self.set(id, signer); err != nil {
		return err
	}

	a.log.Info("admitted", "node", id.ID, "role", id.Role, "site", id.Site, "session", string(id.Session))
	if old == nil {
		a.tasks.spawn(func() { a.events.emit(Joined{Identity: id, Signer: signer}) })
	}
	return nil
}

// await waits until this node has received its certificate, if it is receiving one now. It
// returns the node's identity, and its [ca.Signer] if it can issue certificates itself. The wait is needed
// because the issuing node finishes first, and may already open streams.
func (a *admission) await() (*ca.Identity, *ca.Signer) {
	select {
	case a.admitting <- struct{}{}:
		defer func() { <-a.admitting }()
	case <-a.tasks.ctx.Done():
	}
	return a.self.get()
}

// serveJoin admits the peer of a stream to the session. If this node cannot issue certificates, it
// forwards the request to a node that can.
func (a *admission) serveJoin(c *carrier, st *mux.Stream, o *wire.Open, signer *ca.Signer) error {
	id, _ := a.self.get()
	if id == nil {
		refuse(st, ErrNotAdmitted)
		return nil
	}

	_ = st.SetDeadline(time.Time{})
	if signer != nil {
		if err := accept(st); err != nil {
			st.Reset()
			return fmt.Errorf("serve a request to join the session: %w", err)
		}
		return a.admit(a.tasks.ctx, signer, st)
	}

	return a.forward(a.tasks.ctx, st, c.currentPeer().ID, o.Hops, func(err error) {
		if err != nil {
			refuse(st, err)
			return
		}
		_ = accept(st)
	})
}

// forward forwards a request to join the session towards a node that can issue certificates. It copies
// opaque bytes in both directions, within the limits of one join.
func (a *admission) forward(ctx context.Context, in net.Conn, previous wire.NodeID, hops uint8, answer func(error)) error {
	select {
	case a.forwarded <- struct{}{}:
		defer func() { <-a.forwarded }()
	default:
		err := fmt.Errorf("%w: too many concurrent requests to join the session (limit %d)", ErrRefused, ca.MaxJoins)
		answer(err)
		return err
	}

	ctx, cancel := timing.WithTimeout(ctx, ca.JoinTimeout)
	defer cancel()

	out, err := a.openToSigner(ctx, previous, hops)
	answer(err)
	if err != nil {
		return err
	}
	defer out.Close()
	defer in.Close()
	defer context.AfterFunc(ctx, func() { in.Close(); out.Reset() })()

	limited := ca.LimitJoin(in)
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = io.Copy(onlyWriter{out}, onlyReader{limited})
		_ = out.Close()
	})

	_, err = io.Copy(onlyWriter{limited}, onlyReader{out})
	in.Close()
	wg.Wait()
	return err
}

// openToSigner opens a stream for a request to join the session. The stream goes to the launcher if there is
// a direct connection to it, and over the default route otherwise.
func (a *admission) openToSigner(ctx context.Context, previous wire.NodeID, hops uint8) (*mux.Stream, error) {
	by, o := a.router.nextHopToSigner(previous, hops)
	if by == nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, errNoSigner)
	}

	out, err := by.mux.OpenStream()
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, out.Reset)()
	if err := offerStream(out, o); err != nil {
		out.Reset()
		return nil, err
	}
	return out, nil
}
