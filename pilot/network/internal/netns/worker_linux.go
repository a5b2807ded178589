package netns

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// helperTimeout bounds the wait for an answer of the helper process that holds the worker's namespaces.
const helperTimeout = time.Minute

// A Worker is the pilot's side of one worker's namespaces.
type Worker struct {
	addr         netip.Addr
	router       sock.Router
	ctx          context.Context
	nsenter      string
	helper       *exec.Cmd
	proc         string // /proc directory of the helper's inner thread
	inner, outer channel
	packets      []*os.File
	raw          *os.File // sends packets within the inner namespace
	watching     sync.WaitGroup

	mu       sync.Mutex
	pending  map[packet]bool // SYNs that the router is handling, recorded so that their retransmissions are ignored
	diverted map[netip.AddrPort]*sock.Hold
}

// Start creates a worker's namespaces. It starts the current executable with the arguments in command,
// followed by a rank and a device name. That process must pass the two values to [Helper]. The caller must
// close the Worker.
func Start(ctx context.Context, command []string, rank int, router sock.Router) (_ *Worker, err error) {
	w := &Worker{addr: roster.Addr(rank), router: router, ctx: ctx, pending: make(map[packet]bool), diverted: make(map[netip.AddrPort]*sock.Hold)}
	if w.nsenter, err = exec.LookPath("nsenter"); err != nil {
		return nil, errors.New("no nsenter on the PATH")
	}

	var stderr strings.Builder
	device, _ := sock.Interface()
	w.helper = &exec.Cmd{Path: "/proc/self/exe", Args: append(command, strconv.Itoa(rank), device), Env: []string{"GOMAXPROCS=1"}, Stderr: &stderr}
	w.helper.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWNET | unix.CLONE_NEWUTS,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: os.Geteuid(), HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: os.Getegid(), HostID: os.Getegid(), Size: 1}},
		AmbientCaps: []uintptr{unix.CAP_SYS_ADMIN, unix.CAP_NET_ADMIN, unix.CAP_NET_RAW, unix.CAP_NET_BIND_SERVICE},
	}

	if err := w.startHelper(); err != nil {
		w.Close()
		return nil, err
	}

	thread, fds, err := w.inner.receive(3)
	if err != nil {
		w.Close()
		return nil, errors.New(cmp.Or(strings.TrimSpace(stderr.String()), err.Error()))
	}

	w.proc = "/proc/" + strconv.Itoa(int(thread))
	w.raw = os.NewFile(uintptr(fds[2]), "raw")
	for i, fd := range fds[:2] {
		f := os.NewFile(uintptr(fd), "packets")
		w.packets = append(w.packets, f)
		w.watching.Go(func() { w.watch(f, i == 1) })
	}
	return w, nil
}

func (w *Worker) startHelper() error {
	for _, c := range []*channel{&w.inner, &w.outer} {
		theirs, err := c.open()
		if err != nil {
			return err
		}
		defer theirs.Close()
		w.helper.ExtraFiles = append(w.helper.ExtraFiles, theirs)
	}
	err := w.helper.Start()
	if errors.Is(err, unix.ENOSPC) {
		return errors.New("the sysctl user.max_user_namespaces or user.max_net_namespaces allows no more namespaces")
	} else if errno, ok := errors.AsType[unix.Errno](err); ok {
		return fmt.Errorf("create a user namespace: %w", errno)
	}
	return err
}

// Close stops the helper process that holds the namespaces. The namespaces disappear with their last
// process and socket.
func (w *Worker) Close() {
	for _, f := range w.packets {
		_ = f.SetReadDeadline(time.Now())
	}
	w.watching.Wait()
	w.raw.Close()
	w.inner.close()
	w.outer.close()
	if w.helper.Process != nil {
		_ = w.helper.Process.Kill()
		_ = w.helper.Wait()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.diverted {
		h.Close()
	}
}

// Entry returns the specification that package enter needs to start a program in the namespaces.
func (w *Worker) Entry() enter.Spec {
	kinds := []string{"user", "net", "uts"}
	return enter.Spec{Namespaces: &enter.Namespaces{Proc: w.proc, Kinds: kinds, NSEnter: w.nsenter, Program: w.proc + "/exe"}}
}

func (w *Worker) outerSocket() (int, error) {
	fd, err := w.outer.socket()
	if err == nil {
		if err = unix.BindToDevice(fd, outerName); err != nil {
			unix.Close(fd)
		}
	}
	return fd, err
}

// Dial connects to a port of the worker, with another worker's address as the source.
func (w *Worker) Dial(ctx context.Context, from netip.AddrPort, port uint16) (net.Conn, error) {
	return sock.Maker(w.outerSocket).DialFrom(ctx, from, netip.AddrPortFrom(w.addr, port))
}

// DialOwn connects to a port on the worker's localhost or its address, as a process of the worker would.
func (w *Worker) DialOwn(ctx context.Context, port uint16) (net.Conn, error) {
	inner := sock.Maker(w.inner.socket)
	if c, err := inner.Dial(ctx, sock.Localhost(0), sock.Localhost(port)); err == nil {
		return c, nil
	}
	return inner.Dial(ctx, netip.AddrPortFrom(w.addr, 0), netip.AddrPortFrom(w.addr, port))
}

// SocketPair returns two connected Unix sockets of the worker's network namespace.
func (w *Worker) SocketPair() (a, b *os.File, err error) {
	fds, err := w.inner.ask(requestPair, 2)
	if err != nil {
		return nil, nil, err
	}
	return os.NewFile(uintptr(fds[0]), "socket"), os.NewFile(uintptr(fds[1]), "socket"), nil
}

// Divert passes the worker's connections to a port of localhost to the router.
func (w *Worker) Divert(port uint16) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := sock.Localhost(port)
	if w.diverted[at] != nil {
		return nil
	}
	h, err := sock.Maker(w.inner.socket).Hold(w.ctx, at)
	if err == nil {
		w.diverted[at] = h
	}
	return err
}

