package software

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/condaenv"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/imageref"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/julia"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pixi"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/python"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pytool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/renv"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// Options describe the command for which [Find] looks for packages.
type Options = source.Options

// A Site describes a site of the job.
type Site = source.Site

// None is the value of Options.Choice that sends only the packages of --with.
const None = source.None

// An Image is a parsed value of --image. The zero value means no image.
type Image = imageref.Image

// ParseImage parses a value of --image. Relative paths are resolved against dir.
func ParseImage(dir, text string) (Image, error) { return imageref.Parse(dir, text) }

// CheckWith returns an error if spec is not a valid value of --with.
func CheckWith(spec string) error { return conda.CheckSpec(spec) }

// CallsProjectTool reports whether a call runs pixi, Poetry or a similar tool, which finds its environment by the
// project's path.
func CallsProjectTool(call command.Call) bool {
	return call.Command(pytool.IsTool) != nil || len(pixi.CallsIn(call.Words)) > 0
}

// Find returns the layers that a command needs. Unless Options.Updating is set, it downloads nothing, and changes
// nothing in the project.
func Find(options Options) (_ List, err error) {
	if len(options.Command) == 0 {
		return nil, nil
	}
	for _, spec := range options.With {
		if err := CheckWith(spec); err != nil {
			return nil, fmt.Errorf("--with: %w", err)
		}
	}

	o := &finder{Query: source.NewQuery(options)}
	watch := &tool.Watch{Waiting: options.Waiting}
	o.Tools.Watch = watch
	defer func() { err = cmp.Or(watch.Err(), err) }() // without the answer, the search may have chosen other software

	if err := o.CheckEnvironment(o.Prefix); err != nil { // a host may use it even without a layer
		return nil, err
	}
	if o.Choice != None {
		if err := o.findSources(); err != nil {
			return nil, o.WithDoubt(err)
		}
	}

	list, err := o.layers()
	if err == nil && len(list.ToInstall()) > 0 {
		_, err = cache.Open(o.Cache) // workers on this machine install into it
	}
	return list, err
}

// A finder asks the ecosystems for the sources of one command.
type finder struct {
	*source.Query

	python *python.Finder
	conda  *condaenv.Finder
	pixi   *pixi.Finder
	tools  *pytool.Finder

	others       []source.Source // conda environments besides the project's own
	interpreters []source.Source // R and Julia; each is a [source.Interpreter]
}

// findSources finds the project's own environment, and then the sources that are sent in addition.
func (f *finder) findSources() (err error) {
	if f.python, err = python.NewFinder(f.Query); err != nil {
		return err
	}
	if f.Choice == "" { // a user who names the packages accepts their differences
		f.Used = sync.OnceValue(f.findUses)
	}
	f.conda = condaenv.NewFinder(f.python)
	f.pixi = pixi.NewFinder(f.python, f.conda)
	if f.tools, err = pytool.NewFinder(f.python, f.conda); err != nil {
		return err
	}

	own, err := f.findProject()
	if err != nil {
		return err
	}
	f.Project = f.tools.WithStandIn(own)
	f.others = f.conda.Others()
	f.python.WarnAboutOwnExtensions()

	for _, find := range []func(*source.Query) (source.Interpreter, error){renv.Find, julia.Find} {
		s, err := find(f.Query)
		if err != nil {
			return err
		}
		if s != nil {
			f.interpreters = append(f.interpreters, s)
		}
	}
	return nil
}

// findUses returns the modules, packages, programs and variables that the command is known to use.
func (f *finder) findUses() []source.Use {
	uses := slices.Concat(f.python.Uses(), source.Uses(source.RPackage, renv.LoadedBy(f.Query)...))
	for _, program := range f.Calls.Programs() {
		uses = append(uses, source.Use{Kind: source.Program, Name: filepath.Base(program)})
	}
	return uses
}

