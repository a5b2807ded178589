package transport_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A slowConn forwards its writes at a limited rate and after a delay. It has a long queue, like a path
// with bufferbloat.
type slowConn struct {
	net.Conn
	rate  float64 // bytes per second
	delay time.Duration
	queue chan []byte

	once sync.Once
	done chan struct{}
}

const slowQueue = 4 << 20 // bytes, in pieces of 16 KiB

func newSlowConn(c net.Conn, rate float64, delay time.Duration) *slowConn {
	s := &slowConn{Conn: c, rate: rate, delay: delay, queue: make(chan []byte, slowQueue>>14), done: make(chan struct{})}
	go s.run()
	return s
}

func (s *slowConn) run() {
	type parcel struct {
		at time.Time
		b  []byte
	}
	late := make(chan parcel, 1024)
	defer close(late)
	go func() {
		for p := range late {
			if !s.until(p.at) {
				continue
			}
			_, _ = s.Conn.Write(p.b)
		}
	}()
	free := time.Now()
	for {
		select {
		case b := <-s.queue:
			free = free.Add(time.Duration(float64(len(b)) / s.rate * 1e9))
			if now := time.Now(); free.Before(now.Add(-10 * time.Millisecond)) {
				free = now
			}
			s.until(free)
			select {
			case late <- parcel{free.Add(s.delay), b}:
			case <-s.done:
				return
			}
		case <-s.done:
			return
		}
	}
}

func (s *slowConn) until(at time.Time) bool {
	timer := time.NewTimer(time.Until(at))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-s.done:
		return false
	}
}

func (s *slowConn) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(p, 16<<10) {
		select {
		case s.queue <- slices.Clone(piece):
		case <-s.done:
			return 0, net.ErrClosed
		}
	}
	return len(p), nil
}

func (s *slowConn) Close() error {
	s.once.Do(func() { close(s.done) })
	return s.Conn.Close()
}

