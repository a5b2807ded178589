//go:build linux && (amd64 || arm64)

package seccomp

import (
	"context"
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// links returns the only two interfaces that a worker sees, so that a program cannot choose a wrong one.
// Programs query interfaces through netlink, as getifaddrs does, or through the ioctls of netdevice(7).

func (w *Worker) links() (lo, own sock.Link) {
	const up = unix.IFF_UP | unix.IFF_RUNNING | unix.IFF_LOWER_UP
	own = w.net.link
	own.Type = unix.ARPHRD_ETHER
	own.Flags = up
	own.Hardware = sock.HardwareAddr(w.addr)
	own.Prefix = netip.PrefixFrom(w.addr, sock.PrefixBits)
	return sock.Link{Name: "lo", Index: 1, Type: unix.ARPHRD_LOOPBACK, Flags: up | unix.IFF_LOOPBACK, Hardware: make([]byte, 6), Prefix: netip.PrefixFrom(sock.Localhost(0).Addr(), 8)}, own
}

func netlinkAddr(id int) []byte {
	return slices.Concat(sock.Uint32(unix.AF_NETLINK), sock.Uint32(id), sock.Uint32(0))
}

func (w *Worker) netlinkID(s socket) (id int, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	id, ok = w.netlink[s.cookie]
	return id, ok
}

// openNetlink gives the program a Unix socket to the pilot in place of a netlink socket.
func (w *Worker) openNetlink(c *call) error {
	if !c.traceable() {
		return errPass
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer unix.Close(pair[1])
	cookie := cookieOf(pair[1])
	w.mu.Lock()
	w.netlink[cookie] = int(c.thread)
	w.mu.Unlock()
	w.running.Go(func() { w.serveNetlink(os.NewFile(uintptr(pair[0]), "netlink"), cookie) })
	return errors.Join(unix.SetNonblock(pair[1], c.args[1]&unix.SOCK_NONBLOCK != 0), c.installFD(pair[1], c.args[1]))
}

// traceable reports whether the pilot may copy the thread's descriptors. Programs that hold secret keys
// forbid that.
func (c *call) traceable() bool {
	_, err := descriptorOf(int(c.thread), -1)
	return errors.Is(err, unix.EBADF)
}

func (w *Worker) bindNetlink(c *call, raw []byte) error {
	if !c.fetchSocket() {
		return errPass
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, ok := w.netlink[c.socket.cookie]; !ok {
		return errPass
	}
	if id := binary.NativeEndian.Uint32(raw[4:]); id != 0 {
		w.netlink[c.socket.cookie] = int(id)
	}
	return nil
}

func (w *Worker) serveNetlink(conn *os.File, cookie uint64) {
	defer conn.Close()
	defer context.AfterFunc(w.ctx, func() { conn.Close() })()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.netlink, cookie)
	}()

	for {
		buf := make([]byte, 2048) // the fields that a short request omits read as zero
		if _, err := conn.Read(buf); err != nil {
			return
		}

		kind := binary.NativeEndian.Uint16(buf[4:])
		flags := binary.NativeEndian.Uint16(buf[6:])
		seq := binary.NativeEndian.Uint32(buf[8:])
		id, _ := w.netlinkID(socket{cookie: cookie})
		reply := func(kind, flags int, body []byte) { _, _ = conn.Write(sock.Message(kind, flags, int(seq), id, body)) }
		end := func(errno syscall.Errno) {
			reply(unix.NLMSG_ERROR, 0, append(sock.Uint32(-int(errno)), buf[:unix.NLMSG_HDRLEN]...))
		}

		const get = unix.RTM_GETLINK - unix.RTM_NEWLINK // rtnetlink message types come in groups of four: new, delete, get, set
		dump := kind%4 == get && flags&unix.NLM_F_DUMP != 0
		switch found := w.lookup(kind, dump, buf[unix.NLMSG_HDRLEN:]); {
		case dump:
			for _, body := range found {
				reply(int(kind-get), unix.NLM_F_MULTI, body)
			}
			reply(unix.NLMSG_DONE, unix.NLM_F_MULTI, sock.Uint32(0))
		case found == nil:
			end(unix.EOPNOTSUPP)
		default:
			reply(int(kind-get), 0, found[0])
			if flags&unix.NLM_F_ACK != 0 {
				end(0)
			}
		}
	}
}

// lookup returns the interfaces, addresses or routes that a netlink request asks for.
func (w *Worker) lookup(kind uint16, dump bool, request []byte) (found [][]byte) {
	const operational = 6 // IF_OPER_UP
	lo, own := w.links()
	switch family := request[0]; {
	case kind == unix.RTM_GETLINK:
		for _, l := range []sock.Link{lo, own} {
			if dump || int(binary.NativeEndian.Uint32(request[4:])) == l.Index {
				found = append(found, l.Describe(sock.Attr(unix.IFLA_TXQLEN, sock.Uint32(1000)), sock.Attr(unix.IFLA_OPERSTATE, []byte{operational})))
			}
		}
	case family != unix.AF_UNSPEC && family != unix.AF_INET && family != unix.AF_PACKET: // the worker has no addresses of other families
	case kind == unix.RTM_GETADDR:
		found = append(found, lo.Address(), own.Address())
	case kind == unix.RTM_GETROUTE:
		route := sock.Route(own.Prefix, unix.RT_TABLE_MAIN, unix.RT_SCOPE_LINK, unix.RTN_UNICAST, own.Index)
		found = append(found, append(route, sock.Attr(unix.RTA_PREFSRC, w.addr.AsSlice())...))
	}
	return found
}

// sizeofIfreq is the size of struct ifreq: a name followed by a value.
const sizeofIfreq = 40

func inet(a netip.Addr) []byte { return socket{}.encode(netip.AddrPortFrom(a, 0)) }

func (w *Worker) interfaceIoctl(c *call) error {
	request := uint32(c.args[1])
	at := c.args[2]
	if request == unix.SIOCGIFCONF {
		return w.listInterfaces(c)
	}

	_, own := w.links()
	r := c.read(at, sizeofIfreq)
	if r == nil {
		return errPass
	}

	answer := func(value []byte) error { return c.write(at+unix.IFNAMSIZ, value) }
	switch name := unix.ByteSliceToString(r[:unix.IFNAMSIZ]); {
	case request == unix.SIOCGIFNAME && int(binary.NativeEndian.Uint32(r[unix.IFNAMSIZ:])) == own.Index:
		return c.write(at, []byte(own.Name+"\x00"))
	case request == unix.SIOCGIFFLAGS && name != own.Name && name != "lo":
		return answer(sock.Uint16(0)) // report the host's other interfaces as down
	case name != own.Name:
		return errPass
	}

	const hostBits = 1<<(32-sock.PrefixBits) - 1
	switch request {
	case unix.SIOCGIFFLAGS:
		return answer(sock.Uint16(own.Flags))
	case unix.SIOCGIFADDR, unix.SIOCGIFDSTADDR:
		return answer(inet(w.addr))
	case unix.SIOCGIFBRDADDR:
		return answer(inet(address(privateBase | hostBits)))
	case unix.SIOCGIFNETMASK:
		return answer(inet(address(^uint32(hostBits))))
	case unix.SIOCGIFMTU:
		return answer(sock.Uint32(sock.MTU))
	case unix.SIOCGIFINDEX:
		return answer(sock.Uint32(own.Index))
	case unix.SIOCGIFHWADDR:
		return answer(append(sock.Uint16(own.Type), own.Hardware...))
	}
	return errPass
}

// listInterfaces fills a struct ifconf, which consists of a size and a pointer to a buffer of that size.
func (w *Worker) listInterfaces(c *call) error {
	conf := c.read(c.args[2], 16)
	if conf == nil {
		return errPass
	}
	lo, own := w.links()
	list := make([]byte, 2*sizeofIfreq)
	for i, l := range []sock.Link{lo, own} {
		copy(list[i*sizeofIfreq:], l.Name)
		copy(list[i*sizeofIfreq+unix.IFNAMSIZ:], inet(l.Prefix.Addr()))
	}
	capacity := int(binary.NativeEndian.Uint32(conf))
	at := binary.NativeEndian.Uint64(conf[8:])
	if at != 0 {
		list = list[:min(len(list), capacity-capacity%sizeofIfreq)]
		if err := c.write(at, list); err != nil {
			return err
		}
	}
	return c.write(c.args[2], sock.Uint32(len(list)))
}
