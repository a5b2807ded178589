package provision

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// HubClient implements [Hubs] by sending requests over streams of the overlay network.
type HubClient struct{ Endpoint transport.Opener }

// Dial opens a TCP connection from the host of a hub.
func (c HubClient) Dial(ctx context.Context, hub wire.NodeID, address string) (net.Conn, error) {
	s, err := c.Endpoint.OpenStream(ctx, hub, wire.StreamDial)
	if err != nil {
		return nil, err
	}

	reply, err := transport.Exchange[wire.Accepted](ctx, s, wire.StreamDial, &wire.Dial{Address: address})
	if err != nil {
		return nil, err
	}
	if reply.Error != "" {
		s.Close()
		return nil, errors.New(reply.Error)
	}
	return s, nil
}

// errNoReply reports that a hub has neither granted nor refused a request.
var errNoReply = errors.New("no reply from the hub")

// Listen asks a hub to listen for pilots, and returns the address.
func (c HubClient) Listen(ctx context.Context, hub wire.NodeID, want wire.Listen) (string, error) {
	reply, err := transport.Call[wire.Listening](ctx, c.Endpoint, hub, wire.StreamListen, &want)
	if err != nil {
		return "", fmt.Errorf("%w: %w", errNoReply, err)
	}
	if reply.Error != "" {
		return "", errors.New(reply.Error)
	}
	return reply.Address, nil
}

// Grow sends a hub the instructions for submitting and cancelling pilots while the launcher is
// disconnected. It returns the hub's report on its latest instructions.
func (c HubClient) Grow(ctx context.Context, hub wire.NodeID, order *wire.GrowOrder) (*wire.Grown, error) {
	return transport.Call[wire.Grown](ctx, c.Endpoint, hub, wire.StreamGrow, order)
}

// Log returns the end of the log of a hub or a pilot.
func (c HubClient) Log(ctx context.Context, node wire.NodeID) ([]byte, error) {
	log, err := transport.Call[[]byte](ctx, c.Endpoint, node, wire.StreamLog, struct{}{})
	if err != nil {
		return nil, err
	}
	if len(*log) == 0 {
		return nil, errors.New("the log is empty")
	}
	return *log, nil
}
