//go:build linux && (amd64 || arm64)

package seccomp

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// notification is struct seccomp_notif.
type notification struct {
	id     uint64
	thread uint32
	_      uint32
	number int32
	_      uint32
	_      uint64
	args   [6]uint64
}

// A call is an intercepted system call of a worker's thread. The thread blocks until the call is answered.
type call struct {
	notification
	listener syscall.RawConn
	socket   socket // a copy of the socket in the call's first argument, once fetchSocket has been called
	value    int    // return value on success
}

// A handler of an intercepted system call returns nil, an errno, a [*blocked], or one of the following
// values.
const (
	errPass     = unix.Errno(1 << 20)   // let the kernel execute the call unchanged
	errAnswered = unix.Errno(1<<20 + 1) // the thread needs no further answer
	errRestart  = unix.Errno(512)       // ERESTARTSYS: the signal's handler decides whether the call is restarted
)

func (c *call) ioctl(request uintptr, arg unsafe.Pointer) (n int, err error) {
	err = unix.EBADF
	_ = c.listener.Control(func(fd uintptr) {
		for err = unix.EINTR; errors.Is(err, unix.EINTR); {
			r, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, request, uintptr(arg))
			n = int(r)
			err = errorOf(errno)
		}
	})
	return n, err
}

func errorOf(errno unix.Errno) error {
	if errno == 0 {
		return nil
	}
	return errno
}

// finish answers the call with a handler's result.
func (c *call) finish(err error) {
	if c.socket.cookie != 0 {
		unix.Close(c.socket.fd) // close the copy before answering, or the socket could outlive the program's close
	}

	response := struct {
		id    uint64
		value int64
		errno int32
		flags uint32
	}{id: c.id}

	switch errno, ok := errors.AsType[unix.Errno](err); {
	case err == nil:
		response.value = int64(c.value)
	case !ok:
		response.errno = -int32(unix.EIO)
	case errno == errAnswered:
		return
	case errno == errPass:
		response.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
	default:
		response.errno = -int32(errno)
	}

	_, _ = c.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response)) // ignore the error: the thread may have exited
}

// isPending reports whether the thread is still in this call.
func (c *call) isPending() bool {
	_, err := c.ioctl(unix.SECCOMP_IOCTL_NOTIF_ID_VALID, unsafe.Pointer(&c.id))
	return err == nil
}

// installFD installs a copy of fd in the program and makes it the call's result. It does not use
// SECCOMP_ADDFD_FLAG_SEND, because a signal to the pilot would leave that operation half done.
func (c *call) installFD(fd int, flags uint64) (err error) {
	add := struct {
		id                       uint64
		flags, from, to, toFlags uint32
	}{id: c.id, from: uint32(fd), toFlags: uint32(flags & unix.O_CLOEXEC)}
	c.value, err = c.ioctl(unix.SECCOMP_IOCTL_NOTIF_ADDFD, unsafe.Pointer(&add))
	return err
}

// fetchSocket copies the socket that is the call's first argument into c.socket, and reports whether it
// succeeded.
func (c *call) fetchSocket() bool {
	c.socket = socketOf(int(c.thread), int(int32(c.args[0])))
	return c.socket.cookie != 0 && c.isPending() // if the call is no longer pending, the thread ID may have been reused
}

// read returns n bytes of the program's memory, or nil if it cannot read all of them.
func (c *call) read(at uint64, n int) []byte {
	b := make([]byte, n)
	if c.copy(unix.ProcessVMReadv, b, []unix.RemoteIovec{{Base: uintptr(at), Len: n}}) != nil {
		return nil
	}
	return b
}

func (c *call) write(at uint64, b []byte) error {
	return c.scatter(b, []unix.RemoteIovec{{Base: uintptr(at), Len: len(b)}})
}

func (c *call) scatter(b []byte, to []unix.RemoteIovec) error {
	if !c.isPending() {
		return unix.ENOENT
	}
	return c.copy(unix.ProcessVMWritev, b, to)
}

func (c *call) copy(move func(int, []unix.Iovec, []unix.RemoteIovec, uint) (int, error), b []byte, remote []unix.RemoteIovec) error {
	if len(b) == 0 {
		return nil
	}
	if n, _ := move(int(c.thread), []unix.Iovec{{Base: &b[0], Len: uint64(len(b))}}, remote, 0); n != len(b) {
		return unix.EFAULT
	}
	return nil
}

