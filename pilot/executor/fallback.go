package executor

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A fallback is the state of checking the needs of one layer on this host; see [wire.Needs].
type fallback struct {
	installer
	view      *enclosure // the files that the worker will see
	installed *installation
	wanted    *wire.Layer
	earlier   []layer  // the layers that are activated before this one
	env       []string // the workers' environment with the earlier layers
}

// installFallback installs the items of a fallback layer that this host lacks. If the host lacks nothing, it
// makes no request. An error other than a lost connection excludes the pilot from the job.
func (inst installer) installFallback(ctx context.Context, i *installation, wanted *wire.Layer, earlier []layer) (layer, error) {
	login, err := inst.x.Environment.get(ctx)
	if err != nil {
		return layer{}, err
	}

	login = withoutShadowingLibraries(inst.x.Environment, login, inst.workDir.Path(), earlier)
	view := *inst.in // the installers must not get the mounts that are added for the checks
	f := &fallback{installer: inst, view: &view, installed: i, wanted: wanted, earlier: earlier, env: mergeEnv(login, inst.start.Program.Env)}
	view.expose(inst.workDir.Path(), readOnly)
	for _, l := range earlier {
		f.env = install.Environ(f.env, l.env)
		view.expose(l.dir, readOnly) // the pilot inspects only the files that the worker can see
	}

	supply := f.supplyLibraries
	switch {
	case wanted.Needs.Java > 0:
		supply = f.supplyJava
	case len(wanted.Needs.Apptainer) > 0:
		supply = f.supplyApptainer
	case len(wanted.Needs.Installed) > 0:
		supply = f.supplyInstalled
	}

	supplied, err := supply(ctx)
	if err != nil && ctx.Err() == nil {
		err = unfit(err)
	}
	supplied.fallback = true
	return supplied, err
}

// request installs the listed items of the layer.
func (f *fallback) request(ctx context.Context, lacks []string) (*install.Place, error) {
	report := inventory.Report{Job: f.start.Key.Job, Layer: f.wanted.Name, Platform: install.Platform()}
	place, err := f.install(ctx, &report, lacks)
	if err != nil {
		return nil, err
	}
	f.installed.places = append(f.installed.places, place)
	return place, nil
}

// packagesVariable returns the value that the layers alone give to a variable.
func packagesVariable(layers []layer, name string) string {
	var env []string
	for _, l := range layers {
		env = install.Environ(env, l.env)
	}
	return valueOf(env, name)
}

// supplyJava returns the layer that gives the workers a suitable Java: the host's own if it has one, and
// otherwise one from the launcher.
func (f *fallback) supplyJava(ctx context.Context) (layer, error) {
	p := f.start.Program
	needs := f.wanted.Needs
	release := int(max(needs.Java, p.Java))
	isJar := p.Runtime == runtimes.JVM.String()

	preferred := valueOf(f.env, "PATH")
	if isJar {
		preferred = packagesVariable(f.earlier, "PATH")
	}

	java, err := f.view.runtimeFinder().Java(ctx, release, f.view.trustedJavaPath(preferred))
	if errors.Is(err, runtimes.ErrNoJava) {
		return f.requestJava(ctx, release, err)
	}
	if err != nil || isJar { // buildCommand asks the finder for a jar's Java
		return layer{}, err
	}

	onPath, _ := runtimes.FindProgram("java", preferred)
	if real, _ := filepath.EvalSymlinks(onPath); real == java.Path {
		return layer{}, nil
	}
	return layer{env: []string{"JAVA_HOME=" + java.Home(), "PATH=" + filepath.Dir(java.Path) + string(filepath.ListSeparator) + "{PATH}"}}, nil
}

// requestJava installs a Java runtime from the launcher. NotFound is the finder's error.
func (f *fallback) requestJava(ctx context.Context, release int, notFound error) (layer, error) {
	place, err := f.request(ctx, []string{runtimes.JavaLack(release)})
	if err == nil {
		return layer{env: place.Env(), dir: place.Dir()}, nil
	}
	if isLostConnection(err) {
		return layer{}, fmt.Errorf("request a Java runtime: %w", err)
	}

	problem := hint.Of(notFound).Text()
	return f.without(ctx, hint.Errorf(fmt.Errorf("%s, and none could be sent: %w", problem, err), runtimes.JavaHint))
}

// without returns the result for an item that cannot be supplied because of err. A command that may not need the
// item runs without it, unless the launcher could not be asked.
func (f *fallback) without(ctx context.Context, err error) (layer, error) {
	if f.wanted.Needs.Lenient && ctx.Err() == nil && !isLostConnection(err) {
		return layer{ifFailed: []string{err.Error()}}, nil
	}
	return layer{}, err
}

// Names of the links, beside each compiled program, to the libraries from the launcher and to those of conda
// packages. LD_LIBRARY_PATH refers to the links through $ORIGIN, which the loader replaces with the directory
// of the program that it starts. The host's own programs therefore never load these libraries. The value is
// also valid on other hosts, to which mpirun may copy it.
const (
	librariesLink = install.LibrariesBeside
	packagesLink  = ".zorilla-package-libraries"
)

