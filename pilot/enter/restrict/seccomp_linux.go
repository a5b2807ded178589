//go:build amd64 || arm64

package restrict

import (
	"math"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/internal/filter"
)

// Seccomp installs a filter on the calling thread that allows only the system calls of ordinary programs, and only
// the given sockets. Any other call fails with ENOSYS, as on a kernel that lacks it, so that libraries fall back to
// an older one. Set shared if the program shares the host's files and processes, because it has no namespaces. The
// caller must be locked to its thread, and must have set no_new_privs.
func Seccomp(sockets Sockets, shared bool) error {
	rules := append(commonRules(), socketRules(sockets)...)
	if shared {
		rules = append(rules, sharedHostRules()...)
	}
	if shared && ABI() < truncateABI {
		rules = append(rules, truncateRules()...)
	}
	calls := slices.Concat(ordinaryCalls(), architectureCalls(), scientificCalls())
	slices.Sort(calls) // saves most of the time that the filter needs to sort the rules
	rules = slices.Grow(rules, len(calls))
	for _, call := range calls {
		rules = append(rules, allow(call))
	}

	_, err := filter.Filter{Rules: rules, Default: filter.Return(unix.ENOSYS)}.Install(0)
	return err
}

func allow(call uint32, when ...filter.Condition) filter.Rule {
	return filter.Rule{Call: call, Action: filter.Allow, When: when}
}

func fail(call uint32, errno unix.Errno, when ...filter.Condition) filter.Rule {
	return filter.Rule{Call: call, Action: filter.Return(errno), When: when}
}

func deny(call uint32, when ...filter.Condition) filter.Rule { return fail(call, unix.EPERM, when...) }

// absent returns a rule that treats a system call like an unlisted one.
func absent(call uint32) filter.Rule { return fail(call, unix.ENOSYS) }

// ignore returns a rule that makes a system call return 0 without running it.
func ignore(call uint32, when ...filter.Condition) filter.Rule { return fail(call, 0, when...) }

// commonRules returns the rules for every sandbox. These calls must never be added to the allowed ones:
//   - clone3, whose flags a filter cannot read;
//   - those of io_uring, whose operations bypass seccomp;
//   - those of keyrings, which hold the user's Kerberos and AFS tickets and belong to no namespace;
//   - bpf, perf_event_open, userfaultfd and syslog, which observe the host or are common in attacks on the kernel.
func commonRules() []filter.Rule {
	// See personality(2). Debuggers turn off the randomization of addresses.
	const query, linux32, uname26, noRandomize = math.MaxUint32, 0x8, 0x20000, 0x40000
	rules := []filter.Rule{
		// A new user namespace has all capabilities.
		deny(unix.SYS_CLONE, filter.Has(0, unix.CLONE_NEWUSER)),
		deny(unix.SYS_UNSHARE, filter.Has(0, unix.CLONE_NEWUSER)),
		// Once the pilot has exited, a program could answer the calls that are meant for it.
		deny(unix.SYS_SECCOMP, filter.Has(1, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER)),
		// These requests type into a terminal.
		deny(unix.SYS_IOCTL, filter.Is(1, unix.TIOCSTI)),
		deny(unix.SYS_IOCTL, filter.Is(1, unix.TIOCLINUX)),
		allow(unix.SYS_PERSONALITY, filter.Is(0, query)),
		allow(unix.SYS_PERSONALITY, filter.Masked(0, ^uint32(linux32|uname26|noRandomize), 0)),
	}
	if KernelIsAtLeast(4, 8) { // in earlier versions, a tracer can change a call after the filter has allowed it
		rules = append(rules, allow(unix.SYS_PTRACE))
	}
	return rules
}

