package julia

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Source is the user's Julia with the environments that a command uses.
type Source struct {
	o     *source.Query
	julia *Installation

	environments []*Environment
	names        map[*Environment]string // the environments outside the project, with their names on hosts
	active       string                  // the workers' JULIA_PROJECT
	loadPath     []string                // the entries of the workers' JULIA_LOAD_PATH
	unsent       []string                // the entries of JULIA_LOAD_PATH that workers do not get
	startup      string                  // the path of the startup file that Julia runs here, if any
	added        []string                // the conda specs for Julia from --with
}

// ProjectFile matches the names of Julia's project files and manifests.
var ProjectFile = lazyregexp.New(`^(Julia)?(Project|Manifest(-v[0-9.]+)?)\.toml$`)

// Find returns the Julia environments of a command that may run Julia, or nil.
func Find(o *source.Query) (source.Interpreter, error) {
	calls := o.InvocationsOf(source.Julia)
	chosen := o.Chosen(ProjectFile.MatchString)
	implied := len(calls) == 0 && chosen == ""
	if implied && o.Nearest(ProjectNames...) == "" {
		return nil, nil
	}
	if implied && !source.Julia.IsUsedBy(o.Calls) && !o.MayNeedInstallation() {
		return nil, nil
	}

	in, prefix := localJulia(o, calls)
	if implied && in.Command == nil {
		return nil, nil // the command cannot run Julia on this machine either
	}
	nameUsersFiles(o, in)

	s := &Source{o: o, julia: in, names: make(map[*Environment]string)}
	if chosen != "" {
		if _, err := s.add(in.Resolve(filepath.Dir(chosen), o.Dir, ""), ""); err != nil {
			return nil, err
		}
	}
	if err := s.addUsedBy(calls); err != nil {
		return nil, err
	}
	// If the project contains all packages, the layer only provides Julia in the version of this machine.
	noJulia := in.Command == nil || (in.Version == "" && len(s.environments) == 0)
	if !slices.ContainsFunc(s.environments, s.needsDepot) && (noJulia || prefix != "") {
		return nil, nil
	}
	o.Required = append(o.Required, s.required()...)
	return s, nil
}

// nameUsersFiles lets an untrusted project use the user's environments and packages. A depot also holds logins.
func nameUsersFiles(o *source.Query, in *Installation) {
	for _, depot := range in.Depots {
		o.Untrusted.Name(filepath.Join(depot, "environments"))
		o.Untrusted.Name(filepath.Join(depot, "packages"))
	}
	for _, entry := range append(in.LoadPath(o.Getenv("JULIA_LOAD_PATH")), o.Getenv("JULIA_PROJECT")) {
		if filepath.IsAbs(entry) {
			o.Untrusted.Name(entry)
		}
	}
}

// localJulia describes the Julia that the calls would start on this machine. If that Julia is part of the
// project's conda environment, prefix is the environment's directory.
func localJulia(o *source.Query, calls []source.Invocation) (_ *Installation, prefix string) {
	first := source.Invocation{Dir: o.Dir, Program: "julia"}
	if len(calls) > 0 {
		first = calls[0]
	}
	path, prefix := o.LookPath(first.Program)
	var command []string
	if path != "" {
		command = slices.DeleteFunc([]string{path, ParseCall(first.Args).Channel}, func(word string) bool { return word == "" })
	}
	depots := o.Getenv("JULIA_DEPOT_PATH")
	if own := filepath.Join(prefix, "share", "julia"); prefix != "" && !strings.HasPrefix(depots, own) {
		depots = own + string(os.PathListSeparator) + depots // as when the conda environment is activated
	}
	return Inspect(o.Tools, command, first.Dir, depots, cmp.Or(o.Getenv("HOME"), o.Getenv("USERPROFILE"))), prefix
}

