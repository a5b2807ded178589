package throttle

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// within reports whether got differs from want by at most the given fraction.
func within(got, want, part float64) bool { return got >= want*(1-part) && got <= want*(1+part) }

// mover returns a function that takes n bytes at a time from a throttle until it is closed, and counts
// them.
func mover(t *Throttle, n int, moved *atomic.Int64) func() {
	return func() {
		for t.Take(n) == nil {
			moved.Add(int64(n))
		}
	}
}

// Streams with different step sizes share the bandwidth with each other and with control traffic.
func TestBandwidth(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		rate    int64
		pieces  []int
		control int // bytes per millisecond
	}{
		{"one", 10e6, []int{64 << 10}, 0},
		{"many", 10e6, []int{100, 64 << 10, 256 << 10, 64 << 10, 1000}, 0},
		{"slow", 100e3, []int{4 << 10, 4 << 10}, 0},
		{"fast", 1e9, []int{256 << 10, 256 << 10}, 0},
		{"with control", 10e6, []int{64 << 10, 64 << 10}, 2000},
		{"with too much control", 1e6, []int{4 << 10}, 2000},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				done := make(chan struct{})
				l := New(Limits{Bandwidth: c.rate}, done)
				moved := make([]atomic.Int64, len(c.pieces))
				var wg sync.WaitGroup
				for i, n := range c.pieces {
					wg.Go(mover(l, n, &moved[i]))
				}
				const long = 10 * time.Second
				control := 0.0
				for range int(long / time.Millisecond) {
					advance(time.Millisecond)
					if c.control > 0 {
						l.spend(c.control) // never waits
						control += float64(c.control)
					}
				}
				close(done)
				wg.Wait()
				bulk := 0.0
				for i := range moved {
					n := moved[i].Load()
					if n == 0 {
						t.Errorf("stream %d, with steps of %d bytes, was starved", i, c.pieces[i])
					}
					bulk += float64(n)
				}
				want := float64(c.rate) * long.Seconds()
				switch {
				case control < want && !within(bulk+control, want, 0.02):
					t.Errorf("transferred %.0f bulk and %.0f control bytes in %v, want %.0f in total", bulk, control, long, want)
				case control > want && bulk > want/2:
					t.Errorf("transferred %.0f bulk bytes although control traffic used the whole bandwidth", bulk)
				}
			})
		})
	}
}

// The limit applies to each second. Bandwidth that was not used does not accumulate.
func TestBandwidthBursts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		done := make(chan struct{})
		l := New(Limits{Bandwidth: 1e6}, done)
		advance(time.Hour)
		var moved atomic.Int64
		var wg sync.WaitGroup
		wg.Go(mover(l, 16<<10, &moved))
		last := int64(0)
		for range 5 {
			advance(time.Second)
			n := moved.Load()
			if !within(float64(n-last), 1e6, 0.1) {
				t.Errorf("transferred %d bytes in one second, want 1,000,000", n-last)
			}
			last = n
		}
		close(done)
		wg.Wait()
	})
}

