package mux

import (
	"bufio"
	"encoding/binary"
	"io"
	"sync"
	"time"
)

// A frame's header, as yamux's specification has it.
const (
	typeAt, flagsAt, streamAt, lengthAt = 1, 3, 4, 8 // flagsAt is the low byte

	typeData, typeWindowUpdate = 0, 1
	flagFIN                    = 4
)

// resetMemory is for how long at least a stream is known to be reset: far longer than yamux needs to forget it.
const resetMemory = time.Minute

// frames reads a connection for yamux, and hides from it the FIN of a stream that this end has reset.
//
// A reset lets yamux's timer close the stream. To yamux 0.1.2 a FIN that comes at that moment is an error
// of the protocol, for which it ends the connection with all its streams.
type frames struct {
	r    *bufio.Reader
	body uint32 // bytes that are left of the frame; the reader's own

	mu           sync.Mutex
	ending       uint32 // the stream of the last FIN that yamux was given
	reset, older map[uint32]bool
	since        time.Time // the first of reset was entered
}

// Read gives one header, or bytes of one body. So yamux has handled a frame before it gets the next.
func (f *frames) Read(b []byte) (int, error) {
	if f.body > 0 {
		n, err := f.r.Read(b[:min(uint64(len(b)), uint64(f.body))])
		f.body -= uint32(n)
		return n, err
	}
	if len(b) < muxHeader {
		return 0, io.ErrShortBuffer
	}
	if _, err := io.ReadFull(f.r, b[:muxHeader]); err != nil {
		return 0, err
	}
	if b[typeAt] == typeData {
		f.body = binary.BigEndian.Uint32(b[lengthAt:])
	}
	if b[typeAt] <= typeWindowUpdate && b[flagsAt]&flagFIN != 0 && !f.mayEnd(binary.BigEndian.Uint32(b[streamAt:])) {
		b[flagsAt] &^= flagFIN
	}
	return muxHeader, nil
}

// mayEnd reports whether yamux may see the FIN of a stream.
func (f *frames) mayEnd(stream uint32) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reset[stream] || f.older[stream] {
		return false
	}
	f.ending = stream
	return true
}

// mayReset reports whether a stream may be left to the timer. It may not while yamux handles its FIN.
func (f *frames) mayReset(stream uint32) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ending == stream {
		return false
	}
	if f.reset == nil || time.Since(f.since) > resetMemory {
		f.older, f.reset, f.since = f.reset, make(map[uint32]bool), time.Now()
	}
	f.reset[stream] = true
	return true
}
