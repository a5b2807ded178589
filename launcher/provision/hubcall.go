package provision

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file makes the requests that a hub takes from a launcher only. Each ends with its context.

// maxAgentLog is how many bytes of a log are taken.
const maxAgentLog = 64 << 10

// HubClient implements [Hubs] with streams of the overlay.
type HubClient struct{ Endpoint *transport.Endpoint }

// Dial opens a connection from the host of a hub.
func (c HubClient) Dial(ctx context.Context, hub wire.NodeID, address string) (net.Conn, error) {
	s, err := c.Endpoint.OpenStream(ctx, hub, wire.StreamDial)
	if err != nil {
		return nil, err
	}
	answer, err := ask[*wire.Accepted](ctx, s, &wire.Dial{Address: address})
	if err != nil {
		s.Reset()
		return nil, err
	}
	if answer.Error != "" {
		s.Close()
		return nil, errors.New(answer.Error)
	}
	return s, nil
}

// Listen has a hub listen for pilots, and returns where.
func (c HubClient) Listen(ctx context.Context, hub wire.NodeID, want wire.Listen) (string, error) {
	s, err := c.Endpoint.OpenStream(ctx, hub, wire.StreamListen)
	if err != nil {
		return "", err
	}
	defer s.Close()
	answer, err := ask[*wire.Listening](ctx, s, &want)
	if err != nil {
		return "", err
	}
	if answer.Error != "" {
		return "", errors.New(answer.Error)
	}
	return answer.Address, nil
}

// Grow gives a hub a grow order, or asks what it has done under the last one.
func (c HubClient) Grow(ctx context.Context, hub wire.NodeID, o *wire.GrowOrder) (*wire.Grown, error) {
	s, err := c.Endpoint.OpenStream(ctx, hub, wire.StreamGrow)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return ask[*wire.Grown](ctx, s, o)
}

// Log fetches the newest part of the log of a hub or a pilot.
func (c HubClient) Log(ctx context.Context, node wire.NodeID) ([]byte, error) {
	st, err := c.Endpoint.OpenStream(ctx, node, wire.StreamLog)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	stop := context.AfterFunc(ctx, func() { st.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	data, err := io.ReadAll(io.LimitReader(st, maxAgentLog))
	if err == nil && len(data) == 0 {
		err = errors.New("it is empty")
	}
	return data, err
}

// ask sends a message on a stream and reads an answer of type M.
func ask[M wire.Message](ctx context.Context, s *transport.Stream, question wire.Message) (answer M, err error) {
	stop := context.AfterFunc(ctx, func() { s.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if err := wire.WriteFrame(s, question); err != nil {
		return answer, err
	}
	return wire.ReadAs[M](s, 0)
}
