package steal

import (
	"bufio"
	"cmp"
	"context"
	"crypto/subtle"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

const (
	maxLine = 16 << 20
	maxIdle = 128 // the most idle connections that are cached for reuse
)

// peer describes another member, whose join event has the data "PORT SECRET". Other users of the host can
// reach that port, so each connection must start with a line that contains the secret.
type peer struct {
	id              ID
	near            bool
	address, secret string
}

// conn is a connection between two members. It carries one request and its reply at a time.
type conn struct {
	net.Conn
	lines *bufio.Scanner
	stop  func() bool
}

// newConn wraps c, and closes it when ctx is done.
func newConn(ctx context.Context, c net.Conn) *conn {
	lines := bufio.NewScanner(c)
	lines.Buffer(nil, maxLine)
	lines.Split(func(data []byte, _ bool) (int, []byte, error) { return bufio.ScanLines(data, false) }) // drop an unterminated last line
	return &conn{c, lines, context.AfterFunc(ctx, func() { c.Close() })}
}

func (c *conn) close() {
	c.stop()
	c.Close()
}

func (c *conn) read(tasks int) (Message, error) {
	if !c.lines.Scan() {
		return Message{}, cmp.Or(c.lines.Err(), io.EOF)
	}
	return parseMessage(c.lines.Text(), tasks)
}

// serve answers the requests of a caller that knows the secret.
func (c *conn) serve(secret string, tasks int, answer func(Message) Message) {
	defer c.close()
	late := time.AfterFunc(Timeout, c.close)
	received := make([]byte, len(secret)+1)
	if _, err := io.ReadFull(c, received); !late.Stop() || err != nil || subtle.ConstantTimeCompare(received, []byte(secret+"\n")) != 1 {
		return
	}
	for m, err := c.read(tasks); err == nil; m, err = c.read(tasks) {
		fmt.Fprintln(c, answer(m)) // the next read reports a failure
	}
}

// caller sends requests to other members. It is safe for concurrent use.
type caller struct {
	tasks int
	mu    sync.Mutex
	idle  map[ID]*conn
}

// call sends m to p and returns the reply, or nil if the call fails or times out.
func (cl *caller) call(ctx context.Context, p peer, m Message) *Message {
	c := cl.swap(p.id, nil)
	if c == nil {
		raw, err := (&net.Dialer{Timeout: Timeout}).DialContext(ctx, "tcp", p.address)
		if err != nil {
			return nil
		}
		c = newConn(ctx, raw)
		fmt.Fprintln(c, p.secret)
	}
	defer time.AfterFunc(Timeout, c.close).Stop()
	fmt.Fprintln(c, m) // the read below reports a failure
	reply, err := c.read(cl.tasks)
	if err != nil {
		c.close()
		return nil
	}
	if other := cl.swap(p.id, c); other != nil {
		other.close()
	}
	return &reply
}

// swap replaces the cached connection to a member with c, which may be nil. It returns the connection that
// the caller now owns: the previous one, or c if the cache is full.
func (cl *caller) swap(id ID, c *conn) *conn {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	old := cl.idle[id]
	delete(cl.idle, id)
	if c == nil {
		return old
	}
	if len(cl.idle) == maxIdle {
		return c
	}
	cl.idle[id] = c
	return old
}
