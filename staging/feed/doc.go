// Package feed sends a pipe on the launcher to the standard input of a worker, while the pipe is written.
//
//	pipe ──► Source ══stream══► Receiver ── pipe ──► worker
//	           │
//	           └──► file with the first bytes, for a worker that starts again
//
// The one rule is that only the end of the launcher's pipe ends the worker's input. After any failure the worker waits,
// until its [Receiver] has a new stream or the worker is killed.
//
// A stream begins at the offset that the receiver requests. The [Source] sends frames, each with its length as a signed
// 32-bit number. An empty frame shows that the source is alive, and a length of -1 is the end of the input. The receiver
// confirms the offsets that it has passed on, as signed 64-bit numbers, and the end as -1. Numbers are big-endian.
package feed

import "time"

const (
	endOfInput = -1 // replaces the length of a frame, or a confirmed offset
	headerSize = 4  // bytes in the length of a frame

	maxFrame     = 256 << 10 // bytes of input in one frame
	confirmEvery = 1 << 20   // bytes between two confirmations
	window       = 16 << 20  // bytes that the source reads beyond the confirmed offset

	heartbeat = 15 * time.Second // the longest pause between two frames
)

// PipeSize is the best capacity in bytes for the pipes at both ends. It holds several frames, so that a program
// continues while one frame is processed. Linux allows no more to an ordinary user.
const PipeSize = 1 << 20

// A Stream connects a [Source] and a [Receiver].
type Stream interface {
	Read([]byte) (int, error)
	Write([]byte) (int, error)
	// Close delivers the data that was written, and releases the stream.
	Close() error
	// Reset makes all reads and writes fail. It may be called at any time, and repeatedly.
	Reset()
}
