package frontend

import (
	"context"
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// ErrNoSession is returned by [Connect] if the Config does not select a background session.
var ErrNoSession = errors.New("no background session is selected")

// Connect returns the background session that cfg.Session names, or else the one that is running. It
// returns [ErrNoSession] if cfg.Session is empty and either no session is running or cfg requests new
// machines.
//
// With cfg.Sites, Connect looks for a session that has all of these sites, and jobs run only there. If a
// session has some of them but cannot be used, the error is a [*SessionSkippedError].
func Connect(ctx context.Context, cfg Config) (*Session, error) {
	named := cfg.Session != ""
	switch {
	case !named && !cfg.New && len(cfg.Sites) > 0:
		return connectBySites(ctx, cfg)
	case !named && (cfg.New || cfg.SitesFile != ""):
		return nil, ErrNoSession
	case cfg.New:
		return nil, &UsageError{errors.New("--session and --new cannot be used together")}
	}

	client, err := daemon.Find(cfg.StateDir, cfg.Session)
	if errors.Is(err, daemon.ErrNone) && !named {
		return nil, ErrNoSession
	}
	if err != nil {
		return nil, &UsageError{hint.Errorf(err, "choose a session with --session NAME, or add --new to start new machines")}
	}

	if len(cfg.Set) > 0 {
		err := fmt.Errorf("--set cannot change the sites of session %s, which is already running", client.Name)
		return nil, &UsageError{hint.Errorf(err, "add --new to run outside the session, or run zorilla down and then zorilla up with --set")}
	}
	if flag := workload.FlagNeedingNewSession(&cfg.Machines); flag != "" {
		return nil, &UsageError{hint.Errorf(fmt.Errorf("%s cannot change session %s, which is already running", flag, client.Name),
			"remove %s, or add --new to start new machines", flag)}
	}

	info, err := client.Info(ctx)
	if err != nil {
		return nil, hint.Errorf(err, "add --new to run outside the session")
	}
	names, missing := matchSites(cfg.typedSites(), info)
	if problem := sitesProblem(names, missing, info); problem != "" {
		return nil, &UsageError{hint.Errorf(fmt.Errorf("session %s %s", client.Name, problem), "replace --session with --new to start new machines")}
	}

	return backgroundSession(cfg, client, info, names), nil
}

// backgroundSession returns a handle for the background session that client is connected to. Its jobs run
// only at the named sites, or at all sites if names is empty.
func backgroundSession(cfg Config, client *daemon.Client, info Info, names []string) *Session {
	if len(names) == len(info.Addresses) {
		names = nil
	}
	return &Session{cfg: cfg, client: client, sites: names, first: onlySites(info, names)}
}

// ServeBackground runs a session that other processes can [Connect] to, and returns when it has ended. It calls up
// when the session can take jobs. Until then, closing abort ends the session at once. When ctx ends, the session
// shuts down gracefully.
func ServeBackground(ctx context.Context, cfg Config, name string, abort <-chan struct{}, up func(Info)) (Result, error) {
	cfg = Named(cfg, name)
	session, err := cfg.forRunner()
	if err != nil {
		return Result{}, &UsageError{err}
	}
	return daemon.Serve(ctx, session, abort, up), nil
}

// ChooseSites returns the sites that cfg selects, for [control.Update].
func ChooseSites(cfg Config) ([]*sites.Site, error) {
	list, err := sites.Choose(provision.RulesOf(cfg.newCatalog()), cfg.Dir, cfg.SitesFile, cfg.Sites, cfg.Set...)
	if err != nil {
		return nil, &UsageError{err}
	}
	return list, nil
}

// SessionRun returns the name of the run of a background session. An empty name means the session that is running.
func SessionRun(ctx context.Context, stateDir, name string) (string, error) {
	client, err := daemon.Find(stateDir, name)
	if err != nil {
		return "", &UsageError{err}
	}
	info, err := client.Info(ctx)
	return info.Run, err
}
