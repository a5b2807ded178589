package transport

import (
	"context"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"golang.org/x/sync/errgroup"
)

// requestStripes opens additional data connections (stripes) in the background until there are want of
// them.
func (f *flow) requestStripes(want int) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.opening || len(f.stripes) > want {
		return
	}

	f.opening = f.table.tasks.spawn(func() {
		err := f.grow(want)
		f.mu.Lock()
		f.opening = false
		f.mu.Unlock()
		if err != nil && f.ctx.Err() == nil {
			f.table.log.Debug("cannot open an additional connection for a stream", "node", f.peer.Short(), "err", err)
		}
	})
}

// grow concurrently opens additional data connections until there are want of them.
func (f *flow) grow(want int) error {
	f.mu.Lock()
	var numbers []uint8
	for number := uint8(1); number <= wire.MaxStripes && len(f.stripes)-1+len(numbers) < want; number++ {
		if f.stripeLocked(number) == nil {
			numbers = append(numbers, number)
		}
	}

	f.mu.Unlock()
	var all errgroup.Group
	for _, number := range numbers {
		all.Go(func() error {
			s, err := f.openStripe(number)
			if err != nil {
				return err
			}
			if err := f.join(s); err != nil {
				s.pipe.Reset()
				return err
			}
			return nil
		})
	}

	return all.Wait()
}

// openStripe opens an additional data connection to the other end of the stream.
func (f *flow) openStripe(number uint8) (*stripe, error) {
	ctx, cancel := timing.WithTimeout(f.ctx, dialTimeout)
	defer cancel()

	w, ok := f.table.router.find(f.peer, wire.StreamStripe)
	if !ok {
		return nil, ErrNoRoute
	}

	o := w.open(f.peer, f.self.ID, wire.StreamStripe)
	l, err := w.carrier.openLane(ctx, o)
	if err != nil {
		return nil, err
	}

	stop := context.AfterFunc(ctx, l.Reset)
	s, err := f.introduce(ctx, w.carrier, l, o, number)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		l.Reset()
		return nil, err
	}
	return s, nil
}

// introduce authenticates the ends of a new data connection, and sends the peer the ID of the stream that
// the connection belongs to.
func (f *flow) introduce(ctx context.Context, by *carrier, l *lane, o *wire.Open, number uint8) (*stripe, error) {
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

	s := newStripe(c, number)
	begin := time.Now()
	if err := wire.WriteFrame(s, &wire.Stripe{Flow: f.name[:], Number: number}); err != nil {
		return nil, err
	}
	if err := readAccepted(s.r); err != nil {
		return nil, err
	}

	s.rtt = time.Since(begin)
	return s, nil
}
