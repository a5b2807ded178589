package frontend

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/runner"
	"github.com/zorilla-grid/zorilla/launcher/internal/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// A Session is a set of sites with pilots, on which jobs run. It is safe for concurrent use.
type Session struct {
	cfg Config

	// Exactly one of runner and client is set.
	runner *runner.Runner // the session is in this process
	client *daemon.Client // the session is in the background

	sites    []string // the sites of a background session that jobs are restricted to; empty means all
	first    Info     // the state of the session when Open or Connect returned
	packages workload.PackageCache
}

// Open starts a session in this process. It returns without waiting for the logins, and jobs may be
// submitted at once. The caller must call [Session.Close]. When ctx ends, the session stops all jobs and
// cleans up.
func Open(ctx context.Context, cfg Config) (*Session, error) {
	return OpenWithPlacement(ctx, cfg, host.Placement{})
}

// OpenWithPlacement is like [Open], for jobs that must see their project at its path on this machine. A site that
// cannot provide that path fails before it gets pilots.
func OpenWithPlacement(ctx context.Context, cfg Config, placement host.Placement) (*Session, error) {
	rc, err := cfg.forRunner()
	if err != nil {
		return nil, &UsageError{err}
	}
	rc.Placement = placement

	r, err := runner.Up(ctx, rc)
	if err != nil {
		return nil, err
	}
	return &Session{cfg: cfg, runner: r, first: r.Info()}, nil
}

// Name returns the name of the session.
func (s *Session) Name() string { return s.first.Name }

// Info returns the current state of the session. If [Connect] has selected some of its sites, Info omits
// the other sites and their pilots.
func (s *Session) Info(ctx context.Context) (Info, error) {
	if s.client != nil {
		info, err := s.client.Info(ctx)
		return onlySites(info, s.sites), err
	}
	return s.runner.Info(), nil
}

// ErrSitesFailed indicates that all sites of a session have failed. Their events have the reasons.
var ErrSitesFailed = errors.New("no site is usable")

// AwaitSite waits until the login to one site of a session from [Open] has succeeded, or all logins have ended. It
// returns [ErrSitesFailed] if no site is left. Each step of a login has its own timeout.
func (s *Session) AwaitSite(ctx context.Context) error {
	if s.client != nil {
		return nil
	}
	for tick := time.Tick(20 * time.Millisecond); ; {
		states := make(map[string]record.SiteState)
		for _, site := range s.runner.Info().Sites {
			states[site.Site] = site.State
		}

		var loggingIn, deferred bool
		for _, site := range s.runner.Sites() {
			switch state := states[site.Name]; {
			case state == record.SiteFailed:
			case site.After > 0: // its login begins only when jobs are waiting
				deferred = true
			case state.LoggingIn():
				loggingIn = true
			default:
				return nil
			}
		}
		if !loggingIn && deferred {
			return nil
		}
		if !loggingIn {
			return ErrSitesFailed
		}

		select {
		case <-tick:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Prepare checks a Spec and finds its files and packages. It starts nothing. Its errors are of type
// [*UsageError].
func (s *Session) Prepare(spec workload.FullSpec) (*Submission, error) {
	if spec.Earlier != nil && spec.Earlier.Resume {
		return nil, &UsageError{errors.New("a run can be taken over only in its original session")}
	}
	job, err := workload.Resolve(spec, s.target())
	if err != nil {
		return nil, &UsageError{err}
	}
	if s.client != nil {
		return newSubmission(&s.cfg, spec, job, s.client.Run)
	}
	return newSubmission(&s.cfg, spec, job, s.runner.RunJob)
}

// Run is [Session.Prepare] followed by [Submission.Run]. It reports a mistake in the Spec as a result
// with [record.OutcomeUsage].
func (s *Session) Run(ctx context.Context, spec workload.FullSpec, hooks Hooks) Result {
	submission, err := s.Prepare(spec)
	if err != nil {
		return Result{Outcome: record.OutcomeUsage, Exit: record.ExitUsage, Err: err}
	}
	return submission.Run(ctx, hooks)
}

// target describes the session to [workload.Resolve].
func (s *Session) target() workload.Target {
	var t workload.Target
	if s.client == nil {
		t = s.cfg.target(s.runner.Sites())
		t.MoreSites = true // see AddSite
	} else {
		t = s.cfg.target(nil)
		t.Session = s.first.Name
		t.Sites = s.sites
		t.Remote = s.first.Remote
		t.MoreSites = s.first.Remote && len(s.sites) == 0 // see AddBackgroundSites
		t.PackageSites = s.first.PackageSites
		t.Sandbox = s.first.RequiresSandbox()
		t.Schedulers = func() []string { // a background session does not report schedulers, so use the sites file
			list, _ := sites.Choose(provision.RulesOf(s.cfg.newCatalog()), s.cfg.Dir, "", nil)
			return schedulersOf(list)
		}
	}

	t.Size = s.first.Size
	t.Running = true
	t.Packages = &s.packages
	return t
}

// AddSite adds a site to the session. Jobs that are already running can use it, but do not get the packages of its
// key "with". The site is given as in Config.Sites: by its name in the sites file, by a URL, or by a host name. The
// settings have the form of Config.Set, which itself applies only to the sites that the session was opened with.
//
// A session from [Open] logs in in the background. For a session from [Connect], see [AddBackgroundSites].
func (s *Session) AddSite(site string, settings ...string) error {
	if s.client != nil {
		cfg := s.cfg
		cfg.Sites, cfg.Set = []string{site}, settings
		return AddBackgroundSites(context.Background(), cfg, s.Name())
	}

	list, err := s.cfg.chooseSites(provision.RulesOf(s.cfg.newCatalog()), []string{site}, settings)
	if err != nil {
		return &UsageError{err}
	}

	err = s.runner.AddSite(list[0])
	if mistake, ok := errors.AsType[*inputs.UsageError](err); ok {
		return &UsageError{mistake.Err}
	}
	return err
}

// Close removes everything that a session from [Open] has created at its sites. If some resources may remain,
// the error is a [*LeftoverError]. A session from [Connect] keeps running.
func (s *Session) Close() error {
	if s.client != nil {
		return nil
	}
	end := s.runner.Down(false)
	if len(end.Report.Leftovers) > 0 {
		return &LeftoverError{Session: end.Session, Leftovers: end.Report.Leftovers}
	}
	return end.Err
}

// A LeftoverError reports that a session could not remove everything from its sites.
type LeftoverError struct {
	Session   string // the argument for "zorilla gc"
	Leftovers []record.Leftover
}

func (e *LeftoverError) Error() string {
	n := len(e.Leftovers)
	return hint.Add(fmt.Sprintf("%d %s may remain at the sites", n, format.Plural(n, "resource")),
		fmt.Sprintf("run zorilla gc %s", e.Session))
}