// readAddr reads a struct sockaddr from the program's memory. For IPv4 and IPv6 it also returns the parsed
// address.
func (c *call) readAddr(at, size uint64) (raw []byte, a netip.AddrPort) {
	raw = c.read(at, int(min(uint32(size), unix.SizeofSockaddrAny)))
	switch {
	case len(raw) >= unix.SizeofSockaddrInet4 && raw[0] == unix.AF_INET:
		a = netip.AddrPortFrom(netip.AddrFrom4([4]byte(raw[4:])), binary.BigEndian.Uint16(raw[2:]))
	case len(raw) >= 24 && raw[0] == unix.AF_INET6:
		a = netip.AddrPortFrom(netip.AddrFrom16([16]byte(raw[8:])).Unmap(), binary.BigEndian.Uint16(raw[2:]))
	}
	return raw, a
}

// writeAddr stores a struct sockaddr in the program's memory as the kernel does. It truncates the address
// to the buffer, and stores the untruncated size at sizeAt.
func (c *call) writeAddr(at, sizeAt uint64, raw []byte) error {
	if at == 0 {
		return nil
	}
	capacity := c.read(sizeAt, 4)
	if capacity == nil {
		return unix.EFAULT
	}
	n := min(int(binary.NativeEndian.Uint32(capacity)), len(raw))
	return c.scatter(append(sock.Uint32(len(raw)), raw[:n]...), []unix.RemoteIovec{{Base: uintptr(sizeAt), Len: 4}, {Base: uintptr(at), Len: n}})
}

// blocked is the result of a call that has to wait for its socket.
type blocked struct {
	events     uint32       // epoll events to wait for
	timeout    int          // the socket option that bounds the wait
	timeoutErr error        // result of the call after that timeout
	try        func() error // attempts the call; EAGAIN means that it must wait longer
}

func (*blocked) Error() string { return "the system call would block" }

// pollInterval is how often a blocked call is checked for signals and for the end of its thread.
const pollInterval = 50 * time.Millisecond

// wait retries a blocked call whenever its socket is ready. It does not occupy an OS thread of the pilot
// while it waits.
func (c *call) wait(b *blocked) error {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return err
	}

	// The socket must stay blocking, so Go's poller watches it through an epoll descriptor.
	err = errors.Join(unix.SetNonblock(fd, true), unix.EpollCtl(fd, unix.EPOLL_CTL_ADD, c.socket.fd, &unix.EpollEvent{Events: b.events}))
	poller := os.NewFile(uintptr(fd), "epoll")
	defer poller.Close()

	raw, rerr := poller.SyscallConn()
	limit, lerr := unix.GetsockoptTimeval(c.socket.fd, unix.SOL_SOCKET, b.timeout)
	if err := errors.Join(err, rerr, lerr); err != nil {
		return err
	}

	for began, unhandled := time.Now(), 0; ; {
		pause := pollInterval
		if limit.Nano() > 0 {
			pause = min(pause, time.Duration(limit.Nano())-time.Since(began))
			if pause <= 0 {
				return b.timeoutErr
			}
		}

		_ = poller.SetReadDeadline(time.Now().Add(pause))
		if raw.Read(func(uintptr) bool {
			if err = errAnswered; c.isPending() {
				err = b.try()
			}
			return !errors.Is(err, unix.EAGAIN)
		}) == nil {
			return err
		}

		own, shared := signals(int(c.thread))
		unhandled++
		if !shared {
			unhandled = 0
		}
		switch {
		case own:
			return errRestart
		case unhandled > 4: // no other thread has handled the signal
			return unix.EINTR
		}
	}
}

// signals reports whether a signal is pending for the thread, and whether one is pending for its process
// as a whole. The kernel does not interrupt a call for signals while the pilot is handling it.
func signals(thread int) (own, shared bool) {
	field := status(thread)
	open := ^field("SigBlk", 16)
	shared = field("ShdPnd", 16)&open != 0
	// The kernel prefers the main thread for a signal to the whole process.
	return field("SigPnd", 16)&open != 0 || (shared && field("Tgid", 10) == uint64(thread)), shared
}

// status reads /proc/THREAD/status and returns a function that parses its numeric fields.
func status(thread int) func(name string, base int) uint64 {
	text, _ := os.ReadFile("/proc/" + strconv.Itoa(thread) + "/status")
	return func(name string, base int) uint64 {
		_, rest, _ := strings.Cut(string(text), "\n"+name+":\t")
		line, _, _ := strings.Cut(rest, "\n")
		n, _ := strconv.ParseUint(line, base, 64)
		return n
	}
}
