package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// localKind is the kind of site whose pilots run on this machine.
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

// LocalDir returns the session's directory if the launcher itself starts the site's pilots on this machine.
// Otherwise it returns "".
func (s *Site) LocalDir() string {
	hosts := s.allHosts()
	if _, ok := s.driver.(localDriver); !ok || len(hosts) == 0 {
		return ""
	}
	return hosts[0].dir()
}

// maxWorkersPerCore limits how many workers share one core of this machine.
const maxWorkersPerCore = 8

// size lets workers share cores if this machine is the only site, so that any parallel program
// and any single task can run.
func (localKind) size(r *sites.PilotRequest, job sizing) {
	if job.sharedCores == 0 {
		return
	}
	r.Slots, r.Cores = job.sharedCores, job.sharedCores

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
	r.Note = fmt.Sprintf("the job asks for %d cores, but this machine has %d, so workers share them", slots, cores)
}

func (localKind) configure(rec *boot.Record, cfg *Config, _ *sites.Site) {
	rec.HangUp, rec.Packages = true, cfg.PackageDir
}

func (localKind) describe(p *sitePlanner) error {
	p.mainStep("start %s on this machine, with files in %s; remove the run's files at the end", p.pilotsText(), cmp.Or(p.site.Scratch, "the temporary directory"))
	p.port("none")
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

func (localKind) newDriver(s *Site) driver { return localDriver{newHostsDriver(s)} }

// ErrPlacementNeedsLinux is the error of the local site of other systems, if the session has a [host.Placement].
var ErrPlacementNeedsLinux = hint.Errorf(errors.New("the jobs of zorilla slurm need Linux, so they cannot run on this machine"),
	"add --site HOST for a Linux host, or run the workflow without Slurm")

// A localDriver starts pilots on this machine. They dial the launcher's own socket, so nothing is
// uploaded and no port is opened. It is also the [maintainer] of its host.
type localDriver struct{ *hostsDriver }

func (d localDriver) deploy(ctx context.Context) error {
	if d.cfg.Placement.Path != "" && runtime.GOOS != "linux" {
		return ErrPlacementNeedsLinux
	}

	d.status.set(record.SiteStarting)
	h := &siteHost{Host: &host.Host{Name: d.Name(), Gat: d.login.Site}, site: d.Site, maintainer: d}
	d.login.noteAnswer()
	h.Hostname, _ = os.Hostname()
	if err := d.installer.HasPaths(ctx, h.Host); err != nil {
		return err
	}

	err := d.makeScratch(ctx, h)
	if err != nil {
		return err
	}
	h.Binary, err = d.deps.Binaries.Local(ctx, h.dir())
	if err != nil {
		return err
	}

	h.pilotHubs, h.pilotToken = []string{"unix:" + d.cfg.Socket}, d.newPilotToken()
	if err := d.tokens.atLauncher(h.pilotToken); err != nil {
		return err
	}
	return d.startPilots(ctx, h, d.request.Count())
}

// scratchPlaces returns the scratch directories of this machine in order of preference, given its system and its
// directory for temporary files.
func scratchPlaces(goos, temp string) []string {
	switch {
	case goos == "windows":
		return []string{temp}
	case strings.HasPrefix(temp, "/var/folders/"): // the default of macOS is too long for the Unix sockets of workers
		return []string{"/tmp", temp}
	}
	return []string{temp, "/tmp", "/var/tmp", "/dev/shm"}
}

// makeScratch creates the session's directory in the first usable scratch directory.
func (d localDriver) makeScratch(ctx context.Context, h *siteHost) error {
	candidates := []string{d.config.Scratch}
	if d.config.Scratch == "" {
		candidates = scratchPlaces(runtime.GOOS, os.TempDir())
	}

	var errs []error
	for i, parent := range candidates {
		if slices.Contains(candidates[:i], parent) {
			continue
		}
		h.Base = filepath.Join(parent, disk.BaseName(os.Getuid()))

		seq, err := d.ledger.Add(record.KindDir, "", record.Details{Path: h.dir()})
		if err != nil {
			return err
		}

		base, err := sessiondir.TryScratch(ctx, parent)
		if err == nil {
			h.Base = base
			err = disk.SafeDir(h.dir())
		}
		if err == nil {
			d.addHost(h)
			return d.ledger.Confirm(seq, func(w *record.Details) { w.Path = h.dir() })
		}

		errs = append(errs, err)
		if err := d.ledger.Remove(seq, "could not be created"); err != nil {
			return err
		}
	}

	h.Base = ""
	return &gat.Error{Class: gat.Permanent, Op: "find a scratch directory", Site: d.Name(), Err: errors.Join(errs...), Hint: host.ScratchHint}
}

// capacity reports that the number of workers that fit on this machine is unknown until the pilots have
// joined.
func (localDriver) capacity(func(int) int) (int, bool) { return 0, false }

// restore creates the session's directory and the pilot binary in it again. The last pilot to exit removes
// both.
func (d localDriver) restore(ctx context.Context, h *siteHost) error {
	if err := errors.Join(disk.SafeDir(h.Base), disk.SafeDir(h.dir())); err != nil {
		return err
	}
	_, err := d.deps.Binaries.Local(ctx, h.dir())
	return err
}

func (localDriver) equipped(_ context.Context, h *siteHost) (bool, error) {
	_, err := os.Stat(h.Binary)
	return !errors.Is(err, os.ErrNotExist), nil
}

// remove needs no shell, which Windows lacks.
func (localDriver) remove(ctx context.Context, h *siteHost) (left []string, err error) {
	mayBeInSetup := len(h.site.config.Setup) > 0
	if ids := h.processes(); len(ids) > 0 && (mayBeInSetup || !agentsLeave(ctx, h)) {
		if err := h.Gat.Cancel(ctx, ids...); err != nil {
			return nil, err
		}
	}

	if err := sessiondir.Remove(h.Base, h.site.cfg.Session); err != nil {
		left = append(left, h.Name+": "+err.Error())
	}
	return left, nil
}

// agentsLeave waits until the pilots on this machine have exited and removed the session's directory.
// It reports whether they have. Each pilot creates a file there when it starts. Without any such file the wait is short.
func agentsLeave(ctx context.Context, h *siteHost) bool {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()

	began := time.Now()
	for {
		if _, err := os.Lstat(h.dir()); errors.Is(err, fs.ErrNotExist) && !agentsRun(ctx, h) {
			return true
		}
		if time.Since(began) > leaveTimeout/6 {
			if files, _ := filepath.Glob(filepath.Join(h.dir(), "agent-*")); len(files) == 0 {
				return false
			}
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
}

// agentsRun reports whether a hub or pilot may still run on the host. Such a process continues to run
// briefly after it has removed its directory.
func agentsRun(ctx context.Context, h *siteHost) bool {
	ids := h.processes()
	if len(ids) == 0 {
		return false
	}
	list, err := h.Gat.Status(ctx, ids...)
	return err != nil || slices.ContainsFunc(list, func(s gat.JobStatus) bool { return s.State == gat.Queued || s.State == gat.Running })
}
