package gat

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// The defaults of [SiteConfig].
const (
	DefaultPollEvery    = 5 * time.Second
	DefaultRetries      = 3
	DefaultBackoff      = 500 * time.Millisecond
	DefaultLoginTimeout = 30 * time.Second
	DefaultGrace        = 3
	DefaultAskTimeout   = 5 * time.Minute
	DefaultTimeout      = 10 * time.Minute

	maxBackoff = 10 * time.Second // longest wait between two tries
	loginHold  = 30 * time.Second // how long a URL is skipped after a failed login

	// confirmTimeout is the minimum timeout of a login that needs the user, who may have to confirm it on a
	// phone.
	confirmTimeout = 2 * time.Minute
)

// SiteConfig configures a [Site]. Name, URLs and Backends are required. All other fields have defaults.
type SiteConfig struct {
	Name     string
	URLs     []*url.URL // tried in this order, per operation
	Backends []Backend  // looked up by URL scheme

	Dial   DialFunc     // nil means a plain net.Dialer
	Ask    Asker        // nil means that the user cannot be prompted
	Home   string       // directory that holds .ssh; empty means the user's home directory
	Logger *slog.Logger // nil means no logging

	// AskTimeout is how long a prompt waits for an answer. After that the login fails with class Denied.
	// Default 5 min.
	AskTimeout time.Duration

	// Questions is a channel of capacity one that serves as a lock, held during a prompt. Sites that
	// prompt the same user share it. The wait for the lock does not count towards AskTimeout. If it is
	// nil, the site creates its own.
	Questions chan struct{}

	// PollEvery is the minimum interval between two polls of the site, regardless of the number of jobs
	// and watchers. The default is the interval of the current login (see [Paced]), or else 5 s.
	PollEvery time.Duration

	// Polls lets logins share the answers of a scheduler; see [Polls]. By default each login has its
	// own cache in memory.
	Polls Polls

	// Retries is the number of retries after a transient error before the next URL is tried. Default 3;
	// negative means none.
	Retries int

	// Backoff is the wait before the first retry; it doubles up to 10 s.
	// Default 500 ms.
	Backoff time.Duration

	// LoginTimeout is the timeout of one login, excluding the time that the user takes to answer prompts.
	// Retries also stop once the failed attempts have taken this long in total. Default 30 s.
	LoginTimeout time.Duration

	// Timeout is how long a host that has accepted the login may take to answer a command; see [Site.WithTimeout].
	// It can be long, because a backend ends a login whose connection is dead. Default 10 min.
	Timeout time.Duration

	// Grace is the number of consecutive polls that must report a job as unknown before it counts as lost.
	// Schedulers sometimes omit a job briefly. Default 3.
	Grace int

	// Logins limits the number of concurrent logins, together with other sites. Nil means no limit.
	Logins Semaphore

	// BaseContext, if not nil, returns the context whose values the site's logins and polls get. It must never end.
	BaseContext func() context.Context

	// Observe, if not nil, is called at the end of each attempt of each operation. For a long-running
	// operation it is also called at the start (see Operation.InProgress). It may be called from any goroutine
	// and must not block.
	Observe func(Operation)

	// Shells, if not nil, records the jobs through which the site's logins run commands.
	Shells ShellLedger

	// NeverRedial specifies that only an explicit [Site.Login] replaces a broken login. This always
	// applies to a login that needed the user (see Target.Prompted).
	NeverRedial bool
}

var (
	// ErrClosed matches errors of operations on a [Site] or a login after its Close.
	ErrClosed = errors.New("closed")

	// ErrDetached matches errors of operations on a [Site] whose login broke and is not renewed
	// automatically. Call [Site.Login] to reconnect.
	ErrDetached = errors.New("detached: the connection broke, and the login is not renewed automatically")

	// ErrCannot matches the errors returned when a backend lacks an optional ability.
	ErrCannot = errors.New("operation not supported")

	// ErrUnsure matches errors of Submit after which jobs with unknown identifiers may exist or appear
	// soon. [Site.Find] finds such jobs by name.
	ErrUnsure = errors.New("the submission may have succeeded despite this error")

	// ErrJobLimit matches errors of Submit with which a site refuses more jobs than one user may have. Fewer jobs may
	// be accepted.
	ErrJobLimit = errors.New("the site limits the number of jobs")
)

// Site is one site, reachable by one or more URLs. It implements the logic that all backends share. Every
// operation logs in if necessary, retries transient errors, and falls back to the next URL if it fails.
// All operations share one login per URL. Errors name the site and each URL that was tried.
//
// All methods are safe for concurrent use. A Site makes no connection until its first operation.
type Site struct {
	cfg    SiteConfig
	log    *slog.Logger
	routes []*route

	life context.Context // cancelled by Close; the parent context of logins and polls only
	end  context.CancelFunc
	wg   sync.WaitGroup // goroutines of logins in progress, of login monitoring and of job polling

	mu       sync.Mutex
	closed   bool
	via      *route
	broken   chan struct{}
	isBroken bool
	poll     poller
}

// NewSite returns the site that cfg describes, without any I/O. Its errors are
// of class [Invalid].
func NewSite(cfg SiteConfig) (*Site, error) {
	if err := cfg.fill(); err != nil {
		return nil, err
	}

	byScheme := make(map[string]Backend)
	for _, b := range cfg.Backends {
		for _, scheme := range b.Schemes() {
			byScheme[scheme] = b
		}
	}

	s := newSite(cfg)
	for _, u := range cfg.URLs {
		r := &route{url: u, text: printable(u), backend: byScheme[u.Scheme]}
		invalid := func(err error) error {
			e := s.fill(err, "check", r)
			e.Class = Invalid
			return e
		}
		if r.backend == nil {
			return nil, invalid(hint.Errorf(fmt.Errorf("unknown scheme %q", u.Scheme),
				"use one of %s", strings.Join(slices.Sorted(maps.Keys(byScheme)), ", ")))
		}
		if err := r.backend.Check(u); err != nil {
			return nil, invalid(err)
		}
		s.routes = append(s.routes, r)
	}
	return s, nil
}

