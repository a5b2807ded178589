//go:build amd64 || arm64

package restrict_test

import (
	"errors"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
)

// onThread calls confine and then f on a thread that ends afterwards.
func onThread(t testing.TB, confine func() error, f func()) {
	t.Helper()
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := errors.Join(unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), confine())
		if err == nil {
			f()
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// A probe is a system call that has no effect even if it is allowed.
type probe struct {
	name string
	call uintptr
	args [4]uintptr
	want unix.Errno
}

func (p probe) run() unix.Errno {
	_, _, errno := unix.Syscall6(p.call, p.args[0], p.args[1], p.args[2], p.args[3], 0, 0)
	return errno
}

func check(t *testing.T, confine func() error, probes []probe) {
	t.Helper()
	onThread(t, confine, func() {
		for _, p := range probes {
			if got := p.run(); got != p.want {
				t.Errorf("%s: got errno %d (%[2]v), want %d (%[3]v)", p.name, got, p.want)
			}
		}
	})
}

func withNamespaces() error {
	return restrict.Seccomp(restrict.Sockets{Unix: true, Internet: true}, false)
}

const (
	invalid  = 1<<31 - 1 // neither a descriptor, a process nor an address
	highBits = 1 << 32
)

func TestUnlistedCallsAreAbsent(t *testing.T) {
	var probes []probe
	for name, call := range map[string]uintptr{
		"mount": unix.SYS_MOUNT, "fsopen": unix.SYS_FSOPEN, "open_by_handle_at": unix.SYS_OPEN_BY_HANDLE_AT,
		"setns": unix.SYS_SETNS, "clone3": unix.SYS_CLONE3, "quotactl": unix.SYS_QUOTACTL, "keyctl": unix.SYS_KEYCTL,
		"add_key": unix.SYS_ADD_KEY, "request_key": unix.SYS_REQUEST_KEY, "bpf": unix.SYS_BPF, "syslog": unix.SYS_SYSLOG,
		"io_uring_setup": unix.SYS_IO_URING_SETUP, "io_uring_enter": unix.SYS_IO_URING_ENTER,
		"perf_event_open": unix.SYS_PERF_EVENT_OPEN, "userfaultfd": unix.SYS_USERFAULTFD,
		"a future call": 1000, "getpid of x32": unix.SYS_GETPID | 1<<30,
	} {
		probes = append(probes, probe{name, call, [4]uintptr{invalid, invalid, invalid, invalid}, unix.ENOSYS})
	}
	check(t, withNamespaces, probes)
}

func TestScientificCallsReachTheKernel(t *testing.T) {
	var probes []probe
	for name, call := range map[string]uintptr{
		"mbind": unix.SYS_MBIND, "get_mempolicy": unix.SYS_GET_MEMPOLICY, "move_pages": unix.SYS_MOVE_PAGES,
		"process_vm_readv": unix.SYS_PROCESS_VM_READV, "pidfd_getfd": unix.SYS_PIDFD_GETFD, "ptrace": unix.SYS_PTRACE,
		"sched_setaffinity": unix.SYS_SCHED_SETAFFINITY, "ioctl": unix.SYS_IOCTL, "shmat": unix.SYS_SHMAT,
		"membarrier": unix.SYS_MEMBARRIER, "io_submit": unix.SYS_IO_SUBMIT, "memfd_create": unix.SYS_MEMFD_CREATE,
	} {
		p := probe{name: name, call: call, args: [4]uintptr{invalid, invalid, invalid, invalid}}
		p.want = p.run()
		probes = append(probes, p)
	}
	check(t, withNamespaces, probes)
}

func TestArguments(t *testing.T) {
	check(t, withNamespaces, []probe{
		{"user namespace", unix.SYS_UNSHARE, [4]uintptr{unix.CLONE_NEWUSER}, unix.EPERM},
		{"clone with a user namespace", unix.SYS_CLONE, [4]uintptr{unix.CLONE_NEWUSER | unix.CLONE_FS}, unix.EPERM},
		{"unshare nothing", unix.SYS_UNSHARE, [4]uintptr{}, 0},
		{"TIOCSTI", unix.SYS_IOCTL, [4]uintptr{invalid, unix.TIOCSTI}, unix.EPERM},
		{"TIOCSTI with high bits", unix.SYS_IOCTL, [4]uintptr{invalid, unix.TIOCSTI | highBits}, unix.EPERM},
		{"filter with a listener", unix.SYS_SECCOMP, [4]uintptr{unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER}, unix.EPERM},
		{"vsock", unix.SYS_SOCKET, [4]uintptr{unix.AF_VSOCK, unix.SOCK_STREAM}, unix.EPERM},
		{"query the personality", unix.SYS_PERSONALITY, [4]uintptr{1<<32 - 1}, 0},
		{"READ_IMPLIES_EXEC", unix.SYS_PERSONALITY, [4]uintptr{0x400000}, unix.ENOSYS},
	})

	withPorts := func() error { return restrict.Seccomp(restrict.Sockets{Ports: []uint16{80}}, true) }
	check(t, withPorts, []probe{
		{"Unix socket", unix.SYS_SOCKET, [4]uintptr{unix.AF_UNIX, unix.SOCK_STREAM}, unix.EPERM},
		{"pair of datagram sockets", unix.SYS_SOCKETPAIR, [4]uintptr{unix.AF_UNIX, unix.SOCK_DGRAM}, unix.EPERM},
		{"pair of stream sockets", unix.SYS_SOCKETPAIR, [4]uintptr{unix.AF_UNIX, unix.SOCK_STREAM | unix.SOCK_CLOEXEC}, unix.EFAULT},
		{"UDP", unix.SYS_SOCKET, [4]uintptr{unix.AF_INET, unix.SOCK_DGRAM}, unix.EPERM},
		{"Multipath TCP", unix.SYS_SOCKET, [4]uintptr{unix.AF_INET, unix.SOCK_STREAM, unix.IPPROTO_MPTCP}, unix.EPERM},
		{"TCP Fast Open", unix.SYS_SENDTO, [4]uintptr{invalid, 0, 0, unix.MSG_FASTOPEN}, unix.EPERM},
		{"listen", unix.SYS_LISTEN, [4]uintptr{invalid}, unix.EPERM},
		{"limits of another process", unix.SYS_PRLIMIT64, [4]uintptr{invalid}, unix.EPERM},
		{"open only for ioctl", unix.SYS_OPENAT, [4]uintptr{invalid, 0, unix.O_ACCMODE}, unix.EPERM},
		{"open for reading and writing", unix.SYS_OPENAT, [4]uintptr{invalid, 0, unix.O_RDWR}, unix.EFAULT},
		{"openat2", unix.SYS_OPENAT2, [4]uintptr{invalid}, unix.ENOSYS},
		{"extended attribute", unix.SYS_GETXATTR, [4]uintptr{}, unix.EOPNOTSUPP},
		{"own limits", unix.SYS_PRLIMIT64, [4]uintptr{}, 0},
		{"System V memory", unix.SYS_SHMAT, [4]uintptr{invalid}, unix.ENOSYS},
	})

	withLimits := func() error { return errors.Join(restrict.KeepLimits(), withNamespaces()) }
	check(t, withLimits, []probe{
		{"sched_setaffinity", unix.SYS_SCHED_SETAFFINITY, [4]uintptr{invalid}, 0},
		{"fallocate", unix.SYS_FALLOCATE, [4]uintptr{invalid}, unix.EOPNOTSUPP},
		{"memfd_create", unix.SYS_MEMFD_CREATE, [4]uintptr{}, unix.ENOSYS},
	})
}

func TestCallsOfI386AreAbsent(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("needs an amd64 processor")
	}
	program := filepath.Join(t.TempDir(), "i386")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, "./testdata/i386").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	errno := func() int {
		cmd := exec.CommandContext(t.Context(), program)
		_ = cmd.Run() // the exit status is the result
		return cmd.ProcessState.ExitCode()
	}
	if errno() != 0 {
		t.Skip("the kernel does not have the i386 ABI")
	}

	onThread(t, withNamespaces, func() {
		if got := errno(); got != int(unix.ENOSYS) {
			t.Errorf("got errno %d, want ENOSYS", got)
		}
	})
}

// Each sandboxed task pays this cost.
func BenchmarkSeccomp(b *testing.B) {
	for b.Loop() {
		onThread(b, withNamespaces, func() {})
	}
}
