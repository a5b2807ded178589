package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
)

// dialStagger is how long a pilot waits for one hub before it also dials the next. An address that drops
// packets then does not block the others.
const dialStagger = 250 * time.Millisecond

// A dialResult is the result of dialling one hub: a connection or an error.
type dialResult struct {
	address string
	conn    net.Conn
	kind    transport.CarrierKind
	err     error
}

// dialFirst dials the addresses in order and returns the first connection that succeeds. Each dial starts when
// the previous one has failed or has taken [dialStagger]. The error contains the failure of each address.
func dialFirst(ctx context.Context, addresses []string, dial func(ctx context.Context, address string) (net.Conn, transport.CarrierKind, error)) (dialResult, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	results := make(chan dialResult)
	step := time.NewTimer(0)
	defer step.Stop()
	var errs []error

	for next, pending := 0, 0; next < len(addresses) || pending > 0; {
		turn := step.C
		if next == len(addresses) {
			turn = nil
		}
		select {
		case <-turn:
			address := addresses[next]
			next++
			pending++
			go func() {
				c := dialResult{address: address}
				c.conn, c.kind, c.err = dial(ctx, address)
				select {
				case results <- c:
				case <-ctx.Done(): // another dial won the race
					if c.err == nil {
						c.conn.Close()
					}
				}
			}()
			step.Reset(dialStagger)
		case c := <-results:
			pending--
			if c.err == nil {
				return c, nil
			}
			errs = append(errs, fmt.Errorf("%s: %w", c.address, c.err))
			step.Reset(0)
		case <-ctx.Done():
			return dialResult{}, errors.Join(append(errs, ctx.Err())...)
		}
	}
	return dialResult{}, errors.Join(errs...)
}
