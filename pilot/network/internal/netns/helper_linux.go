package netns

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

const (
	innerFD, outerFD = 3, 4 // the helper's connections to the pilot, one for each namespace

	loIndex, innerIndex, outerIndex = 1, 100, 101 // high indexes, because kernels put tunnel devices into each new namespace
	outerName                       = "outer"
)

// Helper is the main function of the process that holds a worker's namespaces. It has one thread in each
// network namespace. It starts in the inner one, and exits when the pilot closes its connections.
func Helper(rank int, device string) error {
	// A scheduler sends these to all processes of a job.
	signal.Ignore(unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGUSR1, unix.SIGUSR2)
	runtime.LockOSThread()

	addr := roster.Addr(rank)
	thread := unix.Gettid()
	// Without ARP a device sends to its own hardware address, so both ends of the veth pair get the same
	// address.
	link := sock.Link{Name: device, Index: innerIndex, Flags: unix.IFF_NOARP, Hardware: sock.HardwareAddr(addr), Prefix: netip.PrefixFrom(addr, sock.PrefixBits)}

	var outside int
	made := make(chan error)
	go func() {
		runtime.LockOSThread()
		var err error
		outside, err = makeOuter(link, thread)
		made <- err
		serveSockets(outerFD)
	}()
	if err := <-made; err != nil {
		return err
	}

	inside, raw, err := makeInner(link, roster.Name(rank))
	if err != nil {
		return err
	}

	// Drop all capabilities, because workers may follow /proc/THREAD/exe only if the thread has no more
	// capabilities than they have.
	var none [2]unix.CapUserData
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
		return err
	}

	if err := unix.Sendmsg(innerFD, sock.Uint32(thread), unix.UnixRights(outside, inside, raw), nil, 0); err != nil {
		return err
	}
	serveSockets(innerFD)
	return nil
}

// The requests that the helper answers with new sockets.
const (
	requestTCP  = iota // one TCP socket
	requestPair        // two connected Unix sockets
)

// serveSockets answers each request that it reads from conn by sending new sockets of this thread's namespace.
func serveSockets(conn uintptr) {
	f := os.NewFile(conn, "pilot")
	request := make([]byte, 1)
	for {
		if _, err := f.Read(request); err != nil {
			return
		}
		fds := newSockets(request[0])
		if fds == nil || unix.Sendmsg(int(conn), request, unix.UnixRights(fds...), nil, 0) != nil {
			_, _ = f.Write(request)
		}
		for _, fd := range fds {
			unix.Close(fd)
		}
	}
}

// newSockets returns the sockets for a request, or nil if they cannot be created.
func newSockets(request byte) []int {
	if request == requestPair {
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return nil
		}
		return pair[:]
	}
	fd, err := sock.Host()
	if err != nil {
		return nil
	}
	return []int{fd}
}

func makeOuter(inner sock.Link, innerThread int) (packets int, err error) {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return 0, fmt.Errorf("create a network namespace: %w", err)
	}
	clearSysctls("conf/all/rp_filter", "conf/default/rp_filter")

	const peer = 1 // VETH_INFO_PEER
	outer := inner
	outer.Name = outerName
	outer.Index = outerIndex
	err = netlinkRequest(unix.RTM_NEWLINK, outer.Describe(sock.Attr(unix.IFLA_LINKINFO, sock.Attr(unix.IFLA_INFO_KIND, []byte("veth")),
		sock.Attr(unix.IFLA_INFO_DATA, sock.Attr(peer, inner.Describe(sock.Attr(unix.IFLA_NET_NS_PID, sock.Uint32(innerThread))))))))
	if err != nil {
		return 0, fmt.Errorf("create a veth device: %w", err)
	}

	if err := errors.Join(up(loIndex), up(outerIndex),
		netlinkRequest(unix.RTM_NEWROUTE, sock.Route(defaultRoute(), unix.RT_TABLE_LOCAL, unix.RT_SCOPE_HOST, unix.RTN_LOCAL, loIndex)),
		netlinkRequest(unix.RTM_NEWROUTE, sock.Route(netip.PrefixFrom(inner.Prefix.Addr(), 32), unix.RT_TABLE_LOCAL, unix.RT_SCOPE_UNIVERSE, unix.RTN_UNREACHABLE, 0)),
	); err != nil {
		return 0, fmt.Errorf("configure the outer network namespace: %w", err)
	}
	return packetSocket(outerIndex)
}

func makeInner(link sock.Link, name string) (packets, raw int, err error) {
	clearSysctls("ip_unprivileged_port_start")
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+link.Name+"/disable_ipv6", []byte("1"), 0) // avoid an IPv6 address that has no connectivity
	if err := errors.Join(unix.Sethostname([]byte(name)), up(loIndex), up(innerIndex), netlinkRequest(unix.RTM_NEWADDR, link.Address()),
		netlinkRequest(unix.RTM_NEWROUTE, sock.Route(defaultRoute(), unix.RT_TABLE_MAIN, unix.RT_SCOPE_LINK, unix.RTN_UNICAST, innerIndex)),
	); err != nil {
		return 0, 0, fmt.Errorf("configure the worker's network namespace: %w", err)
	}
	// The host's name server may be on localhost. This socket prevents the kernel from refusing the
	// worker's queries to that server.
	dns, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err := errors.Join(err, unix.BindToDevice(dns, "lo"), unix.SetsockoptInt(dns, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), unix.Bind(dns, &unix.SockaddrInet4{Port: sock.DNSPort})); err != nil {
		return 0, 0, fmt.Errorf("bind the DNS port: %w", err)
	}
	if raw, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW); err != nil {
		return 0, 0, fmt.Errorf("create a raw socket: %w", err)
	}
	packets, err = packetSocket(loIndex)
	return packets, raw, err
}

func defaultRoute() netip.Prefix { return netip.PrefixFrom(netip.IPv4Unspecified(), 0) }

// clearSysctls sets IPv4 sysctls of this thread's namespace to 0, if /proc/sys is writable.
func clearSysctls(names ...string) {
	for _, name := range names {
		_ = os.WriteFile("/proc/sys/net/ipv4/"+name, []byte("0"), 0)
	}
}

func up(index int) error {
	return netlinkRequest(unix.RTM_SETLINK, slices.Concat(sock.Uint32(0), sock.Uint32(index), sock.Uint32(unix.IFF_UP), sock.Uint32(unix.IFF_UP)))
}

// netlinkRequest sends one netlink request that configures this thread's namespace, and waits for the result.
func netlinkRequest(kind int, body []byte) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if _, err := unix.Write(fd, sock.Message(kind, unix.NLM_F_REQUEST|unix.NLM_F_ACK|unix.NLM_F_CREATE, 1, 0, body)); err != nil {
		return err
	}
	answer := make([]byte, 1024)
	if _, err := unix.Read(fd, answer); err != nil {
		return err
	}
	if errno := -int32(binary.NativeEndian.Uint32(answer[unix.NLMSG_HDRLEN:])); errno != 0 {
		return unix.Errno(errno)
	}
	return nil
}
