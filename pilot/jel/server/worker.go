package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// Limits for one worker.
const (
	// maxRequests limits the concurrent authenticated requests. Further requests are refused.
	maxRequests = 64
	// maxIdle limits the connections that have no authenticated request. At the limit the oldest one is
	// closed, so that another user of the host cannot lock the worker out by holding connections open.
	maxIdle = 128

	acceptPause = 100 * time.Millisecond // retry delay when the process has run out of descriptors
)

// A Worker is one worker's HTTP endpoint for the membership service (pool) of its job.
type Worker struct {
	server    *Server
	history   *history
	key       wire.Key
	host      string
	token     string
	tokenFile string

	ctx           context.Context // ends with the worker
	cancel        context.CancelFunc
	running       sync.WaitGroup
	requests      chan struct{} // a semaphore that limits the concurrent authenticated requests
	asked, joined atomic.Bool

	mu   sync.Mutex
	idle []net.Conn // unauthenticated connections, oldest first
}

// Add registers a worker and writes its token to the new file tokenFile. host is the name or address at
// which the other workers reach it. The caller must close the Worker.
func (s *Server) Add(key wire.Key, host, tokenFile string) (*Worker, error) {
	w := &Worker{server: s, history: s.historyOf(key.Job), key: key, host: host, token: rand.Text(), tokenFile: tokenFile,
		requests: make(chan struct{}, maxRequests)}
	f, err := os.OpenFile(tokenFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create pool token file: %w", err)
	}
	_, err = f.WriteString(w.token)
	if err = errors.Join(err, f.Close()); err != nil {
		os.Remove(tokenFile)
		return nil, fmt.Errorf("write pool token file: %w", err)
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w, nil
}

// Listen serves the worker at a free port of localhost, and returns its URL. The argument is like [net.Listen].
func (w *Worker) Listen(listen func(network, address string) (net.Listener, error)) (url string, err error) {
	l, err := listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("listen for pool requests: %w", err)
	}
	context.AfterFunc(w.ctx, func() { l.Close() })
	w.running.Go(func() {
		for {
			switch c, err := l.Accept(); {
			case err == nil:
				w.take(c)
			case errors.Is(err, net.ErrClosed):
				return
			default:
				time.Sleep(acceptPause) //nolint:forbidigo // no event reports that a descriptor is free again
			}
		}
	})
	return "http://" + l.Addr().String() + "/", nil
}

// Dial returns an in-memory connection to the server, for a worker in the job's private network.
func (w *Worker) Dial(context.Context) (net.Conn, error) {
	ours, theirs := net.Pipe()
	w.take(ours)
	return theirs, nil
}

// take serves a connection on a goroutine.
func (w *Worker) take(c net.Conn) {
	w.addIdle(c)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() != nil {
		c.Close()
		return
	}
	w.running.Go(func() {
		defer w.removeIdle(c)
		defer c.Close()
		defer context.AfterFunc(w.ctx, func() { c.Close() })()
		w.serve(c)
	})
}

func (w *Worker) addIdle(c net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.idle) == maxIdle {
		w.idle[0].Close()
		w.idle = slices.Delete(w.idle, 0, 1)
	}
	w.idle = append(w.idle, c)
}

func (w *Worker) removeIdle(c net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.idle = slices.DeleteFunc(w.idle, func(other net.Conn) bool { return other == c })
}

// Close closes the worker's connections, removes its token, and reports its exit to the pool. The job
// would also report the exit, but only after the worker's files are collected. Close does nothing on a nil
// Worker or when called again.
func (w *Worker) Close(exit wire.Exit) {
	if w == nil {
		return
	}
	w.mu.Lock()
	w.cancel()
	w.mu.Unlock()
	w.running.Wait()
	os.Remove(w.tokenFile)
	if w.asked.Swap(false) {
		w.server.ask(w.key.Job, membership.Request{Event: membership.Exit(w.key, exit)})
	}
}
