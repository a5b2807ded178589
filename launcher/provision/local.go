package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/held"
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
	return hosts[0].Dir().Path()
}

// maxWorkersPerCore limits how many workers share one core of this machine.
const maxWorkersPerCore = 8

// size lets workers share cores if this machine is the only site, so that any parallel program
// and any single task can run.
func (localKind) size(r *sites.PilotRequest, job sizing) {
	if job.sharedCores == 0 {
		return
	}
	r.Slots = job.sharedCores
	r.Cores = job.sharedCores

	workers := job.Workers
	cores := r.Cores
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
	rec.HangUp = true
	rec.Packages = cfg.PackageDir
	rec.Loans = cfg.Loans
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
	h := newSiteHost(d.Site, &host.Host{Name: d.Name(), Gat: d.login.Site}, d)
	d.login.noteAnswer()
	h.Hostname, _ = os.Hostname()
	d.noteHost(h.Hostname)
	if err := d.installer.HasPaths(ctx, h.Host); err != nil {
		return err
	}

	dir, err := d.makeScratch(ctx)
	if err != nil {
		return err
	}
	h.SetDir(dir)
	d.addHost(h)

	h.pilotToken = d.newPilotToken()
	h.pilotHubs = []string{"unix:" + d.cfg.Socket}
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

// makeScratch creates the session's directory in the first usable scratch directory. It prefers one in which the
// session has results, because an earlier launcher may have had another $TMPDIR.
func (d localDriver) makeScratch(ctx context.Context) (host.Dir, error) {
	candidates := []string{d.config.Scratch}
	if d.config.Scratch == "" {
		candidates = scratchPlaces(runtime.GOOS, os.TempDir())
	}
	hasResults := func(m record.Resource) bool {
		return m.Kind == record.KindDir && !held.InDir(m.Site, m.Details.Path).IsEmpty()
	}
	for _, m := range d.ledger.open("", hasResults) {
		base := filepath.Dir(m.Details.Path)
		candidates = slices.Insert(candidates, 0, filepath.Dir(base))
	}

	var errs []error
	for i, parent := range candidates {
		if slices.Contains(candidates[:i], parent) {
			continue
		}
		dir := host.SessionDir(filepath.Join(parent, disk.BaseName(os.Getuid())), d.cfg.Session)

		seq, err := d.ledger.Add(record.KindDir, "", record.Details{Path: dir.Path()})
		if err != nil {
			return host.Dir{}, err
		}

		dir.Base, err = sessiondir.TryScratch(ctx, parent)
		if err == nil {
			err = disk.SafeDir(dir.Path())
		}
		if err == nil {
			return dir, d.ledger.Confirm(seq, func(w *record.Details) { w.Path = dir.Path() })
		}

		errs = append(errs, err)
		if err := d.ledger.Remove(seq, "could not be created"); err != nil {
			return host.Dir{}, err
		}
	}

	return host.Dir{}, &gat.Error{Class: gat.Permanent, Op: "find a scratch directory", Site: d.Name(), Err: errors.Join(errs...), Hint: host.ScratchHint}
}

// capacity reports that the number of workers that fit on this machine is unknown until the pilots have
// joined.
func (localDriver) capacity(func(int) int) (int, bool) { return 0, false }

// start enters the session's directory as an agent does, so that no pilot removes it while its paths are in use. It
// uses no shell, which would change the environment that workers inherit.
func (d localDriver) start(ctx context.Context, h *siteHost, spec gat.JobSpec, output string, args ...string) ([]gat.JobID, error) {
	dir, err := sessiondir.Enter(h.Dir().Base, d.cfg.Session)
	if err != nil {
		return nil, err
	}
	dir.Keep()
	defer dir.Leave() //nolint:errcheck // after Keep it only releases the lock

	pilot, err := d.deps.Binaries.Local(ctx, dir.Path)
	if err != nil {
		return nil, err
	}
	spec.Argv = append(binary.LocalCommand(pilot), args...)
	spec.Stderr = filepath.Join(dir.Path, output)
	return h.Gat.Submit(ctx, spec)
}

func (localDriver) output(_ context.Context, h *siteHost, name string) ([]byte, error) {
	dir, err := disk.OpenPrivate(h.Dir().Path())
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	f, err := dir.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxOutput))
}

// restore creates the session's directory again, because the last pilot to exit removes it. It chooses another path if
// the old one is no longer private.
func (d localDriver) restore(ctx context.Context, h *siteHost) error {
	if err := h.restoring.Acquire(ctx, 1); err != nil {
		return err
	}
	defer h.restoring.Release(1)

	old := h.Dir()
	if disk.CheckParent(filepath.Dir(old.Base)) == nil && disk.SafeDir(old.Base) == nil && disk.SafeDir(old.Path()) == nil {
		return nil
	}

	dir, err := d.makeScratch(ctx)
	if err != nil {
		return err
	}
	h.moveTo(h.Host, dir)
	return nil
}

func (localDriver) equipped(_ context.Context, h *siteHost) (bool, error) {
	return disk.CheckDir(h.Dir().Path()) == nil, nil
}

func (localDriver) results(_ context.Context, _ *siteHost, dir host.Dir) (exists, attachable bool) {
	canBeSent := func(path string) bool { return !held.IsUnsendable(path) }
	return disk.CheckDir(dir.Path()) == nil, slices.ContainsFunc(held.Paths(dir.Path()), canBeSent)
}

// remove needs no shell, which Windows lacks. The session's directory may also have the results of another site
// on this machine, whose cleanup reports them.
func (localDriver) remove(ctx context.Context, h *siteHost) (c host.Cleaned, err error) {
	mayBeInSetup := len(h.site.config.Setup) > 0
	if ids := h.processes(); len(ids) > 0 && (mayBeInSetup || !agentsLeave(ctx, h)) {
		if err := h.Gat.Cancel(ctx, ids...); err != nil {
			return c, err
		}
	}

	for _, base := range h.Bases() {
		dir := host.SessionDir(base, h.site.cfg.Session).Path()
		if place := held.InDir(h.site.Name(), dir); !h.site.keepsResults() {
			place.Discard()
		} else if !place.IsEmpty() {
			c.Kept = append(c.Kept, dir)
		}

		if err := sessiondir.Remove(base, h.site.cfg.Session); err != nil {
			c.Left = append(c.Left, h.Name+": "+err.Error())
		}
	}
	return c, nil
}

// agentsLeave waits until the pilots on this machine have exited and removed the session's directory.
// It reports whether they have. Each pilot creates a file there when it starts. Without any such file the wait is short.
func agentsLeave(ctx context.Context, h *siteHost) bool {
	ctx, cancel := timing.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	tick := timing.NewTicker(ctx, 2*time.Millisecond)
	defer tick.Stop()

	dir := h.Dir().Path()
	began := time.Now()
	for {
		if disk.CheckDir(dir) != nil && !agentsRun(ctx, h) {
			return true
		}
		if time.Since(began) > leaveTimeout/6 {
			if files, _ := filepath.Glob(filepath.Join(dir, "agent-*")); len(files) == 0 {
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
