package executor

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// An enclosure is the place in which the processes of a worker run. It carries out an [isolation.Plan].
//
// [newEnclosure] fixes the host's files that a sandbox contains. Stages then add only --bind and the files that the
// pilot has created for the worker. Every process that runs code of a job or of its packages starts with
// [enclosure.startProcess]. Tasks, shells and installers get a copy of their worker's enclosure, and can add mounts
// to that copy. The zero enclosure has no driver, and cannot start a process.
type enclosure struct {
	x       *Executor
	attempt *attempt
	kind    launchKind // the kind of the processes; 0 for installers and QEMU

	plan    isolation.Plan
	driver  driver
	entry   enter.Spec      // the namespaces, filters and mounts; the drivers of images apply the mounts themselves
	network *network.Worker // nil unless the processes have joined a network
	system  workerSystem
	temp    string // the host's directory for the processes' temporary files; may be empty

	writable, active []string // see [enter.Software]
}

// A workerSystem describes the operating system in which a driver starts processes.
type workerSystem struct {
	image    *jobImage // nil if the system is the host's
	env      []string  // the image's variables
	writable bool      // programs can change the image
	platform string    // see [install.Platform]
	pilot    string    // the path of the pilot's binary, if the system already has it
}

// newEnclosure returns an enclosure with the plan's sandbox, and with the native driver. [openDriver] then adds the
// job's image.
func newEnclosure(ctx context.Context, t *attempt, plan isolation.Plan) (enclosure, error) {
	x := t.x
	program := t.start.Program
	e := enclosure{
		x:       x,
		attempt: t,
		plan:    plan,
		driver:  nativeDriver{},
		entry:   enter.Spec{Shielded: x.Shielded, Sandbox: plan.Sandbox.Level, Limits: enter.Limits(plan.Limits)},
	}
	e.useNetwork(nil)
	if !plan.IsSandboxed() {
		return e, nil
	}

	login, err := x.Environment.get(ctx)
	if err != nil {
		return enclosure{}, err
	}
	hasWholeHost := program.Script != nil && program.Script.Exclusive
	hasGPUs := program.GPUs > 0 || (hasWholeHost && len(x.GPUs) > 0)
	e.entry.System = systemMounts(plan, hasGPUs)
	e.entry.Hidden = x.secrets(login)
	e.entry.HideHome(x.home())
	if plan.Mounts.Anonymous {
		stop := x.reportIfSlow(wire.LimitPrivateFiles)
		private, err := awaitPaths(ctx, x.privateFiles)
		stop()
		if err != nil {
			return enclosure{}, err
		}
		e.entry.Hidden = append(e.entry.Hidden, private...)
	}
	if plan.Mounts.SharedMemory {
		e.entry.Unlisted = []string{sharedMemory}
	}

	e.writable = writableDirs(x, plan, program)
	env := e.forSandbox(login)
	dirs := slices.Concat(searchpath.SoftwareDirs(env), program.Software)
	for _, entry := range dirs {
		if entry.Variable == "VIRTUAL_ENV" || entry.Variable == "CONDA_PREFIX" {
			e.active = append(e.active, filepath.Clean(entry.Dir))
		}
	}

	software := e.software()
	software.Add(filepath.Join(valueOf(env, "PYTHONUSERBASE"), "lib"))
	for _, entry := range dirs {
		switch {
		case entry.Local && !x.Environment.fromTerminal: // the directory is on the user's machine, and not on this host
		case entry.Variable == "PATH":
			software.AddPathEntry(entry.Dir)
		default:
			software.Add(entry.Dir)
		}
	}
	return e, nil
}

// writableDirs returns the host's directories whose content a sandboxed job chooses: its project, and those of --bind.
func writableDirs(x *Executor, plan isolation.Plan, p *wire.Program) (dirs []string) {
	if p.Untrusted != "" {
		dirs = append(dirs, p.Untrusted)
	}
	for _, b := range plan.Mounts.Binds {
		if !b.ReadOnly && !b.InProject() {
			dirs = append(dirs, realPath(x.expandHome(b.Source)))
		}
	}
	return dirs
}

