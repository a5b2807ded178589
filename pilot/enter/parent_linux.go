package enter

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

var errNoNamespaces = errors.New("this host does not allow user namespaces")

// runInNewNamespaces runs the helper again, as a child in the new namespaces, and ends as the child does.
func runInNewNamespaces(r request) (status int, err error) {
	deaths, err := process.NewSignalPipe() // comes first, so that the binary's descriptor is not the one that it replaces
	if err != nil {
		return 0, err
	}
	binary, err := r.Spec.helperBinary()
	if errors.Is(err, unix.ENOSYS) { // a kernel without memfd_create(2) also lacks ambient capabilities
		return 0, fmt.Errorf("%w: %w", errNoNamespaces, unix.ENOSYS)
	}
	if err != nil {
		return 0, err
	}
	binary = strings.Replace(binary, procDir(), "/proc/self", 1) // the child cannot follow this process's links

	attr := childAttr(os.Environ())
	mountns.Unshare(attr.Sys, r.Spec.cloneFlags())
	if r.Spec.hasPrivateRoot() {
		deaths.Attach(attr)
	}

	r.Cloned = true
	exit, err := supervise(binary, append([]string{os.Args[0], Subcommand}, r.args()...), attr)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errNoNamespaces, err)
	}
	exit, unfinished := deaths.Status(exit)
	if len(unfinished) > 0 {
		return process.ReportUnfinished(unfinished), nil
	}
	return exitLike(exit, false), nil
}

// runAsChild runs the program until it exits. The program has the same user ID as this process, which is therefore
// first made inaccessible to it.
func runAsChild(path string, argv, env []string) (unix.WaitStatus, error) {
	// The filter of a guest ignores this call, so it must come from another thread than the confined one.
	protected := make(chan error)
	go func() { protected <- unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) }()
	if err := <-protected; err != nil {
		return 0, fmt.Errorf("protect the helper: %w", err)
	}

	// Anyone can read a command line, and this one names paths of the host. The strings of os.Args, and so path and
	// argv, refer to the memory that /proc shows.
	path = strings.Clone(path)
	copies := make([]string, len(argv))
	for i, arg := range argv {
		copies[i] = strings.Clone(arg)
	}
	for _, arg := range os.Args {
		clear(unsafe.Slice(unsafe.StringData(arg), len(arg)))
	}

	exit, err := supervise(path, copies, childAttr(env))
	if err != nil {
		return 0, fmt.Errorf("%s: %w", copies[0], err)
	}
	return exit, nil
}

// childAttr returns the attributes of a helper's child. The child has its own process group, so a signal for the
// helper's group reaches it only once.
func childAttr(env []string) *syscall.ProcAttr {
	return &syscall.ProcAttr{
		Env:   env,
		Files: []uintptr{0, 1, 2},
		Sys:   &syscall.SysProcAttr{Setpgid: true, Pdeathsig: unix.SIGKILL},
	}
}

// supervise runs a child until it exits, and forwards signals to its process group. It also reaps the orphans that
// process 1 adopts.
func supervise(path string, argv []string, attr *syscall.ProcAttr) (status unix.WaitStatus, err error) {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGCONT)
	child, err := syscall.ForkExec(path, argv, attr)
	if err != nil {
		return 0, err
	}
	go func() { // ends with this process
		for s := range signals {
			_ = unix.Kill(-child, s.(syscall.Signal)) // the child may have exited
		}
	}()

	for {
		pid, err := unix.Wait4(-1, &status, 0, nil)
		if pid == child || (err != nil && !errors.Is(err, unix.EINTR)) {
			return status, err
		}
	}
}

// exitLike returns the exit status of a child. If a signal has killed the child, this process dies of the same one.
// Process 1 cannot do that, and reports the signal instead.
func exitLike(child unix.WaitStatus, isProcess1 bool) int {
	switch {
	case !child.Signaled():
		return child.ExitStatus()
	case isProcess1:
		process.ReportSignal(child.Signal())
	default:
		process.DieOf(child.Signal())
	}
	return 128 + int(child.Signal())
}
