//go:build linux && (amd64 || arm64)

package seccomp

import (
	"encoding/binary"
	"net/netip"
	"os"
	"slices"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// An arena is the memory of a fuzzed program: a page for the headers of messages, a page of data, and a page that
// cannot be accessed. All pointers lead into it, so neither the kernel nor the pilot can damage the test.
type arena struct{ headers, data []byte }

func newArena(t testing.TB) arena {
	page := os.Getpagesize()
	all, err := unix.Mmap(-1, 0, 3*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	check(t, err)
	t.Cleanup(func() { unix.Munmap(all) })
	check(t, unix.Mprotect(all[2*page:], unix.PROT_NONE))
	return arena{all[:page], all[2*page-256 : 2*page]}
}

func addressOf(b []byte) uintptr { return uintptr(unsafe.Pointer(&b[0])) }

// size expands a byte to a small or a huge number.
func size(b byte) uintptr {
	if b < 192 {
		return uintptr(b)
	}
	return 1<<(b-191) - 1
}

// stepSize is the number of bytes that describe a system call: its kind, its socket, and four operands.
const stepSize = 6

// run makes the system call that step describes.
func (a arena) run(sockets []int, step []byte) {
	fd := uintptr(sockets[int(step[1])%len(sockets)])
	name := addressOf(a.data[step[2]:])
	nameSize := size(step[3])
	data := addressOf(a.data[step[4]:])
	dataSize := size(step[5])
	header := addressOf(a.headers)
	vector := addressOf(a.headers[64:])
	capacity := addressOf(a.headers[96:])
	for i, word := range []uintptr{name, nameSize, vector, 2, data, dataSize, 0, 0, data, dataSize, name, nameSize, nameSize} {
		binary.NativeEndian.PutUint64(a.headers[8*i:], uint64(word))
	}

	calls := [][7]uintptr{
		{unix.SYS_BIND, fd, name, nameSize},
		{unix.SYS_CONNECT, fd, name, nameSize},
		{unix.SYS_LISTEN, fd, dataSize},
		{unix.SYS_SENDTO, fd, data, dataSize, unix.MSG_NOSIGNAL, name, nameSize},
		{unix.SYS_RECVFROM, fd, data, dataSize, 0, name, capacity},
		{unix.SYS_SENDMSG, fd, header, unix.MSG_NOSIGNAL},
		{unix.SYS_RECVMSG, fd, header, unix.MSG_TRUNC},
		{unix.SYS_SENDMMSG, fd, header, 1, unix.MSG_NOSIGNAL},
		{unix.SYS_RECVMMSG, fd, header, 1},
		{unix.SYS_GETSOCKNAME, fd, name, capacity},
		{unix.SYS_GETPEERNAME, fd, name, capacity},
		{unix.SYS_WRITE, fd, data, dataSize},
		{unix.SYS_IOCTL, fd, unix.SIOCGIFADDR, data},
		{unix.SYS_IOCTL, fd, unix.SIOCGIFNAME, data},
		{unix.SYS_IOCTL, fd, unix.SIOCGIFCONF, addressOf(a.headers[24:])},
	}
	c := calls[int(step[0])%len(calls)]
	_, _, _ = unix.Syscall6(c[0], c[1], c[2], c[3], c[4], c[5], c[6])
}

// FuzzCalls makes real system calls with arbitrary addresses, message headers and netlink requests. The pilot must
// answer each one without a panic. The calls can reach any port of localhost, so fuzz in a new network namespace.
func FuzzCalls(f *testing.F) {
	var everyCall []byte
	for i := range 15 * 5 {
		everyCall = append(everyCall, byte(i/5), byte(i%5), 0, 28, 32, 32)
	}
	request := sock.Message(unix.RTM_GETLINK, unix.NLM_F_DUMP, 1, 0, make([]byte, 16))
	for _, a := range []netip.Addr{roster.Addr(0), roster.Addr(1), netip.IPv4Unspecified(), netip.IPv6Loopback()} {
		for _, port := range []uint16{sock.DNSPort, 9} {
			address := append(socket{v6: a.Is6()}.encode(netip.AddrPortFrom(a, port)), make([]byte, 16)...)
			f.Add(everyCall, slices.Concat(address[:32], request))
		}
	}

	f.Fuzz(func(t *testing.T, steps, memory []byte) {
		w := newWorker(t)
		a := newArena(t)
		copy(a.data, memory)
		onThread(t, func() error { return Install(w.Socket(), &Scope{}) }, func() {
			var sockets []int
			for _, kind := range [][2]uintptr{
				{unix.AF_INET, unix.SOCK_STREAM}, {unix.AF_INET, unix.SOCK_DGRAM},
				{unix.AF_INET6, unix.SOCK_STREAM}, {unix.AF_INET6, unix.SOCK_DGRAM}, {unix.AF_NETLINK, unix.SOCK_RAW},
			} {
				result, _, _ := unix.Syscall(unix.SYS_SOCKET, kind[0], kind[1]|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
				fd := int(result)
				defer unix.Close(fd)
				_ = unix.BindToDevice(fd, "lo") // nothing leaves the host
				sockets = append(sockets, fd)
			}
			for ; len(steps) >= stepSize; steps = steps[stepSize:] {
				a.run(sockets, steps)
			}
		})
	})
}
