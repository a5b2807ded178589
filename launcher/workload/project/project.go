package project

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/staging"
)

// Options describe a command and the directory that it runs in.
type Options struct {
	// WorkDir is where the command was typed, and the base of relative paths. Empty means the
	// current directory.
	WorkDir string
	// Dir is the directory that is sent. Empty means WorkDir.
	Dir string
	// Script indicates that the command is a script or an interpreter, which may need any file in its
	// directory. [Project.Program] implies it for a program that is a local file.
	Script bool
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
	// Remote is set if some worker may run on another machine, which may have files that this one lacks.
	Remote bool
	// Written lists the paths that the command certainly writes, as patterns in the form of its arguments.
	Written []string
}

// A Project is the set of files that are sent with a command.
type Project struct {
	Root string // absolute path of the directory that is copied to each worker's directory
	Dir  string // where workers start, relative to Root and with slashes; empty means Root
	App  string // the program's path in a worker's directory; empty if the sites provide it

	start        string // local directory that the command runs in
	workDir      string // the user's current directory
	command      []string
	script       bool
	ownDirs      []string
	namedOnly    bool            // send only named files, because Root holds more than one project
	note         string          // explanation for the user if Root is not the expected directory
	named        map[string]bool // paths below Root that the command names
	forced       map[string]bool // named paths, and other paths that are sent even if ignored
	requiredDirs map[string]bool // directories that must exist on a worker, such as the parents of forced paths
	inputs       map[string]bool // paths below Root that --input sends
	places       []place         // files and directories outside Root
	placeOf      map[string]int  // for each local path outside Root, a bit set of its placeKind values
	sitePaths    []string        // paths that may exist only at a site
	withheld     []string        // local files that are not sent, because only an untrusted project names them

	// The keys of perTask, common and via are paths in a worker's directory, so they also cover files from
	// outside Root.
	perTask map[string]string // local paths of the files that only some tasks of a sweep get
	common  map[string]bool   // files and directories that every task needs
	via     map[string]bool   // links that a path in the command passes through

	followed amount // total size of the link targets that are sent only because of a link

	all  bool   // send files that git ignores too, with no size limit; see [Whole]
	thin string // directory of which only selected paths are sent; see [Project.Thin]

	noPackages bool     // see [Options]
	untrusted  Boundary // see [Options]
	remote     bool     // see [Options]
	written    []string // see [Options]

	targets []string // see [Options.BindTargets]
	bound   []string // paths in a worker's directory that binds show; see [Project.Bind]

	hasImage    bool
	image       Image
	leftToImage []string // see [Project.LeftToImage]

	listings  map[string][]string  // cache of [Project.listing]
	gitOutput map[[2]string]string // cache of [Project.git]
	contents                       // set by Scan
}

// New determines the project directory of a command.
func New(o Options) (*Project, error) {
	p, err := find(o)
	if err != nil {
		return nil, err
	}
	if o.Image != nil {
		p.hasImage, p.image = true, *o.Image
	}
	p.remote, p.written = o.Remote, o.Written
	p.targets = o.BindTargets
	return p, nil
}

func find(o Options) (*Project, error) {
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
	o.Script = o.Script || o.Dir != "" // an explicitly named directory is always sent
	p := newProject(workDir, start, o.Script)
	p.ownDirs, p.command = o.Own, o.Command
	p.noPackages, p.untrusted = o.NoPackages, o.Untrusted
	p.namedOnly = isShared(start)
	if p.namedOnly {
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
	enclosing := newProject(workDir, start, true)
	enclosing.ownDirs, enclosing.command = o.Own, o.Command
	enclosing.noPackages, enclosing.untrusted = o.NoPackages, o.Untrusted
	enclosing.Root, enclosing.Dir = root, slashed(root, start)
	if err := enclosing.scanOnce(); err != nil {
		p.note = fmt.Sprintf("its repository or project %s is too large to send: %s", Shown(start, root), enclosing.tally.amount)
		return p, nil
	}
	enclosing.script = o.Script
	return enclosing, nil
}

func newProject(workDir, dir string, script bool) *Project {
	return &Project{
		Root:         dir,
		workDir:      Real(workDir),
		start:        dir,
		script:       script,
		named:        make(map[string]bool),
		forced:       make(map[string]bool),
		requiredDirs: make(map[string]bool),
		inputs:       make(map[string]bool),
		placeOf:      make(map[string]int),
		perTask:      make(map[string]string),
		common:       make(map[string]bool),
		via:          make(map[string]bool),
		listings:     make(map[string][]string),
		gitOutput:    make(map[[2]string]string),
	}
}

// sendsRoot reports whether the project directory is sent.
func (p *Project) sendsRoot() bool { return p.script && !p.namedOnly || len(p.named) > 0 }

// SendsAll reports whether the whole directory Root is sent, except for the files that are ignored.
func (p *Project) SendsAll() bool { return p.sendsRoot() && !p.namedOnly }

// Require makes the project send files below Root even if they are ignored.
func (p *Project) Require(files []string) {
	for _, file := range files {
		file = Real(file)
		if in(p.Root, file) {
			p.force(slashed(p.Root, file))
		}
	}
}

// Program sets the program of the command: a local file, or empty for a program that the sites
// have. A local program may read any file of the directory, so the directory is sent with it.
// Call Program after the last call of [Project.AddArg] for the arguments.
func (p *Project) Program(file string) error {
	if file == "" {
		if !p.script && !p.sendsRoot() {
			p.Root, p.Dir, p.note = p.start, "", ""
		}
		return nil
	}
	p.script = true
	abs, err := located(format.PathIn(p.workDir, file))
	if err != nil {
		return err
	}
	p.App = p.send(abs)
	return nil
}

// Input returns the path in a worker's directory for an additional input src. A non-empty dst is relative
// to the directory that workers start in. Without dst, a file inside Root keeps its relative path, and any
// other file is placed in the start directory under its base name.
func (p *Project) Input(src, dst string) string {
	if strings.HasPrefix(dst, "/") || filepath.IsAbs(dst) {
		return dst // an absolute destination is rejected later
	}
	if dst != "" {
		at := path.Join(p.Dir, dst)
		if strings.HasSuffix(dst, "/") {
			at += "/"
		}
		return at
	}
	abs, err := located(format.PathIn(p.workDir, src))
	if err != nil {
		return dst
	}
	if in(p.Root, abs) {
		at := slashed(p.Root, abs)
		p.inputs[at] = at != ""
		return path.Join(".", at)
	}
	return path.Join(p.Dir, filepath.Base(abs))
}

// located returns the absolute path of a file, without links in its directory.
func located(file string) (string, error) {
	abs, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	return filepath.Join(Real(filepath.Dir(abs)), filepath.Base(abs)), nil
}

// Inputs returns the files that are sent with the command.
func (p *Project) Inputs() []staging.Input {
	var list []staging.Input
	if p.sendsRoot() {
		list = append(list, staging.Input{Src: p.Root, Dst: ".", Part: p.part})
	}
	return append(list, p.placeInputs()...)
}
