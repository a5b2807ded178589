package conda

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
)

// whichInR defines Sys.which on hosts without /usr/bin/which. Conda's R has that path built in, and cannot
// load its package utils without the program.
const whichInR = `
if (!file.exists("/usr/bin/which")) Sys.which <- function(names) vapply(names, function(name) {
    dirs <- strsplit(Sys.getenv("PATH"), ":", fixed = TRUE)[[1]]
    files <- if (grepl("/", name, fixed = TRUE)) name else file.path(dirs, name)
    c(files[file.access(files, 1) == 0 & !dir.exists(files)], "")[1]
}, "")
`

// adaptInterpreters extends the recipe so that Python, R and Julia in the conda environment at prefix work on
// any host, and prefer their own packages to the site's. It does nothing if the list has none of them.
func (prep *Preparer) adaptInterpreters(list []Package, prefix string) {
	appendTo := func(path, text string) {
		prep.AddSteps(install.Step{Argv: []string{"sh", "-c", `printf '%s\n' "$2" >>"$1"`, "sh", path, text}})
	}
	for _, p := range list {
		switch p.Name {
		case "python":
			prep.AddSteps(PythonHookStep(prefix))
		case "r-base":
			library := prefix + "/lib/R/library"
			appendTo(library+"/base/R/Rprofile", whichInR)
			// R prefers these libraries to its own. At a site, they hold packages for another build of R.
			prep.Recipe.Env = append(prep.Recipe.Env, "R_LIBS_USER="+library, "R_LIBS_SITE="+library, "R_HOME=")
		case "julia":
			// Conda's activation script makes the environment Julia's first depot, but that depot must be writable.
			appendTo(prefix+"/etc/conda/activate.d/zz-zorilla.sh", `export JULIA_DEPOT_PATH="`+WritableDepot+`:$CONDA_PREFIX/share/julia"`)
		}
	}
}

// PythonHookStep returns the step that makes the Python of the environment prefix search the site's directories
// last. Python reads .pth files in the order of their names, so the hook runs after those of editable packages.
func PythonHookStep(prefix string) install.Step {
	const write = `for dir in "$0"/lib/py*/site-packages; do [ ! -d "$dir" ] || printf '%s\n' "$1" >"$dir/zz-zorilla.pth"; done`
	return install.Step{Argv: []string{"sh", "-ec", write, prefix, searchpath.PythonHook}}
}

// Subdir returns conda's name for the platform.
func Subdir(p platform.Platform) string {
	system := map[string]string{"manylinux": "linux", "musllinux": "linux", "macosx": "osx", "win": "win"}[p.Family]
	if p.Machine == "x86_64" || p.Machine == "amd64" {
		return system + "-64"
	}
	return system + "-" + p.Machine
}

// condaOffline returns the setting that forbids downloading conda packages.
func condaOffline(s *Settings) cache.Prohibition {
	if s.Offline() {
		return "the setting offline in your conda configuration"
	}
	return cache.VariableProhibition("CONDA_OFFLINE", "MAMBA_OFFLINE")
}

// A Preparer adds conda packages to a plan. It keeps the logins that it finds in the URLs of packages, so a plan
// needs the same Preparer for resolving and for installing.
type Preparer struct {
	*source.Plan
	settings *Settings
	access   *cache.Access
}

// NewPreparer returns a preparer with the user's settings.
func NewPreparer(p *source.Plan) *Preparer {
	w := &Preparer{Plan: p, settings: ReadSettings()}
	w.access = &cache.Access{
		Forbidden: condaOffline(w.settings),
		Transport: func(base *http.Transport) http.RoundTripper { return w.settings.Transport(base) },
		Missing: func(f cache.File) { // the channel may have replaced or removed the package
			Forget(w.resolver(w.Tools).Cache, func(p Package) bool { return p.FileName() == f.Name })
		},
	}
	return w
}

// resolver returns the resolver whose tool the given runner starts.
func (prep *Preparer) resolver(tools tool.Runner) *Resolver {
	solutions := prep.Cache.Join(cache.Solutions)
	if tools.Confines() { // the project may have forged the result, so no other project may get it
		solutions = filepath.Join(solutions, localfs.Sum([]byte(tools.Project.Dir)))
	}
	return &Resolver{Settings: prep.settings, Tools: tools, Cache: solutions, Temp: prep.Scratch, Report: prep.Report, Warn: prep.Warn}
}

// Prefix is the directory in which a host installs the conda environment of a layer.
const Prefix = install.Tree + "/env"

