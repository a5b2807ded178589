package transport

import (
	"context"
	"fmt"
	"io"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Join obtains a certificate from the hub or launcher at the other end of a new connection of the given
// kind. A hub that cannot issue certificates forwards the request. Join closes the connection, and times
// out after 10 seconds. A refusal matches [ErrRefused]. The returned [ca.Signer], with which a hub issues
// certificates to its pilots, is nil unless req.WantSigner is set.
func Join(ctx context.Context, conn io.ReadWriteCloser, kind CarrierKind, req ca.JoinRequest) (*ca.Identity, *ca.Signer, error) {
	c := mux.Conn(conn)
	defer c.Close()

	ctx, cancel := timing.WithTimeout(ctx, ca.JoinTimeout)
	defer cancel()
	if kind == TCP {
		return ca.Join(ctx, c, req)
	}

	defer context.AfterFunc(ctx, func() { c.Close() })()
	session, err := mux.New(c, true, mux.SmallWindow)
	if err != nil {
		return nil, nil, fmt.Errorf("join: %w", err)
	}
	defer session.Close()

	st, err := session.OpenStream()
	if err != nil {
		return nil, nil, fmt.Errorf("join: %w", err)
	}
	if err := offerStream(st, &wire.Open{Stream: wire.StreamJoin, Hops: wire.MaxHops}); err != nil {
		return nil, nil, fmt.Errorf("join: %w", err)
	}
	return ca.Join(ctx, st, req)
}
