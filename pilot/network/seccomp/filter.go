//go:build linux && (amd64 || arm64)

package seccomp

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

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
	listener, err := loadFilter()
	if err != nil {
		return fmt.Errorf("install a seccomp filter with user notification: %w", err)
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

func loadFilter() (listener int, err error) {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	code := filter()
	program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	// Without SPEC_ALLOW, older kernels slow the program down with mitigations that are meant for
	// sandboxes. WAIT_KILLABLE_RECV (Linux 5.19) keeps signals from interrupting a call that the pilot has
	// half done.
	for _, more := range []uintptr{unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, 0} {
		flags := unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW | more
		fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
		if errno == 0 {
			return int(fd), nil
		}
		err = errno
	}
	return 0, err
}

// A condition holds when the low 32 bits of a system call's argument lie in a range.
type condition struct{ arg, low, high uint32 }

// filter returns the BPF program that selects the calls to intercept.
func filter() []unix.SockFilter {
	const number, architecture, arguments = 0, 4, 16 // offsets in struct seccomp_data
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	jump := func(test uint16, k uint32, yes, no int) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | test, K: k, Jt: uint8(yes), Jf: uint8(no)}
	}
	result := func(k uint32) unix.SockFilter { return unix.SockFilter{Code: unix.BPF_RET, K: k} }
	native := uint32(unix.AUDIT_ARCH_X86_64)
	if runtime.GOARCH == "arm64" {
		native = unix.AUDIT_ARCH_AARCH64
	}
	allow := result(unix.SECCOMP_RET_ALLOW)
	code := []unix.SockFilter{
		load(architecture), jump(unix.BPF_JEQ, native, 1, 0), allow, load(number),
		// Disable io_uring, because connections made through it would bypass the filter. Libraries then
		// fall back to ordinary system calls.
		jump(unix.BPF_JEQ, unix.SYS_IO_URING_SETUP, 0, 1), result(unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)),
	}
	catch := func(call uint32, when ...condition) {
		code = append(code, jump(unix.BPF_JEQ, call, 0, 3*len(when)+2))
		for i, c := range when {
			toAllow := 3*(len(when)-i) - 2
			code = append(code, load(arguments+8*c.arg), jump(unix.BPF_JGE, c.low, 0, toAllow+1), jump(unix.BPF_JGT, c.high, toAllow, 0))
		}
		code = append(code, result(unix.SECCOMP_RET_USER_NOTIF), allow)
	}
	withAddress := condition{5, 1, 1<<32 - 1}
	catch(unix.SYS_SENDTO, withAddress)
	catch(unix.SYS_RECVFROM, withAddress)
	catch(unix.SYS_IOCTL, condition{1, unix.SIOCGIFNAME, unix.SIOCGIFINDEX})
	catch(unix.SYS_SOCKET, condition{0, unix.AF_NETLINK, unix.AF_NETLINK}, condition{2, unix.NETLINK_ROUTE, unix.NETLINK_ROUTE})
	catch(unix.SYS_GETSOCKOPT, condition{1, unix.SOL_SOCKET, unix.SOL_SOCKET}, condition{2, unix.SO_ERROR, unix.SO_ERROR})
	for _, call := range []uint32{
		unix.SYS_SENDMSG, unix.SYS_RECVMSG, unix.SYS_SENDMMSG, unix.SYS_RECVMMSG, unix.SYS_CONNECT, unix.SYS_BIND, unix.SYS_LISTEN,
		unix.SYS_ACCEPT, unix.SYS_ACCEPT4, unix.SYS_GETSOCKNAME, unix.SYS_GETPEERNAME, unix.SYS_UNAME,
	} {
		catch(call)
	}
	return append(code, allow)
}