// defaultCUDA is the version of CUDA that GPU drivers are assumed to support. Builds for any CUDA 12 run with
// every driver since 525.
const defaultCUDA = "12.9"

// cuda returns the version of CUDA for which conda packages are resolved, or "" for builds without CUDA. The
// GPU of this machine is irrelevant.
func cuda(o *source.Query) string {
	if o.GPUs {
		return cmp.Or(o.Getenv("CONDA_OVERRIDE_CUDA"), defaultCUDA)
	}
	return o.Getenv("CONDA_OVERRIDE_CUDA")
}

// IdentifySettings writes to w the settings that affect [Preparer.Solve]. A source that calls that
// method calls this one in its identify method.
func IdentifySettings(o *source.Query, w io.Writer) {
	ReadSettings().Identify(w)
	fmt.Fprintf(w, "%q", cuda(o))
}

// Target returns conda's description of the platform, or an error if conda packages do not run there.
func (prep *Preparer) Target() (Target, error) {
	target := Target{Subdir: Subdir(prep.Host), CUDA: cuda(prep.Query)}
	switch prep.Host.Family {
	case "manylinux":
		target.Glibc = prep.Host.Minor
	case "macosx":
		target.CUDA = ""
	default:
		return target, hint.Errorf(fmt.Errorf("conda packages need Linux with glibc or macOS, but the host runs %v", prep.Host),
			"choose other sites with --site NAME")
	}
	return target, nil
}

// Solve resolves a request for the platform with the user's conda tool; see [Resolver.Resolve]. It
// downloads no packages.
func (prep *Preparer) Solve(r Request) ([]Package, error) {
	target, err := prep.Target()
	if err != nil {
		return nil, err
	}
	return prep.resolver(prep.Tools).Resolve(prep.Ctx, r, target)
}

// SolveTool is like [Preparer.Solve] for a request that the project has no influence on. It needs no sandbox.
func (prep *Preparer) SolveTool(r Request) ([]Package, error) {
	target, err := prep.Target()
	if err != nil {
		return nil, err
	}
	return prep.resolver(prep.Tools.ForUser()).Resolve(prep.Ctx, r, target)
}

// Search returns all builds of the named packages for the platform; see [Resolver.Search].
func (prep *Preparer) Search(names, channels []string) ([]Package, error) {
	target, err := prep.Target()
	if err != nil {
		return nil, err
	}
	return prep.resolver(prep.Tools).Search(prep.Ctx, names, channels, target)
}

// Install adds the packages to the set, and extends the recipe to install them in the
// directory prefix of the host. It does not activate the environment; see [Preparer.Activate]. A later
// call may add other packages to the same prefix.
//
// If a package needs a newer glibc than the platform has, Install marks the set as unfit.
func (prep *Preparer) Install(list []Package, prefix string) error {
	target, err := prep.Target()
	if err != nil {
		return err
	}
	list, err = prep.complete(list)
	if err != nil {
		return err
	}
	if minor, name := GlibcNeeded(list); target.Glibc > 0 && minor > target.Glibc {
		prep.Set.Unfit = fmt.Sprintf("the conda package %s needs glibc 2.%d, but the host has 2.%d", name, minor, target.Glibc)
	}
	files, err := prep.archives(list)
	if err != nil {
		return err
	}
	if err := prep.addInstaller(); err != nil {
		return err
	}

	argv := []string{"sh", installScriptName, prefix, install.Temp}
	for _, file := range files {
		dst := "conda/" + file.Name
		if err := prep.Download(prep.access, file, dst); err != nil {
			return err
		}
		argv = append(argv, "./"+dst)
	}
	prep.AddSteps(install.Step{Argv: argv})
	prep.adaptInterpreters(list, prefix)
	return nil
}

// complete returns complete records of the packages in the order of installation. It moves the
// credentials in their URLs to the settings.
func (prep *Preparer) complete(list []Package) ([]Package, error) {
	var complete []Package
	for _, p := range list {
		prep.settings.AddLogins(p.URL)
		p, ok := p.Complete()
		if !ok {
			return nil, fmt.Errorf("%s is not the archive of a conda package", cmp.Or(p.URL, p.Path, p.Name))
		}
		if file := pydist.PathOfURL(p.URL); file != p.URL && p.Path == "" {
			p.Path = file
		}
		if info, err := os.Stat(p.Path); err == nil {
			p.Size = info.Size()
		}
		complete = append(complete, p)
	}
	return InstallOrder(complete), nil
}

