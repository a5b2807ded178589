package mux

import (
	"bufio"
	"encoding/binary"
	"io"
	"sync"
	"time"
)

// The layout of a frame header, from the yamux specification.
const (
	typeAt, flagsAt, streamAt, lengthAt = 1, 3, 4, 8 // flagsAt is the low byte

	typeData, typeWindowUpdate = 0, 1
	flagFIN                    = 4
)

// resetMemory is the minimum time for which a reset stream is remembered. It is far longer than yamux
// needs to forget the stream.
const resetMemory = time.Minute

// frames reads a connection on behalf of yamux, and hides the FIN of any stream that this end has reset.
//
// A reset makes yamux's timer close the stream. Yamux 0.1.2 treats a FIN that arrives at that moment as a
// protocol error, and closes the connection with all its streams.
type frames struct {
	r    *bufio.Reader
	body uint32 // unread bytes of the current frame; used only by the reader

	mu           sync.Mutex
	ending       uint32 // stream of the last FIN that was passed to yamux
	reset, older map[uint32]bool
	since        time.Time // when the first entry was added to reset
}

// Read returns either one header or bytes of one body. Yamux has therefore handled a frame before it gets
// the next.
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

// mayReset reports whether a stream may be reset by yamux's timer, and if so records it as reset. That is
// not allowed while yamux may be handling the stream's FIN.
func (f *frames) mayReset(stream uint32) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ending == stream {
		return false
	}
	if f.reset == nil || time.Since(f.since) > resetMemory {
		f.older = f.reset
		f.reset = make(map[uint32]bool)
		f.since = time.Now()
	}
	f.reset[stream] = true
	return true
}
