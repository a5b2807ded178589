//go:build linux && (amd64 || arm64)

package seccomp

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// A Worker answers the intercepted system calls of all processes of one worker.
type Worker struct {
	*Supervisor
	net    *Network
	name   string
	addr   netip.Addr
	router sock.Router

	connecting sync.Mutex          // held while the state of a connect is changed or read
	accepting  sync.Mutex          // held from polling a listener until the accept, which must not block
	unclaimed  map[uint64]accepted // by listener: a connection whose accept was interrupted; guarded by accepting

	mu       sync.Mutex
	peers    map[uint64]*netip.AddrPort         // by socket cookie (SO_COOKIE): the peer address that the program sees for a connection through the router
	waiting  map[netip.AddrPort]*netip.AddrPort // by local address: the peer addresses of the connects that are in progress
	diverted map[uint16]bool                    // ports of localhost that go to the router
	reserved map[uint16]net.Listener            // locks on ports of the host, see [Worker.reserve]
	netlink  map[uint64]int                     // by socket cookie (SO_COOKIE): port IDs of the sockets that emulate netlink sockets
	proxies  map[netip.AddrPort]*proxy          // the pilot's UDP sockets, by the remote address that they represent
	proxyAt  map[netip.AddrPort]*proxy
}

// Add adds a worker, which replaces any earlier worker of the same rank.
func (n *Network) Add(ctx context.Context, rank int, router sock.Router) (*Worker, error) {
	supervisor, err := listen(ctx)
	if err != nil {
		return nil, err
	}
	w := &Worker{
		net: n, name: roster.Name(rank), addr: roster.Addr(rank), router: router, Supervisor: supervisor,
		unclaimed: make(map[uint64]accepted), waiting: make(map[netip.AddrPort]*netip.AddrPort),
		peers: make(map[uint64]*netip.AddrPort), diverted: make(map[uint16]bool), netlink: make(map[uint64]int),
		proxies: make(map[netip.AddrPort]*proxy), proxyAt: make(map[netip.AddrPort]*proxy), reserved: make(map[uint16]net.Listener),
	}
	n.mu.Lock()
	n.workers[w.addr] = w
	n.mu.Unlock()
	w.start(w.handle)
	return w, nil
}

// Close removes the worker from the network. The intercepted calls of its processes fail from now on.
func (w *Worker) Close() {
	w.cancel()
	w.closeProxies()
	w.Supervisor.Close()
	for _, a := range w.unclaimed {
		unix.Close(a.fd)
	}
	for _, lock := range w.reserved {
		lock.Close()
	}
	n := w.net
	n.mu.Lock()
	defer n.mu.Unlock()
	own := func(_ endpoint, b binding) bool { return b.worker == w }
	maps.DeleteFunc(n.byRequested, own)
	maps.DeleteFunc(n.byActual, own)
	if n.workers[w.addr] == w {
		delete(n.workers, w.addr)
	}
}

// handle dispatches a call to its handler. It never blocks.
func (w *Worker) handle(c *call) error {
	switch c.number {
	case unix.SYS_BIND:
		return w.bind(c)
	case unix.SYS_LISTEN:
		return w.listen(c)
	case unix.SYS_ACCEPT, unix.SYS_ACCEPT4:
		return w.accept(c)
	case unix.SYS_CONNECT:
		return w.connect(c)
	case unix.SYS_GETSOCKOPT: // wait for Worker.refuse to finish, so that SO_ERROR does not see an intermediate state
		w.connecting.Lock()
		defer w.connecting.Unlock()
	case unix.SYS_GETSOCKNAME:
		return w.getsockname(c)
	case unix.SYS_GETPEERNAME:
		return w.getpeername(c)
	case unix.SYS_SENDTO, unix.SYS_SENDMSG, unix.SYS_SENDMMSG:
		return w.send(c)
	case unix.SYS_RECVFROM, unix.SYS_RECVMSG, unix.SYS_RECVMMSG:
		return w.receive(c)
	case unix.SYS_UNAME:
		return w.uname(c)
	case unix.SYS_SOCKET:
		return w.openNetlink(c)
	case unix.SYS_IOCTL:
		return w.interfaceIoctl(c)
	}
	return errPass
}

func (w *Worker) uname(c *call) error {
	var u unix.Utsname
	err := unix.Uname(&u)
	clear(u.Nodename[copy(u.Nodename[:], w.name):])
	if err != nil || c.write(c.args[0], unsafe.Slice((*byte)(unsafe.Pointer(&u)), unsafe.Sizeof(u))) != nil {
		return errPass
	}
	return nil
}
