//go:build linux && (amd64 || arm64)

package seccomp

import (
	"encoding/binary"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// Offsets in struct mmsghdr, which begins with a struct msghdr.
const (
	nameAt, nameSizeAt       = 0, 8
	vectorAt, vectorSizeAt   = 16, 24
	controlAt, controlSizeAt = 32, 40
	lengthAt                 = 56

	maxVector  = 1024
	maxControl = 1024
	maxMessage = 1 << 16
)

// A message holds the arguments of a call that sends or receives with an address. For sendmmsg and
// recvmmsg it describes only the first message, because these calls may transfer fewer messages than
// requested.
type message struct {
	header               uint64 // address of the msghdr; 0 if the call has none
	name, nameSize       uint64 // in a receiving call, nameSize is a pointer
	control, controlSize uint64
	data                 []unix.RemoteIovec
	size                 int // total size of the data, at most maxMessage
	flags                int
	multiple             bool
}

// message reads the arguments, and reports whether they name an address.
func (c *call) message() (m message, ok bool) {
	if c.number == unix.SYS_SENDTO || c.number == unix.SYS_RECVFROM {
		m = message{name: c.args[4], nameSize: c.args[5], flags: int(int32(c.args[3]))}
		m.add(c.args[1], c.args[2])
		return m, m.name != 0
	}

	h := c.read(c.args[1], unix.SizeofMsghdr)
	field := func(at int) uint64 { return binary.NativeEndian.Uint64(h[at:]) }
	if h == nil || field(nameAt) == 0 || field(vectorSizeAt) > maxVector {
		return m, false
	}

	m = message{header: c.args[1], name: field(nameAt), nameSize: field(nameSizeAt), control: field(controlAt), controlSize: field(controlSizeAt), flags: int(int32(c.args[2]))}
	m.multiple = c.number == unix.SYS_SENDMMSG || c.number == unix.SYS_RECVMMSG
	if m.multiple {
		m.flags = int(int32(c.args[3])) &^ unix.MSG_WAITFORONE
	}
	if c.number == unix.SYS_RECVMSG || c.number == unix.SYS_RECVMMSG {
		m.nameSize = m.header + nameSizeAt
	}

	vector := c.read(field(vectorAt), int(field(vectorSizeAt))*unix.SizeofIovec)
	for v := vector; len(v) > 0; v = v[unix.SizeofIovec:] {
		m.add(binary.NativeEndian.Uint64(v), binary.NativeEndian.Uint64(v[8:]))
	}
	return m, vector != nil && (!m.multiple || uint32(c.args[2]) > 0)
}

func (m *message) add(at, size uint64) {
	n := int(min(size, uint64(maxMessage-m.size)))
	m.data = append(m.data, unix.RemoteIovec{Base: uintptr(at), Len: n})
	m.size += n
}

// setTransferred sets the call's result for a message of n bytes.
func (c *call) setTransferred(m message, n int) error {
	c.value = n
	if !m.multiple {
		return nil
	}
	c.value = 1
	return c.write(m.header+lengthAt, sock.Uint32(n))
}

func (w *Worker) send(c *call) error {
	m, ok := c.message()
	if !ok {
		return errPass
	}
	_, to := c.readAddr(m.name, m.nameSize)
	if !to.IsValid() || !c.fetchSocket() {
		return errPass
	}
	if !c.socket.udp || c.socket.onlyV6() {
		return errPass
	}

	at, err := w.datagramTarget(c.socket, to)
	if err != nil {
		return err
	}

	data := make([]byte, m.size)
	if err := c.copy(unix.ProcessVMReadv, data, m.data); err != nil {
		return err
	}
	if err := unix.Sendto(c.socket.fd, data, m.flags|unix.MSG_DONTWAIT, sock.Sockaddr(at)); err != nil { // sending on loopback never blocks
		return err
	}
	return c.setTransferred(m, m.size)
}

func (w *Worker) receive(c *call) error {
	m, ok := c.message()
	if !ok || m.flags&unix.MSG_ERRQUEUE != 0 || !c.fetchSocket() {
		return errPass
	}
	if _, netlink := w.netlinkID(c.socket); !netlink && (!c.socket.udp || c.socket.onlyV6()) {
		return errPass
	}
	data := make([]byte, m.size)
	try := func() error { return w.tryReceive(c, m, data) }
	if err := try(); !errors.Is(err, unix.EAGAIN) || m.flags&unix.MSG_DONTWAIT != 0 || !c.socket.blocks() {
		return err
	}
	return &blocked{unix.EPOLLIN, unix.SO_RCVTIMEO, unix.EAGAIN, try}
}

func (w *Worker) tryReceive(c *call, m message, data []byte) error {
	s := c.socket
	control := make([]byte, min(m.controlSize, maxControl))
	n, controlSize, flags, from, err := unix.Recvmsg(s.fd, data, control, m.flags|unix.MSG_DONTWAIT)
	if err != nil {
		return err
	}
	name := netlinkAddr(0)
	if s.udp {
		name = s.encode(w.peerOf(s, sock.AddrPort(from)))
	}
	if m.header != 0 {
		sizeAndFlags := append(binary.NativeEndian.AppendUint64(nil, uint64(controlSize)), sock.Uint32(flags)...)
		err = errors.Join(c.write(m.control, control[:controlSize]), c.write(m.header+controlSizeAt, sizeAndFlags))
	}
	return errors.Join(err, c.scatter(data[:min(n, len(data))], m.data), c.writeAddr(m.name, m.nameSize, name), c.setTransferred(m, n))
}
