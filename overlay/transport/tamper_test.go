package transport_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A tamperConn simulates a malicious hub. After a call of tamper, it modifies the large data frames that
// are written to it.
type tamperConn struct {
	net.Conn
	mu   sync.Mutex
	rest []byte                      // an incomplete frame
	do   func(frame []byte) [][]byte // returns the frames to send instead; nil forwards all frames unchanged
}

func (c *tamperConn) tamper(do func(frame []byte) [][]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.do = do
}

func (c *tamperConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	const header, typeData, minSize = 12, 0, 1000
	c.rest = append(c.rest, p...)
	var out []byte
	for len(c.rest) >= header {
		size := header
		if c.rest[1] == typeData {
			size += int(binary.BigEndian.Uint32(c.rest[8:]))
		}
		if len(c.rest) < size {
			break
		}
		frame := c.rest[:size]
		if c.do != nil && size > minSize {
			for _, f := range c.do(bytes.Clone(frame)) {
				out = append(out, f...)
			}
		} else {
			out = append(out, frame...)
		}
		c.rest = c.rest[size:]
	}
	if _, err := c.Conn.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// A hub drops, reorders, repeats, alters or delays the frames of a stream. The stream fails or is late,
// but never delivers wrong data. The receiver logs the tampering once, and the next stream works.
func TestTamperingHubIsDetected(t *testing.T) {
	t.Parallel()
	// Each function receives the frames of one stream, starting with the first.
	for name, tt := range map[string]struct {
		do     func() func([]byte) [][]byte
		intact bool // all data arrives nevertheless
	}{
		"drops": {do: func() func([]byte) [][]byte {
			n := 0
			return func(f []byte) [][]byte {
				if n++; n == 2 {
					return nil
				}
				return [][]byte{f}
			}
		}},
		"reorders": {do: func() func([]byte) [][]byte {
			n := 0
			held := []byte(nil)
			return func(f []byte) [][]byte {
				switch n++; n {
				case 2:
					held = f
					return nil
				case 3:
					return [][]byte{f, held}
				}
				return [][]byte{f}
			}
		}},
		"repeats": {do: func() func([]byte) [][]byte {
			n := 0
			return func(f []byte) [][]byte {
				if n++; n == 2 {
					return [][]byte{f, f}
				}
				return [][]byte{f}
			}
		}},
		"alters": {do: func() func([]byte) [][]byte {
			n := 0
			return func(f []byte) [][]byte {
				if n++; n == 2 {
					f[len(f)/2] ^= 1
				}
				return [][]byte{f}
			}
		}},
		"delays": {intact: true, do: func() func([]byte) [][]byte {
			n := 0
			return func(f []byte) [][]byte {
				if n++; n == 2 {
					<-time.After(300 * time.Millisecond)
				}
				return [][]byte{f}
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var hub *tamperConn
			w := newNetwork(t, transport.Config{}, transport.Config{}, func(c net.Conn) net.Conn {
				hub = &tamperConn{Conn: c}
				return hub
			})
			p := w.pilot(t, transport.Config{Handlers: handle(wire.StreamFetch, echo)})
			const piece, pieces = 8 << 10, 6
			sent := marked(piece * pieces)
			for range 3 {
				s := open(t, w.launcher, p.ID(), wire.StreamFetch)
				hub.tamper(tt.do())
				for i := range pieces {
					if _, err := s.Write(sent[i*piece : (i+1)*piece]); err != nil {
						break // the receiver has reset the stream
					}
				}
				_ = s.CloseWrite()
				got, err := io.ReadAll(s)
				hub.tamper(nil)
				if !bytes.HasPrefix(sent, got) {
					t.Errorf("the %d echoed bytes differ from those sent", len(got))
				}
				if tt.intact != (err == nil) || (tt.intact && len(got) != len(sent)) {
					t.Errorf("%d of %d bytes were echoed, with error %v", len(got), len(sent), err)
				}
				if err != nil {
					wantError(t, err, transport.ErrReset, "")
				}
				s.Close()
				checkRoutedEcho(t, w.launcher, p)
			}
			if !tt.intact {
				p.log.wait(t, transport.LogAltered)
			}
			for _, n := range []*testNode{w.launcher, w.hub, p} {
				if warnings := strings.Count(n.log.String(), "level=WARN"); warnings > 1 {
					t.Errorf("a node logged %d warnings, want at most one:\n%s", warnings, n.log)
				}
			}
		})
	}
}
