package transport

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	mrand "math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A memPipe is one end of an in-memory pipe that stands in for a lane.
type memPipe struct {
	net.Conn
	slow func() // if not nil, called before each write
}

func (p *memPipe) EndWrite() error     { return p.Close() }
func (p *memPipe) Reset()              { p.Close() }
func (p *memPipe) ClosedCleanly() bool { return true }

func (p *memPipe) Write(b []byte) (int, error) {
	if p.slow != nil {
		p.slow()
	}
	return p.Conn.Write(b)
}

// flowEnds holds both ends of a flow. The test adds the stripes.
type flowEnds struct {
	a, b   *flow
	stripe []*memPipe // the stripes of end a
}

func newFlowEnds(t *testing.T) *flowEnds {
	t.Helper()
	var f flowEnds
	open := &wire.Open{Flow: bytes.Repeat([]byte{7}, wire.FlowSize)}
	x, y := net.Pipe()
	for i, end := range []net.Conn{x, y} {
		e, err := New(Config{})
		if err != nil {
			t.Fatal(err)
		}
		made, err := e.streams.flows.start(channel{pipe: &memPipe{Conn: end}}, open, nil, i == 0)
		if err != nil {
			t.Fatal(err)
		}
		made.nextStripeAt = 1 << 60
		t.Cleanup(func() {
			made.Reset()
			e.Close()
			if n := e.streams.flows.held.Load(); n != 0 {
				t.Errorf("%d bytes are still buffered after the flow has ended", n)
			}
		})
		if i == 0 {
			f.a = made
		} else {
			f.b = made
		}
	}
	return &f
}

