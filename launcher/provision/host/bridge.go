package host

import (
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// A bridgeConn is the conversation with a bridge as a connection. It counts what
// passes, and knows how the bridge ended.
type BridgeConn struct {
	gat.Process
	moved  func(sent, got int)
	silent atomic.Bool   // the bridge's output has ended
	ended  chan struct{} // closed when the bridge has
	status int           // its exit status; valid once it has ended
}

func NewBridgeConn(p gat.Process, moved func(sent, got int)) *BridgeConn {
	c := &BridgeConn{Process: p, moved: moved, ended: make(chan struct{})}
	go func() {
		defer close(c.ended)
		c.status, _ = p.Wait()
	}()
	go io.Copy(io.Discard, p.Stderr()) //nolint:errcheck // it only drains the stream; the exit status reports failures
	return c
}

// Read implements io.Reader.
func (c *BridgeConn) Read(p []byte) (int, error) {
	n, err := c.Stdout().Read(p)
	c.moved(0, n)
	if err != nil {
		c.silent.Store(true)
	}
	return n, err
}

// Write implements io.Writer.
func (c *BridgeConn) Write(p []byte) (int, error) {
	n, err := c.Stdin().Write(p)
	c.moved(n, 0)
	return n, err
}

// Close ends the bridge. One that is about to end is let, for its exit status.
func (c *BridgeConn) Close() error {
	if c.silent.Load() {
		c.rest()
	}
	return c.Process.Close()
}

// CloseWrite ends the bridge's input.
func (c *BridgeConn) CloseWrite() error { return c.Stdin().Close() }

// rest waits a moment for the end of the bridge, and reports whether it ended.
func (c *BridgeConn) rest() bool {
	select {
	case <-c.ended:
		return true
	case <-time.After(time.Second):
		return false
	}
}

// NoAgent reports whether the bridge ended because there is no agent, or not even the
// pilot's binary: agents that leave take it with them.
func (c *BridgeConn) NoAgent() bool {
	return c.rest() && (c.status == boot.ExitNoAgent || c.status == exitNotFound)
}

var _ io.ReadWriteCloser = (*BridgeConn)(nil)

// exitNotFound is the exit status of shells that do not find a command.
const exitNotFound = 127

// Counted returns a connection that counts what passes through it.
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
