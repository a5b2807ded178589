package transport_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// counter returns a handler that reads a stream and counts its bytes.
func counter(read *atomic.Int64) transport.Handler {
	return func(_ context.Context, s *transport.Stream) {
		buf := make([]byte, 64<<10)
		for {
			n, err := s.Read(buf)
			read.Add(int64(n))
			if err != nil {
				return
			}
		}
	}
}

// fill writes until the stream fails.
func fill(s *transport.Stream) {
	block := make([]byte, 256<<10)
	for {
		if _, err := s.Write(block); err != nil {
			return
		}
	}
}

// checkRate checks that bytes are read at the given rate, within 10 %. Buffers and a busy machine shift
// bytes from one second to the next, so it measures for up to 15 seconds, until the average matches.
func checkRate(t *testing.T, read *atomic.Int64, rate float64) {
	t.Helper()
	var seen []float64
	before := read.Load()
	began := time.Now()
	for range 10 {
		<-time.After(1500 * time.Millisecond)
		got := float64(read.Load()-before) / time.Since(began).Seconds()
		if got >= rate*0.9 && got <= rate*1.1 {
			return
		}
		seen = append(seen, got)
	}
	// A busy machine may not reach the rate, but it does not exceed it.
	if got := seen[len(seen)-1]; got > rate || got < rate*0.9/load.Factor() {
		t.Errorf("measured %.0f bytes per second, want %.0f", seen, rate)
	}
}

// A hub relays bulk data within its bandwidth limit, also when the kernel does the copying. Control
// messages are not delayed.
func TestHubLimits(t *testing.T) {
	t.Parallel()
	const bandwidth = 8e6
	var read atomic.Int64
	sink := transport.Config{Handlers: handle(wire.StreamOutput, counter(&read))}
	w := newNetwork(t, sink, transport.Config{Limits: throttle.Limits{Bandwidth: bandwidth}}, nil)
	from := w.pilot(t, transport.Config{})
	to := w.pilot(t, sink)
	for _, dst := range []*testNode{to, to, w.launcher} {
		s := open(t, from, dst.ID(), wire.StreamOutput)
		defer s.Reset()
		go fill(s)
	}
	for read.Load() < 16<<20 { // fill the buffers on the path first
		<-time.After(10 * time.Millisecond)
	}
	checkRate(t, &read, bandwidth)
	began := time.Now()
	report(t, from.Send(to.ID(), message(1)))
	to.waitMessage(from.ID(), 1)
	if took := time.Since(began); took > load.Stretch(5*time.Second) {
		t.Errorf("a control message took %v during bulk transfer", took)
	}
}

// A node's limits also apply to the data that it sends and receives itself.
func TestLimitsApplyToOwnStreams(t *testing.T) {
	t.Parallel()
	const bandwidth = 8e6
	for name, limited := range map[string]int{"sender": 0, "receiver": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var read atomic.Int64
			var c [2]transport.Config
			c[1].Handlers = handle(wire.StreamFetch, counter(&read))
			c[limited].Limits.Bandwidth = bandwidth
			x, y := pair(t, c[0], c[1])
			connect(t, x, listen(t, y, transport.TCP)(), transport.TCP, transport.Options{})
			s := open(t, x, y.ID(), wire.StreamFetch)
			defer s.Reset()
			go fill(s)
			for read.Load() < 4<<20 {
				<-time.After(10 * time.Millisecond)
			}
			checkRate(t, &read, bandwidth)
		})
	}
}

// Streams through a throttled hub can be closed cleanly and can be reset.
func TestThrottledStreamsCloseAndReset(t *testing.T) {
	t.Parallel()
	w := newNetwork(t, transport.Config{}, transport.Config{Limits: throttle.Limits{Bandwidth: 20e6}}, nil)
	from := w.pilot(t, transport.Config{})
	to := w.pilot(t, transport.Config{Handlers: handle(wire.StreamFetch, echo)})
	s := open(t, from, to.ID(), wire.StreamFetch)
	rounds := exchange(t, s, marked(256<<10), func(round int) bool { return round == 16 })
	report(t, s.CloseWrite())
	if n, err := io.Copy(io.Discard, s); n != 0 || err != nil {
		t.Errorf("after %d rounds: read %d more bytes, then error %v; want a clean end of file", rounds, n, err)
	}
	s.Close()
	s = open(t, from, to.ID(), wire.StreamFetch)
	go fill(s)
	if _, err := io.ReadFull(s, make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	s.Reset()
	if _, err := s.Read(make([]byte, 1)); err == nil {
		t.Error("Read succeeded after Reset")
	}
}
