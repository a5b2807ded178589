package native

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Reasons why a host cannot run a program.
var (
	ErrProcessor = errors.New("unsuitable processor")
	ErrGlibc     = errors.New("unsuitable C library")
	ErrLibrary   = errors.New("missing library")
)

// A Host describes the machine on which programs are to run.
type Host struct {
	*Loader
	Machine  string          // the processor, as in GOARCH
	Features func() []string // returns the processor's features; see [Features]
	// WorkDir is the directory with the job's files. Empty means that the files are not on this host.
	WorkDir string
	// PackageDir is the directory with the libraries of the job's conda packages, or empty.
	PackageDir string
}

// ThisHost returns the description of this machine.
func ThisHost(l *Loader) *Host {
	return &Host{Loader: l, Machine: runtime.GOARCH, Features: Features}
}

// A Verdict is the result of checking whether a host can run some programs.
type Verdict struct {
	// Lacks lists the libraries that the launcher must send, sorted by name.
	Lacks []string
	// Shadows lists the host's files that the loader would prefer to libraries in Lacks, because they are in a
	// directory of an RPATH.
	Shadows []string
	// UsesPackages is set if a program needs a library in [Host.PackageDir] that the launcher cannot send.
	UsesPackages bool
	// Dirs lists the directories of the programs, without symbolic links.
	Dirs []string
}

// Check compares the needs of programs with the host. It skips the programs that are not in the job's files,
// and the optional programs that the host cannot run. The error matches [ErrProcessor], [ErrGlibc] or
// [ErrLibrary].
func (h *Host) Check(needs *wire.Needs) (Verdict, error) {
	var all Verdict
	for i := range needs.Programs {
		program := &needs.Programs[i]
		origin := ""
		if h.WorkDir != "" {
			path, err := filepath.EvalSymlinks(filepath.Join(h.WorkDir, filepath.FromSlash(program.Name)))
			if err != nil || !h.isVisible(path) {
				continue
			}
			origin = filepath.Dir(path)
		}

		c := h.newCheck(needs, program)
		err := c.run(origin)
		if err != nil && program.Optional {
			continue
		}
		if err != nil {
			return Verdict{}, err
		}

		all.Lacks = append(all.Lacks, c.Lacks...)
		all.Shadows = append(all.Shadows, c.Shadows...)
		all.Dirs = append(all.Dirs, origin)
		all.UsesPackages = all.UsesPackages || c.UsesPackages
	}

	for _, list := range []*[]string{&all.Lacks, &all.Shadows, &all.Dirs} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	return all, nil
}

// A check is the state of checking one program.
type check struct {
	*Host
	Verdict
	needs   *wire.Needs
	program *wire.Binary
	seen    map[string]bool // the libraries that are sent or are among the job's files
	visited map[*File]bool  // the host's libraries whose imports are checked
	queue   []importer      // the binaries whose imports are not checked yet
}

func (h *Host) newCheck(needs *wire.Needs, program *wire.Binary) *check {
	return &check{Host: h, needs: needs, program: program, seen: make(map[string]bool), visited: make(map[*File]bool)}
}

// Hints for a host that cannot run a program.
const (
	buildHint = "build the program at the site, as in zorilla run --with c-compiler 'make -B && ./PROGRAM'"
	glibcHint = "link the program with -static, or " + buildHint
	// ProcessorHint is the hint for a processor that lacks features.
	ProcessorHint = "compile for older processors (without -march=native), or " + buildHint
)

func (c *check) run(origin string) error {
	p := c.program
	if p.Machine != c.Machine && (p.Machine != "386" || c.Machine != "amd64") {
		return hint.Errorf(fmt.Errorf("%w: %s is built for %s, but this host has %s", ErrProcessor, p.Name, p.Machine, c.Machine), buildHint)
	}
	if p.Loader != "" {
		if _, err := os.Stat(p.Loader); err != nil || !c.isVisible(p.Loader) {
			return hint.Errorf(fmt.Errorf("%w: %s needs the loader %s, which this host does not have", ErrGlibc, p.Name, p.Loader), glibcHint)
		}
	}

	c.queue = []importer{{Binary: p, scope: c.scopeOf(p, origin)}}
	for ; len(c.queue) > 0; c.queue = c.queue[1:] {
		from := c.queue[0]
		if err := c.checkLevel(from.Binary); err != nil {
			return err
		}
		for _, im := range from.Imports {
			if err := c.checkImport(from, im); err != nil {
				return err
			}
		}
	}
	return nil
}

// describe names the program, or one of its libraries, in a message.
func (c *check) describe(b *wire.Binary) string {
	if b == c.program {
		return b.Name
	}
	return fmt.Sprintf("the library %s of %s", b.Name, c.program.Name)
}

