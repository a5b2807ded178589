package enter

import (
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
	var pid1 *initProcess
	var layer *os.Root
	switch {
	case s.HasRoot():
		pid1, layer, err = s.enterRoot()
	case len(s.Binds) > 0:
		err = mountns.Mount(s.Binds)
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
	case pid1 == nil && report == nil:
		return 0, execute(path, r.argv, env)
	}
	// The program runs as the same user. It must not reach this process's memory or descriptors.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("protect the helper: %w", err)
	}
	// In a PID namespace the program needs no parent death signal, because process 1 ends the namespace.
	attr := &syscall.SysProcAttr{}
	if pid1 == nil {
		attr.Pdeathsig = unix.SIGKILL
	}
	exit, err := supervise(path, r.argv, env, attr)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", r.argv[0], err)
	}
	if pid1 != nil {
		pid1.stop()
	}
	if report != nil {
		reportDiscarded(report, layer)
	}
	return exitLike(exit), nil
}

// applyToThread sets the capabilities, filters and priority that the program inherits from the calling thread.
func (s Spec) applyToThread() error {
	if s.needsUserNamespace() || s.Sandbox != "" {
		if err := dropCapabilities(); err != nil {
			return err
		}
	}
	if s.NetworkFilter != "" {
		if err := seccomp.Install(s.NetworkFilter); err != nil {
			return err
		}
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

// runInNewNamespaces runs the helper again, as a child in a new user and mount namespace, and ends as the child
// does.
func runInNewNamespaces(r request) (status int, err error) {
	r.Cloned = true
	attr := &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
	mountns.Unshare(attr)
	exit, err := supervise("/proc/self/exe", append([]string{os.Args[0], Subcommand}, r.args()...), os.Environ(), attr)
	if err != nil {
		return 0, fmt.Errorf("this host does not allow user namespaces: %w", err)
	}
	return exitLike(exit), nil
}

// supervise runs a child until it exits, and forwards signals to it. The child has its own process group. So a
// signal for this process's group reaches it only once.
func supervise(path string, argv, env []string, attr *syscall.SysProcAttr) (unix.WaitStatus, error) {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGCONT)
	attr.Setpgid = true
	pid, err := syscall.ForkExec(path, argv, &syscall.ProcAttr{Env: env, Files: []uintptr{0, 1, 2}, Sys: attr})
	if err != nil {
		return 0, err
	}
	go func() { // ends with this process
		for s := range signals {
			_ = unix.Kill(-pid, s.(syscall.Signal)) // the child may have exited
		}
	}()
	return waitFor(pid)
}

func waitFor(pid int) (status unix.WaitStatus, err error) {
	for {
		if _, err := unix.Wait4(pid, &status, 0, nil); !errors.Is(err, unix.EINTR) {
			return status, err
		}
	}
}

// exitLike returns the exit status of a child. If a signal has killed the child, this process dies of the same one.
func exitLike(child unix.WaitStatus) int {
	if child.Signaled() {
		process.DieOf(child.Signal())
		return 128 + int(child.Signal())
	}
	return child.ExitStatus()
}
