package testbed

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// Linux310 returns a host on which alice's programs see the system calls of Linux 3.10. That is the kernel
// of RHEL 7, and the oldest one still in use. Her login shell installs a seccomp filter that makes newer
// system calls and socket options fail as they do on that kernel. The version that uname reports is
// unchanged.
func Linux310(name string) Oddity { return filtered(name, seccompFilter(unix.SYS_FINIT_MODULE)) }

// Linux418 is like [Linux310], but with the system calls of Linux 4.18, the kernel of RHEL 8.
func Linux418(name string) Oddity { return filtered(name, seccompFilter(unix.SYS_RSEQ)) }

// Ubuntu2404 returns a host on which alice can create a user namespace, but cannot mount in it. AppArmor has that
// effect on Ubuntu 24.04.
func Ubuntu2404(name string) Oddity {
	return filtered(name, append(denyCall(unix.SYS_MOUNT, unix.EACCES), allowCall))
}

// RHEL7 is like [Linux310], but alice cannot mount in a user namespace either.
func RHEL7(name string) Oddity {
	return filtered(name, append(denyCall(unix.SYS_MOUNT, unix.EACCES), seccompFilter(unix.SYS_FINIT_MODULE)...))
}

// NoUserNamespaces returns a host on which no login can create a user namespace. Unlike on the other hosts with a
// filter, setuid programs work.
func NoUserNamespaces(name string) Oddity {
	return filteredByRoot(name, slices.Concat(
		denyCall(unix.SYS_CLONE3, unix.ENOSYS), // a filter cannot read the flags of this call
		denyIf(unix.SYS_CLONE, unix.BPF_JSET, unix.CLONE_NEWUSER),
		denyIf(unix.SYS_UNSHARE, unix.BPF_JSET, unix.CLONE_NEWUSER)))
}

// EnginesOnly returns a host on which Podman and Apptainer can create containers in user namespaces, but the pilot
// cannot. The AppArmor profiles of Ubuntu 24.04 have that effect. This host only forbids ambient capabilities,
// which those engines do not need.
func EnginesOnly(name string) Oddity {
	return filteredByRoot(name, denyIf(unix.SYS_PRCTL, unix.BPF_JEQ, unix.PR_CAP_AMBIENT))
}

// WithoutFlock returns a command prefix for root, under which flock(2) fails as it does on Lustre without the
// option flock.
func WithoutFlock() []string { return filteredByRoot("", denyCall(unix.SYS_FLOCK, unix.ENOSYS)).start }

// filteredByRoot returns a host whose sshd runs with a seccomp filter that consists of deny, and allows all other calls.
func filteredByRoot(name string, deny []unix.SockFilter) Oddity {
	program := append(deny, allowCall)
	script := fmt.Sprintf(`%s; syscall(%d, %d, %d, $filter, 0, 0) == 0 or die "filter: $!"; exec @ARGV`,
		perlFilter(program), unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER)
	return Oddity{Name: name, start: []string{"/usr/bin/perl", "-e", script}}
}

var allowCall = unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW}

// denyCall returns the part of a seccomp filter that makes a system call fail.
func denyCall(call uint32, errno syscall.Errno) []unix.SockFilter {
	return []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offCall},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, Jf: 1, K: call},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
	}
}

// denyIf is like denyCall, but applies only if the comparison of the first argument with value is true.
func denyIf(call uint32, comparison uint16, value uint32) []unix.SockFilter {
	return []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offCall},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, Jf: 3, K: call},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offArg0},
		{Code: unix.BPF_JMP | comparison | unix.BPF_K, Jf: 1, K: value},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
	}
}

// filtered returns a host on which alice's login shell installs a seccomp filter.
func filtered(name string, filter []unix.SockFilter) Oddity {
	const shell = "/usr/local/bin/old-kernel"
	return Oddity{Name: name, Shell: shell, Setup: fmt.Sprintf("cat >%s <<'E'\n%sE\nchmod 755 %[1]s", shell, filteredShell(filter))}
}

// filteredShell returns a program that installs the filter and then executes bash. It is written in Perl,
// which every Debian system has.
func filteredShell(program []unix.SockFilter) string {
	return fmt.Sprintf(`#!/usr/bin/perl
%s;
syscall(%[2]d, %[3]d, 1, 0, 0, 0) == 0 && syscall(%[2]d, %[4]d, %[5]d, $filter, 0, 0) == 0 or die "filter: $!";
exec {"/bin/bash"} "bash", @ARGV;
`, perlFilter(program), unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER)
}

// perlFilter returns Perl statements that set $filter to a struct sock_fprog with the program.
func perlFilter(program []unix.SockFilter) string {
	var b strings.Builder
	for _, i := range program {
		fmt.Fprintf(&b, "%x", binary.LittleEndian.AppendUint32([]byte{byte(i.Code), byte(i.Code >> 8), i.Jt, i.Jf}, i.K))
	}
	return fmt.Sprintf(`my $program = pack("H*", "%s"); my $filter = pack("Sx6P", %d, $program)`, b.String(), len(program))
}

