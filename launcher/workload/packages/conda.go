package packages

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

type (
	condaPackage = conda.Package
	condaRequest = conda.Request
)

// condaPrefix is the directory in which a host installs the conda environment of a layer.
const condaPrefix = install.Tree + "/env"

// defaultCUDA is the version of CUDA that GPU drivers are assumed to support. Builds for any CUDA 12 run with
// every driver since 525.
const defaultCUDA = "12.9"

// cuda returns the version of CUDA for which conda packages are resolved, or "" for builds without CUDA. The
// GPU of this machine is irrelevant.
func (o *Options) cuda() string {
	if o.GPUs {
		return cmp.Or(o.Getenv("CONDA_OVERRIDE_CUDA"), defaultCUDA)
	}
	return o.Getenv("CONDA_OVERRIDE_CUDA")
}

// identifyCondaSettings writes to w the settings that affect [preparation.solveConda]. A source that calls that
// method calls this one in its identify method.
func (o *Options) identifyCondaSettings(w io.Writer) {
	conda.ReadSettings().Identify(w)
	fmt.Fprintf(w, "%q", o.cuda())
}

// condaSettings returns the user's settings for downloads from conda channels.
func (w *preparation) condaSettings() *conda.Settings {
	if w.conda == nil {
		w.conda = conda.ReadSettings()
	}
	return w.conda
}

// condaTarget returns conda's description of the platform, or an error if conda packages do not run there.
func (w *preparation) condaTarget() (conda.Target, error) {
	target := conda.Target{Subdir: w.platform.conda(), CUDA: w.opts.cuda()}
	switch w.platform.family {
	case "manylinux":
		target.Glibc = w.platform.minor
	case "macosx":
		target.CUDA = ""
	default:
		return target, hint.Errorf(fmt.Errorf("conda packages need Linux with glibc or macOS, but the host runs %v", w.platform),
			"choose other sites with --site NAME")
	}
	return target, nil
}

// solveConda resolves a request for the platform with the user's conda tool; see [conda.Resolver.Resolve]. It
// downloads no packages.
func (w *preparation) solveConda(r condaRequest) ([]condaPackage, error) {
	target, err := w.condaTarget()
	if err != nil {
		return nil, err
	}
	return w.condaResolver().Resolve(w.ctx, r, target)
}

// searchConda returns all builds of the named packages for the platform; see [conda.Resolver.Search].
func (w *preparation) searchConda(names, channels []string) ([]condaPackage, error) {
	target, err := w.condaTarget()
	if err != nil {
		return nil, err
	}
	return w.condaResolver().Search(w.ctx, names, channels, target)
}

func (w *preparation) condaResolver() *conda.Resolver {
	return &conda.Resolver{
		Settings: w.condaSettings(),
		Cache:    w.cache.join(solutionsName),
		Temp:     w.dir,
		Report:   w.report,
		Warn:     w.warn,
	}
}

// addConda downloads the packages, adds them to the set, and extends the recipe to install them in the
// directory prefix of the host. It does not activate the environment; see [preparation.activateConda]. A later
// call may add other packages to the same prefix.
//
// If a package needs a newer glibc than the platform has, addConda marks the set as unfit.
func (w *preparation) addConda(list []condaPackage, prefix string) error {
	target, err := w.condaTarget()
	if err != nil {
		return err
	}
	list, err = w.completeConda(list)
	if err != nil {
		return err
	}
	if minor, name := conda.GlibcNeeded(list); target.Glibc > 0 && minor > target.Glibc {
		w.set.Unfit = fmt.Sprintf("the conda package %s needs glibc 2.%d, but the host has 2.%d", name, minor, target.Glibc)
	}
	files, err := w.condaArtefacts(list)
	if err != nil {
		return err
	}
	if w.planOnly {
		w.planFetch(files)
		return nil
	}
	if err := w.fetchConda(files); err != nil {
		return err
	}
	if err := w.addCondaInstaller(); err != nil {
		return err
	}
	argv := []string{"sh", condaInstallScript, prefix, install.Temp}
	for i, p := range list {
		dst := "conda/" + p.FileName()
		if !w.has(dst) {
			w.add(w.cache.fileOf(files[i]), dst)
		}
		argv = append(argv, "./"+dst)
	}
	w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: argv})
	w.adaptInterpreters(list, prefix)
	return nil
}

// has reports whether the set has a file with the path dst.
func (w *preparation) has(dst string) bool {
	return slices.ContainsFunc(w.set.Files, func(f File) bool { return f.Dst == dst })
}

// completeConda returns complete records of the packages in the order of installation. It moves the
// credentials in their URLs to the settings.
func (w *preparation) completeConda(list []condaPackage) ([]condaPackage, error) {
	var complete []condaPackage
	for _, p := range list {
		w.condaSettings().AddLogins(p.URL)
		p, ok := p.Complete()
		if !ok {
			return nil, fmt.Errorf("%s is not the archive of a conda package", cmp.Or(p.URL, p.Path, p.Name))
		}
		if u, err := url.Parse(p.URL); err == nil && u.Scheme == "file" && p.Path == "" {
			p.Path = filepath.FromSlash(u.Path)
		}
		if info, err := os.Stat(p.Path); err == nil {
			p.Size = info.Size()
		}
		complete = append(complete, p)
	}
	return conda.InstallOrder(complete), nil
}

// condaArtefacts returns the archive of each package.
func (w *preparation) condaArtefacts(list []condaPackage) (files []artefact, err error) {
	for _, p := range list {
		a := artefact{
			Name:      p.FileName(),
			URL:       w.condaSettings().Mirror(p.URL),
			Path:      p.Path,
			Size:      p.Size,
			Hashes:    map[string]string{"sha256": p.SHA256, "md5": p.MD5},
			allowWeak: true,
		}
		if p.Path != "" && p.SHA256+p.MD5 == "" { // a local archive may be rebuilt under the same name
			local, err := localArtefact(p.Path)
			if err != nil {
				return nil, err
			}
			a.Hashes = local.Hashes
		}
		files = append(files, a)
	}
	return files, nil
}

// fetchConda is like [preparation.fetch], but uses the settings and credentials for conda channels.
func (w *preparation) fetchConda(files []artefact) error {
	d := newDownloader(&w.logins)
	d.forbidden = condaOffline(w.condaSettings())
	if base, ok := d.client.HTTPClient.Transport.(*http.Transport); ok {
		defer base.CloseIdleConnections()
		d.client.HTTPClient.Transport = w.condaSettings().Transport(base)
	}
	err := w.fetchWith(d, files)
	if err != nil && w.ctx.Err() == nil { // the channel may have replaced or removed a package
		conda.Forget(w.cache.join(solutionsName), func(p condaPackage) bool {
			return slices.ContainsFunc(files, func(a artefact) bool { return a.Name == p.FileName() && !isFile(w.cache.fileOf(a)) })
		})
	}
	return err
}

// condaInstallScript is the name of [conda.InstallScript] in a set.
const condaInstallScript = "conda-install.sh"

// addCondaInstaller adds micromamba and the script that runs it to the set, unless the set has them.
func (w *preparation) addCondaInstaller() error {
	if w.has(condaInstallScript) {
		return nil
	}
	path, err := w.micromambaFor()
	if err != nil {
		return fmt.Errorf("get micromamba for the hosts: %w", err)
	}
	w.add(path, "micromamba")
	return w.write(condaInstallScript, conda.InstallScript)
}

// micromambaFor returns the path of a micromamba that runs on the platform. That is the user's own if possible.
func (w *preparation) micromambaFor() (string, error) {
	path := w.cache.join(toolsName, "micromamba-"+w.platform.conda())
	if isFile(path) {
		return path, nil
	}
	if own := conda.OwnInstaller(w.platform.conda()); own != "" {
		return filepath.EvalSymlinks(own)
	}
	specs := []string{"micromamba"}
	list, err := w.solveConda(condaRequest{Specs: specs, Channels: []string{"conda-forge"}})
	if err != nil { // the user may reach only a mirror with another name
		list, err = w.solveConda(condaRequest{Specs: specs})
	}
	if err != nil {
		return "", err
	}
	list = slices.DeleteFunc(list, func(p condaPackage) bool { return p.Name != "micromamba" })
	if len(list) != 1 {
		return "", errors.New("the resolved packages do not include micromamba")
	}
	if list, err = w.completeConda(list); err != nil {
		return "", err
	}
	archives, err := w.condaArtefacts(list)
	if err != nil {
		return "", err
	}
	if err := w.fetchConda(archives); err != nil {
		return "", err
	}
	temp := filepath.Join(w.dir, "micromamba")
	f, err := os.OpenFile(temp, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o755)
	if err != nil {
		return "", err
	}
	err = conda.ExtractInstaller(f, list[0], w.cache.fileOf(archives[0]))
	if err = errors.Join(err, f.Close()); err != nil {
		return "", err
	}
	return path, os.Rename(temp, path)
}

// activateConda extends the recipe to activate the conda environment in the directory prefix for workers.
func (w *preparation) activateConda(prefix string) {
	w.recipe.Env = append(w.recipe.Env, "PATH="+prefix+"/bin:{PATH}", "CONDA_PREFIX="+prefix, "CONDA_DEFAULT_ENV="+prefix, "VIRTUAL_ENV=", "PYTHONHOME=")
	w.recipe.Activate = prefix + "/etc/conda/activate.d"
}

// versionIn returns the version of the named package in a list, or "" if the list lacks it.
func versionIn(list []condaPackage, name string) string {
	if i := slices.IndexFunc(list, func(p condaPackage) bool { return p.Name == name }); i >= 0 {
		return list[i].Version
	}
	return ""
}

// pythonIn returns the minor version of Python in a list of packages, such as "3.12", or "" if it has none.
func pythonIn(list []condaPackage) string { return minorVersion.FindString(versionIn(list, "python")) }
