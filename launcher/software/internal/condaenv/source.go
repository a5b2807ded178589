package condaenv

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/python"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// A Source is a conda environment that is installed on this machine. Hosts get its packages, the
// packages that pip added, and the files that were changed in another way.
type Source struct {
	o      *Finder
	prefix string   // directory of the environment
	name   string   // the label, such as "the conda environment lab"
	added  []string // conda packages to install in addition
	venv   string   // a virtual environment that includes the environment's Python packages; may be empty

	calls    []command.Conda // the commands that select the environment, such as "conda run"
	inactive bool            // only those commands activate the environment
}

// Environment returns the source for the conda environment in the directory prefix, which may have been
// created by conda, mamba, micromamba or pixi.
func (f *Finder) Environment(prefix string) *Source {
	name := filepath.Base(prefix)
	if envdir.IsCondaBase(prefix) {
		name = "base"
	}
	return &Source{o: f, prefix: prefix, name: "the conda environment " + name}
}

func (s *Source) Label() string { return source.LabelWith(s.name, s.added) }

func (s *Source) Programs() source.Programs { return source.AnyProgram }

// Extended implements [source.Extensible].
func (s *Source) Extended(specs []string) source.Source {
	larger := *s
	larger.added = specs
	return &larger
}

// Installed implements [source.Installed].
func (s *Source) Installed() (*source.Installation, error) {
	in := &source.Installation{Dirs: []string{s.prefix}}
	if s.venv != "" {
		in.Dirs = nil // hosts get one merged environment, so their lists would differ from the two lists here
	}
	if err := s.checkTrust(); err != nil {
		return nil, err
	}
	in.Untrusted = !s.o.IsUsersEnvironment(s.prefix) && (s.o.Untrusted.Contains(s.prefix) || !s.inactive)
	if !s.o.HasLocalSite() || in.Untrusted {
		return in, nil // no worker needs the variables, so do not run the activation scripts
	}
	in.Env, in.Links = s.localCalls()
	if s.inactive {
		return in, nil
	}
	env, err := s.localVariables()
	in.Env = append(in.Env, env...)
	return in, err
}

// localVariables returns the variables that activate the environment on this machine. The pilots of a
// background session do not inherit them from the user's terminal.
func (s *Source) localVariables() (env []string, err error) {
	getenv := s.o.Getenv
	active := s.o.isActive(s.prefix)
	base := map[string]string{"PATH": getenv("PATH"), "HOME": getenv("HOME")}
	if !active { // if it is active, the other variables already have the scripts' values, which would hide them
		for _, kv := range os.Environ() {
			name, _, _ := strings.Cut(kv, "=")
			base[name] = getenv(name)
		}
	}

	set, err := Activate(s.prefix, base)
	if err != nil {
		return nil, fmt.Errorf("activate %s: %w", s.name, err)
	}

	// An empty PATH matches at the end, where the placeholder belongs in that case too.
	if i := strings.LastIndex(set["PATH"], base["PATH"]); i >= 0 {
		set["PATH"] = set["PATH"][:i] + "{PATH}" + set["PATH"][i+len(base["PATH"]):]
	}
	set["CONDA_DEFAULT_ENV"] = filepath.Base(s.prefix)
	if s.venv != "" {
		set["PATH"] = python.BinOf(s.venv) + string(os.PathListSeparator) + set["PATH"]
		set["VIRTUAL_ENV"] = s.venv
	}

	for _, name := range slices.Sorted(maps.Keys(set)) {
		value := set[name]
		followsPrefix := name == "PATH" || name == "CONDA_PREFIX" || name == "VIRTUAL_ENV"
		if active && !followsPrefix {
			value = getenv(name) // the user may have changed the variable since
		}
		switch {
		case slices.Contains(s.o.Variables, name): // --env has priority
		case !jobscript.IsSecret(name, value):
			env = append(env, name+"="+value)
		case !active || s.o.MoreSites: // all pilots and the run's record get a layer's variables
			if err := s.o.Check(s.unsentSecret(name)); err != nil {
				return nil, err
			}
		}
	}
	return env, nil
}

// unsentSecret returns the difference for a variable that is not sent.
func (s *Source) unsentSecret(name string) source.Difference {
	problem := s.name + " sets a variable that may be secret, so it is not sent"
	return source.UnsentVariables(problem, "set it in your terminal, and add --env "+name, name)
}

// Identify implements [source.Source].
func (s *Source) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%q %q %v %q %q\n", s.prefix, s.added, s.inactive, s.names(), s.overriddenVariables())
	fmt.Fprintln(w, s.o.sourcesConda())
	conda.IdentifySettings(s.o.Query, w)
	if err := Fingerprint(w, s.prefix); err != nil {
		return fmt.Errorf("read %s: %w", s.name, err)
	}
	if s.venv != "" {
		return s.o.python.IdentifyInstalled(w, s.venv, func(string) bool { return true })
	}
	// The fingerprint does not cover the sources of editable packages. This filter is faster than the exact one
	// in prepare, and selects at least the same packages.
	return s.o.python.IdentifyInstalled(w, s.prefix, func(info string) bool {
		installer, _ := localfs.ReadText(filepath.Join(info, "INSTALLER"))
		return strings.TrimSpace(string(installer)) != "conda"
	})
}

