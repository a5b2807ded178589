package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

var errPortInUse = errors.New("the port is already in use on the worker's host")

// A heldPort is a port of localhost that is reserved so that no other program can bind it.
type heldPort struct {
	lock      net.Listener
	sockets   map[string]int // by address; they are bound and never listen
	announced chan struct{}
	closed    chan struct{}
}

// hold reserves a port. While another pilot of the session owns the port, hold calls served and waits.
func hold(ctx context.Context, launcher wire.NodeID, port uint16, served func()) (*heldPort, error) {
	name := &net.UnixAddr{Net: "unix", Name: fmt.Sprintf("@zorilla-share-%s-%d", launcher, port)}
	for missed := 0; ctx.Err() == nil; {
		if lock, err := net.ListenUnix("unix", name); err == nil {
			return bindPort(lock, int(port))
		}
		if c, err := net.DialUnix("unix", nil, name); err == nil {
			if err := waitForOwner(ctx, c, served); err != nil {
				return nil, err
			}
		} else {
			missed++
			if missed > 100 {
				return nil, err
			}
			time.Sleep(10 * time.Millisecond) //nolint:forbidigo // polls another process, which has just started or ended
		}
	}
	return nil, ctx.Err()
}

// waitForOwner waits until the pilot at the other end of c releases the port. It calls served once that
// pilot reports that the port is ready.
func waitForOwner(ctx context.Context, c *net.UnixConn, served func()) error {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if !ownPeer(c) {
		return errPortInUse
	}
	if _, err := c.Read(make([]byte, 1)); err == nil {
		served()
		io.Copy(io.Discard, c) //nolint:errcheck // both EOF and an error mean that the port was released
	}
	return nil
}

func ownPeer(c *net.UnixConn) (own bool) {
	raw, err := c.SyscallConn()
	return err == nil && raw.Control(func(fd uintptr) {
		peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		own = err == nil && int(peer.Uid) == os.Getuid()
	}) == nil && own
}

func bindPort(lock net.Listener, port int) (*heldPort, error) {
	h := &heldPort{lock, make(map[string]int), make(chan struct{}), make(chan struct{})}
	number := strconv.Itoa(port)
	err := h.bind("127.0.0.1:"+number, unix.AF_INET, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}})
	// Ignore an IPv6 error unless the port is in use, because many hosts have no IPv6.
	err6 := h.bind("[::1]:"+number, unix.AF_INET6, &unix.SockaddrInet6{Port: port, Addr: [16]byte{15: 1}})
	if errors.Is(errors.Join(err, err6), unix.EADDRINUSE) {
		err = errPortInUse
	} else if errors.Is(err, unix.EACCES) {
		err = hint.Errorf(errors.New("only root may listen on this port on the worker's host"), "use --share with a port of 1024 or higher")
	}

	if err != nil {
		h.close()
		return nil, err
	}

	go Serve(lock, wire.MaxSlots, func(c net.Conn) {
		if ownPeer(c.(*net.UnixConn)) {
			select {
			case <-h.announced:
				c.Write([]byte{1}) //nolint:errcheck // fails only if the other pilot has stopped waiting
				<-h.closed
			case <-h.closed:
			}
		}
	})
	return h, nil
}

// bind binds a socket to the address, even if closed connections still linger on it. Afterwards only this
// user's sockets with SO_REUSEPORT, such as our listeners, can bind the address.
func (h *heldPort) bind(address string, family int, to unix.Sockaddr) error {
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	set := func(option, value int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, value) }
	if err := cmp.Or(set(unix.SO_REUSEADDR, 1), unix.Bind(fd, to), set(unix.SO_REUSEADDR, 0), set(unix.SO_REUSEPORT, 1)); err != nil {
		unix.Close(fd)
		return err
	}
	h.sockets[address] = fd
	return nil
}

// announce reports to the host's other pilots that the port is ready, so that their workers can start.
func (h *heldPort) announce() { close(h.announced) }

func (h *heldPort) listen(ctx context.Context) (listeners []net.Listener) {
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }) //nolint:errcheck // a failure makes the bind fail
	}}
	config.SetMultipathTCP(false)
	for address := range h.sockets {
		if l, err := config.Listen(ctx, "tcp", address); err == nil {
			listeners = append(listeners, l)
		}
	}
	return listeners
}

func (h *heldPort) close() {
	for _, fd := range h.sockets {
		unix.Close(fd)
	}
	h.lock.Close()
	close(h.closed)
}
