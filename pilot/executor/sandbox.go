package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// probeTimeout is the timeout for testing the kinds of sandboxes or containers. A test normally takes milliseconds.
const probeTimeout = time.Minute

// errNoSandbox reports that a host cannot protect the user's files from a worker.
var errNoSandbox = errors.New("this host cannot run a sandbox")

// probeSandbox returns the strongest sandbox that works on this host.
func (x *Executor) probeSandbox() (wire.Sandbox, error) {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	program, err := x.programFile()
	if err != nil {
		return wire.Sandbox{}, err
	}
	dir, err := os.MkdirTemp(x.scriptsDir(), "probe-")
	if err != nil {
		return wire.Sandbox{}, err
	}
	defer os.Remove(dir)
	return enter.ProbeSandbox(ctx, realPath(program), dir)
}

// chooseSandbox confines the worker if its job, its site or the host's policy asks for that. The sandbox starts with
// the host's software. Later stages add the worker's own files with [launch.expose].
func chooseSandbox(ctx context.Context, l *launch) (_ func(), err error) {
	if l.x.Guest != nil {
		return nil, chooseGuestSandbox(ctx, l)
	}
	if !l.attempt.isSandboxed() {
		return nil, nil
	}
	if l.sandbox, err = l.x.sandbox(); err != nil {
		return nil, unfit(hint.Errorf(fmt.Errorf("%w: %w", errNoSandbox, err),
			"use a host with user namespaces or with Landlock (Linux 5.13); zorilla sites check shows which have them"))
	}
	l.entry.Sandbox = l.sandbox.Level
	login, err := l.x.Environment.get(ctx)
	if err != nil {
		return nil, err
	}
	l.entry.Hidden = l.x.secrets(login)
	if l.imageKind() == wire.ImageContainer {
		l.entry.System = []mountns.Bind{{Path: "/sys", Real: "/sys", ReadOnly: true}}
		return nil, nil
	}
	l.entry.System = enter.SystemMounts()
	l.entry.HideHome(l.x.home())
	l.exposeSoftware(l.forSandbox(login))
	l.shareMemory()
	return nil, nil
}

const sharedMemory = "/dev/shm"

// worksInSharedMemory reports whether the pilot's own files are in /dev/shm.
func (x *Executor) worksInSharedMemory() bool { return isBelow(realPath(x.Dir.Path), sharedMemory) }

// shareMemory gives a sandbox without namespaces the host's /dev/shm. Python's multiprocessing needs that directory,
// and only a mount namespace can give a worker its own.
func (l *launch) shareMemory() {
	if !l.entry.HasRoot() && !l.x.worksInSharedMemory() {
		l.entry.Unlisted = []string{sharedMemory}
		l.sandbox.Gaps |= wire.GapSharedMemory
	}
}

// secrets returns the paths that a sandbox hides even if they are inside a system directory or a --bind.
func (x *Executor) secrets(login []string) []string {
	state := valueOf(login, "XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		state = filepath.Join(x.home(), ".local", "state")
	}
	paths := []string{filepath.Dir(x.Dir.Path), filepath.Join(state, "zorilla")}
	for i := range paths {
		paths[i] = realPath(paths[i])
	}
	return append(paths, enter.SystemSecrets()...)
}

// home returns the user's home directory without symbolic links.
func (x *Executor) home() string { return realPath(x.Environment.getenv("HOME")) }

// restrictNetwork decides how a sandboxed worker reaches other workers and shared ports, after it has joined the
// job's network. With namespaces it gives a worker outside such a network one of its own.
func restrictNetwork(_ context.Context, l *launch) (func(), error) {
	p, sockets := l.program, &l.entry.Sockets
	switch {
	case l.entry.Sandbox == "":
		return nil, nil
	case !l.entry.HasRoot():
		l.restrictSockets()
		return nil, nil
	case l.network != nil:
		sockets.Internet = true // the job's network is a namespace of its own
		return nil, nil
	case p.AllowNetwork:
		sockets.Internet = true
		if restrict.ABI() < restrict.ScopeABI { // abstract Unix sockets belong to the network namespace
			l.sandbox.Gaps |= wire.GapSockets
		}
		return nil, nil
	case l.peers != nil:
		return nil, unfit(hint.Errorf(errors.New("this host requires a sandbox, in which workers cannot use the host's network"), "add --sandbox"))
	case l.kind == kindSweep && p.ReversePorts == nil:
		return nil, nil // each task gets an empty network
	case l.imageKind() == wire.ImageMachine:
		return nil, nil // QEMU gets an empty network, because a guest's ports are forwarded through its agent
	}
	w, err := l.x.Networks.Isolate(l.attempt.ctx)
	switch {
	case err == nil:
		l.entry.Namespaces = w.Entry().Namespaces
		l.network = w
		sockets.Internet = true
		return w.Close, nil
	case p.ReversePorts != nil:
		return nil, unfit(hint.Errorf(fmt.Errorf("cannot share ports with a sandbox on this host: %w", err), "add --allow-network"))
	}
	l.attempt.log.Info("ports of the sandbox cannot be forwarded", "error", err)
	return nil, nil
}

