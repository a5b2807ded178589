//go:build linux && (amd64 || arm64)

package seccomp

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const enterTimeout = time.Minute

// A Supervisor takes over seccomp filters from the processes that install them, and answers the system calls that
// they intercept.
type Supervisor struct {
	entry   *net.UnixListener // socket through which processes pass their filters
	handle  func(*call) error
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// NewSupervisor returns a supervisor for any number of sandboxes that call [Confine]. The caller must close it.
func NewSupervisor(ctx context.Context) (*Supervisor, error) {
	s, err := listen(ctx)
	if err == nil {
		s.start(func(*call) error { return errPass })
	}
	return s, err
}

func listen(ctx context.Context) (*Supervisor, error) {
	entry, err := net.ListenUnix("unix", &net.UnixAddr{Name: "@zorilla-" + rand.Text()})
	if err != nil {
		return nil, err
	}
	s := &Supervisor{entry: entry}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s, nil
}

// start begins to accept filters. Each call goes to handle first, and to the filter's [Scope] if handle passes it.
func (s *Supervisor) start(handle func(*call) error) {
	s.handle = handle
	s.running.Go(s.acceptFilters)
}

// Socket returns the name of the Unix socket to pass to [Install] or [Confine].
func (s *Supervisor) Socket() string { return s.entry.Addr().String() }

// Close stops the supervisor. The intercepted calls fail from now on.
func (s *Supervisor) Close() {
	s.cancel()
	s.entry.Close()
	s.running.Wait()
}

// acceptFilters accepts seccomp filters from the processes of this user.
func (s *Supervisor) acceptFilters() {
	for {
		conn, err := s.entry.AcceptUnix()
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

		s.running.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(s.ctx, func() { conn.Close() })()
			answer := handoverOK
			if err := s.takeFilter(conn, int(peer.Pid)); err != nil {
				answer = err.Error()
			}
			_, _ = io.WriteString(conn, answer)
		})
	}
}

func (s *Supervisor) takeFilter(conn net.Conn, pid int) error {
	_ = conn.SetDeadline(time.Now().Add(enterTimeout))
	message, err := io.ReadAll(io.LimitReader(conn, maxHandover))
	if err != nil {
		return err
	}
	var h handover
	if err := wire.DecodeLocal(message, &h); err != nil {
		return err
	}
	fd, err := descriptorOf(pid, h.Listener)
	if err != nil {
		return fmt.Errorf("pidfd_getfd (needs Linux 5.9 and kernel.yama.ptrace_scope 0 or 1): %w", err)
	}
	_ = unix.IoctlSetInt(fd, unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP) // speeds up notifications on Linux 6.6 and later
	_ = unix.SetNonblock(fd, true)
	s.running.Go(func() { s.serve(os.NewFile(uintptr(fd), "filter"), h.Scope) })
	return nil
}

// serve answers the system calls that one seccomp filter intercepts, until no process uses the filter any
// more.
func (s *Supervisor) serve(listener *os.File, scope *Scope) {
	defer listener.Close()
	defer context.AfterFunc(s.ctx, func() { listener.Close() })()
	raw, _ := listener.SyscallConn()
	for s.ctx.Err() == nil {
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
		if _, err := c.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&c.notification)); errors.Is(err, unix.ENOENT) {
			continue // a signal has interrupted the call
		} else if err != nil {
			return
		}

		err = s.handle(c)
		if scope != nil && errors.Is(err, errPass) {
			err = scope.handle(c)
		}
		if b, ok := errors.AsType[*blocked](err); ok {
			s.running.Go(func() { c.finish(c.wait(b)) })
		} else {
			c.finish(err)
		}
	}
}