// supplyLibraries checks that this host can run the job's compiled programs, and returns the layer with the
// shared libraries that the host lacks.
func (f *fallback) supplyLibraries(ctx context.Context) (layer, error) {
	p := f.start.Program
	root, err := filepath.EvalSymlinks(f.workDir.Path())
	if err != nil {
		return layer{}, err
	}

	libraryPath := valueOf(f.env, "LD_LIBRARY_PATH")
	host := f.host(root)
	host.WorkDir = root

	verdict, err := host.Check(f.wanted.Needs)
	if err != nil {
		return layer{}, err
	}

	search := librarySearch{root: root, programDirs: verdict.Dirs}
	if len(verdict.Lacks) > 0 {
		place, err := f.request(ctx, verdict.Lacks)
		if err != nil {
			return layer{}, fmt.Errorf("send the libraries that this host lacks: %w", err)
		}
		dir := filepath.Join(place.Tree(), install.LibraryDir)
		if err := checkShadows(verdict.Shadows, dir); err != nil {
			return layer{}, err
		}
		search.add(librariesLink, dir)
		search.installed = place.Dir()
	} else if p.Once != nil { // mpirun may give this host's LD_LIBRARY_PATH to a host that lacks libraries
		search.entries = append(search.entries, "$ORIGIN/"+librariesLink)
	}

	if verdict.UsesPackages {
		search.add(packagesLink, host.PackageDir)
	}

	if len(search.entries) == 0 {
		return layer{}, nil
	}
	if libraryPath != "" { // an empty entry would mean the current directory
		search.entries = append(search.entries, "{LD_LIBRARY_PATH}")
	}
	return layer{env: []string{"LD_LIBRARY_PATH=" + strings.Join(search.entries, ":")}, links: search.links, dir: search.installed}, nil
}

// host describes this host as a worker in the directory root sees it.
func (f *fallback) host(root string) *native.Host {
	start := filepath.Join(root, filepath.FromSlash(f.start.Program.Dir))
	host := native.ThisHost(native.NewLoader(start, valueOf(f.env, "LD_LIBRARY_PATH")))
	host.Visible = f.view.mayInspect
	host.Features = f.x.features
	if prefix := packagesVariable(f.earlier, "CONDA_PREFIX"); prefix != "" {
		host.PackageDir = filepath.Join(prefix, "lib")
	}
	return host
}

// A librarySearch collects the entries of LD_LIBRARY_PATH, and the links that they refer to.
type librarySearch struct {
	root        string   // the worker's directory
	programDirs []string // the directories of the programs
	installed   string   // the directory with the libraries from the launcher, if any
	entries     []string
	links       []wire.Link
}

// add makes the programs search the directory target, through links with the given name.
func (s *librarySearch) add(name, target string) {
	entry := "$ORIGIN/" + name
	for _, dir := range s.programDirs {
		at, ok := disk.RelInside(s.root, dir)
		if !ok { // the program is in a read-only input, where no link can be created
			entry = target
			continue
		}
		s.links = append(s.links, wire.Link{Path: path.Join(filepath.ToSlash(at), name), Target: target})
	}
	s.entries = append(s.entries, entry)
}

// errShadowed reports that the loader would prefer a host's library to the one from the launcher.
var errShadowed = errors.New("a program's RPATH selects another library than on your machine")

// checkShadows returns an error if one of the host's files differs from the library of the same name in dir.
func checkShadows(files []string, dir string) error {
	for _, file := range files {
		if !bytes.Equal(fileDigest(file), fileDigest(filepath.Join(dir, filepath.Base(file)))) {
			return hint.Errorf(fmt.Errorf("%w: %s on this host", errShadowed, file), "link the program with -Wl,--enable-new-dtags, so that your library is used")
		}
	}
	return nil
}

// maxLibrary is more than the size of any shared library, in bytes. A sparse file could take days to read.
const maxLibrary = 8 << 30

// fileDigest returns the SHA-256 of a library, or nil if the file cannot be read.
func fileDigest(path string) []byte {
	f, err := disk.OpenRegular(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	h := sha256.New()
	if n, err := io.Copy(h, io.LimitReader(f, maxLibrary)); err != nil || n == maxLibrary {
		return nil
	}
	return h.Sum(nil)
}

// explainFailure changes the result of a worker that may have failed because of its host.
func explainFailure(_ context.Context, w workerSettings, l *launch) (func(), error) {
	l.onExit(func(o *outcome) {
		if err := l.checkInstructions(w, o.Exit); err != nil {
			o.Exit = wire.Exit{Reason: wire.ExitStartFailed, Why: wire.ReasonOf(err)}
			o.Unfit = wire.UnfitPilot
		}
	})
	return nil, nil
}

// checkInstructions returns an error if a compiled program died of an illegal instruction, and this host's
// processor lacks features that the launcher's has. A program that was compiled with -march=native does not
// record which features it uses, so this cannot be checked before the start.
func (l *launch) checkInstructions(w workerSettings, exit wire.Exit) error {
	const sigill = 4
	illegal := exit.Signal == sigill || exit.Code == 128+sigill // a shell or mpirun reports the signal in its status
	if exit.Reason != wire.ExitProgram || !illegal {
		return nil
	}

	i := slices.IndexFunc(w.program.Packages, func(l wire.Layer) bool { return l.Needs != nil && len(l.Needs.Features) > 0 })
	if i < 0 {
		return nil
	}
	missing := native.MissingFeatures(w.program.Packages[i].Needs.Features, l.x.features())
	if len(missing) == 0 {
		return nil
	}

	err := fmt.Errorf("%w: the program died of an illegal instruction, and this host lacks features that your machine has: %s",
		native.ErrProcessor, strings.Join(missing, ", "))
	return unfit(hint.Errorf(err, native.ProcessorHint))
}
