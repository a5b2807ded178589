package transport

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// writeTimeout bounds the writing of one request or reply.
const writeTimeout = time.Minute

// An Opener opens streams to other nodes. [Endpoint] implements it.
type Opener interface {
	OpenStream(ctx context.Context, to wire.NodeID, kind wire.StreamKind) (*Stream, error)
}

// Call opens a stream to a node, sends a request, reads one reply of type R and closes the stream.
//
// A request or reply is a pointer to a [wire.Message], or to any other value that
// [wire.WriteValue] can encode. The kind of the stream determines its size limit and its timeout.
// A reply that is too large, invalid or of another type is an error that matches [wire.ErrInvalid].
// A timeout matches [os.ErrDeadlineExceeded]. If ctx ends first, Call returns its cause.
func Call[R any](ctx context.Context, o Opener, to wire.NodeID, kind wire.StreamKind, request any) (*R, error) {
	s, err := o.OpenStream(ctx, to, kind)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return Exchange[R](ctx, s, kind, request)
}

// Send opens a stream to a node and sends a request. The caller continues on the stream, for example
// with [Receive], and closes it.
func Send(ctx context.Context, o Opener, to wire.NodeID, kind wire.StreamKind, request any) (*Stream, error) {
	s, err := o.OpenStream(ctx, to, kind)
	if err != nil {
		return nil, err
	}
	if err := write(ctx, s, request); err != nil {
		return nil, err
	}
	return s, nil
}

// Exchange is [Call] on a connection that is already open. After a success the connection stays
// open, without a deadline and independent of ctx. After an error it is reset.
func Exchange[R any](ctx context.Context, c io.ReadWriteCloser, kind wire.StreamKind, request any) (*R, error) {
	if err := write(ctx, c, request); err != nil {
		return nil, err
	}
	return Receive[R](ctx, c, kind)
}

// Receive reads the next reply, as [Exchange] does.
func Receive[R any](ctx context.Context, c io.ReadCloser, kind wire.StreamKind) (*R, error) {
	rule := streamRules[kind]
	return read[R](ctx, c, rule.maxReply, rule.replyTimeout)
}

// Handle returns the handler for a stream that carries one request of type Q and one reply.
// It resets the stream if no valid request arrives in time, or if f returns nil.
func Handle[Q, R any](f func(ctx context.Context, from Peer, request *Q) *R) Handler {
	return HandleStream(func(ctx context.Context, s *Stream, request *Q) {
		reply := f(ctx, s.Peer(), request)
		if reply == nil {
			s.Reset()
			return
		}
		Reply(s, reply)
	})
}

// HandleStream returns the handler for a stream that begins with a request of type Q and then
// belongs to f. It resets the stream if no valid request arrives in time.
func HandleStream[Q any](f func(ctx context.Context, s *Stream, request *Q)) Handler {
	return func(ctx context.Context, s *Stream) {
		request, err := ReadRequest[Q](ctx, s, s.Kind())
		if err == nil {
			f(ctx, s, request)
		}
	}
}

// ReadRequest reads the request with which a connection begins, for protocols that also run on
// other connections than a [Stream]. After an error the connection is reset.
func ReadRequest[Q any](ctx context.Context, c io.ReadCloser, kind wire.StreamKind) (*Q, error) {
	rule := streamRules[kind]
	return read[Q](ctx, c, rule.maxRequest, rule.requestTimeout)
}

// Reply sends a reply and reports whether it was written. If not, the connection is reset, so the
// caller at the other end gets an error.
func Reply(c io.WriteCloser, reply any) bool {
	return write(context.Background(), c, reply) == nil
}

func write(ctx context.Context, c io.WriteCloser, v any) error {
	return withTimeout(ctx, c, writeTimeout, func() error {
		if m, ok := v.(wire.Message); ok {
			return wire.WriteFrame(c, m)
		}
		return wire.WriteValue(c, v)
	})
}

func read[T any](ctx context.Context, c io.ReadCloser, limit int, timeout time.Duration) (*T, error) {
	var v *T
	err := withTimeout(ctx, c, timeout, func() (err error) {
		v, err = wire.Read[T](c, limit)
		return err
	})
	if err != nil {
		return nil, err
	}
	return v, nil
}

// withTimeout runs f, which reads or writes c. It resets c if f fails, if ctx ends, or if the timeout
// is not zero and passes. It does not use deadlines, because a stream over SSH has none.
func withTimeout(ctx context.Context, c io.Closer, timeout time.Duration, f func() error) error {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = timing.WithTimeoutCause(ctx, timeout, os.ErrDeadlineExceeded)
		defer cancel()
	}
	stop := context.AfterFunc(ctx, func() { reset(c) })
	err := f()
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		reset(c)
	}
	return err
}

// reset closes a connection. If it is a stream, the other end gets an error and not io.EOF.
func reset(c io.Closer) {
	if s, ok := c.(interface{ Reset() }); ok {
		s.Reset()
	}
	_ = c.Close()
}
