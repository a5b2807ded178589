package sock

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// This file encodes the parts of rtnetlink(7) messages.

// Uint16 encodes n in native byte order.
func Uint16(n int) []byte { return binary.NativeEndian.AppendUint16(nil, uint16(n)) }

// Uint32 encodes n in native byte order.
func Uint32(n int) []byte { return binary.NativeEndian.AppendUint32(nil, uint32(n)) }

// Message returns a netlink message with its header.
func Message(kind, flags, seq, port int, body []byte) []byte {
	return slices.Concat(Uint32(unix.NLMSG_HDRLEN+len(body)), Uint16(kind), Uint16(flags), Uint32(seq), Uint32(port), body)
}

// Attr returns a padded netlink attribute whose value is the concatenation of parts.
func Attr(kind int, parts ...[]byte) []byte {
	data := slices.Concat(parts...)
	return slices.Concat(Uint16(4+len(data)), Uint16(kind), data, make([]byte, -len(data)&3))
}

// A Link is a network interface with one address.
type Link struct {
	Name               string
	Index, Type, Flags int
	Hardware           []byte
	Prefix             netip.Prefix
}

// Describe returns the body of an RTM_NEWLINK.
func (l Link) Describe(more ...[]byte) []byte {
	return slices.Concat(Uint16(0), Uint16(l.Type), Uint32(l.Index), Uint32(l.Flags), Uint32(0),
		Attr(unix.IFLA_IFNAME, []byte(l.Name+"\x00")), Attr(unix.IFLA_MTU, Uint32(MTU)), Attr(unix.IFLA_ADDRESS, l.Hardware), slices.Concat(more...))
}

// Address returns the body of an RTM_NEWADDR.
func (l Link) Address() []byte {
	a := l.Prefix.Addr()
	scope := byte(unix.RT_SCOPE_UNIVERSE)
	if a.IsLoopback() {
		scope = unix.RT_SCOPE_HOST
	}
	return slices.Concat([]byte{unix.AF_INET, byte(l.Prefix.Bits()), unix.IFA_F_PERMANENT, scope}, Uint32(l.Index),
		Attr(unix.IFA_ADDRESS, a.AsSlice()), Attr(unix.IFA_LOCAL, a.AsSlice()), Attr(unix.IFA_LABEL, []byte(l.Name+"\x00")))
}

// Route returns the body of an RTM_NEWROUTE.
func Route(to netip.Prefix, table, scope, kind byte, link int) []byte {
	return slices.Concat([]byte{unix.AF_INET, byte(to.Bits()), 0, 0, table, unix.RTPROT_BOOT, scope, kind}, Uint32(0),
		Attr(unix.RTA_DST, to.Masked().Addr().AsSlice()), Attr(unix.RTA_OIF, Uint32(link)))
}
