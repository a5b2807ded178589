package enter

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/network/seccomp"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

const supported = true

// lowestPriority is the highest nice value.
const lowestPriority = 19

// run applies the Spec that args encode, and then runs the program. These are steps 2 to 6 of the package comment.
func run(args []string) (status int, err error) {
	r, err := parse(args)
	if err != nil {
		return 0, err
	}
	s := r.Spec
	runtime.LockOSThread() // namespaces, capabilities, filters and the parent death signal belong to a thread
	if s.needsUserNamespace() && !r.Cloned {
		return runInNewNamespaces(r)
	}

	if s.Sandbox != "" { // the guard passes on a lock file, to which the program could write
		process.CloseOnExec()
	}
	if s.hasLimits() {
		if err := preferForOOMKiller(); err != nil {
			return 0, err
		}
	}

	report, err := s.openReport()
	if err != nil {
		return 0, err
	}
	var layer *os.Root
	switch {
	case s.HasRoot():
		layer, err = s.enterRoot()
	case len(s.Binds) > 0:
		err = mountns.Mount(s.Binds, s.Covers)
	}
	if err != nil {
		return 0, err
	}
	if err := s.applyToThread(); err != nil {
		return 0, err
	}

	env := r.environ()
	path, err := lookPath(r.argv[0], env)
	switch {
	case r.Locate && err != nil:
		return exitNotFound, nil
	case r.Locate:
		_, err = fmt.Print(path)
		return 0, err
	case err != nil:
		return 0, err
	case !s.hasPrivateRoot() && report == nil:
		return 0, execute(path, r.argv, env)
	}

	exit, err := runAsChild(path, r.argv, env)
	if err != nil {
		return 0, err
	}
	if exit == 0 && s.hasPrivateRoot() {
		status = process.ReportUnfinished(process.AwaitWriters(r.ResultDirs))
	}
	if report != nil {
		reportDiscarded(report, layer)
	}
	return cmp.Or(status, exitLike(exit, s.hasPrivateRoot())), nil
}

// applyToThread sets the capabilities, filters and priority that the program inherits from the calling thread.
func (s Spec) applyToThread() error {
	if s.needsUserNamespace() || s.Sandbox != "" {
		if err := dropCapabilities(); err != nil {
			return err
		}
	}
	if err := s.interceptCalls(); err != nil {
		return err
	}
	if s.Shielded {
		signal.Ignore(unix.SIGUSR1, unix.SIGUSR2)
	}
	if s.LowPriority {
		if err := unix.Setpriority(unix.PRIO_PROCESS, 0, lowestPriority); err != nil {
			return fmt.Errorf("lower the CPU priority: %w", err)
		}
	}
	if s.Sandbox != "" {
		return s.restrict()
	}
	return nil
}

// interceptCalls passes the system calls that the job's network or the sandbox's Unix sockets need to the pilot.
func (s Spec) interceptCalls() error {
	var scope *seccomp.Scope
	if s.Sandbox != "" && !s.Sandbox.HasNamespaces() && s.Sockets.NeedSupervisor() {
		scope = &seccomp.Scope{Files: s.landlockFiles(), Ports: s.Sockets.Ports}
	}

	switch {
	case s.NetworkFilter != "":
		return seccomp.Install(s.NetworkFilter, scope)
	case scope != nil:
		return seccomp.Confine(s.Supervisor, scope)
	}
	return nil
}

// lookPath finds a program on the PATH of env.
func lookPath(name string, env []string) (string, error) {
	if err := os.Setenv("PATH", valueOf(env, "PATH")); err != nil {
		return "", err
	}
	path, err := exec.LookPath(name)
	if errors.Is(err, exec.ErrDot) {
		err = nil
	}
	return path, err
}

// execute replaces this process by a program. It returns only if that fails.
func execute(path string, argv, env []string) error {
	// The parent death signal is set only on the first thread, so set it on this one. The call cannot fail
	// for a valid signal.
	_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)
	return fmt.Errorf("%s: %w", argv[0], syscall.Exec(path, argv, env))
}
