package packages

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A distFilter selects installed Python packages. Its argument is the path of a package's .dist-info
// directory.
type distFilter func(info string) bool

// filter returns the packages of env that keep selects.
func (keep distFilter) filter(env *pydist.Env) []*pydist.Dist {
	return slices.DeleteFunc(slices.Clone(env.Dists), func(d *pydist.Dist) bool { return !keep(d.Info) })
}

// identifyInstalledPython is [source.identify] for the packages that [preparation.addInstalledPython] adds.
func (o *Options) identifyInstalledPython(w io.Writer, local string, keep distFilter) error {
	env, err := pydist.Open(local)
	if err != nil {
		return err
	}
	env.Dists = keep.filter(env)
	if len(env.Dists) == 0 && !isVirtualEnvironment(local) {
		return nil
	}
	return o.identifyEnv(w, env)
}

// addInstalledPython adds the Python packages that are installed in the environment local on this machine,
// and that keep selects. Hosts install them in the existing environment prefix, which must have the same
// minor version of Python. It adds nothing if no package is selected.
func (w *preparation) addInstalledPython(local string, keep distFilter, prefix string) error {
	env, err := pydist.Open(local)
	if err != nil {
		return err
	}
	dists := keep.filter(env)
	if len(dists) == 0 && !isVirtualEnvironment(local) {
		return nil
	}
	version := minorVersion.FindString(strings.TrimPrefix(env.Site, local))
	return w.addToPrefix(version, prefix, func(s *wheelSet) error {
		if !isVirtualEnvironment(local) { // in a conda environment, files without a package may belong to conda
			return s.addInstalled(dists, env)
		}
		return errors.Join(s.addInstalled(dists, env), s.addStrays(env))
	})
}

// addPythonRequirements resolves the lines of a requirements file for a Python version such as "3.12", and
// adds the packages. Paths in the lines are relative to dir. Hosts install the packages in the existing
// environment prefix. The map provided has the version of each Python package that prefix already contains.
// Those packages are not added again, unless the requirements conflict with their versions.
func (w *preparation) addPythonRequirements(lines []string, dir string, provided map[string]string, version, prefix string) error {
	if len(lines) == 0 {
		return nil
	}
	file, err := w.tempList(withAbsoluteIncludes(lines, dir))
	if err != nil {
		return err
	}
	defer os.Remove(file)
	lists, _ := withReferences(file)
	if err := w.useUV(lists); err != nil {
		return err
	}
	list, err := w.compilePreferring(provided, version, dir, file)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(p lockedPackage) bool { return !p.isDirect() && provided[p.Name] == p.Version })
	return w.addLockedPython(list, version, prefix)
}

// include matches a line of a requirements file that includes a local file, and captures the option and the path.
var include = lazyregexp.New(`^\s*(-r|-c|--requirement|--constraint)[ =]*(?:file:)?([^:]+)$`)

// withAbsoluteIncludes returns a copy of lines in which the paths of included files are resolved against dir.
func withAbsoluteIncludes(lines []string, dir string) []string {
	lines = slices.Clone(lines)
	for i, line := range lines {
		if m := include.FindStringSubmatch(line); m != nil {
			lines[i] = m[1] + " " + absolute(dir, m[2])
		}
	}
	return lines
}

// identifyRequirements is [source.identify] for the files that the lines of [preparation.addPythonRequirements]
// refer to.
func (o *Options) identifyRequirements(w io.Writer, lines []string, dir string) {
	var included []string
	var local []reference
	for _, r := range referencesIn("", strings.Join(lines, "\n")) {
		r.path = absolute(dir, r.path)
		if isFile(r.path) && !slices.Contains(archiveExtensions, filepath.Ext(r.path)) {
			included = append(included, r.path)
		} else {
			local = append(local, r)
		}
	}
	lists, more := withReferences(included...)
	o.identifyReferences(w, lists, append(local, more...))
}

// addLockedPython adds locked packages for a Python version such as "3.12". It ignores their markers. Hosts
// install them in the existing environment prefix, and remove nothing else from it. It may be called once for
// a set, directly or through the other methods in this file.
func (w *preparation) addLockedPython(list []lockedPackage, version, prefix string) error {
	if len(list) == 0 {
		return nil
	}
	return w.addToPrefix(version, prefix, func(s *wheelSet) error { return s.addLocked(list) })
}

// addToPrefix adds the wheels that fill collects, and the steps that install them in the existing environment
// prefix.
func (w *preparation) addToPrefix(version, prefix string, fill func(*wheelSet) error) error {
	if err := w.useUV(nil); err != nil {
		return err
	}
	after, err := w.addWheels(version, prefix, fill)
	if err != nil || w.planOnly {
		return err
	}
	uv, err := w.uvFor()
	if err != nil {
		return err
	}
	w.add(uv, "uv")
	w.recipe.Steps = append(w.recipe.Steps, install.Step{
		Argv: []string{"./uv", "pip", "install", "--preview-features", "pylock", "--python", prefix + "/bin/python", "--compile-bytecode", "--link-mode", "hardlink", "-r", "pylock.toml"},
		Env:  offline,
	})
	w.recipe.Steps = append(w.recipe.Steps, after...)
	return nil
}

// useUV finds uv and the user's registries, unless that was done before. The lists are the files that name
// the packages.
func (w *preparation) useUV(lists []string) (err error) {
	if w.uv != nil {
		return nil
	}
	if w.uv, err = w.cache.uv(w.ctx, w.report); err != nil {
		return err
	}
	w.useRegistries(lists)
	return w.restrictUV(lists)
}
