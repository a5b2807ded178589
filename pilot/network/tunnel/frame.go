package tunnel

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"
)

// A frame is a kind, a number of four bytes, and for kindData so many bytes. Counts of frames wrap around.
type frame []byte

const (
	kindData  = iota + 1
	kindEnd   // the worker sends no more
	kindReset // the connection is broken
	kindAck   // so many frames of the three kinds above were delivered
	kindStart // so many of them came before the next one

	headerSize = 5
	smallFrame = 2 << 10
	largeFrame = 256 << 10
)

func header(kind byte, n uint32) frame { return binary.BigEndian.AppendUint32(frame{kind}, n) }

func (f frame) kind() byte     { return f[0] }
func (f frame) number() uint32 { return binary.BigEndian.Uint32(f[1:]) }

// cost is about how much memory a frame takes while it waits.
func (f frame) cost() int { return len(f) + 64 }

// Bounds on frames that wait, in bytes.
const (
	ackAfter  = 16 << 10  // delivered, until the sender is told
	reserved  = 32 << 10  // what a tunnel may keep whatever the others do
	minWindow = 512 << 10 // of one tunnel
	maxWindow = 64 << 20
	maxKept   = 128 << 20 // of all tunnels, to send
	maxQueued = 1 << 30   // of all tunnels, to deliver; peers that keep to their windows stay far below
)

// Buffers is the memory that the tunnels of one pilot share. The zero value is ready.
type Buffers struct {
	kept, queued atomic.Int64
	large        sync.Pool // of *[largeFrame]byte
}

// Held returns how many bytes wait in all tunnels.
func (b *Buffers) Held() int64 { return b.kept.Load() + b.queued.Load() }

func (b *Buffers) get(size int) frame {
	if size < largeFrame/4 {
		return make(frame, size)
	}
	if p, ok := b.large.Get().(*[largeFrame]byte); ok {
		return p[:size]
	}
	return make(frame, size, largeFrame)
}

func (b *Buffers) put(f frame) {
	if cap(f) == largeFrame {
		b.large.Put((*[largeFrame]byte)(f[:largeFrame]))
	}
}

// A window says how much a tunnel may keep: what was acknowledged in the last few round trips. It
// doubles each round trip while it limits the sender, and does not shrink while nothing is sent.
type window struct {
	period      time.Duration
	began       time.Time
	now, before int // bytes in this period and in the last one
}

func (w *window) size() int { return min(minWindow+max(w.now, w.before), maxWindow) }

func (w *window) acknowledged(now time.Time, n int) {
	if now.Sub(w.began) > w.period {
		w.began, w.now, w.before = now, 0, max(w.now, w.before/2)
	}
	w.now += n
}