func (c *check) checkLevel(b *wire.Binary) error {
	if b.Level < 2 {
		return nil
	}
	missing := MissingFeatures(featuresOfLevel(b.Level), c.Features())
	if len(missing) == 0 {
		return nil
	}
	err := fmt.Errorf("%w: %s needs x86-64-v%d, but this host lacks %s", ErrProcessor, c.describe(b), b.Level, strings.Join(missing, ", "))
	return hint.Errorf(err, ProcessorHint)
}

// checkImport decides where an imported library comes from: the host, the job's files or the launcher.
func (c *check) checkImport(from importer, im wire.Import) error {
	if c.seen[im.Name] || strings.Contains(c.program.Loader, "musl") { // musl has other rules for the search
		return nil
	}

	found := c.find(from.scope, im.Name)
	suitable := found != nil && !slices.ContainsFunc(im.Versions, func(v string) bool { return !slices.Contains(found.Defines, v) })
	i := slices.IndexFunc(c.needs.Libraries, func(b wire.Binary) bool { return b.Name == im.Name })

	switch {
	case from.ofHost && (i < 0 || !c.needs.Libraries[i].Own):
		c.useHostLibrary(from, im.Name, found)
		return nil
	case glibcLibrary.MatchString(im.Name):
		if suitable {
			return nil
		}
		return c.oldGlibc(from, im)
	case i < 0:
		return c.checkUnsent(from, im, suitable)
	}

	library := &c.needs.Libraries[i]
	if suitable && !library.Own {
		c.useHostLibrary(from, im.Name, found)
		return nil
	}
	if !suitable || !Contains(c.WorkDir, found.Path) {
		c.Lacks = append(c.Lacks, im.Name)
		found = c.findIn(from.scope.rpath(), im.Name, from.scope.machine)
		if found != nil {
			c.Shadows = append(c.Shadows, found.Path)
		}
	}

	origin := ""
	if found != nil {
		origin = filepath.Dir(found.Path)
	}
	c.seen[im.Name] = true
	c.queue = append(c.queue, importer{Binary: library, scope: c.enter(from.scope, library, origin)})
	return nil
}

// useHostLibrary accepts a library of the host, which may be nil. That library may import one of the user's own
// libraries, as a system's LAPACK imports the user's BLAS, so its imports are checked for those.
func (c *check) useHostLibrary(from importer, name string, f *File) {
	hasOwn := slices.ContainsFunc(c.needs.Libraries, func(b wire.Binary) bool { return b.Own })
	if f == nil || c.visited[f] || !hasOwn {
		return
	}
	f.Name = name
	c.visited[f] = true
	c.queue = append(c.queue, importer{Binary: &f.Binary, scope: c.enter(from.scope, &f.Binary, filepath.Dir(f.Path)), ofHost: true})
}

// checkUnsent checks a library that the launcher cannot send. Suitable says whether the host has it.
func (c *check) checkUnsent(from importer, im wire.Import, suitable bool) error {
	if c.PackageDir != "" && c.findIn([]string{c.PackageDir}, im.Name, from.scope.machine) != nil {
		c.UsesPackages = true
		return nil
	}
	if suitable || c.needs.Lenient {
		return nil
	}
	why := "it was not found on your machine either"
	advice := "add its directory to LD_LIBRARY_PATH, or add its conda package with --with NAME"
	switch {
	case driverLibrary.MatchString(im.Name):
		why = "GPU drivers are never sent"
		advice = "add --gpus 1 to get a host with a GPU"
	case clusterLibrary.MatchString(im.Name):
		why = "MPI and network libraries are never sent"
		advice = "add --set 'setup=module load NAME' for the site's MPI, or --with openmpi or --with mpich"
	case strings.Contains(im.Name, "/"):
		why = "a library that is imported by its path cannot be sent"
		advice = "link the program with -L DIR -l NAME instead of the library's path"
	}
	return hint.Errorf(fmt.Errorf("%w: %s needs %s, which this host lacks; %s", ErrLibrary, c.describe(from.Binary), im.Name, why), "%s", advice)
}

// oldGlibc returns the error for an import that the host's glibc does not satisfy.
func (c *check) oldGlibc(from importer, im wire.Import) error {
	has := "no glibc"
	if libc := c.find(from.scope, "libc.so.6"); libc != nil {
		release := GlibcRelease(os.DirFS(filepath.Dir(libc.Path)), filepath.Base(libc.Path))
		has = fmt.Sprintf("glibc 2.%d", cmp.Or(release, newestGlibc(libc.Defines)))
	}
	needs := im.Name
	if minor := Glibc(from.Binary); minor > 0 {
		needs = fmt.Sprintf("glibc 2.%d", minor)
	}
	return hint.Errorf(fmt.Errorf("%w: %s needs %s, but this host has %s", ErrGlibc, c.describe(from.Binary), needs, has), glibcHint)
}
