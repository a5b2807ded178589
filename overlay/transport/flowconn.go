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
	fc := &flowConn{channel: c}
	_, isLane := c.pipe.(*lane)
	switch {
	case c.tls != nil && isLane:
		fc.r = c.tls
		fc.w = c.tls
		fc.piece = maxPiece
		fc.record = c.tls.NetConn().(*recordConn)
		fc.record.corked = true
	case c.tls != nil:
		fc.r = c.tls
		fc.w = c.tls
		fc.piece = tlsPiece - flowHeader
	case isLane:
		fc.r = bufio.NewReaderSize(strictConn{c.pipe}, laneBuffer)
		fc.w = c.pipe
		fc.piece = maxPiece
	default:
		fc.r = bufio.NewReaderSize(strictConn{c.pipe}, 4<<10)
		fc.w = c.pipe
		fc.piece = 4*mux.SmallFrame - flowHeader
	}
	return fc
}

// Write writes bytes to the connection without a frame header.
func (fc *flowConn) Write(p []byte) (int, error) {
	n, err := fc.w.Write(p)
	if err == nil && fc.record != nil {
		err = fc.record.flush()
	}
	return n, err
}

// next reads the header of a frame. After a deadline has passed it can be
// called again.
func (fc *flowConn) next() (frame, error) {
	for fc.have < flowHeader {
		n, err := fc.r.Read(fc.head[fc.have:])
		fc.have += n
		if err != nil {
			return frame{}, err
		}
	}
	fc.have = 0
	return parseFrame(fc.head[:]), nil
}

// send writes a frame.
func (fc *flowConn) send(h frame, data []byte) error {
	l, isLane := fc.pipe.(*lane)
	if !isLane {
		if fc.buf == nil {
			fc.buf = make([]byte, 0, flowHeader+min(fc.piece, max(len(data), 1<<10)))
		}
		fc.buf = append(fc.buf[:flowHeader], data...)
		h.put(fc.buf)
		_, err := fc.w.Write(fc.buf)
		return err
	}

	h.put(fc.whead[:])
	if fc.record == nil && !l.noDeadlines {
		frame := net.Buffers{fc.whead[:], data}
		if len(data) == 0 {
			frame = frame[:1]
		}
		n, err := frame.WriteTo(l.Conn) // the socket itself writes both parts in one system call
		l.meter.addSent(int(n))
		return err
	}

	// Send the header together with data. Alone, it would take a whole TLS record or SSH packet.
	first := tlsRecord
	if fc.record == nil {
		first = sshPacket
	}
	first = min(first-flowHeader, len(data))
	fc.buf = append(append(fc.buf[:0], fc.whead[:]...), data[:first]...)
	data = data[first:]
	if _, err := fc.w.Write(fc.buf); err != nil {
		return err
	}
	if len(data) > 0 {
		if _, err := fc.w.Write(data); err != nil {
			return err
		}
	}

	if fc.record == nil {
		return nil
	}
	return fc.record.flush()
}
