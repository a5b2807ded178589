package packages

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/julia"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

const (
	// writableDepot is the first depot of workers. Julia writes its logs, and code that it compiles, there.
	writableDepot = install.Cache + "/julia"
	// juliaOverrides is the file in a depot that replaces artifacts by directories of this machine.
	juliaOverrides = "artifacts/Overrides.toml"
	// emptyRegistry is a registry without packages. Pkg.instantiate, with which many programs begin, tries
	// to download a registry if no depot has one.
	emptyRegistry = "name = \"Empty\"\nuuid = \"5b6f2c0e-8d1a-4f0b-9a57-3c1e7d42a9b6\"\n\n[packages]\n"
)

// prepare implements [source]. The set has a directory "tree" with the following contents:
//
//	depot/      packages, artifacts, and the environments from outside the project
//	dev/HASH/   developed packages that are not in the worker's copy of the project
//	projects/N/ manifests for the worker's copy of the project
func (s *juliaSource) prepare(w *preparation) error {
	if s.julia.Version == "" {
		return hint.Errorf(errors.New("sending Julia packages needs a working julia on this machine"),
			"install Julia from https://julialang.org/install, or add --packages none to use the site's packages")
	}
	program, err := s.addJulia(w)
	if err != nil {
		return err
	}
	s.warnOfSettings(w)
	if w.planOnly {
		return s.plan(w)
	}
	if err := s.addDepot(w); err != nil {
		return err
	}
	d := &depotWriter{w: w, s: s}
	if err := d.writeAll(); err != nil {
		return err
	}
	w.recipe.Steps = append(w.recipe.Steps, install.Step{
		Argv: []string{program, "--startup-file=no", "install.jl", install.Tree},
		Env:  []string{"JULIA_PKG_OFFLINE=true", "JULIA_PROJECT="},
	})
	w.recipe.Env = append(w.recipe.Env,
		"PATH="+install.Tree+"/bin:{PATH}",
		"JULIA_DEPOT_PATH="+writableDepot+":"+install.Tree+"/depot:",
		"JULIA_PROJECT="+s.active,
		"JULIA_LOAD_PATH="+strings.Join(s.loadPath, ":"),
		"JULIA_PKG_OFFLINE=true",
		maxPrecompiled(512),
	)
	return nil
}

// maxPrecompiled returns the variable that lets a depot hold n compiled versions of a package. Each worker
// compiles the project's own packages for its own path. With Julia's limit of 10, workers would delete each
// other's files.
func maxPrecompiled(n int) string { return fmt.Sprint("JULIA_MAX_NUM_PRECOMPILE_FILES=", n) }

// addJulia extends the recipe to provide Julia, and returns the program to run on the host. It tries the
// following in order: the host's Julia in the user's version, conda's Julia in that version or another patch
// release, and the host's Julia in another patch release.
func (s *juliaSource) addJulia(w *preparation) (program string, err error) {
	version, minor := s.julia.Version, julia.Minor(s.julia.Version)
	lacksExact, lacksMinor := "Julia "+version, "Julia "+minor
	requireOfHost := func(pattern, lacks string) {
		check := `case $(julia --version) in "julia version "$0) ;; *) exit 1 ;; esac`
		w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"sh", "-c", check, pattern}, Lacks: lacks})
	}
	if len(s.added) == 0 && !slices.Contains(w.lacks, lacksExact) {
		requireOfHost(version, lacksExact)
		return "julia", nil
	}
	specs := s.added
	if len(specs) == 0 {
		specs = []string{"julia==" + version}
	}
	list, err := w.solveConda(condaRequest{Specs: specs})
	if err != nil && len(s.added) == 0 {
		list, err = w.solveConda(condaRequest{Specs: []string{"julia=" + minor}})
	}
	switch {
	case err == nil:
	case len(s.added) > 0 || w.ctx.Err() != nil:
		return "", err
	case slices.Contains(w.lacks, lacksMinor):
		text, _ := hint.Split(err.Error())
		return "", hint.Errorf(fmt.Errorf("a host has no Julia %s, and conda cannot provide it: %s", minor, text),
			"add --set 'SITE.setup=module load julia/%s', or --with julia for conda's newest version", version)
	default:
		w.warn(hint.Add(fmt.Sprintf("a host has no Julia %s, and conda cannot provide it, so workers there need another release of Julia %s", version, minor),
			"add --set 'SITE.setup=module load julia/"+version+"'"))
		requireOfHost(minor+".*", lacksMinor)
		return "julia", nil
	}
	if got := versionIn(list, "julia"); got != version {
		w.warn(hint.Add(fmt.Sprintf("this machine has Julia %s, but workers get Julia %s from conda", version, got),
			fmt.Sprintf("to use the same version here, run juliaup add %s && juliaup default %[1]s", got)))
	}
	// The environment is not activated, because conda's script would replace the depots and the project.
	return condaPrefix + "/bin/julia", w.addConda(list, condaPrefix)
}

