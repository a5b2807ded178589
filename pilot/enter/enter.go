// Package enter starts a program inside a worker's namespaces, mounts and system call filters. It
// implements sandboxes and containers.
//
// These are inherited, but a process can only apply them to itself. So the pilot executes its own
// binary as a helper, which applies one [Spec] and then executes the program. The order is fixed:
//
//  1. Join the namespaces of the job's network.
//  2. Create a user and a mount namespace. For a sandbox, create PID, IPC and network namespaces too.
//  3. Make the bind mounts or the new root directory, and drop the capabilities that they needed.
//  4. Install the seccomp filter of the job's network, and lower the CPU priority if requested.
//  5. Apply the Landlock rules and the seccomp filter of a sandbox.
//  6. Execute the program.
//
// Namespaces come first because mounts need their capabilities. Filters come last because they
// cannot be removed and would also apply to the helper's own work. A step that the Spec does not
// ask for is skipped, and an empty Spec needs no helper at all.
//
// The executor passes every worker, task and command server through [Spec.Apply]. Their
// descendants inherit the result: a job script and its srun steps, the ranks that mpirun starts
// on other hosts, and the commands of "zorilla shell".
//
// Linux does not let a process with several threads change its user namespace, and every Go
// program has several. Therefore nsenter(1) performs step 1. For step 2 the helper is started in the
// new namespaces, either by the guard (see [Spec.Apply]) or by a first helper.
//
// The helper stays as the program's parent in two cases: to list discarded files afterwards, and in
// a PID namespace, where it is process 1. The program cannot be process 1, because the kernel would
// discard every signal for which it has no handler. A helper that has a child forwards signals and
// the exit status, and reaps orphans. Only one of its threads is confined, so the program must not be
// able to inspect it: it is not dumpable, and has no command line.
package enter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// A Spec describes the namespaces, mounts, system call filter and CPU priority with which a program
// starts. The zero Spec changes none of them.
type Spec struct {
	// Namespaces are the existing namespaces to join, or nil.
	Namespaces *Namespaces
	// Binds are mounted in this order, in a new mount namespace. The program keeps its user ID.
	// Setuid programs do not work there.
	Binds []mountns.Bind
	// Covers is the directory for the files that the program creates beside the Binds, or empty; see [mountns.Mount].
	Covers string
	// NetworkFilter is the path of the socket to which the helper passes the seccomp filter of a job's
	// private network, for the pilot to serve. Empty means no filter.
	NetworkFilter string
	// Shielded must be set if the helper starts with SIGUSR1 and SIGUSR2 ignored. The Go runtime
	// replaces that setting, so the helper has to restore it for the program.
	Shielded bool
	// LowPriority gives the program the highest nice value.
	LowPriority bool

	// Image is the directory that becomes the program's root, or empty. Overlayfs adds a writable layer to it.
	Image     string
	Overlayfs bool
	// Sandbox is the kind of sandbox, or empty. The program never runs with less than this kind provides.
	Sandbox wire.SandboxLevel

	// The following fields apply only to an image or a sandbox.

	// Dir is the directory of the new root in which the program starts. Empty means the path of the working directory.
	Dir string
	// Discarded is the path of an existing report file, or empty. With Overlayfs, the files that the program has left in
	// the writable layer are appended to it after the program has exited; see package discarded.
	Discarded string
	// System and Mounts list the host's files that the program can use, besides Binds: the host's software,
	// and the files of the job. No Real may lead through a symbolic link. A sandbox without namespaces cannot
	// move files, so it ignores each Path.
	System, Mounts []mountns.Bind
	// Hidden lists paths that remain inaccessible although they are inside a mount.
	Hidden []string
	// Unlisted is [restrict.Files.Unlisted], for a sandbox without namespaces.
	Unlisted []string
	// Sockets lists the sockets with which a sandboxed program can reach its host's or its job's network. With
	// namespaces only Internet matters: if it is not set, the program has a network with only localhost.
	Sockets restrict.Sockets
	// Supervisor is the socket of a [seccomp.Supervisor]. It is required if [restrict.Sockets.NeedSupervisor], unless
	// NetworkFilter is set.
	Supervisor string
	// Limits, if not zero, apply to a program in a sandbox.
	Limits Limits
}

