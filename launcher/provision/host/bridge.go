package host

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// A BridgeConn is a connection over the stdin and stdout of a bridge, which is a process on a host that
// relays them to a socket there. It counts the transferred bytes and records the bridge's exit status.
type BridgeConn struct {
	gat.Process
	timers      timing.Clock
	moved       func(sent, got int)
	outputEnded atomic.Bool   // the bridge's output has ended
	ended       chan struct{} // closed when the bridge has exited
	status      int           // exit status; valid once ended is closed
	stderr      chan string   // receives the start of the bridge's error output
}

// maxBridgeOutput is the number of bytes of a bridge's error output that are stored.
const maxBridgeOutput = 1024

// NewBridgeConn returns a connection over p. It calls moved with the byte counts of each write and read.
// It takes only the clock from ctx.
func NewBridgeConn(ctx context.Context, p gat.Process, moved func(sent, got int)) *BridgeConn {
	c := &BridgeConn{Process: p, timers: timing.ClockOf(ctx), moved: moved, ended: make(chan struct{}), stderr: make(chan string, 1)}
	go func() {
		defer close(c.ended)
		c.status, _ = p.Wait()
	}()
	go func() {
		// The exit status reports failures, so errors of reading are ignored.
		start, _ := io.ReadAll(io.LimitReader(p.Stderr(), maxBridgeOutput))
		c.stderr <- string(start)
		_, _ = io.Copy(io.Discard, p.Stderr())
	}()
	return c
}

// Read implements io.Reader.
func (c *BridgeConn) Read(p []byte) (int, error) {
	n, err := c.Stdout().Read(p)
	c.moved(0, n)
	if err != nil {
		c.outputEnded.Store(true)
	}
	return n, err
}

// Write implements io.Writer.
func (c *BridgeConn) Write(p []byte) (int, error) {
	n, err := c.Stdin().Write(p)
	c.moved(n, 0)
	return n, err
}

// Close ends the bridge. If the bridge's output has already ended, Close first waits up to a second for
// its exit status.
func (c *BridgeConn) Close() error {
	if c.outputEnded.Load() {
		c.awaitExit()
	}
	return c.Process.Close()
}

// CloseWrite closes the bridge's stdin.
func (c *BridgeConn) CloseWrite() error { return c.Stdin().Close() }

// awaitExit waits up to a second for the bridge to exit, and reports whether it has.
func (c *BridgeConn) awaitExit() bool {
	select {
	case <-c.ended:
		return true
	case <-c.timers.After(time.Second):
		return false
	}
}

// NoAgent reports whether the bridge process exited because no hub or pilot runs on the host. It also
// counts if the session's directory is gone, because hubs and pilots remove it when they exit.
func (c *BridgeConn) NoAgent() bool {
	if !c.awaitExit() {
		return false
	}
	filesAreGone := c.status == ExitGone || c.status == exitNotFound
	return filesAreGone || c.status == boot.ExitNoAgent
}

// Failure returns an error with the exit status and the error output of a bridge that has failed. It
// returns nil if the bridge still runs or has succeeded. Call it at most once.
func (c *BridgeConn) Failure() error {
	select {
	case <-c.ended:
	default:
		return nil
	}
	if c.status <= 0 {
		return nil
	}

	select {
	case text := <-c.stderr:
		return fmt.Errorf("the relay command exited with status %d: %q", c.status, strings.TrimSpace(text))
	case <-c.timers.After(time.Second):
		return fmt.Errorf("the relay command exited with status %d", c.status)
	}
}

var _ io.ReadWriteCloser = (*BridgeConn)(nil)

// exitNotFound is the exit status of shells that do not find a command.
const exitNotFound = 127

// Counted wraps conn so that moved is called with the byte counts of each write and read.
func Counted(conn net.Conn, moved func(sent, got int)) net.Conn { return countedConn{conn, moved} }

type countedConn struct {
	net.Conn
	moved func(sent, got int)
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.moved(0, n)
	return n, err
}

func (c countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.moved(n, 0)
	return n, err
}
