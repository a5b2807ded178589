package access

import (
	"context"
	"io"
	"time"
)

// ChannelDirVariable is the environment variable with the path of a directory that a host's workers may
// create and share. It is set for workers that have a channel, which connects their standard input to a
// program on the user's machine. The directory is removed when the pilot's last such worker has ended.
const ChannelDirVariable = "ZORILLA_CHANNEL_DIR"

// ChannelTimeout bounds the opening of a channel between a worker's standard input and the user's program.
// It also bounds the wait for one direction to end after the other.
const ChannelTimeout = time.Minute

// MaxChannelFrame is the maximum size of a channel's first frame, in bytes.
const MaxChannelFrame = 4 << 10

// ChannelWorker identifies to the user's program the worker at the other end of a channel.
type ChannelWorker struct {
	Rank, Attempt int
	Site, Host    string
}

// A ChannelConn is a connection whose two directions can be closed separately.
type ChannelConn interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// CopyChannel copies between the two ends of a channel, and closes them. Unlike [Join], it never
// resets a connection, so the bytes that a process wrote before it died still arrive.
func CopyChannel(ctx context.Context, a, b ChannelConn) {
	closeBoth := func() { a.Close(); b.Close() }
	defer closeBoth()
	defer context.AfterFunc(ctx, closeBoth)()
	ended := make(chan struct{}, 2)
	pass := func(to, from ChannelConn) {
		if _, err := io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 64<<10)); err != nil {
			defer io.Copy(io.Discard, from) //nolint:errcheck // only drains the input, so that its writer does not block
		}
		to.CloseWrite() //nolint:errcheck // the peer may have exited
		ended <- struct{}{}
	}
	go pass(a, b)
	go pass(b, a)
	<-ended
	defer time.AfterFunc(ChannelTimeout, closeBoth).Stop()
	<-ended
}
