package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Serve runs the session that cfg.Name names, and serves requests until the session has ended. It calls up when
// the session can take jobs. Until then, closing abort ends the session at once. When ctx ends, the session stops
// gracefully.
func Serve(ctx context.Context, cfg runner.Config, abort <-chan struct{}, up func(runner.Info)) runner.Result {
	l, err := claim(cfg.State, cfg.Name)
	if err != nil {
		return usageResult(err)
	}

	changed := make(chan struct{}, 1)
	// Some site has had a slot; remembered because the first pilot may exit while another login is in
	// progress.
	var hadSlot atomic.Bool
	events := cfg.Events
	cfg.Events = func(e record.Event) {
		if c, ok := e.Data.(record.SiteChanged); ok && c.Slots > 0 {
			hadSlot.Store(true)
		}
		if events != nil {
			events(e)
		}
		select {
		case changed <- struct{}{}:
		default:
		}
	}

	s, err := runner.Up(context.WithoutCancel(ctx), cfg)
	if err != nil {
		l.Close()
		return sitesResult(err)
	}
	defer context.AfterFunc(ctx, func() { s.Stop(false) })()
	srv := startServer(s, cfg.Version, l)

	err = awaitSlot(s, abort, changed, hadSlot.Load)
	if err == nil {
		up(s.Info())
		return srv.wait()
	}

	s.Stop(true)
	end := srv.wait()
	if errors.Is(err, context.Canceled) {
		end.Outcome = record.OutcomeInterrupted
		end.Exit = record.ExitInterrupted
	} else {
		end.Outcome = record.OutcomeSites
		end.Exit = record.ExitSites
		end.Err = err
	}
	return end
}

// claim locks the name of a session and listens on the session's socket. Closing the listener releases the
// name.
func claim(stateDir, name string) (net.Listener, error) {
	state, err := record.OpenState(stateDir)
	if err != nil {
		return nil, err
	}
	l, err := listen(state, name)
	if errors.Is(err, record.ErrRunning) {
		err = hint.Errorf(fmt.Errorf("session %s is already running", name), "run zorilla down %s to end it, or add --name NAME to start a second session", name)
	}
	return l, err
}

func listen(state *record.State, name string) (net.Listener, error) {
	dir, err := state.SessionPath(name)
	if err != nil {
		return nil, err
	}
	lock, err := state.LockSession(name)
	if err != nil {
		return nil, err
	}
	l, err := control.Listen(filepath.Join(dir, record.ControlSocket))
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return &lockedListener{Listener: l, unlock: sync.OnceValue(lock.Close)}, nil
}

// A lockedListener holds the lock on a session's name for as long as the socket exists.
type lockedListener struct {
	net.Listener
	unlock func() error
}

func (l *lockedListener) Close() error { return errors.Join(l.Listener.Close(), l.unlock()) }

// awaitSlot waits until the session can accept jobs. It returns [context.Canceled] if abort is closed
// or the session stops, and the sites' errors if no site can provide a slot.
func awaitSlot(s *runner.Runner, abort, changed <-chan struct{}, hadSlot func() bool) error {
	for {
		supplied, err := s.Exhausted()
		if err != nil {
			return err
		}
		if ready(s.Sites(), s.Info(), hadSlot()) {
			return nil
		}
		select {
		case <-changed:
			continue
		case <-supplied:
			continue
		case <-abort:
		case <-s.Stopping():
		}
		return context.Canceled
	}
}

// ready reports whether "zorilla up" can return. No login may be in progress, because it could still
// ask a question. Also, a slot must have arrived, unless all remaining sites start pilots only for a job.
func ready(list []*sites.Site, info runner.Info, hadSlot bool) bool {
	coming := false
	standby := false
	for _, site := range list {
		var state record.SiteChanged
		if i := slices.IndexFunc(info.Sites, func(c record.SiteChanged) bool { return c.Site == site.Name }); i >= 0 {
			state = info.Sites[i]
		}
		switch {
		case state.State == record.SiteStandby, state.State == "" && provision.TraitsOf(site).Deferred:
			standby = true
		case state.State == "", state.State == record.SiteConnecting:
			return false
		case state.State != record.SiteFailed:
			coming = true
		}
	}
	return hadSlot || (standby && !coming)
}
