package enter

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// enterRoot gives this process the root and the working directory of s. For a sandbox it first creates the other
// namespaces. It drops the calling thread's capabilities. Pid1 is nil unless there is a new PID namespace, and layer
// is nil unless the root has a writable layer.
func (s Spec) enterRoot() (pid1 *initProcess, layer *os.Root, err error) {
	dir := s.Dir
	if dir == "" {
		if dir, err = unix.Getwd(); err != nil {
			return nil, nil, fmt.Errorf("find the working directory: %w", err)
		}
	}
	root := mountns.Root{Image: s.Image, Overlay: s.Overlay, Binds: s.allMounts(), Hidden: s.Hidden}
	if s.Sandbox != "" {
		if err := s.unshare(); err != nil {
			return nil, nil, err
		}
		pid1 = new(initProcess)
		root.MaxBytes = s.Limits.Memory
		root.MountProc = pid1.start
		root.HiddenProc = s.hiddenProc()
	}
	if layer, err = root.Enter(); err != nil {
		return nil, nil, err
	}
	// The job's links decide where dir leads. With capabilities they could lead through /proc/1 to the old root.
	if err := dropCapabilities(); err != nil {
		return nil, nil, err
	}
	if err := unix.Chdir(dir); err != nil {
		return nil, nil, fmt.Errorf("change to the directory %s: %w", dir, err)
	}
	return pid1, layer, nil
}

// hiddenProc returns the paths in /proc that belong to no namespace, and that the sandbox must hide. The names of the
// user's keys are always hidden. A guest also hides its owner's disks, network shares and peripherals.
func (s Spec) hiddenProc() []string {
	paths := []string{"/proc/keys"}
	if s.hasLimits() {
		paths = append(paths, "/proc/cmdline", "/proc/fs", "/proc/scsi", "/proc/interrupts", "/proc/bus/input", "/proc/asound")
	}
	return paths
}

// unshare creates the IPC and network namespaces of the calling thread, and the PID namespace of its children.
func (s Spec) unshare() error {
	flags := unix.CLONE_NEWPID | unix.CLONE_NEWIPC
	if !s.Sockets.Internet {
		flags |= unix.CLONE_NEWNET
	}
	if err := unix.Unshare(flags); err != nil {
		return fmt.Errorf("create namespaces: %w", err)
	}
	if s.Sockets.Internet {
		return nil
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("enable the loopback interface: %w", err)
	}
	defer unix.Close(fd)
	loopback, _ := unix.NewIfreq("lo") // fails only for a name that is too long
	loopback.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, loopback); err != nil {
		return fmt.Errorf("enable the loopback interface: %w", err)
	}
	return nil
}

// dropCapabilities removes the capabilities of the calling thread. A program of root gets them again, unless
// no_new_privs is set.
func dropCapabilities() error {
	var none [2]unix.CapUserData
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	return nil
}

// restrict applies the Landlock rules and the seccomp filter of the sandbox to the calling thread.
func (s Spec) restrict() error {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	if s.hasLimits() {
		if err := s.applyLimits(); err != nil {
			return err
		}
	}
	sockets := s.Sockets
	if s.Sandbox.HasNamespaces() { // the namespaces hide the host's sockets
		sockets = restrict.Sockets{Unix: true, Internet: true}
	}
	if s.Sandbox != wire.SandboxNamespaces {
		if err := restrict.Landlock(s.landlockFiles(), sockets); err != nil {
			return err
		}
	}
	return restrict.Seccomp(sockets, !s.Sandbox.HasNamespaces())
}

// landlockFiles returns the files that the program may use.
func (s Spec) landlockFiles() restrict.Files {
	files := restrict.Files{Read: []string{"/"}, Write: []string{"/tmp", "/dev"}}
	if s.Overlay {
		files.Write = []string{"/"}
	}
	if !s.Sandbox.HasNamespaces() {
		files = restrict.Files{
			Read:     []string{"/proc"},
			Write:    mountns.Devices(),
			Unlisted: s.Unlisted,
			Hidden:   s.Hidden,
		}
	}
	for _, b := range s.allMounts() {
		switch {
		case !s.Sandbox.HasNamespaces() && b.ReadOnly:
			files.Read = append(files.Read, b.Real)
		case !s.Sandbox.HasNamespaces():
			files.Write = append(files.Write, b.Real)
		case !b.ReadOnly:
			files.Write = append(files.Write, b.Path)
		}
	}
	if s.Sandbox.HasNamespaces() {
		// A job can make these paths lead to a read-only mount. A rule for that would also apply to the same files on
		// the host's writable mount, such as /proc/self/exe.
		files.Write = slices.DeleteFunc(files.Write, isOnReadOnlyMount)
	}
	return files
}

func isOnReadOnlyMount(path string) bool {
	var stat unix.Statfs_t
	return unix.Statfs(path, &stat) == nil && stat.Flags&unix.ST_RDONLY != 0
}

