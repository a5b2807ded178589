package executor

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
)

// probe is [Executor.Question] for testing the kinds of sandboxes or containers. A test normally takes milliseconds.
func (e *Executor) probe(ctx context.Context) (_ context.Context, answered func()) {
	return e.Question(ctx, wire.LimitProbeWait, "the test of the host's namespaces")
}

const sharedMemory = "/dev/shm"

// probeSandbox returns the strongest sandbox that works on this host.
func (e *Executor) probeSandbox() (wire.Sandbox, error) {
	ctx, answered := e.probe(context.Background())
	defer answered()
	program, err := e.programFile()
	if err != nil {
		return wire.Sandbox{}, err
	}
	dir, err := os.MkdirTemp(e.scriptsDir(), "probe-")
	if err != nil {
		return wire.Sandbox{}, err
	}
	defer os.Remove(dir)
	return enter.ProbeSandbox(ctx, realPath(program), dir)
}

// probeNamespaces returns an error if this host cannot give a process an image as its root directory.
func (e *Executor) probeNamespaces() error {
	empty, err := os.MkdirTemp(e.Dir.Path, "probe-")
	if err != nil {
		return err
	}
	defer os.Remove(empty)
	return e.tryImage(context.Background(), enter.Spec{Image: realPath(empty)})
}

// decide returns the plan for a job on this host. It tests only those abilities of the host that the job may need.
func (e *Executor) decide(job isolation.Job) (isolation.Plan, error) {
	job.Sandbox = job.Sandbox || e.Sandbox

	var host isolation.Host
	var noSandbox error
	switch {
	case job.Sandbox || e.Policy.Sandbox != isolation.SandboxOptional:
		host.Sandbox, noSandbox = e.sandbox()
		host.Namespaces = host.Sandbox.Level.HasNamespaces()
		host.PortRules = restrict.ABI() >= restrict.PortsABI
		host.SocketScopes = restrict.ABI() >= restrict.ScopeABI
		host.ScratchInMemory = isBelow(realPath(e.Dir.Path), sharedMemory)
	case job.Image == wire.ImageContainer:
		host.Namespaces = e.namespaces() == nil
	}

	plan, err := isolation.Decide(job, host, e.Policy)
	if r, ok := errors.AsType[*isolation.Refusal](err); ok && r.Cause == isolation.NoSandbox && noSandbox != nil {
		r.Value = noSandbox.Error()
	}
	return plan, err
}

// planIsolation decides how the worker is isolated, and creates its enclosure. The job continues at its other sites
// if this host refuses it.
func planIsolation(ctx context.Context, w workerSettings, l *launch) (_ func(), err error) {
	job := isolation.JobOf(w.program, l.x.Site)
	if w.peers != nil { // the launcher has chosen between the kinds of networks
		job.Network = w.peers.table.Network
	}
	plan, err := l.x.decide(job)
	if err != nil {
		return nil, unfit(err)
	}

	kind := l.kind
	l.enclosure, err = newEnclosure(ctx, l.attempt, plan)
	l.kind = kind
	return nil, err
}

// home returns the user's home directory without symbolic links.
func (e *Executor) home() string { return realPath(e.Environment.getenv("HOME")) }

// networkVariables are needed to use the network at some sites. Their names may also be in lower case.
var networkVariables = strings.Fields("HTTP_PROXY HTTPS_PROXY ALL_PROXY NO_PROXY SSL_CERT_FILE SSL_CERT_DIR REQUESTS_CA_BUNDLE CURL_CA_BUNDLE")

// forSandbox returns the variables of the login environment that a sandboxed worker gets: those that locate software or
// set the language, and those that the site's setup lines have set. The others may hold credentials.
func (e *enclosure) forSandbox(login []string) []string {
	software := searchpath.SoftwareVariables()
	hasNetwork := e.attempt.start.Program.AllowNetwork
	env := slices.DeleteFunc(slices.Clone(login), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		switch name {
		case "USER", "LOGNAME", "SHELL", "LANG", "LANGUAGE", "TZ", "TERM", "CUDA_HOME":
			return false
		}
		isHarmless := strings.HasPrefix(name, "LC_") || strings.HasPrefix(name, "OMP_") || strings.HasSuffix(name, "_NUM_THREADS")
		isNeeded := slices.Contains(software, name) || (hasNetwork && slices.Contains(networkVariables, strings.ToUpper(name)))
		return !isHarmless && !isNeeded && !slices.Contains(e.x.Environment.fromSetup, kv)
	})
	if !e.plan.Mounts.Software {
		return env
	}

	// The worker has another home directory, so Python would silently miss the packages of "pip install --user".
	return append(env, "PYTHONUSERBASE="+cmp.Or(valueOf(login, "PYTHONUSERBASE"), filepath.Join(e.x.home(), ".local")))
}

// runtimeFinder returns the finder for the job's Java. For a sandbox, it runs none of the job's programs.
func (e *enclosure) runtimeFinder() *runtimes.Finder {
	if e.plan.IsSandboxed() || !e.plan.Mounts.Software {
		return e.x.sandboxFinder
	}
	return e.x.finder
}

// trustedJavaPath returns the job's list of directories for [runtimes.Finder.Java], or "" if the pilot must not
// examine the java in them.
func (e *enclosure) trustedJavaPath(path string) string {
	if java, err := runtimes.FindProgram("java", path); err != nil || !e.canRun(java) {
		return ""
	}
	return path
}

// expandHome replaces a leading "~" in a path of [wire.Bind] by the user's home directory.
func (e *Executor) expandHome(path string) string {
	if rest, ok := strings.CutPrefix(path, "~"); ok {
		return e.Environment.getenv("HOME") + rest
	}
	return path
}