// addUsedBy adds the environments from which the calls of Julia may load packages.
func (s *Source) addUsedBy(calls []source.Invocation) error {
	o := s.o
	variable := cmp.Or(o.JuliaProject, o.Getenv("JULIA_PROJECT"))
	code := ""
	var active []*Environment
	usesStack := false // some call has no project, and therefore uses the environments of the load path
	dirs := []string{o.Dir}

	included := make(map[string]bool)
	var include func(text, dir string) // adds the files that text includes, directly or indirectly
	include = func(text, dir string) {
		for _, name := range Includes(text) {
			file := localfs.Absolute(dir, name)
			if included[file] {
				continue
			}
			included[file] = true
			data := o.ReadScript(file) // the program may generate the file
			code += data + "\n"
			if len(Activations(data)) > 0 {
				dirs = append(dirs, filepath.Dir(file))
			}
			include(data, filepath.Dir(file))
		}
	}

	for _, c := range calls {
		call := ParseCall(c.Args)
		if call.NoProgram {
			continue
		}

		own := o.Code(c, ".jl")
		code += own
		include(own, filepath.Dir(localfs.Absolute(c.Dir, cmp.Or(call.Script, "script"))))
		dirs = append(dirs, c.Dir, filepath.Dir(localfs.Absolute(c.Dir, cmp.Or(call.Script, "script"))))
		if !call.NoStartup {
			s.startup = s.julia.InDepot("config/startup.jl")
		}

		name := cmp.Or(call.Project, variable)
		e, err := s.add(s.julia.Resolve(name, c.Dir, call.Script), name)
		if err != nil {
			return err
		}
		if e == nil {
			usesStack = true
			continue
		}
		active = append(active, e)
	}

	// The program may activate a project itself, and a shell may select one in ways that are not visible here.
	guesses := Activations(code)
	if ComputesActivation(code) && o.Choice == "" && o.HasOtherMachines() {
		o.Warn(hint.Add("the program computes the argument of Pkg.activate, so workers at other sites may lack the packages of that environment",
			"add --packages DIR/Project.toml"))
	}
	if len(calls) == 0 || (usesStack && !source.Julia.HasProgram(o.Command[0])) {
		guesses = append(guesses, variable, "")
	}

	for _, guess := range guesses {
		for _, dir := range dirs {
			file := s.julia.Resolve(cmp.Or(guess, "@."), dir, "")
			shared := strings.HasPrefix(guess, "@") && guess != variable
			if _, inside := o.InProject(file); !inside && !shared {
				continue
			}
			if _, err := s.add(file, guess); err != nil {
				return err
			}
		}
	}

	s.active = s.nameAtWorker(variable)
	imports := slices.DeleteFunc(Imports(code), func(name string) bool {
		return slices.ContainsFunc(active, func(e *Environment) bool { return slices.Contains(e.Deps(), name) })
	})
	return s.addLoadPath(func(e *Environment) bool {
		return usesStack || slices.ContainsFunc(e.Deps(), func(name string) bool { return slices.Contains(imports, name) })
	})
}

// addLoadPath computes the workers' load path, and adds the environments in it that are needed. The default
// environment often holds large development tools, which a command with its own project does not use.
func (s *Source) addLoadPath(needed func(*Environment) bool) error {
	// A project outside the command's project may not be at the path by which the command names it. Julia
	// then finds its packages through the load path.
	var outside []string
	for _, e := range s.environments {
		if name := s.names[e]; strings.HasPrefix(name, unnamedPrefix) {
			outside = append(outside, "@"+name)
		}
	}

	for _, entry := range s.julia.LoadPath(s.o.Getenv("JULIA_LOAD_PATH")) {
		file := s.julia.Resolve(entry, s.o.Dir, "")
		if file != "" {
			e, err := Open(file, s.julia.Version, s.o.ReadText)
			if err == nil && needed(e) {
				_, err = s.add(file, entry)
			}
			if err != nil {
				return err
			}
		}

		name := s.nameAtWorker(entry)
		switch {
		case name == "@":
			s.loadPath = slices.Concat(s.loadPath, []string{name}, outside)
		case name != "":
			s.loadPath = append(s.loadPath, name)
		case file == "":
			s.unsent = append(s.unsent, entry)
		}
	}
	return nil
}

// unnamedPrefix begins the name on hosts of an environment that is neither shared nor inside the project.
const unnamedPrefix = "zorilla-"

// add adds the environment with the given project file, unless the source has it already. The command refers
// to the environment as name. If file is empty, add returns nil.
func (s *Source) add(file, name string) (*Environment, error) {
	if e := s.environment(file); e != nil || file == "" {
		return e, nil
	}
	e, err := Open(file, s.julia.Version, s.o.ReadText)
	if err != nil {
		return nil, err
	}
	for _, p := range e.Packages() {
		if err := s.o.CheckRead(p.Path); err != nil && !s.isUsers(e) {
			return nil, err
		}
	}

	if shared, ok := strings.CutPrefix(name, "@"); ok && shared == filepath.Base(e.Dir()) {
		s.names[e] = shared
	} else if _, inside := s.o.InProject(file); !inside {
		s.names[e] = fmt.Sprint(unnamedPrefix, len(s.environments))
	}
	s.environments = append(s.environments, e)
	return e, nil
}

// environment returns the source's environment with the given project file, or nil.
func (s *Source) environment(file string) *Environment {
	if i := slices.IndexFunc(s.environments, func(e *Environment) bool { return e.Project == file }); i >= 0 {
		return s.environments[i]
	}
	return nil
}

