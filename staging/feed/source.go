package feed

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// ErrNotKept matches the error for a part of the input that a [Source] no longer has.
var ErrNotKept = errors.New("the piped input cannot be read again")

// A Source reads a pipe, and serves it to one receiver at a time. It is safe for concurrent use.
//
// Until the first call of [Source.Serve] it reads as much as its file takes. From then on, a slow receiver blocks the
// writer of the pipe.
type Source struct {
	file  *os.File      // nil if the input of an earlier launcher is lost
	ended chan struct{} // closed when end is set

	mu        sync.Mutex
	changed   chan struct{} // closed and replaced after each change
	size      int64         // bytes that were read
	kept      int64         // bytes in the file
	notKept   error         // why the file takes no more; nil while it does
	tail      bytes.Buffer  // the last bytes that were read, if they are neither in the file nor confirmed
	end       error         // why the pipe has ended; io.EOF if the input is complete
	confirmed int64         // the highest offset that a receiver has confirmed
	isAwaited bool          // see [Source.IsAwaited]
	isClosed  bool
	stopServe context.CancelFunc // ends the latest call of Serve; nil before the first
}

// NewSource starts to read a pipe, and keeps its first limit bytes in a new file at path. The caller must close the
// source, and then call [Remove].
func NewSource(pipe io.Reader, path string, limit int64) (*Source, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}

	s := &Source{file: file, ended: make(chan struct{}), changed: make(chan struct{}), isAwaited: true}
	go s.read(pipe, limit) // a read from a pipe cannot be interrupted, so Close does not wait for it
	return s, nil
}

// Reopen returns the source of a launcher that was killed. It has no data unless that launcher has called [Source.Save].
func Reopen(path string) *Source {
	s := &Source{ended: make(chan struct{}), changed: make(chan struct{}), isAwaited: true}
	close(s.ended)
	s.end = fmt.Errorf("%w, because the process that read the pipe has ended", ErrNotKept)

	text, _ := os.ReadFile(sizePath(path)) // the text is then not a number
	size, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return s
	}
	file, err := os.Open(path)
	if err != nil {
		return s
	}

	s.file = file
	s.size = size
	s.kept = size
	s.end = io.EOF
	s.isAwaited = false // until a receiver asks
	return s
}

// sizePath returns the path of the file that marks the input at path as complete, and has its size.
func sizePath(path string) string { return path + ".size" }

// Remove removes the files of a source, if there are any.
func Remove(path string) {
	os.Remove(sizePath(path))
	os.Remove(path)
}

// read copies the pipe into the source, until the pipe ends or the source is closed.
func (s *Source) read(pipe io.Reader, limit int64) {
	buf := make([]byte, maxFrame)
	var size int64
	var notKept error

	for s.awaitRoom() {
		n, end := pipe.Read(buf)
		data := buf[:n]

		written := 0
		if notKept == nil {
			written, notKept = s.keep(data, size, limit)
		}
		size += int64(n)

		s.update(func() {
			s.size = size
			s.kept += int64(written)
			s.notKept = notKept
			s.tail.Write(data[written:])
			s.end = end
		})
		if end != nil {
			close(s.ended)
			return
		}
	}
}

// keep appends data to the file, which has size bytes. It returns an error if the file does not take all of it.
func (s *Source) keep(data []byte, size, limit int64) (int, error) {
	n, err := s.file.Write(data[:min(int64(len(data)), limit-size)])
	switch {
	case err != nil:
		return n, fmt.Errorf("it could not be stored: %w", err)
	case n < len(data):
		return n, fmt.Errorf("only its first %s is kept, and more has been read", bytesize.Format(limit))
	}
	return n, nil
}

// awaitRoom waits until more of the pipe may be read. It returns false if the source is closed.
func (s *Source) awaitRoom() bool {
	for {
		s.mu.Lock()
		readsAhead := s.stopServe == nil && s.notKept == nil
		hasRoom := readsAhead || s.size < s.confirmed+window
		isClosed := s.isClosed
		changed := s.changed
		s.mu.Unlock()

		if hasRoom || isClosed {
			return !isClosed
		}
		<-changed
	}
}

// update calls change with the lock held, and wakes all who wait for a change.
func (s *Source) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.changed)
	s.changed = make(chan struct{})
}

// Ended returns a channel that is closed when the pipe has ended or failed.
func (s *Source) Ended() <-chan struct{} { return s.ended }

// IsInFile reports whether the pipe has ended, and the file has all of it.
func (s *Source) IsInFile() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.end == io.EOF && s.kept == s.size
}

// IsAwaited reports whether the latest receiver, or the first one if none has asked yet, still lacks input.
func (s *Source) IsAwaited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isAwaited
}

// Size returns the number of bytes that were read, and whether they are the whole input.
func (s *Source) Size() (size int64, isComplete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.size, s.end == io.EOF
}

