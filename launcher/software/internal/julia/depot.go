package julia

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

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Plan implements [source.Source]. The set has a directory "tree" with the following contents:
//
//	depot/      packages, artifacts, and the environments from outside the project
//	dev/HASH/   developed packages that are not in the worker's copy of the project
//	projects/N/ manifests for the worker's copy of the project
func (s *Source) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	if s.julia.Version == "" {
		return hint.Errorf(errors.New("sending Julia packages needs a working julia on this machine"),
			"install Julia from https://julialang.org/install, or add --packages none to use the site's packages")
	}
	program, err := s.addJulia(w)
	if err != nil {
		return err
	}
	s.warnOfSettings(w)
	size, err := s.size()
	if err := cmp.Or(err, s.checkTrust()); err != nil {
		return err
	}

	w.Later(size, func() error {
		if err := s.addDepot(w); err != nil {
			return err
		}
		d := &depotWriter{w: w, s: s}
		return d.writeAll()
	})
	w.AddSteps(install.Step{
		Argv: []string{program, "--startup-file=no", "install.jl", install.Tree},
		Env:  []string{"JULIA_PKG_OFFLINE=true", "JULIA_PROJECT="},
	})
	w.Recipe.Env = append(w.Recipe.Env,
		"PATH="+install.Tree+"/bin:{PATH}",
		"JULIA_DEPOT_PATH="+conda.WritableDepot+":"+install.Tree+"/depot:",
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
func (s *Source) addJulia(w *conda.Preparer) (program string, err error) {
	version := s.julia.Version
	minor := Minor(s.julia.Version)
	lacksExact := "Julia " + version
	lacksMinor := "Julia " + minor

	requireOfHost := func(pattern, lacks string) {
		check := `case $(julia --version) in "julia version "$0) ;; *) exit 1 ;; esac`
		w.AddSteps(install.Step{Argv: []string{"sh", "-c", check, pattern}, Lacks: lacks})
	}
	if len(s.added) == 0 && !slices.Contains(w.Lacks, lacksExact) {
		requireOfHost(version, lacksExact)
		return "julia", nil
	}

	specs := s.added
	if len(specs) == 0 {
		specs = []string{"julia==" + version}
	}
	list, err := w.SolveTool(conda.Request{Specs: specs})
	if err != nil && len(s.added) == 0 {
		list, err = w.SolveTool(conda.Request{Specs: []string{"julia=" + minor}})
	}

	switch {
	case err == nil: // conda has this release
	case len(s.added) > 0 || w.Ctx.Err() != nil:
		return "", err
	case slices.Contains(w.Lacks, lacksMinor):
		text := hint.Of(err).Text()
		return "", hint.Errorf(fmt.Errorf("a host has no Julia %s, and conda cannot provide it: %s", minor, text),
			"add --set 'SITE.setup=module load julia/%s', or --with julia for conda's newest version", version)
	default:
		w.Warn(hint.Add(fmt.Sprintf("a host has no Julia %s, and conda cannot provide it, so workers there need another release of Julia %s", version, minor),
			"add --set 'SITE.setup=module load julia/"+version+"'"))
		requireOfHost(minor+".*", lacksMinor)
		return "julia", nil
	}

	if got := conda.VersionIn(list, "julia"); got != version {
		w.Warn(hint.Add(fmt.Sprintf("this machine has Julia %s, but workers get Julia %s from conda", version, got),
			"to use the same version here, run "+usershell.Current().And("juliaup add "+got, "juliaup default "+got)))
	}
	// The environment is not activated, because conda's script would replace the depots and the project.
	return conda.Prefix + "/bin/julia", w.Install(list, conda.Prefix)
}

// warnOfSettings warns about the settings of this machine that workers do not get.
func (s *Source) warnOfSettings(w *conda.Preparer) {
	if s.startup != "" {
		w.Warn(hint.Add("Julia runs "+s.startup+" on this machine, but workers at other sites do not get that file",
			"if the program does not need the file, run julia --startup-file=no"))
	}
	if path := s.julia.InDepot(conda.JuliaOverrides); path != "" {
		w.Warn(hint.Add("workers at other sites get the original artifacts, not the replacements in "+path, "to use the site's own Julia and packages, add --packages none"))
	}
	if len(s.unsent) > 0 {
		w.Warn(hint.Add("workers at other sites do not get these directories of JULIA_LOAD_PATH: "+strings.Join(s.unsent, ", "),
			`add their packages to the project with Pkg.develop(path="DIR")`))
	}
	for _, e := range s.environments {
		if e.NeedsResolving() {
			w.Warn(hint.Add(e.Project+" has no manifest, so workers get the versions that Julia resolved for the first run",
				"run julia "+usershell.Quote("--project="+e.Dir())+" -e 'import Pkg; Pkg.instantiate()'"))
		}
	}
}

// treeHash matches the hash of an artifact in Artifacts.toml.
var treeHash = lazyregexp.New(`git-tree-sha1 = "([0-9a-f]{40})"`)

// size estimates the set from the user's depots. It assumes that the artifacts for the site are as large as
// those that this machine has.
func (s *Source) size() (size source.Size, _ error) {
	var dirs []string
	for _, e := range s.environments {
		if e.NeedsResolving() {
			size.Unsized += len(e.Deps())
		}
		dirs = append(dirs, s.copied(e)...)
		for _, p := range e.Packages() {
			if p.Tree == "" {
				continue
			}
			size.Count++
			dir := s.julia.InDepot(p.DepotPath())
			if dir == "" {
				size.Unsized++
				continue
			}
			dirs = append(dirs, dir)
			for _, m := range treeHash.FindAllStringSubmatch(s.artifactsOf(dir), -1) {
				dirs = append(dirs, s.julia.InDepot("artifacts/"+m[1]))
			}
		}
	}

	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		if dir == "" { // an artifact for another platform
			continue
		}
		if err := walkPackage(dir, func(_, _ string, info fs.FileInfo) { size.Bytes += info.Size() }); err != nil {
			return size, err
		}
	}
	return size, nil
}

