package throttle

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// Limits bound the bulk data that a node sends, receives and relays, summed over both directions and all
// streams. Control traffic counts towards the limits but is never delayed. If there is much of it, bulk
// data slows down instead, to a minimum rate. The zero value sets no limits and has no overhead.
type Limits struct {
	Bandwidth int64 // bytes per second; 0 means no limit
	CPU       int   // processor use of this process, in thousandths of a core; 0 means no limit

	// CPUTime returns the processor time that this process has used. The CPU limit has no effect without
	// it.
	CPUTime func() time.Duration
}

// Constants of throttling.
const (
	throttleBurst = 50 * time.Millisecond  // unused allowance accumulates for at most this long
	throttleDebt  = time.Second            // control traffic delays bulk data by at most this long
	throttleStep  = 20 * time.Millisecond  // a stream transfers at once the number of bytes that the rate limit allows in this time
	maxSleep      = 100 * time.Millisecond // longest sleep before the allowance is checked again
	minStep       = 4 << 10
	maxStep       = 256 << 10
	copyBuffer    = 64 << 10

	cpuPeriod     = 100 * time.Millisecond // interval between samples of the processor time
	cpuDebtWindow = time.Second            // excess processor use is made up for later, but by no more than the allowance for this much time
	initialCost   = 50e-9                  // initial estimate of the processor seconds per byte
	minCPURate    = 32 << 10               // bytes per second that the processor limit always allows
	cpuSample     = 16 << 10               // minimum bytes transferred in a sampling period for their processor cost to be estimated
)

// A Throttle enforces Limits. Callers ask it before they transfer bytes. Streams are served in order of
// arrival, so that none is starved. It is safe for concurrent use. A nil Throttle imposes no limits.
type Throttle struct {
	done <-chan struct{}
	turn chan struct{} // semaphore held by the caller whose turn it is

	mu       sync.Mutex
	net      bucket
	cpu      bucket // token bucket for the processor limit; its rate is derived from the processor cost per byte
	governor governor
}

// New returns a Throttle for l, or nil if l sets no limit. Closing done ends all waiting.
func New(l Limits, done <-chan struct{}) *Throttle {
	if l.Bandwidth <= 0 && (l.CPU <= 0 || l.CPUTime == nil) {
		return nil
	}
	now := time.Now()
	t := &Throttle{done: done, turn: make(chan struct{}, 1), net: bucket{rate: float64(l.Bandwidth), at: now}}
	if l.CPU > 0 && l.CPUTime != nil {
		t.governor = governor{fraction: float64(l.CPU) / 1000, time: l.CPUTime, at: now, used: l.CPUTime()}
		t.cpu = bucket{rate: max(t.governor.fraction/initialCost, minCPURate), at: now}
	}
	return t
}

// Take waits until n bytes of bulk data may be transferred. It returns [net.ErrClosed] if the done channel
// is closed first.
func (t *Throttle) Take(n int) error {
	if t == nil {
		return nil
	}

	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-t.done:
		return net.ErrClosed
	}

	for {
		wait := t.try(n)
		if wait <= 0 {
			return nil
		}
		timer := time.NewTimer(min(wait, maxSleep))
		select {
		case <-timer.C:
		case <-t.done:
			timer.Stop()
			return net.ErrClosed
		}
	}
}

// try takes n bytes from the allowance and returns 0, or returns how long to wait if the allowance is used
// up.
func (t *Throttle) try(n int) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.refill(now)
	if wait := max(t.net.wait(), t.cpu.wait()); wait > 0 {
		return wait
	}
	t.pay(n)
	return 0
}

// spend accounts for n bytes of control traffic, without waiting.
func (t *Throttle) spend(n int) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refill(time.Now())
	t.pay(n)
	t.net.capDebt()
	t.cpu.capDebt()
}

// refund returns n bytes that were taken but not transferred.
func (t *Throttle) refund(n int) {
	if t == nil || n == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pay(-n)
}

// Step returns the number of bytes that a stream should transfer at a time.
func (t *Throttle) Step() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	rate := t.net.rate
	if rate == 0 || (t.cpu.rate > 0 && t.cpu.rate < rate) {
		rate = t.cpu.rate
	}
	return int(min(max(rate*throttleStep.Seconds(), minStep), maxStep))
}

// refill refills both buckets up to now. The caller holds the lock.
func (t *Throttle) refill(now time.Time) {
	t.net.refill(now)
	t.cpu.refill(now)
	t.cpu.rate = t.governor.adjust(now, t.cpu.rate)
}

