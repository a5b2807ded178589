// Package compress compresses a stream with zstd, as long as that makes the transfer faster.
//
// The stream is a series of blocks. Each has a four-byte header with its length, whose top bit is set if
// the block is compressed. Blocks are independent, so all streams of a process share a few encoders and
// decoders. A [Writer] sends blocks uncompressed when samples do not shrink, and when the link is faster
// than the encoder.
package compress

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// BlockSize is the size of a full block. Together with its own header and the transport's, a block fills
// whole TLS records and whole SSH packets.
const BlockSize = window - 16

const (
	window     = 64 << 10
	headerSize = 4
	compressed = 1 << 31
	minBlock   = 4 << 10 // size in bytes below which a block is not worth compressing
	maxSkipped = 64      // maximum number of blocks sent uncompressed before compression is tried again
	coders     = 2       // number of blocks that a process may compress at once, and also that it may decompress at once

	resample = 10 * time.Millisecond // longest time before compression is tried again; trying is cheap on a slow link
	period   = 50 * time.Millisecond // interval over which a Writer measures what fraction of the time it spends compressing
	pause    = time.Second           // how long compression stops if the encoder was the bottleneck
)

// Creating the encoder and the decoder cannot fail, because their options are constant and valid.
var (
	encoder = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(window), zstd.WithEncoderCRC(false),
			zstd.WithAllLitEntropyCompression(true), zstd.WithEncoderConcurrency(coders), zstd.WithLowerEncoderMem(true))
		return e
	})
	decoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(coders), zstd.WithDecoderMaxMemory(2*window))
		return d
	})
)

// A Writer writes a stream of blocks. It buffers bytes until a block is full or Flush is called.
type Writer struct {
	w   io.Writer
	now func() time.Time
	raw []byte // space for a header, followed by the buffered bytes
	buf []byte // compressed form of the buffered bytes

	skip, skipped int           // blocks to send uncompressed before compression is tried again; the length of the last such pause, in blocks
	sampled       time.Time     // time when compression was last tried
	began         time.Time     // start of the current interval over which encoding time is measured; in the future while compression is paused
	spent         time.Duration // time spent compressing in the current measuring interval
}

// NewWriter returns a writer of blocks to w.
func NewWriter(w io.Writer) *Writer {
	return &Writer{w: w, now: time.Now, raw: make([]byte, headerSize)}
}

// Write implements [io.Writer].
func (w *Writer) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		part := min(len(p)-n, headerSize+BlockSize-len(w.raw))
		w.raw = append(w.raw, p[n:n+part]...)
		n = n + part
		if len(w.raw) == headerSize+BlockSize {
			err = w.Flush()
		}
	}
	return n, err
}

// Flush writes the buffered bytes as one block.
func (w *Writer) Flush() error {
	block := w.raw
	flag := uint32(0)
	if len(block) == headerSize {
		return nil
	}
	if w.encode(block[headerSize:]) {
		block = w.buf
		flag = compressed
	}
	binary.BigEndian.PutUint32(block, flag|uint32(len(block)-headerSize))
	_, err := w.w.Write(block)
	w.raw = w.raw[:headerSize]
	return err
}

// A Buffer combines small writes.
type Buffer interface {
	io.Writer
	Flush() error
}

// NewBuffer returns a compressing [Writer] if wanted is true. Otherwise it returns a plain buffered writer
// of [BlockSize] bytes.
func NewBuffer(w io.Writer, wanted bool) Buffer {
	if wanted {
		return NewWriter(w)
	}
	return bufio.NewWriterSize(w, BlockSize)
}

// encode tries to compress a block into w.buf, and reports whether the compressed form should be sent.
func (w *Writer) encode(block []byte) bool {
	before := w.now()
	if len(block) < minBlock || before.Before(w.began) {
		return false
	}
	if w.skip > 0 && before.Sub(w.sampled) < resample {
		w.skip--
		return false
	}

	w.buf = encoder().EncodeAll(block, append(w.buf[:0], w.raw[:headerSize]...))
	after := w.now()
	w.skip = 0
	w.sampled = after

	// Cap the measured time, because a longer one means that the process was not running.
	w.spent += min(after.Sub(before), period/10)
	if passed := after.Sub(w.began); passed >= period {
		w.began = after
		if w.spent > passed/2 {
			w.began = after.Add(pause)
		}
		w.spent = 0
	}

	if len(w.buf) > len(block)*9/10 {
		w.skipped = min(2*w.skipped+1, maxSkipped)
		w.skip = w.skipped
		return false
	}
	w.skipped = 0
	return true
}

// A Reader decodes the output of a [Writer]. Its errors for malformed input match [wire.ErrInvalid].
type Reader struct {
	r       io.Reader
	raw     int    // unread bytes of the current uncompressed block
	ready   []byte // unread bytes of the current decompressed block
	in, out []byte
}

// NewReader returns a reader of the blocks in r.
func NewReader(r io.Reader) *Reader { return &Reader{r: r} }

// Read implements [io.Reader].
func (r *Reader) Read(p []byte) (n int, err error) {
	if r.raw == 0 && len(r.ready) == 0 {
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	if r.raw == 0 {
		n = copy(p, r.ready)
		r.ready = r.ready[n:]
		return n, nil
	}
	n, err = r.r.Read(p[:min(len(p), r.raw)])
	r.raw -= n
	if r.raw > 0 {
		err = unexpected(err)
	}
	return n, err
}

// next reads the header of the next block, and decodes the block if it is compressed.
func (r *Reader) next() (err error) {
	var b [headerSize]byte
	if _, err := io.ReadFull(r.r, b[:]); err != nil {
		return err
	}

	header := binary.BigEndian.Uint32(b[:])
	size := int(header &^ compressed)
	if size == 0 || size > BlockSize {
		return fmt.Errorf("%w: invalid block size of %d bytes", wire.ErrInvalid, size)
	}
	if header&compressed == 0 {
		r.raw = size
		return nil
	}

	r.in = slices.Grow(r.in[:0], size)[:size]
	if _, err := io.ReadFull(r.r, r.in); err != nil {
		return unexpected(err)
	}
	if r.out, err = decoder().DecodeAll(r.in, r.out[:0]); err != nil || len(r.out) == 0 {
		return fmt.Errorf("%w: cannot decompress a block", wire.ErrInvalid)
	}
	r.ready = r.out
	return nil
}

func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
