package control

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// Content types of replies.
const (
	typeJSON  = "application/json"
	typeLines = "application/x-ndjson"
)

// Limits bounds the resources that clients can use on a server.
type Limits struct {
	MaxConns   int           // connections that are served at a time; more wait
	MaxRequest int           // bytes of a request, and of each later line that a client sends
	Timeout    time.Duration // timeout for receiving a request, and for sending the reply of a [Route]
}

// An API is a set of routes with their handlers.
type API struct {
	limits Limits
	mux    *http.ServeMux
}

// NewAPI returns an API without routes. [Route.Handle] and [StreamRoute.Handle] add them.
func NewAPI(limits Limits) *API {
	a := &API{limits: limits, mux: http.NewServeMux()}
	a.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		text := fmt.Sprintf("the process does not support %s %s, because another version of zorilla started it", r.Method, r.URL.Path)
		a.replyError(w, &Error{Code: CodeUnknownRoute, Message: text})
	})
	return a
}

// ServeHTTP implements [http.Handler].
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) { a.mux.ServeHTTP(w, r) }

// None is the request or the reply of a route that has none. It is the request type of every GET route.
type None struct{}

// A Route is an operation with one request and one reply. Its value is "METHOD /path".
type Route[Request, Reply any] string

// Handle adds the route to an API. The context of f ends when the client disconnects or the server closes.
func (route Route[Request, Reply]) Handle(a *API, f func(context.Context, Request) (Reply, error)) {
	a.mux.HandleFunc(string(route), func(w http.ResponseWriter, r *http.Request) {
		request, err := readRequest[Request](r, bufio.NewReader(r.Body), a.limits.MaxRequest)
		if err != nil {
			a.replyError(w, err)
			return
		}
		reply, err := f(r.Context(), request)
		if err != nil {
			a.replyError(w, err)
			return
		}
		data, err := format.MarshalJSON(reply)
		if err != nil {
			a.replyError(w, err)
			return
		}
		a.reply(w, http.StatusOK, data)
	})
}

// A StreamRoute is an operation that sends events and asks questions before it returns its result.
// Its value is "METHOD /path".
type StreamRoute[Request, Result any] string

// Handle adds the route to an API. The context of f ends when the client disconnects or the server closes.
func (route StreamRoute[Request, Result]) Handle(a *API, f func(context.Context, Request, *Stream) (Result, error)) {
	a.mux.HandleFunc(string(route), func(w http.ResponseWriter, r *http.Request) {
		body := bufio.NewReader(r.Body)
		request, err := readRequest[Request](r, body, a.limits.MaxRequest)
		if err != nil {
			a.replyError(w, err)
			return
		}
		// Errors of the response controller can be ignored. They mean that the connection is closed, which
		// ends the request's context, or that the response writer does not need the call.
		rc := http.NewResponseController(w)
		_ = rc.EnableFullDuplex()
		_ = rc.SetReadDeadline(time.Time{})
		w.Header().Set("Content-Type", typeLines)
		_ = rc.Flush()

		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		s := newStream(flushingWriter{w, rc}, rc.SetWriteDeadline)
		var receiving sync.WaitGroup
		receiving.Go(func() {
			// A client that has nothing more to send may end the request body and continue to read.
			if err := s.receive(body, a.limits.MaxRequest); !errors.Is(err, io.EOF) {
				cancel()
			}
		})
		s.Finish(f(ctx, request, s))
		_ = rc.SetReadDeadline(time.Now())
		receiving.Wait()
	})
}

// readRequest decodes the first line of a body.
func readRequest[Request any](r *http.Request, body *bufio.Reader, limit int) (Request, error) {
	var request Request
	if r.Method != http.MethodPost {
		return request, nil
	}
	line, err := readLine(body, nil, limit)
	if errors.Is(err, errLongLine) {
		return request, &Error{Code: CodeTooLarge, Message: fmt.Sprintf("the request is larger than %d bytes", limit)}
	}
	if err == nil {
		// Ignoring an unknown field would silently do something else than the client asked for.
		request, err = format.UnmarshalJSON[Request](line, true)
	}
	if err != nil {
		text := fmt.Sprintf("the process cannot decode the request, probably because another version of zorilla started it: %v", err)
		return request, &Error{Code: CodeBadRequest, Message: text}
	}
	return request, nil
}

func (a *API) replyError(w http.ResponseWriter, err error) {
	e := asError(err)
	data, _ := format.MarshalJSON(e) // encoding two strings cannot fail
	a.reply(w, e.Code.httpStatus(), data)
}

// reply sends a complete reply. It ignores write errors, because there is no way to report them.
func (a *API) reply(w http.ResponseWriter, status int, data []byte) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(a.limits.Timeout))
	w.Header().Set("Content-Type", typeJSON)
	w.WriteHeader(status)
	_, _ = w.Write(data)
}

// A flushingWriter sends each write to the client at once.
type flushingWriter struct {
	w  io.Writer
	rc *http.ResponseController
}

func (f flushingWriter) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if err != nil {
		return n, err
	}
	return n, f.rc.Flush()
}