func newSite(cfg SiteConfig) *Site {
	s := &Site{cfg: cfg, broken: make(chan struct{})}
	s.log = cfg.Logger.With("site", cfg.Name)

	base := context.Background()
	if cfg.BaseContext != nil {
		base = cfg.BaseContext()
	}
	s.life, s.end = context.WithCancel(base)

	s.poll.known = make(map[JobID]*record)
	s.poll.added = make(chan struct{}, 1)
	return s
}

func (c *SiteConfig) fill() error {
	invalid := func(text string) error {
		return &Error{Class: Invalid, Op: "check", Site: c.Name, Err: errors.New(text)}
	}
	switch {
	case c.Name == "":
		return invalid("a site needs a name")
	case len(c.URLs) == 0:
		return invalid("a site needs at least one URL")
	case slices.Contains(c.URLs, nil):
		return invalid("the list of URLs has a nil entry")
	case min(c.PollEvery, c.Backoff, c.LoginTimeout, c.AskTimeout, c.Timeout) < 0, c.Grace < 0:
		return invalid("times and limits cannot be negative")
	}

	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Retries == 0 {
		c.Retries = DefaultRetries
	}
	if c.Backoff == 0 {
		c.Backoff = DefaultBackoff
	}
	if c.LoginTimeout == 0 {
		c.LoginTimeout = DefaultLoginTimeout
	}
	if c.AskTimeout == 0 {
		c.AskTimeout = DefaultAskTimeout
	}
	if c.Timeout == 0 {
		c.Timeout = DefaultTimeout
	}
	if c.Questions == nil {
		c.Questions = make(chan struct{}, 1)
	}
	if c.Grace == 0 {
		c.Grace = DefaultGrace
	}
	return nil
}

// Name returns the site's name.
func (s *Site) Name() string { return s.cfg.Name }

// Login logs in over the first URL that works, even if an earlier login broke or was denied. It returns at
// once if the site is already logged in. If it fails, a detached site remains detached.
func (s *Site) Login(ctx context.Context) error {
	s.mu.Lock()
	for _, r := range s.routes {
		r.held = nil
	}
	s.mu.Unlock()
	ctx = context.WithValue(ctx, explicitKey{}, true)
	return s.each(ctx, OpLogIn, s.routes, func(context.Context, *route, Login) error { return nil })
}

// Via returns the URL that served the last operation, without secrets, or ""
// before the first login.
func (s *Site) Via() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.via == nil {
		return ""
	}
	return s.via.text
}

// Broken returns a channel that is closed when the current login breaks or the site is closed. Before the
// first login, the channel refers to that future login. The next login after a break has a new channel.
func (s *Site) Broken() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.broken
}

// Connected reports whether the site has a login that has not ended.
func (s *Site) Connected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.routes, func(r *route) bool { return r.login != nil && !ended(r.login) })
}

// Timeout returns SiteConfig.Timeout, or its default.
func (s *Site) Timeout() time.Duration { return s.cfg.Timeout }

// WithTimeout returns a context for a command, which ends after [Site.Timeout]. The site limits only its own polls and
// [Site.FindQueue] in this way. All other operations last as long as the caller's context.
func (s *Site) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return timing.WithTimeoutCause(ctx, s.cfg.Timeout, noResponseError(s.cfg.Timeout))
}

// A noResponseError is the cause of a context from [Site.WithTimeout] that has timed out.
type noResponseError time.Duration

func (e noResponseError) Error() string {
	return fmt.Sprintf("no response within %v", time.Duration(e))
}
func (noResponseError) Unwrap() error { return context.DeadlineExceeded }

// Detached reports whether the site's login broke and is not renewed automatically. See [ErrDetached].
func (s *Site) Detached() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	detached := false
	for _, r := range s.routes {
		if r.login != nil && !ended(r.login) {
			return false
		}
		wasLoggedIn := r.lost || r.login != nil
		needsUser := r.prompted || s.cfg.NeverRedial
		detached = detached || (wasLoggedIn && needsUser)
	}
	return detached
}

// Attended reports whether a current login needed the user. Such a login can be neither duplicated nor
// renewed automatically.
func (s *Site) Attended() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.routes, func(r *route) bool { return r.login != nil && r.prompted })
}

// Close closes all logins of the site and waits for its goroutines to exit. Jobs continue to run.
// Operations in progress return errors.
func (s *Site) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}

	s.closed = true
	if !s.isBroken {
		s.isBroken = true
		close(s.broken)
	}

	var logins []Login
	for _, r := range s.routes {
		if r.login != nil {
			if !r.borrowed {
				logins = append(logins, r.login)
			}
			r.login = nil
		}
	}
	s.mu.Unlock()

	s.end()
	var errs []error
	for _, l := range logins {
		if err := l.Close(); err != nil {
			errs = append(errs, &Error{Class: ClassOf(err), Op: "close", Site: s.cfg.Name, Err: err})
		}
	}
	s.wg.Wait()
	return errors.Join(errs...)
}

// printable returns u as text without its password.
func printable(u *url.URL) string {
	if _, has := u.User.Password(); !has {
		return u.String()
	}
	v := *u
	v.User = url.User(u.User.Username())
	return v.String()
}
