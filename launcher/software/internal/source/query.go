package source

import (
	"cmp"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/imageref"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Values of [Options.Choice] that are not file names.
const (
	None  = "none"  // send only the packages of --with; each site uses its own for the rest
	Conda = "conda" // send the active conda environment, even if the command does not seem to use it
)

// Options describe a command whose software is searched. They can be encoded with gob, which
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

	Choice string         // the value of --packages: a file, [None] or [Conda]; empty means detect
	With   []string       // the values of --with: conda packages to add, such as "r-base=4.4"
	Image  imageref.Image // the image in which the workers run; a reference must be pinned
	Build  bool           // run install scripts, and build packages that have no wheel
	Prefix string         // the virtual or conda environment in which a batch job was submitted, if any
	// Untrusted is set if the workers run in a sandbox. The tools then run in a sandbox too. The project's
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
	// Waiting receives a message if a tool is slow to answer. It may be nil.
	Waiting func(string)
	// Updating allows Find to update the project's lock file and environment, if the command itself would do that.
	// It is called with a description of each such update. Nil means that nothing is changed.
	Updating func(string)
}

// A Query is one search for the software of a command. All ecosystems share it.
type Query struct {
	Options
	// Tools starts all external programs.
	Tools tool.Runner
	// Project is the source of the project's own environment, once that has been chosen. It may be nil.
	Project Source
	// Required lists the files of the project that the packages need in each worker's directory, even if git
	// ignores them. Sources append to it.
	Required []string
	// Used returns the packages, programs and variables that the program's code names. A [Difference] in one of them
	// refuses the run. The function may be slow, and is safe for concurrent use.
	Used func() []Use

	checked []string // the directories that have passed [Query.CheckEnvironment]
}

// A Site describes a site of the job.
type Site struct {
	Name    string
	Local   bool     // the site is this machine
	Sandbox bool     // the site requires a sandbox
	With    []string // conda packages that workers at the site get in addition to [Options.With]

	KeepsData bool // the site's files and results must not go to another site
}

// HasLocalSite reports whether the job may run on this machine.
func (q *Query) HasLocalSite() bool {
	return slices.ContainsFunc(q.Sites, func(s Site) bool { return s.Local })
}

// NewQuery returns the query for some options, with their defaults filled in.
func NewQuery(o Options) *Query {
	if o.Getenv == nil {
		o.Getenv = os.Getenv
	}
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	if o.Remark == nil {
		o.Remark = func(string) {}
	}

	o.Dir, _ = filepath.Abs(o.Dir) // without a current directory, no file is found
	o.Root = cmp.Or(o.Root, o.Dir)
	if o.Calls == nil && len(o.Command) > 0 {
		o.Calls = command.Literal(o.Dir, o.Command, true).Calls()
	}

	return &Query{Options: o, Tools: o.Untrusted.Tools(o.GrantedVariables), Used: func() []Use { return nil }}
}

// HasCondaProject reports whether the project's own environment may contain R or Julia.
func (q *Query) HasCondaProject() bool {
	return q.Project != nil && q.Project.Programs() == AnyProgram
}

// Chosen returns the file of --packages if isOwn reports true for its name, and "" otherwise.
func (q *Query) Chosen(isOwn func(name string) bool) string {
	if !isOwn(filepath.Base(q.Choice)) {
		return ""
	}
	return localfs.Absolute(q.Dir, q.Choice)
}

// Nearest searches the command's directory, and its parents within the project, for a file with one of the
// names. It returns the path of the first match, or "".
func (q *Query) Nearest(names ...string) string { return q.NearestTo(q.Dir, names...) }

// NearestTo is like [Query.Nearest], but starts in the directory start.
func (q *Query) NearestTo(start string, names ...string) string {
	for dir := range q.UpFrom(start) {
		for _, name := range names {
			if path := filepath.Join(dir, name); localfs.IsFile(path) {
				return path
			}
		}
	}
	return ""
}

// UpFrom yields dir, followed by its parents within the project.
func (q *Query) UpFrom(dir string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for yield(dir) && strings.HasPrefix(dir, q.Root+string(filepath.Separator)) {
			dir = filepath.Dir(dir)
		}
	}
}

