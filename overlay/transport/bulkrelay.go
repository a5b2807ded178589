package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// spliceBuffer is the size of a relay's buffer for one direction of a stream that is not copied within the
// kernel.
const spliceBuffer = 64 << 10

// forward opens the next hop of a relayed stream. It uses a separate connection (a [lane]) if the stream
// arrived on one and another can be made.
func (c *carrier) forward(ctx context.Context, o *wire.Open) (pipe, error) {
	lane := len(o.Ticket) > 0
	o.Ticket = nil
	o.Call = false
	if lane {
		l, err := c.openLane(ctx, o)
		if err == nil || !errors.Is(err, errNoLane) {
			return l, err
		}
	}

	st, err := c.mux.OpenStream()
	if err != nil {
		return nil, err
	}

	st.Bulk = isBulk(o.Stream)
	if err := wire.WriteFrame(st, o); err != nil {
		st.Reset()
		return nil, err
	}
	return st, nil
}

// splice copies bytes in both directions between two pipes until both are closed. A reset of one pipe
// resets the other. Between two unmultiplexed connections the kernel does the copying, where possible.
// Bulk data is throttled to the endpoint's limits.
func (r *relay) splice(ctx context.Context, a, b pipe, bulk bool) {
	defer context.AfterFunc(ctx, func() { a.Reset(); b.Reset() })()
	var wg sync.WaitGroup
	wg.Go(func() { r.copyPipe(a, b, bulk) })
	r.copyPipe(b, a, bulk)
	wg.Wait()
	_ = a.Close()
	_ = b.Close()
}

// copyPipe copies from one pipe to another, and propagates a close or reset.
func (r *relay) copyPipe(from, to pipe, bulk bool) {
	var err error
	in, a := from.(*lane)
	out, b := to.(*lane)
	inKernel := a && b
	count := func(bytes int) { // the kernel's copies bypass the lanes' own counting
		in.meter.addReceived(bytes)
		out.meter.addSent(bytes)
	}

	switch {
	case inKernel && r.throttle == nil:
		err = copyCounted(out.Conn, in.Conn, count)
	case inKernel && bulk:
		err = r.throttle.CopyCounted(out.Conn, in.Conn, count)
	case r.throttle != nil && bulk:
		err = r.throttle.Copy(to, from)
	default:
		err = copyGrowing(r.throttle.Control(to), from)
	}

	// All data has been forwarded. Propagate a clean close, unless the end of file was really a reset.
	if err == nil && from.ClosedCleanly() && to.EndWrite() == nil {
		return
	}

	to.Reset()
	from.Reset()
}

// copyCounted is like [io.Copy], and reports the copied bytes to count. Between TCP connections it does so after
// each 4 MiB. Other connections are copied in one call, because the kernel cannot copy a limited amount to them.
func copyCounted(to, from net.Conn, count func(bytes int)) error {
	if _, tcp := to.(*net.TCPConn); !tcp {
		n, err := io.Copy(to, from)
		count(int(n))
		return err
	}

	for {
		n, err := io.CopyN(to, from, 4<<20)
		count(int(n))
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// copyGrowing copies with a small buffer at first, and switches to a large one after spliceBuffer bytes. A
// hub relays thousands of streams that carry little data.
func copyGrowing(to io.Writer, from io.Reader) error {
	n, err := io.CopyBuffer(onlyWriter{to}, io.LimitReader(from, spliceBuffer), make([]byte, 2<<10))
	if err == nil && n == spliceBuffer {
		_, err = io.CopyBuffer(to, onlyReader{from}, make([]byte, spliceBuffer))
	}
	return err
}

// onlyReader and onlyWriter hide all other methods from io.Copy.
type (
	onlyReader struct{ io.Reader }
	onlyWriter struct{ io.Writer }
)
