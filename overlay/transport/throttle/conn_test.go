package throttle_test

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
)

// TestConn floods two connections in both directions. All four share the rate.
func TestConn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 1 << 20
		limit := throttle.New(throttle.Limits{Bandwidth: rate}, nil)
		began := time.Now()
		var transfers sync.WaitGroup
		for range 2 {
			near, far := net.Pipe()
			for _, conn := range []net.Conn{limit.Conn(near), far} {
				transfers.Go(func() {
					if _, err := conn.Write(make([]byte, rate)); err != nil {
						t.Error(err)
					}
				})
				transfers.Go(func() {
					if _, err := io.ReadFull(conn, make([]byte, rate)); err != nil {
						t.Error(err)
					}
				})
			}
		}
		transfers.Wait()
		if took := time.Since(began).Round(time.Second / 2); took != 4*time.Second {
			t.Errorf("the transfers took %v, want 4s", took)
		}
	})
}