// add adds a stripe to both ends of the flow.
func (f *flowEnds) add(t *testing.T) *memPipe {
	t.Helper()
	x, y := net.Pipe()
	p := &memPipe{Conn: x}
	f.stripe = append(f.stripe, p)
	number := uint8(len(f.stripe))
	for _, err := range []error{
		f.b.join(newStripe(channel{pipe: &memPipe{Conn: y}}, number)),
		f.a.join(newStripe(channel{pipe: p}, number)),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return p
}

// Data arrives intact in both directions while stripes of different speeds are added one by one.
func TestFlowOverStripes(t *testing.T) {
	t.Parallel()
	const size = 8 << 20
	f := newFlowEnds(t)
	data := make([]byte, size)
	rand.Read(data)
	var wg sync.WaitGroup
	send := func(to *flow) {
		for i := 0; i < size; {
			n, err := to.Write(data[i:min(i+mrand.IntN(200<<10), size)])
			if err != nil {
				t.Errorf("write at %d: %v", i, err)
				return
			}
			i += n
			if to == f.a && i > len(f.stripe)<<20 && len(f.stripe) < 5 {
				p := f.add(t)
				if len(f.stripe)%2 == 0 {
					var n atomic.Int64
					p.slow = func() {
						if n.Add(1)%8 == 0 {
							<-time.After(time.Millisecond) // a slower path
						}
					}
				}
			}
		}
		if err := to.CloseWrite(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
	for _, end := range []*flow{f.a, f.b} {
		wg.Go(func() { send(end) })
		wg.Go(func() {
			if got, err := io.ReadAll(end); err != nil || !bytes.Equal(got, data) {
				t.Errorf("ReadAll returned %d bytes, %v; want the data that was sent", len(got), err)
			}
		})
	}
	wg.Wait()
	if f.a.spread == nil || f.b.gather == nil || f.a.spread.stripes != 5 {
		t.Error("the flow was not spread over five stripes")
	}
}

// spreadPair returns a flow with k unused stripes.
func spreadPair(t *testing.T, k int) *flowEnds {
	t.Helper()
	f := newFlowEnds(t)
	for range k {
		f.add(t)
	}
	return f
}

// If one of three stripes breaks, both ends of the flow get an error. The reader does not see a clean end
// of file.
func TestBrokenStripeFailsFlow(t *testing.T) {
	t.Parallel()
	f := spreadPair(t, 3)
	wrote := make(chan error, 1)
	go func() {
		for {
			if _, err := f.a.Write(make([]byte, 1<<20)); err != nil {
				wrote <- err
				f.a.Reset() // as a Stream does after a failed Write
				return
			}
		}
	}()
	if _, err := io.CopyN(io.Discard, f.b, 5<<20); err != nil {
		t.Fatal(err)
	}
	f.stripe[1].Close()
	if n, err := io.Copy(io.Discard, f.b); err == nil {
		t.Errorf("the reader got %d more bytes and a clean end of file, want an error", n)
	}
	f.b.Reset()
	if err := <-wrote; err == nil {
		t.Error("the writer got no error")
	}
}

// A flow rejects frames that a correct sender never produces.
func TestHostileFrames(t *testing.T) {
	t.Parallel()
	type at struct {
		stripe int
		frame
	}
	data := func(stripe, offset, length int) at {
		return at{stripe, frame{frameData, length, uint64(offset)}}
	}
	turn := at{0, frame{frameSwitch, 1, 0}}
	spread := []at{turn, {1, frame{frameSpread, 0, 0}}}
	for name, test := range map[string][]at{
		"hole":                           {data(0, 1, 10)},
		"twice":                          {data(0, 0, 10), data(0, 0, 10)},
		"nothing":                        {data(0, 0, 0)},
		"giant":                          {data(0, 0, maxPiece+1)},
		"end too early":                  {data(0, 0, 10), {0, frame{frameEnd, 0, 9}}},
		"end too late":                   {data(0, 0, 10), {0, frame{frameEnd, 0, 11}}},
		"unknown kind":                   {{0, frame{77, 0, 0}}},
		"switch to stripe 0":             {{0, frame{frameSwitch, 0, 0}}},
		"switch to stripe 200":           {{0, frame{frameSwitch, 200, 0}}},
		"stripe request to the acceptor": {{0, frame{frameMore, 2, 0}}},
		"spread: long piece":             append(spread, data(1, 0, spreadPiece+1)),
		"spread: twice":                  append(spread, data(1, 10, 10), data(2, 10, 10), data(2, 20, 1)),
		"spread: decreasing offset":      append(spread, data(1, 10, 10), data(1, 0, 10)),
		"spread: overlap":                append(spread, data(1, 0, 10), data(2, 5, 10), at{2, frame{frameEnd, 0, 10}}),
		"spread: two ends":               append(spread, at{1, frame{frameEnd, 0, 12}}, at{1, frame{frameEnd, 0, 10}}),
		"spread: switch":                 append(spread, at{2, frame{frameSwitch, 1, 0}}),
		"spread: stripe request":         append(spread, at{2, frame{frameMore, 2, 0}}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := spreadPair(t, 2)
			go func() {
				for _, x := range test {
					s := f.a.stripes[x.stripe]
					n := 0
					if x.kind == frameData {
						n = x.length
					}
					if s.send(x.frame, make([]byte, n)) != nil {
						return
					}
				}
			}()
			n, err := io.Copy(io.Discard, f.b)
			if !errors.Is(err, wire.ErrInvalid) {
				t.Errorf("got %d bytes, then %v, want an error that matches %v", n, err, wire.ErrInvalid)
			}
		})
	}
}

// If the first frame never arrives, the reader buffers later frames only up to its limit, and then fails
// after a timeout.
func TestGatherIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := spreadPair(t, 2)
		sent := make(chan uint64, 1)
		go func() {
			_ = f.a.stripes[0].send(frame{frameSwitch, 1, 0}, nil)
			_ = f.a.stripes[1].send(frame{frameSpread, 0, 0}, nil)
			var offset uint64 = spreadPiece
			var wg sync.WaitGroup
			var total atomic.Uint64
			for i := 1; i <= 2; i++ {
				at := offset + uint64(i)<<40
				wg.Go(func() {
					for f.a.stripes[i].send(frame{frameData, spreadPiece, at}, make([]byte, spreadPiece)) == nil {
						at += spreadPiece
						total.Add(spreadPiece)
					}
				})
			}
			wg.Wait()
			sent <- total.Load()
		}()
		_, err := f.b.Read(make([]byte, 1))
		if !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("got %v, want an error that matches %v", err, wire.ErrInvalid)
		}
		f.b.Reset()
		if n := <-sent; n < maxGather-spreadPiece || n > maxGather+4*spreadPiece {
			t.Errorf("%d bytes were buffered after the missing frame, want about %d", n, maxGather)
		}
	})
}

