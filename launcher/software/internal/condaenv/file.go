package condaenv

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

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/condafile"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

func isYAML(name string) bool {
	return strings.HasSuffix(name, ".yml") || strings.HasSuffix(name, ".yaml")
}

// A fileSource is an environment.yml. It is resolved for the platform of each site.
type fileSource struct {
	o     *Finder
	path  string
	text  []byte
	all   *condafile.Environment // the entries for all platforms
	added []string               // conda packages to install in addition
}

// EnvironmentFile returns the source for the project's environment.yml, or nil if there is none.
func (f *Finder) EnvironmentFile() (source.Source, error) {
	path := f.Nearest("environment.yml", "environment.yaml")
	if path == "" {
		return nil, nil
	}
	s, err := f.readEnvironmentFile(path)
	switch {
	case errors.Is(err, condafile.ErrNoDependencies): // other tools use the name too
		return nil, nil
	case err != nil:
		return nil, err
	}
	return s, nil
}

// readEnvironmentFile returns the source for the environment.yml at path.
func (f *Finder) readEnvironmentFile(path string) (*fileSource, error) {
	text, err := f.ReadText(path)
	if err != nil {
		return nil, err
	}
	all, err := condafile.ParseEnvironment(text, "")
	if err != nil {
		return nil, Unreadable(path, err)
	}
	return &fileSource{o: f, path: path, text: text, all: all}, nil
}

// Unreadable returns the error for a file of packages that cannot be parsed.
func Unreadable(path string, err error) error {
	return hint.Errorf(fmt.Errorf("%s: %w", filepath.Base(path), err), "correct the file, or add --packages none to run without its packages")
}

func (s *fileSource) Label() string {
	return source.LabelWith(filepath.Base(s.path), s.added)
}

func (s *fileSource) Programs() source.Programs { return source.AnyProgram }

// Extended implements [source.Extensible].
func (s *fileSource) Extended(specs []string) source.Source {
	larger := *s
	larger.added = specs
	return &larger
}

// Identify implements [source.Source].
func (s *fileSource) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%q %q\n", s.text, expandAll(s.all.Channels, s.o.Getenv))
	for _, name := range slices.Sorted(maps.Keys(s.all.Variables)) {
		fmt.Fprintln(w, slices.Contains(s.o.Variables, name))
	}
	conda.IdentifySettings(s.o.Query, w)
	s.o.python.IdentifyRequirements(w, s.all.Pip, filepath.Dir(s.path))
	return nil
}

// Plan implements [source.Source].
func (s *fileSource) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	e, err := condafile.ParseEnvironment(s.text, conda.Subdir(w.Host))
	if err != nil {
		return err
	}

	for _, spec := range e.Specs {
		if tool.Redact(spec) != spec { // other users can read the arguments of the conda tool
			return hint.Errorf(fmt.Errorf("%s: the package %s has a password or token in its URL", filepath.Base(s.path), tool.Redact(spec)),
				"move the channel's URL to the list channels, and write only the package's name and version")
		}
	}
	for _, line := range e.Pip {
		if strings.Contains(line, "git+") && !s.o.Build {
			return hint.Errorf(fmt.Errorf("the pip package %s comes from git, so it must be built from source", tool.Redact(line)), source.BuildHint)
		}
	}

	specs := slices.Concat(e.Specs, s.added)
	if len(e.Pip) > 0 {
		specs = append(specs, "pip") // conda adds it too, and with it Python
	}
	var list []conda.Package
	if len(specs) > 0 {
		if list, err = w.Solve(conda.Request{Specs: specs, Channels: expandAll(e.Channels, w.Getenv)}); err != nil {
			return err
		}
	}
	p.Set.Listing = listingOf(p.From, filepath.Base(s.path), list)

	if err := w.Install(list, conda.Prefix); err != nil {
		return err
	}
	if err := s.o.python.Preparer(w).AddRequirements(e.Pip, filepath.Dir(s.path), pythonPackagesIn(list), conda.PythonIn(list), conda.Prefix); err != nil {
		return err
	}

	w.Activate(conda.Prefix)
	for _, name := range slices.Sorted(maps.Keys(e.Variables)) {
		if !slices.Contains(s.o.Variables, name) { // --env takes precedence
			w.Recipe.Env = append(w.Recipe.Env, name+"="+e.Variables[name])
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
func pythonPackagesIn(list []conda.Package) map[string]string {
	versions := make(map[string]string)
	for _, p := range list {
		if p.DependsOn("python") && !strings.HasPrefix(p.Name, "_") { // such a name marks a helper for conda's solver
			versions[cmp.Or(pypiNames[p.Name], pydist.Normalize(p.Name))] = p.Version
		}
	}
	return versions
}

// Variables implements [source.Setter].
func (s *fileSource) Variables() []string { return slices.Collect(maps.Keys(s.all.Variables)) }

// File is the rule for an archive, a lock file or an environment.yml that the user chose.
func (f *Finder) File(path string) (source.Source, error) {
	switch {
	case strings.HasSuffix(path, ".tar.gz") || strings.HasSuffix(path, ".tgz"):
		return archive(path), nil
	case f.isLock(path):
		return f.readLock(path)
	case isYAML(path):
		return f.readEnvironmentFile(path)
	}
	return nil, nil
}
