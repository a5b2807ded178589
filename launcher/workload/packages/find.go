package packages

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pytool"
)

// Values of [Options.Choice] that are not file names.
const (
	None  = "none"  // send no packages; each site uses its own
	Conda = "conda" // send the active conda environment, even if the command does not seem to use it
)

// Options describe the command for which [Find] looks for packages. They can be encoded with gob, which
// omits the functions.
type Options struct {
	Command []string   // the program and its arguments
	Calls   [][]string // the simple commands in the shell command line or shell script
	Starts  []string   // the programs and scripts that the command starts, as typed
	Dir     string     // the command's directory; empty means the current directory
	Root    string     // root of the project that is sent; empty means Dir
	Choice  string     // a lock file, a list of requirements, a packed environment, [None] or [Conda]; empty means detect
	Prefix  string     // a virtual or conda environment to send if Choice is empty
	Build   bool       // run install scripts, and build packages that have no wheel
	Cache   string     // cache directory; empty means the user's default
	With    []string   // conda packages to add, such as "r-base=4.4"
	GPUs    bool       // the workers have GPUs, so they get the CUDA builds of conda packages

	// Variables lists the names of the variables that the user sets with --env.
	Variables []string
	// RootNotSent is set if workers do not get the whole directory Root, but at most some files from it.
	RootNotSent bool
	// JuliaProject is the value that --env gives to JULIA_PROJECT, if any.
	JuliaProject string

	// Sites lists the sites at which the job may run. If it is empty, they are assumed to be other machines.
	Sites []Site
	// MoreSites is set if other machines may be added to the job later.
	MoreSites bool

	Getenv func(string) string // nil means [os.Getenv]
	Warn   func(string)        // receives warnings for the user; may be nil
	// Updating allows Find to update the project's lock file and environment, if the command itself would do that.
	// It is called with a description of each such update. Nil means that nothing is changed.
	Updating func(string)

	uv       uvRun
	uvPath   string       // the uv that checked the project; may be empty
	scripts  *string      // cache of [Options.scriptsText]
	system   *interpreter // cache of [Options.systemPython]
	required []string     // see [List.Required]
	tool     *toolRun     // nil unless the command uses Poetry or a similar tool
	conda    condaUse
	project  source // the project's own environment; nil if there is none

	interpreters []interpreterSource // R and Julia, if the command uses them
}

// A Site describes a site of the job.
type Site struct {
	Name  string
	Local bool     // the site is this machine
	With  []string // conda packages that workers at the site get in addition to [Options.With]
}

// Find detects the packages that a command needs. Unless [Options.Updating] is set, it downloads nothing,
// and changes nothing in the project.
func Find(o Options) (List, error) {
	if len(o.Command) == 0 {
		return nil, nil
	}
	if o.Getenv == nil {
		o.Getenv = os.Getenv
	}
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	var err error
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return nil, err
	}
	o.Root = cmp.Or(o.Root, o.Dir)
	o.uv = o.readUV()
	o.conda = o.findConda()
	if o.Choice != None {
		if o.tool, err = o.readToolRun(); err != nil {
			return nil, err
		}
		if o.project, err = o.find(); err != nil {
			return nil, err
		}
		o.project = o.withStandIn(o.project)
		if o.interpreters, err = o.findInterpreters(); err != nil {
			return nil, err
		}
	}
	// Later layers come first on the PATH. The conda packages of R must not hide the project's Python, and the
	// R of a conda environment must not hide the R that has the packages.
	secondLast, last := o.interpreterLayers, o.projectLayers
	if o.hasCondaProject() {
		secondLast, last = last, secondLast
	}
	var list List
	for _, find := range []func() (List, error){
		o.condaLayers,
		o.nodeLayers,
		o.withLayers,
		secondLast,
		last,
	} {
		layers, err := find()
		if err != nil {
			return nil, err
		}
		list = append(list, layers...)
	}
	return list, nil
}

// projectLayers returns the layers for the project's own environment.
func (o *Options) projectLayers() (list List, err error) {
	if o.project == nil {
		return nil, nil
	}
	sources := []source{o.project}
	if s, ok := o.project.(compoundSource); ok {
		sources = append(sources, s.companions()...)
	}
	for _, s := range sources {
		layers, err := o.layersOf(s)
		if err != nil {
			return nil, err
		}
		if s, ok := s.(hookSource); ok {
			for _, l := range layers {
				l.Hook = s.hook()
			}
		}
		list = append(list, layers...)
	}
	return list, nil
}