// Limits are those limits of a guest that the kernel enforces for one program and its descendants. The program
// also gets a low priority, cannot change its cores, and is the first choice of the OOM killer.
type Limits struct {
	Memory  int64 // bytes in each of /tmp, /dev/shm and the image's writable layer
	Threads int64 // processes and threads; does not apply to root, or without namespaces
	Idle    bool  // the program gets the processor and the disk only when other programs do not need them
}

// Isolated reports whether the program sees only the host's files that s lists.
func (s Spec) Isolated() bool { return s.Image != "" || s.Sandbox != "" }

// HasRoot reports whether the program gets a new root directory, in which a file can have any path.
func (s Spec) HasRoot() bool { return s.Image != "" || s.Sandbox.HasNamespaces() }

// hasPrivateRoot reports whether s is a sandbox with namespaces, in which the helper is process 1.
func (s Spec) hasPrivateRoot() bool { return s.Sandbox != "" && s.HasRoot() }

func (s Spec) needsUserNamespace() bool { return s.HasRoot() || len(s.Binds) > 0 }

func (s Spec) needsHelper() bool {
	return s.Isolated() || len(s.Binds) > 0 || s.NetworkFilter != "" || s.LowPriority
}

func (s Spec) hasLimits() bool { return s.Sandbox != "" && s.Limits != Limits{} }

// allMounts returns the host's files that an isolated program can use.
func (s Spec) allMounts() []mountns.Bind { return slices.Concat(s.System, s.Mounts, s.Binds) }

// Namespaces names the namespaces of a running process.
type Namespaces struct {
	Proc    string   // the directory of the process in /proc
	Kinds   []string // the namespaces to join, as nsenter(1) names them: user, mount, net or uts
	NSEnter string   // the path of nsenter(1)
	Program string   // a path of this binary that is valid in the namespaces
}

// Subcommand is the first argument with which the pilot's binary must call [Main].
const Subcommand = "enter"

// Empty reports whether s changes nothing, so that a program can start without the helper process.
func (s Spec) Empty() bool { return s.Namespaces == nil && !s.needsHelper() }

// Apply changes the description of a process, so that its program starts inside s. It does not modify the
// description's slices.
func (s Spec) Apply(p *process.Spec) {
	if s.Empty() {
		return
	}

	p.Program = ""
	if s.Isolated() {
		p.Env = s.Environ(slices.Concat(p.Common, p.Env))
		p.Common = nil
	}

	p.SignalPipe = s.hasPrivateRoot()
	r := request{Spec: s, ResultDirs: p.ResultDirs, argv: p.Argv}
	if s.Namespaces != nil {
		p.Argv = r.command()
		return
	}
	if !s.needsUserNamespace() {
		p.Argv = r.command()
		p.Program = "/proc/self/exe" // a guard with a user namespace cannot follow the pilot's links in /proc
		return
	}
	// Let the guard create the namespaces, which saves one start of this binary.
	binary, err := s.helperBinary()
	if err != nil {
		p.Argv = r.command() // the first helper tries again, and reports the error
		return
	}
	r.Cloned = true
	p.Argv = r.command()
	p.Program = binary
	p.Unshare = s.cloneFlags()
}

// Command returns a command line that applies s and then runs argv. It returns argv itself if s is empty.
// The command must be started by this process, or by a descendant to which no Spec has been applied. Its
// environment must come from [Spec.Environ].
func (s Spec) Command(argv []string) []string { return request{Spec: s, argv: argv}.command() }

