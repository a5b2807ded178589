package access

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Localhost returns an identifier of this process's loopback interface. Processes that share the interface
// get the same value.
func Localhost() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		name, _ := os.Hostname()
		return name
	}
	namespace, _ := os.Readlink("/proc/thread-self/ns/net")
	return strings.TrimSpace(string(boot)) + " " + namespace
}

// FromOwnUser reports whether the loopback TCP connection c was made by this user or by root.
func FromOwnUser(c net.Conn) bool {
	from := c.RemoteAddr().(*net.TCPAddr).AddrPort()
	to := c.LocalAddr().(*net.TCPAddr).AddrPort()
	s, ok := lookupSockDiag(from, to)
	if !ok {
		s, ok = findInTable(from, to)
	}
	// Accept root only for an open socket, because the kernel shows the closed sockets of any user as
	// root's.
	if s.uid == 0 {
		return ok && s.open
	}
	return ok && s.uid == os.Getuid()
}

type socket struct {
	uid  int
	open bool
}

// lookupSockDiag looks up one socket with sock_diag(7). That takes microseconds regardless of the number of
// sockets.
func lookupSockDiag(from, to netip.AddrPort) (s socket, ok bool) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return s, false
	}
	defer unix.Close(fd)

	host := binary.NativeEndian
	packet := make([]byte, unix.NLMSG_HDRLEN+56)
	host.PutUint32(packet, uint32(len(packet)))
	host.PutUint16(packet[4:], unix.SOCK_DIAG_BY_FAMILY)
	host.PutUint16(packet[6:], unix.NLM_F_REQUEST)

	request := packet[unix.NLMSG_HDRLEN:] // struct inet_diag_req_v2
	request[0] = unix.AF_INET6
	request[1] = unix.IPPROTO_TCP
	if from.Addr().Is4() {
		request[0] = unix.AF_INET
	}
	binary.BigEndian.PutUint16(request[8:], from.Port())
	binary.BigEndian.PutUint16(request[10:], to.Port())
	copy(request[12:], from.Addr().AsSlice())
	copy(request[28:], to.Addr().AsSlice())
	host.PutUint64(request[48:], 1<<64-1) // no cookie

	if _, err := unix.Write(fd, packet); err != nil {
		return s, false
	}

	packet = make([]byte, 1024)
	n, _ := unix.Read(fd, packet)
	answer := packet[unix.NLMSG_HDRLEN:] // struct inet_diag_msg
	// Check the peer's port too: for a closed connection the kernel may return a listening socket, which
	// has no peer.
	ok = n >= unix.NLMSG_HDRLEN+72 && host.Uint16(packet[4:]) == unix.SOCK_DIAG_BY_FAMILY && binary.BigEndian.Uint16(answer[6:]) == to.Port()
	return socket{int(host.Uint32(answer[64:])), host.Uint32(answer[68:]) != 0}, ok
}

// Columns of /proc/net/tcp.
const (
	columnLocal  = 1
	columnRemote = 2
	columnState  = 3
	columnUID    = 7
	columnInode  = 9

	stateListen = "0A"
)

// findInTable is like lookupSockDiag but reads /proc/net, for kernels without the sock_diag module.
func findInTable(from, to netip.AddrPort) (s socket, ok bool) {
	local := procFormats(from)
	remote := procFormats(to)
	for row := range table("tcp", "tcp6") {
		if slices.Contains(local, row[columnLocal]) && slices.Contains(remote, row[columnRemote]) {
			uid, err := strconv.Atoi(row[columnUID])
			return socket{uid, row[columnInode] != "0"}, err == nil
		}
	}
	return s, false
}

// SeenListening reports whether the kernel lists a listener at a port of localhost. Unlike a trial
// connection, this does not disturb a server.
func SeenListening(port uint16) bool {
	var addresses []string
	for _, a := range []string{"127.0.0.1", "0.0.0.0", "::1", "::"} {
		addresses = append(addresses, procFormats(netip.AddrPortFrom(netip.MustParseAddr(a), port))...)
	}
	for row := range table("tcp", "tcp6") {
		if row[columnState] == stateListen && slices.Contains(addresses, row[columnLocal]) {
			return true
		}
	}
	return false
}

// procFormats returns an address in the formats of /proc/net/tcp and /proc/net/tcp6.
func procFormats(a netip.AddrPort) (list []string) {
	long := a.Addr().As16()
	for _, ip := range [][]byte{a.Addr().AsSlice(), long[:]} {
		var text []byte
		for word := range slices.Chunk(ip, 4) {
			text = fmt.Appendf(text, "%08X", binary.NativeEndian.Uint32(word))
		}
		list = append(list, fmt.Sprintf("%s:%04X", text, a.Port()))
	}
	return list
}

func table(names ...string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		for _, name := range names {
			f, err := os.Open("/proc/net/" + name)
			if err != nil {
				continue
			}
			defer f.Close()
			for lines := bufio.NewScanner(f); lines.Scan(); {
				if row := strings.Fields(lines.Text()); len(row) > columnInode && !yield(row) {
					return
				}
			}
		}
	}
}
