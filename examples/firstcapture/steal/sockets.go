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
	maxIdle = 128 // connections that are kept for the next call
)

// peer is a member as it has joined: its data are "PORT SECRET". Other users can reach that port,
// so a connection begins with the secret on a line.
type peer struct {
	id              ID
	near            bool
	address, secret string
}

// conn carries one request at a time, and its reply.
type conn struct {
	net.Conn
	lines *bufio.Scanner
	stop  func() bool
}

// newConn wraps a connection, which ends with ctx.
func newConn(ctx context.Context, c net.Conn) *conn {
	lines := bufio.NewScanner(c)
	lines.Buffer(nil, maxLine)
	lines.Split(func(data []byte, _ bool) (int, []byte, error) { return bufio.ScanLines(data, false) }) // no half lines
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
	said := make([]byte, len(secret)+1)
	if _, err := io.ReadFull(c, said); !late.Stop() || err != nil || subtle.ConstantTimeCompare(said, []byte(secret+"\n")) != 1 {
		return
	}
	for m, err := c.read(tasks); err == nil; m, err = c.read(tasks) {
		fmt.Fprintln(c, answer(m)) // the next read tells of an error
	}
}

// caller makes calls from any goroutine.
type caller struct {
	tasks int
	mu    sync.Mutex
	idle  map[ID]*conn
}

// call returns the reply, or nil.
func (k *caller) call(ctx context.Context, p peer, m Message) *Message {
	c := k.swap(p.id, nil)
	if c == nil {
		raw, err := (&net.Dialer{Timeout: Timeout}).DialContext(ctx, "tcp", p.address)
		if err != nil {
			return nil
		}
		c = newConn(ctx, raw)
		fmt.Fprintln(c, p.secret)
	}
	defer time.AfterFunc(Timeout, c.close).Stop()
	fmt.Fprintln(c, m) // the read tells of an error
	reply, err := c.read(k.tasks)
	if err != nil {
		c.close()
		return nil
	}
	if other := k.swap(p.id, c); other != nil {
		other.close()
	}
	return &reply
}

// swap keeps a connection to a member, or none, and returns the one that is not kept any more.
func (k *caller) swap(id ID, c *conn) *conn {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.idle[id]
	delete(k.idle, id)
	if c == nil {
		return old
	}
	if len(k.idle) == maxIdle {
		return c
	}
	k.idle[id] = c
	return old
}
