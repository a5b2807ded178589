package python

import (
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A Preparer adds Python packages to a plan.
type Preparer struct {
	*source.Plan
	o      *Finder
	conda  *conda.Preparer
	uv     *uvTool // set by [Preparer.useUV]
	access *cache.Access
}

// Preparer returns a preparer for the plan of c.
func (finder *Finder) Preparer(c *conda.Preparer) *Preparer {
	return &Preparer{Plan: c.Plan, o: finder, conda: c, access: &cache.Access{Forbidden: uvOffline()}}
}

// A distFilter selects installed Python packages. Its argument is the path of a package's .dist-info
// directory.
type distFilter func(info string) bool

// filter returns the packages of env that keep selects.
func (keep distFilter) filter(env *pydist.Env) []*pydist.Dist {
	return slices.DeleteFunc(slices.Clone(env.Dists), func(d *pydist.Dist) bool { return !keep(d.Info) })
}

// IdentifyInstalled is [source.Source.Identify] for the packages that [Preparer.AddInstalled] adds.
func (finder *Finder) IdentifyInstalled(w io.Writer, local string, keep distFilter) error {
	env, err := pydist.Open(local)
	if err != nil {
		return err
	}
	env.Dists = keep.filter(env)
	if len(env.Dists) == 0 && !isVirtualEnvironment(local) {
		return nil
	}
	return finder.identifyEnv(w, env)
}

// AddInstalled adds the Python packages that are installed in the environment local on this machine,
// and that keep selects. Hosts install them in the existing environment prefix, which must have the given
// minor version of Python, as local does. It adds nothing if no package is selected.
func (prep *Preparer) AddInstalled(local string, keep distFilter, version, prefix string) error {
	env, err := pydist.Open(local)
	if err != nil {
		return err
	}
	dists := keep.filter(env)
	if len(dists) == 0 && !isVirtualEnvironment(local) {
		return nil
	}
	return prep.addToPrefix(version, prefix, func(s *wheelSet) error {
		if !isVirtualEnvironment(local) { // in a conda environment, files without a package may belong to conda
			return s.addInstalled(dists, env)
		}
		return errors.Join(s.addInstalled(dists, env), s.addStrays(env))
	})
}

// AddRequirements resolves the lines of a requirements file for a Python version such as "3.12", and
// adds the packages. Paths in the lines are relative to dir. Hosts install the packages in the existing
// environment prefix. The map provided has the version of each Python package that prefix already contains.
// Those packages are not added again, unless the requirements conflict with their versions.
func (prep *Preparer) AddRequirements(lines []string, dir string, provided map[string]string, version, prefix string) error {
	if len(lines) == 0 {
		return nil
	}
	file, err := prep.tempList(withAbsoluteIncludes(lines, dir))
	if err != nil {
		return err
	}
	lists, local := prep.o.referencesOf(lines, dir)
	if err := prep.useUV(append(lists, file)); err != nil {
		return err
	}

	return prep.addToPrefix(version, prefix, func(s *wheelSet) error {
		return s.resolve(local, func() error {
			list, err := prep.compilePreferring(provided, version, dir, file)
			if err != nil {
				return err
			}
			prep.addToListing(list)
			return s.addLocked(slices.DeleteFunc(list, func(p LockedPackage) bool { return !p.isDirect() && provided[p.Name] == p.Version }))
		})
	})
}

// include matches a line of a requirements file that includes a local file, and captures the option and the path.
var include = lazyregexp.New(`^\s*(-r|-c|--requirement|--constraint)[ =]*(?:file:)?([^:]+)$`)

// withAbsoluteIncludes returns a copy of lines in which the paths of included files are resolved against dir.
func withAbsoluteIncludes(lines []string, dir string) []string {
	lines = slices.Clone(lines)
	for i, line := range lines {
		if m := include.FindStringSubmatch(line); m != nil {
			lines[i] = m[1] + " " + localfs.Absolute(dir, m[2])
		}
	}
	return lines
}

// IdentifyRequirements is [source.Source.Identify] for the files that the lines of [Preparer.AddRequirements] refer to.
func (finder *Finder) IdentifyRequirements(w io.Writer, lines []string, dir string) {
	lists, local := finder.referencesOf(lines, dir)
	finder.identifyReferences(w, lists, local)
}

// referencesOf is like [Finder.withReferences] for the lines of a requirements file whose paths are relative to dir.
func (finder *Finder) referencesOf(lines []string, dir string) (lists []string, local []Reference) {
	for _, r := range referencesIn("", strings.Join(lines, "\n")) {
		r.Path = localfs.Absolute(dir, r.Path)
		switch {
		case !finder.Untrusted.Allows(r.Path): // an untrusted project must not choose files outside it
		case localfs.IsFile(r.Path) && !slices.Contains(archiveExtensions, filepath.Ext(r.Path)):
			lists = append(lists, r.Path)
		default:
			local = append(local, r)
		}
	}

	lists, more := finder.withReferences(lists...)
	return lists, append(local, more...)
}

// AddLocked adds locked packages for a Python version such as "3.12". It ignores their markers. Hosts
// install them in the existing environment prefix, and remove nothing else from it. It may be called once for
// a set, directly or through the other methods in this file.
func (prep *Preparer) AddLocked(list []LockedPackage, version, prefix string) error {
	if len(list) == 0 {
		return nil
	}
	prep.addToListing(list)
	return prep.addToPrefix(version, prefix, func(s *wheelSet) error { return s.addLocked(list) })
}

// addToListing adds packages to the set's [source.Listing], if it has one. They replace conda's packages of the same names.
func (prep *Preparer) addToListing(list []LockedPackage) {
	if prep.Set.Listing == nil {
		return
	}
	for _, p := range list {
		prep.Set.Listing.Versions[pydist.Normalize(p.Name)] = p.Version
	}
}

// addToPrefix adds the wheels that fill collects, and the steps that install them in the existing environment
// prefix.
func (prep *Preparer) addToPrefix(version, prefix string, fill func(*wheelSet) error) error {
	if err := prep.useUV(nil); err != nil {
		return err
	}
	set := prep.newWheelSet(version)
	if err := fill(set); err != nil {
		return err
	}

	prep.addUV()
	prep.AddSteps(install.Step{
		Argv: []string{"./uv", "pip", "install", "--preview-features", "pylock", "--python", prefix + "/bin/python", "--compile-bytecode", "--link-mode", "hardlink", "-r", "pylock.toml"},
		Env:  offline,
	})
	set.finish(prefix)
	return nil
}

// useUV finds uv and the user's registries, unless that was done before. The lists are the files that name
// the packages.
func (prep *Preparer) useUV(lists []string) (err error) {
	if prep.uv != nil {
		return nil
	}
	if prep.uv, err = findUV(prep.Ctx, prep.Cache, prep.Tools, prep.Report); err != nil {
		return err
	}
	prep.useRegistries(lists)

	if prep.Tools.Confines() { // the project's .venv may belong to another machine
		prep.uv = prep.uv.with("UV_SYSTEM_PYTHON=1")
	}
	return nil
}
