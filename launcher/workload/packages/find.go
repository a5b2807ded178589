package packages

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/condaenv"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pytool"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// Values of [Options.Choice] that are not file names.
const (
	None  = "none"  // send only the packages of --with; each site uses its own for the rest
	Conda = "conda" // send the active conda environment, even if the command does not seem to use it
)

// Options describe the command for which [Find] looks for packages. They can be encoded with gob, which
// omits the functions.
type Options struct {
	// The command.

	Command      []string      // the program and its arguments
	Calls        command.Calls // the simple commands that it may run, with the paths of this machine; nil means those of Command
	Typed        string        // the program as the user typed it; may be empty
	Dir          string        // the command's directory; empty means the current directory
	Root         string        // root of the project that is sent; empty means Dir
	RootNotSent  bool          // workers do not get the whole directory Root, but at most some files from it
	Variables    []string      // the names of the variables that the user sets with --env
	JuliaProject string        // the value that --env gives to JULIA_PROJECT, if any

	// The user's choices.

	Choice string   // the value of --packages: a file, [None] or [Conda]; empty means detect
	With   []string // the values of --with: conda packages to add, such as "r-base=4.4"
	Image  Image    // the image in which the workers run; a reference must be pinned
	Build  bool     // run install scripts, and build packages that have no wheel
	Prefix string   // the virtual or conda environment in which a batch job was submitted, if any
	// Untrusted is set if the workers run in a sandbox. No code of the project then runs on this machine. Its
	// package files get no file outside the boundary, and no variable other than GrantedVariables.
	Untrusted        project.Boundary
	GrantedVariables []string

	// The workers.

	Sites     []Site // the sites at which the job may run; empty means other machines
	MoreSites bool   // other machines may be added to the job later
	GPUs      bool   // the workers have GPUs, so they get the CUDA builds of conda packages

	// This machine.

	Cache  string              // cache directory; empty means the user's default
	Getenv func(string) string // nil means [os.Getenv]
	Warn   func(string)        // receives warnings for the user; may be nil
	Remark func(string)        // receives information that needs no action; may be nil
	// Updating allows Find to update the project's lock file and environment, if the command itself would do that.
	// It is called with a description of each such update. Nil means that nothing is changed.
	Updating func(string)

	findings
}

// findings holds the results that [Find] collects while it runs.
type findings struct {
	// The command's use of tools.
	uv    uvRun
	tool  *toolRun // nil unless the command uses Poetry or a similar tool
	conda condaUse

	project      source              // the result of [Options.findProject]; may be nil
	interpreters []interpreterSource // R and Julia, if the command uses them
	required     []string            // see [List.Required]

	checked []string     // the environments that have passed [Options.checkEnvironment]
	uvPath  string       // the uv that checked the project; may be empty
	system  *interpreter // cache of [Options.systemPython]
}

// A Site describes a site of the job.
type Site struct {
	Name    string
	Local   bool     // the site is this machine
	Sandbox bool     // the site requires a sandbox
	With    []string // conda packages that workers at the site get in addition to [Options.With]
}

// hasLocalSite reports whether the job may run on this machine.
func (o *Options) hasLocalSite() bool {
	return slices.ContainsFunc(o.Sites, func(s Site) bool { return s.Local })
}

// Find detects the packages that a command needs. Unless [Options.Updating] is set, it downloads nothing,
// and changes nothing in the project.
//
// [Options.findProject] lists which source wins, and [Options.layers] lists the order of activation.
func Find(o Options) (List, error) {
	if len(o.Command) == 0 {
		return nil, nil
	}
	if err := o.validate(); err != nil {
		return nil, err
	}
	if err := o.checkEnvironment(o.Prefix); err != nil { // a host may use it even without a layer
		return nil, err
	}
	if o.Choice != None {
		if err := o.findSources(); err != nil {
			return nil, o.withDoubt(err)
		}
	}
	return o.layers()
}

// validate checks the options, and fills in the defaults.
func (o *Options) validate() (err error) {
	for _, spec := range o.With {
		if err := conda.CheckSpec(spec); err != nil {
			return fmt.Errorf("--with: %w", err)
		}
	}
	if o.Getenv == nil {
		o.Getenv = os.Getenv
	}
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	if o.Remark == nil {
		o.Remark = func(string) {}
	}

	o.Dir, err = filepath.Abs(o.Dir)
	o.Root = cmp.Or(o.Root, o.Dir)
	if o.Calls == nil {
		o.Calls = command.Literal(o.Dir, o.Command, true).Calls()
	}
	return err
}

// findSources fills in the findings. Each step uses the results of the earlier ones.
func (o *Options) findSources() (err error) {
	if o.uv, err = o.readUV(); err != nil {
		return err
	}
	o.conda = o.findConda()
	if o.tool, err = o.readToolRun(); err != nil {
		return err
	}
	if o.project, err = o.findProject(); err != nil {
		return err
	}
	o.project = o.withStandIn(o.project)
	o.warnAboutOwnExtensions()
	o.interpreters, err = o.findInterpreters()
	return err
}