// archives returns the archive of each package.
func (prep *Preparer) archives(list []Package) (files []cache.File, err error) {
	for _, p := range list {
		a := cache.File{
			Name:      p.FileName(),
			URL:       prep.settings.Mirror(p.URL),
			Path:      p.Path,
			Size:      p.Size,
			Hashes:    map[string]string{"sha256": p.SHA256, "md5": p.MD5},
			AllowWeak: true,
		}
		if p.Path != "" && p.SHA256+p.MD5 == "" { // a local archive may be rebuilt under the same name
			local, err := prep.LocalFile(p.Path)
			if err != nil {
				return nil, err
			}
			a.Hashes = local.Hashes
		}
		files = append(files, a)
	}
	return files, nil
}

// installScriptName is the name of [InstallScript] in a set.
const installScriptName = "conda-install.sh"

// addInstaller adds micromamba and the script that runs it to the set, unless the set has them.
func (prep *Preparer) addInstaller() error {
	if prep.Has(installScriptName) {
		return nil
	}

	prep.Later(source.Size{}, func() error {
		path, err := prep.micromambaFor()
		if err != nil {
			return fmt.Errorf("get micromamba for the hosts: %w", err)
		}
		prep.Add(path, "micromamba")
		return nil
	})
	return prep.Write(installScriptName, InstallScript)
}

// micromambaFor returns the path of a micromamba that runs on the platform. That is the user's own if possible.
func (prep *Preparer) micromambaFor() (string, error) {
	path := prep.Cache.Tool("micromamba-" + Subdir(prep.Host))
	unlock, err := prep.Cache.Lock(prep.Ctx, path, func() { prep.Report("waiting for another run that downloads micromamba") })
	if err != nil {
		return "", err
	}
	defer unlock()
	if localfs.IsFile(path) {
		return path, nil
	}
	if own := OwnInstaller(Subdir(prep.Host)); own != "" {
		return filepath.EvalSymlinks(own)
	}

	specs := []string{"micromamba"}
	list, err := prep.SolveTool(Request{Specs: specs, Channels: []string{"conda-forge"}})
	if err != nil { // the user may reach only a mirror with another name
		list, err = prep.SolveTool(Request{Specs: specs})
	}
	if err != nil {
		return "", err
	}

	list = slices.DeleteFunc(list, func(p Package) bool { return p.Name != "micromamba" })
	if len(list) != 1 {
		return "", errors.New("the resolved packages do not include micromamba")
	}
	if list, err = prep.complete(list); err != nil {
		return "", err
	}

	archives, err := prep.archives(list)
	if err != nil {
		return "", err
	}
	if err := prep.Cache.Fetch(prep.Ctx, prep.access, archives); err != nil {
		return "", err
	}

	temp := filepath.Join(prep.Scratch, "micromamba")
	f, err := os.OpenFile(temp, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o755)
	if err != nil {
		return "", err
	}
	err = ExtractInstaller(f, list[0], prep.Cache.PathOf(archives[0]))
	if err = errors.Join(err, f.Close()); err != nil {
		return "", err
	}
	return path, os.Rename(temp, path)
}

// Activate extends the recipe to activate the conda environment in the directory prefix for workers.
func (prep *Preparer) Activate(prefix string) {
	prep.Recipe.Env = append(prep.Recipe.Env, "PATH="+prefix+"/bin:{PATH}", "CONDA_PREFIX="+prefix, "CONDA_DEFAULT_ENV="+prefix, "VIRTUAL_ENV=", "PYTHONHOME=")
	prep.Recipe.Activate = prefix + "/etc/conda/activate.d"
}

// VersionIn returns the version of the named package in a list, or "" if the list lacks it.
func VersionIn(list []Package, name string) string {
	if i := slices.IndexFunc(list, func(p Package) bool { return p.Name == name }); i >= 0 {
		return list[i].Version
	}
	return ""
}

// PythonIn returns the minor version of Python in a list of packages, such as "3.12", or "" if it has none.
func PythonIn(list []Package) string { return pydist.MinorVersion(VersionIn(list, "python")) }

const (
	// WritableDepot is the first depot of workers. Julia writes its logs, and code that it compiles, there.
	WritableDepot = install.Cache + "/julia"
	// JuliaOverrides is the file in a depot that replaces artifacts by directories of this machine.
	JuliaOverrides = "artifacts/Overrides.toml"
	// EmptyRegistry is a registry without packages. Pkg.instantiate, with which many programs begin, tries
	// to download a registry if no depot has one.
	EmptyRegistry = "name = \"Empty\"\nuuid = \"5b6f2c0e-8d1a-4f0b-9a57-3c1e7d42a9b6\"\n\n[packages]\n"
)