// A process remains within its share of a core, whatever a byte costs.
func TestCPU(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		share int           // thousandths of a core
		cost  float64       // processor seconds per byte in the first half of the test
		then  float64       // the same in the second half
		base  time.Duration // processor time per second for other work
		least float64       // minimum expected rate, in bytes per second
	}{
		{"cheap", 100, 1e-9, 1e-9, 0, 80e6},
		{"expensive", 100, 200e-9, 200e-9, 0, 400e3},
		{"a full core", 1000, 2e-9, 2e-9, 10 * time.Millisecond, 400e6},
		{"one percent", 10, 5e-9, 5e-9, time.Millisecond, 1.4e6},
		{"much other work", 100, 5e-9, 5e-9, 80 * time.Millisecond, 2e6},
		{"cost rises", 100, 1e-9, 20e-9, 5 * time.Millisecond, 3e6},
		{"cost falls", 100, 20e-9, 1e-9, 5 * time.Millisecond, 60e6},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				done := make(chan struct{})
				began := time.Now()
				var moved, movedLater atomic.Int64
				used := func() time.Duration {
					bytes := float64(moved.Load()-movedLater.Load())*c.cost + float64(movedLater.Load())*c.then
					return time.Duration(bytes*float64(time.Second)) + time.Duration(time.Since(began).Seconds()*float64(c.base))
				}
				l := New(Limits{CPU: c.share, CPUTime: used}, done)
				var later atomic.Bool
				var wg sync.WaitGroup
				for range 3 {
					wg.Go(func() {
						for n := l.Step(); l.Take(n) == nil; n = l.Step() {
							moved.Add(int64(n))
							if later.Load() {
								movedLater.Add(int64(n))
							}
						}
					})
				}
				last := used()
				bytes := int64(0)
				for second := range 20 {
					if second == 10 {
						later.Store(true)
						bytes = moved.Load()
					}
					advance(time.Second)
					took := used() - last
					last = used()
					want := time.Duration(c.share) * time.Millisecond
					if settled := second%10 >= 3; settled && !within(took.Seconds(), want.Seconds(), 0.1) {
						t.Errorf("second %d: used %v of processor time, want %v", second, took, want)
					} else if took > want*3/2 && second != 10 {
						t.Errorf("second %d: used %v of processor time while adapting, the limit is %v", second, took, want)
					}
				}
				if rate := float64(moved.Load()-bytes) / 10; rate < c.least {
					t.Errorf("transferred %.0f bytes per second, want at least %.0f", rate, c.least)
				}
				close(done)
				wg.Wait()
			})
		})
	}
}

// If other work uses more than the process's share, transfers slow to the minimum rate. They recover when
// that work ends.
func TestCPUStarved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		done := make(chan struct{})
		began := time.Now()
		var moved atomic.Int64
		busy := func() time.Duration { // half a core, for ten seconds
			return min(time.Since(began), 10*time.Second) / 2
		}
		l := New(Limits{CPU: 100, CPUTime: func() time.Duration { return busy() + time.Duration(moved.Load()*5) }}, done)
		var wg sync.WaitGroup
		wg.Go(mover(l, 4<<10, &moved))
		advance(5 * time.Second)
		before := moved.Load()
		advance(5 * time.Second)
		if n := moved.Load() - before; n < 4*minCPURate || n > 6*minCPURate {
			t.Errorf("transferred %d bytes in five seconds without spare processor time, want %d per second", n, minCPURate)
		}
		advance(5 * time.Second)
		before = moved.Load()
		advance(time.Second)
		if n := moved.Load() - before; !within(float64(n), 20e6, 0.1) {
			t.Errorf("transferred %d bytes per second after recovery, want 20,000,000", n)
		}
		close(done)
		wg.Wait()
	})
}

// Closing the done channel unblocks all waiting callers.
func TestDoneUnblocksTake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		done := make(chan struct{})
		l := New(Limits{Bandwidth: 1}, done)
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				for l.Take(1<<20) == nil {
				}
			})
		}
		advance(time.Minute)
		close(done)
		wg.Wait()
	})
	var none *Throttle
	if err := none.Take(1 << 40); err != nil || New(Limits{CPU: 5}, nil) != nil {
		t.Errorf("Take on a nil Throttle returned %v, or New without limits is not nil", err)
	}
	none.spend(1)
	none.refund(1)
}

// Copy obeys the limit for readers and writers that are not connections.
func TestThrottleCopies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := New(Limits{Bandwidth: 1e6}, make(chan struct{}))
		want := bytes.Repeat([]byte("0123456789"), 300_000)
		var got bytes.Buffer
		began := time.Now()
		if err := l.Copy(&got, bytes.NewReader(want)); err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("copied %d bytes of %d: %v", got.Len(), len(want), err)
		}
		if took := time.Since(began); !within(took.Seconds(), 3, 0.1) {
			t.Errorf("3 MB at 1 MB/s took %v", took)
		}
		if err := l.Copy(brokenWriter{}, bytes.NewReader(want)); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("Copy to a closed writer: got error %v, want ErrClosedPipe", err)
		}
	})
}

type brokenWriter struct{}

func (brokenWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// advance lets d pass on the fake clock of a synctest bubble.
func advance(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // no real time passes
}
