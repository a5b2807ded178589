package packages

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/condafile"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
)

// condaFiles is the rule for a project's pixi workspace, conda lock file or environment.yml, in that order. It
// returns nil if the command would not use their packages. For Python, a lock file of a Python tool takes
// precedence. So does requirements.txt if this machine has no conda tool.
func (o *Options) condaFiles() (source, error) {
	lock := o.nearest(pythonLockFiles...)
	mayBePython := o.usesPython() || slices.Contains(o.Calls.Programs(), "")
	if mayBePython && lock != "" || !mayBePython && !o.mayNeedInstallation() {
		return nil, nil
	}

	for _, find := range []func() (source, error){o.pixiProject, o.condaLockFile, o.environmentFile} {
		s, err := find()
		if err != nil {
			return nil, err
		}
		if s == nil {
			continue
		}
		if o.nearest("requirements.txt") != "" && !conda.HasTool() {
			text := fmt.Sprintf("workers get the packages of requirements.txt, because %s needs conda, mamba, micromamba or pixi on this machine", s.label())
			o.Warn(hint.Add(text, "add --packages requirements.txt to hide this warning"))
			return nil, nil
		}
		if lock != "" {
			name := filepath.Base(lock)
			o.Remark(hint.Add(fmt.Sprintf("workers get the packages of %s, and not those of %s", s.label(), name), "to choose those, add --packages "+name))
		}
		return s, nil
	}
	return nil, nil
}

// namedCondaFile returns the source for a file that the user chose with --packages. It returns nil if the
// file describes no conda environment.
func (o *Options) namedCondaFile(path string) (source, error) {
	switch base := filepath.Base(path); {
	case base == pixiLockName || base == "pixi.toml" || base == "pyproject.toml" && isPixiManifest(path):
		return o.namedPixiProject(path)
	case isCondaLock(path):
		return o.readCondaLock(path)
	case isYAML(base):
		return o.readEnvironmentFile(path)
	}
	return nil, nil
}

func isYAML(name string) bool {
	return strings.HasSuffix(name, ".yml") || strings.HasSuffix(name, ".yaml")
}

// An environmentFileSource is an environment.yml. It is resolved for the platform of each site.
type environmentFileSource struct {
	o     *Options
	path  string
	text  []byte
	all   *condafile.Environment // the entries for all platforms
	added []string               // conda packages to install in addition
}

// environmentFile returns the source for the project's environment.yml, or nil if there is none.
func (o *Options) environmentFile() (source, error) {
	path := o.nearest("environment.yml", "environment.yaml")
	if path == "" {
		return nil, nil
	}
	s, err := o.readEnvironmentFile(path)
	switch {
	case errors.Is(err, condafile.ErrNoDependencies): // other tools use the name too
		return nil, nil
	case err != nil:
		return nil, err
	}
	return s, nil
}

// readEnvironmentFile returns the source for the environment.yml at path.
func (o *Options) readEnvironmentFile(path string) (*environmentFileSource, error) {
	text, err := readSmall(path)
	if err != nil {
		return nil, err
	}
	all, err := condafile.ParseEnvironment(text, "")
	if err != nil {
		return nil, unreadable(path, err)
	}
	return &environmentFileSource{o: o, path: path, text: text, all: all}, nil
}

// unreadable returns the error for a file of packages that cannot be parsed.
func unreadable(path string, err error) error {
	return hint.Errorf(fmt.Errorf("%s: %w", filepath.Base(path), err), "correct the file, or add --packages none to run without its packages")
}

func (s *environmentFileSource) label() string      { return labelWith(filepath.Base(s.path), s.added) }
func (s *environmentFileSource) programs() Programs { return AnyProgram }

// extended implements [extensibleSource].
func (s *environmentFileSource) extended(specs []string) source {
	larger := *s
	larger.added = specs
	return &larger
}

// identify implements [source].
func (s *environmentFileSource) identify(w io.Writer) error {
	fmt.Fprintf(w, "%q %q\n", s.text, expandAll(s.all.Channels, s.o.Getenv))
	for _, name := range slices.Sorted(maps.Keys(s.all.Variables)) {
		fmt.Fprintln(w, slices.Contains(s.o.Variables, name))
	}
	s.o.identifyCondaSettings(w)
	s.o.identifyRequirements(w, s.all.Pip, filepath.Dir(s.path))
	return nil
}

// prepare implements [source].
func (s *environmentFileSource) prepare(w *preparation) error {
	e, err := condafile.ParseEnvironment(s.text, w.platform.conda())
	if err != nil {
		return err
	}
	for _, spec := range e.Specs {
		if w.untrusted && (strings.HasPrefix(spec, "-") || strings.Contains(spec, "$")) { // the tool would read an option or a variable
			return fmt.Errorf("%q is not a conda package", spec)
		}
		if conda.Redact(spec) != spec { // other users can read the arguments of the conda tool
			return hint.Errorf(fmt.Errorf("%s: the package %s has a password or token in its URL", filepath.Base(s.path), conda.Redact(spec)),
				"move the channel's URL to the list channels, and write only the package's name and version")
		}
	}
	for _, line := range e.Pip {
		if strings.Contains(line, "git+") && !s.o.Build {
			return hint.Errorf(fmt.Errorf("the pip package %s comes from git, so it must be built from source", conda.Redact(line)), buildHint)
		}
	}
	specs := slices.Concat(e.Specs, s.added)
	if len(e.Pip) > 0 {
		specs = append(specs, "pip") // conda adds it too, and with it Python
	}
	var list []condaPackage
	if len(specs) > 0 {
		if list, err = w.solveConda(condaRequest{Specs: specs, Channels: expandAll(e.Channels, w.getenv)}); err != nil {
			return err
		}
	}
	if err := w.addConda(list, condaPrefix); err != nil {
		return err
	}
	if err := w.addPythonRequirements(e.Pip, filepath.Dir(s.path), pythonPackagesIn(list), pythonIn(list), condaPrefix); err != nil {
		return err
	}
	w.activateConda(condaPrefix)
	for _, name := range slices.Sorted(maps.Keys(e.Variables)) {
		if !slices.Contains(s.o.Variables, name) { // --env takes precedence
			w.recipe.Env = append(w.recipe.Env, name+"="+e.Variables[name])
		}
	}
	return nil
}

// expandAll returns a copy of texts with the environment variables expanded. Conda's files use variables to
// keep tokens out of URLs.
func expandAll(texts []string, getenv func(string) string) (list []string) {
	for _, text := range texts {
		list = append(list, os.Expand(text, getenv))
	}
	return list
}

// pypiNames maps the names of common conda packages to their different names on PyPI.
var pypiNames = map[string]string{
	"pytorch":            "torch",
	"pytables":           "tables",
	"matplotlib-base":    "matplotlib",
	"seaborn-base":       "seaborn",
	"dask-core":          "dask",
	"msgpack-python":     "msgpack",
	"python-tzdata":      "tzdata",
	"python-graphviz":    "graphviz",
	"python-xxhash":      "xxhash",
	"python-flatbuffers": "flatbuffers",
}

// pythonPackagesIn returns the version of each Python package in a list, by its name on PyPI.
func pythonPackagesIn(list []condaPackage) map[string]string {
	versions := make(map[string]string)
	for _, p := range list {
		if p.DependsOn("python") && !strings.HasPrefix(p.Name, "_") { // such a name marks a helper for conda's solver
			versions[cmp.Or(pypiNames[p.Name], pydist.Normalize(p.Name))] = p.Version
		}
	}
	return versions
}