// Deliver sends a UDP datagram to a port of the worker, with from as its source. It drops datagrams from
// IPv6 sources.
func (w *Worker) Deliver(from netip.AddrPort, port uint16, data []byte) {
	to := netip.AddrPortFrom(w.addr, port)
	if from.Addr().IsLoopback() {
		to = sock.Localhost(port)
	}
	if from.Addr().Is4() {
		w.inject(to, datagram(from, to, data))
	}
}

func (w *Worker) inject(to netip.AddrPort, packet []byte) {
	if raw, err := w.raw.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Sendto(int(fd), packet, 0, sock.Sockaddr(to)) })
	}
}

// watch passes the SYNs and datagrams that the worker sends over a device to the router. When it is
// stopped, it first drains the queued packets.
func (w *Worker) watch(packets *os.File, loopback bool) {
	defer packets.Close()
	buf := make([]byte, sock.MTU)

	next := func(fd uintptr) bool {
		n, err := unix.Read(int(fd), buf)
		switch p, data, ok := parse(buf[:max(n, 0)]); {
		case !ok: // ignore any other packet
		case !p.udp:
			w.connect(p, loopback)
		case !loopback || (p.to.Addr().IsLoopback() && p.to.Port() == sock.DNSPort):
			w.router.Send(p.from.Port(), p.to, data)
		}
		return !errors.Is(err, unix.EAGAIN)
	}

	raw, _ := packets.SyscallConn()
	for raw.Read(next) == nil {
	}
	_ = raw.Control(func(fd uintptr) {
		for left := 1000; left > 0 && next(fd); left-- {
		}
	})
}

func (w *Worker) connect(syn packet, loopback bool) {
	w.mu.Lock()
	hold := w.diverted[syn.to]
	skip := w.pending[syn] || (loopback && (hold == nil || hold.FilledBy(syn.from)))
	if !skip {
		w.pending[syn] = true
	}
	w.mu.Unlock()
	if skip {
		return
	}

	side := sock.Maker(w.outerSocket)
	if loopback {
		side = w.inner.socket
	}
	w.router.Connect(syn.from.Port(), syn.to, sock.Pending{
		Accept: func() (net.Conn, error) { return side.Dial(w.ctx, syn.to, syn.from) },
		Refuse: func() { w.inject(syn.from, resetPacket(syn)) },
		Done: func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			delete(w.pending, syn)
		},
	})
}

// A channel is the pilot's connection to one thread of the helper process that holds the worker's
// namespaces.
type channel struct {
	mu   sync.Mutex
	conn *net.UnixConn
}

func (c *channel) open() (theirs *os.File, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	ours := os.NewFile(uintptr(pair[0]), "helper")
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		unix.Close(pair[1])
		return nil, err
	}
	c.conn = conn.(*net.UnixConn)
	return os.NewFile(uintptr(pair[1]), "pilot"), nil
}

func (c *channel) close() {
	if c.conn != nil {
		c.conn.Close()
	}
}

// socket returns a TCP socket of the thread's namespace.
func (c *channel) socket() (int, error) {
	fds, err := c.ask(requestTCP, 1)
	if err != nil {
		return -1, err
	}
	return fds[0], nil
}

// ask sends a request, and returns the want descriptors of its answer.
func (c *channel) ask(request byte, want int) ([]int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := c.conn.Write([]byte{request}); err != nil {
		return nil, err
	}
	_, fds, err := c.receive(want)
	return fds, err
}

// receive reads a message with a number and exactly want descriptors.
func (c *channel) receive(want int) (number uint32, fds []int, err error) {
	_ = c.conn.SetReadDeadline(time.Now().Add(helperTimeout))
	data := make([]byte, 4)
	control := make([]byte, unix.CmsgSpace(4*want))
	_, n, _, _, err := c.conn.ReadMsgUnix(data, control)
	if err != nil {
		return 0, nil, fmt.Errorf("read the reply of the namespace helper: %w", err)
	}
	if list, _ := unix.ParseSocketControlMessage(control[:n]); len(list) == 1 {
		fds, _ = unix.ParseUnixRights(&list[0])
	}
	if len(fds) != want {
		for _, fd := range fds {
			unix.Close(fd)
		}
		return 0, nil, unix.EMFILE
	}
	return binary.NativeEndian.Uint32(data), fds, nil
}
