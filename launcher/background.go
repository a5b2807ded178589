package launcher

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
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
		return nil, &UsageError{errors.New("--in and --new cannot be used together")}
	}

	client, err := daemon.Find(cfg.StateDir, cfg.Session)
	if errors.Is(err, daemon.ErrNone) && !named {
		return nil, ErrNoSession
	}
	if err != nil {
		return nil, &UsageError{hint.Errorf(err, "choose a session with --in NAME, or add --new to start new machines")}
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
		return nil, &UsageError{hint.Errorf(fmt.Errorf("session %s %s", client.Name, problem), "replace --in with --new to start new machines")}
	}

	return backgroundSession(cfg, client, info, names), nil
}

// backgroundSession returns a handle for the background session that client is connected to. Its jobs run
// only at the named sites, or at all sites if names is empty.
func backgroundSession(cfg Config, client *daemon.Client, info Info, names []string) *Session {
	if len(names) == len(info.Addresses) {
		names = nil
	}
	return &Session{cfg: cfg, client: client, sites: names, first: onlySites(info, names), running: make(map[*Job]bool)}
}

// StartBackground starts a session that outlives this process. It runs cmd, which must call
// [ServeBackground] with the same Config and name. Until the session accepts jobs, it sends its events to
// cfg.Events and its prompts to cfg.Ask, and stop can end it.
//
// StartBackground returns the state of the session. If the session has already ended, the state is nil and
// the result has the reason.
func StartBackground(cmd *exec.Cmd, cfg Config, name string, stop Stopper) (*Info, Result, error) {
	session, err := cfg.forRunner()
	if err != nil {
		return nil, Result{}, &UsageError{err}
	}
	session.Name = name
	return daemon.Start(cmd, session, stop)
}

// ServeBackground runs a session in the process that [StartBackground] starts. The arguments in and out
// are the standard input and output of that process. It returns when the session has ended. When ctx ends,
// the session shuts down gracefully.
func ServeBackground(ctx context.Context, cfg Config, name string, in io.Reader, out io.Writer) error {
	session, err := cfg.forRunner()
	if err != nil {
		return &UsageError{err}
	}
	session.Name = name
	daemon.Serve(ctx, session, in, out)
	return nil
}
