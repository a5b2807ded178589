package transport_test

import (
	"errors"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Closing the socket below TLS is what the kernel does for a killed process.
func TestVanished(t *testing.T) {
	for name, killed := range map[string]bool{"killed": true, "closed": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x, y := pair(t, transport.Config{}, transport.Config{})
			conn := listen(t, y, transport.TCP)()
			connect(t, x, conn, transport.TCP, transport.Options{})
			y.waitUp(x.ID())

			if killed {
				conn.Close()
			} else {
				x.Close()
			}
			if down, _ := y.waitDown(x.ID(), 0); errors.Is(down.Err, transport.ErrVanished) != killed {
				t.Errorf("the link ended with %v", down.Err)
			}
		})
	}
}

// A peer that has given up a silent connection is alive, although the end of its TLS was lost.
func TestClosedAfterSilence(t *testing.T) {
	bubble(t, func(t *testing.T) {
		x, y := pair(t, transport.Config{}, transport.Config{DeadAfter: 24 * time.Second})
		c := &silentConn{listenInMemory(t, y, transport.TCP)(), make(chan struct{})}
		connect(t, x, c, transport.TCP, transport.Options{})
		y.waitUp(x.ID())

		close(c.silent)
		<-time.After(time.Minute)
		if down, _ := y.waitDown(x.ID(), 0); errors.Is(down.Err, transport.ErrVanished) {
			t.Errorf("the link ended with %v", down.Err)
		}
	})
}

func TestPeriodStretchesTimeouts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := authority(t)
		hub := start(t, transport.Config{Identity: identity(t, a, wire.RoleHub, "das5")})
		p := start(t, transport.Config{Identity: identity(t, a, wire.RolePilot, "das5")})
		p.SetPeriod(liveness.MaxPeriod)
		hub.SetPeriod(liveness.MaxPeriod)

		c := &silentConn{listenInMemory(t, hub, transport.TCP)(), make(chan struct{})}
		ended := make(chan error, 1)
		connect(t, p, c, transport.TCP, transport.Options{OnClose: func(err error) { ended <- err }})
		close(c.silent)

		began := time.Now()
		<-ended
		if got, want := time.Since(began), liveness.ConnectionTimeout(liveness.MaxPeriod); got < want || got > 2*want {
			t.Errorf("the silent connection was closed after %v, want about %v", got, want)
		}
	})
}
