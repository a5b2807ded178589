package transport

import (
	"bufio"
	"encoding/binary"
	"io"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
)

// A duplex is a byte stream whose end is marked in the data. It is a TLS connection, or a plainConn if the
// underlying connection already has TLS to the right node.
type duplex interface {
	io.ReadWriter
	CloseWrite() error
}

// maxRecord is the largest payload of a plain record, in bytes. With its two
// bytes of length it fills one frame of a fast path, four of a slow one.
const maxRecord = 4*mux.SmallFrame - recordHeader

const recordHeader = 2

// A plainConn marks the end of the data as TLS does, without the cost of encryption. Each record is a
// big-endian uint16 length followed by that many bytes. Length zero marks the end. Only one goroutine may
// read at a time. Write and CloseWrite are serialised by a mutex.
type plainConn struct {
	r    *bufio.Reader
	left int // unread bytes of the current record
	end  bool

	mu    sync.Mutex
	w     io.Writer
	buf   []byte
	ended bool
}

func newPlainConn(s io.ReadWriter) *plainConn {
	return &plainConn{r: bufio.NewReaderSize(s, 16<<10), w: s}
}

func (c *plainConn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for c.left == 0 {
		if c.end {
			return 0, io.EOF
		}

		head, err := c.r.Peek(recordHeader) // Peek consumes nothing if a deadline passes
		if err != nil {
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return 0, err
		}
		c.left = int(binary.BigEndian.Uint16(head))
		c.end = c.left == 0
		_, _ = c.r.Discard(recordHeader)
	}

	n, err := c.r.Read(p[:min(len(p), c.left)])
	c.left -= n
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func (c *plainConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return 0, ErrClosed
	}
	var done int
	for done < len(p) {
		piece := p[done:min(done+maxRecord, len(p))]
		c.buf = append(binary.BigEndian.AppendUint16(c.buf[:0], uint16(len(piece))), piece...)
		n, err := c.w.Write(c.buf)
		done += max(n-recordHeader, 0)
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

func (c *plainConn) CloseWrite() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return nil
	}
	c.ended = true
	_, err := c.w.Write([]byte{0, 0})
	return err
}
