package agent

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// retainTimeout limits the time to move one set of result files to permanent storage at their site. A hub
// may have to download the files first.
const retainTimeout = 5 * time.Minute

// retainRedial is how long RequestRetention waits for a route to the node. A broken login is restored
// within seconds.
const retainRedial = 10 * time.Second

// A RetainFunc moves a result set to a directory that outlives the node, and returns its location.
type RetainFunc func(ctx context.Context, from wire.NodeID, m *wire.Retain) (wire.Retained, error)

// RetainHandler returns the handler for streams of kind [wire.StreamRetain], which calls retain.
func (a *Agent) RetainHandler(retain RetainFunc) transport.Handler {
	return transport.Handle(func(ctx context.Context, from transport.Peer, request *wire.Retain) *wire.Retained {
		ctx, cancel := timing.WithTimeout(ctx, retainTimeout)
		defer cancel()
		answer, err := retain(ctx, from.ID, request)
		if err != nil {
			a.log.Warn("cannot retain results", "job", request.Bundle.Job.Short(), "error", err)
			return &wire.Retained{Error: wire.Text(err.Error())}
		}
		if answer.Host == "" {
			answer.Host, _ = os.Hostname()
		}
		return &answer
	})
}

// RequestRetention asks a node to store a set of result files at its site, in a directory that outlives
// the node. It returns the location of the files.
func (a *Agent) RequestRetention(ctx context.Context, node wire.NodeID, m *wire.Retain) (wire.Retained, error) {
	var none wire.Retained
	s, err := a.openRetainStream(ctx, node)
	if err != nil {
		return none, err
	}
	defer s.Close()

	answer, err := transport.Exchange[wire.Retained](ctx, s, wire.StreamRetain, m)
	if err != nil {
		return none, err
	}
	if answer.Error != "" {
		return none, fmt.Errorf("node %s cannot retain the results: %s", node.Short(), answer.Error)
	}
	return *answer, nil
}

// openRetainStream opens a stream of kind [wire.StreamRetain], retrying for up to retainRedial. The request
// itself is never repeated, because it moves files.
func (a *Agent) openRetainStream(ctx context.Context, node wire.NodeID) (*transport.Stream, error) {
	for began := time.Now(); ; {
		s, err := a.OpenStream(ctx, node, wire.StreamRetain)
		if err == nil || time.Since(began) >= retainRedial {
			return s, err
		}
		if !backoff.Sleep(ctx, time.Second/2) {
			return nil, err
		}
	}
}