// findProject returns the source of the project's own environment, or nil if there is none. A job has at most
// one such source. The flag --packages decides if it is given. Otherwise the first rule that returns a source
// wins.
func (o *Options) findProject() (source, error) {
	if o.Choice == Conda {
		return o.chosenConda()
	}
	if o.Choice != "" {
		return o.named(o.Choice)
	}
	for _, rule := range []func() (source, error){
		// Tools that the command names, and that find their environment through the project.
		o.pixiCommand, // pixi run, which may in turn run any other tool
		o.toolProject, // poetry run and the like
		// The environment in which a batch job was submitted.
		o.submittedEnvironment,
		// Other tools that the command names.
		o.condaCommand, // conda run, conda activate
		o.uvCommand,    // uv run, uvx
		// The environment that the command would use on this machine.
		o.activePixi,
		o.activeConda,
		o.activeVirtualEnvironment,
		// The files of the project.
		o.condaFiles,  // pixi.toml, conda-lock.yml, environment.yml
		o.pythonFiles, // uv.lock and other lock files, requirements.txt, inline metadata, .venv
	} {
		if s, err := rule(); s != nil || err != nil {
			return s, err
		}
	}
	o.warnAboutSystemPackages()
	return nil, nil
}

// layers returns the layers of the job in the order of their activation. The programs of a later layer come
// first on a worker's PATH.
func (o *Options) layers() (list List, err error) {
	order := []func() (List, error){
		o.imageLayers,
		o.otherCondaLayers, // such as the conda environment below a virtual environment
		o.nodeLayers,
		o.withLayers,
	}
	if o.hasCondaProject() {
		// The R or Julia of the project's environment must not hide the one that has the packages.
		order = append(order, o.projectLayers, o.interpreterLayers)
	} else {
		// The conda packages of R or Julia may include a Python, which must not hide the project's.
		order = append(order, o.interpreterLayers, o.projectLayers)
	}
	for _, next := range order {
		layers, err := next()
		if err != nil {
			return nil, err
		}
		list = append(list, layers...)
	}
	return list, nil
}

// projectLayers returns the layers for the project's own environment.
func (o *Options) projectLayers() (List, error) {
	switch s := o.project.(type) {
	case nil:
		return nil, nil
	case *pixiEnvironment:
		return o.layersOf(s.ws.sources()...)
	}
	return o.layersOf(o.project)
}

// layersOf returns the layers for some sources. Workers on this machine use the packages of a source in place if
// they are installed, unless --with adds packages to that source.
func (o *Options) layersOf(sources ...source) (list List, err error) {
	for _, s := range sources {
		var here *installation
		if s, ok := s.(installedSource); ok {
			if here, err = s.installed(); err != nil {
				return nil, err
			}
		}
		inPlace := func(site Site) bool {
			return site.Local && here != nil && !here.Untrusted && len(o.addedTo(s, site)) == 0
		}
		key := func(site Site) string { return fmt.Sprintf("%v %q", inPlace(site), o.addedTo(s, site)) }
		layers, err := o.layersBySite(key, func(site Site) (*Layer, error) {
			if inPlace(site) {
				return o.inPlaceLayer(s, here), nil
			}
			return o.sentLayer(s, here, o.addedTo(s, site))
		})
		if err != nil {
			return nil, err
		}
		if s, ok := s.(pixiProgram); ok {
			for _, l := range layers {
				l.Hook = s.hook()
			}
		}
		list = append(list, layers...)
	}
	return list, nil
}

// sentLayer returns the layer that hosts install for a source and the conda packages that are added to it. The
// installation on this machine may be nil.
func (o *Options) sentLayer(s source, here *installation, added []string) (*Layer, error) {
	if len(added) > 0 {
		s = s.(extensibleSource).extended(added)
	}
	l, err := o.newLayer(s)
	if err == nil && here != nil {
		l.Dirs = here.Dirs
		l.Extended = len(added) > 0
	}
	return l, err
}

// submittedEnvironment is the rule for [Options.Prefix]. In a uv project, "uv run" ignores an active virtual
// environment.
func (o *Options) submittedEnvironment() (source, error) {
	switch {
	case o.Prefix == "":
		return nil, nil
	case condaenv.Is(o.Prefix):
		return o.submittedConda(), nil
	case o.uv.Is && !o.uv.Tool && o.uvProjectDir() != "":
		return nil, nil
	}
	return o.virtualEnvironment(o.Prefix), nil
}

// named returns the source for the file at path, chosen by the file's name.
func (o *Options) named(path string) (source, error) {
	path = absolute(o.Dir, path)
	if !isFile(path) {
		return nil, fmt.Errorf("--packages %s: the file does not exist", o.Choice)
	}
	if s, err := o.namedCondaFile(path); s != nil || err != nil {
		return s, err
	}
	switch base := filepath.Base(path); {
	case base == "uv.lock":
		return &pythonSource{o: o, kind: uvLock, path: path}, nil
	case pytool.ForLockFile(base) != nil:
		return o.namedToolLock(path)
	case isRenvLock(base), juliaFile.MatchString(base):
		return nil, nil // see [Options.findInterpreters]
	case base == "package-lock.json":
		return &nodeSource{o, path}, nil
	case base == "pylock.toml" || strings.HasPrefix(base, "pylock.") && strings.HasSuffix(base, ".toml"):
		return &pythonSource{o: o, kind: standardLock, path: path}, nil
	case strings.HasSuffix(base, ".tar.gz") || strings.HasSuffix(base, ".tgz"):
		return &condaArchive{archive: path}, nil
	case strings.HasSuffix(base, ".tar"):
		return &pixiArchive{condaArchive{archive: path}}, nil
	case strings.HasSuffix(base, ".txt") || strings.HasSuffix(base, ".in") || base == "pyproject.toml":
		return &pythonSource{o: o, kind: requirements, path: path}, nil
	}
	return nil, hint.Errorf(fmt.Errorf("--packages %s: unsupported file type", o.Choice),
		"use uv.lock, poetry.lock, pylock.toml, requirements.txt, pixi.toml, environment.yml, conda-lock.yml, package-lock.json, renv.lock, Project.toml, a .tar.gz from conda-pack or a .tar from pixi-pack (see zorilla help packages)")
}
