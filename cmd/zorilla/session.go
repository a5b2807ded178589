package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// sessionFlags returns the flags of commands that run many jobs, either in a session that "zorilla up"
// started or in a session of their own.
func sessionFlags(r *workload.Request) boundFlags {
	return slices.Concat(jobFlags(r).only("session", "new"), machineFlags(r))
}

// redial logs in again to the disconnected sites of a background session that need a password or code from
// the user. It runs in a goroutine until stop is called.
func redial(session *frontend.Session, ask gat.Asker, printf func(string, ...any)) (stop func()) {
	if !terminal.HaveTerminal() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { redialDetachedSites(ctx, session, ask, printf) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// redialDetachedSites logs in again to the disconnected sites of a background session that need a password
// or code from the user. It returns when the logins have ended.
func redialDetachedSites(ctx context.Context, session *frontend.Session, ask gat.Asker, printf func(string, ...any)) {
	info, err := session.Info(ctx)
	isDetached := func(site record.SiteChanged) bool { return site.State == record.SiteDetached }
	if err != nil || !slices.ContainsFunc(info.Sites, isDetached) {
		return
	}

	state, err := openState()
	if err != nil {
		return
	}
	client, err := control.OpenRun(state, info.Run)
	if err == nil {
		err = client.Redial(ctx, ask)
	}
	if err != nil && ctx.Err() == nil {
		printf("%v", hint.Errorf(err, "try again with zorilla attach %s", info.Run))
	}
}

// openSession returns the background session, or a new session in this process, depending on the
// [sessionFlags] in r. The events of a new session are shown on stderr. The placement applies only to a new
// session. The caller must call closeSession.
func openSession(ctx context.Context, r workload.Request, placement host.Placement, stderr *os.File) (session *frontend.Session, closeSession func(), err error) {
	screen := terminal.NewScreen(stderr, stderr, false)
	asker := terminal.NewAsker(screen)
	cfg := configOf(r)
	view := r.Spec.View

	session, err = frontend.Connect(ctx, cfg)
	if err == nil {
		if info, err := session.Info(ctx); err == nil && !view.Quiet {
			screen.Printf("in session %s, with %s", info.Name, slotsText(info.Slots()))
		}
		return session, redial(session, asker.Ask, screen.Printf), nil
	}

	if !errors.Is(err, frontend.ErrNoSession) {
		return nil, nil, err
	}
	if skipped, ok := errors.AsType[*frontend.SessionSkippedError](err); ok && !view.Quiet {
		screen.Printf("%v", skipped)
	}

	cfg.Ask = asker.Ask
	cfg.Events = terminal.NewPrinter(screen, terminal.PrinterOptions{Quiet: view.Quiet, Verbose: view.Verbose}).Event
	session, err = frontend.OpenWithPlacement(context.WithoutCancel(ctx), cfg, placement)
	if err != nil {
		return nil, nil, err
	}

	return session, func() {
		asker.Close()
		if left, ok := errors.AsType[*frontend.LeftoverError](session.Close()); ok {
			reportLeftovers(screen, left.Session, left.Leftovers)
		}
	}, nil
}

// sizeForManyJobs sets the number of workers of a new session so that it requests about
// [provision.MaxElasticCores] cores, as a sweep does. It does nothing if the user has given a number.
func sizeForManyJobs(m *workload.Machines) {
	if m.Size.Workers != 0 {
		return
	}
	list, err := sites.Choose(provision.RulesOf(newCatalog()), m.Dir, m.SitesFile, m.Sites, m.Set...)
	if err == nil && !sites.SharesCores(list) {
		m.Size.Workers = max(1, provision.MaxElasticCores/max(1, m.Size.Cores))
	}
}

// newCatalog returns all backends.
func newCatalog() *all.Catalog { return all.NewCatalog(all.Registry()) }