// forHostPrograms returns a new enclosure for programs of the host that process the job's image. It has the sandbox
// and the network of e, but none of the worker's files.
func (e *enclosure) forHostPrograms(ctx context.Context) (*enclosure, error) {
	host, err := newEnclosure(ctx, e.attempt, e.plan.ForHostPrograms())
	host.useNetwork(e.network)
	return &host, err
}

// forInstaller returns a copy of e for the commands of an installation. It has no writable mount, and is outside the
// job's network.
func (e *enclosure) forInstaller() *enclosure {
	installer := *e
	installer.kind = 0
	installer.entry.Mounts = slices.DeleteFunc(slices.Clone(e.entry.Mounts), func(b mountns.Bind) bool { return !b.ReadOnly })
	installer.useNetwork(nil)
	return &installer
}

// useNetwork makes the processes start in w. If w is nil, a sandbox has no network unless its plan allows the host's.
func (e *enclosure) useNetwork(w *network.Worker) {
	joined := w.Entry()
	e.network = w
	e.entry.Namespaces = joined.Namespaces
	e.entry.NetworkFilter = joined.NetworkFilter
	e.entry.Sockets = restrict.Sockets{
		Internet: w != nil || e.plan.Network.Kind == isolation.HostNetwork,
		Ports:    e.plan.Network.Ports,
	}
	if e.entry.Sandbox != "" && !e.entry.Sandbox.HasNamespaces() {
		if err := e.x.Networks.AllowUnixSockets(&e.entry); err != nil {
			e.attempt.log.Info("the sandbox allows no Unix sockets", "error", err)
		}
	}
}

// startProcess starts a process in the enclosure. Its exit must be awaited with [enclosure.wait].
func (e *enclosure) startProcess(ctx context.Context, spec process.Spec) (*process.Process, error) {
	observeStart(e, spec.Argv)
	p, err := e.driver.start(ctx, e, spec)
	if err == nil {
		e.x.watchdog.track(spec.Slot, p)
	}
	return p, err
}

// wait waits until a process has exited, and its files are on this host.
func (e *enclosure) wait(p *process.Process) process.Exit { return e.driver.wait(e, p) }

// platform returns the platform tag for which packages are installed.
func (e *enclosure) platform() string { return cmp.Or(e.system.platform, install.Platform()) }

// The access that [enclosure.expose] grants.
const (
	readWrite = false
	readOnly  = true
)

// expose makes a file or directory of the pilot visible to an isolated worker, at the same path. Every stage that
// gives a worker a path must call it. It does nothing for other workers, or for a path that is empty or does
// not exist.
func (e *enclosure) expose(path string, access bool) {
	if !e.plan.Root.IsIsolated() || !filepath.IsAbs(path) {
		return
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		e.exposeResolved(path, real, access)
	}
}

// exposeResolved is like expose for an isolated worker and a path that resolves to real. The worker does not start if
// real has meanwhile been replaced by a symbolic link.
func (e *enclosure) exposeResolved(path, real string, access bool) {
	// The path gets its own mount even inside a system directory, so that resolveVisible can tell it from other jobs'.
	if b := (mountns.Bind{Path: real, Real: real, ReadOnly: access}); !b.CoveredBy(e.entry.Mounts) || !e.entry.Shows(b) {
		e.mount(b)
	}
	if b := (mountns.Bind{Path: path, Real: real, ReadOnly: access}); !e.entry.Shows(b) {
		e.mount(b)
	}
}

// mount adds a bind to the mounts. Other enclosures may share the list, so it is copied.
func (e *enclosure) mount(b mountns.Bind) { e.entry.Mounts = append(slices.Clip(e.entry.Mounts), b) }

// bind makes a directory appear at another path, in the worker's root directory if it has one, and otherwise in a
// mount namespace that the caller must have tested. Only a directory inside the workers' directories is writable
// for an isolated worker. For such a worker, b.Real must have no symbolic links.
func (e *enclosure) bind(b mountns.Bind) {
	if e.plan.Root.IsIsolated() {
		b.ReadOnly = !isBelow(b.Real, realPath(e.x.workersDir()))
	}
	others := func(binds []mountns.Bind) []mountns.Bind {
		return slices.DeleteFunc(slices.Clone(binds), func(other mountns.Bind) bool { return other.Path == b.Path })
	}
	if e.plan.Root.IsOwn() {
		e.entry.Mounts = append(others(e.entry.Mounts), b)
	} else {
		e.entry.Binds = append(others(e.entry.Binds), b)
	}
}