// command returns the command line that carries out r.
func (r request) command() []string {
	s := r.Spec
	argv := r.argv
	if s.needsHelper() || r.Locate {
		argv = append([]string{s.Program(), Subcommand}, r.args()...)
	}
	if n := s.Namespaces; n != nil {
		nsenter := []string{n.NSEnter}
		for _, kind := range n.Kinds {
			nsenter = append(nsenter, "--"+kind+"="+n.Proc+"/ns/"+strings.Replace(kind, "mount", "mnt", 1))
		}
		argv = slices.Concat(nsenter, []string{"--preserve-credentials", "--no-fork", "--"}, argv)
	}
	return argv
}

// Environ returns the environment for the command line of [Spec.Command], given that of the program.
func (s Spec) Environ(env []string) []string {
	if !s.Isolated() {
		return env
	}
	return process.Escape(env)
}

// Program returns a path of this binary that is valid in s.Namespaces, even if the binary's file has been
// removed. The path is not valid in the new user and mount namespaces that are created for s.Binds.
func (s Spec) Program() string {
	if s.Namespaces != nil {
		return s.Namespaces.Program
	}
	return procDir() + "/exe"
}

// procDir returns the directory of this process in /proc.
func procDir() string { return "/proc/" + strconv.Itoa(os.Getpid()) }

// IsProgram reports whether argv0 has the form of a path that [Spec.Program] returns.
func IsProgram(argv0 string) bool {
	pid, ok := strings.CutPrefix(argv0, "/proc/")
	_, err := strconv.Atoi(strings.TrimSuffix(pid, "/exe"))
	return ok && err == nil
}

// Try applies s, runs argv and waits for it to exit. Use it to find out whether this host permits the
// namespaces, mounts and filter of s. If the command fails, the error contains its error output.
func (s Spec) Try(ctx context.Context, argv ...string) error {
	_, err := s.Output(ctx, "", os.Environ(), argv...)
	return err
}

// Output is like [Spec.Try], but runs argv in a directory and an environment, and returns its standard output.
// No guard supervises the command, so it must be trusted.
func (s Spec) Output(ctx context.Context, dir string, env []string, argv ...string) ([]byte, error) {
	return s.output(ctx, dir, env, s.Command(argv))
}

func (s Spec) output(ctx context.Context, dir string, env, argv []string) ([]byte, error) {
	if !supported {
		return nil, errUnsupported
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Env = append([]string{}, s.Environ(env)...) // nil would mean the environment of this process
	output, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		return nil, errors.New(string(bytes.TrimSpace(bytes.TrimPrefix(exit.Stderr, []byte(ErrorPrefix)))))
	}
	return output, err
}

// Locate applies s, and returns the path of the program that would run in a directory and an environment. The error
// is [exec.ErrNotFound] if there is no such program. Any other error means that s cannot be applied.
func (s Spec) Locate(ctx context.Context, dir string, env []string, name string) (string, error) {
	path, err := s.output(ctx, dir, env, request{Spec: s, Locate: true, argv: []string{name}}.command())
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitNotFound {
		return "", exec.ErrNotFound
	}
	return string(path), err
}

// CheckBinds returns an error if this host does not permit a mount namespace with the binds.
func CheckBinds(ctx context.Context, binds ...mountns.Bind) error {
	return Spec{Binds: binds}.Try(ctx, "/bin/sh", "-c", ":")
}

var errUnsupported = errors.New("namespaces and system call filters require Linux")

// ErrorPrefix begins the helper's error messages. [Spec.Try] removes it.
const ErrorPrefix = "zorilla-pilot: "

// exitFailed is the helper's exit status if the program could not be started.
const exitFailed = 127

// exitNotFound is the exit status with which the helper answers [Spec.Locate] if there is no such program.
const exitNotFound = 3

// Main is the entry point of the helper process, which applies a [Spec] and then executes a program. Args
// are the arguments after [Subcommand]. Main returns an exit status, unless it replaces this process by
// the program.
func Main(args []string) int {
	var status int
	var err error
	if len(args) == 5 && args[0] == escapeCommand {
		err = tryToEscape(args[1], args[2], args[3], args[4])
	} else {
		status, err = run(args)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, ErrorPrefix+err.Error())
		return exitFailed
	}
	return status
}