// socketRules allows only the listed sockets. Other families, such as vsock, ignore network namespaces.
func socketRules(s Sockets) (rules []filter.Rule) {
	ofType := func(kind uint32) filter.Condition { return filter.Masked(1, 0xf, kind) }
	if s.Unix {
		rules = append(rules, allow(unix.SYS_SOCKET, filter.Is(0, unix.AF_UNIX)))
	} else { // one of a pair of datagram sockets can send to any socket file
		rules = append(rules,
			allow(unix.SYS_SOCKETPAIR, ofType(unix.SOCK_STREAM)),
			allow(unix.SYS_SOCKETPAIR, ofType(unix.SOCK_SEQPACKET)),
			deny(unix.SYS_SOCKETPAIR))
	}
	if s.OwnUnix { // these types ignore the address of a message
		rules = append(rules,
			allow(unix.SYS_SOCKET, filter.Is(0, unix.AF_UNIX), ofType(unix.SOCK_STREAM)),
			allow(unix.SYS_SOCKET, filter.Is(0, unix.AF_UNIX), ofType(unix.SOCK_SEQPACKET)))
	}

	switch {
	case s.Internet:
		for _, family := range []uint32{unix.AF_INET, unix.AF_INET6, unix.AF_NETLINK} {
			rules = append(rules, allow(unix.SYS_SOCKET, filter.Is(0, family)))
		}
	case len(s.Ports) > 0:
		// Landlock's rules for ports do not cover Multipath TCP, TCP Fast Open, or listen without bind.
		for _, family := range []uint32{unix.AF_INET, unix.AF_INET6} {
			rules = append(rules,
				allow(unix.SYS_SOCKET, filter.Is(0, family), ofType(unix.SOCK_STREAM), filter.Is(2, 0)),
				allow(unix.SYS_SOCKET, filter.Is(0, family), ofType(unix.SOCK_STREAM), filter.Is(2, unix.IPPROTO_TCP)))
		}
		rules = append(rules,
			deny(unix.SYS_SENDTO, filter.Has(3, unix.MSG_FASTOPEN)),
			deny(unix.SYS_SENDMSG, filter.Has(2, unix.MSG_FASTOPEN)),
			deny(unix.SYS_SENDMMSG, filter.Has(3, unix.MSG_FASTOPEN)))
		if !s.NeedSupervisor() {
			rules = append(rules, deny(unix.SYS_LISTEN))
		}
	}
	return append(rules, deny(unix.SYS_SOCKET))
}

// sharedHostRules protects the user's other processes and files as far as a filter can.
func sharedHostRules() []filter.Rule {
	rules := []filter.Rule{allow(unix.SYS_PRLIMIT64, filter.Is(0, 0)), deny(unix.SYS_PRLIMIT64)}
	// The IDs of System V objects can be guessed.
	for _, call := range []uint32{
		unix.SYS_SHMGET, unix.SYS_SHMAT, unix.SYS_SHMCTL,
		unix.SYS_SEMGET, unix.SYS_SEMOP, unix.SYS_SEMTIMEDOP, unix.SYS_SEMCTL,
		unix.SYS_MSGGET, unix.SYS_MSGSND, unix.SYS_MSGRCV, unix.SYS_MSGCTL,
		unix.SYS_MQ_OPEN, unix.SYS_MQ_UNLINK,
	} {
		rules = append(rules, absent(call))
	}

	// Landlock does not check an open for neither reading nor writing, which is enough to control a terminal or device.
	rules = append(rules, absent(unix.SYS_OPENAT2))
	for call, flags := range openCalls() {
		rules = append(rules, deny(call, filter.Has(flags, unix.O_ACCMODE)))
	}

	// Nor does it check extended attributes, except through an open file.
	for _, call := range []uint32{
		unix.SYS_GETXATTR, unix.SYS_LGETXATTR, unix.SYS_GETXATTRAT, unix.SYS_LISTXATTR, unix.SYS_LLISTXATTR, unix.SYS_LISTXATTRAT,
		unix.SYS_SETXATTR, unix.SYS_LSETXATTR, unix.SYS_SETXATTRAT, unix.SYS_REMOVEXATTR, unix.SYS_LREMOVEXATTR, unix.SYS_REMOVEXATTRAT,
	} {
		rules = append(rules, fail(call, unix.EOPNOTSUPP))
	}
	return rules
}

// truncateRules denies the ways to truncate a file without opening it for writing, which old versions of Landlock
// allow.
func truncateRules() []filter.Rule {
	rules := []filter.Rule{deny(unix.SYS_TRUNCATE)}
	for call, flags := range openCalls() {
		rules = append(rules, deny(call, filter.Masked(flags, unix.O_TRUNC|unix.O_ACCMODE, unix.O_TRUNC|unix.O_RDONLY)))
	}
	return rules
}
