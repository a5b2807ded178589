package throttle

import "net"

// Conn returns a connection on which all bytes in both directions wait for t, including control traffic. It
// returns conn itself if t is nil.
//
// The kernel receives data before it is read, so Conn limits the receive buffer of a TCP connection to a quarter
// of a second at the full rate.
func (t *Throttle) Conn(conn net.Conn) net.Conn {
	if t == nil {
		return conn
	}
	if tcp, ok := conn.(*net.TCPConn); ok && t.net.rate < maxBufferedRate {
		_ = tcp.SetReadBuffer(max(int(t.net.rate/8), minReadBuffer)) // Linux doubles the size; a failure only allows a larger burst
	}
	return &limitedConn{conn, t}
}

const (
	minReadBuffer = 64 << 10 // TCP stalls with less than one segment of the loopback interface
	// maxBufferedRate is the rate above which the kernel chooses the buffer. It does not let a program set more
	// than about 200 KiB.
	maxBufferedRate = 2 << 20
)

type limitedConn struct {
	net.Conn
	t *Throttle
}

func (c *limitedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), c.t.Step())])
	if n > 0 && c.t.Take(n) != nil && err == nil {
		err = net.ErrClosed
	}
	return n, err
}

func (c *limitedConn) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		n := min(len(p)-written, c.t.Step())
		if err := c.t.Take(n); err != nil {
			return written, err
		}
		n, err = c.Conn.Write(p[written : written+n])
		written += n
	}
	return written, err
}
