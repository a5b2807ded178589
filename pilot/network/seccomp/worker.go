//go:build linux && (amd64 || arm64)

package seccomp

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/agent/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/sock"
)

const enterTimeout = time.Minute

// A Worker answers the intercepted system calls of all processes of one worker.
type Worker struct {
	net     *Network
	name    string
	addr    netip.Addr
	router  sock.Router
	entry   *net.UnixListener // socket through which the worker's processes pass their seccomp filters to the pilot
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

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
	entry, err := net.ListenUnix("unix", &net.UnixAddr{Name: "@zorilla-" + rand.Text()})
	if err != nil {
		return nil, err
	}
	w := &Worker{
		net: n, name: roster.Name(rank), addr: roster.Addr(rank), router: router, entry: entry,
		unclaimed: make(map[uint64]accepted), waiting: make(map[netip.AddrPort]*netip.AddrPort),
		peers: make(map[uint64]*netip.AddrPort), diverted: make(map[uint16]bool), netlink: make(map[uint64]int),
		proxies: make(map[netip.AddrPort]*proxy), proxyAt: make(map[netip.AddrPort]*proxy), reserved: make(map[uint16]net.Listener),
	}
	w.ctx, w.cancel = context.WithCancel(ctx)
	n.mu.Lock()
	n.workers[w.addr] = w
	n.mu.Unlock()
	w.running.Go(w.acceptFilters)
	return w, nil
}

// Socket returns the name of the Unix socket to pass to [Install].
func (w *Worker) Socket() string { return w.entry.Addr().String() }

// Close removes the worker from the network. The intercepted calls of its processes fail from now on.
func (w *Worker) Close() {
	w.cancel()
	w.entry.Close()
	w.closeProxies()
	w.running.Wait()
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

// acceptFilters accepts seccomp filters from the processes of this user.
func (w *Worker) acceptFilters() {
	for {
		conn, err := w.entry.AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil { // no descriptor is free
			time.Sleep(pollInterval) //nolint:forbidigo // no event reports that a descriptor is free again
			continue
		}
		var peer *unix.Ucred
		raw, _ := conn.SyscallConn()
		_ = raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
		if err != nil || int(peer.Uid) != os.Geteuid() {
			conn.Close()
			continue
		}
		w.running.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(w.ctx, func() { conn.Close() })()
			answer := handoverOK
			if err := w.takeFilter(conn, int(peer.Pid)); err != nil {
				answer = err.Error()
			}
			_, _ = io.WriteString(conn, answer)
		})
	}
}

func (w *Worker) takeFilter(conn net.Conn, pid int) error {
	_ = conn.SetDeadline(time.Now().Add(enterTimeout))
	var number [4]byte
	if _, err := io.ReadFull(conn, number[:]); err != nil {
		return err
	}
	fd, err := descriptorOf(pid, int(binary.NativeEndian.Uint32(number[:])))
	if err != nil {
		return fmt.Errorf("pidfd_getfd (needs Linux 5.9 and kernel.yama.ptrace_scope 0 or 1): %w", err)
	}
	_ = unix.IoctlSetInt(fd, unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP) // speeds up notifications on Linux 6.6 and later
	_ = unix.SetNonblock(fd, true)
	w.running.Go(func() { w.serve(os.NewFile(uintptr(fd), "filter")) })
	return nil
}

// serve answers the system calls that one seccomp filter intercepts, until no process uses the filter any
// more.
func (w *Worker) serve(listener *os.File) {
	defer listener.Close()
	defer context.AfterFunc(w.ctx, func() { listener.Close() })()
	raw, _ := listener.SyscallConn()
	for w.ctx.Err() == nil {
		var events int16
		err := raw.Read(func(fd uintptr) bool {
			events = ready(int(fd), unix.POLLIN, 0)
			return events != 0
		})
		if err != nil { // a signal makes the listener report an error, and Go's poller remembers that until the next event
			_ = raw.Control(func(fd uintptr) { events = ready(int(fd), unix.POLLIN, int(pollInterval.Milliseconds())) })
		}
		if events&unix.POLLHUP != 0 {
			return
		} else if events&unix.POLLIN == 0 {
			continue
		}
		c := &call{listener: raw}
		if _, err := c.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&c.notification)); err != nil {
			continue // a signal has interrupted the call
		}
		err = w.handle(c)
		if b, ok := errors.AsType[*blocked](err); ok {
			w.running.Go(func() { c.finish(c.wait(b)) })
		} else {
			c.finish(err)
		}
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