// triplet returns the name of the platform in Julia's artifacts.
func triplet(p platform.Platform) string {
	machine := cmp.Or(map[string]string{"arm64": "aarch64", "amd64": "x86_64", "ppc64le": "powerpc64le"}[p.Machine], p.Machine)
	return machine + cmp.Or(map[string]string{"musllinux": "-linux-musl", "macosx": "-apple-darwin", "win": "-w64-mingw32"}[p.Family], "-linux-gnu")
}

// checkTrust returns an error if an untrusted project has an environment with packages. Those choose their artifacts
// with code. The environments in the user's own depots are trusted.
func (s *Source) checkTrust() error {
	for _, e := range s.environments {
		if !s.isUsers(e) && len(e.Deps())+len(s.copied(e)) > 0 {
			return s.o.CheckBuild("instantiating " + filepath.Base(e.Project))
		}
	}
	return nil
}

// isUsers reports whether an environment is in one of the user's own depots.
func (s *Source) isUsers(e *Environment) bool {
	contains := func(depot string) bool { return disk.IsInside(project.Real(depot), project.Real(e.Project)) }
	return slices.ContainsFunc(s.julia.Depots, contains) && !s.o.Untrusted.Contains(e.Dir())
}

// addDepot instantiates the environments, and adds their packages and artifacts to the set.
func (s *Source) addDepot(w *conda.Preparer) error {
	if !slices.ContainsFunc(s.environments, func(e *Environment) bool { return len(e.Deps()) > 0 }) {
		return nil
	}

	w.Report("instantiating the environment with Julia")
	temp, err := os.MkdirTemp(w.Scratch, "julia-")
	if err != nil {
		return err
	}
	defer localfs.RemoveDir(temp)

	result, err := s.julia.Instantiate(w.Ctx, Request{
		Tools:        w.Tools.ForUser(), // see checkTrust
		Environments: s.environments,
		Triplet:      triplet(w.Host),
		Build:        s.o.Build,
		Dir:          s.o.Dir,
		Depot:        w.Cache.Tool("julia"),
		Temp:         temp,
	})
	if err != nil && w.Ctx.Err() == nil {
		return hint.Errorf(err, "check that this works: julia %s -e 'import Pkg; Pkg.instantiate()'", usershell.Quote("--project="+s.environments[0].Dir()))
	} else if err != nil {
		return err
	}

	var built []string
	for _, name := range slices.Sorted(maps.Keys(result.Dirs)) {
		w.Add(result.Dirs[name], "tree/depot/"+name)
		if localfs.IsFile(filepath.Join(result.Dirs[name], "deps", "deps.jl")) {
			built = append(built, path.Base(path.Dir(name)))
		}
	}

	const useSite = "to use the site's own Julia and packages, add --packages none"
	if names := slices.Concat(built, result.Selectors); len(names) > 0 {
		w.Warn(hint.Add("these Julia packages were configured for this machine, and may not work at other sites: "+strings.Join(names, ", "), useSite))
	}
	if len(result.Unavailable) > 0 {
		w.Warn(hint.Add("workers do not get these artifacts of Julia packages, because they could not be downloaded: "+strings.Join(result.Unavailable, ", "),
			"to try again, run zorilla gc --packages"))
	}
	return nil
}

