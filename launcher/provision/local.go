package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// localKind is this machine.
type localKind struct{}

func (localKind) traits(site *sites.Site) Traits {
	return Traits{
		Shell:           true,
		LoginRunsPilots: true,
		Deferred:        site.After > 0,
		pollEvery:       time.Second,
		pollGrace:       1,
	}
}

// maxWorkersPerCore limits how many workers share one core of this machine.
const maxWorkersPerCore = 8

// size lets workers share cores if the user has named no site, so that any parallel program
// and any single task can run.
func (localKind) size(r *sites.PilotRequest, job sizing) {
	if !r.Site.Unnamed {
		return
	}
	workers, cores := job.Workers, r.Cores
	if job.Elastic {
		workers = 1
	}
	slots := min(workers*max(1, job.Cores), cores*maxWorkersPerCore)
	if slots <= r.Slots || slots < job.Cores {
		return
	}
	r.Slots = slots
	if job.Cores == 0 {
		r.Note = fmt.Sprintf("%d workers share the %d %s of this machine", slots, cores, format.Plural(cores, "core"))
		return
	}
	r.Cores = slots
	r.Note = fmt.Sprintf("%d cores are asked of this machine, which has %d", slots, cores)
}

func (localKind) configure(rec *boot.Record, cfg *Config, _ *sites.Site) {
	rec.HangUp, rec.Packages = true, cfg.PackageDir
}

func (localKind) describe(p *sitePlanner) error {
	p.step("%s on this machine, in %s, removed at the end", p.pilotsText(), cmp.Or(p.site.Scratch, "$TMPDIR or /tmp"))
	p.port("none")
	p.runs(cleanScriptName)
	var facts host.Facts
	facts.Hostname, _ = os.Hostname()
	facts.Policy, facts.PolicyErr = policy.Read(policy.Path)
	if denial := facts.Denial(p.traits.Hub, p.traits.LoginRunsPilots); denial != nil {
		p.Policy = denial.Error()
	} else {
		p.Policy = facts.Policy.Bounds()
	}
	return nil
}

func (localKind) newDriver(s *Site) driver { return localSite{hostsSite{s}} }

// A localSite is this machine. Its pilots dial this node's own socket; nothing is copied
// and nothing listens.
type localSite struct{ hostsSite }

func (l localSite) deploy(ctx context.Context) error {
	r := l.r
	r.state(record.SiteStarting)
	h := &siteHost{r: r, Host: &host.Host{Name: r.site.Name, Gat: r.gat}, upkeep: l}
	r.heard()
	h.Hostname, _ = os.Hostname()
	if err := r.installer.HasPaths(ctx, h.Host); err != nil {
		return err
	}
	err := h.localScratch(ctx)
	if err != nil {
		return err
	}
	if h.Binary, err = r.deps.Binaries.Local(ctx, h.SessionDir(r.cfg.Session)); err != nil {
		return err
	}
	t := r.pilotToken()
	h.token, h.hubs = &t, []string{"unix:" + r.cfg.Socket}
	if err := r.admit(t); err != nil {
		return err
	}
	return h.startPilots(ctx, r.request.Count())
}

// room is not known before the pilots are up.
func (l localSite) room(func(int) int) (int, bool) { return 0, false }

// restore makes the session's directory again, which the last agent to leave removes with
// the pilot in it.
func (l localSite) restore(ctx context.Context, h *siteHost) error {
	err := errors.Join(disk.SafeDir(h.Base), disk.SafeDir(h.SessionDir(l.r.cfg.Session)))
	if err == nil {
		_, err = l.r.deps.Binaries.Local(ctx, h.SessionDir(l.r.cfg.Session))
	}
	return err
}

func (l localSite) equipped(_ context.Context, h *siteHost) (bool, error) {
	_, err := os.Stat(h.Binary)
	return !errors.Is(err, os.ErrNotExist), nil
}

func (l localSite) halt(ctx context.Context, h *siteHost) (clean bool, err error) {
	if _, err := l.hostsSite.halt(ctx, h); err != nil {
		return false, err
	}
	return h.leftByItself(ctx), nil
}

// localScratch makes the session's directory on this machine.
func (h *siteHost) localScratch(ctx context.Context) error {
	r := h.r
	candidates := []string{r.site.Scratch}
	if r.site.Scratch == "" {
		candidates = []string{os.TempDir(), "/tmp", "/var/tmp", "/dev/shm"}
	}
	var errs []error
	for i, parent := range candidates {
		if slices.Contains(candidates[:i], parent) {
			continue
		}
		h.Base = filepath.Join(parent, disk.BaseName(os.Getuid()))
		seq, err := r.Record(record.KindDir, "", record.What{Path: h.SessionDir(r.cfg.Session)})
		if err != nil {
			return err
		}
		base, err := sessiondir.TryScratch(ctx, parent)
		if err == nil {
			h.Base = base
			err = disk.SafeDir(h.SessionDir(r.cfg.Session))
		}
		if err == nil {
			r.add(h)
			return r.deps.Run.Ledger.Confirm(seq, func(w *record.What) { w.Path = h.SessionDir(r.cfg.Session) })
		}
		errs = append(errs, err)
		if err := r.deps.Run.Ledger.Remove(seq, "could not be made"); err != nil {
			return err
		}
	}
	h.Base = ""
	return &gat.Error{Class: gat.Permanent, Op: "find scratch", Site: r.site.Name, Err: errors.Join(errs...), Hint: host.ScratchHint}
}
