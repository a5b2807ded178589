package packages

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

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/condaenv"
)

// A condaEnvSource is a conda environment that is installed on this machine. Hosts get its packages, the
// packages that pip added, and the files that were changed in another way.
type condaEnvSource struct {
	o      *Options
	prefix string   // directory of the environment
	name   string   // the label, such as "the conda environment lab"
	added  []string // conda packages to install in addition
	venv   string   // a virtual environment that includes the environment's Python packages; may be empty

	calls    []condaenv.Call // the commands that select the environment, such as "conda run"
	inactive bool            // only those commands activate the environment
}

// condaEnvironment returns the source for the conda environment in the directory prefix, which may have been
// created by conda, mamba, micromamba or pixi.
func (o *Options) condaEnvironment(prefix string) *condaEnvSource {
	name := filepath.Base(prefix)
	if condaenv.IsBase(prefix) {
		name = "base"
	}
	return &condaEnvSource{o: o, prefix: prefix, name: "the conda environment " + name}
}

func (s *condaEnvSource) label() string      { return labelWith(s.name, s.added) }
func (s *condaEnvSource) programs() Programs { return AnyProgram }

// extended implements [extensibleSource].
func (s *condaEnvSource) extended(specs []string) source {
	larger := *s
	larger.added = specs
	return &larger
}