func (t *Throttle) pay(n int) {
	t.net.level -= float64(n)
	t.cpu.level -= float64(n)
	t.governor.moved += int64(n)
}

// A bucket is a token bucket of bytes. A negative level is a debt.
type bucket struct {
	rate  float64 // bytes per second; 0 means no limit
	level float64
	at    time.Time
}

func (b *bucket) refill(now time.Time) {
	b.level = min(b.level+b.rate*now.Sub(b.at).Seconds(), b.rate*throttleBurst.Seconds())
	b.at = now
}

// wait returns the time until the bucket is out of debt.
func (b *bucket) wait() time.Duration {
	if b.rate == 0 || b.level >= 0 {
		return 0
	}
	return max(time.Duration(-b.level/b.rate*float64(time.Second)), time.Microsecond)
}

func (b *bucket) capDebt() { b.level = max(b.level, -b.rate*throttleDebt.Seconds()) }

// A governor finds the transfer rate at which this process uses its allowed share of a core. It estimates
// the cost per byte from the bytes and the processor time of one period. That time includes all other work
// of the process, so a busy process transfers fewer bytes.
type governor struct {
	fraction float64 // allowed share of a core
	time     func() time.Duration
	at       time.Time
	used     time.Duration // processor time at the last sample
	moved    int64         // bytes transferred since the last sample
	credit   float64       // unused processor seconds; negative after excess use
	cost     float64       // processor seconds per byte
}

// adjust samples the processor time if a period has passed, and returns the new rate in bytes per second.
func (g *governor) adjust(now time.Time, rate float64) float64 {
	passed := now.Sub(g.at)
	if g.fraction == 0 || passed < cpuPeriod {
		return rate
	}

	used := g.time()
	took := (used - g.used).Seconds()
	moved := g.moved
	g.at = now
	g.used = used
	g.moved = 0
	g.credit = min(max(g.credit+g.fraction*passed.Seconds()-took, -g.fraction*cpuDebtWindow.Seconds()), g.fraction*throttleBurst.Seconds())
	if moved < cpuSample && took <= g.fraction*passed.Seconds() {
		// Too few bytes were transferred to estimate their cost.
		return max(rate, min(rate*2, g.fraction/initialCost))
	}

	cost := took / float64(max(moved, 1))
	if g.cost > 0 {
		cost = (cost + g.cost) / 2
	}
	g.cost = cost

	// Repay excess use over the next half second.
	want := min(max(g.fraction+2*g.credit, g.fraction/8), g.fraction*5/4)
	return max(min(max(want/max(cost, 1e-12), rate/4), rate*2), minCPURate)
}

// Copy copies bulk data until the end of from, as fast as the limits allow. The kernel does the copying
// where possible.
func (t *Throttle) Copy(to io.Writer, from io.Reader) error {
	return t.CopyCounted(to, from, func(int) {})
}

// CopyCounted is like [Throttle.Copy], and calls count with the size of each copied piece.
func (t *Throttle) CopyCounted(to io.Writer, from io.Reader, count func(bytes int)) error {
	_, tcp := to.(*net.TCPConn)
	if tcp && kernelCanCopy(from) {
		for {
			n := t.Step()
			if err := t.Take(n); err != nil {
				return err
			}
			moved, err := io.CopyN(to, from, int64(n))
			t.refund(n - int(moved))
			count(int(moved))
			if err != nil {
				return notEOF(err)
			}
		}
	}

	buf := make([]byte, copyBuffer)
	for {
		n, err := from.Read(buf[:min(t.Step(), len(buf))])
		if n > 0 {
			if err := t.Take(n); err != nil {
				return err
			}
			if _, err := to.Write(buf[:n]); err != nil {
				return err
			}
			count(n)
		}
		if err != nil {
			return notEOF(err)
		}
	}
}

// kernelCanCopy reports whether the kernel can copy from this reader to a TCP connection directly.
func kernelCanCopy(from io.Reader) bool {
	switch from.(type) {
	case *net.TCPConn, *net.UnixConn, *os.File:
		return true
	}
	return false
}

func notEOF(err error) error {
	if err == io.EOF {
		return nil
	}
	return err
}

// Control returns a writer that counts its writes as control traffic.
func (t *Throttle) Control(w io.Writer) io.Writer { return countedWriter{w, t} }

// A countedWriter counts its writes as control traffic.
type countedWriter struct {
	io.Writer
	t *Throttle
}

func (w countedWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.t.spend(n)
	return n, err
}