// nameAtWorker translates a value of JULIA_PROJECT or an entry of the load path for workers. It returns "" for
// a directory that workers do not have.
func (s *Source) nameAtWorker(name string) string {
	if name == "" || name[0] == '@' {
		return name
	}
	if e := s.environment(s.julia.Resolve(name, s.o.Dir, "")); s.names[e] != "" {
		return "@" + s.names[e]
	}
	path := localfs.Absolute(s.o.Dir, name)
	if _, inside := s.o.InProject(path); !inside {
		return ""
	}
	rel, _ := filepath.Rel(s.o.Dir, path) // both are inside the project
	return filepath.ToSlash(rel)
}

// needsDepot reports whether an environment has packages that neither Julia nor the project contains.
func (s *Source) needsDepot(e *Environment) bool {
	inDepot := func(p Package) bool { return p.Tree != "" }
	return e.NeedsResolving() || len(s.copied(e)) > 0 || slices.ContainsFunc(e.Packages(), inDepot)
}

func (s *Source) Label() string {
	var labels []string
	for _, e := range s.environments {
		label := filepath.Base(cmp.Or(e.Manifest, e.Project))
		if name := s.names[e]; name != "" && !strings.HasPrefix(name, unnamedPrefix) {
			label = "the Julia environment @" + name
		}
		labels = append(labels, label)
	}
	return source.LabelWith(cmp.Or(strings.Join(slices.Compact(labels), " and "), "Julia "+s.julia.Version), s.added)
}

func (s *Source) Programs() source.Programs { return source.AnyProgram }

func (s *Source) Claims(name string) bool { return name == "julia" }

// Extended implements [source.Extensible].
func (s *Source) Extended(specs []string) source.Source {
	c := *s
	c.added = specs
	return &c
}

// Carries implements [source.Carrier]. The layer provides the manifests in place of the project.
func (s *Source) Carries() (paths []string) {
	for _, e := range s.environments {
		if name := s.names[e]; e.Manifest != "" && (name == "" || strings.HasPrefix(name, unnamedPrefix)) {
			paths = append(paths, e.Manifest)
		}
	}
	return paths
}

// filesAtWorker returns the files of an environment inside the project for a worker's copy of the project.
// Packages that are developed inside the project get relative paths, so that workers load their own copy.
// The function outside returns the path for any other developed package. Links maps the paths in the worker's
// directory that must be links to the names of their files.
func (s *Source) filesAtWorker(e *Environment, outside func(string) string) (files map[string][]byte, links map[string]string, err error) {
	relativeTo := func(dir string) func(string) string {
		return func(path string) string {
			if !s.sentWithProject(path) {
				return outside(path)
			}
			rel, _ := filepath.Rel(dir, path) // both are inside the project
			return filepath.ToSlash(rel)
		}
	}

	manifest := e.Manifest
	if _, inside := s.o.InProject(manifest); !inside {
		manifest = filepath.Join(e.Dir(), ManifestName)
	}
	if files, err = e.Files(relativeTo(filepath.Dir(manifest))); err != nil {
		return nil, nil, err
	}

	links = make(map[string]string)
	link := func(path, name string) {
		if rel, _ := s.o.InProject(path); files[name] != nil {
			links[rel] = name
		}
	}

	link(manifest, ManifestName)
	if strings.Contains(filepath.Base(manifest), "-v") { // the host may get another version of Julia
		link(filepath.Join(filepath.Dir(manifest), "JuliaManifest.toml"), ManifestName)
	}
	link(filepath.Join(e.Dir(), PreferencesName), PreferencesName) // git usually ignores this file
	for _, path := range e.Sources() {
		if !s.sentWithProject(path) {
			link(e.Project, ProjectName)
		}
	}
	return files, links, nil
}

// Installed implements [source.Installed]. The environments count as installed if Julia can load all their
// packages from the user's depots.
func (s *Source) Installed() (*source.Installation, error) {
	if s.julia.Command == nil {
		return nil, nil
	}

	in := new(source.Installation)
	for _, e := range s.environments {
		missing := func(p Package) bool { return p.Tree != "" && s.julia.InDepot(p.DepotPath()) == "" }
		if e.NeedsResolving() || slices.ContainsFunc(e.Packages(), missing) {
			return nil, nil
		}
		for _, p := range e.Packages() {
			if p.Tree != "" {
				in.Dirs = append(in.Dirs, s.julia.InDepot(p.DepotPath()))
			}
		}

		if s.names[e] != "" {
			continue
		}
		files, links, err := s.filesAtWorker(e, func(path string) string { return path })
		if err != nil {
			return nil, err
		}
		for _, path := range slices.Sorted(maps.Keys(links)) {
			target, err := storeFile(s.o, files[links[path]])
			if err != nil {
				return nil, err
			}
			in.Links = append(in.Links, wire.Link{Path: path, Target: target})
		}
	}

	loadPath := s.julia.LoadPath(s.o.Getenv("JULIA_LOAD_PATH"))
	for _, e := range s.environments {
		if strings.HasPrefix(s.names[e], unnamedPrefix) {
			loadPath = slices.Insert(loadPath, 1, e.Dir())
		}
	}

	active := s.active
	if strings.HasPrefix(active, "@"+unnamedPrefix) {
		active = localfs.Absolute(s.o.Dir, cmp.Or(s.o.JuliaProject, s.o.Getenv("JULIA_PROJECT")))
	}

	in.Env = []string{
		"JULIA_PROJECT=" + cmp.Or(active, "{JULIA_PROJECT}"),
		"JULIA_DEPOT_PATH=" + cmp.Or(s.o.Getenv("JULIA_DEPOT_PATH"), "{JULIA_DEPOT_PATH}"),
		"JULIA_LOAD_PATH=" + strings.Join(loadPath, string(os.PathListSeparator)),
		maxPrecompiled(10 + runtime.NumCPU()),
	}
	return in, nil
}

