// Package compress compresses a stream with zstd, as long as that makes it quicker.
//
// The stream is a series of blocks, each behind four bytes: its length, and in the top bit whether it is
// compressed. Blocks are independent, so all streams of a process share a few encoders and decoders. A
// [Writer] sends blocks as they are when samples do not shrink, and when the link is faster than the encoder.
package compress

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	headerSize = 4
	compressed = 1 << 31
	maxBlock   = 64 << 10
	leastBlock = 4 << 10 // smaller ones are not worth the time
	maxSkipped = 64      // blocks between two samples of what does not shrink
	coders     = 2       // at work at once

	resample = 10 * time.Millisecond // between two samples at most: on a slow link they cost nothing
	period   = 50 * time.Millisecond // over which the encoder's share of the time is taken
	pause    = time.Second           // of an encoder that was the bottleneck
)

// The options are constant and valid, so there are no errors.
var (
	encoder = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(maxBlock), zstd.WithEncoderCRC(false),
			zstd.WithAllLitEntropyCompression(true), zstd.WithEncoderConcurrency(coders), zstd.WithLowerEncoderMem(true))
		return e
	})
	decoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(coders), zstd.WithDecoderMaxMemory(2*maxBlock))
		return d
	})
)

// A Writer writes blocks. It holds nothing back.
type Writer struct {
	w   io.Writer
	now func() time.Time
	buf []byte

	skip, skipped int           // blocks until the next sample; before the last one
	sampled       time.Time     // when that was
	began         time.Time     // of this period; in the future during a pause
	spent         time.Duration // in the encoder since then
}

// NewWriter returns a writer of blocks to w.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w, now: time.Now} }

// Write implements [io.Writer].
func (w *Writer) Write(p []byte) (n int, err error) {
	for block := range slices.Chunk(p, maxBlock) {
		w.buf = append(w.buf[:0], make([]byte, headerSize)...)
		flag := uint32(compressed)
		if !w.encode(block) {
			w.buf, flag = append(w.buf[:headerSize], block...), 0
		}
		binary.BigEndian.PutUint32(w.buf, flag|uint32(len(w.buf)-headerSize))
		if _, err := w.w.Write(w.buf); err != nil {
			return n, err
		}
		n += len(block)
	}
	return n, nil
}

// encode appends a compressed block to the buffer, and reports whether that pays.
func (w *Writer) encode(block []byte) bool {
	before := w.now()
	if len(block) < leastBlock || before.Before(w.began) {
		return false
	}
	if w.skip > 0 && before.Sub(w.sampled) < resample {
		w.skip--
		return false
	}
	w.buf = encoder().EncodeAll(block, w.buf)
	after := w.now()
	w.skip, w.sampled = 0, after
	w.spent += min(after.Sub(before), period/10) // in a longer time the process did not run
	if passed := after.Sub(w.began); passed >= period {
		if w.began = after; w.spent > passed/2 {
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

// A Reader reads what a [Writer] has written. Its errors for anything else match [wire.ErrInvalid].
type Reader struct {
	r       io.Reader
	raw     int    // bytes that are left of a block that is not compressed
	ready   []byte // what is left of one that was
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
	if r.raw -= n; r.raw > 0 {
		err = unexpected(err)
	}
	return n, err
}

// next begins a block.
func (r *Reader) next() (err error) {
	var b [headerSize]byte
	if _, err := io.ReadFull(r.r, b[:]); err != nil {
		return err
	}
	header := binary.BigEndian.Uint32(b[:])
	size := int(header &^ compressed)
	if size == 0 || size > maxBlock {
		return fmt.Errorf("%w: block of %d bytes", wire.ErrInvalid, size)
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
		return fmt.Errorf("%w: a compressed block is damaged", wire.ErrInvalid)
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
