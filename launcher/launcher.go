package launcher

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot"
)

var (
	// ErrClosed is returned by a session after [Session.Close].
	ErrClosed = errors.New("the session is closed")
	// ErrNoSession is returned by [Connect] if the Config does not select a background session.
	ErrNoSession = frontend.ErrNoSession
)

// A Session is a set of sites with pilots, on which jobs run. It is safe for concurrent use.
type Session struct {
	session *frontend.Session

	mu      sync.Mutex
	closed  bool
	running map[*Job]bool
}

// Open starts a session in this process. It returns without waiting for the logins, and jobs may be
// submitted at once. The caller must call [Session.Close]. When ctx ends, the session stops all jobs and
// cleans up.
func Open(ctx context.Context, cfg Config) (*Session, error) {
	return newSession(frontend.Open(ctx, cfg))
}

// Connect returns the background session that cfg.Session names, or else the one that is running. It
// returns [ErrNoSession] if cfg.Session is empty and either no session is running or cfg requests new
// machines.
//
// With cfg.Sites, Connect looks for a session that has all of these sites, and jobs run only there. If a
// session has some of them but cannot be used, the error is a [*SessionSkippedError].
func Connect(ctx context.Context, cfg Config) (*Session, error) {
	return newSession(frontend.Connect(ctx, cfg))
}

func newSession(session *frontend.Session, err error) (*Session, error) {
	if err != nil {
		return nil, err
	}
	return &Session{session: session, running: make(map[*Job]bool)}, nil
}

// Name returns the name of the session.
func (s *Session) Name() string { return s.session.Name() }

// Submit starts a job and returns without waiting for it. It returns a [*UsageError] for a mistake that is
// visible before the job starts. [Job.Wait] reports all other failures.
//
// When ctx ends, the job ends at once and its results are not collected. To stop the job and still collect
// its results, use [Job.Cancel].
func (s *Session) Submit(ctx context.Context, spec Spec) (*Job, error) {
	submission, err := s.session.Prepare(workload.FullSpec{Spec: spec})
	if err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		submission.Discard()
		return nil, ErrClosed
	}

	j := newJob()
	s.running[j] = true
	go func() { // Job.Wait and Session.Close wait for this goroutine
		j.run(ctx, submission)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, j)
	}()
	return j, nil
}

// AddSite adds a site to the session. Jobs that are already running can use it, but do not get the packages
// of its key "with". A session from [Open] logs in in the background.
//
// The site is given as in Config.Sites: by its name in the sites file, by a URL, or by a host name. The
// settings have the form of Config.Set, which itself applies only to the sites that the session was opened with.
func (s *Session) AddSite(site string, settings ...string) error {
	s.mu.Lock()
	closed := s.closed
	s.mu.Unlock()
	if closed {
		return ErrClosed
	}
	return s.session.AddSite(site, settings...)
}

// Close cancels the jobs that [Session.Submit] has started, and waits for their results. It then removes
// everything that a session from [Open] has created at its sites. If some resources may remain, the error
// is a [*LeftoverError]. A session from [Connect] keeps running.
func (s *Session) Close() error {
	s.mu.Lock()
	s.closed = true
	jobs := slices.Collect(maps.Keys(s.running))
	s.mu.Unlock()

	for _, j := range jobs {
		j.Cancel()
	}
	for _, j := range jobs {
		<-j.done
	}
	return s.session.Close()
}

// RunRole does the work of a pilot or of an ssh helper, if a session with Config.Self has started
// this process as one. The program must then exit with the returned status. Args is [os.Args].
func RunRole(args []string) (status int, ran bool) {
	if pilot.Answers(args) {
		return pilot.Main(args), true
	}
	return all.Role()
}