// storeFile stores data in the cache, and returns the path of the file.
func storeFile(o *source.Query, data []byte) (string, error) {
	c, err := cache.Open(o.Cache)
	if err != nil {
		return "", err
	}

	path := c.Join(cache.Files, localfs.Sum(data))
	if old, err := os.ReadFile(path); err == nil && !bytes.Equal(old, data) { // a worker has changed the file
		os.Remove(path)
	}
	return c.Put("", func(to io.Writer) error {
		_, err := to.Write(data)
		return err
	})
}

// sentWithProject reports whether the developed package in dir is part of a worker's copy of the project.
func (s *Source) sentWithProject(dir string) bool {
	_, inside := s.o.InProject(dir)
	return inside && !s.o.RootNotSent
}

// required returns the files of the project that workers need even if git ignores them.
func (s *Source) required() (paths []string) {
	for _, e := range s.environments {
		if s.names[e] != "" {
			continue
		}
		paths = append(paths, e.Project)
		for _, p := range e.Packages() {
			if s.sentWithProject(p.Path) {
				paths = append(paths, filepath.Join(p.Path, ProjectName), filepath.Join(p.Path, "src"))
			}
		}
	}
	return paths
}

// copied returns the directories of the environment that are sent with the layer instead of with the project.
func (s *Source) copied(e *Environment) (dirs []string) {
	for _, p := range e.Packages() {
		if p.Path != "" && (!s.sentWithProject(p.Path) || s.names[e] != "") {
			dirs = append(dirs, p.Path)
		}
	}
	if s.names[e] != "" && e.IsPackage() {
		dirs = append(dirs, e.Dir())
	}
	return dirs
}

// Identify implements [source.Source]. It includes the sizes and times of the packages' files, because users edit
// packages, even in a depot.
func (s *Source) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%q\n", []any{s.julia.Version, s.added, s.active, s.loadPath, s.unsent, s.startup, s.julia.InDepot(conda.JuliaOverrides), InstallScript})
	conda.IdentifySettings(s.o, w)

	for _, e := range s.environments {
		files, err := e.Files(func(path string) string { return path })
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "%q\n", []any{s.o.Root, e.Project, e.Manifest, s.names[e], files})

		dirs := s.copied(e)
		for _, p := range e.Packages() {
			if dir := s.julia.InDepot(p.DepotPath()); p.Tree != "" && dir != "" {
				dirs = append(dirs, dir)
			}
			if p.Path != "" {
				fmt.Fprintf(w, "%q\n", s.artifactsOf(p.Path))
			}
		}
		fmt.Fprintf(w, "%q\n", s.artifactsOf(e.Dir()))

		for _, dir := range dirs {
			err := walkPackage(dir, func(path, _ string, info fs.FileInfo) {
				fmt.Fprintln(w, path, info.Size(), info.ModTime().UnixNano())
			})
			if err != nil {
				return fmt.Errorf("read a package of %s: %w", cmp.Or(e.Manifest, e.Project), err)
			}
		}
	}
	return nil
}

// artifactsOf returns the text of the Artifacts.toml of the package in dir, or "" if it has none.
func (s *Source) artifactsOf(dir string) string {
	return s.o.ReadScript(filepath.Join(dir, "Artifacts.toml"))
}

// walkPackage calls visit for each file of the package in dir, with its path and its slash-separated name in
// the package. It skips version control, secrets, the results of runs, and broken links.
func walkPackage(dir string, visit func(path, name string, info fs.FileInfo)) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		skip := project.IsWithheld(filepath.Dir(path), d)
		if skip && d.IsDir() {
			return fs.SkipDir
		}
		if skip || d.IsDir() {
			return nil
		}
		if info, err := os.Stat(path); err == nil {
			visit(path, filepath.ToSlash(path[len(dir)+1:]), info)
		}
		return nil
	})
}

// Environments returns the environments that workers get.
func (s *Source) Environments() []*Environment { return s.environments }
