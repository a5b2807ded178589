package mux

import (
	"errors"
	"runtime"
	"sync"
	"time"
)

// Constants for the credit: the number of bytes of bulk data that may be in flight on a connection.
const (
	startCredit = 128 << 10
	minCredit   = 16 << 10
	maxCredit   = 32 << 20
	fastCredit  = 1 << 20 // with this many bytes allowed in flight a path counts as fast, and frames are longer

	lowDelay   = 40 * time.Millisecond  // queueing delay below which the limit on bytes in flight grows quickly
	highDelay  = 120 * time.Millisecond // queueing delay above which the limit on bytes in flight shrinks
	baseAge    = 30 * time.Second       // a path's base delay is the minimum round-trip time over the last one to two periods of this length
	ratePeriod = 10 * time.Second       // a path's best rate is the maximum throughput over the last one to two periods of this length
	rateFloor  = 20 * time.Millisecond  // the limit on bytes in flight covers at least this much time at the best recent throughput
	maxFloor   = 8 << 20                // upper bound, in bytes, of the minimum limit on bytes in flight that rateFloor gives
	rateSample = 20 * time.Millisecond  // minimum interval over which a rate is measured

	maxPings = 8         // pings in flight, which spread acknowledgements over a round trip
	pingStep = 512 << 10 // bytes between pings; fewer while the limit on bytes in flight is small
)

// A pacer keeps bulk data from filling the queues of a slow path, so that control messages on the same
// connection are not delayed. It limits the bytes of bulk data in flight. Pings sent between them show
// when the bytes have arrived and how long that took. A delay of more than about a tenth of a second above
// the path's minimum shrinks the limit, and a smaller delay lets it grow. A pacer is safe for concurrent
// use.
type pacer struct {
	ping func() (time.Duration, error)
	done <-chan struct{}
	kick chan struct{}
	wg   sync.WaitGroup

	mu      sync.Mutex
	room    *sync.Cond
	closed  bool
	credit  int64 // bytes that may be in flight
	sent    int64
	arrived int64
	marked  int64 // total bytes sent when the last ping started
	waited  bool  // a sender had to wait because too many bytes were in flight
	shrunk  time.Time
	base    windowedMin
	rate    windowedMax
	sampled struct {
		at      time.Time
		arrived int64
	}
}

// A windowedMin is the minimum over the last one to two periods of baseAge.
type windowedMin struct {
	now, old time.Duration
	since    time.Time
}

func (m *windowedMin) add(at time.Time, d time.Duration) time.Duration {
	if m.since.IsZero() || at.Sub(m.since) > baseAge {
		m.old = m.now
		m.now = d
		m.since = at
		if m.old == 0 {
			m.old = d
		}
	}
	m.now = min(m.now, d)
	return min(m.now, m.old)
}

// A windowedMax is the maximum over the last one to two periods of ratePeriod.
type windowedMax struct {
	now, old float64
	since    time.Time
}

func (m *windowedMax) add(at time.Time, v float64) float64 {
	if m.since.IsZero() || at.Sub(m.since) > ratePeriod {
		m.old = m.now
		m.now = 0
		m.since = at
	}
	m.now = max(m.now, v)
	return max(m.now, m.old)
}

func newPacer(ping func() (time.Duration, error), done <-chan struct{}) *pacer {
	p := &pacer{ping: ping, done: done, kick: make(chan struct{}, 1), credit: startCredit}
	p.room = sync.NewCond(&p.mu)
	p.wg.Go(p.run)
	return p
}

// ErrCarrierClosed means that the connection has ended.
var ErrCarrierClosed = errors.New("the connection is closed")

// take waits until n bytes may be sent. It cannot block for ever, because either the pings are answered or
// the connection ends.
func (p *pacer) take(n int) error {
	pingDue, err := p.reserve(n)
	if pingDue {
		// On one processor, the sender would otherwise keep running until its credit is used up. A single ping
		// would then follow all that data, and the path would be idle until the answer came.
		p.wake()
		runtime.Gosched()
	}
	return err
}

// reserve waits for n bytes of credit, and reports whether enough data has been sent for the next ping.
func (p *pacer) reserve(n int) (pingDue bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.closed && p.sent > p.arrived && p.sent-p.arrived+int64(n) > p.credit {
		p.waited = true
		p.wake()
		p.room.Wait()
	}
	if p.closed {
		return false, ErrCarrierClosed
	}
	p.sent += int64(n)
	return p.sent-p.marked >= max(p.credit/maxPings, min(p.credit/2, pingStep)), nil
}

// fast reports whether the path is fast enough for long frames.
func (p *pacer) fast() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.credit >= fastCredit
}

func (p *pacer) wake() {
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

func (p *pacer) wait() { p.wg.Wait() }

// run sends pings while bulk data is in flight.
func (p *pacer) run() {
	var pings sync.WaitGroup
	defer pings.Wait()
	defer func() {
		p.mu.Lock()
		p.closed = true
		p.room.Broadcast()
		p.mu.Unlock()
	}()

	semaphore := make(chan struct{}, maxPings)
	for {
		select {
		case <-p.done:
			return
		case <-p.kick:
		}
		select {
		case <-p.done:
			return
		case semaphore <- struct{}{}:
		}

		p.mu.Lock()
		mark := p.sent
		unmarked := mark > p.marked
		p.marked = mark
		p.mu.Unlock()
		if !unmarked { // a ping that follows all sent data is already in flight
			<-semaphore
			continue
		}

		pings.Go(func() {
			rtt, err := p.ping()
			p.mu.Lock()
			if err == nil {
				p.adjust(time.Now(), mark, rtt)
			} else {
				p.marked = min(p.marked, p.arrived) // the ping failed or timed out, so send another
			}
			p.room.Broadcast() // a sender that must still wait requests the next ping
			p.mu.Unlock()
			<-semaphore
		})
	}
}

// adjust updates the limit on bytes in flight after a ping has shown that all data up to the byte offset
// mark has arrived. The ping's round-trip time was rtt.
func (p *pacer) adjust(at time.Time, mark int64, rtt time.Duration) {
	moved := max(mark-p.arrived, 0)
	p.arrived += moved
	base := p.base.add(at, rtt)
	switch delay := rtt - base; {
	case delay > highDelay:
		if at.Sub(p.shrunk) > rtt { // shrink at most once per round trip
			p.credit = int64(float64(p.credit) * max(0.5, highDelay.Seconds()/delay.Seconds()))
			p.shrunk = at
		}
	case delay < lowDelay && p.waited:
		p.credit += max(min(moved, p.credit), SmallFrame)
	case p.waited:
		p.credit += SmallFrame / 4
	}
	floor := min(max(int64(p.measure(at)*rateFloor.Seconds()), minCredit), maxFloor)
	p.credit = min(max(p.credit, floor), maxCredit)
	p.waited = p.waited && p.sent-p.arrived >= p.credit/2
}

// measure returns the best recent rate, in bytes per second.
func (p *pacer) measure(at time.Time) float64 {
	s := &p.sampled
	if s.at.IsZero() || at.Sub(s.at) > ratePeriod {
		s.at = at
		s.arrived = p.arrived
	}
	var rate float64
	if d := at.Sub(s.at); d >= rateSample {
		rate = float64(p.arrived-s.arrived) / d.Seconds()
		s.at = at
		s.arrived = p.arrived
	}
	return p.rate.add(at, rate)
}
