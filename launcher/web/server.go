package web

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
)

const (
	// maxOpenRuns is the number of runs whose tasks are held in memory. The least recently used one is dropped.
	maxOpenRuns = 4

	headerTimeout = 5 * time.Second // for a request's header
	idleTimeout   = time.Minute     // for the next request on a connection
	writeTimeout  = time.Hour       // for a reply, which may be a large file over a slow tunnel
	maxHeader     = 64 << 10
)

// Config configures a [Server].
type Config struct {
	State *record.State
	// Port is the TCP port on 127.0.0.1. Zero chooses a free one.
	Port int
	// PlanRerun reports what Rerun would do, and changes nothing.
	PlanRerun RerunFunc
	// Rerun starts the tasks of a sweep that have to run, in the background.
	Rerun RerunFunc
	// PlanCancel reports what CancelTasks would do, and changes nothing.
	PlanCancel CancelFunc
	// CancelTasks cancels the selected tasks.
	CancelTasks CancelFunc
}

// A RerunFunc acts on a sweep, given its newest run.
type RerunFunc func(ctx context.Context, sweep record.RunInfo, request RerunRequest) (RerunReply, error)

// A RerunRequest specifies which tasks a rerun runs.
type RerunRequest struct {
	Outdated Choice
	Selector []string // nil for a plain rerun; no word starts with "-"
}

// A Choice specifies whether a rerun repeats or keeps outdated results. If a sweep has outdated results, the rerun starts
// only with [RepeatOutdated] or [KeepOutdated].
type Choice string

// The values of Choice.
const (
	RepeatOutdated Choice = "repeat"
	KeepOutdated   Choice = "keep"
)

// A RerunReply is the result of a rerun, or of its plan.
type RerunReply struct {
	Run      string        `json:"run,omitempty"`      // the new run; omitted in a plan, and if there was nothing to do
	Tasks    []string      `json:"tasks,omitempty"`    // in a plan, a line for each reason why tasks would run
	Messages hint.Failures `json:"messages,omitempty"` // notes and warnings

	NeedsChoice bool `json:"needs_choice,omitempty"` // in a plan, set if the rerun needs a [Choice]
}

// A Server serves the page for all runs in a state directory.
type Server struct {
	cfg      Config
	listener net.Listener
	token    string
	routes   http.Handler
	list     *view.List
	lastUsed atomic.Pointer[time.Time]

	mu   sync.Mutex
	open []*openRun // most recently used last
}

// An openRun is a run in the server's memory.
type openRun struct {
	name string
	lock chan struct{} // holds a value while a request uses run
	run  *view.Run     // nil until the first request has opened it
}

// Listen opens the port of a new server, which has a new random token. The caller must call [Server.Serve].
func Listen(cfg Config) (*Server, error) {
	listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(cfg.Port)))
	if err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, listener: listener, token: rand.Text(), list: view.NewList(cfg.State)}
	s.routes = http.StripPrefix("/"+s.token, s.newRoutes())
	s.lastUsed.Store(new(time.Now()))
	return s, nil
}

// Port returns the port on which the server listens.
func (s *Server) Port() int { return s.listener.Addr().(*net.TCPAddr).Port }

// URL returns the address of a run's page, or of the list of runs if run is empty. It contains the secret token.
func (s *Server) URL(run string) string {
	address := fmt.Sprintf("http://%s/%s/", s.listener.Addr(), s.token)
	if run != "" {
		address += "#/" + run
	}
	return address
}

// LastUsed returns the time of the last request that had the token, or else the time when the server started.
func (s *Server) LastUsed() time.Time { return *s.lastUsed.Load() }

// Serve answers requests until ctx ends, and then returns nil.
func (s *Server) Serve(ctx context.Context) error {
	server := &http.Server{
		Handler:           s,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       headerTimeout,
		IdleTimeout:       idleTimeout,
		WriteTimeout:      writeTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          log.New(io.Discard, "", 0), // other users must not be able to write to the terminal
	}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	err := server.Serve(s.listener)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// ServeHTTP implements [http.Handler]. It refuses requests that fail the checks in the package comment.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", "default-src 'none'; sandbox; frame-ancestors 'none'")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Cache-Control", "no-store")
	if problem := s.refusal(r); problem != "" {
		header.Set("Connection", "close")
		http.Error(w, problem, http.StatusForbidden)
		return
	}
	s.lastUsed.Store(new(time.Now()))
	if r.URL.Path == "/"+s.token {
		http.Redirect(w, r, r.URL.Path+"/", http.StatusFound)
		return
	}
	s.routes.ServeHTTP(w, r)
}

// refusal returns why a request must not be served, or "" if it may be.
func (s *Server) refusal(r *http.Request) string {
	// Any port is accepted, because an ssh tunnel may use another one.
	host := (&url.URL{Host: r.Host}).Hostname()
	if host != "127.0.0.1" && host != "localhost" && host != "::1" {
		return "This server answers only to the names 127.0.0.1 and localhost."
	}
	if origin := r.Header.Get("Origin"); origin != "" && origin != "http://"+r.Host {
		return "This server does not answer requests from other web sites."
	}
	token, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if subtle.ConstantTimeCompare([]byte(token), []byte(s.token)) != 1 {
		return "This address lacks the secret token. Use the whole address that zorilla printed, or run \"zorilla ui\" for a new one."
	}
	return ""
}

// withRun updates the named run, with the budget of [view.Run.Update], and calls f with it.
// Requests for one run take turns.
func (s *Server) withRun(ctx context.Context, name string, budget time.Duration, f func(*view.Run) error) error {
	entry := s.entry(name)
	select {
	case entry.lock <- struct{}{}:
		defer func() { <-entry.lock }()
	case <-ctx.Done():
		return ctx.Err()
	}

	if entry.run == nil {
		run, err := view.Open(s.cfg.State, name)
		if err != nil {
			return err
		}
		entry.run = run
	}
	if err := entry.run.Update(ctx, budget); err != nil {
		return err
	}
	return f(entry.run)
}

// entry returns the cache entry of a run, and marks it as the most recently used.
func (s *Server) entry(name string) *openRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := &openRun{name: name, lock: make(chan struct{}, 1)}
	i := slices.IndexFunc(s.open, func(e *openRun) bool { return e.name == name })
	if i >= 0 {
		entry = s.open[i]
		s.open = slices.Delete(s.open, i, i+1)
	} else if len(s.open) == maxOpenRuns {
		s.open = slices.Delete(s.open, 0, 1)
	}
	s.open = append(s.open, entry)
	return entry
}