// Read deadlines work on a flow with zero, one and three stripes.
func TestFlowDeadline(t *testing.T) {
	t.Parallel()
	for _, k := range []int{0, 1, 3} {
		f := spreadPair(t, k)
		text := []byte("ten bytes.")
		for round := range 3 {
			if err := f.b.SetReadDeadline(time.Now().Add(20 * time.Millisecond)); err != nil {
				t.Fatal(err)
			}
			if n, err := f.b.Read(make([]byte, 10)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("%d stripes, round %d: read %d bytes, %v; want a timeout", k, round, n, err)
			}
			if err := f.b.SetReadDeadline(time.Time{}); err != nil {
				t.Fatal(err)
			}
			wrote := make(chan error, 1)
			go func() { _, err := f.a.Write(text); wrote <- err }()
			got := make([]byte, len(text))
			if _, err := io.ReadFull(f.b, got); err != nil || !bytes.Equal(got, text) {
				t.Fatalf("%d stripes, round %d: got %q, %v", k, round, got, err)
			}
			if err := <-wrote; err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestStripePolicy runs the policy on simulated paths that limit both the rate of each connection and the
// total rate.
func TestStripePolicy(t *testing.T) {
	t.Parallel()
	const mb = 1e6
	for _, test := range []struct {
		name      string
		rtt, near time.Duration
		each, all float64 // bytes per second, of one connection and of the path
		busy      float64
		losing    bool
		queued    bool
		want      int
	}{
		{"long lossy path", 100 * time.Millisecond, 100 * time.Millisecond, 0.5 * mb, 100 * mb, 1, true, false, wire.MaxStripes},
		{"long lossy path with queueing", 100 * time.Millisecond, 100 * time.Millisecond, 0.5 * mb, 100 * mb, 1, true, true, wire.MaxStripes},
		{"two connections fill the path", 100 * time.Millisecond, 100 * time.Millisecond, 0.5 * mb, 1 * mb, 1, true, true, 4},
		{"one connection fills the path", 100 * time.Millisecond, 100 * time.Millisecond, 1 * mb, 1 * mb, 1, true, true, 2},
		{"no loss", 100 * time.Millisecond, 100 * time.Millisecond, 50 * mb, 100 * mb, 1, false, false, 1},
		{"occasional loss", 100 * time.Millisecond, 100 * time.Millisecond, 50 * mb, 100 * mb, 1, true, false, 1},
		{"loss behind a hub", 100 * time.Millisecond, time.Millisecond, 0.5 * mb, 100 * mb, 1, false, false, wire.MaxStripes},
		{"a slow sender", 100 * time.Millisecond, 100 * time.Millisecond, 0.5 * mb, 100 * mb, 0.1, true, false, 1},
		{"a near node", time.Millisecond, time.Millisecond, 0.5 * mb, 100 * mb, 1, true, false, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			var w stripePolicy
			c := flowSample{at: time.Unix(0, 0), stripes: 1, rtt: test.rtt, firstHopRTT: test.near, queued: test.queued}
			for range 20 * 10 { // 20 seconds, which is less than stripeRetry
				c.at = c.at.Add(100 * time.Millisecond)
				c.sent += uint64(min(float64(c.stripes)*test.each, test.all) / 10)
				c.waited += time.Duration(test.busy * float64(100*time.Millisecond))
				if test.losing {
					c.lost++
				}
				if want := w.update(c); want > 0 {
					c.stripes = want
				}
			}
			if c.stripes != test.want {
				t.Errorf("%d stripes, want %d", c.stripes, test.want)
			}
		})
	}
}
