package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A new hub cannot dial the launcher to request its certificate. The launcher therefore dials the hub, and
// opens a stream on which the hub sends that request.

// OfferAdmission offers a hub new certificates over an existing connection, as [Options].Admit does for a
// new connection. A hub's certificate for admitting pilots is valid for one day. To keep admitting pilots,
// the hub needs an offer well before the second half of that day ends. It is not an error if the hub does
// not need one yet. OfferAdmission times out after 10 seconds.
func (e *Endpoint) OfferAdmission(ctx context.Context, hub wire.NodeID) error {
	id, signer := e.self()
	if id == nil || signer == nil {
		return errors.New("offer new certificates to a hub: this node cannot issue certificates")
	}
	e.mu.Lock()
	var c *carrier
	if n := e.nodes[hub]; n != nil {
		c = n.carrier(false)
	}
	e.mu.Unlock()
	if c == nil {
		return fmt.Errorf("offer new certificates to hub %s: %w", hub.Short(), ErrNoRoute)
	}
	ctx, cancel := context.WithTimeout(ctx, ca.JoinTimeout)
	defer cancel()
	return c.offerAdmission(ctx, id, signer)
}

// offerAdmission offers the peer a certificate for the session, and issues it if the peer needs one.
func (c *carrier) offerAdmission(ctx context.Context, id *ca.Identity, signer *ca.Signer) error {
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
	return c.e.admit(ctx, signer, st)
}

// admit answers one request to join the session on conn. The caller logs the error.
func (e *Endpoint) admit(ctx context.Context, signer *ca.Signer, conn net.Conn) error {
	m, err := signer.ServeJoin(ctx, conn)
	if err != nil {
		return err
	}
	e.log.Info("node admitted", "node", m.ID, "role", m.Role, "site", m.Site)
	return nil
}

// renewBefore is how long before its certificate for admitting pilots expires a hub starts to accept
// offers to renew it.
const renewBefore = ca.HubValidity / 2

// serveAdmission accepts a peer's offer to admit this node to its session, or to renew this node's
// certificates.
func (c *carrier) serveAdmission(st *mux.Stream) error {
	e := c.e
	select {
	case e.admitting <- struct{}{}:
		defer func() { <-e.admitting }()
	case <-e.ctx.Done():
		st.Reset()
		return nil
	}
	old, signer := e.self()
	switch {
	case e.config.Join == nil:
		refuse(st, errors.New("this node is not waiting to join a session"))
		return nil
	case old != nil && (signer == nil || signer.Expires().Sub(old.Now()) > renewBefore):
		refuse(st, errors.New("this node has already joined the session"))
		return nil
	}
	if err := accept(st); err != nil {
		st.Reset()
		return fmt.Errorf("accept an offer to join the session: %w", err)
	}
	_ = st.SetDeadline(time.Time{})
	request := *e.config.Join
	request.Renew = old
	id, newer, err := ca.Join(e.ctx, st, request)
	if err != nil {
		return fmt.Errorf("accept an offer to join the session: %w", err)
	}
	if signer != nil && newer != nil {
		signer.Renew(newer)
	} else if newer != nil {
		signer = newer
	}
	if err := e.Admit(id, signer); err != nil {
		return err
	}
	e.log.Info("admitted", "node", id.ID, "role", id.Role, "site", id.Site, "session", string(id.Session))
	if old == nil {
		e.spawn(func() { e.emit(Joined{Identity: id, Signer: signer}) })
	}
	return nil
}

// afterAdmission waits until this node has received its certificate, if it is receiving one now. It
// returns the node's identity, and its [ca.Signer] if it can issue certificates itself. The wait is needed
// because the issuing node finishes first, and may already open streams.
func (e *Endpoint) afterAdmission() (*ca.Identity, *ca.Signer) {
	select {
	case e.admitting <- struct{}{}:
		defer func() { <-e.admitting }()
	case <-e.ctx.Done():
	}
	return e.self()
}

// serveJoin admits the peer of a stream to the session. If this node cannot issue certificates, it
// forwards the request to a node that can.
func (c *carrier) serveJoin(st *mux.Stream, o *wire.Open, signer *ca.Signer) error {
	id, _ := c.e.self()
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
		return c.e.admit(c.e.ctx, signer, st)
	}
	return c.e.pipeJoin(c.e.ctx, st, c.currentPeer().ID, o.Hops, func(err error) {
		if err != nil {
			refuse(st, err)
			return
		}
		_ = accept(st)
	})
}
