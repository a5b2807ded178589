package transport

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"

	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The kinds of frame in a bulk stream (a [flow]). A header has one byte for the kind, three for the length
// and eight for the offset, all big-endian. In a data frame the payload follows.
const (
	frameData     = 1 // a data frame; its header gives the number of bytes and their offset in the stream
	frameEnd      = 2 // the stream's data ends at the header's offset
	frameSwitch   = 3 // from the header's offset on, the sender's frames use the lane
	frameWantLane = 4 // asks the node that opened the stream to open its lane

	flowHeader = 12
	maxPiece   = 256 << 10 // maximum bytes in a data frame
	laneBuffer = 64 << 10  // read buffer size for a separate data connection without TLS
	tlsRecord  = 16 << 10
	sshPacket  = 32 << 10
)

// A frame is the header of one frame of a bulk stream.
type frame struct {
	kind   byte
	length int
	offset uint64
}

func (f frame) put(b []byte) {
	binary.BigEndian.PutUint32(b, uint32(f.kind)<<24|uint32(f.length))
	binary.BigEndian.PutUint64(b[4:], f.offset)
}

func parseFrame(b []byte) frame {
	x := binary.BigEndian.Uint32(b)
	return frame{byte(x >> 24), int(x & 0xffffff), binary.BigEndian.Uint64(b[4:])}
}

// A channel is a byte stream (a [pipe]) whose two ends are authenticated.
type channel struct {
	pipe pipe
	tls  *meteredTLS // TLS on the stream; nil if the protection of the underlying connection is enough
	peer Peer
}

// name returns the secret ID of the bulk stream that starts on c. Only the two ends know it, and no hub
// between them.
func (c *channel) name(o *wire.Open) (flowName, error) {
	if len(o.Flow) != wire.FlowSize {
		return flowName{}, fmt.Errorf("%w: bulk stream has no ID", wire.ErrInvalid)
	}
	if c.tls == nil {
		return flowName(o.Flow), nil
	}
	cs := c.tls.ConnectionState()
	b, err := cs.ExportKeyingMaterial("zorilla flow", o.Flow, wire.FlowSize)
	if err != nil {
		return flowName{}, err
	}
	return flowName(b), nil
}

// A flowConn is an authenticated connection that carries the frames of a [flow]: the stream that was opened,
// or its lane. One goroutine at a time reads, one writes.
type flowConn struct {
	channel
	piece int // maximum bytes in an outgoing data frame

	r    io.Reader
	head [flowHeader]byte
	have int // bytes of the next frame's header received so far

	w      io.Writer
	whead  [flowHeader]byte
	record *recordConn // the connection below TLS; set only on a separate data connection with TLS
	buf    []byte      // buffer for a frame that is written in one call
}

func newFlowConn(c channel) *flowConn {
	s := &flowConn{channel: c}
	_, isLane := c.pipe.(*lane)
	switch {
	case c.tls != nil && isLane:
		s.r = c.tls
		s.w = c.tls
		s.piece = maxPiece
		s.record = c.tls.NetConn().(*recordConn)
		s.record.corked = true
	case c.tls != nil:
		s.r = c.tls
		s.w = c.tls
		s.piece = tlsPiece - flowHeader
	case isLane:
		s.r = bufio.NewReaderSize(strictConn{c.pipe}, laneBuffer)
		s.w = c.pipe
		s.piece = maxPiece
	default:
		s.r = bufio.NewReaderSize(strictConn{c.pipe}, 4<<10)
		s.w = c.pipe
		s.piece = 4*mux.SmallFrame - flowHeader
	}
	return s
}

// Write writes bytes to the connection without a frame header.
func (s *flowConn) Write(p []byte) (int, error) {
	n, err := s.w.Write(p)
	if err == nil && s.record != nil {
		err = s.record.flush()
	}
	return n, err
}

// next reads the header of a frame. After a deadline has passed it can be
// called again.
func (s *flowConn) next() (frame, error) {
	for s.have < flowHeader {
		n, err := s.r.Read(s.head[s.have:])
		s.have += n
		if err != nil {
			return frame{}, err
		}
	}
	s.have = 0
	return parseFrame(s.head[:]), nil
}

// send writes a frame.
func (s *flowConn) send(h frame, data []byte) error {
	l, isLane := s.pipe.(*lane)
	if !isLane {
		if s.buf == nil {
			s.buf = make([]byte, 0, flowHeader+min(s.piece, max(len(data), 1<<10)))
		}
		s.buf = append(s.buf[:flowHeader], data...)
		h.put(s.buf)
		_, err := s.w.Write(s.buf)
		return err
	}

	h.put(s.whead[:])
	if s.record == nil && !l.noDeadlines {
		frame := net.Buffers{s.whead[:], data}
		if len(data) == 0 {
			frame = frame[:1]
		}
		n, err := frame.WriteTo(l.Conn) // the socket itself writes both parts in one system call
		l.meter.addSent(int(n))
		return err
	}

	// Send the header together with data. Alone, it would take a whole TLS record or SSH packet.
	first := tlsRecord
	if s.record == nil {
		first = sshPacket
	}
	first = min(first-flowHeader, len(data))
	s.buf = append(append(s.buf[:0], s.whead[:]...), data[:first]...)
	data = data[first:]
	if _, err := s.w.Write(s.buf); err != nil {
		return err
	}
	if len(data) > 0 {
		if _, err := s.w.Write(data); err != nil {
			return err
		}
	}

	if s.record == nil {
		return nil
	}
	return s.record.flush()
}
