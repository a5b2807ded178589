package netns

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

const (
	ipHeader, udpHeader, tcpHeader = 20, 8, 20
	protocolAt, tcpFlagsAt         = 9, 13
	flagSYN, flagRST, flagACK      = 0x02, 0x04, 0x10
)

// packetSocket returns a packet socket that receives the SYNs and UDP datagrams that arrive at a device.
func packetSocket(device int) (int, error) {
	code := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: protocolAt},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.IPPROTO_UDP, Jt: 5},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.IPPROTO_TCP, Jf: 5},
		{Code: unix.BPF_LDX | unix.BPF_B | unix.BPF_MSH}, // the size of the IP header
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_IND, K: tcpFlagsAt},
		{Code: unix.BPF_ALU | unix.BPF_AND, K: flagSYN | flagACK},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: flagSYN, Jf: 1},
		{Code: unix.BPF_RET, K: sock.MTU},
		{Code: unix.BPF_RET},
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return 0, fmt.Errorf("create a packet socket: %w", err)
	}
	return fd, errors.Join(
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 4<<20),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: binary.BigEndian.Uint16(sock.Uint16(unix.ETH_P_IP)), Ifindex: device}))
}

// A packet holds the header fields of a SYN or a datagram.
type packet struct {
	udp      bool
	from, to netip.AddrPort
	seq      uint32
}

func parse(b []byte) (p packet, data []byte, ok bool) {
	const fragment = 0x3fff
	if len(b) < ipHeader || len(b) < int(b[0]&15)*4+udpHeader || binary.BigEndian.Uint16(b[6:])&fragment != 0 {
		return p, nil, false
	}
	body := b[int(b[0]&15)*4:]
	return packet{
		udp:  b[protocolAt] == unix.IPPROTO_UDP,
		from: netip.AddrPortFrom(netip.AddrFrom4([4]byte(b[12:])), binary.BigEndian.Uint16(body)),
		to:   netip.AddrPortFrom(netip.AddrFrom4([4]byte(b[16:])), binary.BigEndian.Uint16(body[2:])),
		seq:  binary.BigEndian.Uint32(body[4:]),
	}, body[udpHeader:], true
}

// build returns an IP packet with a body of size bytes, which starts with the two ports. The kernel fills
// in the rest of the IP header.
func build(protocol byte, from, to netip.AddrPort, size int) (buf, body []byte) {
	buf = slices.Concat([]byte{0: 0x45, 8: 64, protocolAt: protocol, 11: 0}, from.Addr().AsSlice(), to.Addr().AsSlice(), make([]byte, size))
	body = buf[ipHeader:]
	binary.BigEndian.PutUint16(body, from.Port())
	binary.BigEndian.PutUint16(body[2:], to.Port())
	return buf, body
}

func datagram(from, to netip.AddrPort, data []byte) []byte {
	buf, body := build(unix.IPPROTO_UDP, from, to, udpHeader+len(data))
	binary.BigEndian.PutUint16(body[4:], uint16(len(body)))
	copy(body[udpHeader:], data)
	return buf
}

// resetPacket returns the reset that answers a SYN.
func resetPacket(syn packet) []byte {
	buf, body := build(unix.IPPROTO_TCP, syn.to, syn.from, tcpHeader)
	binary.BigEndian.PutUint32(body[8:], syn.seq+1)
	body[12] = tcpHeader / 4 << 4
	body[tcpFlagsAt] = flagRST | flagACK
	sum := uint32(unix.IPPROTO_TCP + tcpHeader)
	for pair := range slices.Chunk(buf[12:], 2) { // the checksum covers the addresses and the TCP header
		sum += uint32(binary.BigEndian.Uint16(pair))
	}
	sum = sum>>16 + sum&0xffff
	binary.BigEndian.PutUint16(body[16:], ^uint16(sum+sum>>16))
	return buf
}
