package project

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/staging"
)

// Options describe a command and the directory that it runs in.
type Options struct {
	// WorkDir is where the command was typed, and the base of relative paths. Empty means the
	// current directory.
	WorkDir string
	// Dir is the directory that is sent. Empty means WorkDir.
	Dir string
	// ReadsDir indicates that the command may need any file in its directory. [Project.Program] implies it for a
	// program that is a local file.
	ReadsDir bool
	// Command is the command as it was typed. It is searched for the names of files and
	// variables that are not sent.
	Command []string
	// Own lists zorilla's own directories, such as the state directory. They are not sent, even if they
	// are inside the project or will be created there.
	Own []string
	// NoPackages is set if the workers install no packages. Directories such as node_modules are then sent.
	NoPackages bool
	// Image is nil unless the workers run in an image.
	Image *Image
	// BindTargets lists the paths at which binds appear. A path is absolute, or begins with "~". Arguments at or below
	// them are neither sent nor rewritten.
	BindTargets []string
	// Untrusted limits the files that the project's links and its job script can send.
	Untrusted Boundary
	// Secrets is set by a caller that checks paths itself, and so must know the typed ones. It may be zero.
	Secrets Secrets
	// Remote is set if some worker may run on another machine, which may have files that this one lacks.
	Remote bool
	// SameLogin is set if all workers have the user's own files, so that an unchanged absolute path leads to them.
	SameLogin bool
	// NamesHosts is set if a part of an argument is likely to mean another machine's file, as for scp.
	NamesHosts bool
	// Written lists the paths that the command certainly writes, as patterns in the form of its arguments.
	Written []string
	// Sites lists the names of the sites. An argument that starts with such a name and a colon is a path at that site.
	Sites []string
	// Inputs lists the absolute paths of the files and directories that the user sends with --input.
	Inputs []string

	// PlacedList lists the results that earlier runs have put in the project.
	PlacedList PlacedList
	// InPlace is set if the results of this run are put in the project too.
	InPlace bool
	// Out is the run's own output directory, if that is known. The path is absolute and has no links.
	Out string

	// Waiting receives a message if git is slow to answer. It may be nil.
	Waiting func(string)

	// Read is set by [Project.Reads]. It is an option so that it is encoded, and so that a saved project may lack it.
	Read programReads
}

// A Location gives the directories of a command, on this machine and on a worker. The parts of a [Project] share one.
type Location struct {
	Root string // absolute path of the directory that is copied to each worker's directory
	Dir  string // where workers start, relative to Root and with slashes; empty means Root
	App  string // the program's path in a worker's directory; empty if the sites provide it

	start   string // local directory that the command runs in
	workDir string // the user's current directory
}

// locate returns the location of a command that runs in start, which is inside root.
func locate(workDir, root, start string) *Location {
	return &Location{Root: root, Dir: slashed(root, start), start: start, workDir: Real(workDir)}
}

// localPath returns the path on this machine of the slash-separated path at below Root.
func (l *Location) localPath(at string) string { return filepath.Join(l.Root, filepath.FromSlash(at)) }

// shown returns a path below Root as the user would type it.
func (l *Location) shown(at string) string {
	return Shown(l.workDir, l.localPath(at))
}

// A Project is the set of files that are sent with a command. It chooses the root directory, and connects the parts
// that the package comment lists.
type Project struct {
	*Location
	Args     *Args
	Files    *Selection
	Contents *Contents // the result of the latest scan; it lists no file before the first

	options Options
	note    string // explanation for the user if Root is not the expected directory
	local   *inspector
	scanner *scanner
}

