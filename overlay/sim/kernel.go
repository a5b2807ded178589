package sim

import (
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// An Event is an action that runs once each time it is scheduled. A frequently scheduled event should be a
// pointer to a reused value, so that scheduling does not allocate.
type Event interface {
	Happen()
}

// call adapts a function to an Event.
type call func()

func (c call) Happen() { c() }

// A Kernel is a virtual clock with a queue of scheduled events.
type Kernel struct {
	now    mono.Instant
	heap   []scheduledEvent // a 4-ary heap, which is half as deep as a binary one
	seq    uint64
	ran    uint64
	rand   *rand.Rand
	digest uint64
}

type scheduledEvent struct {
	at    mono.Instant
	seq   uint64 // events with the same time run in the order in which they were scheduled
	event Event
}

func (e *scheduledEvent) before(o *scheduledEvent) bool {
	return e.at < o.at || (e.at == o.at && e.seq < o.seq)
}

// New returns a simulation kernel whose virtual clock is at time 0.
func New(seed uint64) *Kernel {
	return &Kernel{rand: rand.New(rand.NewPCG(seed, golden)), digest: offset}
}

// Now returns the virtual time.
func (k *Kernel) Now() mono.Instant { return k.now }

// Rand returns the simulation's only source of randomness.
func (k *Kernel) Rand() *rand.Rand { return k.rand }

// Chance reports true with probability p.
func (k *Kernel) Chance(p float64) bool { return p > 0 && k.rand.Float64() < p }

// Between returns a random duration in [lo, hi), or lo if that range is empty.
func (k *Kernel) Between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(k.rand.Int64N(int64(hi-lo)))
}

// At schedules the function do to run at the virtual time t, or now if t is in the past.
func (k *Kernel) At(t mono.Instant, do func()) { k.Plan(t, call(do)) }

// After schedules the function do to run after the virtual delay d.
func (k *Kernel) After(d time.Duration, do func()) { k.Plan(k.now.Add(d), call(do)) }

// Plan schedules an event for time t, or for now if t is in the past.
func (k *Kernel) Plan(t mono.Instant, e Event) {
	k.seq++
	k.push(scheduledEvent{max(t, k.now), k.seq, e})
}

// Run runs all events up to the given virtual time, including those that they schedule. It then advances
// the clock to that time.
func (k *Kernel) Run(until mono.Instant) {
	for len(k.heap) > 0 && k.heap[0].at <= until {
		e := k.pop()
		k.now = e.at
		k.ran++
		e.event.Happen()
	}
	k.now = max(k.now, until)
}

// Events returns how many events have happened.
func (k *Kernel) Events() uint64 { return k.ran }

// Constants of the digest: those of FNV-1a, applied to 64-bit words instead of bytes, and the golden
// ratio.
const (
	offset = 0xcbf29ce484222325
	prime  = 0x100000001b3
	golden = 0x9e3779b97f4a7c15
)

// Trace mixes the current virtual time and the given values into [Kernel.Digest], the hash by which two
// simulation runs are compared.
func (k *Kernel) Trace(values ...uint64) {
	k.mix(uint64(k.now))
	for _, w := range values {
		k.mix(w)
	}
}

// TraceBytes mixes b and its length into [Kernel.Digest], the hash by which two simulation runs are
// compared.
func (k *Kernel) TraceBytes(b []byte) {
	k.mix(uint64(len(b)))
	for ; len(b) >= 8; b = b[8:] {
		k.mix(binary.LittleEndian.Uint64(b))
	}
	for _, c := range b {
		k.mix(uint64(c))
	}
}

// mix spreads every bit of a word over the whole digest. The multiplications propagate bits upwards, and
// the shift propagates them downwards.
func (k *Kernel) mix(w uint64) {
	d := (k.digest ^ w) * golden
	k.digest = (d ^ d>>32) * prime
}

// Digest returns the hash of everything passed to [Kernel.Trace] and [Kernel.TraceBytes]. It detects
// differences between simulation runs, but is not cryptographically secure.
func (k *Kernel) Digest() uint64 { return k.digest }

func (k *Kernel) push(e scheduledEvent) {
	k.heap = append(k.heap, e)
	h := k.heap
	i := len(h) - 1
	for i > 0 {
		up := (i - 1) / 4
		if !e.before(&h[up]) {
			break
		}
		h[i] = h[up]
		i = up
	}
	h[i] = e
}

func (k *Kernel) pop() scheduledEvent {
	h := k.heap
	first := h[0]
	n := len(h) - 1
	e := h[n]
	h[n] = scheduledEvent{}
	h = h[:n]
	k.heap = h

	if n == 0 {
		return first
	}

	i := 0
	for {
		c := 4*i + 1
		if c >= n {
			break
		}
		low := c
		for j := c + 1; j < min(c+4, n); j++ {
			if h[j].before(&h[low]) {
				low = j
			}
		}
		if !h[low].before(&e) {
			break
		}
		h[i] = h[low]
		i = low
	}
	h[i] = e
	return first
}