// dialInMemory returns an in-memory connection to an endpoint, which lets the fake clock of a bubble
// advance. Rates are measured on that clock. On the real clock, waiting for a processor looks like a full
// queue and reduces the credit.
func dialInMemory(t *testing.T, to *testNode, kind transport.CarrierKind) net.Conn {
	inet := memnet.New(time.Microsecond)
	at := netip.MustParseAddrPort("198.51.100.1:4000")
	l, err := inet.Host(at.Addr(), memnet.Rules{}).Listen(at.Port())
	if err != nil {
		t.Fatal(err)
	}
	go to.Serve(t.Context(), l, kind)
	conn, err := inet.Host(at.Addr().Next(), memnet.Rules{}).Dial(t.Context(), 0, at)
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// Control messages remain fast while bulk streams on the same carrier fill a path of 1 MB/s that has a
// queue of 4 MiB.
func TestControlLatencyDuringBulk(t *testing.T) { bubble(t, controlLatencyDuringBulk) }

func controlLatencyDuringBulk(t *testing.T) {
	const rate = 1e6
	var got sync.WaitGroup
	var mu sync.Mutex
	var arrived int64
	x, y := pair(t, transport.Config{}, transport.Config{
		Handlers: handle(wire.StreamOutput, func(_ context.Context, s *transport.Stream) {
			buf := make([]byte, 32<<10)
			for {
				n, err := s.Read(buf)
				mu.Lock()
				arrived += int64(n)
				mu.Unlock()
				if err != nil {
					return
				}
			}
		}),
	})
	connect(t, x, newSlowConn(dialInMemory(t, y, transport.Local), rate, 20*time.Millisecond), transport.Local, transport.Options{})
	const streams = 4
	ctx, cancel := context.WithCancel(t.Context())
	for range streams {
		s := open(t, x, y.ID(), wire.StreamOutput)
		context.AfterFunc(ctx, s.Reset)
		got.Go(func() { _, _ = io.Copy(s, zeros{}) })
	}
	mu.Lock()
	before := arrived
	mu.Unlock()
	begin := time.Now()
	var worst time.Duration
	var at []time.Duration
	for i := range int64(20) {
		start := time.Now()
		report(t, x.Send(y.ID(), message(i)))
		y.waitMessage(x.ID(), i)
		report(t, y.Send(x.ID(), message(i)))
		x.waitMessage(y.ID(), i)
		d := time.Since(start)
		at = append(at, d.Round(time.Millisecond))
		if i >= 3 { // the pacer has adapted to the path by then
			worst = max(worst, d)
		}
	}
	mu.Lock()
	n := arrived - before
	mu.Unlock()
	used := float64(n) / time.Since(begin).Seconds() / rate
	cancel()
	got.Wait()
	t.Logf("control round trips during bulk transfer: %v; bulk used %.0f %% of the path", at, 100*used)
	if worst > 500*time.Millisecond {
		t.Errorf("a control round trip took %v during bulk transfer, want less than 500ms", worst)
	}
	if used < 0.8 {
		t.Errorf("bulk used only %.0f %% of the path", 100*used)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

// Bulk streams use the bulk carrier, not the control carrier.
func TestBulkCarrier(t *testing.T) {
	t.Parallel()
	for _, kind := range []transport.CarrierKind{transport.TCP, transport.Local} {
		x, y := pair(t, transport.Config{Handlers: handle(wire.StreamFetch, echo)}, transport.Config{Handlers: handle(wire.StreamFetch, echo)})
		dial := listen(t, y, kind)
		control := &countConn{Conn: dial()}
		bulk := &countConn{Conn: dial()}
		connect(t, x, control, kind, transport.Options{})
		connect(t, x, bulk, kind, transport.Options{Bulk: true})
		y.waitUp(x.ID())
		for _, n := range []*testNode{x, y} {
			to := y.ID()
			if n == y {
				to = x.ID()
			}
			before := control.count()
			s := open(t, n, to, wire.StreamFetch)
			data := make([]byte, 1<<20)
			done := make(chan error, 1)
			go func() { _, err := s.Write(data); s.CloseWrite(); done <- err }()
			if got, err := io.ReadAll(s); err != nil || len(got) != len(data) {
				t.Errorf("got %d bytes, %v", len(got), err)
			}
			report(t, <-done)
			s.Close()
			if n := control.count() - before; n > 64<<10 {
				t.Errorf("%d bytes of bulk went over the control carrier", n)
			}
		}
		if bulk.count() < 4<<20 {
			t.Errorf("only %d bytes went over the bulk carrier", bulk.count())
		}
	}
}

type countConn struct {
	net.Conn
	mu sync.Mutex
	n  int
}

func (c *countConn) add(n int) {
	c.mu.Lock()
	c.n += n
	c.mu.Unlock()
}

func (c *countConn) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n
}

func (c *countConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.add(n)
	return n, err
}

func (c *countConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.add(n)
	return n, err
}

// The window and the credit grow enough to fill a TCP carrier of 100 ms and 20 MB/s. The result depends on
// goroutine scheduling, so the test uses the median of seven tries. It stops when four tries agree.
func TestLongPath(t *testing.T) {
	t.Run("all processors", testLongPath)
	t.Run("one processor", func(t *testing.T) {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
		testLongPath(t)
	})
}

func testLongPath(t *testing.T) {
	if !ownProcess(t) {
		return
	}

	const majority = 4
	var good, bad int
	for good < majority && bad < majority {
		bubble(t, func(t *testing.T) {
			used := longPath(t)
			t.Logf("used %.0f %% of the path", 100*used)
			if used >= 0.8 {
				good++
			} else {
				bad++
			}
		})
	}
	if bad == majority {
		t.Errorf("%d of %d tries used under 80 %% of a path of 100 ms", bad, good+bad)
	}
}

// longPath returns the fraction of the path's capacity that one stream uses.
func longPath(t *testing.T) float64 {
	const rate, total = 20e6, 80 << 20
	done := make(chan struct{})
	x, y := pair(t, transport.Config{}, transport.Config{
		Handlers: handle(wire.StreamOutput, func(_ context.Context, s *transport.Stream) {
			_, _ = io.Copy(io.Discard, s)
			close(done)
		}),
	})
	// The whole round-trip delay is applied to one direction, which makes no difference to the two ends.
	connect(t, x, newSlowConn(dialInMemory(t, y, transport.TCP), rate, 100*time.Millisecond), transport.TCP, transport.Options{})
	s := open(t, x, y.ID(), wire.StreamOutput)
	begin := time.Now()
	_, err := io.CopyN(s, zeros{}, total)
	report(t, err)
	report(t, s.CloseWrite())
	<-done
	return total / time.Since(begin).Seconds() / rate
}

// The handshake of a stream does not wait for the peer to accept the stream.
func TestStreamOpensInOneRoundTrip(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const rtt = 100 * time.Millisecond
		x, y := pair(t, transport.Config{}, transport.Config{Handlers: handle(wire.StreamInputs, echo)})
		connect(t, x, newSlowConn(dialInMemory(t, y, transport.Local), 1e8, rtt), transport.Local, transport.Options{})

		began := time.Now()
		defer open(t, x, y.ID(), wire.StreamInputs).Close()
		if took := time.Since(began); took > rtt*3/2 {
			t.Errorf("opening a stream took %v, with a round-trip time of %v", took, rtt)
		}
	})
}
