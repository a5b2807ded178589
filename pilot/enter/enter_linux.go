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
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/network/seccomp"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

const supported = true

// lowestPriority is the highest nice value.
const lowestPriority = 19

// run applies the bind mounts, seccomp filter and CPU priority that args request, and then executes the
// program. These are steps 2 to 5 of the package comment.
func run(args []string) (status int, err error) {
	r, err := parse(args)
	if err != nil {
		return 0, err
	}
	runtime.LockOSThread() // capabilities, filters and the parent death signal belong to a thread
	if len(r.spec.Binds) > 0 {
		if !r.cloned {
			return runInNewNamespaces(args)
		}
		if err := mountns.Mount(r.spec.Binds); err != nil {
			return 0, err
		}
		if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0); err != nil {
			return 0, fmt.Errorf("drop capabilities: %w", err)
		}
	}
	if r.spec.NetworkFilter != "" {
		if err := seccomp.Install(r.spec.NetworkFilter); err != nil {
			return 0, err
		}
	}
	if r.spec.Shielded {
		signal.Ignore(unix.SIGUSR1, unix.SIGUSR2)
	}
	if r.spec.LowPriority { // the nice value belongs to this thread, which executes the program
		if err := unix.Setpriority(unix.PRIO_PROCESS, 0, lowestPriority); err != nil {
			return 0, fmt.Errorf("lower the CPU priority: %w", err)
		}
	}
	return 0, execute(r.argv)
}

// execute replaces this process by a program. It returns only if that fails.
func execute(argv []string) error {
	path, err := exec.LookPath(argv[0])
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return err
	}
	// The parent death signal is set only on the first thread, so set it on this one. The call cannot fail
	// for a valid signal.
	_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)
	return fmt.Errorf("%s: %w", argv[0], syscall.Exec(path, argv, os.Environ()))
}

// runInNewNamespaces runs the helper again, as a child in a new user and mount namespace, and
// returns the child's exit status. If a signal kills the child, this process dies of the same one.
//
// The child has its own process group. So a signal for this process's group reaches it only once,
// when this process forwards it.
func runInNewNamespaces(args []string) (status int, err error) {
	child := &exec.Cmd{
		Path:   "/proc/self/exe",
		Args:   append([]string{os.Args[0], Subcommand, optionCloned}, args...),
		Stdin:  os.Stdin,
		Stdout: os.Stdout,
		Stderr: os.Stderr,
		SysProcAttr: &syscall.SysProcAttr{
			Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWNS,
			UidMappings: []syscall.SysProcIDMap{{ContainerID: os.Getuid(), HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{ContainerID: os.Getgid(), HostID: os.Getgid(), Size: 1}},
			AmbientCaps: []uintptr{unix.CAP_SYS_ADMIN},
			Setpgid:     true,
			Pdeathsig:   unix.SIGKILL,
		},
	}
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGCONT)
	if err := child.Start(); err != nil {
		return 0, fmt.Errorf("this host does not allow user namespaces: %w", cmp.Or(errors.Unwrap(err), err))
	}
	exited := make(chan error, 1)
	go func() { exited <- child.Wait() }()
	for {
		select {
		case s := <-signals:
			_ = unix.Kill(-child.Process.Pid, s.(syscall.Signal)) // the child may have exited
		case err := <-exited:
			if child.ProcessState == nil {
				return 0, err
			}
			if s, ok := child.ProcessState.Sys().(syscall.WaitStatus); ok && s.Signaled() {
				dieOf(s.Signal())
			}
			return process.ShellStatus(child.ProcessState), nil
		}
	}
}

// dieOf kills this process with a signal, without a core dump. It returns only if that fails.
// The caller must be locked to its thread.
func dieOf(sig syscall.Signal) {
	const sigsetBytes = 8
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	// Restore the signal's default action with a raw system call, because package signal cannot. The call
	// fails for SIGKILL, whose action cannot be changed anyway.
	var action [4]uint64 // a struct sigaction with SIG_DFL
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&action)), 0, sigsetBytes, 0, 0)
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), sig)
}
