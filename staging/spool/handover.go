package spool

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// When a pilot must leave, it sends the output that the launcher has not yet received to a hub, in blocks.
// A block is the offset in the output (8 bytes), the size (4 bytes) and the data. The last block is an
// empty one at the end of the output. Bytes that the launcher acknowledges meanwhile are skipped.

const (
	handoverHead = 8 + 4
	maxHandover  = 1 << 30 // limit on the bytes of one worker's stdout or stderr that a hub accepts; more than a [Spool] ever buffers
)

// HandOver writes to w the part of the worker's output that the launcher has not acknowledged, so that a
// hub can deliver it: see [TakeOver]. The output must have ended. The spool continues to work as before.
func (s *Spool) HandOver(w io.Writer) error {
	if _, ended := s.Size(); !ended {
		return errors.New("cannot hand over an output that is still being written")
	}
	buf := make([]byte, handoverHead+maxBlock)
	for off := int64(0); ; {
		off = max(off, s.ackedBytes())
		n, _, err := s.next(buf[handoverHead:], off)
		if err != nil {
			if s.ackedBytes() > off {
				continue // the launcher has just acknowledged the bytes at this offset, so skip them
			}
			return err
		}
		binary.BigEndian.PutUint64(buf, uint64(off))
		binary.BigEndian.PutUint32(buf[8:], uint32(n))
		if _, err := w.Write(buf[:handoverHead+n]); err != nil || n == 0 {
			return err
		}
		off += int64(n)
	}
}

// TakeOver reads the data that [Spool.HandOver] wrote for an output of size bytes, and stores it in a file
// in dir. Before it writes a block, it passes the block's size to reserve, and stops if that fails. It returns a spool
// on which to call [Spool.Deliver] and finally [Spool.Drop]. The spool has no open file between those calls, so a
// process can have thousands. If log is nil, nothing is logged.
func TakeOver(r io.Reader, key wire.Output, size int64, dir string, reserve func(int64) error, log *slog.Logger) (*Spool, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	f, err := os.CreateTemp(dir, "output-")
	if err != nil {
		return nil, disk.Error(err)
	}

	s := spoolOfFile(f, key, size, log)
	s.acked, err = takeBlocks(r, f, size, reserve)
	if err := errors.Join(err, disk.Error(f.Close())); err != nil {
		s.Drop()
		return nil, fmt.Errorf("output of worker %d: %w", key.Rank, err)
	}
	if s.acked == size {
		s.Drop() // the launcher has everything
	}
	return s, nil
}

// spoolOfFile returns the spool of a complete output that is in f.
func spoolOfFile(f *os.File, key wire.Output, size int64, log *slog.Logger) *Spool {
	s := &Spool{
		key: key, o: Options{MaxSpill: size + 1, Log: log}, // MaxSpill exceeds the size, so each byte's file offset equals its stream offset
		data: make(chan struct{}, 1), space: make(chan struct{}, 1), done: make(chan struct{}), ended: make(chan struct{}),
		ring: ring{start: size, end: size}, spill: f, isEnd: true,
	}
	close(s.ended)
	return s
}

// Stored describes a spool of [TakeOver] for another process.
type Stored struct {
	Key        wire.Output
	Path       string // empty if the launcher has the whole output
	From, Size int64  // the file has the bytes between these offsets
}

// Stored describes the file of a spool of [TakeOver], which is not synced. Call it before [Spool.Deliver].
func (s *Spool) Stored() Stored {
	stored := Stored{Key: s.key, From: s.acked, Size: s.ring.end}
	if s.spill != nil {
		stored.Path = s.spill.Name()
	}
	return stored
}

// Validate returns an error that matches [wire.ErrInvalid] if the key or the offsets are impossible.
func (stored Stored) Validate() error {
	inOrder := 0 <= stored.From && stored.From <= stored.Size
	if !inOrder || stored.Size > wire.MaxBytes {
		return fmt.Errorf("%w: an output is stored from offset %d to %d", wire.ErrInvalid, stored.From, stored.Size)
	}
	return stored.Key.Validate()
}

// Open returns a spool like that of [TakeOver]. A file that is gone was removed after its delivery. Stored must be valid.
func (stored Stored) Open(log *slog.Logger) *Spool {
	s := spoolOfFile(nil, stored.Key, stored.Size, log)
	s.acked = stored.Size
	if f, err := os.Open(stored.Path); err == nil {
		f.Close()
		s.spill = f
		s.acked = stored.From
	}
	return s
}

// takeBlocks copies blocks from r to f. It returns the offset from which the file has all bytes of the
// output.
func takeBlocks(r io.Reader, f *os.File, size int64, reserve func(int64) error) (from int64, err error) {
	buf := make([]byte, min(size, maxBlock))
	for next, sum := int64(0), int64(0); ; {
		var head [handoverHead]byte
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return 0, err
		}

		off := int64(binary.BigEndian.Uint64(head[:]))
		n := int64(binary.BigEndian.Uint32(head[8:]))
		sum += n
		tooLarge := n > maxBlock || sum > maxHandover
		endsEarly := n == 0 && off != size
		misplaced := off < next || off > size-n || endsEarly
		if tooLarge || misplaced {
			return 0, fmt.Errorf("%w: a block of %d bytes at offset %d does not fit an output of %d bytes", wire.ErrInvalid, n, off, size)
		}
		if off > next {
			from = off
		}
		if n == 0 {
			return from, nil
		}

		if err := reserve(n); err != nil {
			return 0, err
		}
		if _, err := io.ReadFull(r, buf[:n]); err != nil {
			return 0, err
		}
		if _, err := f.WriteAt(buf[:n], off); err != nil {
			return 0, disk.Error(err)
		}
		next = off + n
	}
}

// Deliver tries once to send the launcher the output that [TakeOver] received from a departing pilot. It returns nil
// when everything is acknowledged. Unless the error matches [staging.ErrSuperseded], another call resumes the output.
func (s *Spool) Deliver(ctx context.Context, open func(context.Context) (staging.Stream, error)) error {
	if s.spill != nil {
		f, err := os.Open(s.spill.Name())
		if err != nil {
			return err
		}
		defer f.Close()
		s.spill = f
	}
	return s.sendOver(ctx, open)
}

// Drop removes the file in which [TakeOver] stored a worker's output.
func (s *Spool) Drop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropSpill()
}