// A depotWriter adds the environments and developed packages of a [Source] to a set.
type depotWriter struct {
	w        *conda.Preparer
	s        *Source
	copied   []string // the local directories of the developed packages that the set has
	relocate []string // the files that may contain the placeholder [install.Tree]
}

// writeAll adds the environments, and the other files that [InstallScript] needs.
func (d *depotWriter) writeAll() error {
	for i, e := range d.s.environments {
		if err := d.writeEnvironment(i, e); err != nil {
			return err
		}
	}
	return errors.Join(
		d.w.Write("tree/depot/registries/Empty/Registry.toml", []byte(conda.EmptyRegistry)),
		d.w.Write("relocate.txt", []byte(strings.Join(d.relocate, "\n"))),
		d.w.Write("install.jl", []byte(InstallScript)))
}

// writeEnvironment adds the environment with index i, and a second form of it for precompilation.
func (d *depotWriter) writeEnvironment(i int, e *Environment) error {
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

	for _, dir := range copied {
		if err := d.copyPackage(dir); err != nil {
			return err
		}
	}
	if d.s.names[e] != "" && e.IsPackage() { // Julia loads such a package from the directory of the environment
		d.w.Add(filepath.Join(e.Dir(), "src"), "tree/"+dir+"/src")
	}

	if err := d.write("tree/"+dir, files); err != nil {
		return err
	}
	// A package in a worker's copy of the project has another path in each worker, so hosts cannot precompile it.
	common := e.Without(func(p Package) bool { return p.Path != "" && !slices.Contains(copied, p.Path) })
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
func (d *depotWriter) linkIntoProject(e *Environment, dir string) (map[string][]byte, error) {
	files, links, err := d.s.filesAtWorker(e, devPathOnHost)
	for path, name := range links {
		d.w.Link(path, install.Tree+"/"+dir+"/"+name)
	}
	return files, err
}

// devDir returns the directory in the tree for the developed package in the local directory dir.
func devDir(dir string) string {
	sum := sha256.Sum256([]byte(dir))
	return fmt.Sprintf("dev/%x", sum[:6])
}

// devPathOnHost returns the absolute form of [devDir].
func devPathOnHost(dir string) string { return install.Tree + "/" + devDir(dir) }

// copyPackage adds the files of a developed package, unless the set has them already.
func (d *depotWriter) copyPackage(dir string) error {
	if slices.Contains(d.copied, dir) {
		return nil
	}
	d.copied = append(d.copied, dir)
	return walkPackage(dir, func(path, name string, _ fs.FileInfo) { d.w.Add(path, "tree/"+devDir(dir)+"/"+name) })
}

// write adds the files of an environment to the directory dir of the set.
func (d *depotWriter) write(dir string, files map[string][]byte) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		d.relocate = append(d.relocate, dir+"/"+name)
		if err := d.w.Write(dir+"/"+name, files[name]); err != nil {
			return err
		}
	}
	return nil
}
