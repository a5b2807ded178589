package python

import (
	_ "embed"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// VirtualEnvironment returns the source for the packages that are installed in the virtual environment dir.
func (finder *Finder) VirtualEnvironment(dir string) source.Source {
	return &packageSource{o: finder, kind: environment, path: dir, env: dir, synced: true}
}

// openEnv returns the source's virtual environment. It has no packages if the source has no environment.
func (s *packageSource) openEnv() (*pydist.Env, error) {
	if s.env == "" {
		return new(pydist.Env), nil
	}
	if err := s.o.CheckEnvironment(s.env); err != nil {
		return nil, err
	}
	return pydist.Open(s.env)
}

// modulesInCopy returns the modules of an editable package if workers import them from their copy of the
// project. Otherwise ok is false, and the package must be built into a wheel. That applies to a package outside
// the project, and to one whose build backend does not put the compiled modules beside the others.
func (finder *Finder) modulesInCopy(d *pydist.Dist) (modules []string, ok bool, err error) {
	_, inside := finder.InCopy(d.Source)
	if d.Source == "" || !inside || isVirtualEnvironment(filepath.Dir(filepath.Dir(d.Source))) { // pip clones into ENV/src
		return nil, false, nil
	}
	if modules, err = d.Modules(); err != nil {
		return nil, false, err
	}
	modules = slices.DeleteFunc(modules, func(file string) bool { return !finder.Untrusted.MayRead(file) })

	isBesideSource := func(file string) bool {
		return pydist.IsCompiled(file) && slices.ContainsFunc(modules, func(other string) bool {
			return !pydist.IsCompiled(other) && filepath.Dir(other) == filepath.Dir(file)
		})
	}
	return modules, d.Tag() == pydist.PureTag || slices.ContainsFunc(modules, isBesideSource), nil
}

// identifyEnv writes to w everything that determines the content of an environment's packages. The modules that
// workers import from their copy of the project are omitted, so that editing them installs nothing again.
func (finder *Finder) identifyEnv(w io.Writer, env *pydist.Env) error {
	for _, d := range env.Dists {
		if d.Source == "" {
			continue
		}
		modules, inCopy, err := finder.modulesInCopy(d)
		if err != nil {
			return err
		}
		if !inCopy {
			finder.identifyTree(w, sourceFiles(d.Source))
		}
		for _, file := range modules {
			finder.Required = append(finder.Required, file)
			if pydist.IsCompiled(file) { // compiled modules determine the platforms that the package runs on
				finder.identifyTree(w, []string{file})
			}
		}
	}

	if env.Site != "" { // without an environment, projects with equal lists share their packages
		fmt.Fprintf(w, "%q\n", finder.Copied())
	}

	if hasOwnDirectory(env, finder.Root) {
		err := env.WalkPrefix(func(name string, info fs.FileInfo) {
			fmt.Fprintln(w, name, info.Size(), info.ModTime().UnixNano())
		})
		if err != nil {
			return err
		}
	}
	return env.Fingerprint(w)
}

// hasOwnDirectory reports whether env is a virtual environment whose directory holds nothing else. That is not so
// after "python3 -m venv ." in the project root or in the home directory.
func hasOwnDirectory(env *pydist.Env, root string) bool {
	home, _ := os.UserHomeDir() // an empty path is in no directory
	contains := func(dir string) bool { return disk.IsInside(project.Real(env.Prefix), project.Real(dir)) }
	return env.Site != "" && isVirtualEnvironment(env.Prefix) && !contains(root) && !contains(home)
}

// envLinks returns the paths in a worker's directory at which the command expects the source's environment.
func (s *packageSource) envLinks() (paths []string) {
	if s.o.Prefix != "" || createsEnvironment.MatchString(s.o.Calls.Text()) {
		return nil // for a job from sbatch, the pilot makes the link
	}
	if rel, ok := pydist.Below(s.o.Root, s.env); ok && rel != "." {
		return []string{rel}
	}
	return nil
}

// reinstallsProject matches a command that installs the project in the current directory.
var reinstallsProject = lazyregexp.New(`\buv +(sync|add|remove)\b|\bpip3? +install\b.* (-e\b|--editable\b|-r\b|\.)`)

//go:embed sitecustomize.py
var siteCustomize []byte

// Installed implements [source.Installed].
func (s *packageSource) Installed() (*source.Installation, error) {
	if !s.synced {
		return nil, nil
	}

	env, err := s.openEnv()
	if err != nil {
		return nil, err
	}

	const separator = string(os.PathListSeparator)
	here := &source.Installation{Dirs: []string{s.env}}
	here.Env = append(here.Env, "PATH="+BinOf(s.env)+separator+"{PATH}", "VIRTUAL_ENV="+s.env)
	if s.inProject() { // uv must not install the worker's copy of the project in the user's environment
		here.Env = append(here.Env, "UV_PROJECT_ENVIRONMENT="+s.env, "UV_NO_SYNC=1")
	}

	for _, path := range s.envLinks() {
		here.Links = append(here.Links, wire.Link{Path: path, Target: s.env})
	}
	for _, other := range s.o.namedEnvironments() {
		if path, ok := pydist.Below(s.o.Root, other.dir); ok && other.dir != s.env {
			if err := s.o.CheckEnvironment(other.dir); err != nil {
				return nil, err
			}
			here.Links = append(here.Links, wire.Link{Path: path, Target: other.dir})
		}
	}

	redirect, err := s.o.RedirectEditables(env)
	if err != nil {
		return nil, err
	}
	if len(redirect) > 0 && reinstallsProject.MatchString(s.o.Calls.Text()) {
		return nil, nil // the user's environment would then refer to the worker's directory
	}
	here.Env = append(here.Env, redirect...)

	if s.o.uvPath != "" && s.o.ProgramPath("uv") == "" {
		here.Env = append(here.Env, "PATH={PATH}"+separator+filepath.Dir(s.o.uvPath))
	}
	return here, nil
}

// RedirectEditables returns the variables with which workers on this machine import the editable packages of env
// from their copy of the project. It returns none if env has no such package.
func (finder *Finder) RedirectEditables(env *pydist.Env) ([]string, error) {
	editable := false
	for _, d := range env.Dists {
		modules, inCopy, err := finder.modulesInCopy(d)
		if err != nil {
			return nil, err
		}
		editable = editable || inCopy
		finder.Required = append(finder.Required, modules...)
	}
	if !editable {
		return nil, nil
	}
	dir, err := finder.StoreScript("sitecustomize.py", siteCustomize)
	if err != nil {
		return nil, err
	}
	return []string{"ZORILLA_PROJECT=" + finder.Root, "PYTHONPATH+=" + dir + string(os.PathListSeparator) + "{PYTHONPATH}", "PYTHONPATH?=" + dir}, nil
}