// warnOfSettings warns about the settings of this machine that workers do not get.
func (s *juliaSource) warnOfSettings(w *preparation) {
	if s.startup != "" {
		w.warn(hint.Add("Julia runs "+s.startup+" on this machine, but workers at other sites do not get that file",
			"if the program does not need the file, run julia --startup-file=no"))
	}
	if path := s.julia.InDepot(juliaOverrides); path != "" {
		w.warn(hint.Add("workers at other sites get the original artifacts, not the replacements in "+path, "to use the site's own Julia and packages, add --packages none"))
	}
	if len(s.unsent) > 0 {
		w.warn(hint.Add("workers at other sites do not get these directories of JULIA_LOAD_PATH: "+strings.Join(s.unsent, ", "),
			`add their packages to the project with Pkg.develop(path="DIR")`))
	}
	for _, e := range s.environments {
		if e.NeedsResolving() {
			w.warn(hint.Add(e.Project+" has no manifest, so workers get the versions that Julia resolved for the first run",
				"run julia --project="+shellquote.Readable(e.Dir())+" -e 'import Pkg; Pkg.instantiate()'"))
		}
	}
}

// treeHash matches the hash of an artifact in Artifacts.toml.
var treeHash = lazyregexp.New(`git-tree-sha1 = "([0-9a-f]{40})"`)

// plan estimates the set from the user's depots. It assumes that the artifacts for the site are as large as
// those that this machine has.
func (s *juliaSource) plan(w *preparation) error {
	var dirs []string
	for _, e := range s.environments {
		if e.NeedsResolving() {
			w.estimate.Unsized += len(e.Deps())
		}
		dirs = append(dirs, s.copied(e)...)
		for _, p := range e.Packages() {
			if p.Tree == "" {
				continue
			}
			w.estimate.Count++
			dir := s.julia.InDepot(p.DepotPath())
			if dir == "" {
				w.estimate.Unsized++
				continue
			}
			dirs = append(dirs, dir)
			for _, m := range treeHash.FindAllStringSubmatch(artifactsOf(dir), -1) {
				dirs = append(dirs, s.julia.InDepot("artifacts/"+m[1]))
			}
		}
	}
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		if dir == "" { // an artifact for another platform
			continue
		}
		if err := walkPackage(dir, func(_, _ string, info fs.FileInfo) { w.set.Bytes += info.Size() }); err != nil {
			return err
		}
	}
	return nil
}

// juliaTriplet returns the name of the platform in Julia's artifacts.
func (p platform) juliaTriplet() string {
	machine := cmp.Or(map[string]string{"arm64": "aarch64", "amd64": "x86_64", "ppc64le": "powerpc64le"}[p.machine], p.machine)
	return machine + cmp.Or(map[string]string{"musllinux": "-linux-musl", "macosx": "-apple-darwin", "win": "-w64-mingw32"}[p.family], "-linux-gnu")
}

// addDepot instantiates the environments, and adds their packages and artifacts to the set.
func (s *juliaSource) addDepot(w *preparation) error {
	for _, e := range s.environments {
		isUsers := slices.ContainsFunc(s.julia.Depots, func(depot string) bool { return isInside(depot, e.Dir()) }) && !s.o.distrusts(e.Dir())
		if s.o.Untrusted.IsSet() && !isUsers && len(e.Deps())+len(s.copied(e)) > 0 { // packages choose their artifacts with code
			return errNeedsTrust("instantiating " + filepath.Base(e.Project))
		}
	}
	if !slices.ContainsFunc(s.environments, func(e *julia.Environment) bool { return len(e.Deps()) > 0 }) {
		return nil
	}
	w.report("instantiating the environment with Julia")
	temp, err := os.MkdirTemp(w.dir, "julia-")
	if err != nil {
		return err
	}
	defer removeDir(temp)
	result, err := s.julia.Instantiate(w.ctx, julia.Request{
		Environments: s.environments,
		Triplet:      w.platform.juliaTriplet(),
		Build:        s.o.Build,
		Dir:          s.o.queryDir(s.o.Dir),
		Depot:        w.cache.join(toolsName, "julia"),
		Temp:         temp,
	})
	if err != nil && w.ctx.Err() == nil {
		return hint.Errorf(err, "check that this works: julia --project=%s -e 'import Pkg; Pkg.instantiate()'", shellquote.Readable(s.environments[0].Dir()))
	} else if err != nil {
		return err
	}
	var built []string
	for _, name := range slices.Sorted(maps.Keys(result.Dirs)) {
		w.add(result.Dirs[name], "tree/depot/"+name)
		if isFile(filepath.Join(result.Dirs[name], "deps", "deps.jl")) {
			built = append(built, path.Base(path.Dir(name)))
		}
	}
	const useSite = "to use the site's own Julia and packages, add --packages none"
	if names := slices.Concat(built, result.Selectors); len(names) > 0 {
		w.warn(hint.Add("these Julia packages were configured for this machine, and may not work at other sites: "+strings.Join(names, ", "), useSite))
	}
	if len(result.Unavailable) > 0 {
		w.warn(hint.Add("workers do not get these artifacts of Julia packages, because they could not be downloaded: "+strings.Join(result.Unavailable, ", "),
			"to try again, run zorilla gc --packages"))
	}
	return nil
}

// A depotWriter adds the environments and developed packages of a [juliaSource] to a set.
type depotWriter struct {
	w        *preparation
	s        *juliaSource
	copied   []string // the local directories of the developed packages that the set has
	relocate []string // the files that may contain the placeholder [install.Tree]
}

// writeAll adds the environments, and the other files that [julia.InstallScript] needs.
func (d *depotWriter) writeAll() error {
	for i, e := range d.s.environments {
		if err := d.writeEnvironment(i, e); err != nil {
			return err
		}
	}
	return errors.Join(
		d.w.write("tree/depot/registries/Empty/Registry.toml", []byte(emptyRegistry)),
		d.w.write("relocate.txt", []byte(strings.Join(d.relocate, "\n"))),
		d.w.write("install.jl", []byte(julia.InstallScript)))
}

// writeEnvironment adds the environment with index i, and a second form of it for precompilation.
func (d *depotWriter) writeEnvironment(i int, e *julia.Environment) error {
	copied := d.s.copied(e)
	dir := "depot/environments/" + d.s.names[e]
	var files map[string][]byte
	var err error
	if d.s.names[e] != "" {
		files, err = e.Files(devPathOnHost)
	} else {
		dir = fmt.Sprint("projects/", i)
		files, err = d.linkIntoProject(e, dir)
	}
	if err != nil {
		return err
	}
	for _, source := range copied {
		if err := d.copyPackage(source); err != nil {
			return err
		}
	}
	if d.s.names[e] != "" && e.IsPackage() { // Julia loads such a package from the directory of the environment
		d.w.add(filepath.Join(e.Dir(), "src"), "tree/"+dir+"/src")
	}
	if err := d.write("tree/"+dir, files); err != nil {
		return err
	}
	// A package in a worker's copy of the project has another path in each worker, so hosts cannot precompile it.
	common := e.Without(func(p julia.Package) bool { return p.Path != "" && !slices.Contains(copied, p.Path) })
	if len(common.Deps()) == 0 {
		return nil
	}
	if files, err = common.Files(devPathOnHost); err != nil {
		return err
	}
	return d.write(fmt.Sprint("precompile/", i), files)
}

// linkIntoProject returns the files of an environment inside the project, and links them from the directory
// dir of the tree into each worker's directory.
func (d *depotWriter) linkIntoProject(e *julia.Environment, dir string) (map[string][]byte, error) {
	files, links, err := d.s.filesAtWorker(e, devPathOnHost)
	for path, name := range links {
		d.w.link(path, install.Tree+"/"+dir+"/"+name)
	}
	return files, err
}

// devDir returns the directory in the tree for the developed package in the local directory source.
func devDir(source string) string {
	sum := sha256.Sum256([]byte(source))
	return fmt.Sprintf("dev/%x", sum[:6])
}

// devPathOnHost returns the absolute form of [devDir].
func devPathOnHost(source string) string { return install.Tree + "/" + devDir(source) }

// copyPackage adds the files of a developed package, unless the set has them already.
func (d *depotWriter) copyPackage(source string) error {
	if slices.Contains(d.copied, source) {
		return nil
	}
	d.copied = append(d.copied, source)
	return walkPackage(source, func(path, name string, _ fs.FileInfo) { d.w.add(path, "tree/"+devDir(source)+"/"+name) })
}

// write adds the files of an environment to the directory dir of the set.
func (d *depotWriter) write(dir string, files map[string][]byte) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		d.relocate = append(d.relocate, dir+"/"+name)
		if err := d.w.write(dir+"/"+name, files[name]); err != nil {
			return err
		}
	}
	return nil
}
