//go:build amd64 || arm64

package restrict

import (
	"fmt"
	"math"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Seccomp installs a filter on the calling thread that denies the system calls with which a program could leave a
// sandbox, and the sockets that it must not create. Set shared if the program shares the host's files and
// processes, because it has no namespaces. The caller must be locked to its thread, and must have set
// no_new_privs.
func Seccomp(sockets Sockets, shared bool) error {
	rules := append(commonRules(), socketRules(sockets)...)
	if shared {
		rules = append(rules, sharedHostRules()...)
	}
	if shared && ABI() < truncateABI {
		rules = append(rules, truncateRules()...)
	}
	return install(rules)
}

func install(rules []rule) error {
	code := compile(rules)
	program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return fmt.Errorf("install a seccomp filter: %w", errno)
	}
	return nil
}

// A rule makes a system call fail with errno if all conditions hold. An errno of 0 allows the call. The first rule
// that applies decides, and calls without one are allowed.
type rule struct {
	call  uint32
	errno unix.Errno
	when  []condition
}

// A condition holds if the low 32 bits of an argument, masked, have a value.
type condition struct{ arg, mask, value uint32 }

func is(arg, value uint32) condition { return condition{arg, math.MaxUint32, value} }
func has(arg, flag uint32) condition { return condition{arg, flag, flag} }

func allow(call uint32, when ...condition) rule { return rule{call, 0, when} }
func deny(call uint32, when ...condition) rule  { return rule{call, unix.EPERM, when} }

// absent returns a rule that makes a system call fail with ENOSYS, as on a kernel that lacks the call. Libraries then
// fall back to an older system call, if there is one.
func absent(call uint32) rule { return rule{call, unix.ENOSYS, nil} }

// succeed is the errno of a rule that makes a system call return 0 without running it.
const succeed = unix.SECCOMP_RET_DATA + 1

func ignore(call uint32, when ...condition) rule { return rule{call, succeed, when} }

func commonRules() []rule {
	return []rule{
		// A new user namespace has all capabilities, which the calls that mount and join namespaces need.
		deny(unix.SYS_CLONE, has(0, unix.CLONE_NEWUSER)),
		deny(unix.SYS_UNSHARE, has(0, unix.CLONE_NEWUSER)),
		absent(unix.SYS_CLONE3),
		deny(unix.SYS_SETNS),
		// The operations of io_uring bypass seccomp.
		absent(unix.SYS_IO_URING_SETUP),
		// Keyrings hold the user's Kerberos and AFS tickets, and belong to no namespace.
		absent(unix.SYS_KEYCTL),
		absent(unix.SYS_ADD_KEY),
		absent(unix.SYS_REQUEST_KEY),
		// These interfaces observe the host, or are common in attacks on the kernel.
		deny(unix.SYS_BPF),
		deny(unix.SYS_PERF_EVENT_OPEN),
		deny(unix.SYS_USERFAULTFD),
		deny(unix.SYS_SYSLOG),
		// These requests type into a terminal.
		deny(unix.SYS_IOCTL, is(1, unix.TIOCSTI)),
		deny(unix.SYS_IOCTL, is(1, unix.TIOCLINUX)),
	}
}

// socketRules allows only the listed sockets. Other families, such as vsock, ignore network namespaces.
func socketRules(s Sockets) (rules []rule) {
	ofType := func(kind uint32) condition { return condition{1, 0xf, kind} }
	if s.Unix {
		rules = append(rules, allow(unix.SYS_SOCKET, is(0, unix.AF_UNIX)))
	} else { // one of a pair of datagram sockets can send to any socket file
		rules = append(rules,
			allow(unix.SYS_SOCKETPAIR, ofType(unix.SOCK_STREAM)),
			allow(unix.SYS_SOCKETPAIR, ofType(unix.SOCK_SEQPACKET)),
			deny(unix.SYS_SOCKETPAIR))
	}
	switch {
	case s.Internet:
		for _, family := range []uint32{unix.AF_INET, unix.AF_INET6, unix.AF_NETLINK} {
			rules = append(rules, allow(unix.SYS_SOCKET, is(0, family)))
		}
	case len(s.Ports) > 0:
		// Landlock's rules for ports do not cover Multipath TCP, TCP Fast Open, or listen without bind.
		for _, family := range []uint32{unix.AF_INET, unix.AF_INET6} {
			rules = append(rules,
				allow(unix.SYS_SOCKET, is(0, family), ofType(unix.SOCK_STREAM), is(2, 0)),
				allow(unix.SYS_SOCKET, is(0, family), ofType(unix.SOCK_STREAM), is(2, unix.IPPROTO_TCP)))
		}
		rules = append(rules,
			deny(unix.SYS_SENDTO, has(3, unix.MSG_FASTOPEN)),
			deny(unix.SYS_SENDMSG, has(2, unix.MSG_FASTOPEN)),
			deny(unix.SYS_SENDMMSG, has(3, unix.MSG_FASTOPEN)),
			deny(unix.SYS_LISTEN))
	}
	return append(rules, deny(unix.SYS_SOCKET))
}