// Offsets in struct seccomp_data (seccomp(2)), on a little-endian machine.
const (
	offCall = 0
	offArch = 4
	offArg0 = 16
	offArg1 = 16 + 8
	offArg2 = 16 + 16
)

// seccompFilter returns a seccomp filter that makes system calls newer than lastCall fail.
func seccompFilter(lastCall uint32) []unix.SockFilter {
	load := func(off uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: off}
	}
	jump := func(op uint16, k uint32, yes, no uint8) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | op | unix.BPF_K, Jt: yes, Jf: no, K: k}
	}
	ret := func(k uint32) unix.SockFilter { return unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: k} }
	fails := func(e syscall.Errno) unix.SockFilter { return ret(unix.SECCOMP_RET_ERRNO | uint32(e)) }
	return []unix.SockFilter{
		load(offArch),
		jump(unix.BPF_JEQ, auditArch, 0, 5), // calls of other architectures are allowed
		load(offCall),
		// System calls are numbered in the order in which they were added to the kernel.
		jump(unix.BPF_JGT, lastCall, 4, 0),
		jump(unix.BPF_JEQ, unix.SYS_SETSOCKOPT, 0, 2),
		load(offArg1),
		jump(unix.BPF_JEQ, unix.IPPROTO_TCP, 2, 0),
		ret(unix.SECCOMP_RET_ALLOW),
		fails(unix.ENOSYS),
		load(offArg2),
		jump(unix.BPF_JEQ, unix.TCP_NOTSENT_LOWAT, 0, 1), // added in Linux 3.12
		fails(unix.ENOPROTOOPT),
		ret(unix.SECCOMP_RET_ALLOW),
	}
}

const emulator = "/usr/bin/qemu-aarch64-static"

// emulate runs a command in a user namespace with an identity mapping of IDs, in which the emulator runs
// aarch64 programs. The flag F makes the kernel open the emulator immediately; see admin-guide/binfmt-misc
// in the kernel's documentation. Since Linux 6.7, each user namespace has its own binfmt_misc table, so
// the machine is not affected.
const emulate = `unshare --user --mount /bin/sh -c '
	until grep -qs 65536 /proc/self/uid_map && grep -qs 65536 /proc/self/gid_map; do sleep 0.01; done
	exec /bin/sh -ec "$0" "$@"' '
	mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
	printf %s "$0" >/proc/sys/fs/binfmt_misc/register
	exec "$@"' "$0" "$@" &
tries=0
while [ "$(readlink /proc/$!/ns/user)" = "$(readlink /proc/self/ns/user)" ]; do
	tries=$((tries + 1))
	[ $tries -lt 1000 ] && kill -0 $! 2>/dev/null || exit 1
	sleep 0.01
done
echo 0 0 65536 >/proc/$!/uid_map && echo 0 0 65536 >/proc/$!/gid_map || { kill $!; exit 1; }
wait $!`

const formatAArch64 = `:qemu-aarch64:M::\x7f\x45\x4c\x46\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00:` +
	`\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff:` + emulator + `:F`

// AArch64 returns a host that appears to its users to have 64-bit ARM processors. ARM programs run in an
// emulator, and the host's own programs run natively. It skips the test if the emulator or the kernel
// support is missing.
func AArch64(t testing.TB, name string) Oddity {
	t.Helper()
	if os.Getenv(Env) == "install" {
		require(t, "qemu-user-static")
	} else {
		require(t)
	}
	if _, err := os.Stat(emulator); err != nil {
		t.Skipf("needs the emulator from the Debian package qemu-user-static: %v", err)
	}
	if out, err := exec.CommandContext(t.Context(), "/bin/sh", "-c", emulate, formatAArch64, "true").CombinedOutput(); err != nil {
		t.Skipf("needs binfmt_misc in user namespaces (Linux 6.7 or later): %v: %s", err, out)
	}
	return Oddity{
		Name: name,
		Setup: `mv /usr/bin/uname /usr/bin/uname.real
cat >/usr/bin/uname <<'E'
#!/bin/sh
case $* in
-m) echo aarch64 ;;
*) exec /usr/bin/uname.real "$@" ;;
esac
E
chmod 755 /usr/bin/uname
echo 22 >/proc/sys/net/ipv4/ip_unprivileged_port_start`,
		start: []string{"/bin/sh", "-c", emulate, formatAArch64},
	}
}

var auditArch = map[string]uint32{"amd64": unix.AUDIT_ARCH_X86_64, "arm64": unix.AUDIT_ARCH_AARCH64}[runtime.GOARCH]