// restrictSockets sets the sockets of a sandbox without namespaces, and records the gaps that they open. Such a
// sandbox cannot tell one address from another.
func (l *launch) restrictSockets() {
	p, sockets := l.program, &l.entry.Sockets
	hasAgent := l.imageKind() == wire.ImageMachine // a guest reaches shared ports and the pilot through its agent
	switch {
	case p.AllowNetwork:
		sockets.Internet = true
	case hasAgent && l.peers == nil:
	case l.peers != nil || p.ReversePorts != nil && restrict.ABI() < restrict.PortsABI:
		sockets.Internet = true
		l.sandbox.Gaps |= wire.GapNetwork
	case p.ReversePorts != nil:
		sockets.Ports = p.ReversePorts.Ports
		l.sandbox.Gaps |= wire.GapSharedPorts
	}
}

// hasEmptyNetwork reports whether each process of the launch has a network of its own that nothing else can reach.
func (l *launch) hasEmptyNetwork() bool {
	return l.entry.Sandbox != "" && !l.entry.Sockets.Internet
}

// softwareVariables name directories with the host's programs and libraries.
var softwareVariables = append(strings.Fields("PATH LD_LIBRARY_PATH JAVA_HOME CONDA_PREFIX VIRTUAL_ENV PYTHONHOME"), searchpath.Variables()...)

// networkVariables are needed to use the network at some sites. Their names may also be in lower case.
var networkVariables = strings.Fields("HTTP_PROXY HTTPS_PROXY ALL_PROXY NO_PROXY SSL_CERT_FILE SSL_CERT_DIR REQUESTS_CA_BUNDLE CURL_CA_BUNDLE")

// forSandbox returns the variables of the login environment that a sandboxed worker gets: those that locate software or
// set the language, and those that the site's setup lines have set. The others may hold credentials.
func (l *launch) forSandbox(login []string) []string {
	env := slices.DeleteFunc(slices.Clone(login), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		switch name {
		case "USER", "LOGNAME", "SHELL", "LANG", "LANGUAGE", "TZ", "TERM", "CUDA_HOME":
			return false
		}
		isHarmless := strings.HasPrefix(name, "LC_") || strings.HasPrefix(name, "OMP_") || strings.HasSuffix(name, "_NUM_THREADS")
		isNeeded := slices.Contains(softwareVariables, name) || l.program.AllowNetwork && slices.Contains(networkVariables, strings.ToUpper(name))
		return !isHarmless && !isNeeded && !slices.Contains(l.x.Environment.fromSetup, kv)
	})
	if l.x.Guest != nil {
		return env
	}
	// The worker has another home directory, so Python would silently miss the packages of "pip install --user".
	return append(env, "PYTHONUSERBASE="+cmp.Or(valueOf(login, "PYTHONUSERBASE"), filepath.Join(l.x.home(), ".local")))
}

// exposeSoftware lets a sandboxed worker read the software that env refers to. Without that, the worker would
// silently get another program of the same name, or another library. Env must come from the user, not from the job's files.
func (l *launch) exposeSoftware(env []string) {
	if l.entry.Sandbox == "" || l.imageKind() != "" {
		return
	}
	l.exposeSystem(filepath.Join(valueOf(env, "PYTHONUSERBASE"), "lib"))
	for _, name := range softwareVariables {
		if name == "PATH" {
			l.software().AddPath(valueOf(env, name))
			continue
		}
		for _, dir := range filepath.SplitList(valueOf(env, name)) {
			l.exposeSystem(dir)
		}
	}
}

// exposeProgram lets a sandboxed worker read the installation of a program, and those that its links lead through.
func (l *launch) exposeProgram(path string) {
	if l.entry.Sandbox != "" && l.image == nil {
		l.software().AddProgram(path)
	}
}

// isJobFile reports whether a path is among the files or packages of some job. Those are untrusted, so their links
// must not decide what a sandbox contains.
func (l *launch) isJobFile(path string) bool {
	dir := realPath(filepath.Dir(path))
	return isBelow(dir, realPath(l.x.Dir.Path)) || l.x.Packages.Dir != "" && isBelow(dir, realPath(l.x.Packages.Dir))
}

// exposeSystem adds a path to the host's software in a sandbox.
func (l *launch) exposeSystem(path string) { l.software().Add(path) }

// software returns the host's software in the worker's sandbox. A guest adds nothing to it, because the launcher
// chooses the paths.
func (l *launch) software() enter.Software {
	isUntrusted := func(path string) bool { return l.x.Guest != nil || l.isJobFile(path) }
	return enter.Software{Spec: &l.entry, Home: l.x.home(), IsUntrusted: isUntrusted}
}

// isOnHostPath reports whether a sandboxed worker's program is in a directory of the host's software. The worker's
// PATH alone does not show that, because the job's packages can change it.
func (l *launch) isOnHostPath(program string) bool {
	dir := filepath.Dir(program)
	return mountns.Bind{Path: dir, Real: realPath(dir), ReadOnly: true}.CoveredBy(l.entry.System)
}

// runtimeFinder returns the finder for the attempt's job.
func (t *attempt) runtimeFinder() *runtimes.Finder {
	if t.isSandboxed() {
		return t.x.sandboxFinder
	}
	return t.x.finder
}

// trustedJavaPath returns the job's list of directories for [runtimes.Finder.Java], or "" if the pilot must not
// examine the java in them.
func (t *attempt) trustedJavaPath(path string) string {
	java, err := runtimes.FindProgram("java", path)
	if t.x.Guest != nil && (err != nil || t.installer != nil && !t.installer.mayInspect(java)) {
		return ""
	}
	return path
}

// isSandboxed reports whether the job, the site or the host's policy asks for a sandbox. A guest always does.
func (t *attempt) isSandboxed() bool {
	return t.start.Program.Sandbox || t.x.RequireSandbox || t.x.Guest != nil
}
