//go:build linux && (amd64 || arm64)

package seccomp

import (
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/filter"
)

// Install installs the filter of a job's network on the calling thread, and passes it to the [Worker] that listens
// on socket. If scope is not nil, it also has the effect of [Confine]: a thread can have only one such filter. The
// caller must be locked to its thread, and must execute the worker's program next.
func Install(socket string, scope *Scope) error { return handOver(socket, networkFilter(), scope) }

// Confine restricts the connections of the calling thread to scope, with the help of the [Supervisor] that listens
// on socket. The caller must be locked to its thread. It must also call [restrict.Seccomp], which denies the other
// ways to reach a socket.
func Confine(socket string, scope *Scope) error {
	rules := []filter.Rule{intercept(unix.SYS_CONNECT)}
	if len(scope.Ports) > 0 {
		rules = append(rules, intercept(unix.SYS_LISTEN))
	}
	return handOver(socket, filter.Filter{Rules: rules, Default: filter.Allow}, scope)
}

// handOver installs f, and passes its notification descriptor to the supervisor at socket.
func handOver(socket string, f filter.Filter, scope *Scope) error {
	pilot, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = unix.Connect(pilot, &unix.SockaddrUnix{Name: socket})
	}
	if err != nil {
		return fmt.Errorf("connect to the pilot's network socket: %w", err)
	}
	if peer, err := unix.GetsockoptUcred(pilot, unix.SOL_SOCKET, unix.SO_PEERCRED); err != nil || int(peer.Uid) != os.Geteuid() {
		return errors.New("the pilot's network socket is closed or belongs to another user")
	}
	listener, err := loadFilter(f)
	if err != nil {
		return fmt.Errorf("intercept system calls: %w", err)
	}
	defer unix.Close(listener) // a process that has it could answer its own calls

	message, err := wire.EncodeLocal(handover{listener, scope})
	if err != nil {
		return err
	}
	answer := make([]byte, 256)
	conn := os.NewFile(uintptr(pilot), "pilot")
	defer conn.Close()
	_, _ = conn.Write(message)
	_ = unix.Shutdown(pilot, unix.SHUT_WR)
	if n, _ := conn.Read(answer); string(answer[:n]) != handoverOK {
		return fmt.Errorf("the pilot cannot take over the seccomp filter: %s", answer[:n])
	}
	return nil
}

// handoverOK is the pilot's answer when it has taken over the filter.
const handoverOK = "taken"

// maxHandover is the size in bytes at which the supervisor stops reading a handover.
const maxHandover = 1 << 20

// A handover is the message with which a process passes its filter to a [Supervisor].
type handover struct {
	Listener int // the number of the notification descriptor
	Scope    *Scope
}

func loadFilter(f filter.Filter) (listener int, err error) {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	// Without SPEC_ALLOW, older kernels slow the program down with mitigations that are meant for
	// sandboxes. WAIT_KILLABLE_RECV (Linux 5.19) keeps signals from interrupting a call that the pilot has
	// half done.
	for _, more := range []uintptr{unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, 0} {
		flags := unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW | more
		if listener, err = f.Install(flags); err == nil {
			return listener, nil
		}
	}
	return 0, err
}

// networkFilter returns the filter that selects the calls to intercept.
func networkFilter() filter.Filter {
	withAddress := filter.Between(5, 1, math.MaxUint32)
	rules := []filter.Rule{
		// Disable io_uring, because connections made through it would bypass the filter. Libraries then
		// fall back to ordinary system calls.
		{Call: unix.SYS_IO_URING_SETUP, Action: filter.Return(unix.ENOSYS)},
		intercept(unix.SYS_SENDTO, withAddress),
		intercept(unix.SYS_RECVFROM, withAddress),
		intercept(unix.SYS_IOCTL, filter.Between(1, unix.SIOCGIFNAME, unix.SIOCGIFINDEX)),
		intercept(unix.SYS_SOCKET, filter.Is(0, unix.AF_NETLINK), filter.Is(2, unix.NETLINK_ROUTE)),
		intercept(unix.SYS_GETSOCKOPT, filter.Is(1, unix.SOL_SOCKET), filter.Is(2, unix.SO_ERROR)),
	}
	for _, call := range []uint32{
		unix.SYS_SENDMSG, unix.SYS_RECVMSG, unix.SYS_SENDMMSG, unix.SYS_RECVMMSG, unix.SYS_CONNECT, unix.SYS_BIND, unix.SYS_LISTEN,
		unix.SYS_ACCEPT, unix.SYS_ACCEPT4, unix.SYS_GETSOCKNAME, unix.SYS_GETPEERNAME, unix.SYS_UNAME,
	} {
		rules = append(rules, intercept(call))
	}
	return filter.Filter{Rules: rules, Default: filter.Allow}
}

func intercept(call uint32, when ...filter.Condition) filter.Rule {
	return filter.Rule{Call: call, Action: filter.Notify, When: when}
}