// InProject returns the slash-separated path of a file relative to the project's root, and reports whether
// the file is inside the project.
func (q *Query) InProject(path string) (string, bool) {
	rel, ok := disk.RelInside(q.Root, path)
	return filepath.ToSlash(rel), ok
}

// Copied returns the directory that workers have a copy of, or "" if they have none.
func (q *Query) Copied() string {
	if q.RootNotSent {
		return ""
	}
	return q.Root
}

// InCopy returns the slash-separated path of a local file in a worker's copy of the project, and reports whether
// the file is in the project.
func (q *Query) InCopy(file string) (rel string, ok bool) { return pydist.Below(q.Copied(), file) }

// HasOtherMachines reports whether the job may run on another machine.
func (q *Query) HasOtherMachines() bool {
	return len(q.Sites) == 0 || slices.ContainsFunc(q.Sites, func(s Site) bool { return !s.Local })
}

// StoreScript writes a script with the given file name to its own directory in the cache, and returns that
// directory.
func (q *Query) StoreScript(name string, script []byte) (string, error) {
	return q.StoreScripts(name, map[string]string{name: string(script)})
}

// StoreScripts is like [Query.StoreScript] for several files, whose keys are slash-separated paths. The name of the
// directory starts with name.
func (q *Query) StoreScripts(name string, files map[string]string) (string, error) {
	c, err := cache.Open(q.Cache)
	if err != nil {
		return "", err
	}

	dir := c.Tool(fmt.Sprintf("%s-%.16s", name, localfs.Sum(fmt.Append(nil, files))))
	if localfs.IsDir(dir) {
		return dir, nil
	}

	temp, err := os.MkdirTemp(c.Tool(""), cache.TempPrefix)
	if err != nil {
		return "", err
	}
	defer localfs.RemoveDir(temp)
	for name, text := range files {
		file := filepath.Join(temp, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return "", err
		}
		if err := os.WriteFile(file, []byte(text), 0o700); err != nil {
			return "", err
		}
	}

	if err := os.Rename(temp, dir); err != nil && !localfs.IsDir(dir) { // another run may have stored it first
		return "", err
	}
	return dir, nil
}

// TypedPrograms returns the programs and scripts that the command line names. If the user gave the command's
// program by its path, the list omits the program's bare name.
func (q *Query) TypedPrograms() []string {
	onLine := slices.DeleteFunc(slices.Clone(q.Calls), func(call command.Call) bool { return call.Script != "" })
	programs := slices.DeleteFunc(append([]string{q.Typed}, onLine.Programs()...), func(p string) bool { return p == "" })

	name := q.Calls[0].Words[0]
	if slices.ContainsFunc(programs, func(p string) bool { return p != name && filepath.Base(p) == name }) {
		programs = slices.DeleteFunc(programs, func(p string) bool { return p == name })
	}
	return programs
}

// ProgramPath returns the absolute path of a program of the command on this machine, or "" if it has none.
func (q *Query) ProgramPath(program string) string {
	if rest, ok := strings.CutPrefix(program, "~/"); ok {
		return filepath.Join(q.Home(), rest)
	}
	if filepath.Base(program) != program {
		return localfs.Absolute(q.Dir, program)
	}
	return q.SearchPath(program)
}

// SearchPath returns the path of the named program on the command's PATH, or "" if there is none.
func (q *Query) SearchPath(name string) string {
	return findProgram(filepath.SplitList(q.Getenv("PATH")), name)
}

// findProgram returns the absolute path of the named program in the first of dirs that has it, or "".
func findProgram(dirs []string, name string) string {
	names := []string{name}
	if runtime.GOOS == "windows" && name == "python3" { // environments and most installations have only python.exe
		names = append(names, "python")
	}

	for _, dir := range dirs {
		for _, name := range names {
			if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil && filepath.IsAbs(path) {
				return path
			}
		}
	}
	return ""
}

// Home returns the user's home directory, or "" if it is unknown.
func (q *Query) Home() string { return cmp.Or(q.Getenv("HOME"), q.Getenv("USERPROFILE")) }