// layersOf returns the layers for a source. Workers on this machine use its packages in place if they are
// installed, unless the source must be extended by the packages of --with.
func (o *Options) layersOf(s source) (_ List, err error) {
	var here *installation
	if s, ok := s.(installedSource); ok {
		if here, err = s.installed(); err != nil {
			return nil, err
		}
	}
	added := func(site Site) []string {
		_, inWorkspace := s.(*pixiEnvironment) // a task may run in any environment of the workspace
		if s != o.project && !inWorkspace || !o.projectTakesWith() {
			return o.specsClaimedBy(s, site)
		}
		return o.withSpecs(site)
	}
	inPlace := func(site Site) bool { return site.Local && here != nil && len(added(site)) == 0 }
	key := func(site Site) string { return fmt.Sprintf("%v %q", inPlace(site), added(site)) }
	return o.layersBySite(key, func(site Site) (*Layer, error) {
		if inPlace(site) {
			return o.inPlaceLayer(s, here), nil
		}
		sent, extended := s, len(added(site)) > 0
		if extended {
			sent = s.(extensibleSource).extended(added(site))
		}
		l, err := o.newLayer(sent)
		if err == nil && here != nil {
			l.Dirs = here.Dirs
			l.Extended = extended
		}
		return l, err
	})
}

// find returns the file or environment that specifies the command's packages, or nil if there is none.
func (o *Options) find() (source, error) {
	switch o.Choice {
	case "":
		if s, err := o.pixiCommand(); s != nil || err != nil { // pixi may in turn run any other tool
			return s, err
		}
		if o.tool != nil {
			return o.toolProject()
		}
		if o.Prefix != "" && isDir(filepath.Join(o.Prefix, "conda-meta")) {
			return o.submittedConda(), nil
		} else if o.Prefix != "" && (!o.uv.Is || o.uv.Tool || o.uvProjectDir() == "") {
			return o.virtualEnvironment(o.Prefix), nil
		}
	case Conda:
		return o.chosenConda()
	default:
		return o.named(o.Choice)
	}
	for _, rule := range []func() (source, error){
		// A tool that the command names.
		o.condaCommand,
		o.uvCommand,
		// The environment that the command would use on this machine.
		o.activePixi,
		o.activeConda,
		o.activeVirtualEnvironment,
		// The files of the project.
		o.condaFiles,
		o.pythonFiles,
	} {
		if s, err := rule(); s != nil || err != nil {
			return s, err
		}
	}
	o.warnAboutSystemPackages()
	return nil, nil
}

// nearest searches the command's directory, and its parents within the project, for a file with one of the
// names. It returns the path of the first match, or "".
func (o *Options) nearest(names ...string) string {
	for dir := o.Dir; ; dir = filepath.Dir(dir) {
		for _, name := range names {
			if path := filepath.Join(dir, name); isFile(path) {
				return path
			}
		}
		if !strings.HasPrefix(dir, o.Root+string(filepath.Separator)) {
			return ""
		}
	}
}

// named returns the source for the file at path, chosen by the file's name.
func (o *Options) named(path string) (source, error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(o.Dir, path)
	}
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
		return &condaSource{archive: path}, nil
	case strings.HasSuffix(base, ".tar"):
		return &pixiArchive{condaSource{archive: path}}, nil
	case strings.HasSuffix(base, ".txt") || strings.HasSuffix(base, ".in") || base == "pyproject.toml":
		return &pythonSource{o: o, kind: requirements, path: path}, nil
	}
	return nil, hint.Errorf(fmt.Errorf("--packages %s: unsupported file type", o.Choice),
		"use uv.lock, poetry.lock, pylock.toml, requirements.txt, pixi.toml, environment.yml, conda-lock.yml, package-lock.json, renv.lock, Project.toml, a .tar.gz from conda-pack or a .tar from pixi-pack (see zorilla help packages)")
}

// script returns the path of the command's Python script if it lists its own packages (PEP 723), and ""
// otherwise.
func (o *Options) script() string {
	words := o.Command
	if o.uv.Is { // only a script that uv runs directly counts: "uv run python x.py" ignores the inline dependencies
		words = []string{o.uv.Program}
	}
	for _, word := range words {
		if !strings.HasSuffix(word, ".py") && !o.uv.Is {
			continue
		}
		if !filepath.IsAbs(word) {
			word = filepath.Join(o.Dir, word)
		}
		if text, err := readSmall(word); err == nil && inlineMetadata(text) != "" {
			return word
		}
		break
	}
	return ""
}

// inlineMetadata returns the inline metadata (PEP 723) of a script, or "" if the script lists no dependencies.
func inlineMetadata(script []byte) string {
	text := "\n" + strings.ReplaceAll(string(script), "\r\n", "\n") + "\n"
	_, rest, ok := strings.Cut(text, "\n# /// script\n")
	if !ok {
		return ""
	}
	list, _, ok := strings.Cut("\n"+rest, "\n# ///\n")
	if !ok || !strings.Contains(list, "dependencies") {
		return ""
	}
	return list
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// readSmall reads a text file of at most 64 MiB, and returns its content as UTF-8.
func readSmall(path string) ([]byte, error) {
	data, err := readExact(path)
	return format.UTF8(data), err
}

// readExact returns the bytes of a file of at most 64 MiB.
func readExact(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	const maxSize = 64 << 20
	data, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if err == nil && len(data) > maxSize {
		err = errors.New("the file is larger than 64 MiB")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return data, nil
}

// readIfExists is like readSmall, but returns nil and no error for a file that does not exist.
func readIfExists(path string) ([]byte, error) {
	data, err := readSmall(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}