// software returns the host's software in a sandbox. Nothing can be added to it if the plan has none.
func (e *enclosure) software() enter.Software {
	hasSoftware := e.plan.Mounts.Software && e.plan.IsSandboxed() && !e.plan.Root.IsImage()
	isUntrusted := func(path string) bool { return !hasSoftware || e.x.isJobFile(path) }
	return enter.Software{
		Spec:        &e.entry,
		Home:        e.x.home(),
		IsUntrusted: isUntrusted,
		Writable:    e.writable,
		Active:      e.active,
	}
}

// isJobFile reports whether a path is among the files or packages of some job. Those are untrusted, so their links
// must not decide what a sandbox contains.
func (c *Config) isJobFile(path string) bool {
	dir := realPath(filepath.Dir(path))
	return isBelow(dir, realPath(c.Dir.Path)) || (c.Packages.Dir != "" && isBelow(dir, realPath(c.Packages.Dir)))
}

// canRun is like [enclosure.mayInspect] for a program. If the program is a link in the host's software, such as pipx
// creates, canRun first adds the installation to which it leads.
func (e *enclosure) canRun(program string) bool {
	dir := filepath.Dir(program)
	if len(e.entry.System) > 0 && (mountns.Bind{Path: dir, Real: realPath(dir), ReadOnly: true}).CoveredBy(e.entry.System) {
		e.software().AddProgram(program)
	}
	return e.mayInspect(program)
}

// mayInspect reports whether the pilot may examine a path on the job's behalf. In a sandbox, the path must lead to a
// file that the worker can read itself.
func (e *enclosure) mayInspect(path string) bool {
	if !e.plan.IsSandboxed() {
		return true
	}
	_, visible := e.resolveVisible(path)
	return visible
}

// maxLinks limits the symbolic links in the resolution of one path, as in Linux.
const maxLinks = 40

// resolveVisible returns an absolute path without its symbolic links, and reports whether it leads to a file that the
// sandboxed worker can read. The path must not pass through /proc or the directories of other workers and installers.
// Those can change at any time, so the path could lead elsewhere when it is used.
func (e *enclosure) resolveVisible(path string) (real string, visible bool) {
	if !filepath.IsAbs(path) {
		return "", false
	}

	jobDirs := []string{realPath(e.x.Dir.Path)}
	if e.x.Packages.Dir != "" {
		jobDirs = append(jobDirs, realPath(e.x.Packages.Dir))
	}
	own := e.entry.Mounts

	inJobDir := func() bool { return slices.ContainsFunc(jobDirs, func(dir string) bool { return isBelow(real, dir) }) }
	contains := func(b mountns.Bind) bool { return isBelow(real, b.Real) }
	// A directory of the pilot on the way to a mount is safe, because no job can write to it.
	isOnWay := func(b mountns.Bind) bool { return contains(b) || isBelow(b.Real, real) }

	real = "/"
	names := strings.Split(path, "/")
	for links := 0; len(names) > 0; {
		parent := real
		real = filepath.Join(parent, names[0])
		names = names[1:]
		if real == "/proc" || links > maxLinks {
			return "", false
		}
		if inJobDir() && !slices.ContainsFunc(own, isOnWay) {
			return "", false
		}

		target, err := os.Readlink(real)
		if errors.Is(err, syscall.EINVAL) { // the file is not a link
			continue
		}
		if err != nil {
			return "", false
		}

		links++
		names = append(strings.Split(target, "/"), names...)
		real = parent
		if filepath.IsAbs(target) {
			real = "/"
		}
	}

	if inJobDir() {
		return real, slices.ContainsFunc(own, contains)
	}
	return real, e.entry.Contains(real)
}

// realPath returns path without symbolic links, or unchanged if it does not exist.
func realPath(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

// isBelow reports whether a clean path is dir, or inside it.
func isBelow(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }
