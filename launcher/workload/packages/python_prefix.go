package packages

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// virtualEnvironment returns the source for the packages that are installed in the virtual environment dir.
func (o *Options) virtualEnvironment(dir string) source {
	return &pythonSource{o: o, kind: environment, path: dir}
}

// A distFilter selects installed Python packages. Its argument is the path of a package's .dist-info or
// .egg-info directory.
type distFilter func(info string) bool

// identifyInstalledPython is [source.identify] for the packages that [preparation.addInstalledPython] adds.
func (o *Options) identifyInstalledPython(w io.Writer, local string, keep distFilter) error {
	fmt.Fprintf(w, "%q\n", slices.DeleteFunc(distInfos(local), func(info string) bool { return !keep(info) }))
	return nil
}

// addInstalledPython adds the Python packages that are installed in the environment local on this machine,
// and that keep selects. Hosts install them in the existing environment prefix, which must have the same
// minor version of Python. It adds nothing if no package is selected.
func (w *preparation) addInstalledPython(local string, keep distFilter, prefix string) error {
	var pins []string
	version := ""
	for _, info := range distInfos(local) {
		if keep(info) {
			version = minorVersion.FindString(filepath.Base(filepath.Dir(filepath.Dir(info))))
			pins = append(pins, strings.Replace(strings.TrimSuffix(filepath.Base(info), ".dist-info"), "-", "==", 1))
		}
	}
	if len(pins) == 0 {
		return nil
	}
	if err := w.useUV(nil); err != nil {
		return err
	}
	list, err := w.compileList(version, pins, "--no-deps")
	if err != nil {
		return err
	}
	return w.addLockedPython(list, version, prefix)
}

// addPythonRequirements resolves the lines of a requirements file for a Python version such as "3.12", and
// adds the packages. Paths in the lines are relative to dir. Hosts install the packages in the existing
// environment prefix. The map provided has the version of each Python package that prefix already contains.
// Those packages are not added again, unless the requirements conflict with their versions.
func (w *preparation) addPythonRequirements(lines []string, dir string, provided map[string]string, version, prefix string) error {
	if len(lines) == 0 {
		return nil
	}
	if err := w.useUV(nil); err != nil {
		return err
	}
	file := filepath.Join(w.dir, "wanted.txt")
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		return err
	}
	defer os.Remove(file)
	list, err := w.compile(version, dir, file)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(p lockedPackage) bool { return provided[p.Name] != "" })
	return w.addLockedPython(list, version, prefix)
}

// addLockedPython adds locked packages for a Python version such as "3.12". It ignores their markers. Hosts
// install them in the existing environment prefix, and remove nothing else from it. It may be called once for
// a set, directly or through the other methods in this file.
func (w *preparation) addLockedPython(list []lockedPackage, version, prefix string) error {
	if len(list) == 0 {
		return nil
	}
	if err := w.useUV(nil); err != nil {
		return err
	}
	if err := w.addPython(list, nil, version); err != nil || w.planOnly {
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
	return nil
}
