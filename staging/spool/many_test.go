package spool_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

type memoryStream struct{ net.Conn }

func (s memoryStream) CloseWrite() error { return s.Close() }

// All workers print a line and exit at the same moment, while the launcher is busy for a second. All lines
// arrive, and refused workers do not flood the launcher with retries. The time is virtual, because the number
// of retries would otherwise grow with the machine's load.
func TestManyWorkers(t *testing.T) {
	long.Require(t)
	synctest.Test(t, testManyWorkers)
}

func testManyWorkers(t *testing.T) {
	const workers = 10_000
	ended := make(chan struct{})
	free := make(chan struct{})
	var streams, taken atomic.Int64
	h := newTestSink(t, spool.SinkOptions{Tee: func(wire.Output, []byte) { taken.Add(1); <-free }})
	open := func(context.Context) (staging.Stream, error) {
		<-ended
		streams.Add(1)
		a, b := net.Pipe()
		h.wg.Go(func() {
			if out, err := spool.ReadOutput(t.Context(), memoryStream{b}); err == nil {
				h.sink.Accept(t.Context(), memoryStream{b}, out)
			}
		})
		return memoryStream{a}, nil
	}
	var collecting sync.WaitGroup
	for rank := range uint32(workers) {
		key := wire.Output{Job: testJob, Rank: rank, Attempt: 1, FD: 1}
		line := fmt.Appendln(nil, "rank", rank)
		w, _, done := start(t, key, spool.Options{Pause: spool.PauseFor(workers)}, open)
		w.Write(line)
		w.Close()
		collecting.Go(func() {
			if err := errors.Join(h.sink.Wait(t.Context(), key, int64(len(line))), <-done); err != nil {
				t.Error(err)
			}
			h.check(key, line)
		})
	}
	began := time.Now()
	close(ended)
	<-time.After(time.Second)
	atOnce := taken.Load()
	close(free)
	collecting.Wait()
	t.Logf("took %v and %d streams, of which the sink accepted %d at once", time.Since(began), streams.Load(), atOnce)
	if atOnce > 1024 || streams.Load() > 3*workers {
		t.Errorf("too many streams: want at most 1024 at once and 3 per worker")
	}
}
