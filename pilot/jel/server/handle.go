package server

import (
	"bufio"
	"cmp"
	"crypto/subtle"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	ioTimeout = 30 * time.Second // timeout for reading a request, and for writing its response
	maxLinger = 16 << 20         // limit on the bytes discarded after a refused request
)

// serve answers the single request of a connection. It ignores connection errors, which affect only the
// client.
//
//nolint:errcheck // see above
func (w *Worker) serve(c net.Conn) {
	c.SetDeadline(time.Now().Add(ioTimeout))
	r, refused := readRequest(c)
	if refused != nil {
		// Send the refusal, then discard the rest of the request. Closing with unread bytes would reset
		// the connection before the client has read the response.
		refused.write(c)
		if tcp, ok := c.(*net.TCPConn); ok {
			tcp.CloseWrite()
		}
		io.CopyN(io.Discard, c, maxLinger)
		return
	}

	if subtle.ConstantTimeCompare([]byte(r.token), []byte(w.token)) != 1 {
		refusal(http.StatusUnauthorized, `missing or wrong token: send "Authorization: Bearer TOKEN" with the token from the file $ZORILLA_POOL_TOKEN_FILE`).write(c)
		return
	}

	select {
	case w.requests <- struct{}{}:
		defer func() { <-w.requests }()
	default:
		refusal(http.StatusTooManyRequests, "this worker already has the maximum of %d open requests", maxRequests).write(c)
		return
	}

	w.removeIdle(c)
	c.SetDeadline(time.Time{})
	if answer := w.route(c, r); answer != nil {
		c.SetDeadline(time.Now().Add(ioTimeout))
		answer.write(c)
	}
}

// route handles a request and returns its response. It returns nil if it has already written an event
// stream to c.
func (w *Worker) route(c net.Conn, r *request) *response {
	switch r.Method + " " + strings.Trim(r.URL.Path, "/") {
	case "POST join":
		return w.ask(wire.MemberJoined, r.body)
	case "POST leave":
		return w.ask(wire.MemberLeft, r.body)
	case "POST elect":
		return w.ask(wire.MemberElected, r.body)
	case "POST signal":
		return w.ask(wire.MemberSignal, r.body)
	case "POST maybe-dead":
		return w.ask(wire.MemberMaybeDead, r.body)
	case "POST terminate":
		return w.ask(wire.MembershipTerminated, r.body)
	case "GET events":
		after, err := strconv.Atoi(cmp.Or(r.URL.Query().Get("after"), "0"))
		if err != nil || after < 0 {
			return refusal(http.StatusBadRequest, `the parameter "after" must be an event number`)
		}
		if !w.joined.Load() {
			return refused(wire.RefusedNotJoined)
		}
		w.stream(c, after)
		return nil
	}
	return refusal(http.StatusNotFound, "unknown endpoint: use GET /events, or POST /join, /leave, /elect, /signal, /maybe-dead or /terminate")
}

func (w *Worker) member() wire.Attempt { return wire.Attempt{Rank: w.key.Rank, Attempt: w.key.Attempt} }

func (w *Worker) ask(kind wire.MembershipKind, body []byte) *response {
	e, err := parseRequest(kind, body)
	if err != nil {
		return refusal(http.StatusBadRequest, "%v", err)
	}
	e.Member = w.member()
	if kind == wire.MemberJoined {
		e.Host = wire.Clip(w.host, wire.MaxName)
	}

	w.asked.Store(true)
	a := w.server.call(w.ctx.Done(), w.key.Job, e)
	switch {
	case a.Refusal != 0:
		return refused(a.Refusal)
	case kind == wire.MemberJoined:
		w.joined.Store(true)
	}

	entries, _ := w.server.read(w.history)
	// The event is not in the stored history, because the pilot has dropped the job and received it again.
	if a.Event > uint64(len(entries)) {
		return refused(wire.RefusedEnded)
	}
	return &response{http.StatusOK, entries[a.Event-1].line}
}

// stream writes the events whose numbers are greater than after, until the member ends, the pool
// terminates or the client disconnects.
func (w *Worker) stream(c net.Conn, after int) {
	closed := make(chan struct{})
	w.running.Go(func() {
		defer close(closed)
		io.CopyN(io.Discard, c, maxHead) //nolint:errcheck // any end will do
	})

	out := bufio.NewWriter(c)
	head := newResponse(http.StatusOK, "application/jsonl")
	head.Write(out) //nolint:errcheck // Flush returns it
	me := w.member()

	// Scan from the first event, because the event that ends the stream may have a number below the
	// parameter after.
	for next := 0; ; {
		entries, grown := w.server.read(w.history)
		for ; next < len(entries); next++ {
			e := &entries[next]
			if next >= after && (len(e.to) == 0 || slices.Contains(e.to, me)) {
				out.Write(e.line) //nolint:errcheck // Flush returns it
			}
			isOwnEnd := e.member == me && (e.kind == wire.MemberLeft || e.kind == wire.MemberDied)
			if e.kind == wire.MembershipTerminated || isOwnEnd {
				out.Flush() //nolint:errcheck // the stream ends anyway
				return
			}
		}

		if out.Flush() != nil {
			return
		}
		select {
		case <-grown:
		case <-closed:
			return
		}
	}
}

// refusalTexts has the error message that a worker gets for each reason why the job's primary refuses a request.
var refusalTexts = map[wire.MembershipRefusal]string{
	wire.RefusedNotJoined:    "this worker has not joined the pool",
	wire.RefusedEnded:        "this worker has left the pool, or was declared dead",
	wire.RefusedClosed:       "the pool is closed to new members",
	wire.RefusedOtherWorld:   "either all members or none must request a closed world",
	wire.RefusedTerminated:   "the pool has terminated",
	wire.RefusedNoSuchMember: "there is no such member",
	wire.RefusedFull:         "the pool has reached its size limit for signals, candidacies and suspicions",
	wire.RefusedNotRequest:   "members cannot request this kind of event",
}

// refused returns the HTTP response to a membership request that was refused for the given reason.
func refused(why wire.MembershipRefusal) *response {
	status := http.StatusConflict
	if why == wire.RefusedTerminated {
		status = http.StatusGone
	}
	return refusal(status, "%s", refusalTexts[why])
}
