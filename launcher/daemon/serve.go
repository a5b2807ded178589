package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Serve is the main function of the background process. It starts the session that cfg.Name names and
// serves requests until the session has ended. The arguments in and out are the pipes to [Start]. When ctx
// ends, the session stops gracefully.
func Serve(ctx context.Context, cfg runner.Config, in io.Reader, out io.Writer) {
	starterCtx, starter := control.NewPipeStream(in, out)
	fail := func(end runner.Result) { starter.Finish(startResult{End: encodeResult(end)}, nil) }
	l, err := claim(cfg.State, cfg.Name)
	if err != nil {
		fail(usageResult(err))
		return
	}
	changed := make(chan struct{}, 1)
	// Some site has had a slot; remembered because the first pilot may exit while another login is in
	// progress.
	var hadSlot atomic.Bool
	cfg.Ask = starter.Ask
	cfg.Events = func(e record.Event) {
		if c, ok := e.Data.(record.SiteChanged); ok && c.Slots > 0 {
			hadSlot.Store(true)
		}
		starter.Event(e)
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	s, err := runner.Up(context.WithoutCancel(ctx), cfg)
	if err != nil {
		l.Close()
		fail(sitesResult(err))
		return
	}
	defer context.AfterFunc(ctx, func() { s.Stop(false) })()
	srv := startServer(s, cfg.Version, l)

	err = awaitSlot(starterCtx, s, starter, changed, hadSlot.Load)
	if err == nil {
		starter.Finish(startResult{Info: new(s.Info())}, nil)
		srv.wait()
		return
	}
	s.Stop(true)
	end := srv.wait()
	if errors.Is(err, context.Canceled) {
		end.Outcome, end.Exit = record.OutcomeInterrupted, record.ExitInterrupted
	} else {
		end.Outcome, end.Exit, end.Err = record.OutcomeSites, record.ExitSites, err
	}
	fail(end)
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

// awaitSlot waits until the session can accept jobs. It returns [context.Canceled] if the user interrupts
// it or ctx ends, and the sites' errors if no site can provide a slot.
func awaitSlot(ctx context.Context, s *runner.Runner, starter *control.Stream, changed <-chan struct{}, hadSlot func() bool) error {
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
		case <-starter.Stop():
		case <-starter.StopNow():
		case <-ctx.Done():
		case <-s.Stopping():
		}
		return context.Canceled
	}
}

// ready reports whether "zorilla up" can return. No login may be in progress, because it could still
// ask a question. Also, a slot must have arrived, unless all remaining sites start pilots only for a job.
func ready(list []*sites.Site, info runner.Info, hadSlot bool) bool {
	coming, standby := false, false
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
	return hadSlot || standby && !coming
}