// installed implements [installedSource].
func (s *condaEnvSource) installed() (*installation, error) {
	in := &installation{Dirs: []string{s.prefix}}
	if s.venv != "" {
		in.Dirs = nil // hosts get one merged environment, so their lists would differ from the two lists here
	}
	if err := cmp.Or(s.o.checkEnvironment(s.prefix), s.o.checkEnvironment(s.venv)); err != nil {
		return nil, err
	}
	in.Untrusted = s.o.distrusts(s.prefix) || !s.inactive && !s.o.mayRun(filepath.Join(s.prefix, "bin", "activate"))
	if !s.o.hasLocalSite() || in.Untrusted {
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
func (s *condaEnvSource) localVariables() (env []string, err error) {
	getenv := s.o.Getenv
	active := s.o.isActive(s.prefix)
	base := map[string]string{"PATH": getenv("PATH"), "HOME": getenv("HOME")}
	if !active { // if it is active, the other variables already have the scripts' values, which would hide them
		for _, kv := range os.Environ() {
			name, _, _ := strings.Cut(kv, "=")
			base[name] = getenv(name)
		}
	}
	set, err := condaenv.Activate(s.prefix, base)
	if err != nil {
		return nil, fmt.Errorf("activate %s: %w", s.name, err)
	}
	// An empty PATH matches at the end, where the placeholder belongs in that case too.
	if i := strings.LastIndex(set["PATH"], base["PATH"]); i >= 0 {
		set["PATH"] = set["PATH"][:i] + "{PATH}" + set["PATH"][i+len(base["PATH"]):]
	}
	set["CONDA_DEFAULT_ENV"] = filepath.Base(s.prefix)
	if s.venv != "" {
		set["PATH"] = filepath.Join(s.venv, "bin") + string(os.PathListSeparator) + set["PATH"]
		set["VIRTUAL_ENV"] = s.venv
	}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		value := set[name]
		if active && name != "PATH" && name != "CONDA_PREFIX" && name != "VIRTUAL_ENV" {
			value = getenv(name) // the user may have changed the variable since
		}
		switch {
		case slices.Contains(s.o.Variables, name):
		case !jobscript.IsSecret(name, value):
			env = append(env, name+"="+value)
		case !active || s.o.MoreSites: // all pilots and the run's record get a layer's variables
			s.o.Warn(s.secretWarning(name))
		}
	}
	return env, nil
}

// secretWarning returns the warning for a variable that is not sent.
func (s *condaEnvSource) secretWarning(name string) string {
	text := fmt.Sprintf("%s sets the variable %s, which is not sent because it may be secret", s.name, name)
	return hint.Add(text, "add --env "+name+" to send it")
}

// identify implements [source].
func (s *condaEnvSource) identify(w io.Writer) error {
	fmt.Fprintf(w, "%q %q %v %q %q\n", s.prefix, s.added, s.inactive, s.names(), s.overriddenVariables())
	fmt.Fprintln(w, s.o.sourcesConda())
	s.o.identifyCondaSettings(w)
	if err := condaenv.Fingerprint(w, s.prefix); err != nil {
		return fmt.Errorf("read %s: %w", s.name, err)
	}
	if s.venv != "" {
		return s.o.identifyInstalledPython(w, s.venv, func(string) bool { return true })
	}
	// The fingerprint does not cover the sources of editable packages. This filter is faster than the exact one
	// in prepare, and selects at least the same packages.
	return s.o.identifyInstalledPython(w, s.prefix, func(info string) bool {
		installer, _ := readSmall(filepath.Join(info, "INSTALLER"))
		return strings.TrimSpace(string(installer)) != "conda"
	})
}

// prepare implements [source].
func (s *condaEnvSource) prepare(w *preparation) error {
	env, err := condaenv.Read(s.prefix)
	if err != nil {
		return err
	}
	list, err := s.packagesFor(w, env)
	if err != nil {
		return err
	}
	if len(list) > 0 {
		if err := w.addConda(list, condaPrefix); err != nil {
			return err
		}
	}
	changes, err := env.Changes(w.ctx)
	if err != nil {
		return err
	}
	if changes, err = s.addPip(w, changes); err != nil {
		return err
	}
	if err := s.addChanges(w, list, changes); err != nil {
		return err
	}
	inactive := w.recipe
	w.activateConda(condaPrefix)
	if s.inactive {
		w.recipe.Env, w.recipe.Activate = inactive.Env, inactive.Activate
	}
	return s.addCondaCommands(w)
}

// packagesFor returns the conda packages for the platform. They are the installed builds if those run there.
func (s *condaEnvSource) packagesFor(w *preparation, env *condaenv.Env) ([]condaPackage, error) {
	target, err := w.condaTarget()
	if err != nil {
		return nil, err
	}
	added := slices.DeleteFunc(slices.Clone(s.added), func(spec string) bool {
		return slices.ContainsFunc(env.Packages, func(p condaenv.Package) bool { return p.Name == spec })
	})
	fits := env.Fits(target.Subdir, target.Glibc)
	if fits && len(added) == 0 {
		return w.installedBuilds(env), nil
	}
	list, differences, err := w.portConda(env, env.Channels(), added, fits)
	if err != nil && len(added) > 0 { // as without an environment, the added packages may be from conda-forge
		list, differences, err = w.portConda(env, append(env.Channels(), "conda-forge"), added, fits)
	}
	var other, missing []string
	for _, d := range differences {
		if d.There == "" {
			missing = append(missing, d.Name)
		} else {
			other = append(other, fmt.Sprintf("%s %s instead of %s", d.Name, d.There, d.Here))
		}
	}
	switch onlyGlibc := env.Fits(target.Subdir, math.MaxInt); {
	case onlyGlibc && len(added) == 0 && (err != nil || len(missing) > 0):
		return w.installedBuilds(env), nil // addConda reports that the host's glibc is too old
	case err != nil:
		return nil, err
	case onlyGlibc && len(missing) > 0:
		err := fmt.Errorf("the added packages cannot be installed together with %s", strings.Join(missing, ", "))
		return nil, hint.Errorf(err, "run conda install %s to see the conflict", shellquote.JoinReadable(added))
	case len(missing) > 0:
		w.warn(fmt.Sprintf("%s: these packages are left out, because they are not available for %s: %s", s.name, target.Subdir, strings.Join(missing, ", ")))
	}
	if len(other) > 0 {
		w.warn(fmt.Sprintf("%s: workers on %v get %s", s.label(), w.platform, strings.Join(other, ", ")))
	}
	w.useCachedArchives(env, list)
	return list, nil
}

// portConda resolves the packages of an environment for the platform; see [condaenv.Env.Port].
func (w *preparation) portConda(env *condaenv.Env, channels, added []string, sameBuilds bool) (list []condaPackage, _ []condaenv.Difference, _ error) {
	report := w.report
	defer func() { w.report = report }()
	differences, err := env.Port(added, sameBuilds, func(specs []string) (map[string]string, error) {
		solution, err := w.solveConda(condaRequest{Specs: specs, Channels: channels})
		w.report = func(string) {} // report only the first step of the search
		if conda.IsUnsolvable(err) {
			err = condaenv.Unsolvable{Err: err}
		}
		if err != nil {
			return nil, err
		}
		if minor, name := conda.GlibcNeeded(solution); w.platform.linux() && minor > w.platform.minor {
			return nil, condaenv.Unsolvable{Err: fmt.Errorf("%s needs glibc 2.%d, but the host runs %v", name, minor, w.platform)}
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
func (w *preparation) installedBuilds(env *condaenv.Env) (list []condaPackage) {
	for _, p := range env.Packages {
		list = append(list, p.Package)
	}
	w.useCachedArchives(env, list)
	return list
}

// useCachedArchives copies the archives of the packages in list from the user's package cache to Zorilla's, so
// that they are not downloaded. It skips an archive that is missing or does not match its hash.
func (w *preparation) useCachedArchives(env *condaenv.Env, list []condaPackage) {
	d := newDownloader(&w.logins)
	for _, p := range env.Packages {
		i := slices.IndexFunc(list, func(q condaPackage) bool { return q.Name == p.Name && q.SHA256 == p.SHA256 })
		path := p.CachedArchive()
		switch {
		case i < 0 || path == "", w.untrusted && p.SHA256 == "":
		case w.planOnly || p.SHA256+p.MD5 == "":
			list[i].Path = path
		default:
			a := artefact{Path: path, Hashes: map[string]string{"sha256": p.SHA256, "md5": p.MD5}, allowWeak: true}
			_ = w.cache.fetchOne(w.ctx, d, a) // after a failure, addConda downloads the archive
		}
	}
}