// Save makes the input available to [Reopen], if [Source.IsInFile].
func (s *Source) Save() error {
	if !s.IsInFile() {
		return nil
	}
	if err := disk.SyncFile(s.file); err != nil {
		return err
	}

	// A partly written number would make a truncated input look complete.
	size, _ := s.Size()
	path := sizePath(s.file.Name())
	return disk.WriteFile(path, strconv.AppendInt(nil, size, 10), 0o600)
}

// Close stops reading the pipe, and closes the file. No call of Serve or Save may be running.
func (s *Source) Close() {
	s.update(func() { s.isClosed = true })
	s.file.Close()
}

// Serve sends the input from offset on, and releases the stream. It returns nil when the receiver has confirmed the end,
// the stream has failed, ctx has ended, or Serve is called again. An error means that no receiver can get the input.
func (s *Source) Serve(ctx context.Context, stream Stream, offset int64) error {
	ctx, cancel := context.WithCancel(ctx)
	var confirming sync.WaitGroup
	defer confirming.Wait()
	defer cancel()
	context.AfterFunc(ctx, stream.Reset)

	s.update(func() {
		if s.stopServe != nil {
			s.stopServe()
		}
		s.stopServe = cancel
		s.isAwaited = true
	})
	if err := s.checkOffset(offset); err != nil {
		return err
	}

	confirming.Go(func() {
		defer cancel()
		s.readConfirmations(ctx, stream)
	})
	return s.send(ctx, stream, offset)
}

// tailOffset returns the offset of s.tail in the input. The caller holds s.mu.
func (s *Source) tailOffset() int64 { return s.size - int64(s.tail.Len()) }

// checkOffset returns an error unless the source can send everything from offset on.
func (s *Source) checkOffset(offset int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	tailAt := s.tailOffset()
	switch {
	case s.end != nil && s.end != io.EOF:
		return s.end
	case offset < 0 || offset > s.size:
		return fmt.Errorf("invalid offset %d in an input of %d bytes", offset, s.size)
	case offset < tailAt && s.kept < tailAt:
		return fmt.Errorf("%w, because %w", ErrNotKept, s.notKept)
	}
	return nil
}

// send writes frames until ctx ends or the stream fails. It returns only the errors of the input.
func (s *Source) send(ctx context.Context, stream Stream, offset int64) error {
	frame := make([]byte, headerSize+maxFrame)
	write := func(length int) bool {
		binary.BigEndian.PutUint32(frame, uint32(length))
		_, err := stream.Write(frame[:headerSize+max(length, 0)])
		return err == nil
	}
	idle := time.NewTicker(heartbeat)
	defer idle.Stop()

	for n := 0; write(n); offset += int64(n) {
		var changed <-chan struct{}
		var err error
		n, changed, err = s.readAt(frame[headerSize:], offset)
		for n == 0 && err == nil && awaitChange(ctx, changed, idle.C) {
			n, changed, err = s.readAt(frame[headerSize:], offset)
		}

		switch {
		case ctx.Err() != nil:
			return nil
		case err == io.EOF:
			if write(endOfInput) {
				<-ctx.Done()
			}
			return nil
		case err != nil:
			return err
		}
	}
	return nil
}

// awaitChange reports whether changed was closed before a heartbeat was due or ctx ended.
func awaitChange(ctx context.Context, changed <-chan struct{}, heartbeat <-chan time.Time) bool {
	select {
	case <-changed:
		return true
	case <-heartbeat:
	case <-ctx.Done():
	}
	return false
}

// readAt copies the input at offset to p, and does not wait. If there is none yet, it returns a channel that is closed
// at the next change. The error is io.EOF only at the end of a complete input.
func (s *Source) readAt(p []byte, offset int64) (n int, changed <-chan struct{}, err error) {
	s.mu.Lock()
	kept := s.kept
	inTail := offset - s.tailOffset()
	switch {
	case offset < kept: // the file is read below, without the lock
	case offset == s.size:
		changed = s.changed
		err = s.end
	case inTail < 0:
		err = ErrNotKept
	default:
		n = copy(p, s.tail.Bytes()[inTail:])
	}
	s.mu.Unlock()
	if offset >= kept {
		return n, changed, err
	}

	n, err = s.file.ReadAt(p[:min(int64(len(p)), kept-offset)], offset)
	if err == io.EOF {
		err = fmt.Errorf("%w, because its copy %s was truncated", ErrNotKept, s.file.Name())
	}
	return n, nil, err
}

// readConfirmations releases the input that the receiver has confirmed, until the stream ends.
func (s *Source) readConfirmations(ctx context.Context, stream Stream) {
	for {
		var offset int64
		if binary.Read(stream, binary.BigEndian, &offset) != nil {
			return
		}

		s.update(func() {
			switch {
			case ctx.Err() != nil: // a later receiver may need these bytes
			case offset == endOfInput:
				s.isAwaited = s.end != io.EOF
			case offset > s.confirmed && offset <= s.size:
				s.confirmed = offset
				s.tail.Next(int(max(0, offset-s.tailOffset())))
			}
		})
	}
}
