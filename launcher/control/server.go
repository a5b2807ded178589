package control

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// When a server closes, its clients have this long to finish a request and to read the reply.
const (
	closeReadTimeout  = time.Second
	closeWriteTimeout = 5 * time.Second
)

const (
	maxHeaderBytes = 16 << 10
	acceptRetry    = 100 * time.Millisecond // pause before Accept is retried after an error, such as running out of file descriptors
)

// A Server serves an [API] on a listener.
type Server struct {
	listener *boundedListener
	cancel   context.CancelFunc
	serving  sync.WaitGroup
}

// Serve serves the API on l until [Server.Close]. Closing l alone only refuses new connections.
func (a *API) Serve(l net.Listener) *Server {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{
		listener: &boundedListener{Listener: l, closing: ctx, slots: make(chan struct{}, a.limits.MaxConns)},
		cancel:   cancel,
	}
	server := &http.Server{
		Handler:        crashOnPanic(a),
		BaseContext:    func(net.Listener) context.Context { return ctx },
		ReadTimeout:    a.limits.Timeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
	}
	server.SetKeepAlivesEnabled(false)
	s.serving.Go(func() {
		_ = server.Serve(s.listener) // Serve returns only when the listener is closed
	})
	return s
}

// Close closes the listener, cancels the context of every handler, and waits until all replies are
// sent. A client that does not read its reply is disconnected after a few seconds.
func (s *Server) Close() error {
	err := s.listener.Close()
	s.cancel()
	s.serving.Wait()
	s.listener.open.Wait()
	return err
}

// crashOnPanic runs a handler on a goroutine of its own. Package http would recover from a panic and
// leave a process that still answers, but whose locks may be held for ever.
func crashOnPanic(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var wg sync.WaitGroup
		wg.Go(func() { h.ServeHTTP(w, r) })
		wg.Wait()
	})
}

// A boundedListener limits the number of open connections. More clients wait in the listen queue.
type boundedListener struct {
	net.Listener
	closing context.Context // ends when the server closes
	slots   chan struct{}   // holds a token for each open connection
	open    sync.WaitGroup
}

func (l *boundedListener) Accept() (net.Conn, error) {
	select {
	case l.slots <- struct{}{}:
	case <-l.closing.Done():
		return nil, net.ErrClosed
	}
	for {
		conn, err := l.Listener.Accept()
		if err == nil {
			return l.track(conn), nil
		}
		if errors.Is(err, net.ErrClosed) {
			return nil, err
		}
		select {
		case <-time.After(acceptRetry):
		case <-l.closing.Done():
			return nil, net.ErrClosed
		}
	}
}

func (l *boundedListener) track(conn net.Conn) net.Conn {
	l.open.Add(1)
	stop := context.AfterFunc(l.closing, func() {
		// Setting a deadline fails only if the connection is already closed.
		_ = conn.SetReadDeadline(time.Now().Add(closeReadTimeout))
		_ = conn.SetWriteDeadline(time.Now().Add(closeWriteTimeout))
	})
	release := sync.OnceFunc(func() {
		stop()
		<-l.slots
		l.open.Done()
	})
	return &trackedConn{Conn: conn, release: release}
}

type trackedConn struct {
	net.Conn
	release func()
}

func (c *trackedConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

// CloseWrite closes the whole connection. Package http calls it after the reply to a request whose body has not ended,
// and would close the connection only half a second later, which protects TCP clients. That would delay [Server.Close].
func (c *trackedConn) CloseWrite() error { return c.Close() }