// sharedHostRules protects the user's other processes as far as a filter can.
func sharedHostRules() []rule {
	rules := []rule{allow(unix.SYS_PRLIMIT64, is(0, 0)), deny(unix.SYS_PRLIMIT64)}
	// The IDs of System V objects can be guessed.
	for _, call := range []uint32{
		unix.SYS_SHMGET, unix.SYS_SHMAT, unix.SYS_SHMCTL,
		unix.SYS_SEMGET, unix.SYS_SEMOP, unix.SYS_SEMTIMEDOP, unix.SYS_SEMCTL,
		unix.SYS_MSGGET, unix.SYS_MSGSND, unix.SYS_MSGRCV, unix.SYS_MSGCTL,
		unix.SYS_MQ_OPEN, unix.SYS_MQ_UNLINK,
	} {
		rules = append(rules, absent(call))
	}
	return rules
}

// truncateRules denies the ways to truncate a file without opening it for writing, which old versions of Landlock
// allow.
func truncateRules() []rule {
	withoutWriting := func(arg uint32) []condition {
		return []condition{{arg, unix.O_TRUNC | unix.O_ACCMODE, unix.O_TRUNC | unix.O_RDONLY}, {arg, unix.O_TRUNC | unix.O_ACCMODE, unix.O_TRUNC | unix.O_ACCMODE}}
	}
	rules := []rule{deny(unix.SYS_TRUNCATE), absent(unix.SYS_OPENAT2)}
	for call, flags := range openCalls() {
		for _, c := range withoutWriting(flags) {
			rules = append(rules, deny(call, c))
		}
	}
	return rules
}

// compile returns the BPF program for rules. The system calls of other architectures have other numbers, so they
// all fail.
func compile(rules []rule) []unix.SockFilter {
	const (
		number, architecture, arguments = 0, 4, 16 // offsets in struct seccomp_data
		x32                             = 1 << 30  // marks the calls of the x32 ABI
	)
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	jump := func(test uint16, k uint32, yes, no int) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | test, K: k, Jt: uint8(yes), Jf: uint8(no)}
	}
	result := func(errno unix.Errno) unix.SockFilter {
		if errno == 0 {
			return unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}
		}
		return unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(errno)&unix.SECCOMP_RET_DATA}
	}
	code := []unix.SockFilter{
		load(architecture), jump(unix.BPF_JEQ, nativeArchitecture, 1, 0), result(unix.ENOSYS),
		load(number), jump(unix.BPF_JGE, x32, 0, 1), result(unix.ENOSYS),
	}
	// Each rule begins and ends with the call's number in the accumulator.
	for _, r := range rules {
		if len(r.when) == 0 {
			code = append(code, jump(unix.BPF_JEQ, r.call, 0, 1), result(r.errno))
			continue
		}
		code = append(code, jump(unix.BPF_JEQ, r.call, 0, 3*len(r.when)+2))
		for i, c := range r.when {
			mask := unix.SockFilter{Code: unix.BPF_ALU | unix.BPF_AND, K: c.mask}
			code = append(code, load(arguments+8*c.arg), mask, jump(unix.BPF_JEQ, c.value, 0, 3*(len(r.when)-i)-2))
		}
		code = append(code, result(r.errno), load(number))
	}
	return append(code, result(0))
}
