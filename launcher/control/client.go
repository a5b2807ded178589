package control

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// maxReply is the maximum size in bytes of a reply, and of each line of a stream. The largest reply is the
// report of a finished job.
const maxReply = 256 << 20

// A Client sends requests to one server. It is safe for concurrent use.
//
// A request that fails returns an [*Error] from the server, a [*DialError], [ErrNoReply], [ErrDisconnected],
// [ErrProtocol], the error of its context, or an I/O error.
type Client struct {
	Dial Dialer
	// Timeout bounds the wait for the reply of a [Route], or for the start of a stream. Zero means no
	// timeout.
	Timeout time.Duration
}

// Call sends a request and returns the reply.
func (route Route[Request, Reply]) Call(ctx context.Context, c *Client, request Request) (Reply, error) {
	var reply Reply
	err := roundTrip(ctx, c, string(route), request, nil, func(body *bufio.Reader) error {
		line, err := readLine(body, nil, maxReply)
		if err != nil {
			return err
		}
		reply, err = format.UnmarshalJSON[Reply](line, false)
		return err
	})
	return reply, err
}

// Follow sends a request, passes the events and questions of the stream to f, and returns the result.
// If ctx ends, Follow disconnects.
func (route StreamRoute[Request, Result]) Follow(ctx context.Context, c *Client, request Request, f Follower) (Result, error) {
	var result Result
	rest, toServer := io.Pipe()
	err := roundTrip(ctx, c, string(route), request, rest, func(body *bufio.Reader) (err error) {
		result, err = follow[Result](ctx, body, toServer, f)
		return err
	})
	return result, err
}

// roundTrip sends a request on a new connection and calls read with the body of a successful reply. If
// rest is not nil, it continues the request body.
//
// It does not use [http.Transport], which discards an unread reply when a write fails. The result would
// then be lost if the client sent a stop or an answer just as the server sent its last line.
func roundTrip[Request any](ctx context.Context, c *Client, route string, request Request, rest *io.PipeReader, read func(*bufio.Reader) error) error {
	req, err := newRequest(route, request, rest)
	if err != nil {
		return err
	}
	conn, err := c.Dial(ctx)
	if err != nil {
		return &DialError{err}
	}

	disconnect := func() {
		conn.Close()
		if rest != nil {
			_ = rest.Close() // never fails
		}
	}

	var writing sync.WaitGroup
	defer writing.Wait()
	defer disconnect()
	defer context.AfterFunc(ctx, disconnect)()
	writing.Go(func() {
		_ = req.Write(conn) // a write error also makes reading the reply fail
		if rest != nil {
			_ = rest.Close()
		}
	})

	err = readReply(conn, req, c.Timeout, read)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case disconnected(err):
		return ErrDisconnected
	}
	return err
}

func newRequest[Request any](route string, request Request, rest *io.PipeReader) (*http.Request, error) {
	method, path, _ := strings.Cut(route, " ")
	var body io.Reader
	if method == http.MethodPost {
		line, err := format.MarshalJSON(request)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(line)
		if rest != nil {
			body = io.MultiReader(body, rest)
		}
	}

	req, err := http.NewRequest(method, "http://zorilla"+path, body)
	if err != nil {
		return nil, err
	}
	req.Close = true
	req.Header.Set("Content-Type", typeLines)
	return req, nil
}

func readReply(conn net.Conn, req *http.Request, timeout time.Duration, read func(*bufio.Reader) error) error {
	// Setting a deadline fails only on a closed connection, and then the next read fails too.
	if timeout > 0 {
		_ = conn.SetReadDeadline(time.Now().Add(timeout))
	}

	in := bufio.NewReader(conn)
	start, err := in.Peek(len("HTTP/"))
	switch {
	case disconnected(err):
		return ErrNoReply
	case err != nil:
		return err
	case string(start) != "HTTP/":
		return ErrProtocol
	}

	resp, err := http.ReadResponse(in, req) //nolint:bodyclose // Close would read the rest; the caller closes conn
	if err != nil {
		return err
	}
	body := bufio.NewReaderSize(resp.Body, 64<<10)
	if resp.StatusCode != http.StatusOK {
		return readError(body)
	}
	if resp.Header.Get("Content-Type") == typeLines {
		_ = conn.SetReadDeadline(time.Time{})
	}
	return read(body)
}

// readError returns the error in the body of a reply.
func readError(body *bufio.Reader) error {
	line, readErr := readLine(body, nil, maxReply)
	e, err := format.UnmarshalJSON[Error](line, false)
	if err != nil || e.Code == "" {
		return cmp.Or(readErr, ErrProtocol)
	}
	return &e
}

// disconnected reports whether a read failed because the server closed the connection.
func disconnected(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errno.Is(err, syscall.ECONNRESET)
}