// New determines the project directory of a command.
func New(o Options) (*Project, error) {
	workDir, err := filepath.Abs(o.WorkDir)
	if err != nil {
		return nil, fmt.Errorf("find the working directory: %w", err)
	}
	start, err := filepath.EvalSymlinks(filepath.Clean(cmp.Or(format.PathIn(workDir, o.Dir), workDir)))
	if err != nil {
		return nil, fmt.Errorf("find the working directory: %w", err)
	}
	if info, err := os.Stat(start); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", o.Dir)
	}

	o.ReadsDir = o.ReadsDir || o.Dir != "" // an explicitly named directory is always sent
	p := newProject(o, locate(workDir, start, start))
	if isShared(start) {
		p.Files.namedOnly = true
		return p, nil
	}

	root := rootOf(start)
	if root == start {
		return p, nil
	}
	if isShared(root) {
		p.note = fmt.Sprintf("its repository or project %s is not sent, because that directory also holds other projects", Shown(start, root))
		return p, nil
	}

	// Measure the enclosing directory as if the command needed all of it.
	enclosing := newProject(o, locate(workDir, root, start))
	enclosing.Files.readsDir = true
	enclosing.Contents, err = enclosing.scanner.scanOnce()
	if errors.Is(err, tool.ErrTimeout) {
		return nil, err
	}
	if err != nil {
		p.note = fmt.Sprintf("its repository or project %s is too large to send: %s", Shown(start, root), enclosing.Contents.tally.amount)
		return p, nil
	}
	enclosing.Files.readsDir = o.ReadsDir
	return enclosing, nil
}

// newProject returns a project at a given location, in which no file has been named yet.
func newProject(o Options, loc *Location) *Project {
	local := newInspector(loc, o)
	o.Secrets = local.secrets // so that the typed paths are encoded
	if o.Read.Secrets == nil {
		o.Read.Secrets = make(map[string]string)
	}
	if o.Read.Parts == nil {
		o.Read.Parts = make(map[string]bool)
	}
	files := newSelection(loc, local, o.ReadsDir)
	files.sources = o.Inputs
	return &Project{
		Location: loc,
		Args:     newArgs(loc, files, local, o),
		Files:    files,
		Contents: newContents(loc, files, o.Command),
		options:  o,
		local:    local,
		scanner:  newScanner(loc, files, local, o),
	}
}

// Program sets the program of the command: a local file, or empty for a program that the sites
// have. A local program may read any file of the directory, so the directory is sent with it.
// Call Program after the last call of [Args.Add] for the arguments.
func (p *Project) Program(file string) error {
	if file == "" {
		if !p.Files.readsDir && !p.Files.needsRoot() {
			p.Root = p.start
			p.Dir = ""
			p.note = ""
		}
		if p.options.InPlace && !p.Files.needsRoot() { // the program may append to its earlier results
			p.Files.withPlaced = len(p.scanner.placedFiles().files) > 0
		}
		return nil
	}

	p.Files.readsDir = true
	abs, err := located(format.PathIn(p.workDir, file))
	if err != nil {
		return err
	}
	p.App = p.Files.sendTyped(abs)
	return nil
}

// SystemScript sends a script that the user has typed as the program, if it is in a system directory such as /opt. As
// the argument of its interpreter, it would otherwise refer to the host's own file. SystemScript returns that argument.
// Ok is false for any other script.
func (p *Project) SystemScript(file string) (arg string, ok bool) {
	abs, err := located(format.PathIn(p.workDir, file))
	if err != nil || in(p.Root, abs) || !isShared(abs) {
		return "", false
	}
	return p.Args.mark(p.Files.sendTyped(abs)), true
}

// IsShared reports whether Root also holds other projects, as a home directory does.
func (p *Project) IsShared() bool { return isShared(p.Root) }

// Omit makes later scans ignore the results of a sweep. The history may be nil.
func (p *Project) Omit(results *SweepHistory) { p.scanner.results = results }

// Scan determines which files are sent, and sets Contents. Call it after all arguments have been registered.
func (p *Project) Scan() (err error) {
	p.Contents, err = p.scanner.scan()
	return err
}

// Inputs returns the files that are sent with the command.
func (p *Project) Inputs() []staging.Input {
	var list []staging.Input
	if p.Files.sendsRoot() {
		part := func(at string) staging.Part { return p.Contents.part(at) } // follows later scans
		list = append(list, staging.Input{Src: p.Root, Dst: ".", Part: part})
	}
	return append(list, p.Files.placeInputs(p.Contents.secretsIn)...)
}

// LeavesOut reports whether dir is zorilla-runs or zorilla-last, and the command names no file in it. It may be
// called on a nil Project.
func (p *Project) LeavesOut(dir string) bool {
	if !IsRuns(dir) {
		return false
	}
	if p == nil || !in(p.Root, dir) {
		return true
	}
	return !p.Files.requires(slashed(p.Root, dir))
}