// findProject returns the source of the project's own environment, or nil if there is none. A job has at most
// one such source. The flag --packages decides if it is given. Otherwise the first rule that returns a source
// wins.
func (f *finder) findProject() (source.Source, error) {
	if f.Choice == source.Conda {
		return f.conda.Requested()
	}
	if f.Choice != "" {
		return f.named(localfs.Absolute(f.Dir, f.Choice))
	}

	for _, rule := range []func() (source.Source, error){
		// Tools that the command names, and that find their environment through the project.
		f.pixi.Called,  // pixi run, which may in turn run any other tool
		f.tools.Called, // poetry run and the like

		// The environment in which a batch job was submitted.
		f.submittedEnvironment,

		// Other tools that the command names.
		f.conda.Called,     // conda run, conda activate
		f.python.UVCommand, // uv run, uvx

		// The environment that the command would use on this machine.
		f.pixi.Active,
		f.conda.Active,
		f.python.ActiveVirtualEnvironment,

		// The files of the project.
		f.condaFiles,      // pixi.toml, conda-lock.yml, environment.yml
		f.pythonFiles,     // uv.lock and other lock files, requirements.txt
		f.python.Unlisted, // inline metadata, .venv
	} {
		if s, err := rule(); s != nil || err != nil {
			return s, err
		}
	}

	f.python.WarnAboutSystemPackages()
	return nil, nil
}

// submittedEnvironment is the rule for Options.Prefix.
func (f *finder) submittedEnvironment() (source.Source, error) {
	switch {
	case envdir.IsConda(f.Prefix):
		return f.conda.Submitted(), nil
	case f.Prefix == "" || f.python.RunsUVProject():
		return nil, nil
	}
	return f.python.VirtualEnvironment(f.Prefix), nil
}

// condaFiles is the rule for a project's pixi workspace, conda lock file or environment.yml, in that order. It
// returns nil if the command would not use their packages. For Python, a lock file of a Python tool takes
// precedence. So does requirements.txt if this machine has no conda tool.
func (f *finder) condaFiles() (source.Source, error) {
	lock := f.Nearest(python.LockFiles...)
	mayBePython := f.python.IsUsed() || slices.Contains(f.Calls.Programs(), "")
	if mayBePython && lock != "" {
		return nil, nil
	}
	if !mayBePython && !f.MayNeedInstallation() {
		return nil, nil
	}

	for _, find := range []func() (source.Source, error){f.pixi.Workspace, f.conda.LockFile, f.conda.EnvironmentFile} {
		s, err := find()
		if err != nil {
			return nil, err
		}
		if s == nil {
			continue
		}
		if f.Nearest("requirements.txt") != "" && !conda.HasTool() {
			text := fmt.Sprintf("workers get the packages of requirements.txt, because %s needs conda, mamba, micromamba or pixi on this machine", s.Label())
			f.Warn(hint.Add(text, "add --packages requirements.txt to hide this warning"))
			return nil, nil
		}
		if lock != "" {
			name := filepath.Base(lock)
			f.Remark(hint.Add(fmt.Sprintf("workers get the packages of %s, and not those of %s", s.Label(), name), "to choose those, add --packages "+name))
		}
		return s, nil
	}
	return nil, nil
}

// pythonFiles is the rule for a project's list of Python packages.
func (f *finder) pythonFiles() (source.Source, error) {
	path := f.python.NearestFile()
	if path == "" || !f.Calls.NeedPackages() {
		return nil, nil
	}
	if !f.python.IsUsed() && !f.MayNeedInstallation() {
		return nil, nil
	}
	return f.named(path)
}

// named returns the source for the file at path, which is recognized by its name.
func (f *finder) named(path string) (source.Source, error) {
	if !localfs.IsFile(path) {
		return nil, fmt.Errorf("--packages %s: the file does not exist", f.Choice)
	}
	for _, rule := range []func(string) (source.Source, error){f.pixi.File, f.conda.File, f.tools.LockFile} {
		if s, err := rule(path); s != nil || err != nil {
			return s, err
		}
	}

	base := filepath.Base(path)
	if s := f.python.File(path); s != nil || renv.IsLock(base) || julia.ProjectFile.MatchString(base) {
		return s, nil // R and Julia are found later
	}
	return nil, hint.Errorf(fmt.Errorf("--packages %s: unsupported file type", f.Choice),
		"use uv.lock, poetry.lock, pylock.toml, requirements.txt, pixi.toml, environment.yml, conda-lock.yml, renv.lock, Project.toml or a .tar.gz from conda-pack (see zorilla help packages)")
}
