package feed

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// silence is how long a receiver waits for a frame before it opens another stream.
const silence = 4 * heartbeat

var retries = backoff.Policy{First: 50 * time.Millisecond, Max: 5 * time.Second}

// errUnread means that the program no longer reads its input.
var errUnread = errors.New("the input is no longer read")

// A Receiver writes the input of a [Source] to a program.
type Receiver struct {
	// Open opens a stream on which the source serves the input from offset on.
	Open func(ctx context.Context, offset int64) (Stream, error)
	// Accepted is called whenever the source has agreed to that.
	Accepted func()
	// To is the program's input. The receiver closes it only at the end of a complete input.
	To  io.WriteCloser
	Log *slog.Logger

	offset int64 // bytes written to To
}

// Run copies the input until it ends, a write to r.To fails, or ctx ends. It replaces a stream that fails.
func (r *Receiver) Run(ctx context.Context) {
	var pause time.Duration
	for {
		before := r.offset
		err := r.receive(ctx)
		isOver := err == nil || errors.Is(err, errUnread)
		if isOver || ctx.Err() != nil {
			return
		}

		r.Log.Info("cannot receive the standard input", "offset", r.offset, "error", err)
		if r.offset > before {
			pause = 0
		}
		pause = retries.Next(pause)
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}

// receive copies the input from one stream. It returns nil at the end of the input.
func (r *Receiver) receive(ctx context.Context) error {
	stream, err := r.Open(ctx, r.offset)
	if err != nil {
		return err
	}
	defer stream.Reset()
	defer context.AfterFunc(ctx, stream.Reset)()

	buf := make([]byte, maxFrame)
	data, isEnd, err := readFrame(stream, buf)
	if err != nil {
		return err
	}
	r.Accepted()

	// The first confirmation replaces those that were lost with an earlier stream.
	for confirmAt := r.offset; !isEnd; {
		n, err := r.To.Write(data)
		r.offset += int64(n)
		if err != nil {
			return fmt.Errorf("%w: %w", errUnread, err)
		}

		if r.offset >= confirmAt {
			confirmAt = r.offset + confirmEvery
			if err := binary.Write(stream, binary.BigEndian, r.offset); err != nil {
				return err
			}
		}

		data, isEnd, err = readFrame(stream, buf)
		if err != nil {
			return err
		}
	}

	// If the confirmation is lost, the source only believes that it is still needed.
	_ = binary.Write(stream, binary.BigEndian, int64(endOfInput))
	stream.Close()
	r.To.Close()
	return nil
}

// readFrame reads the data of the next frame into buf.
func readFrame(stream Stream, buf []byte) (data []byte, isEnd bool, err error) {
	defer time.AfterFunc(silence, stream.Reset).Stop() // a stream over SSH has no deadlines

	var length int32
	if err := binary.Read(stream, binary.BigEndian, &length); err != nil {
		return nil, false, err
	}
	switch {
	case length == endOfInput:
		return nil, true, nil
	case length < 0 || length > maxFrame:
		return nil, false, fmt.Errorf("invalid frame of %d bytes", length)
	}

	_, err = io.ReadFull(stream, buf[:length])
	return buf[:length], false, err
}
