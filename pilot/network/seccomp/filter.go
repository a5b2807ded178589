//go:build linux && (amd64 || arm64)

package seccomp

import (
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/enter/filter"
	"github.com/zorilla-grid/zorilla/pilot/network/sock"
)

// Install installs the seccomp filter on the calling thread and passes its notification descriptor to the
// pilot that listens on socket. The caller must be locked to its thread, and must execute the worker's
// program next.
func Install(socket string) error {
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
	listener, err := loadFilter(networkFilter())
	if err != nil {
		return fmt.Errorf("intercept system calls: %w", err)
	}
	answer := make([]byte, 256)
	conn := os.NewFile(uintptr(pilot), "pilot")
	_, _ = conn.Write(sock.Uint32(listener))
	if n, _ := conn.Read(answer); string(answer[:n]) != handoverOK {
		return fmt.Errorf("the pilot cannot take over the seccomp filter: %s", answer[:n])
	}
	return nil
}

// handoverOK is the pilot's answer when it has taken over the filter.
const handoverOK = "taken"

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