// Plan implements [source.Source].
func (s *Source) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	env, err := Read(s.prefix)
	if err != nil {
		return err
	}

	list, err := s.packagesFor(w, env)
	if err != nil {
		return err
	}
	if len(list) > 0 {
		if err := w.Install(list, conda.Prefix); err != nil {
			return err
		}
	}

	changes, err := env.Changes(w.Ctx)
	if err != nil {
		return err
	}
	l := env.layout()
	if changes, err = s.addPip(w, l.python, changes); err != nil {
		return err
	}
	if err := s.addChanges(w, l, list, changes); err != nil {
		return err
	}

	inactive := w.Recipe
	w.Activate(conda.Prefix)
	if s.inactive {
		w.Recipe.Env = inactive.Env
		w.Recipe.Activate = inactive.Activate
	}
	return s.addCondaCommands(w)
}

// packagesFor returns the conda packages for the platform. They are the installed builds if those run there.
func (s *Source) packagesFor(w *conda.Preparer, env *Env) ([]conda.Package, error) {
	target, err := w.Target()
	if err != nil {
		return nil, err
	}

	added := slices.DeleteFunc(slices.Clone(s.added), func(spec string) bool {
		return slices.ContainsFunc(env.Packages, func(p Package) bool { return p.Name == spec })
	})
	fits := env.Fits(target.Subdir, target.Glibc)
	if fits && len(added) == 0 {
		return installedBuilds(w, env), nil
	}

	list, differences, err := portConda(w, env, env.Channels(), added, fits)
	if err != nil && len(added) > 0 { // as without an environment, the added packages may be from conda-forge
		list, differences, err = portConda(w, env, append(env.Channels(), "conda-forge"), added, fits)
	}

	var missing []string
	other := source.Difference{
		Problem: fmt.Sprintf("workers on %v get other versions than %s has", w.Host, s.name),
		Advice:  "install those versions here too, or accept each one with --with NAME=VERSION",
	}
	for _, d := range differences {
		if d.There == "" {
			missing = append(missing, d.Name)
		} else {
			text := fmt.Sprintf("%s %s instead of %s", d.Name, d.There, d.Here)
			other.Items = append(other.Items, source.Item{Text: text, Through: env.usesThatReach(d.Name)})
		}
	}

	onlyGlibc := env.Fits(target.Subdir, math.MaxInt)
	unsolved := err != nil || len(missing) > 0
	switch {
	case onlyGlibc && len(added) == 0 && unsolved:
		return installedBuilds(w, env), nil // Install reports that the host's glibc is too old
	case err != nil:
		return nil, err
	case onlyGlibc && len(missing) > 0:
		err := fmt.Errorf("the added packages cannot be installed together with %s", strings.Join(missing, ", "))
		return nil, hint.Errorf(err, "run conda install %s to see the conflict", usershell.Join(added...))
	case len(missing) > 0:
		w.Warn(fmt.Sprintf("%s: these packages are left out, because they are not available for %s: %s", s.name, target.Subdir, strings.Join(missing, ", ")))
	}

	w.Differ(other)
	useCachedArchives(w, env, list)
	return list, nil
}

// portConda resolves the packages of an environment for the platform; see [Env.Port].
func portConda(w *conda.Preparer, env *Env, channels, added []string, sameBuilds bool) (list []conda.Package, _ []Difference, _ error) {
	report := w.Report
	defer func() { w.Report = report }()

	differences, err := env.Port(added, sameBuilds, func(specs []string) (map[string]string, error) {
		solution, err := w.Solve(conda.Request{Specs: specs, Channels: channels})
		w.Report = func(string) {} // report only the first step of the search
		if conda.IsUnsolvable(err) {
			err = Unsolvable{Err: err}
		}
		if err != nil {
			return nil, err
		}
		if minor, name := conda.GlibcNeeded(solution); w.Host.IsLinux() && minor > w.Host.Minor {
			return nil, Unsolvable{Err: fmt.Errorf("%s needs glibc 2.%d, but the host runs %v", name, minor, w.Host)}
		}

		list = solution
		versions := make(map[string]string)
		for _, p := range solution {
			versions[p.Name] = p.Version
		}
		return versions, nil
	})
	return list, differences, err
}

// installedBuilds returns the packages of an environment.
func installedBuilds(w *conda.Preparer, env *Env) (list []conda.Package) {
	for _, p := range env.Packages {
		list = append(list, p.Package)
	}
	useCachedArchives(w, env, list)
	return list
}

// useCachedArchives makes the packages in list come from the user's package cache, if that has their archives. An
// archive that does not match its hash is downloaded instead.
func useCachedArchives(w *conda.Preparer, env *Env, list []conda.Package) {
	for _, p := range env.Packages {
		i := slices.IndexFunc(list, func(q conda.Package) bool { return q.Name == p.Name && q.SHA256 == p.SHA256 })
		if path := p.CachedArchive(); i >= 0 && path != "" && !w.Untrusted {
			list[i].Path = path
		}
	}
}

// IsUsers implements [source.UserChosen].
func (s *Source) IsUsers() bool {
	chosen := s.isNamed() || s.o.IsUsersEnvironment(s.prefix)
	return chosen && (s.venv == "" || s.o.IsUsersEnvironment(s.venv))
}

// isNamed reports whether the command selects one of the user's environments by its name. A path may lead to a part of
// the download that is outside the project's directory.
func (s *Source) isNamed() bool {
	hasPath := func(c command.Conda) bool {
		return c.Prefix != "" || (c.Root != "" && !slices.Contains(s.o.candidates(c), s.prefix))
	}
	return len(s.calls) > 0 && !slices.ContainsFunc(s.calls, hasPath) && !s.o.Untrusted.Contains(s.prefix)
}

// checkTrust calls [source.Query.CheckEnvironment] for the environments that an untrusted project may have supplied.
func (s *Source) checkTrust() error {
	if s.isNamed() {
		return s.o.CheckEnvironment(s.venv)
	}
	return cmp.Or(s.o.CheckEnvironment(s.prefix), s.o.CheckEnvironment(s.venv))
}