// An initProcess is process 1 of a PID namespace. It mounts /proc, reaps orphans, and exits when this process
// stops it or dies. The kernel then kills all processes of the namespace.
//
// The program cannot be process 1 itself, because the kernel would discard every signal for which it has no
// handler. Executing this binary once more would add a third to the cost of a sandboxed task, so the process is a
// plain fork.
type initProcess struct {
	pid  int
	conn int // a socket whose other end the process reads
}

// start forks the process, and waits until it has mounted /proc. The calling thread must have unshared its PID
// namespace.
func (p *initProcess) start() error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	// The child must never run a signal handler of the Go runtime.
	var all, old unix.Sigset_t
	for i := range all.Val {
		all.Val[i] = ^all.Val[i]
	}
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &all, &old); err != nil {
		return err
	}
	pid, errno := forkInit(&initState{
		theirs:    uintptr(pair[1]),
		ours:      uintptr(pair[0]),
		proc:      [6]byte{'/', 'p', 'r', 'o', 'c'},
		ignore:    [4]uint64{1},
		arguments: argumentMemory(),
	})
	err = unix.PthreadSigmask(unix.SIG_SETMASK, &old, nil)
	unix.Close(pair[1])
	if errno != 0 || err != nil {
		return cmp.Or(err, error(errno))
	}
	p.pid, p.conn = int(pid), pair[0]
	var result [1]byte
	n, err := unix.Read(p.conn, result[:])
	for errors.Is(err, unix.EINTR) {
		n, err = unix.Read(p.conn, result[:])
	}
	switch {
	case n != 1:
		return cmp.Or(err, errors.New("process 1 has exited"))
	case result[0] != 0:
		return unix.Errno(result[0])
	}
	return nil
}

// stop ends the PID namespace, and waits until all of its processes have exited.
func (p *initProcess) stop() {
	unix.Close(p.conn)
	_, _ = waitFor(p.pid) // an error means that the process has already been reaped
}

// sigsetBytes is the size of the kernel's signal set.
const sigsetBytes = 8

// initState holds all memory that the child of forkInit uses, because it cannot allocate.
type initState struct {
	theirs, ours uintptr   // the child's and the parent's end of a socket pair
	proc         [6]byte   // "/proc" as a C string
	ignore       [4]uint64 // a struct sigaction with SIG_IGN
	arguments    []byte    // the memory that /proc/1/cmdline shows
	result       byte      // the errno of mounting /proc
}

// argumentMemory returns the memory with this process's command line. The strings of [os.Args] refer to that memory,
// in which they follow each other with a NUL byte between them.
func argumentMemory() []byte {
	return unsafe.Slice(unsafe.StringData(os.Args[0]), len(strings.Join(os.Args, " ")))
}

// forkInit forks this thread, and returns only in the parent. The child has no Go runtime, so it must make only raw
// system calls, and must not grow its stack. Package syscall follows the same rules between fork and exec.
//
//go:nosplit
//go:norace
//go:nocheckptr
func forkInit(s *initState) (pid uintptr, errno syscall.Errno) {
	pid, _, errno = syscall.RawSyscall6(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if pid != 0 || errno != 0 {
		return pid, errno
	}
	const flags = unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	for i := range s.arguments { // the options name paths of the host
		s.arguments[i] = 0
	}
	// The child keeps its capabilities, so the program cannot inspect it, or use the descriptors that it inherits.
	// Some of those are directories of the host, so the child also closes them. That needs Linux 5.9.
	_, _, _ = syscall.RawSyscall6(unix.SYS_CLOSE, s.ours, 0, 0, 0, 0, 0)
	_, _, _ = syscall.RawSyscall6(unix.SYS_CLOSE_RANGE, 3, s.theirs-1, 0, 0, 0, 0)
	_, _, _ = syscall.RawSyscall6(unix.SYS_CLOSE_RANGE, s.theirs+1, math.MaxInt32, 0, 0, 0, 0)
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(unix.SIGCHLD), uintptr(unsafe.Pointer(&s.ignore)), 0, sigsetBytes, 0, 0)
	_, _, errno = syscall.RawSyscall6(unix.SYS_MOUNT, uintptr(unsafe.Pointer(&s.proc[1])), uintptr(unsafe.Pointer(&s.proc[0])), uintptr(unsafe.Pointer(&s.proc[1])), flags, 0, 0)
	s.result = byte(errno)
	_, _, _ = syscall.RawSyscall6(unix.SYS_CHDIR, uintptr(unsafe.Pointer(&s.proc[0])), 0, 0, 0, 0, 0) // leave the host's /proc
	_, _, _ = syscall.RawSyscall6(unix.SYS_WRITE, s.theirs, uintptr(unsafe.Pointer(&s.result)), 1, 0, 0, 0)
	_, _, _ = syscall.RawSyscall6(unix.SYS_READ, s.theirs, uintptr(unsafe.Pointer(&s.result)), 1, 0, 0, 0)
	for {
		_, _, _ = syscall.RawSyscall6(unix.SYS_EXIT_GROUP, 0, 0, 0, 0, 0, 0)
	}
}
