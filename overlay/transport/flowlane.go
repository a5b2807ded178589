package transport

import (
	"context"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// startLane opens the lane of the flow in the background, unless it exists or is being opened.
func (f *flow) startLane() {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.opening || f.lane != nil {
		return
	}

	f.opening = f.table.tasks.spawn(func() {
		err := f.openLane()
		f.mu.Lock()
		f.opening = false
		f.mu.Unlock()
		if err != nil && f.ctx.Err() == nil {
			f.table.log.Debug("cannot open an additional connection for a stream", "node", f.peer.Short(), "err", err)
		}
	})
}

// openLane opens a lane to the other end of the flow, and attaches it.
func (f *flow) openLane() error {
	ctx, cancel := timing.WithTimeout(f.ctx, dialTimeout)
	defer cancel()

	w, ok := f.table.router.find(f.peer, wire.StreamLane)
	if !ok {
		return ErrNoRoute
	}

	o := w.open(f.peer, f.self.ID, wire.StreamLane)
	l, err := w.carrier.openLane(ctx, o)
	if err != nil {
		return err
	}

	stop := context.AfterFunc(ctx, l.Reset)
	c, err := f.introduce(ctx, w.carrier, l, o)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err == nil {
		err = f.attach(c)
	}
	if err != nil {
		l.Reset()
	}
	return err
}

// introduce authenticates the ends of a new data connection, and sends the peer the ID of the stream that
// the connection belongs to.
func (f *flow) introduce(ctx context.Context, by *carrier, l *lane, o *wire.Open) (*flowConn, error) {
	if err := readAccepted(l); err != nil {
		return nil, err
	}

	c, err := by.authenticate(ctx, l, o, f.self, true)
	if err != nil {
		return nil, err
	}
	if c.peer.ID != f.peer {
		return nil, fmt.Errorf("%w: node %s answered instead of node %s", ca.ErrUntrusted, c.peer.ID.Short(), f.peer.Short())
	}

	conn := newFlowConn(c)
	if err := wire.WriteFrame(conn, &wire.AttachLane{Flow: f.name[:]}); err != nil {
		return nil, err
	}
	if err := readAccepted(conn.r); err != nil {
		return nil, err
	}
	return conn, nil
}
