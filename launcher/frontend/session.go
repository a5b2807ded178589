package frontend

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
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
			case state == record.SiteFailed: // another site may still succeed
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
// [*UsageError], unless a site at which the Spec names a path does not answer.
func (s *Session) Prepare(spec workload.FullSpec) (*Submission, error) {
	if spec.Earlier != nil && spec.Earlier.Resume {
		return nil, &UsageError{errors.New("a run can be taken over only in its original session")}
	}
	job, err := s.resolve(spec)
	if err != nil {
		return nil, refusal(err)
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
		return Refused(err)
	}
	return submission.Run(ctx, hooks)
}

// resolve resolves a job for the session.
func (s *Session) resolve(spec workload.FullSpec) (job *workload.Job, err error) {
	err = resolveWithData(&spec.Spec, func(typed []string, lists map[string][]byte) (err error) {
		target := s.target(s.first, s.sites)
		if len(typed) > 0 {
			if target, err = s.targetForData(typed); err != nil {
				return err
			}
		}
		target.Data.Files = s.askFiles
		target.Data.Lists = lists
		job, err = workload.Resolve(spec, target)
		return err
	})
	return job, err
}

// targetForData describes the part of the session that serves a job with paths at the typed sites. It consists of those
// sites, and the sites that the user has named.
func (s *Session) targetForData(typed []string) (_ workload.Target, err error) {
	var info Info
	if s.client == nil {
		info = s.runner.Info()
	} else if info, err = s.client.Info(context.Background()); err != nil {
		return workload.Target{}, &sitefiles.SiteError{Err: err}
	}

	names := s.cfg.namesOf(typed, info.Addresses)
	used := slices.AppendSeq(slices.Clone(s.sites), maps.Values(names))
	slices.Sort(used)
	used = slices.Compact(used)
	allNamed := len(s.cfg.Sites) > 0 && len(s.sites) == 0
	if allNamed || len(used) == len(info.Addresses) {
		used = nil
	}

	t := s.target(onlySites(info, used), used)
	cfg := s.cfg.withSites(typed)
	t.Machines = cfg.savedMachines()
	t.Data.Unnamed = cfg.unnamedSites(info.Addresses)
	t.Data.Names = names
	return t, nil
}

func (s *Session) askFiles(q sitefiles.Query) (sitefiles.Reply, error) {
	if s.client != nil {
		return s.client.AskFiles(context.Background(), q)
	}
	return s.runner.AskFiles(context.Background(), q)
}

// target describes the session to [workload.Resolve]. If only is not empty, the job runs only at those sites, and info
// must have no others.
func (s *Session) target(info Info, only []string) workload.Target {
	var t workload.Target
	if s.client == nil {
		unused := func(site *sites.Site) bool { return len(only) > 0 && !slices.Contains(only, site.Name) }
		t = s.cfg.target(slices.DeleteFunc(s.runner.Sites(), unused))
		t.MoreSites = len(only) == 0 // see AddSite
	} else {
		t = s.cfg.target(nil)
		t.Session = info.Name
		t.Remote = info.Remote
		t.MoreSites = info.Remote && len(only) == 0 // see AddSite
		t.PackageSites = info.PackageSites
		for _, site := range info.PackageSites {
			t.Setups = append(t.Setups, info.Setups[site.Name])
		}
		t.Sandbox = info.RequiresSandbox()
		t.Schedulers = func() []string { // a background session does not report schedulers, so use the sites file
			list, _ := sites.Choose(provision.RulesOf(s.cfg.newCatalog()), s.cfg.Dir, "", nil)
			return schedulersOf(list)
		}
	}

	t.Sites = only
	t.Size = info.Size
	t.Running = true
	t.Packages = &s.packages
	return t
}

// AddSite adds a site to the session. Jobs that are already running can use it, but do not get the packages of its
// key "with". The site is given as in Config.Sites: by its name in the sites file, by a URL, or by a host name. The
// settings have the form of Config.Set, which itself applies only to the sites that the session was opened with.
//
// A session from [Open] logs in in the background. For one from [Connect], AddSite waits for the login, and passes its events
// and prompts to the Config. Such a session cannot get other machines if it has only this one.
func (s *Session) AddSite(site string, settings ...string) error {
	cfg := s.cfg
	cfg.Sites = []string{site}
	cfg.Set = settings
	list, err := ChooseSites(cfg)
	if err != nil {
		return err
	}
	if s.client != nil {
		return s.addInBackground(list)
	}

	err = s.runner.AddSite(list...)
	if mistake, ok := errors.AsType[*inputs.UsageError](err); ok {
		return &UsageError{mistake.Err}
	}
	return err
}

// addInBackground adds sites to a session from [Connect].
func (s *Session) addInBackground(list []*sites.Site) error {
	state, err := record.OpenState(s.cfg.StateDir)
	if err != nil {
		return err
	}
	launcher, err := control.OpenRun(state, s.first.Run)
	if err != nil {
		return err
	}

	u := control.Update{Add: list, Version: s.cfg.Version}
	_, err = launcher.Update(context.Background(), u, control.Follower{Event: s.cfg.Events, Ask: s.cfg.Ask})
	if control.HasCode(err, control.CodeBadRequest) {
		return &UsageError{err}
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
