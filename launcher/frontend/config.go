package frontend

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// Config describes a session. The zero value uses all sites of the user's sites file, or this
// machine if there is no such file. If Dir has a sites.toml, a new session needs Sites or SitesFile.
type Config struct {
	workload.Machines

	// Ask prompts the user for passwords, one-time codes and consent to spend money. If it is nil, a site
	// that needs an answer fails.
	Ask gat.Asker
	// Events receives the events of the session itself, such as [record.SiteChanged], one call at a time.
	// It must not block for long. It may be nil.
	Events func(record.Event)
	// Stdin is the file that "-" refers to in Spec.Stdin, Spec.Each and Spec.Table. If it is a regular file, it is
	// also the default for Spec.Stdin. It may be nil.
	Stdin *os.File

	// Updating is called before a project's lock file or environment is updated, as a command such as "uv run"
	// requires. That may take minutes, and happens before the job has events. It is also called if git or
	// another tool is slow to answer. It may be nil.
	Updating func(description string)

	// Backends are the kinds of middleware that sites may use. Nil means all built-in backends.
	Backends []gat.Backend
	// StateDir holds the records of runs. Empty means the state directory of the zorilla command.
	StateDir string
	// Log receives messages for developers. It may be nil.
	Log *slog.Logger

	// Self allows the session to execute this program, as a pilot and as a helper of ssh. A program
	// that sets it must call launcher.RunRole at the start of main. Without Self, an openssh:// site cannot
	// ask for a password.
	Self bool

	// Version is the version of the calling program, for reports. If it is set, a session in the
	// background takes jobs only from the same version.
	Version string
	// CommandLine is the command that "zorilla ps" shows for the session. Nil means the name of this
	// program.
	CommandLine []string

	pathSites []string // the last elements of Sites, which paths have selected and the user has not named

	planOnly       bool // the project must not be changed
	hasSession     bool // the job's session exists already, so its sites have been chosen
	sessionSandbox bool // the job would run in a background session that requires a sandbox

	system system.System // see [OnSystem]; nil means [system.Real]
	name   string        // see [Named]
}

// Named returns cfg for a session that has a name, as one in the background has. Only the jobs of such a session can
// be taken over after it was killed.
func Named(cfg Config, name string) Config {
	cfg.name = name
	return cfg
}

// OnSystem returns cfg for a launcher that runs on sys. This is not a field, because Config is part of the stable API.
func OnSystem(cfg Config, sys system.System) Config {
	cfg.system = sys
	return cfg
}

// updating calls cfg.Updating if that is set.
func (cfg *Config) updating(description string) {
	if cfg.Updating != nil {
		cfg.Updating(description)
	}
}

// newCatalog returns the backends that the sites can use.
func (cfg *Config) newCatalog() *all.Catalog {
	switch {
	case cfg.Backends != nil:
		return all.NewCatalog(cfg.Backends)
	case cfg.Self:
		return all.NewCatalog(all.Registry())
	}
	return all.NewCatalog(all.RegistryWith(""))
}

func (cfg *Config) access(catalog *all.Catalog) sites.Access {
	return sites.Access{Backends: catalog.Backends(), Ask: cfg.Ask, Log: cfg.Log, System: cfg.system}
}

// forRunner reads the sites, and returns the configuration of a new session. Its errors are usage errors.
func (cfg *Config) forRunner() (runner.Config, error) {
	m := cfg.Machines
	if err := m.Check(); err != nil {
		return runner.Config{}, err
	}

	userNamedSites := len(m.Sites) > len(cfg.pathSites)
	if !userNamedSites && !cfg.hasSession {
		if err := sites.CheckDefault(m.Dir, m.SitesFile); err != nil {
			return runner.Config{}, err
		}
	}

	catalog := cfg.newCatalog()
	list, err := sites.Choose(provision.RulesOf(catalog), m.Dir, m.SitesFile, m.Sites, m.Set...)
	if err != nil {
		return runner.Config{}, err
	}

	if m.Dir, err = filepath.Abs(m.Dir); err != nil {
		return runner.Config{}, err
	}
	commandLine := cfg.CommandLine
	if commandLine == nil {
		commandLine = []string{filepath.Base(os.Args[0])}
	}

	settings := m.Settings
	settings.Pilot = format.PathIn(cfg.Dir, m.Pilot)
	return runner.Config{
		Access:    cfg.access(catalog),
		Name:      cfg.name,
		Settings:  settings,
		Sites:     list,
		State:     cfg.StateDir,
		Request:   m,
		SelfPilot: cfg.Self,
		Version:   cfg.Version,
		Command:   commandLine,
		Events:    cfg.Events,
	}, nil
}

// target returns the description of the listed sites that [workload.Resolve] needs to turn a Spec into a
// job.
func (cfg *Config) target(list []*sites.Site) workload.Target {
	hasSetup := func(s *sites.Site) bool { return len(s.Setup) > 0 }
	t := workload.Target{
		Machines:     cfg.savedMachines(),
		Schedulers:   func() []string { return schedulersOf(list) },
		Remote:       slices.ContainsFunc(list, provision.IsRemote),
		PackageSites: runner.PackageSites(list),
		Sandbox:      cfg.sessionSandbox || slices.ContainsFunc(list, func(s *sites.Site) bool { return s.Sandbox }),
		Self:         cfg.Self,
		OwnDirs:      cfg.ownDirs(),
		Waiting:      cfg.updating,
		Packages:     new(workload.PackageCache),
	}
	if dir := cfg.stateDir(); dir != "" {
		t.StateDir = dir
		t.PlacedDir = filepath.Join(dir, "placed")
	}
	if !cfg.planOnly {
		t.Updating = cfg.updating
	}

	for _, site := range list {
		t.Setups = append(t.Setups, workload.Setup{Lines: site.Setup, IsRemote: provision.IsRemote(site)})
	}
	t.SamePath = len(list) > 0 && !t.Remote && !slices.ContainsFunc(list, hasSetup)
	hasOwnLogin := func(s *sites.Site) bool { return !s.Kind.Here || len(s.Hosts) > 0 }
	t.SameLogin = len(list) > 0 && !slices.ContainsFunc(list, hasOwnLogin)
	t.NoProjectMount = len(list) > 0 && !slices.ContainsFunc(list, func(s *sites.Site) bool { return !s.NoProjectMount })
	if cfg.Stdin != nil {
		t.Stdin = cfg.Stdin
	}
	return t
}

func schedulersOf(list []*sites.Site) (names []string) {
	for _, site := range list {
		names = append(names, provision.TraitsOf(site).Scheduler)
	}
	return names
}

// stateDir returns the absolute path of the state directory, or "" if there is none.
func (cfg *Config) stateDir() string {
	dir, _ := record.StateDir() // a run reports the error when it opens the directory
	if cfg.StateDir != "" {
		dir, _ = filepath.Abs(cfg.StateDir)
	}
	return dir
}

// ownDirs returns Zorilla's state and cache directories.
func (cfg *Config) ownDirs() (dirs []string) {
	if dir, err := filepath.Abs(cfg.StateDir); err == nil && cfg.StateDir != "" {
		dirs = append(dirs, dir)
	}
	if dir, err := record.StateDir(); err == nil {
		dirs = append(dirs, dir)
	}
	if dir, err := os.UserCacheDir(); err == nil {
		dirs = append(dirs, filepath.Join(dir, "zorilla"))
	}
	return dirs
}
