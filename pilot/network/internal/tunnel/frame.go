package tunnel

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"
)

// A frame consists of a kind byte and a four-byte number. For kindData, the number is the length of the
// data that follows. Frame counts wrap around.
type frame []byte

const (
	kindData  = iota + 1
	kindEnd   // the worker has closed its sending side
	kindReset // the connection is broken
	kindAck   // the frame's number is the count of delivered data, end and reset frames
	kindStart // the frame's number is the count of data, end and reset frames that precede the next one

	headerSize = 5
	smallFrame = 2 << 10
	largeFrame = 256 << 10
)

func header(kind byte, n uint32) frame { return binary.BigEndian.AppendUint32(frame{kind}, n) }

func (f frame) kind() byte     { return f[0] }
func (f frame) number() uint32 { return binary.BigEndian.Uint32(f[1:]) }

// cost estimates the memory that a buffered frame uses.
func (f frame) cost() int { return len(f) + 64 }

// Limits on buffered frames, in bytes.
const (
	ackAfter   = 16 << 10  // delivered bytes that trigger an acknowledgement
	reserved   = 32 << 10  // bytes that a tunnel may retain regardless of other tunnels
	minWindow  = 512 << 10 // minimum limit on the unacknowledged bytes of one tunnel
	maxWindow  = 64 << 20
	maxUnacked = 128 << 20 // unacknowledged frames of all tunnels
	maxQueued  = 1 << 30   // undelivered frames of all tunnels; peers that obey their windows stay far below
)

// Buffers is the memory that the tunnels of one pilot share. The zero value is ready to use.
type Buffers struct {
	unacked, queued atomic.Int64
	large           sync.Pool // pool of *[largeFrame]byte buffers
}

// Held returns the number of bytes buffered in all tunnels.
func (b *Buffers) Held() int64 { return b.unacked.Load() + b.queued.Load() }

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

// A window limits the unacknowledged bytes of a tunnel to roughly the amount acknowledged in the last few
// round trips. It doubles each round trip while it limits the sender, and does not shrink while nothing is
// sent.
type window struct {
	period      time.Duration
	began       time.Time
	now, before int // bytes acknowledged in this period and in the previous one
}

func (w *window) size() int { return min(minWindow+max(w.now, w.before), maxWindow) }

func (w *window) acknowledged(now time.Time, n int) {
	if now.Sub(w.began) > w.period {
		w.began = now
		w.before = max(w.now, w.before/2)
		w.now = 0
	}
	w.now += n
}
